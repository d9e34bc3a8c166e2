//! Texts that one program prints and another one acts on. Each is printed and recognised here, so that the two sides
//! stay consistent.
//!
//! Tools and servers of different releases work together, so the words by which a text is recognised must not change.
//!
//! Text that users supply is printed through [`escape_controls`].

mod error_phrase;
mod escape;
mod member_ids;
mod not_serving;
mod notice;
mod risk;
#[cfg(test)]
mod tests;

pub use error_phrase::ErrorPhrase;
pub use escape::{escape_controls, escape_controls_in_lines};
pub use member_ids::MemberIds;
pub use not_serving::{
    Cause, DIVERGENCE_ADVICE, LAGGING_PREFIX, LEAVE_FLAG, NEEDS_ALL_VOTERS, NO_QUORUM, NotServing, SLOW_DISK_PREFIX,
};
pub use notice::{AwaitingRestart, NotDurable, Notice};
pub use risk::Risk;

/// End of ZooKeeper's response while it serves no clients. ClickHouse Keeper begins that sentence differently.
pub const NOT_SERVING: &str = "not currently serving requests";
/// ZooKeeper's response to a four-letter word that is not allowed, after the word.
pub const NOT_WHITELISTED: &str = "is not executed because it is not in the whitelist";
/// Begins the end of a warning or note about memory, which lists paths.
pub const GROWTH_PREFIX: &str = "; the growth is below ";
/// Replaces a path after [`GROWTH_PREFIX`] that the reader may not see.
pub const HIDDEN_PATH: &str = "a path that the server log names";
/// Part of the version, and of names of metrics, by which tools distinguish this server from ZooKeeper.
pub const PRODUCT: &str = "ringkeeper";

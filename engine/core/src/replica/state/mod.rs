//! The parts of a replica that every server has, whatever its role.

mod backlog;
mod budgets;
mod clients;
mod comparison;
mod digests;
mod history_summary;
mod leader_contact;
mod leaderless;
mod local_sessions;
mod measures;
mod members;
mod messages;
mod own_syncs;
mod peer_message;
mod rebalance;
mod silent_sessions;
mod snapshots;
mod submitted;

pub use backlog::Backlog;
pub use budgets::Budgets;
pub use clients::Clients;
pub use comparison::{Comparison, CopyReport};
pub use digests::{DigestMessage, Digests, Round};
pub use history_summary::HistorySummary;
pub use leader_contact::LeaderContact;
pub use leaderless::Leaderless;
pub use local_sessions::{LocalSessions, SessionRequest};
pub use measures::ReplicaMeasures;
pub use members::{CurrentMembership, Members};
pub(crate) use messages::{ForwardedDecision, ReplicaMessage};
pub(crate) use own_syncs::OwnSyncs;
pub(crate) use peer_message::PeerMessage;
pub use silent_sessions::SilentSessions;
pub use snapshots::{LogSinceSnapshot, Snapshots};
pub(crate) use submitted::{Decision, RequestKind, RequestedPassword, Submitted, SubmittedRequest};

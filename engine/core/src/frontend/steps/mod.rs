//! The methods of [`Frontend`]. A request goes through `requests`, `dispatch`, then `reads` or the replica and
//! `replies`, and leaves through `output`. A read behind a write waits in `deferred_reads`.

mod authentication;
mod connections;
mod deferred_reads;
mod dispatch;
mod events;
mod frontend;
mod handshake;
mod inspection;
mod iteration;
mod long_reads;
mod output;
mod reads;
mod replies;
mod requests;

pub use frontend::Frontend;
pub use output::Output;

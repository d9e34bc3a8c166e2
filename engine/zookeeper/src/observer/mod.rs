//! Follows a running ZooKeeper ensemble (3.4 to 3.10) as an observer that is not in its configuration.
//!
//! The module does I/O only through the streams that it is given. The caller handles addresses, timeouts and TLS.
//!
//! | file | contents |
//! |---|---|
//! | `election` | finding the leader through the election ports |
//! | `jute` | integers and buffers on a stream |
//! | `learner` | a connection to the leader: a snapshot or the missing transactions, then each new one |
//! | `login` | SASL on a connection to either port |
//! | `packet` | messages between leader and learners as bytes |

mod election;
mod jute;
mod learner;
mod login;
mod packet;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests fail by panicking")]
mod tests;

pub use election::{State, Vote, find_leader, request_vote};
pub use learner::{Error, Joined, LeaderEvent, Learner, Start};
pub use login::log_in;

//! The replica owns all ordered state. Each event-loop iteration is one [`Replica::step`]: requests of clients get a
//! tag and go to the leader; the leader prepares and proposes; transactions that a quorum has made durable are applied
//! and answered. `steps/failover.rs` describes what becomes of requests when the leader changes.
//!
//! Has no I/O: the driver carries out the effects, and reports their results in a later step.
//!
//! A module imports only those above it in this list, which `.ci/layers` checks. Only `steps` knows [`Replica`].
//!
//! | Module | Job |
//! |---|---|
//! | `config`, `iteration` | settings; what the driver passes and lends to a step |
//! | `state` | the parts that every server has |
//! | `leader` | the parts that only the leader has |
//! | `replay` | application of the log at startup |
//! | `role` | whether this server leads, follows or has no leader |
//! | `steps` | the methods of [`Replica`] |

mod config;
mod iteration;
mod leader;
mod replay;
mod role;
mod state;
mod steps;

pub use crate::zab::Effect;
pub use config::{ReconfigConfig, ReplicaConfig};
pub use iteration::{Input, LentTree};
pub use replay::Replay;
pub use state::{CopyReport, CurrentMembership, LogSinceSnapshot, ReplicaMeasures};
pub use steps::{DeadlineCursor, ListedDeadline, Replica, ReplicaStatus};

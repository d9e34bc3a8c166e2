//! The parts of a replica that only the leader has.

mod lookahead;
mod parked;
mod reaper;
mod state;

pub(crate) use lookahead::Lookahead;
pub(crate) use parked::{Closing, Reconfiguring, Removing, Task, Wait, Weight, address_of};
pub(crate) use state::{Invitation, LeaderState, Move, ReplacementRequest, TreeReplacement, is_marked};

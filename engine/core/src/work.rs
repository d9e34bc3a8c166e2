//! Budgets, which bound the [`Work`] that an event loop does in one iteration.

use crate::ids::SessionId;
use core::net::SocketAddr;
pub use ringkeeper_base::work::*;

/// The most expensive single piece of work of an iteration, for the log of long iterations.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cause {
    /// What was done, for example the name of a request type.
    pub what: &'static str,
    /// The client's address, if it is connected to this server.
    pub peer: Option<SocketAddr>,
    /// [`SessionId::NONE`] if no session caused the work.
    pub session: SessionId,
    pub work: Work,
}

/// The work of the current iteration. A step that has begun is completed, so an iteration exceeds its limit by at most
/// one step.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    limit: Work,
    spent: Work,
    heaviest: Option<Cause>,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget::new(ITERATION)
    }
}

impl Budget {
    pub const fn new(limit: Work) -> Budget {
        Budget { limit, spent: 0, heaviest: None }
    }

    /// Starts the next iteration.
    pub fn renew(&mut self) {
        *self = Budget::new(self.limit);
    }

    pub fn charge(&mut self, work: Work) {
        self.spent = self.spent.saturating_add(work);
    }

    /// Remembers the cause of `work` that was charged, if it is the largest of this iteration so far.
    pub fn blame(&mut self, work: Work, cause: impl FnOnce() -> Cause) {
        if self.heaviest.is_none_or(|heaviest| work > heaviest.work) {
            self.heaviest = Some(Cause { work, ..cause() });
        }
    }

    pub const fn spent(&self) -> Work {
        self.spent
    }

    pub const fn left(&self) -> Work {
        self.limit.saturating_sub(self.spent)
    }

    pub const fn is_exhausted(&self) -> bool {
        self.spent >= self.limit
    }

    pub const fn heaviest(&self) -> Option<Cause> {
        self.heaviest
    }
}

//! Work units and budgets, which bound what an event loop does in one iteration.
//!
//! Work is counted, not timed: the core has no clock, and a count is the same in a test, in the simulator and on an
//! overloaded machine. The prices are estimates, chosen so that a unit is roughly a nanosecond of CPU time.

use crate::ids::SessionId;
use core::net::SocketAddr;

/// An amount of work, in units of roughly a nanosecond of CPU time.
pub type Work = u64;

/// Budget of a frontend, and of each stage of the replica, for one iteration.
pub const ITERATION: Work = 1_000_000;

/// Decoding a request, looking up one path, and encoding a short reply.
pub const REQUEST: Work = 600;
/// Visiting one znode during a walk.
pub const NODE: Work = 30;
/// Validating, or applying, the change of one znode.
pub const CHANGE: Work = 1_000;
/// Registering, matching or encoding one watch event.
pub const EVENT: Work = 100;
/// The system call that sends a connection's output.
pub const SEND: Work = 5_000;

/// Returns the price of producing `count` bytes of a reply, and of sending them.
pub const fn reply(count: usize) -> Work {
    count as Work
}

/// Returns the price of copying `count` bytes.
pub const fn bytes(count: usize) -> Work {
    count as Work / 2
}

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

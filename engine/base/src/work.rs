//! Work units, which measure what an event loop does in one iteration.
//!
//! Work is counted, not timed: a count is the same in a test, in the simulator and on an
//! overloaded machine. The costs are estimates, chosen so that a unit is roughly a nanosecond of CPU time.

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

/// Returns the cost of producing `count` bytes of a reply, and of sending them.
#[inline]
pub const fn reply(count: usize) -> Work {
    count as Work
}

/// Returns the cost of copying `count` bytes.
#[inline]
pub const fn bytes(count: usize) -> Work {
    count as Work / 2
}

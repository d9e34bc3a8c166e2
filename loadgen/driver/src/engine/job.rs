//! The trait through which a load supplies its requests.

use crate::op_kind::OpKind;

/// Result of a check by the job: an error is a protocol violation.
pub type CheckResult = std::result::Result<(), String>;

/// Result of [`Job::next`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Next {
    /// A request of this kind was appended; the tag comes back with the reply.
    Request(OpKind, u32),
    /// No request: this connection has none until it gets a reply.
    NotNow,
    /// No request: the job is done, on all connections.
    NoMore,
}

/// Generates the requests of a load, and validates their replies.
pub trait Job {
    /// Appends the next request of connection `conn` to `out` with the given xid, if there is one.
    fn next(&mut self, conn: usize, out: &mut Vec<u8>, xid: i32) -> Next;

    /// Checks a reply. An error is a protocol violation and ends the load; an error code is not one.
    fn check_reply(&mut self, kind: OpKind, tag: u32, err: i32, body: &[u8]) -> CheckResult;

    /// Checks the event of a watch.
    fn check_event(&mut self) -> CheckResult {
        Err("received an event for a watch that was not set".into())
    }
}

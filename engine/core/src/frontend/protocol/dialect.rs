//! The form in which a client gets its errors. Every error code that a frontend sends goes through [`Dialect::code`].
//!
//! Source: ClickHouse's `Coordination::Error` and `isHardwareError`. ClickHouse reports a code that it lacks as a bug of its
//! own. After a "hardware" error it reconnects and retries for minutes, so none of those may stand for a permanent failure.

use super::Frontend;
use super::connection::{Conn, Operation};
use crate::error_code::ErrorCode;
use crate::ids::ConnId;
use crate::jute::{OpCode, Refusal, ReplyFrame};

/// `ZOUTOFMEMORY`, which ZooKeeper does not have.
const OUT_OF_MEMORY: i32 = -10;

/// Variant of the protocol that a connection uses.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) enum Dialect {
    #[default]
    ZooKeeper,
    /// The client has asked for the extensions of ClickHouse Keeper.
    Keeper,
    /// The client has asked for the extensions as `ringkeeper-client` 0.1.0 does. Only a multiRead has Keeper's form.
    FirstRelease,
}

/// The step of a multi that an error is attributed to.
#[derive(Clone, Copy, Debug)]
pub(super) struct FailedStep {
    pub(super) index: usize,
    /// Number of steps in the multi.
    pub(super) of: usize,
}

impl Dialect {
    /// Returns the number that is sent for an error.
    pub(super) const fn code(self, error: ErrorCode) -> i32 {
        match self {
            Dialect::ZooKeeper | Dialect::FirstRelease => error.wire(),
            Dialect::Keeper => keeper_code(error),
        }
    }

    /// Appends the reply to a request that has failed as a whole.
    pub(super) fn reject(self, out: &mut Vec<u8>, xid: i32, zxid: i64, error: ErrorCode) {
        ReplyFrame::bare(out, xid, zxid, self.code(error));
    }

    /// Appends the reply to a write that has failed as a whole. ClickHouse looks for the failed step of a multi after every
    /// error that it does not retry, and reports a bug of its own if there is none.
    pub(super) fn reject_write(self, out: &mut Vec<u8>, xid: i32, zxid: i64, error: ErrorCode, write: &Operation) {
        match write {
            Operation::Keepers(op, steps)
                if self == Dialect::Keeper && *op == OpCode::Multi.wire() && !steps.is_empty() =>
            {
                self.reject_step(out, xid, zxid, error, FailedStep { index: 0, of: steps.len() });
            }
            _ => self.reject(out, xid, zxid, error),
        }
    }

    /// Appends the reply to a multi that has failed at one of its steps.
    pub(super) fn reject_step(self, out: &mut Vec<u8>, xid: i32, zxid: i64, error: ErrorCode, step: FailedStep) {
        if self == Dialect::Keeper && is_retried(error) {
            return self.reject(out, xid, zxid, error);
        }
        let mut reply = ReplyFrame::begin(out, xid);
        reply.multi_failed(step.of, step.index, self.code(error));
        reply.finish(zxid, ErrorCode::Ok);
    }

    /// Appends the reply to a request that could not be decoded, if it gets one.
    pub(super) fn reject_malformed(self, out: &mut Vec<u8>, xid: i32, zxid: i64, refusal: Refusal) {
        let Some(error) = refusal.error else { return };
        let mut reply = ReplyFrame::begin(out, xid);
        // ZooKeeper has begun the body before it notices the error. ClickHouse drops a session in which anything follows one.
        if refusal.multi_end && self == Dialect::ZooKeeper {
            reply.multi_end();
        }
        reply.finish(zxid, self.code(error));
    }
}

impl Conn {
    /// Recognizes `ringkeeper-client` 0.1.0, which reads the feature flags like ClickHouse but knows only ZooKeeper's error
    /// codes. It reads them right before each of its three extensions. ClickHouse never declines read-only sessions.
    pub(super) fn detect_first_release(&mut self, op: Option<OpCode>) {
        let follows_flags = core::mem::take(&mut self.has_just_read_flags);
        let is_extension =
            matches!(op, Some(OpCode::ListWithStatsAndData | OpCode::ListRecursive | OpCode::RemoveRecursive));
        if follows_flags && is_extension && self.declines_read_only {
            self.dialect = Dialect::FirstRelease;
        }
    }
}

impl Frontend {
    pub(super) fn dialect(&self, id: ConnId) -> Dialect {
        self.peek(id).map(|conn| conn.dialect).unwrap_or_default()
    }
}

const fn keeper_code(error: ErrorCode) -> i32 {
    let known = match error {
        ErrorCode::ThrottledOp => return OUT_OF_MEMORY,
        // ClickHouse knows the code for marshalling, but retries it.
        ErrorCode::MarshallingError | ErrorCode::QuotaExceeded => ErrorCode::BadArguments,
        ErrorCode::NewConfigNoQuorum | ErrorCode::ReconfigInProgress => ErrorCode::SystemError,
        ErrorCode::ReconfigDisabled | ErrorCode::EphemeralOnLocalSession => ErrorCode::Unimplemented,
        ErrorCode::SessionClosedRequireSaslAuth => ErrorCode::AuthFailed,
        ErrorCode::Ok
        | ErrorCode::SystemError
        | ErrorCode::RuntimeInconsistency
        | ErrorCode::Unimplemented
        | ErrorCode::BadArguments
        | ErrorCode::NoNode
        | ErrorCode::NoAuth
        | ErrorCode::BadVersion
        | ErrorCode::NoChildrenForEphemerals
        | ErrorCode::NodeExists
        | ErrorCode::NotEmpty
        | ErrorCode::SessionExpired
        | ErrorCode::InvalidAcl
        | ErrorCode::AuthFailed
        | ErrorCode::SessionMoved
        | ErrorCode::NotReadOnly
        | ErrorCode::NoWatcher => error,
    };
    known.wire()
}

/// Returns true if ClickHouse retries after the error. Such an error concerns the server or the session, not a step of a multi.
const fn is_retried(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::ThrottledOp | ErrorCode::SessionExpired | ErrorCode::SessionMoved | ErrorCode::NotReadOnly
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clickhouse_knows_every_code_and_retries_only_temporary_failures() {
        let retried = [-4, -5, -7, -9, -10, -112, -118, -119];
        let other = [0, -1, -2, -6, -8, -101, -102, -103, -108, -110, -111, -114, -115, -121];
        for error in ErrorCode::ALL {
            let expected = if is_retried(error) { &retried[..] } else { &other[..] };
            assert!(expected.contains(&Dialect::Keeper.code(error)), "{error:?}");
            assert_eq!(Dialect::ZooKeeper.code(error), error.wire());
        }
    }
}

//! The form in which a client gets its errors. Every error code that a frontend sends goes through [`Dialect::code`].
//!
//! Source: ClickHouse's `Coordination::Error` and `isHardwareError`. ClickHouse reports a code that it lacks as a bug
//! of its own. After a "hardware" error it reconnects and retries for minutes, so none of those may stand for a
//! permanent failure.

use super::operation::Operation;
use crate::error_code::ErrorCode;
use crate::jute::clickhouse::{ANY_STAT, API_VERSION, CheckStat, FEATURE_FLAGS};
use crate::jute::{self, OpCode, Refusal, ReplyFrame, Request, RequestHeader};

/// `ZOUTOFMEMORY`, which ZooKeeper does not have.
const OUT_OF_MEMORY: i32 = -10;

/// Variant of the protocol that a connection uses.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Dialect {
    #[default]
    ZooKeeper,
    /// The client has asked for the extensions of ClickHouse Keeper.
    ClickHouse,
}

/// The step of a multi that an error is attributed to.
#[derive(Clone, Copy, Debug)]
pub struct FailedStep {
    pub index: usize,
    /// Number of steps in the multi.
    pub of: usize,
}

impl Dialect {
    /// Returns the number that is sent for an error.
    pub const fn code(self, error: ErrorCode) -> i32 {
        match self {
            Dialect::ZooKeeper => error.wire(),
            Dialect::ClickHouse => clickhouse_code(error),
        }
    }

    /// Appends the reply to a request that has failed as a whole.
    pub fn reject(self, out: &mut Vec<u8>, xid: i32, zxid: i64, error: ErrorCode) {
        ReplyFrame::bare(out, xid, zxid, self.code(error));
    }

    /// Appends the reply to a write that has failed as a whole. ClickHouse looks for the failed step of a multi after
    /// every error that it does not retry, and reports a bug of its own if there is none.
    pub fn reject_write(self, out: &mut Vec<u8>, xid: i32, zxid: i64, error: ErrorCode, write: &Operation) {
        match write {
            Operation::ClickHouseWrite(op, steps)
                if self == Dialect::ClickHouse && *op == OpCode::Multi.wire() && !steps.is_empty() =>
            {
                self.reject_step(out, xid, zxid, error, FailedStep { index: 0, of: steps.len() });
            }
            _ => self.reject(out, xid, zxid, error),
        }
    }

    /// Appends the reply to a multi that has failed at one of its steps.
    pub fn reject_step(self, out: &mut Vec<u8>, xid: i32, zxid: i64, error: ErrorCode, step: FailedStep) {
        if self == Dialect::ClickHouse && is_retried(error) {
            return self.reject(out, xid, zxid, error);
        }
        let mut reply = ReplyFrame::begin(out, xid);
        reply.multi_failed(step.of, step.index, self.code(error));
        reply.finish(zxid, ErrorCode::Ok);
    }

    /// Appends the reply to a request that could not be decoded, if it gets one.
    pub fn reject_malformed(self, out: &mut Vec<u8>, xid: i32, zxid: i64, refusal: Refusal) {
        let Some(error) = refusal.error else { return };
        let mut reply = ReplyFrame::begin(out, xid);
        // ZooKeeper has begun the body before it notices the error. ClickHouse drops a session in which anything
        // follows one.
        if refusal.multi_end && self == Dialect::ZooKeeper {
            reply.multi_end();
        }
        reply.finish(zxid, self.code(error));
    }
}

/// Returns true if ClickHouse asks for the extensions with this request. It sets no watch with it, so other clients use
/// the watch flag to read the extensions and keep ZooKeeper's error codes.
pub fn asks_for_extensions(request: &Request<'_>) -> bool {
    matches!(request, Request::GetData { path, watch: false } if [FEATURE_FLAGS, API_VERSION].contains(&&**path))
}

/// Rewrites a check outside a multi, which only ClickHouse Keeper accepts, as the checkStat with the same meaning.
/// Returns `None` for other frames.
pub fn check_as_check_stat(frame: &[u8]) -> Option<Vec<u8>> {
    let (header, body) = RequestHeader::decode(frame).ok().filter(|(header, _)| header.op == OpCode::Check.wire())?;
    let mut fields = jute::Reader::new(body);
    let (path, version) = (fields.required_string().ok()?, fields.i32().ok()?);
    let mut rewritten = Vec::new();
    let mut writer = jute::Writer::new(&mut rewritten);
    RequestHeader { xid: header.xid, op: OpCode::CheckStat.wire() }.encode(&mut writer);
    Request::CheckStat(CheckStat { path, version, stat: ANY_STAT }).encode(&mut writer);
    Some(rewritten)
}

const fn clickhouse_code(error: ErrorCode) -> i32 {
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

/// Returns true if ClickHouse retries after the error. Such an error concerns the server or the session, not a step of
/// a multi.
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
            assert!(expected.contains(&Dialect::ClickHouse.code(error)), "{error:?}");
            assert_eq!(Dialect::ZooKeeper.code(error), error.wire());
        }
    }
}

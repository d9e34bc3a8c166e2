//! Finds the error code with which an operation ended.

use crate::op_kind::OpKind;
use ringkeeper_protocol::jute::{MultiResult, OpCode, Response};

/// Returns the error code of a reply; 0 for a success. A failed multi has 0 in its header, and the code in its body.
#[inline]
pub fn reply_code(kind: OpKind, header_code: i32, body: &[u8]) -> i32 {
    // All results of a failed multi have the type `Error`, so a success is recognized without decoding it.
    let is_failed_multi = matches!(kind, OpKind::Multi | OpKind::CheckSet | OpKind::MultiCreate)
        && header_code == 0
        && body.starts_with(&OpCode::Error.wire().to_be_bytes());
    if is_failed_multi { first_error(body).unwrap_or(header_code) } else { header_code }
}

/// Returns the code of the operation that failed a multi. A malformed body is left to the job's check of the reply.
#[cold]
fn first_error(body: &[u8]) -> Option<i32> {
    let Ok(Response::Multi(results)) = Response::decode(OpCode::Multi, body) else { return None };
    results.iter().find_map(|result| match result {
        MultiResult::Error(code) if code != 0 => Some(code),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_multi_has_the_code_of_its_failing_operation() {
        let header = |op: i32, done: u8, code: i32| [&op.to_be_bytes()[..], &[done], &code.to_be_bytes()].concat();
        let error = |code: i32| [header(-1, 0, code), code.to_be_bytes().to_vec()].concat();
        let failed = [error(0), error(-102), error(-2), header(-1, 1, -1)].concat();
        let succeeded = [header(OpCode::Check.wire(), 0, 0), header(-1, 1, -1)].concat();
        assert_eq!(reply_code(OpKind::Multi, 0, &failed), -102);
        assert_eq!(reply_code(OpKind::CheckSet, 0, &succeeded), 0);
        assert_eq!(reply_code(OpKind::Multi, -127, &[]), -127);
        assert_eq!(reply_code(OpKind::Get, 0, &failed), 0);
    }
}

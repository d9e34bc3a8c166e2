//! Lets the server of each connection catch up with the leader.

use super::error_codes::error_name;
use loadgen_driver::engine::{CheckResult, Drive, Engine, Job, Next, OpKind, Result};
use loadgen_driver::workload::check_body;
use ringkeeper_protocol::jute::{Request, append_request};
use std::borrow::Cow;

/// Sends one `sync` on each of the engine's `connections`, so that its server has all changes of the preparation.
///
/// An error reply causes only a warning: a server that rejects `sync` can still be measured, and a znode that it lacks
/// appears as an error in the results. An interrupt ends the wait without an error, so that the caller reaches its
/// cleanup.
pub fn catch_up(engine: &mut Engine, connections: usize, path: &str) -> Result<()> {
    let mut job = CatchUp { sent: vec![false; connections], path, first_error: None };
    engine.drive(Drive::all(&mut job), None)?;
    if let Some(code) = job.first_error {
        eprintln!("loadgen: sync {path} returned {}: a server may lag behind the leader", error_name(code));
    }
    Ok(())
}

struct CatchUp<'p> {
    /// Indexed by connection.
    sent: Vec<bool>,
    path: &'p str,
    first_error: Option<i32>,
}

impl Job for CatchUp<'_> {
    fn next(&mut self, conn: usize, out: &mut Vec<u8>, xid: i32) -> Next {
        if std::mem::replace(&mut self.sent[conn], true) {
            return if self.sent.iter().all(|sent| *sent) { Next::NoMore } else { Next::NotNow };
        }
        append_request(out, xid, &Request::Sync { path: Some(Cow::Borrowed(self.path)) });
        Next::Request(OpKind::Sync, 0)
    }

    fn check_reply(&mut self, kind: OpKind, _: u32, err: i32, body: &[u8]) -> CheckResult {
        if err != 0 {
            self.first_error.get_or_insert(err);
        }
        check_body(kind, err, body)
    }
}

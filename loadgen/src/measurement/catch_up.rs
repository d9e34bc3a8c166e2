//! Lets the server of each connection catch up with the leader.

use loadgen_driver::engine::{CheckResult, Job, Next, OpKind};
use loadgen_driver::workload::check_body;
use ringkeeper_protocol::jute::{Request, append_request};
use std::borrow::Cow;

/// Sends one `sync` on each connection, so that its server has all changes of the preparation. An error reply is
/// ignored.
pub struct CatchUp {
    sent: Vec<bool>,
    path: String,
}

impl CatchUp {
    pub fn new(connections: usize, path: &str) -> CatchUp {
        CatchUp { sent: vec![false; connections], path: path.to_owned() }
    }
}

impl Job for CatchUp {
    fn next(&mut self, conn: usize, out: &mut Vec<u8>, xid: i32) -> Next {
        if std::mem::replace(&mut self.sent[conn], true) {
            return if self.sent.iter().all(|sent| *sent) { Next::NoMore } else { Next::NotNow };
        }
        append_request(out, xid, &Request::Sync { path: Some(Cow::Borrowed(&self.path)) });
        Next::Request(OpKind::Sync, 0)
    }

    fn check_reply(&mut self, kind: OpKind, _: u32, err: i32, body: &[u8]) -> CheckResult {
        check_body(kind, err, body)
    }
}

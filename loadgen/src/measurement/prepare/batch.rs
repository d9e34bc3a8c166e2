//! A job that sends one request for each of many znodes.

use crate::measurement::progress::Progress;
use loadgen_driver::engine::{CheckResult, Job, Next, OpKind};
use loadgen_driver::random::Random;
use loadgen_driver::workload::{Values, check_body, create};
use ringkeeper_protocol::jute::{Request, SetData, append_request};
use std::borrow::Cow;

/// Requests of one kind, numbered `0..total`, pipelined over all connections, with a check of each reply.
pub struct Batch<'v, WritePath, Check> {
    /// `Create`, `Set`, `Delete`, `Exists` or `Children`.
    pub kind: OpKind,
    pub total: u64,
    pub sent: u64,
    /// Writes the path of the request with this number.
    pub path: WritePath,
    pub path_buffer: String,
    /// Source of the data of creates and sets; without it, the data is empty.
    pub values: Option<(&'v Values, &'v mut Random)>,
    /// Checks the reply to the request with this number. Returns a description of the request if the reply is an error.
    pub check: Check,
    pub progress: Option<Progress>,
    /// First rejected request, with its error code. No further requests are sent once it is set.
    pub rejected: Option<(String, i32)>,
}

impl<WritePath, Check> Job for Batch<'_, WritePath, Check>
where
    WritePath: Fn(u64, &mut String),
    Check: FnMut(u64, i32, &[u8]) -> Option<String>,
{
    fn next(&mut self, _: usize, out: &mut Vec<u8>, xid: i32) -> Next {
        if self.sent == self.total || self.rejected.is_some() {
            return Next::NoMore;
        }
        let number = self.sent;
        self.sent += 1;
        (self.path)(number, &mut self.path_buffer);
        let path = Cow::Borrowed(self.path_buffer.as_str());
        let data = self.values.as_mut().map_or(&[][..], |(values, random)| values.draw(random));
        let request = match self.kind {
            OpKind::Create => create(path, data),
            OpKind::Set => Request::SetData(SetData { path, data: Some(data), version: -1 }),
            OpKind::Delete => Request::Delete { path, version: -1 },
            OpKind::Exists => Request::Exists { path, watch: false },
            OpKind::Children => Request::GetChildren { path, watch: false },
            other => unreachable!("a batch cannot send {other:?}"),
        };
        append_request(out, xid, &request);
        Next::Request(self.kind, number as u32)
    }

    fn check_reply(&mut self, kind: OpKind, tag: u32, err: i32, body: &[u8]) -> CheckResult {
        check_body(kind, err, body)?;
        if let Some(request) = (self.check)(u64::from(tag), err, body) {
            self.rejected.get_or_insert((request, err));
        }
        if let Some(progress) = &mut self.progress {
            progress.advance(1);
        }
        Ok(())
    }
}

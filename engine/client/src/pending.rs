//! Matches responses to the requests in flight. A server responds in request order.

use crate::error::{Error, code};
use crate::watches::{Watch, Watches};
use ringkeeper_protocol::jute::{OpCode, ReadError, Response};
use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

/// A response without error.
#[derive(Debug)]
pub(crate) struct Reply {
    op: OpCode,
    body: Vec<u8>,
}

impl Reply {
    /// Decodes the body as the response to the request.
    pub(crate) fn response(&self) -> Result<Response<'_>, ReadError> {
        Response::decode(self.op, &self.body)
    }
}

/// A watch that a request leaves if it succeeds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Registration {
    /// The server's path.
    pub path: String,
    /// Kind of the watch if the node exists.
    pub watch: Watch,
    /// True if a missing node is watched as well, as `exists` does.
    pub watches_missing_node: bool,
}

/// A request in flight.
#[derive(Debug)]
struct Waiter {
    xid: i32,
    op: OpCode,
    path: Option<String>,
    registration: Option<Registration>,
    sender: SyncSender<Result<Reply, Error>>,
}

/// A response that has not arrived yet.
#[derive(Debug)]
pub(crate) struct PendingReply {
    receiver: Receiver<Result<Reply, Error>>,
    path: Option<String>,
}

impl PendingReply {
    /// Waits for the response. There is no timeout per request: the wait ends early only if the connection is lost or
    /// the session ends.
    pub(crate) fn wait(self) -> Result<Reply, Error> {
        self.receiver.recv().unwrap_or(Err(Error::ConnectionLost { path: self.path }))
    }

    /// Waits at most `timeout` for the response, and discards it.
    pub(crate) fn wait_and_discard(self, timeout: Duration) {
        let _ = self.receiver.recv_timeout(timeout);
    }
}

/// Requests in flight, in order.
#[derive(Default, Debug)]
pub(crate) struct PendingRequests {
    waiters: VecDeque<Waiter>,
}

impl PendingRequests {
    /// Adds a request; `path` is the client's.
    pub(crate) fn push(
        &mut self,
        xid: i32,
        op: OpCode,
        path: Option<&str>,
        registration: Option<Registration>,
    ) -> PendingReply {
        let (sender, receiver) = sync_channel(1);
        let path = path.map(str::to_owned);
        self.waiters.push_back(Waiter { xid, op, path: path.clone(), registration, sender });
        PendingReply { receiver, path }
    }

    /// Passes a response to the oldest request, and notes the watch that the request has left. Returns an error if the
    /// response does not belong to that request, which then stays pending.
    pub(crate) fn complete(&mut self, xid: i32, code: i32, body: &[u8], watches: &mut Watches) -> Result<(), Error> {
        let waiter = self.waiters.pop_front_if(|waiter| waiter.xid == xid).ok_or(Error::Mismatch)?;
        if let Some(Registration { path, watch, watches_missing_node }) = &waiter.registration {
            match code {
                code::OK => watches.add(*watch, path),
                code::NO_NODE if *watches_missing_node => watches.add(Watch::Exist, path),
                _ => {}
            }
        }
        let reply = match code {
            code::OK => Ok(Reply { op: waiter.op, body: body.to_vec() }),
            code => Err(Error::Refused { code, path: waiter.path }),
        };
        // A caller that no longer waits does not need the response.
        let _ = waiter.sender.send(reply);
        Ok(())
    }

    /// Fails all requests, after the connection was lost or the session has ended.
    pub(crate) fn fail(&mut self, error: &Error) {
        for waiter in self.waiters.drain(..) {
            let error = match error {
                Error::ConnectionLost { .. } => Error::ConnectionLost { path: waiter.path },
                other => other.clone(),
            };
            // The caller may have stopped waiting.
            let _ = waiter.sender.send(Err(error));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::watches::Removal;

    fn exists(path: &str) -> Option<Registration> {
        Some(Registration { path: path.into(), watch: Watch::Data, watches_missing_node: true })
    }

    #[test]
    fn responses_complete_the_oldest_pending_request() {
        let (mut pending, mut watches) = (PendingRequests::default(), Watches::default());
        let first = pending.push(1, OpCode::Exists, Some("/a"), exists("/root/a"));
        let second = pending.push(2, OpCode::Exists, Some("/b"), exists("/root/b"));
        pending.complete(1, 0, &[], &mut watches).unwrap();
        pending.complete(2, -101, &[], &mut watches).unwrap();
        assert!(first.wait().is_ok());
        assert_eq!(second.wait().unwrap_err(), Error::refused(-101, Some("/b")));
        assert!(watches.has(Removal::Data, "/root/a") && watches.has(Removal::Data, "/root/b"));
        assert_eq!(pending.complete(3, 0, &[], &mut watches), Err(Error::Mismatch));
    }

    #[test]
    fn wrong_xid_is_a_mismatch_and_connection_loss_names_the_path() {
        let mut pending = PendingRequests::default();
        let lost = pending.push(7, OpCode::Delete, Some("/a"), None);
        pending.fail(&Error::ConnectionLost { path: None });
        assert_eq!(lost.wait().unwrap_err(), Error::ConnectionLost { path: Some("/a".into()) });
        let _ = pending.push(8, OpCode::Delete, Some("/a"), None);
        assert_eq!(pending.complete(9, 0, &[], &mut Watches::default()), Err(Error::Mismatch));
    }
}

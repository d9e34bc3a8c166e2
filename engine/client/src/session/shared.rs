//! The state that the session's thread shares with the callers. Requests are sent under its lock, which keeps them in
//! the order in which their responses are expected.

use crate::connection::Granted;
use crate::error::Error;
use crate::event::State;
use crate::pending::{PendingReply, PendingRequests, Registration};
use crate::stream::Stream;
use crate::watches::Watches;
use ringkeeper_protocol::jute::{AuthPacket, ReplyHeader, Request, SetWatches, StrList, append_request};
use std::borrow::Cow;
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant};

/// Bytes of paths in one setWatches request.
const SET_WATCHES_BYTES: usize = 128 << 10;
const SESSION_PASSWORD_BYTES: usize = 16;

/// State behind the lock.
pub(crate) struct Shared {
    pub state: State,
    /// Address of the connected server.
    pub server: Option<SocketAddr>,
    /// 0 until a server has granted a session.
    pub session_id: i64,
    /// The granted session timeout; before the first connection, the requested one.
    pub timeout: Duration,
    pub watches: Watches,
    /// The latest reason why an attempt to connect failed, or a connection was lost.
    pub last_failure: String,
    /// Reason why the session's thread could not be started.
    pub spawn_error: Option<String>,
    /// Number of completed passes over the list of servers.
    pub completed_passes: u64,
    /// True if this side has requested the end of the session: a lost connection is then not replaced.
    pub closing: bool,
    /// The session's password; all zeros for a new session.
    pub(super) passwd: Vec<u8>,
    /// Highest zxid seen in a response or a watch event. A server that is behind it rejects the connection.
    pub last_zxid: i64,
    /// Highest zxid of a response, from which watches are restored. That of an event would not do: the connection may
    /// have broken before the other events of its transaction.
    pub(super) response_zxid: i64,
    /// `None` while there is no connection.
    writer: Option<Stream>,
    pub(super) last_sent_at: Instant,
    last_xid: i32,
    pub(super) pending: PendingRequests,
    /// Callers that wait for the response to an auth packet, in order; `None` for a packet sent on reconnect.
    pub(super) auth_waiters: VecDeque<Option<SyncSender<i32>>>,
    /// Schemes and credentials to send again after a reconnect.
    credentials: Vec<(String, Vec<u8>)>,
}

impl Shared {
    pub(super) fn new(timeout: Duration) -> Shared {
        Shared {
            state: State::Connecting,
            server: None,
            session_id: 0,
            timeout,
            watches: Watches::default(),
            last_failure: String::new(),
            spawn_error: None,
            completed_passes: 0,
            closing: false,
            passwd: vec![0; SESSION_PASSWORD_BYTES],
            last_zxid: 0,
            response_zxid: 0,
            writer: None,
            last_sent_at: Instant::now(),
            last_xid: 0,
            pending: PendingRequests::default(),
            auth_waiters: VecDeque::new(),
            credentials: Vec::new(),
        }
    }

    /// Restores credentials and watches on a new connection, and makes it the current one.
    pub(super) fn attach_connection(
        &mut self,
        address: SocketAddr,
        granted: Granted,
        writer: Stream,
    ) -> io::Result<()> {
        let mut out = Vec::new();
        for (scheme, auth) in &self.credentials {
            append_auth(&mut out, scheme, auth);
        }
        append_watches(&mut out, &self.watches, self.response_zxid);
        writer.write_all(&out)?;
        // Only after the write: entries left by a failed attempt would consume the next connection's responses.
        self.auth_waiters.extend(self.credentials.iter().map(|_| None));
        self.state = if granted.read_only { State::ConnectedReadOnly } else { State::Connected };
        self.server = Some(address);
        self.session_id = granted.session_id;
        self.passwd = granted.passwd;
        self.timeout = granted.timeout;
        self.writer = Some(writer);
        self.last_sent_at = Instant::now();
        Ok(())
    }

    /// Returns the error of every further request, if the session has ended.
    pub(crate) fn terminal_error(&self) -> Option<Error> {
        match self.state {
            State::Connecting | State::Connected | State::ConnectedReadOnly => None,
            State::Closed => {
                Some(self.spawn_error.clone().map_or(Error::Closed, |tried| Error::NoServer { path: None, tried }))
            }
            State::Expired => Some(Error::SessionExpired),
            State::AuthFailed => Some(Error::AuthFailed),
        }
    }

    /// Sends a request. A failure to send is not reported here: the reader will notice it and fail the request.
    pub(crate) fn send_request(
        &mut self,
        request: &Request<'_>,
        path: Option<&str>,
        registration: Option<Registration>,
    ) -> PendingReply {
        // Xids stay positive: negative ones are reserved.
        self.last_xid = if self.last_xid == i32::MAX { 1 } else { self.last_xid + 1 };
        let pending_reply = self.pending.push(self.last_xid, request.op(), path, registration);
        let mut out = Vec::new();
        append_request(&mut out, self.last_xid, request);
        let _ = self.send(&out);
        pending_reply
    }

    /// Sends credentials, and keeps them for later servers. The channel receives the server's error code, 0 for
    /// success. If sending fails, the reader notices and closes the channel.
    pub(crate) fn authenticate(&mut self, scheme: &str, auth: &[u8]) -> Receiver<i32> {
        let (sender, receiver) = sync_channel(1);
        self.credentials.push((scheme.to_owned(), auth.to_vec()));
        self.auth_waiters.push_back(Some(sender));
        let mut out = Vec::new();
        append_auth(&mut out, scheme, auth);
        let _ = self.send(&out);
        receiver
    }

    pub(super) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.last_sent_at = Instant::now();
        let Some(writer) = &self.writer else { return Err(io::ErrorKind::NotConnected.into()) };
        writer.write_all(bytes).inspect_err(|_| {
            // The request may have been written in part, so the connection cannot be used any more. The reader notices.
            writer.shutdown();
        })
    }

    pub(super) fn drop_connection(&mut self, error: &Error) {
        if let Some(writer) = self.writer.take() {
            writer.shutdown();
        }
        self.server = None;
        self.auth_waiters.clear();
        self.pending.fail(error);
    }
}

fn append_auth(out: &mut Vec<u8>, scheme: &str, auth: &[u8]) {
    let packet = AuthPacket { kind: 0, scheme: Some(Cow::Borrowed(scheme)), auth: Some(auth) };
    append_request(out, ReplyHeader::AUTH, &Request::Auth(packet));
}

fn append_watches(out: &mut Vec<u8>, watches: &Watches, last_zxid: i64) {
    for batch in watches.batches(SET_WATCHES_BYTES) {
        let lists = [&batch.data, &batch.exist, &batch.children, &batch.persistent, &batch.recursive]
            .map(|list| list.iter().map(|path| Cow::Borrowed(path.as_str())).collect::<Vec<_>>());
        let [data, exist, child, persistent, persistent_recursive] = lists.each_ref().map(|list| StrList::new(list));
        let watches = SetWatches { relative_zxid: last_zxid, data, exist, child, persistent, persistent_recursive };
        // Servers before 3.6 know only the older request.
        let has_persistent = !batch.persistent.is_empty() || !batch.recursive.is_empty();
        let request = if has_persistent { Request::SetWatches2(watches) } else { Request::SetWatches(watches) };
        append_request(out, ReplyHeader::SET_WATCHES, &request);
    }
}

//! Thread of a session: finds a server, reads its messages, keeps the session alive, and reconnects.

use crate::client::Options;
use crate::connection::{Connection, Granted, Opened, SaslOutcome};
use crate::error::{Error, io_error_message};
use crate::event::{Event, EventKind, State};
use crate::four_letter::{self, Fields};
use crate::path;
use crate::pending::{PendingReply, PendingRequests, Registration};
use crate::probe::ProbeError;
use crate::stream::Stream;
use crate::watches::Watches;
use ringkeeper_protocol::jute::{
    AuthPacket, ConnectRequest, ReplyHeader, Request, SetWatches, StrList, WatcherEvent, append_request,
};
use std::borrow::Cow;
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Bytes of paths in one setWatches request.
const SET_WATCHES_BYTES: usize = 128 << 10;
/// Bounds of the delay after all servers have failed. It doubles with each round.
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// Bounds of the time that one server has to respond before the next one is tried.
const MIN_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Longest wait on the condition variable before a thread checks its condition and its timeout again.
pub(crate) const RECHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Callback for the events of a session, called from its thread.
pub(crate) type Listener = Box<dyn Fn(Event) + Send + Sync>;

/// State that the session's thread shares with the callers.
pub(crate) struct Session {
    pub options: Options,
    listener: Listener,
    state: Mutex<Shared>,
    /// Notified when the state changes, and after each pass over the servers.
    changed: Condvar,
}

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
    /// Failure of the last attempt to reach a server.
    pub failure: String,
    /// Reason why the session's thread could not be started.
    pub spawn_error: Option<String>,
    /// Number of completed passes over the list of servers.
    pub rounds: u64,
    /// True if this side has requested the end of the session: then the loss of the connection completes it.
    pub closing: bool,
    /// The session's password; all zeros for a new session.
    passwd: Vec<u8>,
    /// Highest zxid seen in a response. A server that is behind it rejects the connection.
    pub last_zxid: i64,
    /// `None` while there is no connection.
    writer: Option<Stream>,
    last_sent_at: Instant,
    last_xid: i32,
    pending: PendingRequests,
    /// Callers that wait for the response to an auth packet, in order; `None` for a packet sent on reconnect.
    auth_waiters: VecDeque<Option<SyncSender<i32>>>,
    /// Schemes and credentials to send again after a reconnect.
    identities: Vec<(String, Vec<u8>)>,
}

impl Session {
    pub(crate) fn new(options: Options, listener: Listener) -> Session {
        let shared = Shared {
            state: State::Connecting,
            server: None,
            session_id: 0,
            timeout: options.timeout,
            watches: Watches::default(),
            failure: String::new(),
            spawn_error: None,
            rounds: 0,
            closing: false,
            passwd: vec![0; 16],
            last_zxid: 0,
            writer: None,
            last_sent_at: Instant::now(),
            last_xid: 0,
            pending: PendingRequests::default(),
            auth_waiters: VecDeque::new(),
            identities: Vec::new(),
        };
        Session { options, listener, state: Mutex::new(shared), changed: Condvar::new() }
    }

    /// Locks the state. Poisoning is ignored, because a panic leaves the state consistent.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Shared> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for a change of the state, for at most `time`.
    pub(crate) fn wait<'g>(&self, guard: MutexGuard<'g, Shared>, time: Duration) -> MutexGuard<'g, Shared> {
        self.changed.wait_timeout(guard, time).unwrap_or_else(PoisonError::into_inner).0
    }

    /// Body of the session's thread; returns when the session ends.
    pub(crate) fn run(&self) {
        let (mut next, mut backoff) = (0, MIN_BACKOFF);
        while self.lock().state == State::Connecting {
            let (addresses, unresolved) = self.options.servers.resolve_named();
            if addresses.is_empty()
                && let Some(failure) = unresolved
            {
                self.lock().failure = failure;
            }
            for _ in 0..addresses.len() {
                let (host, address) = addresses[next % addresses.len()];
                // After a lost connection the next server is tried.
                next = (next + 1) % addresses.len();
                match self.run_connection((host, address), addresses.len()) {
                    Ok(()) => backoff = MIN_BACKOFF,
                    Err(error) => {
                        let reason = self.describe_failure(address, &error);
                        self.lock().failure = format!("{address}: {reason}");
                    }
                }
                if self.lock().state != State::Connecting {
                    return;
                }
            }
            let mut shared = self.lock();
            shared.rounds += 1;
            self.changed.notify_all();
            if shared.state == State::Connecting {
                drop(self.wait(shared, backoff));
            }
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    /// Explains a failed attempt. A server that ends a connection without a session gives no reason there, but may do
    /// so in its response to `srvr`.
    fn describe_failure(&self, address: SocketAddr, error: &io::Error) -> String {
        let is_reachable = !matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::HostUnreachable);
        if self.options.tls.is_some() || !is_reachable {
            return io_error_message(error);
        }
        // The probes only refine the message, so their errors are not reported.
        match ProbeError::probe(address, MIN_CONNECT_TIMEOUT) {
            Some(reason) => reason.to_string(),
            None if error.kind() == ErrorKind::UnexpectedEof
                && four_letter::send_command(address, "srvr", MIN_CONNECT_TIMEOUT)
                    .is_ok_and(|response| Fields::from_srvr(&response).mode() == Some("read-only")) =>
            {
                "server has no leader and accepts only read-only clients (-r)".to_owned()
            }
            None if error.kind() == ErrorKind::UnexpectedEof => {
                "server is rejecting new sessions: it is under memory pressure or at its session limit".to_owned()
            }
            None => io_error_message(error),
        }
    }

    /// Connects to one server, and returns when the connection is lost. An error means that there was no connection.
    fn run_connection(&self, (host, address): (&str, SocketAddr), server_count: usize) -> io::Result<()> {
        let timeout =
            (self.options.timeout / server_count.max(1) as u32).clamp(MIN_CONNECT_TIMEOUT, MAX_CONNECT_TIMEOUT);
        let (session, passwd, last_zxid) = {
            let shared = self.lock();
            (shared.session_id, shared.passwd.clone(), shared.last_zxid)
        };
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: last_zxid,
            timeout_ms: i32::try_from(self.options.timeout.as_millis()).unwrap_or(i32::MAX),
            session_id: session,
            passwd: Some(&passwd),
            read_only: Some(self.options.read_only),
        };
        match Connection::open((host, address), &request, &self.options, timeout)? {
            Opened::Expired => self.end(State::Expired),
            Opened::Granted(mut connection, granted) => {
                if let Some(login) = &self.options.login
                    && let SaslOutcome::Failed(reason) = connection.authenticate_sasl(host, login, timeout)?
                {
                    self.lock().failure = format!("{address}: {reason}");
                    self.end(State::AuthFailed);
                    return Ok(());
                }
                self.on_connected(address, granted, connection.writer())?;
                let lost = self.read_until_lost(&mut connection);
                self.on_disconnected(&lost);
            }
        }
        Ok(())
    }

    /// Restores credentials and watches on a new connection, and then wakes the waiting callers.
    fn on_connected(&self, address: SocketAddr, granted: Granted, writer: Stream) -> io::Result<()> {
        let mut shared = self.lock();
        if !shared.state.is_alive() {
            return Err(io::Error::new(io::ErrorKind::Interrupted, "closed"));
        }
        let mut out = Vec::new();
        let identities = std::mem::take(&mut shared.identities);
        for (scheme, auth) in &identities {
            shared.auth_waiters.push_back(None);
            append_auth(&mut out, scheme, auth);
        }
        shared.identities = identities;
        append_watches(&mut out, &shared.watches, shared.last_zxid);
        writer.write_all(&out)?;
        shared.state = if granted.read_only { State::ConnectedReadOnly } else { State::Connected };
        shared.server = Some(address);
        shared.session_id = granted.session_id;
        shared.passwd = granted.passwd;
        shared.timeout = granted.timeout;
        shared.writer = Some(writer);
        shared.last_sent_at = Instant::now();
        self.notify_state(shared);
        Ok(())
    }

    /// Reads and pings until the connection is lost; returns the reason.
    fn read_until_lost(&self, connection: &mut Connection) -> io::Error {
        let mut last_received_at = Instant::now();
        loop {
            let (timeout, last_sent_at) = {
                let shared = self.lock();
                (shared.timeout, shared.last_sent_at)
            };
            // As in ZooKeeper's client, the last third of the session timeout is left for finding another server.
            let (ping_at, dead_at) = (last_sent_at + timeout / 3, last_received_at + timeout * 2 / 3);
            match connection.read_frame_until(ping_at.min(dead_at)) {
                Err(error) => return error,
                Ok(Some(frame)) => {
                    last_received_at = Instant::now();
                    if let Err(error) = self.handle_frame(&frame) {
                        return io::Error::new(io::ErrorKind::InvalidData, error);
                    }
                }
                Ok(None) if Instant::now() >= dead_at => {
                    return io::Error::new(io::ErrorKind::TimedOut, "timed out waiting for the server to respond");
                }
                Ok(None) => {
                    let mut out = Vec::new();
                    append_request(&mut out, ReplyHeader::PING, &Request::Ping);
                    if let Err(error) = self.lock().send(&out) {
                        return error;
                    }
                }
            }
        }
    }

    fn handle_frame(&self, frame: &[u8]) -> Result<(), Error> {
        let (header, body) = ReplyHeader::decode(frame)?;
        let mut shared = self.lock();
        if header.zxid > shared.last_zxid {
            shared.last_zxid = header.zxid;
        }
        match header.xid {
            ReplyHeader::PING | ReplyHeader::SET_WATCHES => {}
            ReplyHeader::NOTIFICATION => {
                let event = WatcherEvent::decode(body)?;
                // Events of an unknown kind are ignored.
                let Some(kind) = EventKind::from_wire(event.kind) else { return Ok(()) };
                shared.watches.fired(kind, &event.path);
                let state = shared.state;
                drop(shared);
                let path = Some(path::to_client(self.options.servers.chroot(), &event.path).to_owned());
                self.notify(Event { kind, state, path, zxid: header.zxid });
            }
            ReplyHeader::AUTH => {
                if let Some(Some(waiter)) = shared.auth_waiters.pop_front() {
                    // A caller that no longer waits does not need the result.
                    let _ = waiter.send(header.err);
                }
                drop(shared);
                if header.err != 0 {
                    self.end(State::AuthFailed);
                }
            }
            xid => {
                let Shared { pending, watches, .. } = &mut *shared;
                pending.complete(xid, header.err, body, watches)?;
            }
        }
        Ok(())
    }

    /// Handles the loss of the connection: the session may continue on another server.
    fn on_disconnected(&self, reason: &io::Error) {
        let mut shared = self.lock();
        if shared.closing {
            // The closing thread ends the session, so that the listener has been notified when `close` returns.
            shared.drop_connection(&Error::Closed);
            while shared.state.is_alive() {
                shared = self.wait(shared, RECHECK_INTERVAL);
            }
            return;
        }
        if shared.state.is_alive() {
            shared.failure = io_error_message(reason);
        }
        shared.drop_connection(&Error::ConnectionLost { path: None });
        if shared.state.is_alive() {
            shared.state = State::Connecting;
            self.notify_state(shared);
        }
    }

    /// Ends the session for good; pending requests fail.
    pub(crate) fn end(&self, state: State) {
        let mut shared = self.lock();
        if !shared.state.is_alive() {
            return;
        }
        shared.state = state;
        let error = shared.terminal_error().unwrap_or(Error::Closed);
        shared.drop_connection(&error);
        self.notify_state(shared);
    }

    /// Wakes the callers that wait for another state, and notifies the listener.
    fn notify_state(&self, shared: MutexGuard<'_, Shared>) {
        let state = shared.state;
        drop(shared);
        self.changed.notify_all();
        self.notify(Event { kind: EventKind::None, state, path: None, zxid: -1 });
    }

    pub(crate) fn notify(&self, event: Event) {
        (self.listener)(event);
    }
}

impl Shared {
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
    pub(crate) fn request(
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
        let (reply, receiver) = sync_channel(1);
        self.identities.push((scheme.to_owned(), auth.to_vec()));
        self.auth_waiters.push_back(Some(reply));
        let mut out = Vec::new();
        append_auth(&mut out, scheme, auth);
        let _ = self.send(&out);
        receiver
    }

    fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.last_sent_at = Instant::now();
        let Some(writer) = &self.writer else { return Err(io::ErrorKind::NotConnected.into()) };
        writer.write_all(bytes).inspect_err(|_| {
            // The request may have been written in part, so the connection cannot be used any more. The reader notices.
            writer.shutdown();
        })
    }

    fn drop_connection(&mut self, error: &Error) {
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

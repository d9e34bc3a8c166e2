//! The session's background thread, which keeps it connected to one of the servers.

mod diagnosis;
mod shared;

pub(crate) use shared::Shared;

use crate::connection::{Connection, Granted, Opened};
use crate::error::{Error, io_error_message};
use crate::event::{Event, EventKind, State};
use crate::options::Options;
use crate::path;
use crate::sasl::SaslOutcome;
use crate::stream::Stream;
use diagnosis::{diagnose_failure, is_closed, may_serve_soon};
use ringkeeper_protocol::jute::{ConnectRequest, ReplyHeader, Request, WatcherEvent, append_request};
use std::io;
use std::net::SocketAddr;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Bounds of the delay after a pass in which all servers failed. It doubles each time, and a connection resets it.
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// Bounds of the timeout for connecting to one server. SASL and each later write get the same timeout again.
const MIN_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Longest wait on the condition variable before a thread checks its condition and its timeout again.
pub(crate) const RECHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Callback for the events of a session. It runs in the session's thread, or in the one that closes the session or
/// removes watches.
pub(crate) type Listener = Box<dyn Fn(Event) + Send + Sync>;

/// A server that loads or catches up closes handshakes. The pass over the servers is then repeated, and counts as one,
/// for as long as a server that holds the handshake would be awaited.
struct HandshakeRetries {
    /// End of the first pass that is being repeated.
    began_at: Option<Instant>,
    /// One probe proves nothing: the server may have become ready after its close.
    has_probed: bool,
    /// A probe has found a temporary reason. Later ones do not count: after its start, a server has no quorum at first.
    is_temporary: bool,
}

impl HandshakeRetries {
    fn new() -> HandshakeRetries {
        HandshakeRetries { began_at: None, has_probed: false, is_temporary: false }
    }

    fn should_retry(&mut self, timeout: Duration, is_temporary: impl FnOnce() -> bool) -> bool {
        let is_in_time = self.began_at.get_or_insert_with(Instant::now).elapsed() < timeout;
        self.is_temporary = is_in_time && (self.is_temporary || is_temporary());
        is_in_time && (!std::mem::replace(&mut self.has_probed, true) || self.is_temporary)
    }
}

/// A session, owned jointly by its thread and the client.
pub(crate) struct Session {
    pub options: Options,
    listener: Listener,
    shared: Mutex<Shared>,
    /// Notified when the state changes, and after each pass over the servers.
    changed: Condvar,
}

impl Session {
    pub(crate) fn new(options: Options, listener: Listener) -> Session {
        let shared = Shared::new(options.timeout);
        Session { options, listener, shared: Mutex::new(shared), changed: Condvar::new() }
    }

    /// Locks the state. Poisoning is ignored, because a panic leaves the state consistent.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for a change of the state, for at most `timeout`.
    pub(crate) fn wait<'g>(&self, guard: MutexGuard<'g, Shared>, timeout: Duration) -> MutexGuard<'g, Shared> {
        self.changed.wait_timeout(guard, timeout).unwrap_or_else(PoisonError::into_inner).0
    }

    /// Body of the session's thread; returns when the session ends.
    pub(crate) fn run(&self) {
        let (mut backoff, mut retries) = (MIN_BACKOFF, HandshakeRetries::new());
        while self.lock().state == State::Connecting {
            let (addresses, dns_error) = self.options.servers.resolve_with_hosts();
            // The addresses share the session timeout, so that an unresponsive server leaves time to try the others.
            let timeout =
                (self.options.timeout / addresses.len().max(1) as u32).clamp(MIN_CONNECT_TIMEOUT, MAX_CONNECT_TIMEOUT);
            let (began_at, mut failures) = (Instant::now(), Vec::new());
            for &server in &addresses {
                failures.extend(self.run_connection(server, timeout).err().map(|error| (server, error)));
                if self.lock().state != State::Connecting {
                    return;
                }
            }
            if failures.len() < addresses.len() {
                (backoff, retries) = (MIN_BACKOFF, HandshakeRetries::new());
                // Servers that drop each connection at once must not cause a busy loop.
                if began_at.elapsed() >= MIN_BACKOFF {
                    continue;
                }
            }
            // Probes open further connections, so they wait until every server has been tried.
            let closed: Vec<_> = failures.iter().filter(|(_, error)| is_closed(error)).collect();
            let is_temporary = || closed.iter().any(|(server, _)| may_serve_soon(&self.options, *server));
            if closed.is_empty() || !retries.should_retry(timeout, is_temporary) {
                retries.began_at = None;
                let explain =
                    |((_, address), error)| format!("{address}: {}", diagnose_failure(&self.options, address, &error));
                self.complete_pass(failures.pop().map(explain).or(dns_error.filter(|_| addresses.is_empty())));
            }
            let shared = self.lock();
            if shared.state == State::Connecting {
                drop(self.wait(shared, backoff));
            }
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    /// Lets the callers fail whose connection timeout has passed.
    fn complete_pass(&self, failure: Option<String>) {
        let mut shared = self.lock();
        if let Some(failure) = failure {
            shared.last_failure = failure;
        }
        shared.completed_passes += 1;
        self.changed.notify_all();
    }

    /// Connects to one server, and returns when the connection is lost or the session has ended. An error means that
    /// the connection failed before callers could use it.
    fn run_connection(&self, (host, address): (&str, SocketAddr), timeout: Duration) -> io::Result<()> {
        let (session_id, passwd, last_zxid) = {
            let shared = self.lock();
            (shared.session_id, shared.passwd.clone(), shared.last_zxid)
        };
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: last_zxid,
            timeout_ms: i32::try_from(self.options.timeout.as_millis()).unwrap_or(i32::MAX),
            session_id,
            passwd: Some(&passwd),
            read_only: Some(self.options.read_only),
        };
        match Connection::open((host, address), &request, &self.options, timeout)? {
            Opened::Expired => self.end(State::Expired),
            Opened::Granted(mut connection, granted) => {
                if let Some(login) = &self.options.login
                    && let SaslOutcome::Failed(reason) = connection.authenticate_sasl(host, login, timeout)?
                {
                    self.lock().last_failure = format!("{address}: {reason}");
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
        shared.attach_connection(address, granted, writer)?;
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
        shared.last_zxid = shared.last_zxid.max(header.zxid);
        if header.xid != ReplyHeader::NOTIFICATION {
            shared.response_zxid = shared.response_zxid.max(header.zxid);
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
            shared.last_failure = io_error_message(reason);
        }
        shared.drop_connection(&Error::ConnectionLost { path: None });
        if shared.state.is_alive() {
            shared.state = State::Connecting;
            self.notify_state(shared);
        }
    }

    /// Ends the session on this side, unless it has ended already: closes the connection, fails the pending requests
    /// and notifies the listener. Nothing is sent to the server.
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

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_protocol::error_code::ErrorCode;
    use ringkeeper_protocol::jute::{
        ConnectResponse, PREFIX_LEN, ReplyFrame, append_connect_response, append_notification,
    };
    use ringkeeper_protocol::text::{NO_QUORUM, NOT_SERVING};
    use std::io::{Read, Write};
    use std::net::{Ipv4Addr, TcpListener, TcpStream};
    use std::sync::{Arc, mpsc};
    use std::thread;

    /// Starts a server that is not serving for this reason, and closes that many handshakes. Returns the options for
    /// it, and the connections to which it grants a session after those.
    fn mock_server(reason: String, mut closes: usize) -> (Options, mpsc::Receiver<TcpStream>) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let servers = crate::HostList::parse(&listener.local_addr().unwrap().to_string()).unwrap();
        let (sender, granted) = mpsc::channel();
        thread::spawn(move || {
            for mut stream in listener.incoming().map(Result::unwrap) {
                let (mut request, mut response) = ([0; 64], Vec::new());
                if stream.read(&mut request).is_ok_and(|len| &request[..len] == b"srvr") {
                    _ = stream.write_all(format!("{}\nReason: {reason}\n", NOT_SERVING.trim_end()).as_bytes());
                } else if closes > 0 {
                    closes -= 1;
                } else {
                    let session =
                        ConnectResponse { timeout_ms: 30_000, session_id: 1, ..ConnectResponse::expired(None) };
                    append_connect_response(&mut response, &session);
                    _ = (stream.write_all(&response), sender.send(stream));
                }
            }
        });
        (Options::new(servers), granted)
    }

    fn start(options: Options) -> Arc<Session> {
        let session = Arc::new(Session::new(options, Box::new(|_| ())));
        let running = Arc::clone(&session);
        thread::spawn(move || running.run());
        session
    }

    #[test]
    fn closed_handshakes_fail_no_caller_while_the_server_is_about_to_serve() {
        let no_quorum = format!("no leader: reachable voters: 1; unreachable: 2 3; {NO_QUORUM}");
        for (reason, failed_passes) in [("starting: 10%", 0), ("catching up: 10%", 0), (&no_quorum, 2)] {
            let (options, granted) = mock_server(reason.to_owned(), 3);
            let session = start(options);
            let _connection = granted.recv().unwrap();
            assert_eq!(session.lock().completed_passes, failed_passes, "{reason}");
            session.end(State::Closed);
        }
    }

    #[test]
    fn closed_handshakes_are_retried_only_for_the_timeout_of_a_connection() {
        let (options, _) = mock_server("starting: 10%".to_owned(), usize::MAX);
        let client = crate::Client::open(options.with_session_timeout(MIN_CONNECT_TIMEOUT), |_| ());
        let error = client.wait_connected(Duration::ZERO).unwrap_err();
        assert!(matches!(&error, Error::NoServer { tried, .. } if tried.contains("starting: 10%")), "{error:?}");
    }

    #[test]
    fn a_silent_server_does_not_use_up_the_time_for_closed_handshakes() {
        let (mut options, granted) = mock_server("starting: 10%".to_owned(), 1);
        let silent = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let (_, loading) = options.servers.resolve_with_hosts().0[0];
        options.servers = crate::HostList::parse(&format!("{loading},{}", silent.local_addr().unwrap())).unwrap();
        let session = start(options.with_session_timeout(MIN_CONNECT_TIMEOUT));
        let _connection = granted.recv().unwrap();
        assert_eq!(session.lock().completed_passes, 0);
        session.end(State::Closed);
    }

    #[test]
    fn losing_the_last_server_of_a_pass_causes_no_backoff() {
        let (options, granted) = mock_server(String::new(), 0);
        let session = start(options);
        let first = granted.recv().unwrap();
        thread::sleep(MIN_BACKOFF);
        drop(first);
        let _second = granted.recv().unwrap();
        assert_eq!(session.lock().completed_passes, 0);
        session.end(State::Closed);
    }

    #[test]
    fn watches_are_restored_from_the_last_response_and_not_from_an_event() {
        let session = Session::new(Options::new(crate::HostList::parse("127.0.0.1:1").unwrap()), Box::new(|_| ()));
        let (mut response, mut event) = (Vec::new(), Vec::new());
        ReplyFrame::bare(&mut response, ReplyHeader::PING, 7, ErrorCode::Ok);
        append_notification(&mut event, 9, WatcherEvent::DELETED, "/a");
        [response, event].iter().for_each(|frame| session.handle_frame(&frame[PREFIX_LEN..]).unwrap());
        let shared = session.lock();
        assert_eq!((shared.response_zxid, shared.last_zxid), (7, 9));
    }

    #[test]
    fn a_server_that_was_starting_gets_time_to_find_its_quorum() {
        let retries = |probes: [bool; 3]| {
            let mut retries = HandshakeRetries::new();
            probes.map(|is_temporary| retries.should_retry(Duration::MAX, || is_temporary))
        };
        assert_eq!(retries([true, false, false]), [true; 3]);
        assert_eq!(retries([false; 3]), [true, false, false]);
    }
}

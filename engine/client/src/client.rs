//! The handle of a session.

use crate::error::Error;
use crate::event::{Event, State};
use crate::options::Options;
use crate::pending::{PendingReply, Registration, Reply};
use crate::session::{Listener, RECHECK_INTERVAL, Session, Shared};
use ringkeeper_protocol::jute::Request;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, MutexGuard};
use std::thread::Builder;
use std::time::{Duration, Instant};

/// Time that a server has to confirm the end of a session before the connection is simply closed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A ZooKeeper session. Threads may share it, and dropping it closes the session.
pub struct Client {
    pub(crate) session: Arc<Session>,
}

impl Client {
    /// Begins a session. Does not wait for a connection: see [`Client::wait_connected`].
    ///
    /// `listener` receives the events of watches and of the session's state. The session's thread calls it before any
    /// later response is returned, so it must not call the client, take long or panic. The events that `close` and
    /// `remove_watches` cause are delivered in the calling thread.
    ///
    /// # Errors
    /// The session's thread cannot be started.
    pub fn try_open(options: Options, listener: impl Fn(Event) + Send + Sync + 'static) -> io::Result<Client> {
        let client = Client { session: Arc::new(Session::new(options, Box::new(listener))) };
        client.spawn(Builder::new())?;
        Ok(client)
    }

    /// Like [`Client::try_open`], but if the thread cannot be started, the session is closed and every request fails
    /// with an [`Error::NoServer`] that gives the cause.
    pub fn open(options: Options, listener: impl Fn(Event) + Send + Sync + 'static) -> Client {
        Client::open_with_thread(Builder::new(), options, Box::new(listener))
    }

    fn open_with_thread(thread: Builder, options: Options, listener: Listener) -> Client {
        let client = Client { session: Arc::new(Session::new(options, listener)) };
        if let Err(error) = client.spawn(thread) {
            client.session.lock().spawn_error = Some(format!("cannot start the session's thread: {error}"));
            client.session.end(State::Closed);
        }
        client
    }

    fn spawn(&self, thread: Builder) -> io::Result<()> {
        let session = Arc::clone(&self.session);
        thread.name("session".into()).spawn(move || session.run()).map(drop)
    }

    /// State of the session.
    pub fn state(&self) -> State {
        self.session.lock().state
    }

    /// Address of the connected server.
    pub fn server(&self) -> Option<SocketAddr> {
        self.session.lock().server
    }

    /// The session ID; 0 until the first connection is established.
    pub fn session_id(&self) -> i64 {
        self.session.lock().session_id
    }

    /// Highest zxid seen in a response or a watch event; 0 before the first one.
    pub(crate) fn last_zxid(&self) -> i64 {
        self.session.lock().last_zxid
    }

    /// Session timeout that the server has granted; before that, the requested one.
    pub fn timeout(&self) -> Duration {
        self.session.lock().timeout
    }

    /// Waits until a server is connected.
    ///
    /// # Errors
    /// [`Error::NoServer`] if that takes longer than `timeout` and the current pass over the servers has ended;
    /// otherwise the error that ended the session.
    pub fn wait_connected(&self, timeout: Duration) -> Result<(), Error> {
        self.lock_when_connected(timeout, None).map(drop)
    }

    /// Returns the shared state once there is a connection.
    fn lock_when_connected(&self, timeout: Duration, path: Option<&str>) -> Result<MutexGuard<'_, Shared>, Error> {
        let started = Instant::now();
        let mut shared = self.session.lock();
        let passes_at_start = shared.completed_passes;
        loop {
            if let Some(error) = shared.terminal_error() {
                return Err(error);
            }
            if shared.state.is_connected() {
                return Ok(shared);
            }
            // The timeout applies only after the session's thread has finished a pass over the servers.
            if shared.completed_passes > passes_at_start && started.elapsed() >= timeout {
                return Err(Error::NoServer { path: path.map(str::to_owned), tried: shared.last_failure.clone() });
            }
            shared = self.session.wait(shared, RECHECK_INTERVAL);
        }
    }

    /// Sends a request as soon as there is a connection. `path` is the client's path, for error messages.
    pub(crate) fn send(
        &self,
        request: &Request<'_>,
        path: Option<&str>,
        registration: Option<Registration>,
    ) -> Result<PendingReply, Error> {
        let mut shared = self.lock_when_connected(self.session.options.connection_timeout(), path)?;
        Ok(shared.send_request(request, path, registration))
    }

    /// Sends a request and waits for the response.
    pub(crate) fn call(
        &self,
        request: &Request<'_>,
        path: Option<&str>,
        registration: Option<Registration>,
    ) -> Result<Reply, Error> {
        self.send(request, path, registration)?.wait()
    }

    /// Adds credentials to the session. They are sent again after every reconnect.
    ///
    /// # Errors
    /// [`Error::AuthFailed`], which has ended the session, or the error of any request without a connection. After
    /// `ConnectionLost` the credentials are kept, and sent on the next connection.
    pub fn add_auth(&self, scheme: &str, auth: &[u8]) -> Result<(), Error> {
        let reply =
            self.lock_when_connected(self.session.options.connection_timeout(), None)?.authenticate(scheme, auth);
        // The reply is ZooKeeper's error code, 0 for success.
        match reply.recv() {
            Ok(0) => Ok(()),
            Ok(_) => {
                // The session's thread is about to end the session; wait, so that later calls find it ended.
                let mut shared = self.session.lock();
                while shared.state.is_alive() {
                    shared = self.session.wait(shared, RECHECK_INTERVAL);
                }
                Err(Error::AuthFailed)
            }
            // The channel is closed when the connection is lost.
            Err(_) => Err(self.session.lock().terminal_error().unwrap_or(Error::ConnectionLost { path: None })),
        }
    }

    /// Closes the session; every later request fails. Waits up to 2 s for the server's response, and ignores errors. If
    /// the request does not reach a server, the ephemeral znodes stay until the session expires.
    pub fn close(&self) {
        let pending_reply = {
            let mut shared = self.session.lock();
            shared.closing = true;
            shared.state.is_connected().then(|| shared.send_request(&Request::CloseSession, None, None))
        };
        if let Some(pending_reply) = pending_reply {
            pending_reply.wait_and_discard(CLOSE_TIMEOUT);
        }
        self.session.end(State::Closed);
    }
}

/// Closes the session. Does not join its thread, which may still be waiting for an unresponsive server.
impl Drop for Client {
    fn drop(&mut self) {
        self.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::HostList;

    #[test]
    fn requests_report_that_the_thread_did_not_start() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let options = Options::new(HostList::parse(&listener.local_addr().unwrap().to_string()).unwrap());
        let client = Client::open_with_thread(Builder::new().stack_size(1 << 60), options, Box::new(|_| ()));
        let error = client.sync("/").unwrap_err();
        assert!(matches!(&error, Error::NoServer { tried, .. } if tried.starts_with("cannot start")), "{error:?}");
        assert_eq!(client.state(), State::Closed);
    }
}

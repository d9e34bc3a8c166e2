//! Connects to servers, polls them and finds their IDs, with the credentials of the command line.

use super::errors;
use ringkeeper_client::{Client, Error, HostList, Login, Options, Tls};
use ringkeeper_config::secret::Secret;
use ringkeeper_net::HandshakeFailure;
use ringkeeper_top::model::PollResult;
use ringkeeper_top::{health, sample};
use std::time::Duration;

/// Session timeout to request. A session lives for one command.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// The servers and credentials of the command line.
pub(super) struct Connector {
    pub(super) servers: HostList,
    pub(super) tls: Option<Tls>,
    /// SASL credentials.
    pub(super) login: Option<Login>,
    /// Scheme and credential for `addauth`.
    pub(super) auth: Option<(String, Secret)>,
    /// Timeout for status polls, for getting a connection, and for retries. It does not limit the wait for a response
    /// within a session.
    pub(super) timeout: Duration,
}

/// Whether a session may be opened at a server that has lost its quorum.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    ReadWrite,
    AllowReadOnly,
}

impl Connector {
    /// Opens a session at one of the servers of the command line.
    pub(super) fn connect(&self) -> Result<Client, Error> {
        // Read-only mode is allowed, because a server without a quorum can still list the members.
        self.authenticate(self.open(&self.servers, self.tls.clone(), Access::AllowReadOnly)?)
    }

    /// As [`Connector::connect`], with the error as text. After a failure, it polls the servers, and prefers the
    /// diagnosis of one that rejects the connection.
    pub(super) fn connect_with_diagnosis(&self) -> Result<Client, String> {
        self.connect().map_err(|error| {
            let rejection = |name: String| {
                let result = sample::poll(&name, self.tls.as_ref(), self.timeout);
                if !result.is_rejected() {
                    return None;
                }
                let advice = health::next_step(&name, &result)?;
                Some(format!("{name}: {}; {advice}", health::state(&result)))
            };
            let rejections = ringkeeper_top::in_parallel(self.servers.names(), rejection);
            rejections.into_iter().flatten().next().unwrap_or_else(|| errors::describe(&error))
        })
    }

    /// Probes a port. Returns true if the command uses TLS, and the port does not accept it.
    pub(super) fn probe_is_plaintext(&self, address: &str) -> bool {
        let poll = || sample::poll(address, self.tls.as_ref(), self.timeout);
        self.tls.is_some() && matches!(poll(), PollResult::Rejected(HandshakeFailure::Plaintext, _))
    }

    /// Opens a session at the server with this address, with the rights of `auth`.
    pub(super) fn connect_authenticated_to(&self, address: &str) -> Result<Client, Error> {
        self.authenticate(self.open(&HostList::parse(address)?, self.tls.clone(), Access::ReadWrite)?)
    }

    fn authenticate(&self, client: Client) -> Result<Client, Error> {
        if let Some((scheme, credential)) = &self.auth {
            client.add_auth(scheme, credential.expose().as_bytes())?;
        }
        Ok(client)
    }

    /// Opens a session at the server with this address. If TLS fails, plaintext is tried without credentials, because
    /// the client port in a `server.N` entry is often plaintext. `auth` is sent only over TLS.
    pub(super) fn connect_with_fallback(&self, address: &str) -> Result<Client, Error> {
        let server: HostList = HostList::parse(address)?;
        match self.open(&server, self.tls.clone(), Access::ReadWrite) {
            Ok(client) if self.tls.is_some() => self.authenticate(client),
            // If both attempts fail, report the TLS error, because the operator has chosen TLS.
            Err(error) if self.tls.is_some() => self.open(&server, None, Access::ReadWrite).map_err(|_| error),
            result => result,
        }
    }

    fn open(&self, servers: &HostList, tls: Option<Tls>, access: Access) -> Result<Client, Error> {
        let mut options =
            Options::new(servers.clone()).with_session_timeout(SESSION_TIMEOUT).with_connection_timeout(self.timeout);
        options.read_only = access == Access::AllowReadOnly;
        // Never send SASL credentials over the plaintext fallback.
        let is_fallback = tls.is_some() != self.tls.is_some();
        options.login = if is_fallback { None } else { self.login.clone() };
        options.tls = tls;
        let client = Client::open(options, |_| ());
        client.wait_connected(self.timeout)?;
        Ok(client)
    }

    /// Polls a server's status. Falls back to plaintext if the port does not accept TLS.
    pub(super) fn poll(&self, address: &str) -> PollResult {
        match sample::poll(address, self.tls.as_ref(), self.timeout) {
            PollResult::Rejected(HandshakeFailure::Plaintext, _) => sample::poll(address, None, self.timeout),
            result => result,
        }
    }
}

/// Returns the ID of the server that created the session, which is the high byte of the session ID.
pub(super) fn session_server_id(client: &Client) -> u8 {
    client.session_id().to_be_bytes()[0]
}

/// Compares server IDs of which one may come from [`session_server_id`], which cannot distinguish servers 0 and 255.
pub(super) fn is_same_server_id(left: u8, right: u8) -> bool {
    left % u8::MAX == right % u8::MAX
}

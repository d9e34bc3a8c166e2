//! Ways to the servers: sessions, and questions without a session, with the login and the certificates of the command line.

use ringkeeper_client::{Client, Error, HostList, Login, Options, Tls};
use ringkeeper_config::secret::Secret;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::membership::Membership;
use ringkeeper_top::model::PollResult;
use ringkeeper_top::{discovery, sample};
use std::time::Duration;

/// Session timeout to ask for. A session lives for one command.
const SESSION: Duration = Duration::from_secs(10);

pub(super) struct Access {
    pub(super) servers: HostList,
    pub(super) tls: Option<Tls>,
    pub(super) login: Option<Login>,
    /// Scheme and credential of a further identity.
    pub(super) auth: Option<(String, Secret)>,
    /// Time for a server to answer.
    pub(super) timeout: Duration,
}

impl Access {
    /// Begins a session at one of the servers of the command line.
    pub(super) fn session(&self) -> Result<Client, Error> {
        // A server without a majority can still show the members.
        self.authorised(self.open(&self.servers, self.tls.clone(), true)?)
    }

    /// Begins a session at the server with this address, with the rights of `auth`.
    pub(super) fn authorised_session_at(&self, address: &str) -> Result<Client, Error> {
        self.authorised(self.open(&HostList::parse(address)?, self.tls.clone(), false)?)
    }

    fn authorised(&self, client: Client) -> Result<Client, Error> {
        if let Some((scheme, credential)) = &self.auth {
            client.add_auth(scheme, credential.expose().as_bytes())?;
        }
        Ok(client)
    }

    /// Begins a session at the server with this address. The client port in a server line is often one without TLS, so that is
    /// tried, too; the password of `auth` is not sent.
    pub(super) fn session_at(&self, address: &str) -> Result<Client, Error> {
        let server: HostList = HostList::parse(address)?;
        match self.open(&server, self.tls.clone(), false) {
            Err(_) if self.tls.is_some() => self.open(&server, None, false),
            result => result,
        }
    }

    fn open(&self, servers: &HostList, tls: Option<Tls>, read_only: bool) -> Result<Client, Error> {
        let mut options =
            Options::new(servers.clone()).with_session_timeout(SESSION).with_connection_timeout(self.timeout);
        options.read_only = read_only;
        // A login that is meant for TLS does not go without it.
        options.login = self.login.clone().filter(|_| tls.is_some() == self.tls.is_some());
        options.tls = tls;
        let client = Client::open(options, |_| ());
        client.wait_connected(self.timeout)?;
        Ok(client)
    }

    /// Returns the ID of the server that answers at an address.
    pub(super) fn id_at(&self, address: &str) -> Option<u8> {
        let by_conf =
            discovery::id_in_conf(address, self.tls.as_ref(), self.timeout).and_then(|id| u8::try_from(id).ok());
        by_conf.or_else(|| self.session_at(address).ok().map(|client| server_of(&client)))
    }

    /// Asks a server for its state, first with TLS if there is any.
    pub(super) fn poll(&self, address: &str) -> PollResult {
        match sample::poll(address, self.tls.as_ref(), self.timeout) {
            answer @ PollResult::Serving(_) => answer,
            _ if self.tls.is_some() => sample::poll(address, None, self.timeout),
            answer => answer,
        }
    }
}

/// Returns the number of the server that has begun a session: its first byte.
pub(super) fn server_of(client: &Client) -> u8 {
    client.session_id().to_be_bytes()[0]
}

/// Members that an ensemble has agreed on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Current {
    pub(super) members: Membership,
    /// Transaction that set them; 0 if configuration files name them.
    pub(super) version: Zxid,
}

impl Current {
    /// Reads the answer to a question for the configuration; `None` if the server is standalone.
    pub(super) fn read(text: Option<Vec<u8>>) -> Option<Current> {
        let text: Vec<u8> = text.unwrap_or_default();
        let (members, version) = Membership::read(&String::from_utf8_lossy(&text))?;
        Some(Current { members, version: version.unwrap_or(Zxid::ZERO) })
    }
}

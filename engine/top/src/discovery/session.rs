//! Discovery through a client session, for servers whose `conf` is not allowed or lists no members.

use super::{Credentials, RESPONSE_TIMEOUT};
use ringkeeper_client::{Client, Error, HostList, Options, code};
use std::time::Duration;

/// Short, so that the session of an interrupted discovery expires soon.
const SESSION_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns `/zookeeper/config`, and the ID of the server that created the session. `credentials.auth` is sent only
/// after a first attempt was denied; SASL is always used if it is configured.
pub(super) fn read_config(servers: &HostList, credentials: &Credentials) -> Result<(String, u64), Error> {
    let read = |auth: Option<&(String, Vec<u8>)>| {
        let client = open(servers.clone(), credentials);
        auth.iter().try_for_each(|(scheme, credential)| client.add_auth(scheme, credential))?;
        let (data, _) = client.config(false)?;
        Ok((String::from_utf8_lossy(&data.unwrap_or_default()).into_owned(), connected_server_id(&client)))
    };
    match read(None) {
        Err(error) if is_denial(&error) && credentials.auth.is_some() => read(credentials.auth.as_ref()),
        result => result,
    }
}

pub(super) fn is_denial(error: &Error) -> bool {
    matches!(error.code(), Some(code::AUTH_FAILED | code::NO_AUTH | code::SESSION_CLOSED_REQUIRE_AUTH))
}

fn open(servers: HostList, credentials: &Credentials) -> Client {
    let mut options =
        Options::new(servers).with_session_timeout(SESSION_TIMEOUT).with_connection_timeout(RESPONSE_TIMEOUT);
    options.tls = credentials.tls.clone();
    options.login = credentials.login.clone();
    Client::open(options, |_| ())
}

/// Returns the ID of the server that created the session, which is the top byte of the session ID.
fn connected_server_id(client: &Client) -> u64 {
    client.session_id().to_be_bytes()[0].into()
}

/// Opens a session to learn the ID of the server at an address; `None` if it accepts no session in time.
pub(super) fn fetch_id_by_session(server: &str, credentials: &Credentials) -> Option<u64> {
    let client = open(HostList::parse(server).ok()?, credentials);
    client.wait_connected(RESPONSE_TIMEOUT).ok()?;
    Some(connected_server_id(&client))
}

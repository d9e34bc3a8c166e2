//! Queries the ZooKeeper servers with four-letter words, for `takeover check`.

use ringkeeper_client::four_letter::{Fields, send_command};
use ringkeeper_config::Origin;
use ringkeeper_daemon::takeover::members::OldMembers;
use ringkeeper_zookeeper::observer::Vote;
use std::net::ToSocketAddrs as _;
use std::time::Duration;

const FOUR_LETTER_TIMEOUT: Duration = Duration::from_secs(2);
/// A server with the default quorum port is assumed to have the default client port too.
const DEFAULT_QUORUM_PORT: u16 = 2888;
const DEFAULT_CLIENT_PORT: u16 = 2181;

/// Returns true if the server reports local sessions. It can do so only if it allows `mntr`.
pub(super) fn query_has_local_sessions(origin: &Origin, members: &OldMembers) -> bool {
    let text = send_four_letter_word(origin, members, "mntr").unwrap_or_default();
    Fields::from_mntr(&text).get("zk_local_sessions").is_some_and(|count| count != "0")
}

/// Returns the version that `srvr` reports, or else what the format of the vote implies.
pub(super) fn query_version(vote: &Vote, origin: &Origin) -> String {
    let Some(membership) = &vote.membership else { return "3.4".to_owned() };
    let text = send_four_letter_word(origin, &OldMembers::parse(membership), "srvr").unwrap_or_default();
    let version = Fields::from_srvr(&text).version().and_then(|version| version.split(['-', ',']).next());
    version.unwrap_or("3.5 or later").to_owned()
}

/// Sends a four-letter word to a server. Returns `None` if its client port is unknown or the request fails: the
/// response only adds detail to the report.
fn send_four_letter_word(origin: &Origin, members: &OldMembers, command: &str) -> Option<String> {
    let port = client_port(origin, members)?;
    (&*origin.host, port)
        .to_socket_addrs()
        .ok()?
        .find_map(|address| send_command(address, command, FOUR_LETTER_TIMEOUT).ok())
}

fn client_port(origin: &Origin, members: &OldMembers) -> Option<u16> {
    let has_ports = |address: &Origin| (address.quorum, address.election) == (origin.quorum, origin.election);
    let is_same = |address: &Origin| address.host == origin.host && has_ports(address);
    let exact = members.servers.values().find(|member| member.addresses.iter().any(is_same));
    // The `server.N` entry may have another name for the host.
    let member = exact.or_else(|| members.servers.values().find(|member| member.addresses.iter().any(has_ports)));
    let default = (origin.quorum == DEFAULT_QUORUM_PORT).then_some(DEFAULT_CLIENT_PORT);
    member.and_then(|member| member.client_port).or(default)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{self, Read as _};
    use std::net::TcpListener;

    /// Sends `srvr` to a server that responds with so many bytes, and returns the length of the result.
    fn accepted_length(bytes: u64) -> Option<usize> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let members = OldMembers::parse(&format!("server.1=127.0.0.1:2888:3888;{port}"));
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept()?;
            stream.read_exact(&mut [0; 4])?;
            io::copy(&mut io::repeat(b'x').take(bytes), &mut stream)
        });
        send_four_letter_word(&members.servers[&1].addresses[0], &members, "srvr").map(|response| response.len())
    }

    #[test]
    fn an_oversized_four_letter_response_is_dropped() {
        assert_eq!(accepted_length(1000), Some(1000));
        assert_eq!(accepted_length(65 << 20), None);
    }

    #[test]
    fn client_port_comes_from_the_entry_with_the_same_host() {
        let members = OldMembers::parse("server.1=a:2888:3888;2191\nserver.2=b:2888:3888;2192");
        assert_eq!(client_port(&members.servers[&2].addresses[0], &members), Some(2192));
    }
}

//! Members in ClickHouse Keeper's form, `server.N=host:port;participant;priority`. Only requests and replies have that form: the
//! stored text is ZooKeeper's, which every release reads.

use super::{Member, Membership, QuorumAddress, address, canonical_host, fields, server_id};
use crate::error_code::ErrorCode;
use crate::ids::ServerId;
use crate::jute::Reconfig;
use crate::voters::ServerSet;
use core::net::Ipv6Addr;

/// Keeper's default priority. Elections here have no priorities, so every member is shown with it.
const PRIORITY: u32 = 1;

/// A server line in Keeper's form.
struct Line<'a> {
    id: &'a str,
    host: &'a str,
    port: u16,
    votes: bool,
}

impl<'a> Line<'a> {
    /// Parses `server.N=host:port[;participant|learner[;priority]]`; `None` for other text, such as a line of ZooKeeper.
    fn parse(text: &'a str) -> Option<Line<'a>> {
        let (id, value) = text.strip_prefix("server.")?.split_once('=')?;
        let mut parts = value.split(';');
        let (host, port) = parts.next()?.rsplit_once(':')?;
        let host = host.strip_prefix('[').and_then(|inner| inner.strip_suffix(']')).unwrap_or(host);
        let votes = match parts.next() {
            None | Some("participant") => true,
            Some("learner") => false,
            Some(_) => return None,
        };
        let is_host = !host.is_empty() && (!host.contains(':') || host.parse::<Ipv6Addr>().is_ok());
        let has_priority = parts.next().is_none_or(|priority| priority.parse::<u32>().is_ok());
        let port = port.parse().ok().filter(|port| *port != 0)?;
        (is_host && has_priority && parts.next().is_none()).then_some(Line { id, host, port, votes })
    }
}

/// Returns true if `request` is an incremental change as Keeper's clients send it: with Keeper's lines, or only with servers to
/// remove and an empty string where ZooKeeper's clients send null.
pub(crate) fn has_clickhouse_form(request: &Reconfig<'_>) -> bool {
    let mut joining = fields(request.joining.as_deref().unwrap_or_default(), ',').peekable();
    match (joining.peek(), request.new_members.as_deref()) {
        (Some(_), None | Some("")) => joining.all(|line| Line::parse(line).is_some()),
        (None, Some("")) => fields(request.leaving.as_deref().unwrap_or_default(), ',').next().is_some(),
        _ => false,
    }
}

impl Membership {
    /// Returns the text of `/keeper/config`.
    pub(crate) fn clickhouse_text(&self) -> String {
        let line = |(id, member): (ServerId, &Member)| {
            let peer = member.peers.first()?;
            let role = if member.votes { "participant" } else { "learner" };
            Some(format!("server.{}={};{role};{PRIORITY}", id.0, address(&peer.host, peer.quorum_port)))
        };
        self.members().filter_map(line).collect::<Vec<_>>().join("\n")
    }

    /// Like [`Membership::changed`], for lines in Keeper's form.
    pub(crate) fn changed_in_clickhouse_form(
        &self,
        joining: Option<&str>,
        leaving: Option<&str>,
    ) -> Result<Membership, ErrorCode> {
        let mut next = self.changed(None, leaving)?;
        for text in fields(joining.unwrap_or_default(), ',') {
            let line = Line::parse(text).ok_or(ErrorCode::BadArguments)?;
            let id = server_id(line.id)?;
            // The election port is unused, but the stored text needs one.
            let election_port = line.port.checked_add(1).unwrap_or(line.port - 1);
            let peer = QuorumAddress { host: canonical_host(line.host)?, quorum_port: line.port, election_port };
            let mut member = Member { votes: line.votes, peers: vec![peer], client: None };
            // Keeper's members on one host often have consecutive ports, so the made-up election ports are not compared.
            if next.members().any(|(other, known)| other != id && known.shares_address_with(&member)) {
                return Err(ErrorCode::BadArguments);
            }
            // A member that stays where it is keeps what Keeper's line cannot express, such as its client address.
            if let Some(known) = next.get(id).filter(|known| known.shares_address_with(&member)) {
                member = Member { votes: line.votes, ..known.clone() };
            }
            next.members.insert(id, member);
        }
        next.check_joined(ServerSet::default())?;
        Ok(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Zxid;

    fn members() -> Membership {
        Membership::read("server.1=a:9234:9235;2181\nserver.2=b:9234:9235:observer").unwrap().0
    }

    #[test]
    fn clickhouse_server_entries_are_stored_in_zookeeper_format() {
        for (line, stored, shown) in [
            ("server.3=c:9234", "server.3=c:9234:9235:participant", "server.3=c:9234;participant;1"),
            ("server.3=a:9235;learner", "server.3=a:9235:9236:observer", "server.3=a:9235;learner;1"),
            ("server.3=c:65535;participant;7", "server.3=c:65535:65534:participant", "server.3=c:65535;participant;1"),
            (
                "server.3=::1:9",
                "server.3=[0:0:0:0:0:0:0:1]:9:10:participant",
                "server.3=[0:0:0:0:0:0:0:1]:9;participant;1",
            ),
            (
                "server.1=a:9234;participant;0",
                "server.1=a:9234:9235:participant;0.0.0.0:2181",
                "server.1=a:9234;participant;1",
            ),
        ] {
            let next = members().changed_in_clickhouse_form(Some(line), Some("")).unwrap();
            assert!(next.reads_back() && next.text(Zxid::ZERO).lines().any(|it| it == stored), "{next:?}");
            assert!(next.clickhouse_text().lines().any(|it| it == shown), "{}", next.clickhouse_text());
        }
    }

    #[test]
    fn a_member_on_an_election_port_can_be_promoted_in_zookeepers_form() {
        let next = members().changed_in_clickhouse_form(Some("server.3=a:9235;learner"), None).unwrap();
        assert!(next.changed(Some("server.3=a:9235:9236:participant;2182"), None).is_ok());
        assert_eq!(next.changed(Some("server.4=a:9236:9237;2183"), None), Err(ErrorCode::BadArguments));
    }

    #[test]
    fn invalid_lines_are_rejected() {
        for line in [
            "server.3=a:9234",
            "server.3=c:1,server.4=c:1",
            "server.256=c:1",
            "server.3=c:0",
            "server.3=:1",
            "server.3=c:1;voter",
            "server.3=c:1;learner;-1",
            "server.3=c:1;learner;1;1",
            "server.3=c d:1",
        ] {
            assert_eq!(members().changed_in_clickhouse_form(Some(line), None), Err(ErrorCode::BadArguments), "{line}");
        }
    }

    #[test]
    fn clickhouse_and_zookeeper_reconfig_requests_are_distinguished() {
        for (joining, leaving, new_members, expected) in [
            (Some("server.3=c:1;participant;1"), Some(""), Some(""), true),
            (Some("server.3=c:1"), None, None, true),
            (Some(""), Some("2"), Some(""), true),
            (None, Some("2"), None, false),
            (Some("server.3=c:1:2;2181"), None, None, false),
            (Some("server.3=c:1:2"), None, None, false),
            (Some("server.3=[::1]:1:2"), None, None, false),
            (Some(""), Some(""), Some(""), false),
            (Some(""), Some(""), Some("server.3=c:1"), false),
        ] {
            let [joining, leaving, new_members] = [joining, leaving, new_members].map(|text| text.map(Into::into));
            let request = Reconfig { joining, leaving, new_members, config_id: -1 };
            assert_eq!(has_clickhouse_form(&request), expected, "{request:?}");
        }
    }
}

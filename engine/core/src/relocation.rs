//! Decides whether a data directory is at another address than the one at which it last ran.
//!
//! A copy of a disk equals the original, so only the configuration tells the two apart. A server that is elsewhere may be such a
//! copy, and must not connect to the servers that the original works with. If it is the original and has moved, they connect to it
//! as soon as they know its new address.

use crate::ids::ServerId;
use crate::membership::{Member, Membership};
use crate::voters::ServerSet;
use std::collections::BTreeMap;

/// Part of the message of a server that waits for its peers, by which tools recognise it.
pub const HAS_MOVED: &str = "data last ran at another address";

/// Server entries that a server has at its start.
#[derive(Clone, Copy, Debug)]
pub struct Entries<'a> {
    pub own: ServerId,
    pub configured: &'a Membership,
    /// Entries with which the data directory last ran; `None` if it has no record of them.
    pub recorded: Option<&'a Membership>,
    /// Members in the replicated data. They take the place of the configured ones.
    pub replicated: Option<&'a Membership>,
}

impl Entries<'_> {
    /// Returns the entries that a server had before this start.
    pub fn former(&self, id: ServerId) -> impl Iterator<Item = &Member> {
        [self.recorded, self.replicated].into_iter().flatten().filter_map(move |members| members.get(id))
    }

    fn is_unchanged(&self, id: ServerId, member: &Member) -> bool {
        self.former(id).any(|former| former.shares_address_with(member))
    }

    fn others(&self) -> impl Iterator<Item = (ServerId, &Member)> {
        self.configured.members().filter(|(id, _)| *id != self.own)
    }

    /// Returns true if the entries show that the data last ran elsewhere.
    pub fn has_moved(&self) -> bool {
        let Some(own) = self.configured.get(self.own) else { return false };
        if self.is_unchanged(self.own, own) && !own.is_wildcard() {
            return false;
        }
        // A pod may have its present IP address in its own entry, while all know each other by name.
        let uses_names = self.others().next().is_some() && !self.others().any(|(_, member)| member.has_ip_address());
        let is_alias = own.has_ip_address() && uses_names;
        // Without a record, a file that has not followed a change of the port looks the same.
        let is_same_host = |former: &Member| former.peers.iter().zip(&own.peers).any(|(a, b)| a.host == b.host);
        let has_other_port = self.recorded.is_none() && self.former(self.own).any(is_same_host);
        let is_wildcard = own.is_wildcard() || self.former(self.own).all(Member::is_wildcard);
        if !is_wildcard && !is_alias && !has_other_port {
            return true;
        }
        // The own entry does not tell, so the others must.
        let had_peers = self.others().any(|(id, _)| self.former(id).next().is_some());
        had_peers && !self.others().any(|(id, member)| self.is_unchanged(id, member))
    }

    /// Returns the servers that this one must not dial; none unless it has moved.
    pub fn peers_to_await(&self) -> ServerSet {
        if !self.has_moved() {
            return ServerSet::default();
        }
        // Copies that found each other would go on with the replicated addresses, which are those of the original.
        if self.replicated.is_some() {
            return ServerSet::all();
        }
        self.others().filter(|(id, member)| self.is_unchanged(*id, member)).map(|(id, _)| id).collect()
    }
}

/// Returns the servers that `own` keeps links to once the members are replicated, each with its address. `configured` has the other
/// servers of its configuration.
pub fn peer_addresses<A: Clone>(
    own: ServerId,
    members: &Membership,
    configured: &[(ServerId, A)],
    address: impl Fn(&Member) -> A,
) -> BTreeMap<ServerId, A> {
    let mut peers: BTreeMap<ServerId, A> = members.members().map(|(id, member)| (id, address(member))).collect();
    let is_member = peers.remove(&own).is_some();
    for (id, configured) in configured.iter().filter(|(id, _)| *id != own) {
        // Earlier releases, and ensembles that began with one server, have replicated 0.0.0.0.
        if members.get(*id).map_or(!is_member, Member::is_wildcard) {
            peers.insert(*id, configured.clone());
        }
    }
    peers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_an_earlier_release_may_have_an_outdated_port() {
        let [configured, replicated] =
            [1, 9].map(|port| Membership::read(&format!("server.1=a:{port}:2,server.2=b:1:2")).unwrap().0);
        let entries =
            Entries { own: ServerId(1), configured: &configured, recorded: None, replicated: Some(&replicated) };
        assert!(entries.peers_to_await().is_empty());
        assert!(!Entries { recorded: Some(&replicated), ..entries }.peers_to_await().is_empty());
    }

    /// Returns the members with these hosts, numbered from 1.
    fn at(hosts: &str) -> Option<Membership> {
        let lines: Vec<String> =
            (1..).zip(hosts.split_whitespace()).map(|(id, host)| format!("server.{id}={host}:1:2")).collect();
        Some(Membership::read(&lines.join("\n"))?.0)
    }

    #[test]
    fn a_server_at_another_address_dials_nobody_that_it_knew() {
        for (configured, recorded, replicated, awaited, what) in [
            ("a b c", "", "", 0, "a new disk"),
            ("a b c", "a b c", "a b c", 0, "a restart"),
            ("A b c", "a b c", "", 0, "host names have no case"),
            ("a b x y", "a b c", "a b c", 0, "other servers have moved or are added"),
            ("a b c", "a b c", "x b c", 0, "reconfig has changed its entry, and the file is read-only"),
            ("x b c", "a b c", "x b c", 0, "the file has followed a reconfig"),
            ("x b c", "a b c", "", 2, "a copy of one server"),
            ("x y c", "a b c", "", 1, "copies of two servers"),
            ("x y z", "a b c", "", 0, "copies of all servers find only each other"),
            ("x y z", "a b c", "a b c", 256, "copies with replicated members"),
            ("x y z", "", "a b c", 256, "copies of a release without the record"),
            ("0.0.0.0 b c", "0.0.0.0 b c", "a b c", 0, "a restart with a wildcard"),
            ("0.0.0.0 y z", "0.0.0.0 b c", "a b c", 256, "copies with a wildcard"),
            ("a b c", "0.0.0.0 b c", "", 0, "the wildcard gets a name"),
            ("10.0.0.9 b c", "10.0.0.1 b c", "a b c", 0, "a pod with a new IP address"),
            ("10.0.0.9", "10.0.0.1", "10.0.0.1", 256, "a copy of a single voter"),
            ("10.0.0.9 y z", "10.0.0.1 b c", "a b c", 256, "copies of such pods"),
            ("10.0.0.9 10.0.0.2", "10.0.0.1 10.0.0.2", "", 1, "a copy where all have IP addresses"),
        ] {
            let (configured, recorded, replicated) = (at(configured).unwrap(), at(recorded), at(replicated));
            let (recorded, replicated) = (recorded.as_ref(), replicated.as_ref());
            let entries = Entries { own: ServerId(1), configured: &configured, recorded, replicated };
            assert_eq!(entries.peers_to_await().len(), awaited, "{what}");
        }
    }
}

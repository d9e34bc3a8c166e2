//! Decides whether a data directory is at another address than the one at which it last ran, and which addresses it uses then.
//!
//! A copy of a disk equals the original, so only the configuration tells the two apart. A server that is elsewhere may be such a
//! copy. It connects freely to the servers whose entries were edited, but must not vote with those that the original works with.
//! If it is the original and has moved, they connect to it as soon as they know its new address.

use crate::ids::ServerId;
use crate::membership::{Member, Membership};
use crate::voters::ServerSet;
use std::collections::BTreeMap;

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

    /// Returns true for an own entry that need not be the address at which the others know this server. A pod may have its present
    /// IP address there, while all know each other by name.
    fn is_local_only(&self, own: &Member) -> bool {
        let uses_names = self.others().next().is_some() && !self.others().any(|(_, member)| member.has_ip_address());
        own.is_wildcard() || own.has_ip_address() && uses_names
    }

    /// Returns true if the entries show that the data last ran elsewhere.
    pub fn has_moved(&self) -> bool {
        let Some(own) = self.configured.get(self.own) else { return false };
        if self.is_unchanged(self.own, own) && !own.is_wildcard() {
            return false;
        }
        // Without a record, a file that has not followed a change of the port looks the same.
        let is_same_host = |former: &Member| former.peers.iter().zip(&own.peers).any(|(a, b)| a.host == b.host);
        let has_other_port = self.recorded.is_none() && self.former(self.own).any(is_same_host);
        if !self.is_local_only(own) && !self.former(self.own).all(Member::is_wildcard) && !has_other_port {
            return true;
        }
        // The own entry does not tell, so the others must.
        let had_peers = self.others().any(|(id, _)| self.former(id).next().is_some());
        had_peers && !self.others().any(|(id, member)| self.is_unchanged(id, member))
    }

    /// Returns the servers that a moved server must not vote with until one of them has connected to it: all whose entries were
    /// not edited. That includes members that it does not know yet.
    pub fn peers_to_await(&self) -> ServerSet {
        if self.replicated.is_none() && !self.others().any(|(id, member)| self.is_unchanged(id, member)) {
            return ServerSet::default();
        }
        let edited = self.others().filter(|(id, member)| !self.is_unchanged(*id, member));
        edited.fold(ServerSet::all().without(self.own), |awaited, (id, _)| awaited.without(id))
    }

    /// Returns the addresses that the operator has changed since the last start.
    pub fn edits(&self, has_moved: bool) -> AddressEdits {
        // Without a record, an edit cannot be told from a file that has not followed the replicated members.
        let is_known = has_moved || self.recorded.is_some();
        let is_address = |id: ServerId, member: &Member| {
            if id == self.own { !self.is_local_only(member) } else { !member.is_wildcard() }
        };
        let edited = self
            .configured
            .members()
            .filter(|(id, member)| is_known && is_address(*id, member) && !self.is_unchanged(*id, member));
        let entries: BTreeMap<ServerId, Member> = edited.map(|(id, member)| (id, member.clone())).collect();
        let local_entry = self.configured.get(self.own).filter(|_| has_moved && !entries.contains_key(&self.own));
        AddressEdits { entries, has_moved, local_entry: local_entry.cloned(), confirmed: ServerSet::default() }
    }
}

/// Addresses in a server's configuration that are newer than the replicated members. The server uses them for its links, and
/// replicates them when it leads.
#[derive(Clone, Debug, Default)]
pub struct AddressEdits {
    entries: BTreeMap<ServerId, Member>,
    /// True if this server may be a copy. The replicated addresses are those of the original then.
    has_moved: bool,
    /// The own entry of a moved server, as long as it does not know at which address the others reach it.
    local_entry: Option<Member>,
    /// Servers for which a second configuration has the same address: their own or, for this server, a follower's.
    confirmed: ServerSet,
}

impl AddressEdits {
    /// Returns the addresses that the configuration shares with `logged`, a membership at the end of the log, but not with the
    /// `applied` one. The server has used them before its restart, and does not know yet that they are committed.
    pub fn logged(configured: &Membership, logged: &Membership, applied: &Membership) -> AddressEdits {
        let has = |members: &Membership, id, entry| {
            members.get(id).is_some_and(|member: &Member| member.shares_address_with(entry))
        };
        let newer = configured.members().filter(|(id, entry)| has(logged, *id, entry) && !has(applied, *id, entry));
        let entries = newer.map(|(id, entry)| (id, entry.clone())).collect();
        AddressEdits { entries, has_moved: true, ..AddressEdits::default() }
    }

    pub fn get(&self, id: ServerId) -> Option<&Member> {
        self.entries.get(&id)
    }

    /// Returns true if one of these members has another address in the configuration.
    pub fn differ_from(&self, members: &Membership) -> bool {
        self.entries.keys().any(|id| members.get(*id).is_some())
    }

    /// Returns the members with the addresses to connect to. A server that has not moved tries the replicated ones, too: an
    /// outdated file that was written again looks like an edit.
    pub fn applied_to(&self, own: ServerId, members: &Membership) -> Membership {
        let local = self.local_entry.iter().filter(|_| self.differ_from(members)).map(|entry| (&own, entry));
        self.entries.iter().chain(local).fold(members.clone(), |applied, (id, edited)| {
            let replicated = members.get(*id).filter(|member| !self.has_moved && *id != own && !member.is_wildcard());
            let peers = edited.peers.iter().chain(replicated.into_iter().flat_map(|member| &member.peers));
            applied.with_addresses(*id, &Member { peers: peers.cloned().collect(), ..edited.clone() })
        })
    }

    /// Takes the entries that the follower `from` has for itself and for this server.
    pub fn compare_with(&mut self, own: ServerId, from: ServerId, theirs: &Membership) {
        if let Some(known_as) = theirs.get(own).filter(|_| self.local_entry.take().is_some()) {
            self.entries.insert(own, known_as.clone());
        }
        for id in [own, from] {
            if self.get(id).zip(theirs.get(id)).is_some_and(|(ours, theirs)| ours.shares_address_with(theirs)) {
                self.confirmed.insert(id);
            }
        }
    }

    /// Returns the members that the leader `own` should replicate, if they differ from `members`.
    ///
    /// One file is not enough: it may be outdated, or that of a copy. Once its own address is confirmed, a leader that has moved
    /// replicates all edits at once, so that no address of the original is left.
    pub fn to_replicate(&self, own: ServerId, members: &Membership) -> Option<Membership> {
        let is_confirmed = |id: ServerId| self.confirmed.contains(id) || members.members().all(|(only, _)| only == own);
        let takes_all = self.has_moved && is_confirmed(own);
        let certain = self.entries.iter().filter(|(id, _)| takes_all || !self.has_moved && is_confirmed(**id));
        let next = certain.fold(members.clone(), |next, (id, edited)| next.with_addresses(*id, edited));
        (next != *members && next.reads_back()).then_some(next)
    }

    /// Drops the edits that `members` have, and those of the `overruled` servers.
    pub fn retain_newer(&mut self, own: ServerId, members: &Membership, overruled: ServerSet) {
        self.entries.retain(|id, edited| {
            !overruled.contains(*id) && !members.get(*id).is_some_and(|member| member.shares_address_with(edited))
        });
        if !self.differ_from(members) {
            self.local_entry = None;
        }
        // The ensemble knows this server at its new address, so it is the original.
        self.has_moved &= self.local_entry.is_some() || self.entries.contains_key(&own);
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
        assert!(!entries.has_moved());
        assert!(Entries { recorded: Some(&replicated), ..entries }.has_moved());
    }

    /// Returns the members with these hosts, numbered from 1.
    fn at(hosts: &str) -> Option<Membership> {
        let lines: Vec<String> =
            (1..).zip(hosts.split_whitespace()).map(|(id, host)| format!("server.{id}={host}:1:2")).collect();
        Some(Membership::read(&lines.join("\n"))?.0)
    }

    #[test]
    fn a_server_at_another_address_awaits_the_servers_whose_entries_are_unchanged() {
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
            ("x y z", "a b c", "a b c", 0, "copies with replicated members"),
            ("x y z", "", "a b c", 0, "copies of a release without the record"),
            ("0.0.0.0 b c", "0.0.0.0 b c", "a b c", 0, "a restart with a wildcard"),
            ("0.0.0.0 y z", "0.0.0.0 b c", "a b c", 0, "copies with a wildcard"),
            ("a b c", "0.0.0.0 b c", "", 0, "the wildcard gets a name"),
            ("10.0.0.9 b c", "10.0.0.1 b c", "a b c", 0, "a pod with a new IP address"),
            ("10.0.0.9", "10.0.0.1", "10.0.0.1 b", 1, "a copy whose file lacks a member"),
            ("10.0.0.9 y z", "10.0.0.1 b c", "a b c", 0, "copies of such pods"),
            ("10.0.0.9 10.0.0.2", "10.0.0.1 10.0.0.2", "", 1, "a copy where all have IP addresses"),
        ] {
            let (configured, recorded, replicated) = (at(configured).unwrap(), at(recorded), at(replicated));
            let (recorded, replicated) = (recorded.as_ref(), replicated.as_ref());
            let entries = Entries { own: ServerId(1), configured: &configured, recorded, replicated };
            let known = [recorded, replicated].into_iter().flatten().flat_map(Membership::members);
            let known: ServerSet = known.map(|(id, _)| id).collect();
            let found = known.iter().filter(|id| entries.has_moved() && entries.peers_to_await().contains(*id));
            assert_eq!(found.count(), awaited, "{what}");
        }
    }

    fn edits(configured: &str, recorded: &str, replicated: &str) -> AddressEdits {
        let (configured, recorded, replicated) = (at(configured).unwrap(), at(recorded), at(replicated));
        let (recorded, replicated) = (recorded.as_ref(), replicated.as_ref());
        let entries = Entries { own: ServerId(1), configured: &configured, recorded, replicated };
        entries.edits(entries.has_moved())
    }

    fn hosts(members: &Membership) -> String {
        let of = |member: &Member| member.peers.iter().map(|peer| &*peer.host).collect::<Vec<_>>().join("|");
        members.members().map(|(_, member)| of(member)).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn edited_addresses_are_used_and_a_moved_server_uses_no_other() {
        let (own, members) = (ServerId(1), at("a b c").unwrap());
        for (configured, recorded, used, what) in [
            ("x y z", "a b c", "x y z", "all have moved"),
            ("x y z", "", "x y z", "the same without a record"),
            ("a y c", "a b c", "a y|b c", "another server has moved, or the file is outdated"),
            ("a y c", "a y c", "a b c", "a read-only file has not followed a reconfig"),
            ("a y c", "", "a b c", "the same without a record"),
            ("0.0.0.0 y z", "0.0.0.0 b c", "0.0.0.0 y z", "the own address is not known yet"),
            ("10.0.0.9 b c", "10.0.0.1 b c", "a b c", "a pod with a new IP address"),
        ] {
            let edits = edits(configured, recorded, "a b c");
            assert_eq!(hosts(&edits.applied_to(own, &members)), used, "{what}");
            assert_eq!(edits.to_replicate(own, &members), None, "{what}: nobody has confirmed it");
        }
    }

    #[test]
    fn a_leader_replicates_an_address_that_a_follower_confirms() {
        let (own, members) = (ServerId(1), at("a b c").unwrap());
        for (configured, recorded, theirs, replicated) in [
            ("a y z", "a b c", "a y z", Some("a y c")),
            ("a y z", "a b c", "a w z", None),
            ("x y z", "a b c", "x y z", Some("x y z")),
            ("x b c", "a b c", "a b c", None),
            ("0.0.0.0 y z", "0.0.0.0 b c", "x y z", Some("x y z")),
        ] {
            let mut edits = edits(configured, recorded, "a b c");
            edits.compare_with(own, ServerId(2), &at(theirs).unwrap());
            assert_eq!(edits.to_replicate(own, &members).as_ref().map(hosts).as_deref(), replicated, "{theirs}");
        }
    }
}

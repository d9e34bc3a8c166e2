//! Turns the server entries and IDs of the command line into an incremental `reconfig` request.

use ringkeeper_core::ids::ServerId;
use ringkeeper_core::membership::{Member, Membership};
use ringkeeper_core::server_line::ServerLine;
use std::collections::{BTreeMap, BTreeSet};

/// A `server.N` entry from the command line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ServerEntry {
    id: u8,
    /// `host:2888:3888;2181`
    value: String,
}

impl ServerEntry {
    /// Parses `server.4=host:2888:3888;2181` or `4=host:2888:3888;2181`. The client port is required. Of two client
    /// addresses, only the first is kept.
    pub(super) fn parse(text: &str) -> Result<ServerEntry, String> {
        const EXPECTED_FORMAT: &str = "expected 4=HOST:2888:3888;2181 in quotes, starting with the server ID";
        let (name, value) = text.split_once('=').ok_or(EXPECTED_FORMAT)?;
        let name: &str = name.trim();
        let id: u8 = name.strip_prefix("server.").unwrap_or(name).parse().map_err(|_| EXPECTED_FORMAT)?;
        let line: ServerLine<'_> =
            ServerLine::parse(value).map_err(|error| format!("the entry {error}; {EXPECTED_FORMAT}"))?;
        if line.client.is_none() {
            return Err(
                "the client port is missing: append it, as in ;2181 or the secureClientPort, and quote the entry"
                    .to_owned(),
            );
        }
        // A leader of an earlier release rejects ZooKeeper 3.10's second semicolon.
        let parts: Vec<&str> = value.trim().split(';').filter(|part| !part.trim().is_empty()).take(2).collect();
        Ok(ServerEntry { id, value: parts.join(";") })
    }
}

/// The change that the command line requests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum RequestedChange {
    Add(Vec<ServerEntry>),
    Remove(Vec<u8>),
    /// Removes the server with this ID, and adds the entry.
    Replace(u8, ServerEntry),
    /// Makes these observers voters.
    Promote(Vec<u8>),
    /// Makes these voters observers.
    Demote(Vec<u8>),
}

pub(super) type MembersById = BTreeMap<u8, Member>;

/// An incremental `reconfig` request.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct Change {
    /// The new `server.N` value of each server that joins or changes.
    pub(super) joining: BTreeMap<u8, String>,
    pub(super) leaving: BTreeSet<u8>,
}

impl Change {
    /// Builds the request. Servers to remove, replace, promote or demote must be members. New entries are not checked
    /// here, and of several with one ID the last wins.
    pub(super) fn plan(requested: RequestedChange, members: &MembersById) -> Result<Change, String> {
        let mut change = Change::default();
        match requested {
            RequestedChange::Add(entries) => {
                change.joining.extend(entries.into_iter().map(|entry| (entry.id, entry.value)));
            }
            RequestedChange::Replace(old, new) => {
                find_member(members, old)?;
                change.leaving.insert(old);
                change.joining.insert(new.id, new.value);
            }
            RequestedChange::Remove(ids) => {
                for id in ids {
                    find_member(members, id)?;
                    change.leaving.insert(id);
                }
            }
            RequestedChange::Promote(ref ids) | RequestedChange::Demote(ref ids) => {
                let votes = matches!(requested, RequestedChange::Promote(_));
                for &id in ids {
                    let member: &Member = find_member(members, id)?;
                    if member.votes == votes {
                        let role: &str = if votes { "a participant" } else { "an observer" };
                        return Err(format!("server {id} is already {role}"));
                    }
                    if member.client.is_none() {
                        return Err(format!(
                            "the entry of server {id} has no client port, which is required to change it: pass the \
                             complete entry to `ringkeeper members add`"
                        ));
                    }
                    change.joining.insert(id, Member { votes, ..member.clone() }.to_string());
                }
            }
        }
        Ok(change)
    }

    /// Formats the `joiningServers` field of the request; `None` if it is empty.
    pub(super) fn joining_text(&self) -> Option<String> {
        let lines: Vec<String> = self.joining.iter().map(|(id, value)| format!("server.{id}={value}")).collect();
        (!lines.is_empty()).then(|| lines.join(","))
    }

    /// Formats the `leavingServers` field of the request; `None` if it is empty.
    pub(super) fn leaving_text(&self) -> Option<String> {
        let ids: Vec<String> = self.leaving.iter().map(u8::to_string).collect();
        (!ids.is_empty()).then(|| ids.join(","))
    }

    /// Splits a promotion of observers into a removal and an addition. ZooKeeper does not count an observer toward the
    /// new quorum, but does count a non-member that follows the leader. Returns `None` if no joining server is an
    /// observer now.
    pub(super) fn split_promotion(&self, current: &Membership) -> Option<[Change; 2]> {
        let is_observer = |id: &u8| current.observers().contains(ServerId(*id));
        let promoted: BTreeSet<u8> = self.joining.keys().copied().filter(is_observer).collect();
        let removal = Change { leaving: promoted, ..Change::default() };
        (!removal.leaving.is_empty()).then(|| [removal, self.clone()])
    }
}

pub(super) fn find_member(members: &MembersById, id: u8) -> Result<&Member, String> {
    members.get(&id).ok_or_else(|| {
        let ids: Vec<String> = members.keys().map(u8::to_string).collect();
        format!("server {id} is not a member; the members are {}", ids.join(" "))
    })
}

#[cfg(test)]
mod tests {
    use super::super::undo::undo_commands;
    use super::*;

    fn members(text: &str) -> MembersById {
        Membership::read(text).unwrap().0.members().map(|(id, member)| (id.0, member.clone())).collect()
    }

    fn three_members() -> MembersById {
        members("server.1=a:1:2;3\nserver.2=b:1:2;3\nserver.3=c:1:2:observer;3")
    }

    fn entry(text: &str) -> ServerEntry {
        ServerEntry::parse(text).unwrap()
    }

    #[test]
    fn entries_need_a_server_id_and_a_client_port() {
        assert_eq!(entry("server.4=d:1:2;3"), entry("4=d:1:2;3"));
        for (bad, why) in [
            ("d:1:2;3", "starting with the server ID"),
            ("x=d:1:2;3", "server ID"),
            ("4=d:1:2", "client port"),
            ("4=d;3", "the entry"),
        ] {
            assert!(ServerEntry::parse(bad).unwrap_err().contains(why), "{bad}");
        }
    }

    #[test]
    fn each_change_is_one_request_and_has_an_undo_command() {
        for (requested, joining, leaving, undo) in [
            (
                RequestedChange::Add(vec![entry("4=d:1:2;3"), entry("5=e:1:2;3")]),
                "server.4=d:1:2;3,server.5=e:1:2;3",
                "",
                "remove 4 5",
            ),
            (
                RequestedChange::Remove(vec![2, 3]),
                "",
                "2,3",
                "add 2=b:1:2:participant;0.0.0.0:3 3=c:1:2:observer;0.0.0.0:3",
            ),
            (
                RequestedChange::Replace(2, entry("4=d:1:2;3")),
                "server.4=d:1:2;3",
                "2",
                "replace 4 2=b:1:2:participant;0.0.0.0:3",
            ),
            (RequestedChange::Promote(vec![3]), "server.3=c:1:2:participant;0.0.0.0:3", "", "demote 3"),
            (RequestedChange::Demote(vec![2]), "server.2=b:1:2:observer;0.0.0.0:3", "", "promote 2"),
            (
                RequestedChange::Add(vec![entry("2=x:1:2;3")]),
                "server.2=x:1:2;3",
                "",
                "add 2=b:1:2:participant;0.0.0.0:3",
            ),
            (
                RequestedChange::Add(vec![entry("2=x:1:2;3"), entry("4=d:1:2;3")]),
                "server.2=x:1:2;3,server.4=d:1:2;3",
                "",
                "replace 4 2=b:1:2:participant;0.0.0.0:3",
            ),
        ] {
            let change = Change::plan(requested.clone(), &three_members()).unwrap();
            let texts = (change.joining_text().unwrap_or_default(), change.leaving_text().unwrap_or_default());
            assert_eq!(texts, (joining.to_owned(), leaving.to_owned()), "{requested:?}");
            let mut after = three_members();
            after.retain(|id, _| !change.leaving.contains(id));
            after.extend(change.joining_text().map(|text| members(&text)).unwrap_or_default());
            let commands: Vec<String> =
                undo_commands(&three_members(), &after).iter().map(|arguments| arguments.join(" ")).collect();
            assert_eq!(commands.join("; "), undo, "{requested:?}");
        }
        assert!(undo_commands(&three_members(), &three_members()).is_empty());
    }

    #[test]
    fn changes_without_effect_are_rejected() {
        for (requested, why) in [
            (RequestedChange::Remove(vec![7]), "not a member; the members are 1 2 3"),
            (RequestedChange::Promote(vec![1]), "already a participant"),
            (RequestedChange::Demote(vec![3]), "already an observer"),
        ] {
            assert!(Change::plan(requested, &three_members()).unwrap_err().contains(why), "{why}");
        }
        let without_port = members("server.1=a:1:2\nserver.2=b:1:2");
        assert!(Change::plan(RequestedChange::Demote(vec![1]), &without_port).unwrap_err().contains("no client port"));
        assert_eq!(
            undo_commands(&without_port, &members("server.1=a:1:2")),
            [["add", "2=b:1:2:participant;CLIENT_PORT"]]
        );
    }

    #[test]
    fn a_promotion_can_take_two_steps() {
        let (current, _) = Membership::read("server.1=a:1:2;3\nserver.3=c:1:2:observer;3").unwrap();
        let lines = members("server.1=a:1:2;3\nserver.3=c:1:2:observer;3");
        let change = Change::plan(RequestedChange::Promote(vec![3]), &lines).unwrap();
        let [first, second] = change.split_promotion(&current).unwrap();
        assert_eq!((first.leaving_text().as_deref(), first.joining_text()), (Some("3"), None));
        assert_eq!(second, change);
        assert_eq!(Change::plan(RequestedChange::Remove(vec![3]), &lines).unwrap().split_promotion(&current), None);
    }
}

//! Members of an ensemble, as one of its servers shows them.

use ringkeeper_config::{Address, Ensemble, Member};
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::membership;
use ringkeeper_core::replica::CurrentMembership;

/// Members of an ensemble, and this server.
#[derive(Debug, Clone)]
pub struct Members {
    /// This server. If it is not a member, this is the entry from its own configuration.
    pub me: Member,
    /// All members, in ascending order of ID.
    pub all: Vec<Member>,
    /// Transaction that set the members; 0 if the configuration names them.
    version: Zxid,
    /// The `group.N` and `weight.N` lines of a hierarchical quorum.
    group_lines: String,
}

impl Members {
    /// Returns the members that the ensemble has agreed on or, before it has, those of this server's configuration.
    pub fn effective(ensemble: &Ensemble, replicated: Option<&CurrentMembership>) -> Members {
        let (all, version, group_lines): (Vec<Member>, _, _) = match replicated {
            Some(CurrentMembership { members, version }) => (
                members.members().map(|(id, member)| to_config_member(id.0, member)).collect(),
                *version,
                members.rule(),
            ),
            None => (ensemble.members.clone(), Zxid::ZERO, ensemble.groups.clone()),
        };
        let me = all.iter().find(|member| member.id == ensemble.id).unwrap_or_else(|| ensemble.me()).clone();
        Members { me, all, version, group_lines }
    }

    /// Returns the member with this id; `None` if the server is not a member.
    pub fn get(&self, id: u8) -> Option<&Member> {
        self.all.iter().find(|member| member.id == id)
    }

    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.all.iter().filter(|member| member.votes)
    }

    /// Returns the text of `/zookeeper/config`.
    pub fn text(&self) -> String {
        let lines: String = self.all.iter().map(|member| member.zookeeper_line() + "\n").collect();
        format!("{lines}{}version={:x}", self.group_lines, self.version.0)
    }
}

fn to_config_member(id: u8, member: &membership::Member) -> Member {
    Member {
        id,
        votes: member.votes,
        peer: member.peers.iter().map(|peer| (peer.host.clone(), peer.quorum_port)).collect(),
        elections: member.peers.iter().map(|peer| peer.election_port).collect(),
        client: member.client.as_ref().map(|client| Address { host: Some(client.host.clone()), port: client.port }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_config::{Config, Inputs};
    use ringkeeper_core::membership::Membership;
    use std::sync::Arc;

    #[test]
    fn replicated_members_override_the_config_and_a_non_member_keeps_its_own_entry() {
        let file = "dataDir=/nowhere\nserver.id=4\nserver.1=a:1:2\nserver.2=b:1:2\nserver.4=d:5:6:observer;7\n";
        let inputs = Inputs { file: Some(("zoo.cfg".into(), file.into())), ..Inputs::default() };
        let ensemble: Ensemble = Config::load(&inputs, 2).unwrap().0.ensemble.unwrap();
        let configured = Members::effective(&ensemble, None);
        assert_eq!(configured.text(), ensemble.zookeeper_text());
        let text = "server.1=a:1:2:participant\nserver.2=b:1:2:observer;0.0.0.0:2181\ngroup.1=1\nweight.1=1\nversion=100000003";
        let (members, version) = Membership::read(text).unwrap();
        let replicated = CurrentMembership { members: Arc::new(members), version: version.unwrap() };
        let members = Members::effective(&ensemble, Some(&replicated));
        assert_eq!(members.text(), text);
        assert_eq!((members.voters().count(), members.get(4)), (1, None));
        assert_eq!((members.me.id, members.me.votes, members.me.elections[0]), (4, false, 6));
    }
}

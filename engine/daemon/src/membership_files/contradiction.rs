//! Compares the members in the configuration with those of the ensemble.

use ringkeeper_config::{Ensemble, Settings, Source, keys};
use ringkeeper_core::ids::{ServerId, Zxid};
use ringkeeper_core::membership::{Member, Membership};

/// Members in the configuration at the start.
pub(super) struct ConfiguredMembers {
    local_id: ServerId,
    members: Membership,
    /// Version in the name of their file; `None` if the operator wrote the list.
    version: Option<Zxid>,
    /// Where the first `server.N` entry is configured.
    source: Source,
    /// This server's TLS client port, which its `server.N` entry may name.
    tls_port: Option<u16>,
}

impl ConfiguredMembers {
    /// Returns `None` if the configuration has no `server.N` entries, or if they are not a valid membership.
    pub(super) fn new(settings: &Settings, ensemble: &Ensemble) -> Option<ConfiguredMembers> {
        Some(ConfiguredMembers {
            local_id: ServerId(ensemble.id),
            members: Membership::read(&ensemble.zookeeper_text())?.0,
            tls_port: settings.tls_entry_port(),
            version: written_version(settings),
            source: settings.members(&keys::SERVER).next()?.source.clone(),
        })
    }

    /// Returns a warning if the operator has configured other members than the ensemble has.
    pub(super) fn contradiction(&self, replicated: &Membership, version: Zxid) -> Option<String> {
        // A server may configure a wildcard for itself, while the others know it by its real address.
        let replicated = &match self.members.get(self.local_id).filter(|entry| entry.is_wildcard()) {
            Some(entry) => replicated.clone().with_peers(self.local_id, &entry.peers),
            None => replicated.clone(),
        };
        // The server was off or had no leader while the members changed, and writes them now.
        let is_file_outdated = self.version.is_some_and(|written| written < version);
        let is_member = replicated.members().any(|(id, _)| id == self.local_id);
        // A server that is not a member has its own entry in addition to those of the members.
        let configured = || self.members.members().filter(|(id, _)| is_member || *id != self.local_id);
        // A file may leave out TLS ports, so that earlier releases can read it.
        let local_client = replicated.get(self.local_id).and_then(|entry| entry.client.as_ref());
        let has_tls_ports = local_client.is_some_and(|client| Some(client.port) == self.tls_port);
        let actual = replicated.members().map(|(id, member)| {
            let is_omitted = has_tls_ports && self.members.get(id).is_some_and(|entry| entry.client.is_none());
            let client = if is_omitted { None } else { member.client.clone() };
            (id, Member { client, ..member.clone() })
        });
        if is_file_outdated || configured().map(|(id, member)| (id, member.clone())).eq(actual) {
            return None;
        }
        Some(format!(
            "{}: the configured server.N entries differ from the ensemble's membership: the replicated \
             membership takes precedence, except for a new address that the server concerned has, too. Configured: {}. Actual: \
             {}. To change the membership, use `ringkeeper cli reconfig -add ENTRIES -remove IDS`",
            self.source,
            format_members(configured()),
            format_members(replicated.members()),
        ))
    }
}

/// Returns the version in the name of the dynamic file, if a server has written it.
pub(super) fn written_version(settings: &Settings) -> Option<Zxid> {
    let (_, version) = settings.text(&keys::DYNAMIC_CONFIG_FILE)?.rsplit_once(".dynamic.")?;
    u64::from_str_radix(version, 16).ok().map(Zxid)
}

fn format_members<'a>(members: impl Iterator<Item = (ServerId, &'a Member)>) -> String {
    members.map(|(id, member)| format!("server.{}={member}", id.0)).collect::<Vec<_>>().join(", ")
}

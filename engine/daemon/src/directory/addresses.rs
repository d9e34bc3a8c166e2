//! The record of the server entries with which a data directory last ran. It reveals that the directory was copied or
//! moved, and keeps the entry of a server that was removed from its ensemble.

use super::record::{self, FORMAT};
use ringkeeper_config::Ensemble;
use ringkeeper_config::address_record::{self, FILE};
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::membership::{Member, Membership};
use ringkeeper_core::relocation::Entries;
use ringkeeper_core::replica::Replica;
use std::fs;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use tracing::warn;

/// The server entries of this start, and the directory in which they are recorded.
#[derive(Clone, Debug)]
pub(crate) struct Addresses {
    dir: PathBuf,
    local_id: ServerId,
    configured: Membership,
}

impl Addresses {
    /// Returns `None` if the entries cannot be parsed as a [`Membership`].
    pub(crate) fn new(dir: &Path, ensemble: &Ensemble) -> Option<Addresses> {
        let (configured, _) = Membership::read(&ensemble.zookeeper_text())?;
        Some(Addresses { dir: dir.to_owned(), local_id: ServerId(ensemble.id), configured })
    }

    /// Reports to the replica which addresses have changed since its data last ran. May block on DNS lookups.
    pub(crate) fn resolve_and_report(&self, replica: &mut Replica) {
        // The server was only renamed, not moved, if its former and its configured entry resolve to a common address.
        replica.check_addresses(&self.configured, read_record(&self.dir).as_ref(), |entries| {
            let current = self
                .configured
                .get(self.local_id)
                .filter(|entry| !entry.is_wildcard())
                .map(resolve)
                .unwrap_or_default();
            entries.former(self.local_id).flat_map(resolve).any(|former| current.contains(&former))
        });
    }

    /// Returns true if the entries differ from the recorded ones in a way that suggests a copied directory.
    pub(crate) fn have_changed(&self) -> bool {
        let recorded = read_record(&self.dir);
        Entries { own: self.local_id, configured: &self.configured, recorded: recorded.as_ref(), replicated: None }
            .has_moved()
    }

    /// Records the entries, durably. A failure is only logged, because a server can work without the record.
    pub(crate) fn record(&self) {
        let lines: String =
            self.configured.members().map(|(id, member)| format!("server.{}={member}\n", id.0)).collect();
        let text = format!(
            "# The server entries with which this directory last ran. They show whether it was copied or moved.\n\
             format={FORMAT}\n{lines}"
        );
        // An unreadable record is replaced like an outdated one.
        if fs::read(self.dir.join(FILE)).is_ok_and(|before| before == text.as_bytes()) {
            return;
        }
        if let Err(error) = record::write(&self.dir, FILE, &text) {
            warn!(dir = %self.dir.display(), %error, "cannot record the server entries");
        }
    }
}

/// Returns a member's quorum addresses. Unresolvable names are skipped: a former host may no longer exist.
fn resolve(member: &Member) -> Vec<SocketAddr> {
    member
        .peers
        .iter()
        .filter_map(|peer| (peer.host.as_str(), peer.quorum_port).to_socket_addrs().ok())
        .flatten()
        .collect()
}

/// Reads the record. An unusable one is logged and treated as missing, because a server can work without it.
fn read_record(dir: &Path) -> Option<Membership> {
    address_record::read(dir).unwrap_or_else(|error| {
        warn!(%error, "ignoring the recorded server entries");
        None
    })
}

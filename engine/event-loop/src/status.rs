//! Describes what the replica is waiting for, for the server's status.

use crate::ReplicaIo;
use ringkeeper_core::peer::RELEASE_TOO_OLD;
use ringkeeper_core::progress::Progress;

impl ReplicaIo {
    /// Names the servers whose links were lately rejected because their release is too old, and one that keeps the
    /// quorum port open.
    pub fn peer_notes(&self) -> Vec<String> {
        let errors = self.peers.iter().flat_map(|peers| peers.link_errors());
        let open_port = self.peers.as_ref().and_then(|peers| peers.open_port_note());
        errors.filter(|error| error.contains(RELEASE_TOO_OLD)).chain(open_port).collect()
    }

    /// Returns the reason that there is no leader, for operators.
    pub fn explain_no_leader(&self) -> String {
        if let Some(install) = &self.install {
            return install.progress(self.now).to_string();
        }
        let mut obstacles = self.peers.as_ref().map_or_else(Vec::new, |peers| peers.link_errors());
        obstacles.extend(self.learner_warning());
        obstacles.extend(self.unloadable_snapshot_warning());
        if self.lacks_space_to_install() {
            obstacles
                .push("this server's disk is full, so it cannot store the leader's snapshot: free some space".into());
        }
        self.replica.explain_no_leader(&obstacles)
    }

    /// Returns the progress of the snapshots that this server sends, receives or loads.
    pub fn progress(&self) -> Vec<Progress> {
        self.install.iter().map(|install| install.progress(self.now)).chain(self.senders.progress(self.now)).collect()
    }

    /// Returns the progress of loading a leader's snapshot, while an empty tree stands in for it.
    pub fn load_progress(&self) -> Option<Progress> {
        let install = self.install.as_ref()?;
        self.replica.is_loading().then(|| install.progress(self.now))
    }
}

//! Chooses the passwords of new sessions. They are random, unless the session may reach ZooKeeper after the rollback of a
//! takeover: that stores no passwords, and derives them from IDs.

use super::Replica;
use crate::ensemble_origin::EnsembleOrigin;
use crate::ids::SessionId;
use crate::replica::state::RequestedPassword;
use crate::session::Password;
use crate::tree::Tree;

impl Replica {
    /// Returns true if new sessions get ZooKeeper's passwords, because the ensemble comes from a takeover that is not
    /// finalized.
    pub fn derives_passwords(&self, tree: &Tree) -> bool {
        let took_over =
            EnsembleOrigin::Takeover.is_of(self.ensemble_id()) || self.config.took_over || self.config.copies;
        took_over && !tree.admissions().was_finalized()
    }

    /// Returns the password of a global session, or of one that only this server knows.
    pub fn session_password(&self, tree: &Tree, id: SessionId) -> Option<[u8; 16]> {
        let local = || self.local.tables().find_map(|table| table.password(id));
        tree.session(id).map(|entry| entry.passwd).or_else(|| local().map(|password| password.0))
    }

    pub(super) fn random_password(&self, id: SessionId) -> Password {
        self.config.password_key.as_ref().map_or_else(|| Password::derived(id), |key| key.password(id))
    }

    /// Returns the password that the leader stores for a new session.
    pub(super) fn global_password(&self, tree: &Tree, id: SessionId, wanted: RequestedPassword) -> Password {
        match wanted {
            RequestedPassword::Given(password) => password,
            RequestedPassword::Any if !self.derives_passwords(tree) => self.random_password(id),
            RequestedPassword::Any => Password::derived(id),
        }
    }

    /// Returns the password for the client of a local session, which it keeps when the session becomes global. A client
    /// that resumes has a `current` one; clients adopt the password of every connect response.
    pub(super) fn local_password(&self, tree: &Tree, id: SessionId, current: Option<Password>) -> Password {
        if self.derives_passwords(tree) {
            return Password::derived(id);
        }
        current.unwrap_or_else(|| self.random_password(id))
    }
}

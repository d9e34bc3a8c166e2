//! What holds for one server between any two calls of [`Zab`]. The simulators check it after every step. Rules that
//! concern several servers are in docs/internals/consensus.md, and are checked by the simulators themselves.

use super::{Role, Zab};
use crate::invariant::{Violation, require};

impl Zab {
    /// Checks the invariants of this server's storage and of its role.
    pub fn invariants(&self) -> Result<(), Violation> {
        let shared = &self.shared;
        shared.storage.invariants()?;
        require(self.takeover.is_none() || self.is_looking(), "a server that copies ZooKeeper's data has no role")?;
        require(shared.voters.next().is_none() || self.leading().is_some(), "only a leader defers a new voter set")?;
        match &self.role {
            Role::Looking(_) => Ok(()),
            Role::Following(following) => following.invariants(shared),
            Role::Leading(leading) => leading.invariants(shared),
        }
    }
}

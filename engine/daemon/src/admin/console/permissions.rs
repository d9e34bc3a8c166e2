//! The permissions that an ACL gives a user of the console.

use super::acl::LETTERS;
use super::{ConsoleRequest, Rejection};
use ringkeeper_config::keys;
use ringkeeper_core::acl::{AclRef, Id, allows};
use ringkeeper_monitoring::ServerStatus;

/// A user's identities, and whether the server checks ACLs at all.
#[derive(Debug, Clone)]
pub(super) struct Permissions {
    pub(super) identities: Vec<Id>,
    skip_acl: bool,
}

impl Permissions {
    pub(super) fn for_user(call: &ConsoleRequest<'_>, server: &ServerStatus) -> Result<Permissions, Rejection> {
        Ok(Permissions { identities: call.reader_identities()?, skip_acl: server.settings.is_on(&keys::SKIP_ACL) })
    }

    pub(super) fn permits(&self, acl: &AclRef, perm: i32) -> bool {
        self.skip_acl || allows(acl, perm, &self.identities)
    }

    /// Returns the letters of the permissions that the ACL gives the user.
    pub(super) fn granted(&self, acl: &AclRef) -> String {
        LETTERS.iter().filter(|(_, bit)| self.permits(acl, *bit)).map(|(letter, _)| letter).collect()
    }
}

//! The entries of an access control list (ACL).

use ringkeeper_protocol::jute::AclItem;

/// ZooKeeper's `Perms.ALL`.
const ALL_PERMISSIONS: i32 = 0b1_1111;

/// One entry of an ACL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Acl {
    /// Permission bits: read 1, write 2, create 4, delete 8, admin 16.
    pub perms: i32,
    /// Authentication scheme.
    pub scheme: String,
    /// Identity within the scheme.
    pub id: String,
}

impl Acl {
    /// The entry that allows everything to everyone.
    pub fn open() -> Acl {
        Acl { perms: ALL_PERMISSIONS, scheme: "world".to_owned(), id: "anyone".to_owned() }
    }
}

pub(crate) fn acl_items(acl: &[Acl]) -> Vec<AclItem<'_>> {
    acl.iter().map(|entry| AclItem::new(entry.perms, &entry.scheme, &entry.id)).collect()
}

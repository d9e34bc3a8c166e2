//! The distinct ACLs of a ZooKeeper tree.
//!
//! ZooKeeper writes a snapshot's ACLs before its znodes, so a znode can refer to a number that the snapshot lacks. If
//! the log still has the transaction that set the ACL, the replay sets it again. Otherwise the ACL is lost. ZooKeeper
//! gives such a number to the next new ACL, which may be an open one. Here, a snapshot's numbers apply only to that
//! snapshot.

use crate::snapshot::OPEN_ACL;
use ringkeeper_core::acl::Acl;
use std::collections::HashMap;
use std::rc::Rc;

/// ID for a number that the snapshot lacks.
pub(crate) const LOST_ACL: i64 = -2;

#[derive(Default)]
pub(crate) struct AclTable {
    /// The index is the ID.
    acls: Vec<Rc<[Acl]>>,
    ids: HashMap<Rc<[Acl]>, i64>,
    ids_by_snapshot_number: HashMap<i64, i64>,
}

impl AclTable {
    /// Adds an ACL of the snapshot.
    pub(crate) fn insert(&mut self, number: i64, acl: &[Acl]) {
        let id = self.intern(Some(acl));
        self.ids_by_snapshot_number.insert(number, id);
    }

    /// Returns the ID for the number that a znode has in the snapshot.
    pub(crate) fn resolve(&self, number: i64) -> i64 {
        if number == OPEN_ACL {
            OPEN_ACL
        } else {
            self.ids_by_snapshot_number.get(&number).copied().unwrap_or(LOST_ACL)
        }
    }

    /// Returns the ID of an ACL, and adds it if it is new. A null ACL is open.
    pub(crate) fn intern(&mut self, acl: Option<&[Acl]>) -> i64 {
        let Some(acl) = acl else { return OPEN_ACL };
        if let Some(id) = self.ids.get(acl) {
            return *id;
        }
        let id = self.acls.len() as i64;
        let acl: Rc<[Acl]> = acl.into();
        self.ids.insert(Rc::clone(&acl), id);
        self.acls.push(acl);
        id
    }

    /// Returns `None` for [`OPEN_ACL`] and [`LOST_ACL`].
    pub(crate) fn get(&self, id: i64) -> Option<&[Acl]> {
        self.acls.get(usize::try_from(id).ok()?).map(|acl| &**acl)
    }
}

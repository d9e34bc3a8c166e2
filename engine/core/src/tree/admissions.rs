//! Replicated state about the servers themselves: the format level, and the transaction that admitted each
//! server's current disk. Clients do not see it, and it is not part of the digest.

use super::Tree;
use super::apply::ApplyError;
use crate::frame::{FORMAT_LEVEL, Frame, LEVEL_ADMISSIONS};
use crate::ids::{ServerId, Zxid};
use crate::txn::{self, TxnType};
use std::collections::BTreeMap;

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Admissions {
    /// Level of the formats that servers may write. From level 1 on, new disks are admitted by a transaction.
    pub(super) level: u32,
    pub(super) by_server: BTreeMap<ServerId, Zxid>,
}

impl Admissions {
    pub fn level(&self) -> u32 {
        self.level
    }

    /// Returns true if the ensemble was ever finalized. The upgrade to this release may still be pending.
    pub fn was_finalized(&self) -> bool {
        self.level >= LEVEL_ADMISSIONS
    }

    /// Returns true if a history that ends with `last` is on a disk that was replaced: the current disk of that server has its
    /// own admission.
    pub fn is_superseded(&self, server: ServerId, last: Zxid) -> bool {
        self.by_server.get(&server).is_some_and(|admitted| last < *admitted)
    }

    pub(crate) fn finalize(&mut self, level: u32) {
        self.level = self.level.max(level);
    }

    pub(crate) fn admit(&mut self, server: ServerId, zxid: Zxid) {
        let newest = self.by_server.entry(server).or_default();
        *newest = zxid.max(*newest);
    }

    /// Applies a transaction. Other types than `Finalize` and `Admit` change nothing.
    pub(crate) fn apply(&mut self, frame: &Frame<'_>) -> Result<(), ApplyError> {
        match TxnType::from_wire(frame.txn_type()) {
            Some(TxnType::Finalize) => match txn::read_finalize(frame.body())?.level.to_native() {
                level if level > FORMAT_LEVEL => return Err(ApplyError::UnknownType(frame.txn_type())),
                level => self.finalize(level),
            },
            Some(TxnType::Admit) => self.admit(ServerId(txn::read_admit(frame.body())?.server), frame.zxid()),
            _ => {}
        }
        Ok(())
    }
}

impl Tree {
    pub fn admissions(&self) -> &Admissions {
        &self.admissions
    }
}

//! Charges a write the memory that it takes, under memory pressure. A frontend runs the same checks as the leader.

use super::{Prepare, Record};
use crate::acl::{self, AclRef, Id, perms};
use crate::allowances::Allowances;
use crate::defect::inject_bug;
use crate::error_code::ErrorCode;
use crate::exchange::{Outcome, RESTORE_ZNODES};
use crate::frame::FrameBuf;
use crate::jute::Request;
use crate::memory::Pressure;
use crate::subtree::Batch;
use crate::tree::{AccountId, NodeState, acl_memory, path};
use crate::work::{self, Work};
use std::collections::BTreeMap;

/// What a request has taken so far.
pub(super) struct Charges<'a> {
    allowances: &'a mut Allowances,
    by_account: BTreeMap<AccountId, Charge>,
    /// The present operation of a multi. A multi is checked at its end, so its deletes pay for its other writes.
    pub(super) operation: Option<u32>,
}

struct Charge {
    bytes: i64,
    /// The first operation that takes memory, and its path.
    first: Option<(u32, String)>,
}

impl<'a> Prepare<'a> {
    /// Limits the growth of the tree under memory pressure.
    pub(crate) fn limit_growth(&mut self, allowances: &'a mut Allowances) {
        if allowances.pressure() != Pressure::None {
            self.memory = Some(Box::new(Charges { allowances, by_account: BTreeMap::new(), operation: None }));
        }
    }

    /// Returns whether a write exceeds an allowance; `None` if it looks invalid. A frontend's tree can lag, so it leaves
    /// every other error to the leader.
    pub(crate) fn exceeds(
        mut self,
        allowances: &'a mut Allowances,
        (op, body): (i32, &[u8]),
        who: &'a [Id],
    ) -> Option<bool> {
        self.limit_growth(allowances);
        let unused = &mut FrameBuf::new();
        let result = match Request::decode(op, body) {
            Ok(Request::Delete { .. } | Request::TryRemove { .. } | Request::RemoveRecursive { .. }) => Ok(()),
            Ok(request) => self.write(&request, who, unused),
            Err(_) if op == RESTORE_ZNODES => {
                Batch::decode(body).map_or(Ok(()), |batch| Ok(self.restore(&batch, unused)?))
            }
            Err(_) => Ok(()),
        };
        match result {
            Ok(()) => Some(false),
            Err(
                Outcome::Refused(ErrorCode::ThrottledOp) | Outcome::MultiRefused { error: ErrorCode::ThrottledOp, .. },
            ) => Some(true),
            Err(_) => None,
        }
    }

    #[cold]
    pub(super) fn charge_create(&mut self, path: &str, parent: &Record, node: &Record) -> Result<(), ErrorCode> {
        // A znode may grow with its first child.
        let (above, grown) = (path::parent(path), Record { creates: 1, ..parent.clone() });
        let parent_growth = self.memory_of(above, &grown) - self.memory_of(above, parent);
        let acl = self.added_acl_memory(&node.acl);
        self.charge(path, self.memory_of(path, node) + parent_growth + acl)
    }

    /// The first change enlarges a record even if the data gets shorter.
    #[cold]
    pub(super) fn charge_set_data(&mut self, path: &str, node: &Record, data_len: usize) -> Result<(), ErrorCode> {
        let mut growth =
            self.memory_of(path, &Record { version: 1, data_len, ..node.clone() }) - self.memory_of(path, node);
        inject_bug!(self.config.defects, FirstChangeNotCharged => growth = 0);
        // The allocator's rounding must not decide whether longer data is accepted.
        self.charge(path, growth.max(data_len as i64 - node.data_len as i64))
    }

    #[cold]
    pub(super) fn charge_set_acl(&mut self, path: &str, node: &Record, acl: &AclRef) -> Result<(), ErrorCode> {
        let growth = self.memory_of(path, &Record { aversion: 1, ..node.clone() }) - self.memory_of(path, node);
        let mut stored = if *acl == node.acl { 0 } else { self.added_acl_memory(acl) };
        inject_bug!(self.config.defects, NewAclNotCharged => stored = acl::length(acl) as i64 - acl::length(&node.acl) as i64);
        // A proposal may have given the old one to another znode.
        let is_kept = *acl == node.acl || !self.overlay.is_empty();
        let freed = if is_kept { 0 } else { self.acl_memory_up_to(1, &node.acl) };
        self.charge(path, growth + stored - freed)
    }

    /// Data that the client may not read does not count, because the result would reveal its length.
    #[cold]
    pub(super) fn credit_delete(&mut self, path: &str, node: &Record) -> Result<(), ErrorCode> {
        let data_len = if self.allow(&node.acl, perms::READ).is_ok() { node.data_len } else { 0 };
        self.charge(path, -self.memory_of(path, &Record { data_len, ..node.clone() }))
    }

    /// Returns the first operation of a multi that takes memory in an account that has none left.
    pub(super) fn first_rejected_operation(&mut self) -> Option<u32> {
        let Charges { allowances, by_account, .. } = &mut **self.memory.as_mut()?;
        let growing = by_account.values().filter_map(|charge| Some((charge.bytes, charge.first.as_ref()?)));
        growing.filter(|(bytes, (_, path))| !allowances.admits(self.tree, path, *bytes)).map(|(_, (at, _))| *at).min()
    }

    fn charge(&mut self, path: &str, bytes: i64) -> Result<(), ErrorCode> {
        let Some(charges) = &mut self.memory else { return Ok(()) };
        let account = self.tree.account_of(path, self.tree.last_zxid()).id;
        let charge = charges.by_account.entry(account).or_insert(Charge { bytes: 0, first: None });
        charge.bytes += bytes;
        match charges.operation {
            Some(at) if bytes > 0 => _ = charge.first.get_or_insert_with(|| (at, path.to_owned())),
            None if !charges.allowances.admits(self.tree, path, charge.bytes) => return Err(ErrorCode::ThrottledOp),
            _ => {}
        }
        Ok(())
    }

    fn memory_of(&self, path: &str, node: &Record) -> i64 {
        let name = path.rsplit('/').next().unwrap_or_default();
        let Record { version, aversion, creates: create_count, owner, .. } = *node;
        let state = NodeState { name, version, aversion, create_count, owner, ..NodeState::default() };
        self.tree.memory_of_record(node.slot, &state, node.data_len) as i64
    }

    /// Returns the memory of an ACL if at most so many znodes have it, and else 0.
    fn acl_memory_up_to(&mut self, users: u64, acl: &AclRef) -> i64 {
        let Some(entries) = acl else { return 0 };
        self.overlay.charge(work::NODE * entries.len() as Work);
        if self.tree.users_of_acl(entries) <= users { acl_memory(acl) as i64 } else { 0 }
    }

    /// Returns the memory that an ACL takes with one more znode. A proposal may have freed it by its only user.
    fn added_acl_memory(&mut self, acl: &AclRef) -> i64 {
        self.acl_memory_up_to(u64::from(!self.overlay.is_empty()), acl)
    }
}

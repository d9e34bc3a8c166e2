//! Makes transactions of requests. Checks each write in ZooKeeper's order, against the tree as it will be when all proposals have
//! been applied. An accepted write becomes a frame; a refused one changes nothing.
//!
//! Source of the order of checks: ZooKeeper's `PrepRequestProcessor`.

mod clickhouse;
mod memory;
mod overlay;
mod removal;
mod subtree;

pub use overlay::{Overlay, Record};
pub(crate) use removal::{Progress, Removal, TXN_ZNODES};

use crate::acl::{self, Acl, AclRef, Checker, Id, Schemes, fixup, perms};
use crate::defect::Defects;
use crate::error_code::ErrorCode;
use crate::exchange::Outcome;
use crate::frame::{FrameBuf, FrameHeader, MAX_LEN, encode};
use crate::jute::{AclItem, AclList, Create, List, MultiOp, OpCode, Request, SetData};
use crate::tree::path::{Key, PathHashes};
use crate::tree::{self, CONFIG_PATH, ENDED_PATH, GROUP, Kind, NodeLocation, Tree, path};
use crate::txn::{self, TxnType, v1};
use crate::work::{self, Work};
use core::fmt::Write as _;
use memory::Charges;
use removal::DeleteBudget;
use smallvec::SmallVec;
use std::borrow::Cow;

/// Longest body of a transaction, in bytes.
const LENGTH_MAX: usize = MAX_LEN - (1 << 20);

/// Most quotas of a multi that are set again, or inside another one of it. Each makes every server count a subtree once more.
const RECOUNTS_MAX: usize = 8;
/// Most ACL entries that the scheme `auth` may add to a request. A short one could otherwise become a huge transaction.
const EXPANDED_MAX: usize = 100_000;

/// Price of copying, validating and encoding one entry of an ACL.
const ACL_ENTRY: Work = 300;

/// Settings of the checks.
#[derive(Clone, Copy, Debug, Default)]
pub struct PrepareConfig {
    /// TTL nodes are allowed (`extendedTypesEnabled`).
    pub extended_types: bool,
    /// Hard quotas are enforced (`enforceQuota`).
    pub enforce_quota: bool,
    /// No ACL is ever checked (`skipACL`).
    pub skip_acl: bool,
    /// Schemes that lists may name, beside `digest` users and addresses.
    pub schemes: Schemes,
    /// The nodes of ClickHouse Keeper's dialect are served: clients may not create others in their place.
    pub clickhouse: bool,
    pub defects: Defects,
}

/// The part of a [`PrepareConfig`] that a reload may change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LiveChecks {
    pub enforce_quota: bool,
    /// ACLs may name SASL users.
    pub sasl: bool,
}

impl PrepareConfig {
    pub(crate) fn set_live_checks(&mut self, checks: LiveChecks) {
        (self.enforce_quota, self.schemes.sasl) = (checks.enforce_quota, checks.sasl);
    }
}

/// Checks requests for the leader.
pub struct Prepare<'a> {
    config: &'a PrepareConfig,
    tree: &'a Tree,
    overlay: &'a mut Overlay,
    /// Header of the frame, complete but for its type.
    header: FrameHeader,
    /// Identities of the client that sent the request.
    who: &'a [Id],
    checker: Checker<'a>,
    /// ACL entries that the scheme `auth` has added so far.
    expanded: usize,
    /// Only the client's server knows its session. Such a session owns no ephemeral nodes.
    pub is_local_session: bool,
    /// Hash of the path of the request, or of the present step of a multi, if that path was validated already.
    pub(crate) path_hash: Option<PathHashes>,
    /// Limit of what the end of a session, or recursive deletes, may still put into the transaction.
    allowance: DeleteBudget,
    /// `None` unless there is memory pressure.
    memory: Option<Box<Charges<'a>>>,
}

impl<'a> Prepare<'a> {
    /// Creates the checks of one request. `header` is complete but for the type of the transaction.
    pub fn new(
        config: &'a PrepareConfig,
        tree: &'a Tree,
        overlay: &'a mut Overlay,
        header: FrameHeader,
    ) -> Prepare<'a> {
        Prepare {
            config,
            tree,
            overlay,
            header,
            who: &[],
            checker: Checker::default(),
            expanded: 0,
            is_local_session: false,
            path_hash: None,
            allowance: DeleteBudget::new(TXN_ZNODES),
            memory: None,
        }
    }

    /// Sets the number of znodes above which a deletion takes several transactions.
    pub(crate) fn splitting_above(self, znodes: usize) -> Prepare<'a> {
        Prepare { allowance: DeleteBudget::new(znodes), ..self }
    }

    /// Checks a write of a client with the identities `who`, and appends its frame to `out`. A refused write changes nothing.
    pub fn write(mut self, request: &Request<'_>, who: &'a [Id], out: &mut FrameBuf) -> Result<(), Outcome> {
        (self.who, self.checker) = (who, Checker::new(who));
        self.allowance = self.allowance.atomic();
        match request {
            Request::Multi(ops) => self.multi(ops, out),
            _ if request.op().is_clickhouse_only() => Ok(self.clickhouse_write(request, out)?),
            _ => {
                let step = self.step(request)?;
                self.charge_recounts(core::slice::from_ref(&step));
                step.write(self.header, out);
                Ok(())
            }
        }
    }

    fn multi(&mut self, ops: &List<'_, MultiOp<'_>>, out: &mut FrameBuf) -> Result<(), Outcome> {
        let hashes = ops.iter().map(|op| (!is_impossible(&op)).then(|| hash_of_path(&op)));
        let hashes: SmallVec<_, GROUP> = hashes.collect::<Option<_>>().ok_or(ErrorCode::MarshallingError)?;
        self.overlay.charge(ops.len() as Work * work::CHANGE / 2);
        self.overlay.begin();
        let (mut steps, mut length) = (Vec::with_capacity(ops.len()), 0);
        for (failed, op) in ops.iter().enumerate() {
            if failed % GROUP == 0 {
                self.tree
                    .prefetch(hashes[failed..].iter().take(GROUP).flatten().copied().map(NodeLocation::from), false);
            }
            self.path_hash = hashes[failed];
            if let Some(charges) = &mut self.memory {
                charges.operation = Some(failed as u32);
            }
            let before = steps.len();
            let checked = self.multi_step(&op, &mut steps);
            length += steps[before..].iter().map(Step::length).sum::<usize>();
            // Only a multi can become so much longer than its request. Stopping at once bounds its memory.
            match if length > LENGTH_MAX { Err(ErrorCode::MarshallingError) } else { checked } {
                Ok(()) => {}
                // An error that decoding should have found concerns the whole request.
                Err(ErrorCode::MarshallingError) => {
                    self.overlay.roll_back();
                    return Err(ErrorCode::MarshallingError.into());
                }
                Err(error) => {
                    self.overlay.roll_back();
                    return Err(Outcome::MultiRefused { steps: ops.len() as u32, failed: failed as u32, error });
                }
            }
        }
        if let Some(failed) = self.first_rejected_operation() {
            self.overlay.roll_back();
            return Err(Outcome::MultiRefused { steps: ops.len() as u32, failed, error: ErrorCode::ThrottledOp });
        }
        if self.charge_recounts(&steps) > RECOUNTS_MAX {
            self.overlay.roll_back();
            return Err(ErrorCode::MarshallingError.into());
        }
        self.overlay.keep();
        write_multi(&steps, self.header, out);
        Ok(())
    }

    /// Charges for the walks that new quotas cause when they are applied. Returns how many of them repeat another one's.
    fn charge_recounts(&mut self, steps: &[Step<'_>]) -> usize {
        let root = |step: &Step<'_>| match step {
            Step::Create { path, .. } => tree::counted_root(path).map(|root| format!("{root}/")),
            _ => None,
        };
        let mut roots: Vec<String> = steps.iter().filter_map(root).collect();
        if roots.is_empty() {
            return 0;
        }
        let all = roots.len();
        let znodes: usize = roots.iter().map(|root| self.tree.znodes_to_count(&root[..root.len() - 1])).sum();
        roots.sort_unstable();
        roots.dedup_by(|root, outer| root.starts_with(&**outer));
        let repeated = all - roots.len();
        self.overlay.charge(znodes.min((1 + repeated) * self.tree.node_count()) as Work * work::NODE);
        repeated
    }

    /// Removes a node whose time is over, for the server itself (`deleteContainer` in ZooKeeper). ACLs do not prevent this, but
    /// changes since the node was found do. ZooKeeper looks at children only, and may delete a node that a client has just put in
    /// the place of the other, or whose time has restarted.
    pub fn reap(mut self, path: &str, out: &mut FrameBuf) -> Result<(), ErrorCode> {
        let node = self.node(path)?;
        if node.children > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        let is_over = match Kind::from_owner(node.owner) {
            Some(Kind::Container) => true,
            Some(Kind::Ttl(_)) => !self.overlay.changes(path) && self.tree.has_expired(path, self.header.wall),
            _ => false,
        };
        if !is_over {
            return Err(ErrorCode::BadVersion);
        }
        self.note_delete(path)?;
        Step::Delete { path: path.into() }.write(self.header, out);
        Ok(())
    }

    /// Ends the ensemble's service: no write must follow.
    pub fn end_service(&mut self, out: &mut FrameBuf) -> Result<(), ErrorCode> {
        let parent_path = crate::tree::path::parent(ENDED_PATH);
        let mut parent = self.node(parent_path)?;
        parent.add_child(self.header.zxid);
        let (acl, parent_cversion) = (Some([Acl::new(perms::READ, "world", "anyone")].into()), parent.creates);
        self.overlay.put(parent_path, self.header.zxid, Some(parent));
        let (path, data) = (ENDED_PATH.into(), Some(&b""[..]));
        Step::Create { path, data, acl, owner: 0, parent_cversion, create2: false }.write(self.header, out);
        Ok(())
    }

    fn node(&self, path: &str) -> Result<Record, ErrorCode> {
        self.overlay.record(self.tree, path).ok_or(ErrorCode::NoNode)
    }

    fn node_by_key(&self, key: Key<'_>) -> Result<Record, ErrorCode> {
        self.overlay.record_by_key(self.tree, key).ok_or(ErrorCode::NoNode)
    }

    fn allow(&mut self, acl: &AclRef, perm: i32) -> Result<(), ErrorCode> {
        if self.config.skip_acl || self.checker.allows(acl, perm) { Ok(()) } else { Err(ErrorCode::NoAuth) }
    }

    /// Notes the deletion of a node whose existence has been checked.
    fn note_delete(&mut self, path: &str) -> Result<(), ErrorCode> {
        let keys = Key::with_parent(path).ok_or(ErrorCode::NoNode)?;
        let parent = self.node_by_key(keys.0)?;
        self.put_delete(keys, parent);
        Ok(())
    }

    fn put_delete(&mut self, (parent_key, key): (Key<'_>, Key<'_>), mut parent: Record) {
        assert!(parent.children > 0, "the parent of {} has a child", key.path);
        parent.children -= 1;
        parent.stamps.pzxid = self.header.zxid.wire();
        self.overlay.put_by_key(parent_key, self.header.zxid, Some(parent));
        self.overlay.put_by_key(key, self.header.zxid, None);
    }

    fn check_quota(&self, path: &str, bytes_more: i64, nodes_more: i64) -> Result<(), ErrorCode> {
        if !self.config.enforce_quota {
            return Ok(());
        }
        let Some(quota) = self.tree.quota_for(path) else { return Ok(()) };
        let over = |limit: i64, total: i64| limit >= 0 && total > limit;
        if nodes_more > 0 && over(quota.count_hard, quota.count + nodes_more) {
            return Err(ErrorCode::QuotaExceeded);
        }
        if bytes_more != 0 && over(quota.bytes_hard, quota.bytes + bytes_more) {
            return Err(ErrorCode::QuotaExceeded);
        }
        Ok(())
    }
}

/// Appends the frame of a transaction of several steps.
fn write_multi(steps: &[Step<'_>], header: FrameHeader, out: &mut FrameBuf) {
    let acls: Vec<Vec<v1::AclEntry<'_>>> = steps.iter().map(Step::acl_entries).collect();
    let ops: Vec<v1::Op<'_>> = steps.iter().zip(&acls).map(|(step, acl)| step.op(acl)).collect();
    encode(out, &FrameHeader { txn_type: TxnType::Multi as i32, ..header }, |buf| {
        txn::write_multi(buf, &v1::Multi { ops: &ops });
    });
}

/// Returns the hash of a step's path, if that is valid and of the usual kind.
fn hash_of_path(op: &MultiOp<'_>) -> Option<PathHashes> {
    let path = match op {
        MultiOp::Create(create) => create.path.as_ref()?,
        MultiOp::SetData(SetData { path, .. }) | MultiOp::Delete { path, .. } | MultiOp::Check { path, .. } => path,
        _ => return None,
    };
    path::plain_hash(path.as_bytes())
}

/// Returns true for creates that ZooKeeper cannot even read within a multi (`MultiOperationRecord`): with unknown flags, with a
/// time to live but no field for it, or with a null ACL. createTTL is read in another way.
fn is_impossible(op: &MultiOp<'_>) -> bool {
    let MultiOp::Create(create) = op else { return false };
    create.op != OpCode::CreateTtl && (!(0..=4).contains(&create.flags) || create.acl.is_none())
}

/// Returns the version after `current`, if the client's expectation holds. -1 expects any version; no version is ever -1
/// (ZOOKEEPER-4743), because no client could expect it.
fn next_version(current: i32, expected: i32) -> Result<i32, ErrorCode> {
    if expected != -1 && expected != current {
        return Err(ErrorCode::BadVersion);
    }
    Ok(match current.wrapping_add(1) {
        -1 => 0,
        next => next,
    })
}

// Checked writes, each with its effect on the tree. A request is one step, a multi several.

/// Longest time to live, in milliseconds.
const TTL_MAX: i64 = 0xFF_FFFF_FFFF;
/// Nodes that cannot be deleted (`DataTree.isSpecialPath`).
const RESERVED: [&str; 5] = ["/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config", ENDED_PATH];

/// A write that has passed all checks.
enum Step<'a> {
    Create { path: Cow<'a, str>, data: Option<&'a [u8]>, acl: AclRef, owner: i64, parent_cversion: i32, create2: bool },
    Delete { path: Cow<'a, str> },
    SetData { path: Cow<'a, str>, data: Option<&'a [u8]>, version: i32 },
    SetAcl { path: Cow<'a, str>, acl: AclRef, aversion: i32 },
    Check,
}

impl Step<'_> {
    /// Appends the frame of a step outside a multi.
    fn write(&self, header: FrameHeader, out: &mut FrameBuf) {
        let acl = self.acl_entries();
        let typed = |t: TxnType| FrameHeader { txn_type: t as i32, ..header };
        if let Step::SetAcl { path, aversion, .. } = self {
            let txn = v1::SetAcl { path, acl: &acl, aversion: *aversion };
            encode(out, &typed(TxnType::SetAcl), |b| txn::write_set_acl(b, &txn));
            return;
        }
        match self.op(&acl) {
            v1::Op::Create { txn, .. } => encode(out, &typed(TxnType::Create), |b| txn::write_create(b, &txn)),
            v1::Op::Delete(txn) => encode(out, &typed(TxnType::Delete), |b| txn::write_delete(b, &txn)),
            v1::Op::SetData(txn) => encode(out, &typed(TxnType::SetData), |b| txn::write_set_data(b, &txn)),
            v1::Op::Check => unreachable!("a check stands only in a multi"),
        };
    }

    /// The step's ACL in the form that is archived; empty for the open one.
    fn acl_entries(&self) -> Vec<v1::AclEntry<'_>> {
        let (Step::Create { acl, .. } | Step::SetAcl { acl, .. }) = self else { return Vec::new() };
        let entries = acl.as_deref().unwrap_or_default();
        entries.iter().map(|a| v1::AclEntry { perms: a.perms, scheme: &a.scheme, id: &a.id }).collect()
    }

    /// Bytes that the step takes in a transaction, or a little more.
    fn length(&self) -> usize {
        64 + match self {
            Step::Create { path, data, acl, .. } => path.len() + data.map_or(0, <[u8]>::len) + acl::length(acl),
            Step::SetData { path, data, .. } => path.len() + data.map_or(0, <[u8]>::len),
            Step::SetAcl { path, acl, .. } => path.len() + acl::length(acl),
            Step::Delete { path } => path.len(),
            Step::Check => 0,
        }
    }

    /// The step as part of a multi.
    fn op<'b>(&'b self, acl: &'b [v1::AclEntry<'b>]) -> v1::Op<'b> {
        match self {
            Step::Create { path, data, owner, parent_cversion, create2, .. } => v1::Op::Create {
                txn: v1::Create { path, data: *data, acl, owner: *owner, parent_cversion: *parent_cversion },
                create2: *create2,
            },
            Step::Delete { path } => v1::Op::Delete(v1::Delete { path }),
            Step::SetData { path, data, version } => {
                v1::Op::SetData(v1::SetData { path, data: *data, version: *version })
            }
            Step::SetAcl { .. } => unreachable!("setACL stands only by itself"),
            Step::Check => v1::Op::Check,
        }
    }
}

impl Prepare<'_> {
    /// Checks a write outside a multi, and notes its changes in the overlay.
    fn step<'r>(&mut self, request: &Request<'r>) -> Result<Step<'r>, ErrorCode> {
        match request {
            Request::Create(create) => self.create(create),
            Request::Delete { path, version } => self.delete(path, *version),
            Request::SetData(set) => self.set_data(set),
            Request::SetAcl { path, acl, version } => self.set_acl(path, acl.as_ref(), *version),
            _ => Err(ErrorCode::Unimplemented),
        }
    }

    /// Checks an operation of a multi, and notes its changes in the overlay. Most operations are one step.
    fn multi_step<'r>(&mut self, op: &MultiOp<'r>, steps: &mut Vec<Step<'r>>) -> Result<(), ErrorCode> {
        if op.op().is_clickhouse_only() {
            return self.clickhouse_steps(op, steps);
        }
        steps.push(match op {
            // Within a multi the flags determine the kind of create, whatever the opcode (`Op.create`).
            MultiOp::Create(create) if create.flags == 4 => {
                self.create(&Create { op: OpCode::CreateContainer, ttl: None, ..create.clone() })?
            }
            MultiOp::Create(create) if create.op == OpCode::CreateTtl && !matches!(create.flags, 5 | 6) => {
                self.create(&Create { op: OpCode::Create, ttl: None, ..create.clone() })?
            }
            MultiOp::Create(create) => self.create(create)?,
            MultiOp::Delete { path, version } => self.delete(path, *version)?,
            MultiOp::SetData(set) => self.set_data(set)?,
            MultiOp::Check { path, version } => self.check(path, *version)?,
            _ => return Err(ErrorCode::Unimplemented),
        });
        Ok(())
    }

    fn create<'r>(&mut self, request: &Create<'r>) -> Result<Step<'r>, ErrorCode> {
        let (kind, sequential) = self.mode(request)?;
        if self.is_local_session && matches!(kind, Kind::Ephemeral(_)) {
            return Err(ErrorCode::EphemeralOnLocalSession);
        }
        let asked = request.path.as_ref().ok_or(ErrorCode::MarshallingError)?;
        let hashes = self.path_hash.take();
        if hashes.is_none() && is_malformed(asked) {
            return Err(ErrorCode::BadArguments);
        }
        let acl = self.stored_acl(request.acl.as_ref())?;
        let (parent_key, mut key) = keys_as_zookeeper_cuts(asked, hashes)?;
        let mut parent = self.node_by_key(parent_key)?;
        self.allow(&parent.acl, perms::CREATE)?;
        // The counter stops at its maximum, or has wrapped in ZooKeeper 3.4. A repeated number would break locks.
        if sequential && !(0..i32::MAX).contains(&parent.creates) {
            return Err(ErrorCode::BadArguments);
        }
        let node_path = if sequential { numbered(asked, parent.creates).into() } else { asked.clone() };
        // A number cannot make a valid path invalid.
        if hashes.is_none() {
            valid(&node_path)?;
        }
        if node_path == ENDED_PATH || self.config.clickhouse && clickhouse::is_served(&node_path) {
            return Err(ErrorCode::BadArguments);
        }
        if sequential {
            key = parent_key.child(&node_path).ok_or(ErrorCode::BadArguments)?;
        }
        if self.node_by_key(key).is_ok() {
            return Err(ErrorCode::NodeExists);
        }
        if let Some(Kind::Ephemeral(_)) = Kind::from_owner(parent.owner) {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        let data_len = request.data.map_or(0, <[u8]>::len);
        self.check_quota(&node_path, data_len as i64, 1)?;
        let owner = kind.owner();
        let node = Record::created(&self.header, owner, data_len, acl.clone());
        if self.memory.is_some() {
            self.charge_create(&node_path, &parent, &node)?;
        }
        parent.add_child(self.header.zxid);
        let parent_cversion = parent.creates;
        self.overlay.put_by_key(parent_key, self.header.zxid, Some(parent));
        self.overlay.put_by_key(key, self.header.zxid, Some(node));
        let create2 = request.op != OpCode::Create || kind == Kind::Container;
        Ok(Step::Create { path: node_path, data: request.data, acl, owner, parent_cversion, create2 })
    }

    /// Derives the kind of the node, and whether its name gets a number, from opcode and flags (`CreateMode`).
    ///
    /// Flags that do not belong to the opcode have ZooKeeper's effect: outside a multi the flag of containers makes a plain node
    /// unless the opcode is that of containers. Only an opcode 21 without a TTL flag is refused here, since it breaks ZooKeeper's
    /// tree.
    fn mode(&self, request: &Create<'_>) -> Result<(Kind, bool), ErrorCode> {
        let flags = request.flags;
        if !(0..=6).contains(&flags) {
            return Err(ErrorCode::BadArguments);
        }
        let ttl_flag = flags >= 5;
        if ttl_flag && !self.config.extended_types {
            return Err(ErrorCode::Unimplemented);
        }
        let ttl = request.ttl.unwrap_or(-1);
        if ttl_flag && !(1..=TTL_MAX).contains(&ttl) || !ttl_flag && ttl >= 0 {
            return Err(ErrorCode::BadArguments);
        }
        if request.op == OpCode::CreateTtl && !ttl_flag {
            return Err(ErrorCode::BadArguments);
        }
        let kind = match flags {
            _ if request.op == OpCode::CreateContainer => Kind::Container,
            1 | 3 => Kind::Ephemeral(self.header.session),
            5 | 6 => Kind::Ttl(ttl as u64),
            _ => Kind::Persistent,
        };
        // Earlier releases imported sessions whose IDs look like the marker of a TTL. No server could apply their creates.
        if matches!(kind, Kind::Ephemeral(session) if session.0.to_be_bytes()[0] == 0xff) {
            return Err(ErrorCode::BadArguments);
        }
        Ok((kind, matches!(flags, 2 | 3 | 6)))
    }

    fn delete<'r>(&mut self, node_path: &Cow<'r, str>, version: i32) -> Result<Step<'r>, ErrorCode> {
        let hashes = self.path_hash.take();
        if hashes.is_none() && is_malformed(node_path) || RESERVED.contains(&&**node_path) {
            return Err(ErrorCode::BadArguments);
        }
        let (parent_key, key) = keys_as_zookeeper_cuts(node_path, hashes)?;
        let parent = self.node_by_key(parent_key)?;
        self.allow(&parent.acl, perms::DELETE)?;
        let node = self.node_by_key(key)?;
        next_version(node.version, version)?;
        if node.children > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        if self.memory.is_some() {
            self.credit_delete(node_path, &node)?;
        }
        self.put_delete((parent_key, key), parent);
        Ok(Step::Delete { path: node_path.clone() })
    }

    fn set_data<'r>(&mut self, request: &SetData<'r>) -> Result<Step<'r>, ErrorCode> {
        let SetData { path: node_path, data, version: expected } = request;
        let key = match self.path_hash.take() {
            Some(hashes) => Key { path: node_path, hash: hashes.own },
            None => valid(node_path).and(Key::new(node_path).ok_or(ErrorCode::NoNode))?,
        };
        debug_assert_eq!(Key::new(node_path).map(|key| key.hash), Some(key.hash), "{node_path}");
        let mut node = self.node_by_key(key)?;
        self.allow(&node.acl, perms::WRITE)?;
        if node_path == CONFIG_PATH && self.tree.get(CONFIG_PATH).is_some_and(|node| node.is_membership()) {
            // The ensemble would lose its members.
            return Err(ErrorCode::BadArguments);
        }
        let data_len = data.map_or(0, <[u8]>::len);
        self.check_quota(node_path, data_len as i64 - node.data_len as i64, 0)?;
        let version = next_version(node.version, *expected)?;
        if self.memory.is_some() {
            self.charge_set_data(node_path, &node, data_len)?;
        }
        (node.version, node.data_len) = (version, data_len);
        (node.stamps.mzxid, node.stamps.mtime) = (self.header.zxid.wire(), self.header.wall.0);
        self.overlay.put_by_key(key, self.header.zxid, Some(node));
        Ok(Step::SetData { path: node_path.clone(), data: *data, version })
    }

    fn set_acl<'r>(
        &mut self,
        node_path: &Cow<'r, str>,
        acl: Option<&AclList<'r>>,
        expected: i32,
    ) -> Result<Step<'r>, ErrorCode> {
        valid(node_path)?;
        let acl = self.stored_acl(acl)?;
        let node = self.node(node_path)?;
        self.allow(&node.acl, perms::ADMIN)?;
        self.put_acl(node_path.clone(), node, acl, expected)
    }

    fn put_acl<'r>(
        &mut self,
        path: Cow<'r, str>,
        mut node: Record,
        acl: AclRef,
        expected: i32,
    ) -> Result<Step<'r>, ErrorCode> {
        let aversion = next_version(node.aversion, expected)?;
        if self.memory.is_some() {
            self.charge_set_acl(&path, &node, &acl)?;
        }
        (node.aversion, node.acl) = (aversion, acl.clone());
        self.overlay.put(&path, self.header.zxid, Some(node));
        Ok(Step::SetAcl { path, acl, aversion })
    }

    /// Converts a client's ACL into the one that is stored, and charges for that.
    fn stored_acl(&mut self, items: Option<&AclList<'_>>) -> Result<AclRef, ErrorCode> {
        // One identity is the client's address, and another one takes the place of the entry.
        let added = self.who.len().saturating_sub(2);
        if let Some(items) = items.filter(|_| added > 0) {
            self.expanded += added * items.iter().filter(|item| item.scheme.as_deref() == Some("auth")).count();
            if self.expanded > EXPANDED_MAX {
                return Err(ErrorCode::InvalidAcl);
            }
            self.overlay.charge(work::NODE * added as Work);
        }
        let acl = fixed_acl(items, self.who, self.config);
        let entries = match &acl {
            Ok(None) => 0,
            Ok(Some(entries)) => entries.len().max(items.map_or(0, List::len)),
            // Each entry may have been expanded to all identities.
            Err(_) => items.map_or(0, List::len) * self.who.len().max(1),
        };
        self.overlay.charge(ACL_ENTRY * entries as Work);
        acl
    }

    fn check<'r>(&mut self, node_path: &str, expected: i32) -> Result<Step<'r>, ErrorCode> {
        valid(node_path)?;
        let node = self.node(node_path)?;
        self.allow(&node.acl, perms::READ)?;
        next_version(node.version, expected)?;
        Ok(Step::Check)
    }
}

fn valid(node_path: &str) -> Result<(), ErrorCode> {
    path::validate(node_path).map_err(|_| ErrorCode::BadArguments)
}

/// Returns true for a path that ZooKeeper rejects before it looks up the parent.
fn is_malformed(node_path: &str) -> bool {
    !node_path.contains('/') || node_path.contains('\0')
}

/// Returns the keys of the parent and of the node itself, for a path that may be invalid. ZooKeeper looks the parent up first,
/// and takes "/" for the root there too.
fn keys_as_zookeeper_cuts(node_path: &str, hashes: Option<PathHashes>) -> Result<(Key<'_>, Key<'_>), ErrorCode> {
    if let Some(hashes) = hashes {
        return Ok(Key::with_hashes(node_path, hashes));
    }
    let (parent, key) = Key::with_parent(node_path).ok_or(ErrorCode::NoNode)?;
    Ok((if parent.path == "/" { Key::ROOT } else { parent }, key))
}

/// Returns the path of a sequential node.
fn numbered(prefix: &str, number: i32) -> String {
    let mut path = String::with_capacity(prefix.len() + 11);
    write!(path, "{prefix}{number:010}").expect("writing to a string cannot fail");
    path
}

fn fixed_acl(items: Option<&AclList<'_>>, who: &[Id], config: &PrepareConfig) -> Result<AclRef, ErrorCode> {
    let items = items.ok_or(ErrorCode::InvalidAcl)?;
    // By far the commonest list is the open one: no owned copy is made to find that out.
    if items.len() == 1 && items.iter().all(|item| is_open(&item)) {
        return Ok(None);
    }
    let owned = items.iter().map(|item| owned(&item)).collect::<Result<Vec<Acl>, ErrorCode>>()?;
    fixup(&owned, who, config.schemes)
}

/// Copies an entry of an ACL. ZooKeeper reads a null id only where the scheme uses ids, and fails there.
fn owned(item: &AclItem<'_>) -> Result<Acl, ErrorCode> {
    match (item.scheme.as_deref(), item.id.as_deref()) {
        (Some(scheme), Some(id)) => Ok(Acl::new(item.perms, scheme, id)),
        // kazoo sends an empty string as null; this scheme ignores the id.
        (Some("auth"), None) => Ok(Acl::new(item.perms, "auth", "")),
        (Some("world" | "digest" | "ip"), None) => Err(ErrorCode::MarshallingError),
        _ => Err(ErrorCode::InvalidAcl),
    }
}

fn is_open(item: &AclItem<'_>) -> bool {
    item.perms == perms::ALL && item.scheme.as_deref() == Some("world") && item.id.as_deref() == Some("anyone")
}

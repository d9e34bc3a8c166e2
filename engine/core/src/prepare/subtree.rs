//! Makes a transaction of one batch of a subtree restore. The admin server has checked the caller, so no ACL applies.
//! Versions and sequence counters only rise, and nothing is deleted.

use super::{LENGTH_MAX, Prepare, Record, Step, next_version, valid, write_multi};
use crate::acl::Acl;
use crate::error_code::ErrorCode;
use crate::frame::FrameBuf;
use crate::subtree::{Batch, IfExists, SYSTEM_PATH, Znode, child_path, is_within};
use crate::tree::{Kind, path};
use std::collections::BTreeMap;

impl Prepare<'_> {
    /// Appends the transaction to `out`. A rejected batch changes nothing.
    pub(crate) fn restore(mut self, batch: &Batch, out: &mut FrameBuf) -> Result<(), ErrorCode> {
        for znode in &batch.znodes {
            valid(&znode.path)?;
            let belongs =
                is_within(&znode.path, &batch.root) || is_within(&batch.root, &znode.path) && !batch.is_acl_only;
            if !belongs || znode.is_ephemeral() || is_within(&znode.path, SYSTEM_PATH) {
                return Err(ErrorCode::BadArguments);
            }
        }
        self.overlay.begin();
        let steps = match &batch.znodes[..] {
            _ if !batch.is_acl_only => self.restore_znodes(batch),
            [znode] => self.restore_acl(znode, batch.if_exists(0)).map(Vec::from_iter),
            _ => Err(ErrorCode::BadArguments),
        };
        match &steps.inspect_err(|_| self.overlay.roll_back())?[..] {
            [] => write_multi(&[Step::Check], self.header, out),
            [acl @ Step::SetAcl { .. }] => acl.write(self.header, out),
            steps => write_multi(steps, self.header, out),
        }
        self.overlay.keep();
        Ok(())
    }

    /// Returns a znode if it exists; an error if it is ephemeral.
    fn restorable(&self, path: &str) -> Result<Option<Record>, ErrorCode> {
        match self.node(path) {
            Ok(node) if node.session().is_some() => Err(ErrorCode::NoChildrenForEphemerals),
            found => Ok(found.ok()),
        }
    }

    fn restore_acl<'r>(&mut self, znode: &'r Znode, if_exists: IfExists) -> Result<Option<Step<'r>>, ErrorCode> {
        let node = self.restorable(&znode.path)?.filter(|node| node.acl != znode.acl);
        // A client has written it since the plan. That data must not show under the old ACL.
        if if_exists != IfExists::Revert && node.as_ref().is_some_and(|node| node.version != znode.version) {
            return Err(ErrorCode::BadVersion);
        }
        node.map(|node| self.put_acl((&znode.path).into(), node, znode.acl.clone(), -1)).transpose()
    }

    fn restore_znodes<'r>(&mut self, batch: &'r Batch) -> Result<Vec<Step<'r>>, ErrorCode> {
        let (mut steps, mut parents) = (Vec::new(), Vec::new());
        // The step that creates the last child of each parent.
        let mut last_creates = BTreeMap::new();
        for (index, znode) in batch.znodes.iter().enumerate() {
            let if_exists = batch.if_exists(index);
            match self.restorable(&znode.path)? {
                None => {
                    last_creates.insert(path::parent(&znode.path), steps.len());
                    self.recreate(znode, &mut steps)?;
                }
                Some(_) if !is_within(&znode.path, &batch.root) => continue,
                Some(_) if if_exists == IfExists::Keep => {}
                // A client has changed it since the plan. The old data must not show under that ACL.
                Some(node) if node.acl != znode.acl => return Err(ErrorCode::BadVersion),
                Some(node) if if_exists == IfExists::RejectIfDifferent && !self.has_data(znode, &node) => {
                    return Err(ErrorCode::NodeExists);
                }
                Some(node) => steps.extend(self.revert(znode, node)?),
            }
            parents.extend((znode.counter > 0).then_some(znode));
        }
        for znode in parents {
            self.raise_counter(znode, last_creates.get(&*znode.path).copied(), &mut steps)?;
        }
        if steps.iter().map(Step::length).sum::<usize>() > LENGTH_MAX {
            Err(ErrorCode::MarshallingError)
        } else {
            Ok(steps)
        }
    }

    fn recreate<'r>(&mut self, znode: &'r Znode, steps: &mut Vec<Step<'r>>) -> Result<(), ErrorCode> {
        let Znode { path, data, acl, kind, version, .. } = znode;
        if matches!(kind, Kind::Ttl(_)) && !self.config.extended_types {
            return Err(ErrorCode::Unimplemented);
        }
        let mut parent = self.restorable(path::parent(path))?.ok_or(ErrorCode::NoNode)?;
        self.check_quota(path, znode.data_len() as i64, 1)?;
        let (owner, version, data) = (kind.owner(), *version, data.as_deref());
        let node = Record { version, ..Record::created(&self.header, owner, znode.data_len(), acl.clone()) };
        if self.memory.is_some() {
            self.charge_create(path, &parent, &node)?;
        }
        parent.add_child(self.header.zxid);
        let parent_cversion = parent.creates;
        self.overlay.put(path::parent(path), self.header.zxid, Some(parent));
        self.overlay.put(path, self.header.zxid, Some(node));
        // Only a setData can carry a version. The data is logged once.
        let initial = data.filter(|_| version == 0);
        steps.push(Step::Create {
            path: path.into(),
            data: initial,
            acl: acl.clone(),
            owner,
            parent_cversion,
            create2: false,
        });
        steps.extend((version != 0).then(|| Step::SetData { path: path.into(), data, version }));
        Ok(())
    }

    /// The overlay has no data, so a value that is only proposed counts as different.
    fn has_data(&self, znode: &Znode, node: &Record) -> bool {
        let applied = self.tree.get(&znode.path).filter(|applied| applied.stat().mzxid == node.stamps.mzxid);
        applied.is_some_and(|applied| applied.data() == znode.data.as_deref())
    }

    fn revert<'r>(&mut self, znode: &'r Znode, mut node: Record) -> Result<Option<Step<'r>>, ErrorCode> {
        let (path, data) = (&znode.path, znode.data.as_deref());
        if node.version >= znode.version && self.has_data(znode, &node) {
            return Ok(None);
        }
        let bytes_more = znode.data_len() as i64 - node.data_len as i64;
        if bytes_more > 0 {
            self.check_quota(path, bytes_more, 0)?;
        }
        if self.memory.is_some() {
            self.charge_set_data(path, &node, znode.data_len())?;
        }
        let version = if znode.version > node.version { znode.version } else { next_version(node.version, -1)? };
        (node.version, node.data_len) = (version, znode.data_len());
        (node.stamps.mzxid, node.stamps.mtime) = (self.header.zxid.wire(), self.header.wall.0);
        self.overlay.put(path, self.header.zxid, Some(node));
        Ok(Some(Step::SetData { path: path.into(), data, version }))
    }

    /// Only the create of a child can carry a counter. If the batch has none, a child that no client may read is
    /// created and deleted again.
    fn raise_counter(
        &mut self,
        znode: &Znode,
        last_create: Option<usize>,
        steps: &mut Vec<Step<'_>>,
    ) -> Result<(), ErrorCode> {
        let mut node = self.node(&znode.path)?;
        // A negative counter has overflowed.
        if !(0..znode.counter).contains(&node.creates) {
            return Ok(());
        }
        if let Some(Step::Create { parent_cversion, .. }) = last_create.map(|at| &mut steps[at]) {
            *parent_cversion = znode.counter;
        } else {
            let path = child_path(&znode.path, &format!("restore-{:x}", self.header.zxid.0));
            if self.node(&path).is_ok() {
                return Err(ErrorCode::NodeExists);
            }
            let (acl, parent_cversion) = (Some([Acl::new(0, "world", "anyone")].into()), znode.counter);
            steps.push(Step::Create {
                path: path.clone().into(),
                data: None,
                acl,
                owner: 0,
                parent_cversion,
                create2: false,
            });
            steps.push(Step::Delete { path: path.into() });
        }
        (node.creates, node.stamps.pzxid) = (znode.counter, self.header.zxid.wire());
        self.overlay.put(&znode.path, self.header.zxid, Some(node));
        Ok(())
    }
}

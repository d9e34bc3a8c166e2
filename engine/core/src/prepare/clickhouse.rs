//! Writes that only ClickHouse Keeper's dialect has. Their transactions consist of ZooKeeper's, so that every server can apply
//! them: a step that changes nothing is a check, and a check ends the deletions of a whole subtree.

use super::{Prepare, Step, next_version, valid, write_multi};
use crate::acl::perms;
use crate::error_code::ErrorCode;
use crate::frame::FrameBuf;
use crate::jute::clickhouse::{CheckStat, SERVED};
use crate::jute::{Create, MultiOp, OpCode, Request};

/// Returns true for the nodes that each server makes up for clients of the dialect.
pub(super) fn is_served(path: &str) -> bool {
    path.starts_with("/keeper/") && SERVED.contains(&path)
}

impl Prepare<'_> {
    /// Checks a write outside a multi, and appends its frame to `out`.
    pub(super) fn clickhouse_write(&mut self, request: &Request<'_>, out: &mut FrameBuf) -> Result<(), ErrorCode> {
        let op = match request.clone() {
            Request::Create(create) => MultiOp::Create(create),
            Request::RemoveRecursive { path, limit } => MultiOp::RemoveRecursive { path, limit },
            Request::TryRemove { path, version } => MultiOp::TryRemove { path, version },
            _ => return Err(ErrorCode::Unimplemented),
        };
        let mut steps = Vec::new();
        self.overlay.begin();
        let checked = self.clickhouse_steps(&op, &mut steps);
        if checked.is_err() {
            self.overlay.roll_back();
            return checked;
        }
        self.overlay.keep();
        match &steps[..] {
            [Step::Check] => write_multi(&steps, self.header, out),
            [alone] => alone.write(self.header, out),
            _ => write_multi(&steps, self.header, out),
        }
        Ok(())
    }

    /// Checks an operation, and notes its changes in the overlay.
    pub(super) fn clickhouse_steps<'r>(
        &mut self,
        op: &MultiOp<'r>,
        steps: &mut Vec<Step<'r>>,
    ) -> Result<(), ErrorCode> {
        match op {
            MultiOp::Create(create) => steps.push(self.create_if_not_exists(create)?),
            MultiOp::TryRemove { path, version } => steps.push(match self.delete(path, *version) {
                Err(ErrorCode::NoNode | ErrorCode::BadVersion | ErrorCode::NotEmpty) => Step::Check,
                other => other?,
            }),
            MultiOp::RemoveRecursive { path, limit } => self.remove_recursive(path, *limit as usize, steps)?,
            MultiOp::CheckNotExists { path, version } => steps.push(self.check_not_exists(path, *version)?),
            MultiOp::CheckStat(check) => steps.push(self.check_stat(check)?),
            _ => return Err(ErrorCode::Unimplemented),
        }
        Ok(())
    }

    fn create_if_not_exists<'r>(&mut self, create: &Create<'r>) -> Result<Step<'r>, ErrorCode> {
        // The name of a sequential node is always a new one.
        if !matches!(create.flags, 0 | 1) {
            return Err(ErrorCode::BadArguments);
        }
        match self.create(&Create { op: OpCode::Create, ..create.clone() }) {
            Err(ErrorCode::NodeExists) => Ok(Step::Check),
            other => other,
        }
    }

    fn check_not_exists<'r>(&mut self, path: &str, version: i32) -> Result<Step<'r>, ErrorCode> {
        valid(path)?;
        if let Some(node) = self.overlay.record(self.tree, path) {
            self.allow(&node.acl, perms::READ)?;
            if next_version(node.version, version).is_ok() {
                return Err(ErrorCode::NodeExists);
            }
        }
        Ok(Step::Check)
    }

    fn check_stat<'r>(&mut self, check: &CheckStat<'_>) -> Result<Step<'r>, ErrorCode> {
        valid(&check.path)?;
        let node = self.node(&check.path)?;
        self.allow(&node.acl, perms::READ)?;
        if check.holds_for(&node.stat()) { Ok(Step::Check) } else { Err(ErrorCode::BadVersion) }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Overlay, PrepareConfig};
    use super::*;
    use crate::frame::{FrameBatch, FrameBuf, FrameHeader};
    use crate::ids::{SessionId, Tag, WallMs, Zxid};
    use crate::jute::{OPEN_ACL, SetData};
    use crate::testing::Rng;
    use crate::tree::{Applied, Tree};
    use std::borrow::Cow;

    const NAMES: [&str; 8] = ["/a", "/b", "/a/a", "/a/b", "/b/a", "/a/a/a", "/a/a/b", "/a/b/a"];

    fn some_request(rng: &mut Rng) -> Request<'static> {
        let path = Cow::Borrowed(NAMES[rng.below(8) as usize]);
        let create =
            |op, path| Create { op, path: Some(path), data: Some(b"x"), acl: Some(OPEN_ACL), flags: 0, ttl: None };
        match rng.below(8) {
            0..3 => Request::Create(create(OpCode::Create, path)),
            3 => Request::Create(create(OpCode::CreateIfNotExists, path)),
            4 => Request::Delete { path, version: -1 },
            5 => Request::TryRemove { path, version: -1 },
            6 => Request::RemoveRecursive { path, limit: rng.below(6) as u32 },
            _ => Request::SetData(SetData { path, data: Some(b"longer"), version: -1 }),
        }
    }

    /// A condition on a stat must hold for proposals exactly if it holds once they are applied.
    #[test]
    fn proposed_nodes_have_the_stats_that_they_will_have() {
        let (config, mut seen) = (PrepareConfig::default(), [0; 2]);
        for seed in 0..200 {
            let (mut rng, mut tree, mut overlay) = (Rng(seed), Tree::new(), Overlay::default());
            let mut last = tree.last_zxid();
            for _ in 0..20 {
                let mut frames = FrameBuf::new();
                for _ in 0..=rng.below(8) {
                    let zxid = Zxid(last.0 + 1);
                    let (session, wall, tag) = (SessionId(1), WallMs(zxid.0 as i64), Tag(1));
                    let header = FrameHeader { zxid, prev_zxid: last, session, wall, cxid: 0, txn_type: 0, tag };
                    let request = some_request(&mut rng);
                    let before = frames.len();
                    let done = Prepare::new(&config, &tree, &mut overlay, header).write(&request, &[], &mut frames);
                    seen[usize::from(done.is_ok())] += 1;
                    assert_eq!(done.is_ok(), frames.len() > before);
                    if done.is_ok() {
                        last = zxid;
                    }
                }
                let proposed = ["/"].into_iter().chain(NAMES).map(|path| overlay.record(&tree, path));
                let proposed: Vec<_> = proposed.map(|record| record.map(|record| record.stat())).collect();
                if !frames.is_empty() {
                    for frame in FrameBatch::new(frames).frames() {
                        tree.apply(&frame, &mut Applied::default()).unwrap();
                        overlay.applied(frame.zxid());
                    }
                }
                let applied = ["/"].into_iter().chain(NAMES).map(|path| tree.get(path).map(|node| node.stat()));
                assert_eq!(proposed, applied.collect::<Vec<_>>(), "seed {seed}");
            }
        }
        assert!(seen.iter().all(|times| *times > 3000), "{seen:?}");
    }
}

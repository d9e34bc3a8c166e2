//! Workload of a run: a random mix of operations on a key space.

mod distribution;
mod mix;
mod values;

pub use distribution::{Distribution, KeyChooser};
pub use mix::Mix;
pub use values::{Sizes, Values};

use crate::engine::{CheckResult, Job, Next};
use crate::keyspace::{CreatedNodes, EphemeralNodes, KeySpace};
use crate::op_kind::OpKind;
use crate::random::Random;
use ringkeeper_protocol::jute::{Create, List, MultiOp, OPEN_ACL, OpCode, Request, Response, SetData, append_request};
use std::borrow::Cow;

/// Expected version that makes a write unconditional.
const ANY_VERSION: i32 = -1;
const PERSISTENT: i32 = 0;
/// Flag of a create for a node that ends with its session.
const EPHEMERAL: i32 = 1;

/// Draws operations for one thread's connections.
#[derive(Debug)]
pub struct Workload {
    /// See [`Mix::cumulative_weights`].
    cumulative_weights: Vec<(u32, OpKind)>,
    keys: KeySpace,
    key_chooser: KeyChooser,
    values: Values,
    random: Random,
    nodes_by_connection: Vec<Nodes>,
    /// Path of the current request. It is reused to avoid allocations.
    path: String,
    /// Paths of a multi.
    multi_paths: Vec<String>,
    multi_create_paths: Vec<String>,
}

/// Nodes that a connection's operations create and delete.
#[derive(Clone, Debug)]
pub struct Nodes {
    created: CreatedNodes,
    ephemeral: EphemeralNodes,
    /// The last operation was the sync of a `sync-get`.
    has_synced: bool,
}

impl Nodes {
    /// Names the nodes of connection `connection` of the run `run`.
    pub fn new(prefix: &str, run: u32, connection: usize) -> Nodes {
        Nodes {
            created: CreatedNodes::new(prefix, run, connection),
            ephemeral: EphemeralNodes::new(prefix, run, connection),
            has_synced: false,
        }
    }
}

impl Workload {
    /// Makes the workload of one thread.
    pub fn new(
        mix: &Mix,
        keys: KeySpace,
        (distribution, sizes): (Distribution, &Sizes),
        mut random: Random,
        nodes_by_connection: Vec<Nodes>,
    ) -> Workload {
        Workload {
            cumulative_weights: mix.cumulative_weights(),
            key_chooser: KeyChooser::new(distribution, keys.keys()),
            keys,
            values: Values::new(sizes, &mut random),
            random,
            nodes_by_connection,
            path: String::new(),
            multi_paths: vec![String::new(); mix.multi_len(OpKind::Multi).unwrap_or(0)],
            multi_create_paths: vec![String::new(); mix.multi_len(OpKind::MultiCreate).unwrap_or(0)],
        }
    }

    /// Draws the next operation of a connection, and writes its path to `self.path`, or the paths of a
    /// multi. A delete becomes a create if there is nothing to delete.
    fn draw(&mut self, conn: usize) -> OpKind {
        let drawn = (self.random.bits() >> 32) as u32;
        let found = self.cumulative_weights.iter().find(|(bound, _)| drawn <= *bound);
        let kind = found.expect("the last bound is the highest number").1;
        let nodes = &mut self.nodes_by_connection[conn];
        let kind = if std::mem::take(&mut nodes.has_synced) {
            OpKind::SyncGet
        } else if kind == OpKind::SyncGet {
            nodes.has_synced = true;
            OpKind::Sync
        } else {
            kind
        };
        match kind {
            OpKind::MultiCreate => {
                self.multi_create_paths.iter_mut().for_each(|path| nodes.created.next_to_create(path))
            }
            OpKind::Delete if nodes.created.next_to_delete(&mut self.path) => return OpKind::Delete,
            OpKind::Delete | OpKind::Create => {
                nodes.created.next_to_create(&mut self.path);
                return OpKind::Create;
            }
            OpKind::Ephemeral => return nodes.ephemeral.next_operation(&mut self.path),
            OpKind::Children => {
                let parent = self.keys.parent_of(self.key_chooser.draw(&mut self.random));
                self.keys.parent(parent, &mut self.path);
            }
            OpKind::Multi => {
                for path in &mut self.multi_paths {
                    self.keys.key(self.key_chooser.draw(&mut self.random), path);
                }
            }
            _ => self.keys.key(self.key_chooser.draw(&mut self.random), &mut self.path),
        }
        kind
    }
}

impl Job for Workload {
    fn next(&mut self, conn: usize, out: &mut Vec<u8>, xid: i32) -> Next {
        let kind = self.draw(conn);
        let path = Cow::Borrowed(self.path.as_str());
        // These are declared here because the request borrows them.
        let (parts, check_and_set): (Vec<MultiOp<'_>>, [MultiOp<'_>; 2]);
        let request = match kind {
            OpKind::Set => Request::SetData(set(&self.path, self.values.draw(&mut self.random))),
            OpKind::Get | OpKind::SyncGet => Request::GetData { path, watch: false },
            OpKind::Watch => Request::GetData { path, watch: true },
            OpKind::Exists => Request::Exists { path, watch: false },
            OpKind::Children => Request::GetChildren { path, watch: false },
            OpKind::Delete | OpKind::Release => Request::Delete { path, version: ANY_VERSION },
            OpKind::Create => create(path, self.values.draw(&mut self.random)),
            OpKind::Ephemeral => {
                Request::Create(create_with_flags(EPHEMERAL, path, self.values.draw(&mut self.random)))
            }
            OpKind::Multi => {
                let (values, random) = (&self.values, &mut self.random);
                parts = self.multi_paths.iter().map(|path| MultiOp::SetData(set(path, values.draw(random)))).collect();
                Request::Multi(List::new(&parts))
            }
            OpKind::MultiCreate => {
                let (values, random) = (&self.values, &mut self.random);
                let paths = self.multi_create_paths.iter().map(|path| Cow::Borrowed(path.as_str()));
                parts = paths
                    .map(|path| MultiOp::Create(create_with_flags(PERSISTENT, path, values.draw(random))))
                    .collect();
                Request::Multi(List::new(&parts))
            }
            OpKind::CheckSet => {
                let set = MultiOp::SetData(set(&self.path, self.values.draw(&mut self.random)));
                check_and_set = [MultiOp::Check { path, version: ANY_VERSION }, set];
                Request::Multi(List::new(&check_and_set))
            }
            OpKind::Sync => Request::Sync { path: Some(path) },
            OpKind::Ping => unreachable!("a mix has no pings"),
        };
        append_request(out, xid, &request);
        Next::Request(kind, 0)
    }

    fn check_reply(&mut self, kind: OpKind, _: u32, err: i32, body: &[u8]) -> CheckResult {
        check_body(kind, err, body)
    }

    fn check_event(&mut self) -> CheckResult {
        Ok(())
    }
}

fn set<'a>(path: &'a str, data: &'a [u8]) -> SetData<'a> {
    SetData { path: Cow::Borrowed(path), data: Some(data), version: ANY_VERSION }
}

/// Returns the create request for a persistent node with an open ACL.
pub fn create<'a>(path: Cow<'a, str>, data: &'a [u8]) -> Request<'a> {
    Request::Create(create_with_flags(PERSISTENT, path, data))
}

fn create_with_flags<'a>(flags: i32, path: Cow<'a, str>, data: &'a [u8]) -> Create<'a> {
    let acl = Some(OPEN_ACL);
    Create { op: OpCode::Create, path: Some(path), data: Some(data), acl, flags, ttl: None }
}

/// Checks that the body of a reply fits the kind of operation. An error reply or a failed multi passes, because it
/// does not violate the protocol.
pub fn check_body(kind: OpKind, err: i32, body: &[u8]) -> CheckResult {
    if err != 0 {
        return Ok(());
    }
    match Response::decode(kind.code(), body) {
        Ok(_) => Ok(()),
        Err(e) => Err(format!("reply to a {} with a body of {} bytes: {e}", kind.name(), body.len())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_protocol::jute::RequestHeader;

    fn workload(mix: &Mix) -> Workload {
        let keys = KeySpace::new("/p", 10, 3).unwrap();
        let values = (Distribution::Uniform, &Sizes::fixed(8));
        Workload::new(mix, keys, values, Random::new(3), vec![Nodes::new("/p", 0, 0)])
    }

    fn drawn(work: &mut Workload) -> OpKind {
        match work.next(0, &mut Vec::new(), 1) {
            Next::Request(kind, _) => kind,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn operations_are_drawn_by_weight() {
        let mix: Mix = "set=1,get=2,exists=1".parse().unwrap();
        let mut work = workload(&mix);
        let mut counts = [0u32; OpKind::COUNT];
        for _ in 0..40_000 {
            counts[drawn(&mut work) as usize] += 1;
        }
        let near = |kind: OpKind, expected: u32| counts[kind as usize].abs_diff(expected) < 400;
        assert!(near(OpKind::Set, 10_000) && near(OpKind::Get, 20_000) && near(OpKind::Exists, 10_000), "{counts:?}");
        assert_eq!(counts.iter().sum::<u32>(), 40_000);
    }

    #[test]
    fn delete_only_mix_creates_its_own_znodes() {
        let mix: Mix = "delete=1".parse().unwrap();
        assert_eq!(mix.kinds(), [OpKind::Delete, OpKind::Create]);
        assert!(!mix.uses_keys());
        let mut work = workload(&mix);
        let kinds: Vec<_> = (0..5).map(|_| drawn(&mut work)).collect();
        use OpKind::{Create, Delete};
        assert_eq!(kinds, [Create, Create, Delete, Create, Delete]);
    }

    #[test]
    fn multi_check_set_and_watch_operations_encode_the_right_requests() {
        let encode = |mix: &str| {
            let mut out = Vec::new();
            workload(&mix.parse().unwrap()).next(0, &mut out, 7);
            out
        };
        let out = encode("multi:3=1");
        let (header, body) = RequestHeader::decode(&out[4..]).unwrap();
        let Ok(Request::Multi(ops)) = Request::decode(header.op, body) else { panic!() };
        assert_eq!(ops.iter().map(|op| op.op()).collect::<Vec<_>>(), [OpCode::SetData; 3]);
        let out = encode("check-set=1");
        let (header, body) = RequestHeader::decode(&out[4..]).unwrap();
        let Ok(Request::Multi(ops)) = Request::decode(header.op, body) else { panic!() };
        assert_eq!(ops.iter().map(|op| op.op()).collect::<Vec<_>>(), [OpCode::Check, OpCode::SetData]);
        let out = encode("multi-create:2=1");
        let (header, body) = RequestHeader::decode(&out[4..]).unwrap();
        let Ok(Request::Multi(ops)) = Request::decode(header.op, body) else { panic!() };
        assert_eq!(ops.iter().map(|op| op.op()).collect::<Vec<_>>(), [OpCode::Create; 2]);
        assert_eq!(encode("watch=1").last(), Some(&1), "a watch is left");
        assert_eq!(encode("get=1").last(), Some(&0));
    }

    #[test]
    fn ephemeral_mix_alternates_create_and_release() {
        let mut work = workload(&"ephemeral=1".parse().unwrap());
        let kinds: Vec<_> = (0..3).map(|_| drawn(&mut work)).collect();
        assert_eq!(kinds, [OpKind::Ephemeral, OpKind::Release, OpKind::Ephemeral]);
        let mut out = Vec::new();
        workload(&"ephemeral=1".parse().unwrap()).next(0, &mut out, 7);
        let (header, body) = RequestHeader::decode(&out[4..]).unwrap();
        let Ok(Request::Create(create)) = Request::decode(header.op, body) else { panic!() };
        assert_eq!(create.flags, EPHEMERAL);
    }
}

//! Preparation and cleanup of the tree: creates keys before a measurement, removes nodes after it.

use super::error_codes::{NO_NODE, NODE_EXISTS, NOT_EMPTY, error_name};
use super::progress::Progress;
use crate::arguments::addresses::spread;
use crate::arguments::target::TargetArgs;
use loadgen_driver::engine::{CheckResult, Clock, Drive, Engine, Failure, Job, Next, OpKind, Result, Stop};
use loadgen_driver::keyspace::{KeySpace, Random};
use loadgen_driver::workload::{Sizes, Values, check_body, create};
use ringkeeper_protocol::jute::{OpCode, Request, Response, SetData, append_request};
use std::borrow::Cow;
use std::net::SocketAddr;

/// Minimum number of sessions that work on the tree, and operations in flight on each.
const SESSIONS: usize = 4;
const DEPTH: usize = 64;

/// Requests of one kind, numbered `0..total`, pipelined over all connections, with a check of each answer.
struct Batch<'v, Path, Check> {
    kind: OpKind,
    total: u64,
    sent: u64,
    /// Writes the path of the request with this number.
    path: Path,
    path_buffer: String,
    /// Source of the data of creates and sets; without it, the data is empty.
    values: Option<(&'v Values, &'v mut Random)>,
    /// Checks the answer to the request with this number. Returns a description of the request if the answer is an error.
    check: Check,
    progress: Progress,
    /// First refused request, with its error code.
    refused: Option<(String, i32)>,
}

impl<Path, Check> Job for Batch<'_, Path, Check>
where
    Path: Fn(u64, &mut String),
    Check: FnMut(u64, i32, &[u8]) -> Option<String>,
{
    fn next(&mut self, _: usize, out: &mut Vec<u8>, xid: i32) -> Next {
        if self.sent == self.total || self.refused.is_some() {
            return Next::NoMore;
        }
        let number = self.sent;
        self.sent += 1;
        (self.path)(number, &mut self.path_buffer);
        let path = Cow::Borrowed(self.path_buffer.as_str());
        let data = self.values.as_mut().map_or(&[][..], |(values, random)| values.draw(random));
        let request = match self.kind {
            OpKind::Create => create(path, data),
            OpKind::Set => Request::SetData(SetData { path, data: Some(data), version: -1 }),
            OpKind::Delete => Request::Delete { path, version: -1 },
            OpKind::Exists => Request::Exists { path, watch: false },
            _ => Request::GetChildren { path, watch: false },
        };
        append_request(out, xid, &request);
        Next::Request(self.kind, number as u32)
    }

    fn check_reply(&mut self, kind: OpKind, tag: u32, err: i32, body: &[u8]) -> CheckResult {
        check_body(kind, err, body)?;
        if let Some(what) = (self.check)(u64::from(tag), err, body) {
            self.refused.get_or_insert((what, err));
        }
        self.progress.advance(1);
        Ok(())
    }
}

/// Servers, key space and settings for work on the tree.
pub struct TreeSetup<'a> {
    pub target: &'a TargetArgs,
    pub servers: &'a [SocketAddr],
    pub keys: &'a KeySpace,
    pub clock: Clock,
    pub quiet: bool,
}

impl TreeSetup<'_> {
    /// Runs work on the tree through a few sessions, and closes them afterwards.
    pub fn prepare<T>(&self, stop: &Stop, work: impl FnOnce(&mut Preparation<'_>) -> Result<T>) -> Result<T> {
        let servers = spread(self.servers, SESSIONS.max(self.servers.len()));
        let mut engine = Engine::open(&servers, self.target.options(DEPTH), self.clock, stop.clone(), |_| {})?;
        let tree = &mut Preparation { engine: &mut engine, sessions: servers.len(), bench: self };
        let done = if stop.is_set() { Err(Failure::Interrupted) } else { work(tree) };
        engine.close();
        done
    }
}

/// Work on the tree through a few sessions of its own. It ends with an interrupt, and with any refusal, unless that means that
/// the work was done before.
pub struct Preparation<'e> {
    engine: &'e mut Engine,
    sessions: usize,
    bench: &'e TreeSetup<'e>,
}

impl Preparation<'_> {
    fn batch(
        &mut self,
        (kind, total, title): (OpKind, u64, &str),
        path: impl Fn(u64, &mut String),
        values: Option<(&Values, &mut Random)>,
        check: impl FnMut(u64, i32, &[u8]) -> Option<String>,
    ) -> Result<()> {
        let progress = Progress::new(title, total, self.bench.quiet);
        let mut batch =
            Batch { kind, total, sent: 0, path, path_buffer: String::new(), values, check, progress, refused: None };
        let ended = self.engine.drive(Drive::all(&mut batch), None)?;
        batch.progress.finish();
        match batch.refused {
            _ if ended.interrupted => Err(Failure::Interrupted),
            Some((what, code)) => {
                Err(Failure::ErrorReply { server: self.bench.target.servers.join(","), what, code: error_name(code) })
            }
            None => Ok(()),
        }
    }

    /// Creates or deletes `total` nodes; `path` writes the path of each.
    fn each(
        &mut self,
        (kind, total, title): (OpKind, u64, &str),
        path: impl Fn(u64, &mut String),
        accepted: &[i32],
    ) -> Result<()> {
        let check = |number, err, _: &[u8]| {
            let mut refused = String::new();
            unless(accepted, err, || {
                path(number, &mut refused);
                format!("{} {refused}", kind.name())
            })
        };
        self.batch((kind, total, title), &path, None, check)
    }

    /// Creates nodes without data. Their parents must exist.
    pub fn make(&mut self, paths: &[String]) -> Result<()> {
        self.each((OpKind::Create, paths.len() as u64, ""), listed(paths), &[NODE_EXISTS])
    }

    /// Removes nodes, except those that have children.
    pub fn remove(&mut self, paths: &[String], title: &str) -> Result<()> {
        self.each((OpKind::Delete, paths.len() as u64, title), listed(paths), &[NO_NODE, NOT_EMPTY])
    }

    pub fn make_prefix(&mut self) -> Result<()> {
        self.bench.keys.ancestry().into_iter().try_for_each(|ancestor| self.make(&[ancestor]))
    }

    pub fn make_parents(&mut self) -> Result<()> {
        self.make_prefix()?;
        let keys = self.bench.keys;
        self.each((OpKind::Create, keys.parents(), ""), |number, path| keys.parent(number, path), &[NODE_EXISTS])
    }

    /// Waits until the server of every session has applied all changes.
    pub fn sync(&mut self, path: &str) -> Result<()> {
        self.engine.drive(Drive::all(&mut CatchUp::new(self.sessions, path)), None).map(drop)
    }

    /// Creates all missing keys, and writes a new value to keys whose size is not among `sizes`.
    pub fn make_keys(&mut self, sizes: &Sizes, mut random: Random) -> Result<()> {
        self.make_parents()?;
        let (missing, other) = self.survey(sizes)?;
        let values = Values::new(sizes, &mut random);
        self.write_keys(OpKind::Create, &missing, &values, &mut random)?;
        self.write_keys(OpKind::Set, &other, &values, &mut random)
    }

    /// Returns the missing keys, and the keys whose size is not among `sizes`.
    fn survey(&mut self, sizes: &Sizes) -> Result<(Vec<u32>, Vec<u32>)> {
        let keys = self.bench.keys;
        let (mut missing, mut other) = (Vec::new(), Vec::new());
        let check = |number, err, body: &[u8]| {
            match Response::decode(OpCode::Exists, body) {
                _ if err == NO_NODE => missing.push(number as u32),
                Ok(Response::Stat(stat)) if !sizes.admit(stat.data_length as usize) => other.push(number as u32),
                _ => {}
            }
            unless(&[NO_NODE], err, || "exists".into())
        };
        self.batch((OpKind::Exists, keys.keys(), ""), |number, path| keys.key(number, path), None, check)?;
        Ok((missing, other))
    }

    fn write_keys(&mut self, kind: OpKind, which: &[u32], values: &Values, random: &mut Random) -> Result<()> {
        let title = if kind == OpKind::Create { "creating keys" } else { "resizing keys" };
        let keys = self.bench.keys;
        let path = |number: u64, path: &mut String| keys.key(u64::from(which[number as usize]), path);
        // `NodeExists` is accepted: the server that was asked for missing keys may have been behind.
        let check = |_, err, _: &[u8]| unless(&[NODE_EXISTS], err, || format!("{} a key", kind.name()));
        self.batch((kind, which.len() as u64, title), path, Some((values, random)), check)
    }

    /// Removes all nodes that loadgen made under the prefix, and the prefix if it is empty then. Returns the number of removed
    /// nodes.
    pub fn remove_all(&mut self) -> Result<u64> {
        let removed = self.remove_children(KeySpace::is_ours)?;
        self.remove(&[self.bench.keys.prefix().to_owned()], "")?;
        Ok(removed)
    }

    /// Removes the children of the prefix with the given names, and their children. Returns the number of nodes.
    pub fn remove_children(&mut self, is_named: impl Fn(&str) -> bool) -> Result<u64> {
        let prefix = self.bench.keys.prefix().to_owned();
        let ours = |path: &String| path.rsplit('/').next().is_some_and(&is_named);
        let parents: Vec<String> = self.list(std::slice::from_ref(&prefix))?.into_iter().filter(ours).collect();
        let mut progress = Progress::new("deleting znodes", 0, self.bench.quiet);
        let mut removed = 0;
        // A few parents at a time, because the names of their children are held in memory.
        for some in parents.chunks(16) {
            let children = self.list(some)?;
            self.remove(&children, "")?;
            self.remove(some, "")?;
            let step = (children.len() + some.len()) as u64;
            removed += step;
            progress.advance(step);
        }
        progress.finish();
        Ok(removed)
    }

    /// Returns the paths of all children of the given nodes.
    fn list(&mut self, parents: &[String]) -> Result<Vec<String>> {
        let mut found = Vec::new();
        let check = |number: u64, err, body: &[u8]| {
            let parent = &parents[number as usize];
            if err == 0
                && let Ok(Response::Strings(names)) = Response::decode(OpCode::GetChildren, body)
            {
                found.extend(names.iter().map(|name| format!("{parent}/{name}")));
            }
            unless(&[NO_NODE], err, || format!("list {parent}"))
        };
        self.batch((OpKind::Children, parents.len() as u64, ""), listed(parents), None, check)?;
        Ok(found)
    }
}

/// Returns the function that writes the paths of a batch from a list.
fn listed(paths: &[String]) -> impl Fn(u64, &mut String) {
    |number, path| path.clone_from(&paths[number as usize])
}

/// Returns a description of the refused request, unless the error code is accepted.
fn unless(accepted: &[i32], err: i32, what: impl FnOnce() -> String) -> Option<String> {
    (err != 0 && !accepted.contains(&err)).then(what)
}

/// Sends one `sync` on each connection: afterwards its server has all changes of the preparation.
pub struct CatchUp {
    sent: Vec<bool>,
    path: String,
}

impl CatchUp {
    pub fn new(connections: usize, path: &str) -> CatchUp {
        CatchUp { sent: vec![false; connections], path: path.to_owned() }
    }
}

impl Job for CatchUp {
    fn next(&mut self, conn: usize, out: &mut Vec<u8>, xid: i32) -> Next {
        if std::mem::replace(&mut self.sent[conn], true) {
            return if self.sent.iter().all(|sent| *sent) { Next::NoMore } else { Next::NotNow };
        }
        append_request(out, xid, &Request::Sync { path: Some(Cow::Borrowed(&self.path)) });
        Next::Request(OpKind::Sync, 0)
    }

    fn check_reply(&mut self, kind: OpKind, _: u32, err: i32, body: &[u8]) -> CheckResult {
        check_body(kind, err, body)
    }
}

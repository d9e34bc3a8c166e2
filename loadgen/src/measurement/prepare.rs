//! Preparation and cleanup of the tree: creates keys before a measurement, removes znodes after it.

use crate::arguments::addresses::round_robin;
use crate::arguments::target::TargetArgs;
use crate::measurement::catch_up::catch_up;
use crate::measurement::error_codes::{NO_NODE, NODE_EXISTS, NOT_EMPTY, error_name};
use crate::measurement::progress::Progress;
use loadgen_driver::engine::{CheckResult, Clock, Drive, Engine, Failure, Job, Next, OpKind, Result, Stop};
use loadgen_driver::keyspace::KeySpace;
use loadgen_driver::random::Random;
use loadgen_driver::workload::{Sizes, Values, check_body, create};
use ringkeeper_protocol::jute::{OpCode, Request, Response, SetData, append_request};
use std::borrow::Cow;
use std::net::SocketAddr;

/// Minimum number of sessions that work on the tree.
const MIN_SESSIONS: usize = 4;
/// Operations in flight per session.
const DEPTH: usize = 64;
/// Parents that are emptied together. The names of all their children are held in memory.
const PARENTS_PER_BATCH: usize = 16;

/// The servers and the key space for setup and cleanup.
pub struct TreeSetup<'a> {
    pub target: &'a TargetArgs,
    pub servers: &'a [SocketAddr],
    pub keys: &'a KeySpace,
    pub clock: Clock,
    pub quiet: bool,
}

impl TreeSetup<'_> {
    /// Opens a few sessions, runs `work` with them, and closes them.
    pub fn prepare<T>(&self, stop: &Stop, work: impl FnOnce(&mut Preparation<'_>) -> Result<T>) -> Result<T> {
        let servers = round_robin(self.servers, MIN_SESSIONS.max(self.servers.len()));
        let mut engine = Engine::open(&servers, self.target.options(DEPTH), self.clock, stop.clone(), |_| {})?;
        let preparation = &mut Preparation { engine: &mut engine, sessions: servers.len(), setup: self };
        let result = if stop.is_set() { Err(Failure::Interrupted) } else { work(preparation) };
        engine.close();
        result
    }
}

/// Creates and deletes znodes through a few dedicated sessions. Every operation but `sync` fails on an interrupt or an
/// error reply. It is no error if a znode to create exists, or one to delete is missing or has children.
pub struct Preparation<'e> {
    engine: &'e mut Engine,
    sessions: usize,
    setup: &'e TreeSetup<'e>,
}

impl Preparation<'_> {
    /// Runs a [`Batch`]. Without a `title`, no progress is printed.
    fn run_batch(
        &mut self,
        kind: OpKind,
        total: u64,
        title: Option<&str>,
        path: impl Fn(u64, &mut String),
        values: Option<(&Values, &mut Random)>,
        check: impl FnMut(u64, i32, &[u8]) -> Option<String>,
    ) -> Result<()> {
        let progress = title.map(|title| Progress::new(title, total, self.setup.quiet));
        let mut batch =
            Batch { kind, total, sent: 0, path, path_buffer: String::new(), values, check, progress, rejected: None };
        let ended = self.engine.drive(Drive::all(&mut batch), None)?;
        if let Some(progress) = batch.progress {
            progress.finish();
        }
        match batch.rejected {
            _ if ended.interrupted => Err(Failure::Interrupted),
            Some((request, code)) => Err(Failure::ErrorReply {
                server: self.setup.target.servers.join(","),
                request,
                code,
                code_name: error_name(code),
            }),
            None => Ok(()),
        }
    }

    /// Creates or deletes `total` znodes; `path` writes the path of each. The error codes in `accepted` are ignored.
    fn create_or_delete(
        &mut self,
        kind: OpKind,
        total: u64,
        title: Option<&str>,
        path: impl Fn(u64, &mut String),
        accepted: &[i32],
    ) -> Result<()> {
        let check = |number, err, _: &[u8]| describe_unexpected(accepted, err, || request_text(kind, number, &path));
        self.run_batch(kind, total, title, &path, None, check)
    }

    /// Creates znodes without data. Their parents must exist.
    pub fn create(&mut self, paths: &[String]) -> Result<()> {
        self.create_or_delete(OpKind::Create, paths.len() as u64, None, paths_from(paths), &[NODE_EXISTS])
    }

    /// Removes znodes, except those that have children.
    pub fn remove(&mut self, paths: &[String]) -> Result<()> {
        self.remove_batch(paths, None)
    }

    /// As [`Preparation::remove`], with a progress line.
    pub fn remove_with_progress(&mut self, paths: &[String], title: &str) -> Result<()> {
        self.remove_batch(paths, Some(title))
    }

    fn remove_batch(&mut self, paths: &[String], title: Option<&str>) -> Result<()> {
        self.create_or_delete(OpKind::Delete, paths.len() as u64, title, paths_from(paths), &[NO_NODE, NOT_EMPTY])
    }

    /// Creates the prefix and its ancestors.
    pub fn create_prefix(&mut self) -> Result<()> {
        self.setup.keys.ancestry().into_iter().try_for_each(|ancestor| self.create(&[ancestor]))
    }

    /// Creates the prefix and the parents of all keys.
    pub fn create_parents(&mut self) -> Result<()> {
        self.create_prefix()?;
        let keys = self.setup.keys;
        self.create_or_delete(
            OpKind::Create,
            keys.parents(),
            None,
            |number, path| keys.parent(number, path),
            &[NODE_EXISTS],
        )
    }

    /// Sends `sync` on every session, so that its server catches up with the leader; see [`catch_up`].
    pub fn sync(&mut self, path: &str) -> Result<()> {
        catch_up(self.engine, self.sessions, path)
    }

    /// Creates all missing keys, and writes a new value to keys whose size is not among `sizes`.
    pub fn create_keys(&mut self, sizes: &Sizes, mut random: Random) -> Result<()> {
        self.create_parents()?;
        let (missing, missized) = self.find_missing_and_missized(sizes)?;
        let values = Values::new(sizes, &mut random);
        self.write_keys(OpKind::Create, &missing, &values, &mut random)?;
        self.write_keys(OpKind::Set, &missized, &values, &mut random)
    }

    /// Returns the missing keys, and the keys whose size is not among `sizes`.
    fn find_missing_and_missized(&mut self, sizes: &Sizes) -> Result<(Vec<u32>, Vec<u32>)> {
        let keys = self.setup.keys;
        let path = |number: u64, path: &mut String| keys.key(number, path);
        let (mut missing, mut missized) = (Vec::new(), Vec::new());
        let check = |number, err, body: &[u8]| {
            // `Batch::check_reply` has rejected malformed bodies, so only an error reply fails to decode.
            match Response::decode(OpCode::Exists, body) {
                _ if err == NO_NODE => missing.push(number as u32),
                Ok(Response::Stat(stat)) if !sizes.contains(stat.data_length as usize) => missized.push(number as u32),
                _ => {}
            }
            describe_unexpected(&[NO_NODE], err, || request_text(OpKind::Exists, number, path))
        };
        self.run_batch(OpKind::Exists, keys.keys(), None, path, None, check)?;
        Ok((missing, missized))
    }

    fn write_keys(&mut self, kind: OpKind, key_numbers: &[u32], values: &Values, random: &mut Random) -> Result<()> {
        let title = if kind == OpKind::Create { "creating keys" } else { "resizing keys" };
        let keys = self.setup.keys;
        let path = |number: u64, path: &mut String| keys.key(u64::from(key_numbers[number as usize]), path);
        // `NodeExists` is accepted: the server that reported the key as missing may have been lagging.
        let check =
            |number, err, _: &[u8]| describe_unexpected(&[NODE_EXISTS], err, || request_text(kind, number, path));
        self.run_batch(kind, key_numbers.len() as u64, Some(title), path, Some((values, random)), check)
    }

    /// Runs `remove_children` for all names that loadgen uses, including those of other runs, and returns its count.
    /// Then removes the prefix if it is empty.
    pub fn remove_all(&mut self) -> Result<u64> {
        let attempted = self.remove_children(KeySpace::is_loadgen_name)?;
        self.remove(&[self.setup.keys.prefix().to_owned()])?;
        Ok(attempted)
    }

    /// Removes the children of the prefix whose names match, and their children. Deeper znodes stay, and so do their
    /// ancestors. Returns the number of attempted deletes.
    pub fn remove_children(&mut self, matches_name: impl Fn(&str) -> bool) -> Result<u64> {
        let prefix = self.setup.keys.prefix().to_owned();
        let is_selected = |path: &String| path.rsplit('/').next().is_some_and(&matches_name);
        let parents: Vec<String> = self.list(std::slice::from_ref(&prefix))?.into_iter().filter(is_selected).collect();
        let mut progress = Progress::without_total("deleting znodes", self.setup.quiet);
        let mut attempted = 0;
        for chunk in parents.chunks(PARENTS_PER_BATCH) {
            let children = self.list(chunk)?;
            self.remove(&children)?;
            self.remove(chunk)?;
            let step = (children.len() + chunk.len()) as u64;
            attempted += step;
            progress.advance(step);
        }
        progress.finish();
        Ok(attempted)
    }

    /// Removes a znode with everything below it.
    pub fn remove_subtree(&mut self, root: &str) -> Result<()> {
        let mut levels = vec![vec![root.to_owned()]];
        while let Some(parents) = levels.last().filter(|parents| !parents.is_empty()) {
            let children = self.list(parents)?;
            levels.push(children);
        }
        levels.iter().rev().try_for_each(|level| self.remove(level))
    }

    /// Returns those of the znodes that do not exist, in their order. One that may not be read does exist.
    pub fn find_missing(&mut self, paths: &[String]) -> Result<Vec<String>> {
        let mut is_missing = vec![false; paths.len()];
        let check = |number: u64, err, _: &[u8]| {
            is_missing[number as usize] = err == NO_NODE;
            None
        };
        self.run_batch(OpKind::Exists, paths.len() as u64, None, paths_from(paths), None, check)?;
        Ok(paths.iter().zip(is_missing).filter(|(_, is_missing)| *is_missing).map(|(path, _)| path.clone()).collect())
    }

    /// Returns the paths of all children of the given znodes.
    fn list(&mut self, parents: &[String]) -> Result<Vec<String>> {
        let mut children = Vec::new();
        let check = |number: u64, err, body: &[u8]| {
            let parent = &parents[number as usize];
            // `Batch::check_reply` has rejected malformed bodies, so no children are missed.
            if err == 0
                && let Ok(Response::Strings(names)) = Response::decode(OpCode::GetChildren, body)
            {
                children.extend(names.iter().map(|name| format!("{parent}/{name}")));
            }
            describe_unexpected(&[NO_NODE], err, || format!("list {parent}"))
        };
        self.run_batch(OpKind::Children, parents.len() as u64, None, paths_from(parents), None, check)?;
        Ok(children)
    }
}

/// Returns the function that writes the paths of a batch from a list.
fn paths_from(paths: &[String]) -> impl Fn(u64, &mut String) {
    |number, path| path.clone_from(&paths[number as usize])
}

/// Returns the operation and the path of request `number` of a batch, for an error message.
fn request_text(kind: OpKind, number: u64, write_path: impl Fn(u64, &mut String)) -> String {
    let mut path = String::new();
    write_path(number, &mut path);
    format!("{} {path}", kind.name())
}

/// Returns a description of the rejected request, unless the error code is accepted.
fn describe_unexpected(accepted: &[i32], err: i32, describe_request: impl FnOnce() -> String) -> Option<String> {
    (err != 0 && !accepted.contains(&err)).then(describe_request)
}

/// Requests of one kind, numbered `0..total`, pipelined over all connections, with a check of each reply.
struct Batch<'v, WritePath, Check> {
    /// `Create`, `Set`, `Delete`, `Exists` or `Children`.
    kind: OpKind,
    total: u64,
    sent: u64,
    /// Writes the path of the request with this number.
    path: WritePath,
    path_buffer: String,
    /// Source of the data of creates and sets; without it, the data is empty.
    values: Option<(&'v Values, &'v mut Random)>,
    /// Checks the reply to the request with this number. Returns a description of the request if the reply is an error.
    check: Check,
    progress: Option<Progress>,
    /// First rejected request, with its error code. No further requests are sent once it is set.
    rejected: Option<(String, i32)>,
}

impl<WritePath, Check> Job for Batch<'_, WritePath, Check>
where
    WritePath: Fn(u64, &mut String),
    Check: FnMut(u64, i32, &[u8]) -> Option<String>,
{
    fn next(&mut self, _: usize, out: &mut Vec<u8>, xid: i32) -> Next {
        if self.sent == self.total || self.rejected.is_some() {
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
            OpKind::Children => Request::GetChildren { path, watch: false },
            other => unreachable!("a batch cannot send {other:?}"),
        };
        append_request(out, xid, &request);
        Next::Request(self.kind, number as u32)
    }

    fn check_reply(&mut self, kind: OpKind, tag: u32, err: i32, body: &[u8]) -> CheckResult {
        check_body(kind, err, body)?;
        if let Some(request) = (self.check)(u64::from(tag), err, body) {
            self.rejected.get_or_insert((request, err));
        }
        if let Some(progress) = &mut self.progress {
            progress.advance(1);
        }
        Ok(())
    }
}

//! The admin command restore: replaces the state of the whole ensemble by a snapshot, on all servers with the same transaction.
//! ZooKeeper restores one server at a time, and its operator must keep the servers consistent.

use super::answer;
use super::context::{AdminContext, Call, Refusal, alone};
use super::http::{Method, Response, Status, Upload};
use crate::admin::snapshot::TempDirectory;
use crate::own_session::{OwnSession, OwnSessionError};
use ringkeeper_config::keys;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::jute::{self, AclItem, AclList, Create, OpCode};
use ringkeeper_core::tree::{RESTORE_PATH, Tree};
use ringkeeper_offline::Directories;
use ringkeeper_offline::reserve::Reserve;
use ringkeeper_offline::source::read_snapshot;
use ringkeeper_status::{MemoryUse, Needs};
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::snapshot::{snapshot_name, zxid_of_file};
use serde_json::{Value, json};
use std::borrow::Cow;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use std::time::Instant;

/// Size of the pieces in which a snapshot is written to the tree; smaller if `jute.maxbuffer` requires it.
const PIECE: usize = 256 << 10;

pub(super) fn answer(name: &str, call: Call<'_>, upload: &mut Upload<'_>) -> Result<Response, Refusal> {
    let fields = restore(call, upload)?;
    info!(peer = %call.caller.addr, %fields, "state restored from a snapshot");
    Ok(answer::response(name, Status::OK, None, fields))
}

fn restore(call: Call<'_>, upload: &mut Upload<'_>) -> Result<Value, Refusal> {
    let context = call.context;
    if !context.settings.restores {
        let why = "restores over HTTP are disabled (admin.restore.enabled=false)";
        return Err(Refusal::new(Status::SERVICE_UNAVAILABLE, why));
    }
    if call.request.method != Method::POST {
        let header = Some(("Allow", "POST".to_owned()));
        return Err(Refusal { header, ..Refusal::new(Status::METHOD_NOT_ALLOWED, "send the snapshot with POST") });
    }
    call.admit("cannot restore: the server has no leader")?;
    let Some(length) = upload.length else {
        let why = "the Content-Length header is required to upload a snapshot";
        return Err(Refusal::new(Status::LENGTH_REQUIRED, why));
    };
    let data = &context.status.data;
    check_disk_space(length, &Directories::new(&data.dir, Some(&data.log_dir)))?;
    let _alone = alone(&context.restoring, "another restore is in progress")?;
    let begun = Instant::now();
    if !context.restores.take(begun) {
        context.status.live.count_admin(|measures| measures.restores_too_soon += 1);
        return Err(context.too_often("two restores"));
    }
    let restored = receive_and_replace(upload, context);
    context.status.live.count_admin(|measures| match restored {
        Ok(_) => measures.restores.record_time(begun.elapsed()),
        Err(_) => measures.restore_errors += 1,
    });
    restored
}

/// Checks that the upload cannot fill the disk: it is stored once as received, and again in the transaction log.
fn check_disk_space(length: u64, server: &Directories) -> Result<(), Refusal> {
    let free = Reserve::minimum(server, &server.data).available();
    if length <= free / 2 {
        return Ok(());
    }
    let why = format!(
        "the snapshot has {length} bytes and needs twice as much disk space, but only {free} are free beyond the \
         server's reserve"
    );
    Err(Refusal::new(Status::PAYLOAD_TOO_LARGE, why))
}

fn receive_and_replace(upload: &mut Upload<'_>, context: &AdminContext) -> Result<Value, Refusal> {
    let tree = receive(upload, &context.status.data.dir)?;
    let (snapshot, here) = (tree.last_zxid(), context.query(Needs::default(), None)?.tree.zxid);
    if snapshot > here {
        let why = format!(
            "the snapshot is at zxid {snapshot}, but this ensemble is only at {here}: new transactions would get lower \
             zxids than existing znodes. Stop the servers, create a data directory from the snapshot with `ringkeeper \
             restore`, and bootstrap a new ensemble from it"
        );
        return Err(Refusal::new(Status::CONFLICT, why));
    }
    check_memory(&tree, context)?;
    replace(tree, context)
}

/// Checks the free memory. During a restore there are two trees, and the old one also contains the snapshot's bytes. `NODE` is
/// about the size of a node without its path and data.
fn check_memory(tree: &Tree, context: &AdminContext) -> Result<(), Refusal> {
    const NODE: u64 = 200;
    let size = tree.approximate_data_size() + NODE * tree.node_count() as u64;
    let copies = if context.executors.client_count() > 0 { 2 } else { 1 };
    let percent = context.status.live.current().limits.memory.percent;
    has_room(2 * size * copies, context.status.live.memory(), percent)
}

/// Checks that this many more bytes may be used. With a percentage of 0, or an unknown memory limit, there is no bound.
fn has_room(needed: u64, memory: MemoryUse, percent: u8) -> Result<(), Refusal> {
    let free = (memory.limit / 100 * u64::from(percent)).saturating_sub(memory.used);
    if percent == 0 || memory.limit == 0 || needed <= free {
        return Ok(());
    }
    let why = format!(
        "about {needed} bytes of memory are needed for the restore, but only {free} are free: give the server more \
         memory (memory.limit.bytes, memory.refuse.percent), or restore into a new ensemble with `ringkeeper restore`"
    );
    Err(Refusal::new(Status::PAYLOAD_TOO_LARGE, why))
}

fn replace(tree: Tree, context: &AdminContext) -> Result<Value, Refusal> {
    let largest = usize::try_from(context.status.live.current().settings.int(&keys::MAX_BUFFER)).unwrap_or(PIECE);
    let numbers = (tree.node_count(), tree.session_count(), tree.ephemeral_count());
    let (snapshot, nodes_digest) = (tree.last_zxid(), format!("{:016x}", tree.nodes_digest()));
    let mut session = OwnSession::open(&context.status.progress).map_err(nothing_replaced)?;
    let mut staging = Staging::begin(&mut session).map_err(nothing_replaced)?;
    let (zxid, told) = match staging.put(tree, PIECE.min(largest / 2)).map(|()| staging.take_over()) {
        Ok(Ok(told)) => told,
        Ok(Err(lost @ OwnSessionError::Lost(_))) => {
            let why = format!(
                "the outcome of the restore is unknown; check `srvr` and the znodes to see whether the state was \
                 replaced: {lost}"
            );
            return Err(Refusal::new(Status::INTERNAL_SERVER_ERROR, why));
        }
        Err(error) | Ok(Err(error)) => {
            // Removes the pieces from the tree. If that fails, the next restore removes them.
            let path = staging.path.clone();
            if let Err(error) = staging.give_up() {
                warn!(path, %error, "cannot remove the temporary znodes of a failed restore");
            }
            return Err(nothing_replaced(error));
        }
    };
    let mut told = told.split(' ');
    let digest = told.next().unwrap_or_default();
    let mut number = || told.next().and_then(|text| text.parse::<u64>().ok());
    Ok(json!({
        "last_zxid": zxid,
        "snapshot_zxid": snapshot.0,
        "digest": digest,
        "nodes_digest": nodes_digest,
        "nodes": numbers.0,
        "sessions": numbers.1,
        "ephemeral_nodes": numbers.2,
        "sessions_ended": number(),
        "sessions_back": number(),
    }))
}

fn nothing_replaced(why: OwnSessionError) -> Refusal {
    let status = match why {
        OwnSessionError::Refused { code: Some(ErrorCode::BadVersion | ErrorCode::NoNode), .. } => Status::CONFLICT,
        _ => Status::SERVICE_UNAVAILABLE,
    };
    Refusal::new(status, format!("nothing was replaced: {why}"))
}

// A received snapshot is first written to a file, then read with every check. Only then does the state change.

/// Folder in the data directory; it exists only during a restore.
const FOLDER: &str = "restore.tmp";
/// Length of a snapshot's header in bytes.
const HEADER: usize = 4096;
/// First bytes of ZooKeeper's snapshots.
const ZOOKEEPER: &[u8] = b"ZKSN";

/// Receives a snapshot and reads it.
fn receive(upload: &mut Upload<'_>, data_dir: &Path) -> Result<Tree, Refusal> {
    let bad = |why: String| Refusal::new(Status::BAD_REQUEST, why);
    let path = data_dir.join(FOLDER);
    let in_folder =
        |error: io::Error| Refusal::new(Status::INTERNAL_SERVER_ERROR, format!("{}: {error}", path.display()));
    let folder = TempDirectory::new(data_dir, FOLDER).map_err(in_folder)?;
    let path = folder.path().join("received");
    let mut file = File::create(&path).map_err(in_folder)?;
    upload.save(&mut file).map_err(|error| bad(format!("cannot receive the snapshot: {error}")))?;
    drop(file);
    let mut begin = Vec::new();
    File::open(&path).and_then(|file| file.take(HEADER as u64).read_to_end(&mut begin)).map_err(in_folder)?;
    let zxid = zxid_of_file(&begin).ok_or_else(|| {
        let zookeepers = "this is a ZooKeeper snapshot, which is fuzzy and needs its transaction logs: create a data \
            directory from both with `ringkeeper import`, and send the snapshot from that directory";
        let foreign = "not a Ringkeeper snapshot: send a file that was downloaded with the admin command `snapshot`";
        bad(if begin.starts_with(ZOOKEEPER) { zookeepers } else { foreign }.to_owned())
    })?;
    let named = folder.path().join(snapshot_name(zxid));
    fs::rename(&path, &named).map_err(in_folder)?;
    let tree = read_snapshot(&named, &mut || {}).map_err(|error| bad(unreadable(&error)))?;
    tree.check_zxids().map_err(|error| bad(format!("the snapshot is corrupt: {error}")))?;
    Ok(tree)
}

fn unreadable(error: &anyhow::Error) -> String {
    match error.downcast_ref() {
        Some(OpenError::Version { version, known, .. }) => {
            format!(
                "the snapshot has format version {version}, but this server supports {known}: it may come from a newer \
                 release"
            )
        }
        _ => format!("the snapshot is corrupt: {error:#}"),
    }
}

// Writes a snapshot into the tree, as the data of nodes below [`RESTORE_PATH`], so that it is in every server's log before it replaces the
// tree. Only the super user can read these nodes, because a snapshot contains the data of protected nodes.

/// Maximum number of pieces in flight, so that clients' writes can use the log, too.
const WINDOW: usize = 4;
/// Number of nodes in a slice of the snapshot.
const SLICE: usize = 1024;

const NOBODY: AclList<'static> =
    AclList::new(&[AclItem { perms: 0, scheme: Some(Cow::Borrowed("world")), id: Some(Cow::Borrowed("anyone")) }]);

/// A snapshot that is being written into the tree.
struct Staging<'a> {
    session: &'a mut OwnSession,
    /// The node whose children are the pieces.
    path: String,
    pieces: usize,
    unanswered: usize,
}

impl<'a> Staging<'a> {
    /// Removes the remains of earlier restores, and creates the node for the pieces.
    fn begin(session: &'a mut OwnSession) -> Result<Staging<'a>, OwnSessionError> {
        close(session, RESTORE_PATH)?;
        for left in session.children(RESTORE_PATH)? {
            remove(session, &format!("{RESTORE_PATH}/{left}"))?;
        }
        let path = format!("{RESTORE_PATH}/{:016x}", session.id);
        let mut staging = Staging { session, path: path.clone(), pieces: 0, unanswered: 0 };
        for path in [RESTORE_PATH, &path] {
            match staging.create(path, &[]).and_then(|()| staging.settle(0)) {
                Err(OwnSessionError::Refused { code: Some(ErrorCode::NodeExists), .. }) if path == RESTORE_PATH => {}
                other => other?,
            }
        }
        Ok(staging)
    }

    /// Writes a whole tree, in pieces of this size.
    fn put(&mut self, mut tree: Tree, piece: usize) -> Result<(), OwnSessionError> {
        // The ensemble keeps its own, and may not be finalized.
        tree.forget_admissions();
        let mut bytes = Vec::new();
        tree.snapshot_begin();
        loop {
            let last = tree.snapshot_slice(SLICE, &mut bytes);
            while bytes.len() >= piece || last && !bytes.is_empty() {
                let rest = bytes.split_off(piece.min(bytes.len()));
                let path = format!("{}/{:010}", self.path, self.pieces);
                self.pieces += 1;
                self.create(&path, &bytes)?;
                self.settle(WINDOW)?;
                bytes = rest;
            }
            if last {
                return self.settle(0);
            }
        }
    }

    /// Replaces the tree with the snapshot. Returns the transaction's zxid and the replica's answer.
    fn take_over(&mut self) -> Result<(i64, String), OwnSessionError> {
        let reply = self.session.restore(&self.path)?;
        let text = ringkeeper_core::jute::Reader::new(&reply.body).required_string();
        Ok((reply.zxid, text.map(Cow::into_owned).map_err(std::io::Error::other)?))
    }

    /// Removes the pieces from the tree.
    fn give_up(self) -> Result<(), OwnSessionError> {
        remove(self.session, &self.path)
    }

    fn create(&mut self, path: &str, data: &[u8]) -> Result<(), OwnSessionError> {
        let (path, acl) = (Some(Cow::Borrowed(path)), Some(NOBODY));
        let create = Create { op: OpCode::Create, path, data: Some(data), acl, flags: 0, ttl: None };
        self.unanswered += 1;
        self.session.send(&jute::Request::Create(create))
    }

    /// Waits until at most `most` requests are unanswered.
    fn settle(&mut self, most: usize) -> Result<(), OwnSessionError> {
        while self.unanswered > most {
            self.unanswered -= 1;
            self.session.reply(|| format!("uploading the snapshot to {}", self.path))?;
        }
        Ok(())
    }
}

/// Removes a node and everything below it, if they exist.
fn remove(session: &mut OwnSession, path: &str) -> Result<(), OwnSessionError> {
    let mut left = vec![path.to_owned()];
    while let Some(path) = left.last().cloned() {
        session.send(&jute::Request::Delete { path: Cow::Borrowed(&path), version: -1 })?;
        match session.reply(|| format!("removing {path}")) {
            Err(OwnSessionError::Refused { code: Some(ErrorCode::NotEmpty), .. }) => {
                close(session, &path)?;
                left.extend(session.children(&path)?.into_iter().map(|name| format!("{path}/{name}")));
            }
            Ok(_) | Err(OwnSessionError::Refused { code: Some(ErrorCode::NoNode), .. }) => drop(left.pop()),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Keeps clients from creating nodes below this one.
fn close(session: &mut OwnSession, path: &str) -> Result<(), OwnSessionError> {
    session.send(&jute::Request::SetAcl { path: Cow::Borrowed(path), acl: Some(NOBODY), version: -1 })?;
    match session.reply(|| format!("setting the ACL of {path} to deny client access")) {
        Err(OwnSessionError::Refused { code: Some(ErrorCode::NoNode), .. }) => Ok(()),
        other => other.map(drop),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::ids::Zxid;
    use ringkeeper_core::jute::ReplyHeader;
    use ringkeeper_core::jute::{List, RequestHeader, Response, Writer, append_payload};
    use ringkeeper_core::tree::{Builder, NodeState};
    use std::collections::BTreeSet;
    use std::io::Write as _;
    use std::os::unix::net::UnixStream;

    #[test]
    fn restore_is_rejected_without_enough_free_memory() {
        let memory = |used, limit| MemoryUse { used, limit, short: false };
        assert!(has_room(400, memory(500, 1000), 90).is_ok());
        let refused = has_room(401, memory(500, 1000), 90).unwrap_err();
        assert!(refused.why.starts_with("about 401 bytes") && refused.why.contains("400 are free"), "{refused:?}");
        assert_eq!(refused.status, Status::PAYLOAD_TOO_LARGE);
        assert!(has_room(1, memory(950, 1000), 90).is_err(), "more than the share is used");
        assert!(has_room(u64::MAX, memory(500, 1000), 0).is_ok(), "no share is no limit");
        assert!(has_room(u64::MAX, memory(500, 0), 90).is_ok(), "what is not known is no limit");
    }

    /// Stand-in for a server. It records every node that is created, and the ones that remain.
    #[derive(Default)]
    struct Server {
        nodes: BTreeSet<String>,
        /// Path, data and permissions of each created node.
        made: Vec<(String, Vec<u8>, Vec<i32>)>,
    }

    impl Server {
        fn serve(mut self, mut stream: UnixStream) -> Server {
            loop {
                let mut length = [0; 4];
                stream.read_exact(&mut length).unwrap();
                let mut payload = vec![0; u32::from_be_bytes(length) as usize];
                stream.read_exact(&mut payload).unwrap();
                let (header, body) = RequestHeader::decode(&payload).unwrap();
                let request = jute::Request::decode(header.op, body).unwrap();
                if request == jute::Request::CloseSession {
                    return self;
                }
                let (err, names) = self.answer(request);
                let mut reply = Vec::new();
                append_payload(&mut reply, |w: &mut Writer<'_>| {
                    ReplyHeader { xid: header.xid, zxid: 1, err }.encode(w);
                    if let Some(names) = &names {
                        Response::Strings(List::new(names)).encode(w);
                    }
                });
                stream.write_all(&reply).unwrap();
            }
        }

        fn answer(&mut self, request: jute::Request<'_>) -> (i32, Option<Vec<Cow<'static, str>>>) {
            match request {
                jute::Request::GetChildren { path, .. } => {
                    let names = self.nodes.iter().filter_map(|node| node.strip_prefix(&format!("{path}/")));
                    let names = names.filter(|name| !name.contains('/')).map(|name| Cow::Owned(name.to_owned()));
                    (0, Some(names.collect()))
                }
                jute::Request::Create(create) => {
                    let path = create.path.unwrap().into_owned();
                    let perms = create.acl.unwrap().iter().map(|item| item.perms).collect();
                    let is_new = self.nodes.insert(path.clone());
                    self.made.push((path, create.data.unwrap().to_vec(), perms));
                    (if is_new { 0 } else { ErrorCode::NodeExists.wire() }, None)
                }
                jute::Request::SetAcl { .. } => (0, None),
                jute::Request::Delete { path, .. }
                    if self.nodes.iter().any(|node| node.starts_with(&format!("{path}/"))) =>
                {
                    (ErrorCode::NotEmpty.wire(), None)
                }
                jute::Request::Delete { path, .. } => {
                    (if self.nodes.remove(&*path) { 0 } else { ErrorCode::NoNode.wire() }, None)
                }
                other => panic!("{other:?}"),
            }
        }
    }

    fn tree() -> Tree {
        let node =
            |name, data| NodeState { name, data: Some(data), czxid: 1, mzxid: 1, pzxid: 1, ..NodeState::default() };
        let mut builder = Builder::default();
        let root = builder.node(0, &node("", &[])).unwrap();
        builder.node(root, &node("secret", &[7; 1000])).unwrap();
        builder.finish(Zxid(1)).unwrap()
    }

    #[test]
    fn snapshot_is_staged_in_unreadable_chunks_and_cleaned_up() {
        let (ours, theirs) = UnixStream::pair().unwrap();
        // An earlier restore was interrupted, and a client has created nodes there.
        let left = ["", "/5", "/5/0000000000", "/a", "/a/b", "/a/b/c"].map(|below| format!("{RESTORE_PATH}{below}"));
        let server = Server { nodes: left.into(), made: Vec::new() };
        let server = std::thread::spawn(move || server.serve(theirs));
        let mut session = OwnSession::over(ours, 7);
        let mut staging = Staging::begin(&mut session).unwrap();
        staging.put(tree(), 300).unwrap();
        staging.give_up().unwrap();
        drop(session);
        let server = server.join().unwrap();
        assert_eq!(server.nodes, [RESTORE_PATH.to_owned()].into());

        let (mut tree, mut whole) = (tree(), Vec::new());
        tree.snapshot_begin();
        while !tree.snapshot_slice(SLICE, &mut whole) {}
        let pieces: Vec<_> =
            server.made.iter().filter(|(path, ..)| path.starts_with(&format!("{RESTORE_PATH}/"))).collect();
        let data: Vec<u8> = pieces.iter().flat_map(|(_, data, _)| data.clone()).collect();
        assert!(data == whole && pieces.iter().all(|(_, data, _)| data.len() <= 300), "{}", pieces.len());
        assert!(server.made.iter().all(|(.., perms)| perms == &[0]), "{:?}", server.made);
    }
}

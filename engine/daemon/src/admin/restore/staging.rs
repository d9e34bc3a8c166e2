//! Stages a snapshot as the data of znodes below [`RESTORE_PATH`], so that it is in every server's log before it
//! replaces the tree. Only the super user can read these znodes, because a snapshot contains protected data.

use crate::internal_session::{InternalSession, InternalSessionError};
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::jute::{self, AclItem, AclList, Create, OpCode};
use ringkeeper_core::tree::{RESTORE_PATH, Tree};
use std::borrow::Cow;

/// The next chunk waits until at most this many are in flight, so that clients' writes can use the log, too.
const MAX_IN_FLIGHT: usize = 4;
/// Number of nodes in a slice of the snapshot.
const SLICE_NODES: usize = 1024;
/// Matches every version of a znode.
const ANY_VERSION: i32 = -1;

const DENY_ALL: AclList<'static> =
    AclList::new(&[AclItem { perms: 0, scheme: Some(Cow::Borrowed("world")), id: Some(Cow::Borrowed("anyone")) }]);

/// Result of [`Staging::commit`].
pub(super) struct Committed {
    /// The transaction that replaced the tree.
    pub(super) zxid: i64,
    pub(super) digest: String,
    pub(super) sessions_closed: Option<u64>,
    pub(super) sessions_restored: Option<u64>,
}

/// A snapshot that is being written into the tree.
pub(super) struct Staging<'a> {
    session: &'a mut InternalSession,
    /// The node whose children are the chunks.
    pub(super) path: String,
    /// Number of chunks sent so far, and so the index of the next one.
    chunk_count: usize,
    /// Number of creates whose replies have not been read yet.
    in_flight: usize,
}

impl<'a> Staging<'a> {
    /// Removes the chunks of all other restores, including one in progress on another server, and creates the node for
    /// the chunks.
    pub(super) fn clear_and_begin(session: &'a mut InternalSession) -> Result<Staging<'a>, InternalSessionError> {
        deny_clients(session, RESTORE_PATH)?;
        for name in session.children(RESTORE_PATH)? {
            remove_subtree(session, &format!("{RESTORE_PATH}/{name}"))?;
        }
        let path = format!("{RESTORE_PATH}/{:016x}", session.id);
        let mut staging = Staging { session, path: path.clone(), chunk_count: 0, in_flight: 0 };
        for path in [RESTORE_PATH, &path] {
            match staging.send_create(path, &[]).and_then(|()| staging.await_replies(0)) {
                Err(InternalSessionError::Rejected { code: Some(ErrorCode::NodeExists), .. })
                    if path == RESTORE_PATH => {}
                other => other?,
            }
        }
        Ok(staging)
    }

    /// Writes a whole tree, in chunks of this size.
    pub(super) fn upload(&mut self, mut tree: Tree, chunk_bytes: usize) -> Result<(), InternalSessionError> {
        // The ensemble keeps its own admission records, and may not be finalized for the format that has them.
        tree.forget_admissions();
        let mut bytes = Vec::new();
        tree.snapshot_begin();
        loop {
            let is_last = tree.snapshot_slice(SLICE_NODES, &mut bytes);
            while bytes.len() >= chunk_bytes || is_last && !bytes.is_empty() {
                let rest = bytes.split_off(chunk_bytes.min(bytes.len()));
                let path = format!("{}/{:010}", self.path, self.chunk_count);
                self.chunk_count += 1;
                self.send_create(&path, &bytes)?;
                self.await_replies(MAX_IN_FLIGHT)?;
                bytes = rest;
            }
            if is_last {
                return self.await_replies(0);
            }
        }
    }

    /// Replaces the tree with the snapshot.
    pub(super) fn commit(&mut self) -> Result<Committed, InternalSessionError> {
        let reply = self.session.restore(&self.path)?;
        let summary = jute::Reader::new(&reply.body).required_string().map_err(std::io::Error::other)?;
        // The summary is `<digest> <closed> <restored>`. The tree is already replaced, so a missing count is no error.
        let (digest, counts) = summary.split_once(' ').unwrap_or((&summary, ""));
        let count = |index| counts.split(' ').nth(index)?.parse::<u64>().ok();
        Ok(Committed {
            zxid: reply.zxid,
            digest: digest.to_owned(),
            sessions_closed: count(0),
            sessions_restored: count(1),
        })
    }

    /// Removes the chunks from the tree. If that fails, the next restore removes them.
    pub(super) fn abort(mut self) -> Result<(), InternalSessionError> {
        // Replies arrive in order, so those that a failed upload has left unread precede those of the deletes.
        while self.in_flight > 0 {
            if let Err(lost @ InternalSessionError::Lost(_)) = self.await_replies(0) {
                return Err(lost);
            }
        }
        remove_subtree(self.session, &self.path)
    }

    fn send_create(&mut self, path: &str, data: &[u8]) -> Result<(), InternalSessionError> {
        let (path, acl) = (Some(Cow::Borrowed(path)), Some(DENY_ALL));
        let create = Create { op: OpCode::Create, path, data: Some(data), acl, flags: 0, ttl: None };
        self.session.send(&jute::Request::Create(create))?;
        self.in_flight += 1;
        Ok(())
    }

    /// Waits until at most `max_in_flight` requests are unanswered.
    fn await_replies(&mut self, max_in_flight: usize) -> Result<(), InternalSessionError> {
        while self.in_flight > max_in_flight {
            self.in_flight -= 1;
            self.session.reply(|| format!("uploading the snapshot to {}", self.path))?;
        }
        Ok(())
    }
}

/// Removes a node and everything below it, if they exist.
fn remove_subtree(session: &mut InternalSession, path: &str) -> Result<(), InternalSessionError> {
    let mut remaining = vec![path.to_owned()];
    while let Some(path) = remaining.last().cloned() {
        session.send(&jute::Request::Delete { path: Cow::Borrowed(&path), version: ANY_VERSION })?;
        match session.reply(|| format!("removing {path}")) {
            Err(InternalSessionError::Rejected { code: Some(ErrorCode::NotEmpty), .. }) => {
                deny_clients(session, &path)?;
                remaining.extend(session.children(&path)?.into_iter().map(|name| format!("{path}/{name}")));
            }
            Ok(_) | Err(InternalSessionError::Rejected { code: Some(ErrorCode::NoNode), .. }) => {
                remaining.pop();
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Keeps clients from creating nodes below this one.
fn deny_clients(session: &mut InternalSession, path: &str) -> Result<(), InternalSessionError> {
    session.send(&jute::Request::SetAcl { path: Cow::Borrowed(path), acl: Some(DENY_ALL), version: ANY_VERSION })?;
    match session.reply(|| format!("setting the ACL of {path} to deny client access")) {
        Err(InternalSessionError::Rejected { code: Some(ErrorCode::NoNode), .. }) => Ok(()),
        other => other.map(drop),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::ids::Zxid;
    use ringkeeper_core::jute::{List, ReplyHeader, RequestHeader, Response, Writer, append_payload};
    use ringkeeper_core::tree::{Builder, NodeState};
    use std::collections::BTreeSet;
    use std::io::{Read, Write as _};
    use std::os::unix::net::UnixStream;

    /// Stand-in for a server. It records every node that is created, and the ones that remain.
    #[derive(Default)]
    struct Server {
        nodes: BTreeSet<String>,
        /// Path, data and permissions of each created node.
        created: Vec<(String, Vec<u8>, Vec<i32>)>,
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
                let (err, names) = self.handle(request);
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

        fn handle(&mut self, request: jute::Request<'_>) -> (i32, Option<Vec<Cow<'static, str>>>) {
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
                    self.created.push((path, create.data.unwrap().to_vec(), perms));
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
    fn abort_removes_chunks_whose_replies_are_unread() {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let server = std::thread::spawn(move || Server::default().serve(theirs));
        let mut session = InternalSession::over(ours, 7);
        let mut staging = Staging::clear_and_begin(&mut session).unwrap();
        // The server rejects the duplicate.
        for name in ["a", "a", "b"] {
            staging.send_create(&format!("{}/{name}", staging.path), &[]).unwrap();
        }
        staging.abort().unwrap();
        drop(session);
        assert_eq!(server.join().unwrap().nodes, [RESTORE_PATH.to_owned()].into());
    }

    #[test]
    fn snapshot_is_staged_in_unreadable_chunks_and_cleaned_up() {
        let (ours, theirs) = UnixStream::pair().unwrap();
        // An earlier restore was interrupted, and a client has created nodes there.
        let remaining =
            ["", "/5", "/5/0000000000", "/a", "/a/b", "/a/b/c"].map(|below| format!("{RESTORE_PATH}{below}"));
        let server = Server { nodes: remaining.into(), created: Vec::new() };
        let server = std::thread::spawn(move || server.serve(theirs));
        let mut session = InternalSession::over(ours, 7);
        let mut staging = Staging::clear_and_begin(&mut session).unwrap();
        staging.upload(tree(), 300).unwrap();
        staging.abort().unwrap();
        drop(session);
        let server = server.join().unwrap();
        assert_eq!(server.nodes, [RESTORE_PATH.to_owned()].into());

        let (mut tree, mut whole) = (tree(), Vec::new());
        tree.snapshot_begin();
        while !tree.snapshot_slice(SLICE_NODES, &mut whole) {}
        let chunks: Vec<_> =
            server.created.iter().filter(|(path, ..)| path.starts_with(&format!("{RESTORE_PATH}/"))).collect();
        let data: Vec<u8> = chunks.iter().flat_map(|(_, data, _)| data.clone()).collect();
        assert!(data == whole && chunks.iter().all(|(_, data, _)| data.len() <= 300), "{}", chunks.len());
        assert!(server.created.iter().all(|(.., perms)| perms == &[0]), "{:?}", server.created);
    }
}

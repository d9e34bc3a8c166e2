//! Users of the server's own pages: they read with a client's rights, but have no connection and no session. For a
//! change, the server makes a connection that acts for them.

use super::Frontend;
use super::reads::Reader;
use crate::acl::Id;
use crate::error_code::ErrorCode;
use crate::ids::{ConnId, SessionId, Stat};
use crate::jute::{self, AclItem, ReadError, ReplyFrame};
use crate::tree::{Node, Tree, View};
use core::net::SocketAddr;

/// A node as one user may see it.
pub struct VisibleNode<'t> {
    pub data: Option<&'t [u8]>,
    pub stat: Stat,
    /// Entries of its ACL; without password hashes for users who may not change it.
    pub acl: Vec<AclItem<'t>>,
    pub node: Node<'t>,
}

impl Frontend {
    /// Returns a node as a client with these identities may read it.
    ///
    /// # Errors
    /// Those that the client would get.
    pub fn visible<'t>(&'t self, tree: &'t Tree, path: &str, who: &[Id]) -> Result<VisibleNode<'t>, ErrorCode> {
        let required = &self.config.required_schemes;
        let has_passed = |scheme: &String| who.iter().any(|held| **scheme == *held.scheme);
        if !required.is_empty() && !self.config.only_report && !required.iter().any(has_passed) {
            return Err(ErrorCode::SessionClosedRequireSaslAuth);
        }
        let view = View::current(tree);
        let reader = Reader::without_connection(who, view);
        let node = view.node(self.readable(&reader, path)?.id());
        let (data, stat) = (self.shown_data(path, &node), self.shown_stat(path, &node));
        let acl = self.shown_acl(&reader, node.acl());
        Ok(VisibleNode { data, stat, acl, node: tree.get(path).ok_or(ErrorCode::NoNode)? })
    }

    /// Returns the sessions that watch this path at this frontend, by any kind of watch that is set on it.
    pub fn watchers(&self, path: &str) -> Vec<SessionId> {
        let session = |slot: u32| self.conns[slot as usize].conn.as_ref().map(|conn| conn.session);
        self.watches.watchers(path).filter_map(session).collect()
    }

    /// Lets a connection of the server's own act for a user from now on: with the user's address and identities,
    /// and a client's rights alone.
    pub(super) fn act_for(&mut self, id: ConnId, xid: i32, body: &[u8]) {
        let Ok((peer, who)) = read_user(body) else { return self.close(id) };
        if let Some(conn) = self.conn(id) {
            (conn.peer, conn.auth, conn.own) = (peer, who.into(), false);
        }
        self.ready(id, false, |out| ReplyFrame::bare(out, xid, 0, ErrorCode::Ok));
    }
}

fn read_user(body: &[u8]) -> Result<(SocketAddr, Vec<Id>), ReadError> {
    let mut body = jute::Reader::new(body);
    let peer = body.required_string()?.parse().map_err(|_| ReadError::Null)?;
    let count = body.count(8)?.unwrap_or(0);
    let mut id = || Ok(Id::new(&body.required_string()?, &body.required_string()?));
    Ok((peer, (0..count).map(|_| id()).collect::<Result<_, ReadError>>()?))
}

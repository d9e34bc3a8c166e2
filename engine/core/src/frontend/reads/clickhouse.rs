//! The znodes under `/keeper`, from which ClickHouse learns what the server can do. They are not in the tree.
//!
//! Every client can read them by name, but only those of the dialect can list them.

use super::Frontend;
use super::dialect::Dialect;
use super::reads::Reader;
use crate::ids::{ConnId, Stat};
use crate::jute::clickhouse::{
    API_VERSION, AVAILABILITY_ZONE, FEATURE_FLAGS, ListChildren, MAX_REQUEST_SIZE, MEMBERS, ROOT, SERVED,
};
use crate::jute::{ReplyFrame, Request};
use crate::membership::Membership;
use crate::tree::{CONFIG_PATH, View};

/// Version of the dialect that ClickHouse Keeper states.
const VERSION: &str = "2";
/// Value of [`ListChildren::filter`] that selects ephemeral znodes.
const ONLY_EPHEMERAL: u8 = 2;

/// A znode that the server makes up.
struct KeeperNode {
    path: &'static str,
    data: Vec<u8>,
    children: Vec<KeeperNode>,
}

impl KeeperNode {
    fn name(&self) -> &'static str {
        self.path.rsplit('/').next().unwrap_or_default()
    }

    fn stat(&self) -> Stat {
        Stat { data_length: self.data.len() as i32, num_children: self.children.len() as i32, ..Stat::default() }
    }

    fn write_listing(&self, list: &ListChildren<'_>, reply: &mut ReplyFrame<'_>) {
        let children = if list.filter == ONLY_EPHEMERAL { &[] } else { &self.children[..] };
        reply.strings(children.iter().map(KeeperNode::name));
        reply.stat(&self.stat());
        if let Some(wanted) = list.with {
            reply.vector(children.iter().filter(|_| wanted.stats).map(KeeperNode::stat));
            reply.vector(children.iter().filter(|_| wanted.data).map(|child| Some(&child.data[..])));
        }
    }
}

/// Returns true for `/keeper` and the paths below it.
pub(super) fn is_keeper_path(path: &str) -> bool {
    path.strip_prefix(ROOT).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Converts the text of `/zookeeper/config` to Keeper's form.
pub(super) fn keeper_members(text: &str) -> String {
    Membership::read(text).map(|(members, _)| members.clickhouse_text()).unwrap_or_default()
}

impl Frontend {
    /// Answers a read of one of the znodes. Returns false, and writes nothing, for all other requests.
    #[inline]
    pub(super) fn answer_keeper_node(
        &mut self,
        reader: &Reader<'_>,
        request: &Request<'_>,
        reply: &mut ReplyFrame<'_>,
    ) -> bool {
        let path = match request {
            Request::GetData { path, .. } | Request::Exists { path, .. } => path,
            _ if reader.dialect != Dialect::Keeper => return false,
            Request::GetChildren { path, .. }
            | Request::GetChildren2 { path, .. }
            | Request::ListChildren(ListChildren { path, .. })
            | Request::ListRecursive { path, .. } => path,
            _ => return false,
        };
        if !is_keeper_path(path) {
            return false;
        }
        let Some(node) = self.keeper_node(reader, path) else { return false };
        write_answer(&node, request, reply);
        self.detect_dialect(reader.conn, request);
        true
    }

    /// Switches a connection to Keeper's dialect if the request is one with which ClickHouse asks for the extensions. ClickHouse
    /// sets no watch with it, so other clients use the watch flag to read the extensions and keep ZooKeeper's error codes.
    pub(super) fn detect_dialect(&mut self, id: ConnId, request: &Request<'_>) {
        if let Request::GetData { path, watch: false } = request
            && [FEATURE_FLAGS, API_VERSION].contains(&&**path)
            && self.config.keeper.is_some()
            && let Some(conn) = self.conn(id)
        {
            conn.has_just_read_flags = true;
            if conn.dialect == Dialect::ZooKeeper {
                conn.dialect = Dialect::Keeper;
            }
        }
    }

    fn keeper_node(&self, reader: &Reader<'_>, path: &str) -> Option<KeeperNode> {
        let leaf = |path: &'static str| {
            Some(KeeperNode { path, data: self.keeper_data(path, &reader.view)?, children: Vec::new() })
        };
        if path != ROOT {
            return SERVED.into_iter().find(|served| *served == path).and_then(leaf);
        }
        // An application may have a real znode of that name.
        let is_shown = reader.dialect == Dialect::Keeper && reader.view.get(ROOT).is_none();
        is_shown.then(|| KeeperNode {
            path: ROOT,
            data: Vec::new(),
            children: SERVED.into_iter().filter_map(leaf).collect(),
        })
    }

    fn keeper_data(&self, path: &str, view: &View<'_>) -> Option<Vec<u8>> {
        let config = self.config.keeper.as_ref()?;
        let text = match path {
            FEATURE_FLAGS => return Some(self.keeper_features().bytes().to_vec()),
            API_VERSION => VERSION.to_owned(),
            MAX_REQUEST_SIZE => self.announced_request_size(config).to_string(),
            AVAILABILITY_ZONE => config.availability_zone.clone()?,
            MEMBERS => {
                let node = view.get(CONFIG_PATH)?;
                let text = String::from_utf8_lossy(self.shown_data(CONFIG_PATH, &node)?);
                if self.config.keeper_compatibility {
                    keeper_members(&text)
                } else {
                    text.lines().filter(|line| line.starts_with("server.")).collect::<Vec<_>>().join("\n")
                }
            }
            _ => return None,
        };
        Some(text.into_bytes())
    }
}

fn write_answer(node: &KeeperNode, request: &Request<'_>, reply: &mut ReplyFrame<'_>) {
    let names = node.children.iter().map(KeeperNode::name);
    match request {
        Request::GetData { .. } => reply.data(Some(&node.data), &node.stat()),
        Request::GetChildren { .. } => reply.strings(names),
        Request::GetChildren2 { .. } => {
            reply.strings(names);
            reply.stat(&node.stat());
        }
        Request::ListChildren(list) => node.write_listing(list, reply),
        Request::ListRecursive { limit, .. } => {
            reply.strings(node.children.iter().map(|child| child.path).take(*limit as usize));
        }
        _ => reply.stat(&node.stat()),
    }
}

//! The reads of ClickHouse Keeper's dialect: its checks, and the znodes under `/keeper`, from which ClickHouse learns
//! what the server can do.
//!
//! Those znodes are not in the tree. Every client can read them by name, but only those of the dialect can list them.

use super::reader::Reader;
use crate::error_code::ErrorCode;
use crate::frame::MAX_LEN;
use crate::frontend::config::{ClickHouseConfig, FrontendConfig};
use crate::frontend::protocol::{Dialect, asks_for_extensions, clickhouse_members, is_clickhouse_path};
use crate::ids::Stat;
use crate::jute::clickhouse::{
    API_VERSION, AVAILABILITY_ZONE, CheckStat, FEATURE_FLAGS, Feature, Features, ListChildren, MAX_REQUEST_SIZE,
    MEMBERS, ROOT, SERVED,
};
use crate::jute::{PREFIX_LEN, ReplyFrame, Request};
use crate::tree::CONFIG_PATH;

/// Largest request size that is announced. The transaction of a multi is up to 3.6 times as long as its request: a
/// check takes 18 bytes there, and 64 in the transaction.
const ANNOUNCED_MAX: usize = MAX_LEN / 4;
/// Version of the dialect that ClickHouse Keeper states.
const VERSION: &str = "2";
/// Value of [`ListChildren::filter`] that selects ephemeral znodes.
const ONLY_EPHEMERAL: u8 = 2;

/// A znode that is not in the tree.
pub(super) struct VirtualNode {
    path: &'static str,
    data: Vec<u8>,
    children: Vec<VirtualNode>,
}

impl VirtualNode {
    fn name(&self) -> &'static str {
        self.path.rsplit('/').next().unwrap_or_default()
    }

    fn stat(&self) -> Stat {
        Stat { data_length: self.data.len() as i32, num_children: self.children.len() as i32, ..Stat::default() }
    }

    fn write_listing(&self, list: &ListChildren<'_>, reply: &mut ReplyFrame<'_>) {
        let children = if list.filter == ONLY_EPHEMERAL { &[] } else { &self.children[..] };
        reply.strings(children.iter().map(VirtualNode::name));
        reply.stat(&self.stat());
        if let Some(wanted) = list.with {
            reply.vector(children.iter().filter(|_| wanted.stats).map(VirtualNode::stat));
            reply.vector(children.iter().filter(|_| wanted.data).map(|child| Some(&child.data[..])));
        }
    }
}

/// Returns the extensions that clients may use.
pub fn clickhouse_features(config: &FrontendConfig) -> Features {
    let Some(config) = &config.clickhouse else { return Features::default() };
    Feature::ALL.into_iter().filter(|feature| *feature != Feature::CreateTtl || config.extended_types).collect()
}

impl Reader<'_> {
    pub(super) fn check_not_exists(&self, path: &str, version: i32) -> Result<(), ErrorCode> {
        match self.viewer.readable(path) {
            Err(ErrorCode::NoNode) => Ok(()),
            Ok(node) if version != -1 && version != self.viewer.shown_stat(path, &node).version => Ok(()),
            Ok(_) => Err(ErrorCode::NodeExists),
            Err(error) => Err(error),
        }
    }

    pub(super) fn check_stat(&self, check: &CheckStat<'_>) -> Result<(), ErrorCode> {
        let node = self.viewer.readable(&check.path)?;
        if check.holds_for(&self.viewer.shown_stat(&check.path, &node)) { Ok(()) } else { Err(ErrorCode::BadVersion) }
    }

    /// Answers a read of a znode under `/keeper`. Returns false, and writes nothing, for all other requests.
    #[inline]
    pub(super) fn answer_virtual_node(&mut self, request: &Request<'_>, reply: &mut ReplyFrame<'_>) -> bool {
        let Some(node) = self.virtual_node_of(request) else { return false };
        write_answer(&node, request, reply);
        self.effects.switches_dialect |= asks_for_extensions(request);
        true
    }

    #[inline]
    pub(super) fn virtual_node_of(&self, request: &Request<'_>) -> Option<VirtualNode> {
        let path = match request {
            Request::GetData { path, .. } | Request::Exists { path, .. } => path,
            _ if self.requester.dialect != Dialect::ClickHouse => return None,
            Request::GetChildren { path, .. }
            | Request::GetChildren2 { path, .. }
            | Request::ListChildren(ListChildren { path, .. })
            | Request::ListRecursive { path, .. } => path,
            _ => return None,
        };
        if is_clickhouse_path(path) { self.virtual_node(path) } else { None }
    }

    fn virtual_node(&self, path: &str) -> Option<VirtualNode> {
        let leaf =
            |path: &'static str| Some(VirtualNode { path, data: self.virtual_data(path)?, children: Vec::new() });
        if path != ROOT {
            return SERVED.into_iter().find(|served| *served == path).and_then(leaf);
        }
        // An application may have a real znode of that name.
        let is_shown = self.requester.dialect == Dialect::ClickHouse && self.viewer.view.get(ROOT).is_none();
        let children = || SERVED.into_iter().filter_map(leaf).collect();
        is_shown.then(|| VirtualNode { path: ROOT, data: Vec::new(), children: children() })
    }

    fn virtual_data(&self, path: &str) -> Option<Vec<u8>> {
        let config = self.viewer.config;
        let clickhouse = config.clickhouse.as_ref()?;
        let text = match path {
            FEATURE_FLAGS => {
                return Some(clickhouse_features(config).bytes().into());
            }
            API_VERSION => VERSION.to_owned(),
            MAX_REQUEST_SIZE => self.announced_request_size(clickhouse).to_string(),
            AVAILABILITY_ZONE => clickhouse.availability_zone.clone()?,
            MEMBERS => {
                let node = self.viewer.view.get(CONFIG_PATH)?;
                let text = String::from_utf8_lossy(self.viewer.shown_data(CONFIG_PATH, &node)?);
                if config.clickhouse_compatibility {
                    clickhouse_members(&text)
                } else {
                    text.lines().filter(|line| line.starts_with("server.")).collect::<Vec<_>>().join("\n")
                }
            }
            _ => return None,
        };
        Some(text.into_bytes())
    }

    /// Returns the request size to announce: no limit of the server rejects a request for being that long.
    fn announced_request_size(&self, config: &ClickHouseConfig) -> usize {
        let limits = &self.viewer.config.limits;
        let memory = self.shared.memory.usual_input().saturating_sub(PREFIX_LEN);
        (config.max_request as usize).min(ANNOUNCED_MAX).min(memory).min(limits.large_request.max(limits.large_bytes))
    }
}

fn write_answer(node: &VirtualNode, request: &Request<'_>, reply: &mut ReplyFrame<'_>) {
    let names = node.children.iter().map(VirtualNode::name);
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

//! Commands on quotas, which are nodes below `/zookeeper/quota`.
//!
//! Source: `SetQuotaCommand`, `ListQuotaCommand`, `DelQuotaCommand`.

use crate::execute::Sink;
use crate::failure::{Failure, status};
use crate::table::Limit;
use crate::text::Output;
use ringkeeper_client::{Acl, Client, CreateMode, Error, code, path};
use std::collections::BTreeMap;
use std::fmt;

pub(crate) fn list(client: &Client, path: &str, emit: Sink<'_>) -> Result<(), Failure> {
    path::validate(path).map_err(Error::from)?;
    let node = node(path);
    emit(Output::Notice(format!("absolute path is {}", path::child(&node, LIMITS))))?;
    let limits = read(client, &path::child(&node, LIMITS)).map_err(|error| none(path, error))?;
    let used = read(client, &path::child(&node, STATS)).map_err(|error| none(path, error))?;
    emit(Output::Quota { path: path.to_owned(), limits, used })
}

pub(crate) fn set(client: &Client, path: &str, limit: Limit, value: i64, emit: Sink<'_>) -> Result<(), Failure> {
    let refuse = |words: String| Failure::new(status::FAILED, words, None);
    if path == ROOT || path.starts_with(&format!("{ROOT}/")) {
        return Err(refuse(format!("cannot set a quota under the path: {ROOT}")));
    }
    if client.exists(path, false)?.is_none() {
        return Err(Failure { status: status::NO_NODE, ..refuse(format!("{path} does not exist.")) });
    }
    if let Some(other) = below(client, path)? {
        return Err(refuse(format!("{path} has a child {other} which has a quota")));
    }
    if let Some(other) = above(client, path)? {
        return Err(refuse(format!("{path} has a parent {other} which has a quota")));
    }
    let node = make(client, path)?;
    let (limits_at, stats_at) = (path::child(&node, LIMITS), path::child(&node, STATS));
    let present = client.exists(&limits_at, false)?.is_some();
    let mut limits = if present { read(client, &limits_at)? } else { Quota::unlimited() };
    limits.set(limit, value);
    let text = limits.to_string();
    if present {
        client.set_data(&limits_at, text.as_bytes(), -1)?;
    } else {
        client.create(&limits_at, Some(text.as_bytes()), &[Acl::open()], CreateMode::Persistent)?;
        client.create(
            &stats_at,
            Some(Quota::new(0, 0).to_string().as_bytes()),
            &[Acl::open()],
            CreateMode::Persistent,
        )?;
    }
    let used = read(client, &stats_at)?;
    limits.exceeded(&used).into_iter().try_for_each(|what| emit(Output::QuotaExceeded { what, used: used.clone() }))
}

/// Removes one limit, or the whole quota.
pub(crate) fn delete(client: &Client, path: &str, limit: Option<Limit>, emit: Sink<'_>) -> Result<(), Failure> {
    path::validate(path).map_err(Error::from)?;
    let node = node(path);
    let limits_at = path::child(&node, LIMITS);
    if client.exists(&limits_at, false)?.is_none() {
        return emit(Output::NoQuota { path: path.to_owned() });
    }
    if let Some(limit) = limit {
        let mut limits = read(client, &limits_at)?;
        limits.set(limit, -1);
        client.set_data(&limits_at, limits.to_string().as_bytes(), -1)?;
        return Ok(());
    }
    for name in [LIMITS, STATS] {
        client.delete(&path::child(&node, name), -1).or_else(gone)?;
    }
    trim(client, &node)
}

/// Deletes the parent nodes of a removed quota that have no other children.
fn trim(client: &Client, mut node: &str) -> Result<(), Failure> {
    while node != ROOT && client.children(node, false)?.0.is_empty() {
        client.delete(node, -1).or_else(gone)?;
        node = node.rsplit_once('/').map_or(ROOT, |(parent, _)| parent);
    }
    Ok(())
}

/// Creates the nodes that lead to a quota; returns the last one.
fn make(client: &Client, path: &str) -> Result<String, Failure> {
    let mut nodes = vec!["/zookeeper".to_owned(), ROOT.to_owned()];
    for part in path.split('/').filter(|part| !part.is_empty()) {
        nodes.push(path::child(&nodes[nodes.len() - 1], part));
    }
    for node in nodes {
        match client.create(&node, None, &[Acl::open()], CreateMode::Persistent) {
            Err(Error::Refused { code: code::NODE_EXISTS, .. }) => {}
            other => drop(other?),
        }
    }
    Ok(node(path))
}

/// Returns an ancestor of this node that has a quota.
fn above(client: &Client, path: &str) -> Result<Option<String>, Failure> {
    let slashes = path.char_indices().skip(1).filter(|(_, letter)| *letter == '/');
    for (at, _) in slashes {
        let ancestor = &path[..at];
        if client.exists(&path::child(&node(ancestor), LIMITS), false)?.is_some() {
            return Ok(Some(ancestor.to_owned()));
        }
    }
    Ok(None)
}

/// Returns a node below this one that has a quota.
fn below(client: &Client, path: &str) -> Result<Option<String>, Failure> {
    let node = node(path);
    let own = path::child(&node, LIMITS);
    let found = match client.subtree(&node) {
        Err(Error::Refused { code: code::NO_NODE, .. }) => return Ok(None),
        other => other?,
    };
    let other = found.iter().find(|at| **at != own && at.ends_with(&format!("/{LIMITS}")));
    Ok(other.map(|at| at[ROOT.len()..].trim_end_matches(LIMITS).trim_end_matches('/').to_owned()))
}

fn read(client: &Client, node: &str) -> Result<Quota, Error> {
    let (data, _) = client.get_data(node, false)?;
    Ok(Quota::parse(&String::from_utf8_lossy(&data.unwrap_or_default())))
}

fn none(path: &str, error: Error) -> Failure {
    match error {
        Error::Refused { code: code::NO_NODE, .. } => Failure {
            message: format!("quota for {path} does not exist."),
            hint: Some("`setquota -n 1000 path` creates one".to_owned()),
            ..Failure::from(error)
        },
        other => other.into(),
    }
}

fn gone(error: Error) -> Result<(), Error> {
    match error {
        Error::Refused { code: code::NO_NODE, .. } => Ok(()),
        other => Err(other),
    }
}

// Format of quotas in the nodes below `/zookeeper/quota`.
//
// Source: `StatsTrack`, `Quotas`.

/// Root of the quotas: it has a node for each node with a quota.
pub const ROOT: &str = "/zookeeper/quota";
pub const LIMITS: &str = "zookeeper_limits";
pub const STATS: &str = "zookeeper_stats";

/// Returns the node of a path's quota.
pub fn node(path: &str) -> String {
    if path == "/" { ROOT.to_owned() } else { format!("{ROOT}{path}") }
}

/// Limits, or the present use, by their names in the node. -1 means no limit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Quota(BTreeMap<String, i64>);

const fn name(limit: Limit) -> &'static str {
    match limit {
        Limit::Count => "count",
        Limit::Bytes => "bytes",
        Limit::CountHard => "countHardLimit",
        Limit::BytesHard => "byteHardLimit",
    }
}

impl Quota {
    /// Creates a use, or limits of the old kinds.
    pub fn new(count: i64, bytes: i64) -> Quota {
        Quota(BTreeMap::from([("count".to_owned(), count), ("bytes".to_owned(), bytes)]))
    }

    pub fn unlimited() -> Quota {
        let kinds = [Limit::Count, Limit::Bytes, Limit::CountHard, Limit::BytesHard];
        Quota(BTreeMap::from(kinds.map(|limit| (name(limit).to_owned(), -1))))
    }

    /// Parses a node's data. Unknown parts are ignored: other tools write here, too.
    pub fn parse(text: &str) -> Quota {
        let mut quota = Quota::new(-1, -1);
        let fields = text.split([',', ';']).filter_map(|part| part.trim_end_matches('=').split_once('='));
        quota.0.extend(fields.map(|(key, value)| (key.to_owned(), value.parse().unwrap_or(-1))));
        quota
    }

    pub fn get(&self, limit: Limit) -> i64 {
        self.0.get(name(limit)).copied().unwrap_or(-1)
    }

    pub fn set(&mut self, limit: Limit, value: i64) {
        self.0.insert(name(limit).to_owned(), value);
    }

    /// Returns the kinds of limit that `used` exceeds already.
    pub fn exceeded(&self, used: &Quota) -> Vec<&'static str> {
        let over = |soft, hard| [soft, hard].iter().any(|limit| (0..used.get(soft)).contains(&self.get(*limit)));
        let kinds = [(Limit::Count, Limit::CountHard), (Limit::Bytes, Limit::BytesHard)];
        kinds.into_iter().filter(|(soft, hard)| over(*soft, *hard)).map(|(soft, _)| name(soft)).collect()
    }
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "count={},bytes={}", self.get(Limit::Count), self.get(Limit::Bytes))?;
        let mut more = self.0.iter().filter(|(key, _)| !matches!(key.as_str(), "count" | "bytes")).peekable();
        // The second '=' hides the newer limits from the readers of older servers.
        if more.peek().is_some() {
            f.write_str("=")?;
        }
        more.try_for_each(|(key, value)| write!(f, ";{key}={value}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_are_written_and_read_back() {
        let mut quota = Quota::unlimited();
        quota.set(Limit::Count, 5);
        let text = "count=5,bytes=-1=;byteHardLimit=-1;countHardLimit=-1";
        assert_eq!(quota.to_string(), text);
        assert_eq!(Quota::parse(text), quota);
        assert_eq!(Quota::parse("count=6,bytes=16").to_string(), "count=6,bytes=16");
        assert_eq!(Quota::parse("").to_string(), "count=-1,bytes=-1");
        assert_eq!(Quota::parse("nonsense,count=x;bytes=3").to_string(), "count=-1,bytes=3");
    }

    #[test]
    fn limits_below_the_usage_are_reported_as_exceeded() {
        let mut quota = Quota::unlimited();
        let used = Quota::new(6, 16);
        assert!(quota.exceeded(&used).is_empty());
        quota.set(Limit::CountHard, 5);
        assert_eq!(quota.exceeded(&used), ["count"]);
        quota.set(Limit::Bytes, 15);
        assert_eq!(quota.exceeded(&used), ["count", "bytes"]);
        quota.set(Limit::Bytes, 16);
        assert_eq!(quota.exceeded(&used), ["count"]);
    }
}

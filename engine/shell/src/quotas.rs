//! Commands on quotas, which are nodes below `/zookeeper/quota`.
//!
//! Source: `SetQuotaCommand`, `ListQuotaCommand`, `DelQuotaCommand`.

use crate::command::{ANY_VERSION, Limit};
use crate::execute::Sink;
use crate::failure::Failure;
use crate::output::Output;
use crate::quota_format::{LIMITS_NODE, QUOTA_ROOT, Quota, STATS_NODE, UNLIMITED, quota_path};
use crate::status;
use ringkeeper_client::{Acl, Client, CreateMode, Error, code, path};

pub(crate) fn list(client: &Client, path: &str, emit: Sink<'_>) -> Result<(), Failure> {
    path::validate(path).map_err(Error::from)?;
    let node = quota_path(path);
    emit(Output::Notice(format!("absolute path is {}", path::child(&node, LIMITS_NODE))))?;
    let limits =
        read_quota(client, &path::child(&node, LIMITS_NODE)).map_err(|error| missing_quota_error(path, error))?;
    let used = read_quota(client, &path::child(&node, STATS_NODE)).map_err(|error| missing_quota_error(path, error))?;
    emit(Output::Quota { path: path.to_owned(), limits, used })
}

/// Sets one limit, and creates the quota if there is none. Fails if a descendant, or an ancestor other than `/`, has a
/// quota.
pub(crate) fn set(client: &Client, path: &str, limit: Limit, value: i64, emit: Sink<'_>) -> Result<(), Failure> {
    let failure = |message: String| Failure::new(status::FAILED, message, None);
    if path == QUOTA_ROOT || path.starts_with(&format!("{QUOTA_ROOT}/")) {
        return Err(failure(format!("cannot set a quota under the path: {QUOTA_ROOT}")));
    }
    if client.exists(path, false)?.is_none() {
        return Err(Failure { status: status::NO_NODE, ..failure(format!("{path} does not exist.")) });
    }
    if let Some(other) = find_descendant_quota(client, path)? {
        return Err(failure(format!("{path} has a child {other} which has a quota")));
    }
    if let Some(other) = find_ancestor_quota(client, path)? {
        return Err(failure(format!("{path} has a parent {other} which has a quota")));
    }
    let node = create_quota_path(client, path)?;
    let (limits_path, stats_path) = (path::child(&node, LIMITS_NODE), path::child(&node, STATS_NODE));
    let limits = if client.exists(&limits_path, false)?.is_some() {
        update_limit(client, &limits_path, limit, value)?
    } else {
        let mut limits = Quota::unlimited();
        limits.set(limit, value);
        for (node, quota) in [(&limits_path, &limits), (&stats_path, &Quota::new(0, 0))] {
            client.create(node, Some(quota.to_string().as_bytes()), &[Acl::open()], CreateMode::Persistent)?;
        }
        limits
    };
    let used = read_quota(client, &stats_path)?;
    limits
        .exceeded(&used)
        .into_iter()
        .try_for_each(|resource| emit(Output::QuotaExceeded { resource, used: used.clone() }))
}

/// Removes one limit, or the whole quota.
pub(crate) fn delete(client: &Client, path: &str, limit: Option<Limit>, emit: Sink<'_>) -> Result<(), Failure> {
    path::validate(path).map_err(Error::from)?;
    let node = quota_path(path);
    let limits_path = path::child(&node, LIMITS_NODE);
    if client.exists(&limits_path, false)?.is_none() {
        return emit(Output::NoQuota { path: path.to_owned() });
    }
    if let Some(limit) = limit {
        update_limit(client, &limits_path, limit, UNLIMITED)?;
        return Ok(());
    }
    for name in [LIMITS_NODE, STATS_NODE] {
        client.delete(&path::child(&node, name), ANY_VERSION).or_else(ignore_no_node)?;
    }
    prune_empty_branch(client, &node)
}

/// Changes one limit without overwriting a concurrent change of another. Returns all limits.
fn update_limit(client: &Client, limits_path: &str, limit: Limit, value: i64) -> Result<Quota, Error> {
    loop {
        let (data, stat) = client.get_data(limits_path, false)?;
        let mut limits = Quota::parse(&String::from_utf8_lossy(&data.unwrap_or_default()));
        limits.set(limit, value);
        match client.set_data(limits_path, limits.to_string().as_bytes(), stat.version) {
            Err(Error::Refused { code: code::BAD_VERSION, .. }) => {}
            result => return result.map(|_| limits),
        }
    }
}

/// Deletes `node` and then its ancestors below the quota root, up to the first one that has children.
fn prune_empty_branch(client: &Client, mut node: &str) -> Result<(), Failure> {
    while node != QUOTA_ROOT && client.children(node, false)?.0.is_empty() {
        client.delete(node, ANY_VERSION).or_else(ignore_no_node)?;
        node = node.rsplit_once('/').map_or(QUOTA_ROOT, |(parent, _)| parent);
    }
    Ok(())
}

/// Creates the nodes that lead to a quota; returns the last one.
fn create_quota_path(client: &Client, path: &str) -> Result<String, Failure> {
    let mut nodes = vec!["/zookeeper".to_owned(), QUOTA_ROOT.to_owned()];
    for part in path.split('/').filter(|part| !part.is_empty()) {
        nodes.push(path::child(&nodes[nodes.len() - 1], part));
    }
    for node in nodes {
        match client.create(&node, None, &[Acl::open()], CreateMode::Persistent) {
            Ok(_) | Err(Error::Refused { code: code::NODE_EXISTS, .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(quota_path(path))
}

/// Returns an ancestor of this node that has a quota. The root is not checked.
fn find_ancestor_quota(client: &Client, path: &str) -> Result<Option<String>, Failure> {
    let slashes = path.char_indices().skip(1).filter(|(_, letter)| *letter == '/');
    for (at, _) in slashes {
        let ancestor = &path[..at];
        if client.exists(&path::child(&quota_path(ancestor), LIMITS_NODE), false)?.is_some() {
            return Ok(Some(ancestor.to_owned()));
        }
    }
    Ok(None)
}

/// Returns a node below this one that has a quota.
fn find_descendant_quota(client: &Client, path: &str) -> Result<Option<String>, Failure> {
    let node = quota_path(path);
    let limits_path = path::child(&node, LIMITS_NODE);
    let subtree = match client.subtree(&node) {
        Err(Error::Refused { code: code::NO_NODE, .. }) => return Ok(None),
        other => other?,
    };
    let descendant_limits =
        subtree.iter().find(|node| **node != limits_path && node.ends_with(&format!("/{LIMITS_NODE}")));
    Ok(descendant_limits
        .map(|node| node[QUOTA_ROOT.len()..].trim_end_matches(LIMITS_NODE).trim_end_matches('/').to_owned()))
}

fn read_quota(client: &Client, node: &str) -> Result<Quota, Error> {
    let (data, _) = client.get_data(node, false)?;
    Ok(Quota::parse(&String::from_utf8_lossy(&data.unwrap_or_default())))
}

fn missing_quota_error(path: &str, error: Error) -> Failure {
    match error {
        Error::Refused { code: code::NO_NODE, .. } => Failure {
            message: format!("quota for {path} does not exist."),
            hint: Some("`setquota -n 1000 path` creates one".to_owned()),
            ..Failure::from(error)
        },
        other => other.into(),
    }
}

fn ignore_no_node(error: Error) -> Result<(), Error> {
    match error {
        Error::Refused { code: code::NO_NODE, .. } => Ok(()),
        other => Err(other),
    }
}

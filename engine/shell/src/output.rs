//! The results of commands, before they are formatted as text or JSON.

use crate::command::DataFormat;
use crate::quota_format::{Quota, Resource};
use ringkeeper_client::{Acl, Child, Stat};

/// One result of a command. A command may have none or several: `ls -R` has one for each node as it is found.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    Created { path: String },
    Children { path: String, names: Vec<String>, stat: Option<Stat> },
    // Children with their stats and data.
    Listing { path: String, children: Vec<Child> },
    // One path of `ls -R`.
    Node { path: String },
    Data { path: String, data: Option<Vec<u8>>, format: DataFormat, stat: Option<Stat> },
    // Stat of a node, when it was requested.
    Stat { path: String, stat: Stat },
    Acl { path: String, acl: Vec<Acl>, stat: Option<Stat> },
    // The number of descendants.
    Count { path: String, count: i32 },
    Ephemerals { paths: Vec<String> },
    // Quota of a node, and what it has in use.
    Quota { path: String, limits: Quota, used: Quota },
    NoQuota { path: String },
    // After `setquota`, the soft or hard limit on `resource` is below the current usage.
    QuotaExceeded { resource: Resource, used: Quota },
    // The scheme and user of each identity, as the client library returns them.
    Identities { identities: Vec<(String, String)> },
    Synced { path: String },
    // The ensemble's configuration; `committed` if it was just changed.
    Config { text: String, stat: Option<Stat>, committed: bool },
    // The configuration as its version and a connect string.
    Connect { version: String, servers: String },
    // A subtree of `nodes` nodes was deleted. (zkCli.sh prints nothing.)
    Deleted { path: String, nodes: usize },
    // An informational message for standard error. It is dropped with `--json`.
    Notice(String),
    // Text that does not depend on the server: help, history, version.
    Text(String),
}

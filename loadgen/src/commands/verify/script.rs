//! Script of the clients: all kinds of operations on a few nodes, so that they conflict.
//!
//! ```text
//! ROOT/k0 ...      created, set, deleted, read, watched; with and without a version
//! ROOT/e0 ...      the same, as ephemeral nodes: those of a lock
//! ROOT/q/c3-17-N   sequential, some of them ephemeral
//! ROOT/b0/x0 ...   children of a node that is itself created and deleted
//! ```
//!
//! With [`Load::Registers`] each operation uses one node, and each of a few slots replaces its node periodically:
//!
//! ```text
//! ROOT/r2-7        created, set, compared and set, deleted, read after a sync; slot 2, generation 7
//! ```

use super::history::{ANY_VERSION, OpRequest};
use loadgen_driver::engine::{Nanos, SECOND};
use loadgen_driver::random::Random;
use serde::Serialize;
use std::collections::HashMap;

/// A client with more sequential nodes than this deletes its oldest one instead of creating another.
const MAX_SEQUENTIAL_NODES: usize = 5;
/// Number of ephemeral nodes that the clients compete for.
const LOCKS: u64 = 3;
const BRANCHES: u64 = 2;
const LEAVES_PER_BRANCH: u64 = 2;

/// Time for which a register is in use. A checker that searches for an order needs few operations on each node, but a
/// fault should begin and end while a node is in use.
const REGISTER_LIFETIME: Nanos = 5 * SECOND;

/// Operations that clients send.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Load {
    /// All operation types, including watches, multis, and ephemeral and sequential znodes.
    Mixed,
    /// Only single-znode operations, with each znode in use for 5 s: a history that general-purpose linearizability
    /// checkers can check.
    Registers,
}

/// Generator of one client's operations.
#[derive(Debug)]
pub struct Script {
    load: Load,
    root: String,
    keys: u64,
    client: u32,
    /// Counter that makes this client's values unique.
    values_written: u64,
    random: Random,
    /// Version of each node in the client's last successful get or set, not counting multis.
    versions: HashMap<String, i32>,
    /// Sequential nodes that the client has created and not yet deleted, oldest first.
    sequential_nodes: Vec<String>,
}

impl Script {
    /// Makes the script of a client on `keys` keys. A multi needs at least two.
    pub fn new(load: Load, root: &str, keys: u64, client: u32, random: Random) -> Script {
        let (versions, sequential_nodes) = (HashMap::new(), Vec::new());
        Script { load, root: root.to_owned(), keys, client, values_written: 0, random, versions, sequential_nodes }
    }

    /// Returns the creates of the nodes that all scripts need.
    pub fn setup_requests(root: &str) -> Vec<OpRequest> {
        let node = |path: String| OpRequest::create(path.clone(), format!("begin {path}"));
        vec![node(root.to_owned()), node(format!("{root}/q"))]
    }

    fn random_path(&mut self, letter: char, count: u64) -> String {
        format!("{}/{letter}{}", self.root, self.random.below(count))
    }

    /// Returns a unique value, which identifies its writer.
    fn unique_value(&mut self) -> String {
        self.values_written += 1;
        format!("c{}-{}", self.client, self.values_written)
    }

    /// Returns the last version that the client saw, most of the time; otherwise [`ANY_VERSION`].
    fn expected_version(&mut self, path: &str) -> i32 {
        match self.versions.get(path) {
            Some(version) if self.random.below(3) > 0 => *version,
            _ => ANY_VERSION,
        }
    }

    pub fn record_version(&mut self, path: &str, version: i32) {
        self.versions.insert(path.to_owned(), version);
    }

    pub fn record_sequential(&mut self, path: &str) {
        self.sequential_nodes.push(path.to_owned());
    }

    /// Returns the next operations, which are sent together.
    pub fn next(&mut self, now: Nanos) -> Vec<OpRequest> {
        match self.load {
            Load::Mixed => vec![self.draw_mixed_step()],
            Load::Registers => self.draw_register_step(now),
        }
    }

    /// Draws a step of [`Load::Registers`]. The ranges are percentages.
    fn draw_register_step(&mut self, now: Nanos) -> Vec<OpRequest> {
        let slot = self.random.below(self.keys);
        // Slots replace their nodes at staggered times.
        let generation = (now + slot * REGISTER_LIFETIME / self.keys) / REGISTER_LIFETIME;
        let path = format!("{}/r{slot}-{generation}", self.root);
        match self.random.below(100) {
            0..20 => vec![OpRequest::Set { data: self.unique_value(), path, version: ANY_VERSION }],
            20..50 => {
                let version = self.versions.get(&path).copied().unwrap_or(0);
                vec![OpRequest::Set { data: self.unique_value(), path, version }]
            }
            50..60 => vec![OpRequest::create(path, self.unique_value())],
            60..64 => vec![OpRequest::Delete { version: self.expected_version(&path), path }],
            64..70 => vec![OpRequest::Get { path, watch: false }],
            _ => vec![OpRequest::Sync { path: path.clone() }, OpRequest::Get { path, watch: false }],
        }
    }

    /// Draws a step of [`Load::Mixed`]. The ranges are percentages.
    fn draw_mixed_step(&mut self) -> OpRequest {
        let watch = self.random.below(3) == 0;
        match self.random.below(100) {
            0..18 => self.set(),
            18..26 => OpRequest::create(self.random_path('k', self.keys), self.unique_value()),
            26..32 => self.create_lock(),
            32..40 => self.delete(),
            40..58 => OpRequest::Get { path: self.random_key_or_lock(), watch },
            58..66 => OpRequest::Exists { path: self.random_key_or_lock(), watch },
            66..74 => self.sequential_request(),
            74..80 => OpRequest::Children { path: format!("{}/q", self.root), watch },
            80..88 => self.branch(watch),
            88..95 => self.multi(),
            _ => OpRequest::Sync { path: self.root.clone() },
        }
    }

    fn random_key_or_lock(&mut self) -> String {
        if self.random.below(4) == 0 { self.random_path('e', LOCKS) } else { self.random_path('k', self.keys) }
    }

    fn set(&mut self) -> OpRequest {
        let path = self.random_key_or_lock();
        let version = self.expected_version(&path);
        OpRequest::Set { data: self.unique_value(), path, version }
    }

    fn create_lock(&mut self) -> OpRequest {
        let path = self.random_path('e', LOCKS);
        OpRequest::Create { data: self.unique_value(), path, ephemeral: true, sequential: false }
    }

    fn delete(&mut self) -> OpRequest {
        let path = self.random_key_or_lock();
        let version = self.expected_version(&path);
        OpRequest::Delete { path, version }
    }

    fn sequential_request(&mut self) -> OpRequest {
        if self.sequential_nodes.len() > MAX_SEQUENTIAL_NODES {
            return OpRequest::Delete { path: self.sequential_nodes.remove(0), version: ANY_VERSION };
        }
        let data = self.unique_value();
        let path = format!("{}/q/{data}-", self.root);
        OpRequest::Create { path, data, ephemeral: self.random.below(2) == 0, sequential: true }
    }

    /// Returns an operation on a parent or its child, to provoke `NotEmpty` and `NoNode`.
    fn branch(&mut self, watch: bool) -> OpRequest {
        let branch = self.random_path('b', BRANCHES);
        let leaf = format!("{branch}/x{}", self.random.below(LEAVES_PER_BRANCH));
        match self.random.below(8) {
            0..2 => OpRequest::create(branch, self.unique_value()),
            2 => OpRequest::Delete { path: branch, version: ANY_VERSION },
            3..5 => OpRequest::create(leaf, self.unique_value()),
            5..7 => OpRequest::Delete { path: leaf, version: ANY_VERSION },
            _ => OpRequest::Children { path: branch, watch },
        }
    }

    /// Returns a multi that checks the version of one key and changes another.
    fn multi(&mut self) -> OpRequest {
        let checked = self.random.below(self.keys);
        let written = (checked + 1 + self.random.below(self.keys - 1)) % self.keys;
        let [checked, written] = [checked, written].map(|key| format!("{}/k{key}", self.root));
        let version = self.expected_version(&checked);
        let write = match self.random.below(3) {
            0 => OpRequest::create(written, self.unique_value()),
            1 => OpRequest::Delete { path: written, version: ANY_VERSION },
            _ => OpRequest::Set { path: written, data: self.unique_value(), version: ANY_VERSION },
        };
        OpRequest::Multi(vec![OpRequest::Check { path: checked, version }, write])
    }
}

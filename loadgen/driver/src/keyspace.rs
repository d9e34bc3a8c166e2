//! Names of the znodes that loadgen creates.
//!
//! ```text
//! PREFIX/keys-00003/k00000342                 the key space: made by `fill` or before a `run`
//! PREFIX/new-5f3a9c01-00007-000/n000000012    made by the creates of a run: run, connection, block
//! PREFIX/own-5f3a9c01-00007-000000003         ephemeral: run, connection
//! ```
//!
//! Parents are sharded, because the list of a parent's children must be small enough to send. Cleanup selects the
//! prefix's children by these names, and removes them with their children.

use crate::op_kind::OpKind;
use anyhow::{Result, bail};

const KEYS_PREFIX: &str = "/keys-";
const CREATED_PREFIX: &str = "/new-";
const EPHEMERAL_PREFIX: &str = "/own-";

// Numbers in names are padded with zeros to these widths.
const PARENT_DIGITS: usize = 5;
const KEY_DIGITS: usize = 8;
const RUN_HEX_DIGITS: usize = 8;
const CONNECTION_DIGITS: usize = 5;
const BLOCK_DIGITS: usize = 3;
const SEQUENCE_DIGITS: usize = 9;

/// Maps the numbers of keys to their paths.
#[derive(Clone, Debug)]
pub struct KeySpace {
    prefix: String,
    keys: u64,
    per_parent: u64,
}

impl KeySpace {
    /// Makes a key space of `keys` keys under `prefix`, of which `per_parent` share a parent.
    pub fn new(prefix: &str, keys: u64, per_parent: u64) -> Result<KeySpace> {
        check_prefix(prefix).map_err(anyhow::Error::msg)?;
        if keys == 0 || per_parent == 0 {
            bail!("a key space needs at least one key, and at least one key per parent");
        }
        if keys > u64::from(u32::MAX) {
            bail!("at most {} keys", u32::MAX);
        }
        Ok(KeySpace { prefix: prefix.to_owned(), keys, per_parent })
    }

    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Returns the number of keys.
    pub fn keys(&self) -> u64 {
        self.keys
    }

    /// Returns the number of parents over which the keys are spread.
    pub fn parents(&self) -> u64 {
        self.keys.div_ceil(self.per_parent)
    }

    /// Replaces `path` with the path of a parent. Reusing the string avoids an allocation per request.
    pub fn parent(&self, parent: u64, path: &mut String) {
        path.clear();
        path.push_str(&self.prefix);
        path.push_str(KEYS_PREFIX);
        push_digits(path, parent, PARENT_DIGITS);
    }

    pub fn parent_of(&self, key: u64) -> u64 {
        key / self.per_parent
    }

    /// Replaces `path` with the path of a key.
    pub fn key(&self, key: u64, path: &mut String) {
        self.parent(self.parent_of(key), path);
        path.push_str("/k");
        push_digits(path, key, KEY_DIGITS);
    }

    /// Returns the prefix and its ancestors without the root, outermost first.
    pub fn ancestry(&self) -> Vec<String> {
        let ends = self.prefix.char_indices().skip(1).filter(|(_, c)| *c == '/').map(|(i, _)| i);
        ends.chain([self.prefix.len()]).map(|end| self.prefix[..end].to_owned()).collect()
    }

    /// Returns true if the create operations of this run made this child of the prefix.
    pub fn is_created_by(name: &str, run: u32) -> bool {
        name.starts_with(&format!("{}{run:0RUN_HEX_DIGITS$x}-", &CREATED_PREFIX[1..]))
    }

    /// Returns true if the name of this child of the prefix has one of the formats in the module's documentation.
    pub fn is_loadgen_name(name: &str) -> bool {
        let after = |prefix: &str| name.strip_prefix(&prefix[1..]);
        after(KEYS_PREFIX).is_some_and(|parent| is_padded_number(parent, PARENT_DIGITS))
            || after(CREATED_PREFIX).is_some_and(|suffix| is_run_suffix(suffix, BLOCK_DIGITS))
            || after(EPHEMERAL_PREFIX).is_some_and(|suffix| is_run_suffix(suffix, SEQUENCE_DIGITS))
    }
}

/// Returns true for `RUN-CONNECTION-COUNTER`, with the counter padded to `counter_width`.
fn is_run_suffix(suffix: &str, counter_width: usize) -> bool {
    let fields: Vec<&str> = suffix.split('-').collect();
    let [run, connection, counter] = fields[..] else { return false };
    run.len() == RUN_HEX_DIGITS
        && run.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
        && is_padded_number(connection, CONNECTION_DIGITS)
        && is_padded_number(counter, counter_width)
}

/// Returns true for a decimal number that is padded with zeros to `width`, or has outgrown that width.
fn is_padded_number(text: &str, width: usize) -> bool {
    let has_valid_width = text.len() == width || (text.len() > width && !text.starts_with('0'));
    has_valid_width && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Nodes that a connection's create operations make and its deletes remove, oldest first.
///
/// The first create of a block makes its parent, the others its children. Deletes skip the parents.
#[derive(Clone, Debug)]
pub struct CreatedNodes {
    block_prefix: String,
    created: u64,
    /// Sequence number at which the next delete starts. Earlier nodes are deleted, or are parents.
    delete_cursor: u64,
}

/// A block is one parent and its 10,000 children.
const NODES_PER_BLOCK: u64 = 10_001;

impl CreatedNodes {
    /// Names the nodes of connection `connection` of the run `run`.
    pub fn new(prefix: &str, run: u32, connection: usize) -> CreatedNodes {
        CreatedNodes {
            block_prefix: format!("{prefix}{CREATED_PREFIX}{run:0RUN_HEX_DIGITS$x}-{connection:0CONNECTION_DIGITS$}-"),
            created: 0,
            delete_cursor: 0,
        }
    }

    /// Writes the path of the next node to create.
    pub fn next_to_create(&mut self, path: &mut String) {
        self.path(self.created, path);
        self.created += 1;
    }

    /// Writes the path of the oldest node to delete. Returns false if there is none.
    pub fn next_to_delete(&mut self, path: &mut String) -> bool {
        if self.delete_cursor.is_multiple_of(NODES_PER_BLOCK) {
            self.delete_cursor += 1;
        }
        if self.delete_cursor >= self.created {
            return false;
        }
        self.path(self.delete_cursor, path);
        self.delete_cursor += 1;
        true
    }

    fn path(&self, sequence: u64, path: &mut String) {
        path.clear();
        path.push_str(&self.block_prefix);
        push_digits(path, sequence / NODES_PER_BLOCK, BLOCK_DIGITS);
        if !sequence.is_multiple_of(NODES_PER_BLOCK) {
            path.push_str("/n");
            push_digits(path, sequence, SEQUENCE_DIGITS);
        }
    }
}

/// Ephemeral nodes of a connection: one at a time.
#[derive(Clone, Debug)]
pub struct EphemeralNodes {
    prefix: String,
    created: u64,
    /// The node that was created last has not been released yet.
    exists: bool,
}

impl EphemeralNodes {
    /// Names the nodes of connection `connection` of the run `run`.
    pub fn new(prefix: &str, run: u32, connection: usize) -> EphemeralNodes {
        EphemeralNodes {
            prefix: format!("{prefix}{EPHEMERAL_PREFIX}{run:0RUN_HEX_DIGITS$x}-{connection:0CONNECTION_DIGITS$}-"),
            created: 0,
            exists: false,
        }
    }

    /// Writes the path of the existing node, or else of a new one. Returns the operation to send for it:
    /// [`OpKind::Release`] or [`OpKind::Ephemeral`].
    pub fn next_operation(&mut self, path: &mut String) -> OpKind {
        let existed = self.exists;
        self.exists = !existed;
        if !existed {
            self.created += 1;
        }
        path.clear();
        path.push_str(&self.prefix);
        push_digits(path, self.created, SEQUENCE_DIGITS);
        if existed { OpKind::Release } else { OpKind::Ephemeral }
    }
}

/// Checks that `prefix` is a znode path under which loadgen may create its nodes.
pub fn check_prefix(prefix: &str) -> Result<(), String> {
    if !prefix.starts_with('/') || prefix.len() < 2 {
        return Err("it must be an absolute path below the root, like /loadgen".into());
    }
    let invalid = |part: &str| part.is_empty() || part == "." || part == ".." || part.contains('\0');
    if prefix[1..].split('/').any(invalid) {
        return Err("it has an empty or relative path component".into());
    }
    if prefix == "/zookeeper" || prefix.starts_with("/zookeeper/") {
        return Err("/zookeeper is reserved for the server".into());
    }
    Ok(())
}

/// Appends a number with at least `width` digits. (`write!` takes five times as long.)
fn push_digits(path: &mut String, mut value: u64, width: usize) {
    let mut digits = [b'0'; 20];
    let mut start = digits.len();
    while value > 0 || digits.len() - start < width {
        start -= 1;
        digits[start] = b'0' + (value % 10) as u8;
        value /= 10;
    }
    path.push_str(std::str::from_utf8(&digits[start..]).expect("digits are ASCII"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_sharded_and_distinguished_from_foreign_znodes() {
        let space = KeySpace::new("/a/b", 1_001, 100).unwrap();
        let mut path = String::new();
        space.key(342, &mut path);
        assert_eq!(path, "/a/b/keys-00003/k00000342");
        assert_eq!(space.parents(), 11);
        assert_eq!(space.ancestry(), ["/a", "/a/b"]);
        assert!(KeySpace::is_loadgen_name("keys-00003") && KeySpace::is_loadgen_name("new-5f3a9c01-00007-000"));
        assert!(
            !KeySpace::is_loadgen_name("keys-")
                && !KeySpace::is_loadgen_name("keys-of-mine!")
                && !KeySpace::is_loadgen_name("old-1")
        );
    }

    #[test]
    fn cleanup_matches_only_generated_names() {
        for name in ["keys-00000", "keys-100000", "new-5f3a9c01-100000-1000", "own-5f3a9c01-00007-000000003"] {
            assert!(KeySpace::is_loadgen_name(name), "{name}");
        }
        for name in ["new-feed", "new-2024-01-01", "keys-1", "keys-faded", "keys-0000000001", "own-5f3a9c01-00007-000"]
        {
            assert!(!KeySpace::is_loadgen_name(name), "{name}");
        }
    }

    #[test]
    fn deletes_follow_creates_and_spare_the_parents() {
        let mut nodes = CreatedNodes::new("/p", 1, 2);
        let mut path = String::new();
        assert!(!nodes.next_to_delete(&mut path), "nothing is there");
        nodes.next_to_create(&mut path);
        assert_eq!(path, "/p/new-00000001-00002-000");
        assert!(!nodes.next_to_delete(&mut path), "a parent is not for deletion");
        nodes.next_to_create(&mut path);
        assert_eq!(path, "/p/new-00000001-00002-000/n000000001");
        assert!(nodes.next_to_delete(&mut path));
        assert_eq!(path, "/p/new-00000001-00002-000/n000000001");
        assert!(!nodes.next_to_delete(&mut path));
        for _ in 2..=NODES_PER_BLOCK {
            nodes.next_to_create(&mut path);
        }
        assert_eq!(path, "/p/new-00000001-00002-001", "the second block's parent");
        nodes.next_to_create(&mut path);
        let mut deleted = 0;
        while nodes.next_to_delete(&mut path) {
            deleted += 1;
        }
        assert_eq!(deleted, NODES_PER_BLOCK - 1, "all children but the one that was deleted before, and the new one");
    }

    #[test]
    fn ephemeral_nodes_alternate_between_create_and_delete() {
        let mut nodes = EphemeralNodes::new("/p", 1, 2);
        let mut path = String::new();
        let steps: Vec<(OpKind, String)> = (0..3).map(|_| (nodes.next_operation(&mut path), path.clone())).collect();
        let (first, second) = ("/p/own-00000001-00002-000000001", "/p/own-00000001-00002-000000002");
        assert_eq!(
            steps,
            [(OpKind::Ephemeral, first.into()), (OpKind::Release, first.into()), (OpKind::Ephemeral, second.into())]
        );
        assert!(KeySpace::is_loadgen_name(&first[3..]));
    }

    #[test]
    fn invalid_and_reserved_prefixes_are_rejected() {
        for invalid in ["", "/", "loadgen", "/a//b", "/a/", "/a/../b", "/zookeeper", "/zookeeper/x"] {
            assert!(KeySpace::new(invalid, 1, 1).is_err(), "{invalid:?}");
        }
        assert!(KeySpace::new("/zookeepers", 1, 1).is_ok());
    }
}

//! Finds the znodes that clients are locked out of after a migration, unless Ringkeeper has the same SASL users.

use super::tree::client_path;
use ringkeeper_core::acl::{Acl, perms};
use ringkeeper_core::tree::Tree;
use ringkeeper_offline::describe;
use ringkeeper_zookeeper::nodes;
use serde_json::{Value, json};

/// ACL schemes that need no list of users on the server. Every other scheme, even a custom one, is counted as SASL.
const BUILT_IN_SCHEMES: [&str; 4] = ["world", "digest", "ip", "x509"];
const MAX_EXAMPLES: usize = 20;

/// The znodes whose ACLs give SASL users a permission that no other entry grants.
#[derive(Default)]
pub(in crate::cli) struct Lockout {
    /// Number of znodes that grant permissions to SASL users only.
    sasl_only: usize,
    /// Number of znodes on which other users have some permissions, but SASL users have additional ones.
    partly_sasl: usize,
    /// Paths and ACLs of the first znodes of each of the two kinds.
    sasl_only_examples: Vec<String>,
    partly_sasl_examples: Vec<String>,
}

impl Lockout {
    pub(in crate::cli) fn scan(tree: &Tree) -> Lockout {
        let mut lockout = Lockout::default();
        for (path, node) in nodes(tree) {
            let acl = node.acl();
            let (mut other_perms, mut sasl_perms) = (0, 0);
            for entry in acl.as_deref().unwrap_or_default() {
                let granted = entry.perms & perms::ALL;
                if has_built_in_scheme(entry) {
                    other_perms |= granted;
                } else {
                    sasl_perms |= granted;
                }
            }
            // A znode matters only if SASL users have a permission that nobody else has.
            if sasl_perms & !other_perms != 0 {
                let examples = if other_perms == 0 {
                    lockout.sasl_only += 1;
                    &mut lockout.sasl_only_examples
                } else {
                    lockout.partly_sasl += 1;
                    &mut lockout.partly_sasl_examples
                };
                if examples.len() < MAX_EXAMPLES {
                    let path = client_path(&path);
                    let acl_text = describe::acl_or_open(acl.as_deref());
                    examples.push(format!("{path} {}", acl_text.as_str().unwrap_or_default()));
                }
            }
        }
        lockout
    }

    pub(in crate::cli) fn warning(&self) -> Option<String> {
        let count = self.sasl_only + self.partly_sasl;
        (count > 0).then(|| {
            format!(
                "{count} znodes grant permissions to SASL users, {} of them to nobody else: define these users for \
                 Ringkeeper too, in the JAAS file that java.security.auth.login.config names",
                self.sasl_only
            )
        })
    }

    pub(super) fn summary(&self) -> Value {
        json!({
            "nodes_only_for_sasl": self.sasl_only,
            "nodes_partly_for_sasl": self.partly_sasl,
            "sasl_nodes": self.format_examples(),
        })
    }

    /// Returns the first paths and ACLs, and the number of further ones.
    fn format_examples(&self) -> Vec<String> {
        let mut lines: Vec<String> =
            self.sasl_only_examples.iter().chain(&self.partly_sasl_examples).take(MAX_EXAMPLES).cloned().collect();
        if let more @ 1.. = self.sasl_only + self.partly_sasl - lines.len() {
            lines.push(format!("and {more} more"));
        }
        lines
    }
}

fn has_built_in_scheme(entry: &Acl) -> bool {
    BUILT_IN_SCHEMES.contains(&&*entry.scheme)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::ids::Zxid;
    use ringkeeper_core::tree::{Builder, NodeState};
    use std::slice;

    fn lockout(lists: &[&[Acl]]) -> Lockout {
        let state = |name, acl| NodeState { name, acl, ..NodeState::default() };
        let mut builder = Builder::default();
        let root = builder.node(0, &state("", 0)).unwrap();
        for (at, list) in lists.iter().enumerate() {
            let list = builder.list(list);
            builder.node(root, &NodeState { name: &format!("n{at:02}"), ..state("", list) }).unwrap();
        }
        Lockout::scan(&builder.finish(Zxid(1)).unwrap())
    }

    #[test]
    fn znodes_that_need_a_sasl_identity_are_counted_and_listed() {
        let sasl = Acl::new(perms::ALL, "sasl", "kafka");
        let reader = Acl::new(perms::READ, "world", "anyone");
        let all = Acl::new(perms::ALL, "digest", "a:b");
        let one = slice::from_ref;
        let found = lockout(&[one(&reader), &[sasl.clone(), reader.clone()], one(&sasl), &[sasl.clone(), all]]);
        assert_eq!((found.sasl_only, found.partly_sasl), (1, 1), "the last one can be used in full by somebody else");
        assert_eq!(found.sasl_only_examples, ["/n02 sasl:kafka:cdrwa"]);
        assert_eq!(found.partly_sasl_examples, ["/n01 sasl:kafka:cdrwa,world:anyone:r"]);
        assert!(found.warning().unwrap().starts_with("2 znodes"));
        assert!(lockout(&[]).warning().is_none());
    }

    #[test]
    fn list_of_locked_out_znodes_is_truncated() {
        let list = [Acl::new(perms::ALL, "sasl", "kafka")];
        let lines = lockout(&[&list[..]; 50]).format_examples();
        assert_eq!((lines.len(), lines[20].as_str()), (21, "and 30 more"));
    }
}

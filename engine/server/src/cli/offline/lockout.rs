//! Finds permissions of SASL users. They have no effect until this server knows those users, too.

use ringkeeper_core::acl::{Acl, perms};
use ringkeeper_core::tree::Tree;
use ringkeeper_offline::describe;
use ringkeeper_zookeeper_files::nodes;
use serde_json::{Value, json};

/// Schemes by which a client can authenticate with any server.
const PROVABLE: [&str; 4] = ["world", "digest", "ip", "x509"];
/// Maximum number of nodes that are named.
const NAMED: usize = 20;

/// Nodes whose ACLs give permissions to SASL users.
#[derive(Default)]
pub(in crate::cli) struct Lockout {
    /// Number of nodes on which only the super user has any permission.
    closed: usize,
    /// Number of nodes on which other users have some permissions, but not all that the list gives.
    narrowed: usize,
    /// The first nodes of each kind, with their ACLs.
    named: [Vec<String>; 2],
}

impl Lockout {
    pub(in crate::cli) fn of(tree: &Tree) -> Lockout {
        let mut lockout = Lockout::default();
        for (path, node) in nodes(tree) {
            let list = node.acl();
            let (mut usable, mut lost) = (0, 0);
            for entry in list.as_deref().unwrap_or_default() {
                *(if is_provable(entry) { &mut usable } else { &mut lost }) |= entry.perms & perms::ALL;
            }
            if lost & !usable != 0 {
                let count = if usable == 0 { &mut lockout.closed } else { &mut lockout.narrowed };
                *count += 1;
                let named = &mut lockout.named[usize::from(usable != 0)];
                if named.len() < NAMED {
                    let path = super::absolute(&path);
                    named.push(format!("{path} {}", describe::acl_of(list.as_deref()).as_str().unwrap_or_default()));
                }
            }
        }
        lockout
    }

    pub(in crate::cli) fn warning(&self) -> Option<String> {
        let count = self.closed + self.narrowed;
        (count > 0).then(|| {
            format!(
                "{count} znodes grant permissions to SASL users, {} of them to nobody else: define these users for \
                 Ringkeeper too, in the JAAS file that java.security.auth.login.config names",
                self.closed
            )
        })
    }

    pub(super) fn facts(&self) -> Value {
        json!({
            "nodes_only_for_sasl": self.closed,
            "nodes_partly_for_sasl": self.narrowed,
            "sasl_nodes": self.names(),
        })
    }

    /// Returns the first paths and ACLs, and the number of further ones.
    fn names(&self) -> Vec<String> {
        let mut names: Vec<String> = self.named.iter().flatten().take(NAMED).cloned().collect();
        if let more @ 1.. = self.closed + self.narrowed - names.len() {
            names.push(format!("and {more} more"));
        }
        names
    }
}

fn is_provable(entry: &Acl) -> bool {
    PROVABLE.contains(&&*entry.scheme)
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
        Lockout::of(&builder.finish(Zxid(1)).unwrap())
    }

    #[test]
    fn znodes_that_need_a_sasl_identity_are_counted_and_listed() {
        let sasl = Acl::new(perms::ALL, "sasl", "kafka");
        let reader = Acl::new(perms::READ, "world", "anyone");
        let all = Acl::new(perms::ALL, "digest", "a:b");
        let one = slice::from_ref;
        let found = lockout(&[one(&reader), &[sasl.clone(), reader.clone()], one(&sasl), &[sasl.clone(), all]]);
        assert_eq!((found.closed, found.narrowed), (1, 1), "the last one can be used in full by somebody else");
        assert_eq!(found.named, [vec!["/n02 sasl:kafka:cdrwa"], vec!["/n01 sasl:kafka:cdrwa,world:anyone:r"]]);
        assert!(found.warning().unwrap().starts_with("2 znodes"));
        assert!(lockout(&[]).warning().is_none());
    }

    #[test]
    fn list_of_locked_out_znodes_is_truncated() {
        let list = [Acl::new(perms::ALL, "sasl", "kafka")];
        let names = lockout(&[&list[..]; 50]).names();
        assert_eq!((names.len(), names[20].as_str()), (21, "and 30 more"));
    }
}

//! ACLs as the console shows and receives them, and the permissions that they give a user.

use super::{ConsoleRequest, Rejection};
use crate::admin::context::StatusError;
use crate::admin::http::Status;
use ringkeeper_config::keys;
use ringkeeper_core::acl::{Acl, AclRef, Id, allows, perms};
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::VisibleNode;
use ringkeeper_core::jute::AclItem;
use ringkeeper_status::ServerStatus;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::borrow::Cow;

/// The letters of permissions, as zkCli.sh shows them.
const LETTERS: [(char, i32); 5] =
    [('c', perms::CREATE), ('d', perms::DELETE), ('r', perms::READ), ('w', perms::WRITE), ('a', perms::ADMIN)];

/// An entry of an ACL in JSON.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    scheme: String,
    id: String,
    perms: String,
}

/// A JSON object and its field `acl`. As part of a [`Value`], each entry would take about 1 KiB.
#[derive(Serialize)]
pub(super) struct WithAcl<A = Vec<Entry>> {
    #[serde(flatten)]
    pub(super) fields: Value,
    pub(super) acl: A,
}

impl Entry {
    /// Returns the ACL of a znode, masked as getACL masks it for the user.
    pub(super) fn list_for(node: &VisibleNode<'_>) -> Vec<Entry> {
        let text = |text: &Option<Cow<'_, str>>| text.as_deref().unwrap_or_default().to_owned();
        let entry = |item: &AclItem<'_>| Entry {
            scheme: text(&item.scheme),
            id: text(&item.id),
            perms: permission_letters(item.perms),
        };
        node.acl.iter().map(entry).collect()
    }

    /// Returns the memory that the entry takes.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Entry>() + self.scheme.len() + self.id.len()
    }

    fn parse(&self) -> Result<Acl, Rejection> {
        // No password has this hash: storing it would lock the entry's user out.
        if self.scheme == "digest" && self.id.ends_with(":x") {
            let reason = "invalid ACL: the password hash of a digest entry is masked (user:x) and cannot be stored";
            return Err(Rejection::new(Status::BAD_REQUEST, reason));
        }
        let bit = |letter| LETTERS.iter().find(|(known, _)| *known == letter).map(|(_, bit)| *bit);
        let perms = self.perms.chars().try_fold(0, |perms, letter| Some(perms | bit(letter)?));
        Ok(Acl::new(perms.ok_or(ErrorCode::InvalidAcl)?, &self.scheme, &self.id))
    }
}

pub(super) fn parse(entries: &[Entry]) -> Result<Vec<Acl>, Rejection> {
    entries.iter().map(Entry::parse).collect()
}

pub(super) fn items(acl: &[Acl]) -> Vec<AclItem<'_>> {
    acl.iter().map(|entry| AclItem::new(entry.perms, &entry.scheme, &entry.id)).collect()
}

fn permission_letters(perms: i32) -> String {
    LETTERS.iter().filter(|(_, bit)| perms & bit != 0).map(|(letter, _)| letter).collect()
}

/// A user's identities, and whether the server checks ACLs at all.
#[derive(Debug, Clone)]
pub(super) struct Permissions {
    pub(super) who: Vec<Id>,
    skip_acl: bool,
}

impl Permissions {
    pub(super) fn of(call: &ConsoleRequest<'_>, server: &ServerStatus) -> Result<Permissions, Rejection> {
        Ok(Permissions { who: call.reader_identities()?, skip_acl: server.settings.is_on(&keys::SKIP_ACL) })
    }

    pub(super) fn permits(&self, acl: &AclRef, perm: i32) -> bool {
        self.skip_acl || allows(acl, perm, &self.who)
    }

    /// Returns the letters of the permissions that the ACL gives the user.
    pub(super) fn granted(&self, acl: &AclRef) -> String {
        LETTERS.iter().filter(|(_, bit)| self.permits(acl, *bit)).map(|(letter, _)| letter).collect()
    }
}

/// Returns a znode's ACL like getACL. Unlike the znode itself, it is also shown to a user who may only administer it.
pub(super) fn handle(call: &ConsoleRequest<'_>) -> Result<WithAcl, Rejection> {
    let server = super::tree::server_status(call)?;
    let path = call.argument("path").to_owned();
    let permissions = Permissions::of(call, &server)?;
    let read = call.reader("console: ACL").read(move |frontend, tree, budget| {
        let visible = super::tree::visible(frontend, tree, &path, &permissions.who, budget);
        let (node, entries) = match (visible, tree.get(&path)) {
            (Ok(visible), _) => (visible.node, Entry::list_for(&visible)),
            (Err(ErrorCode::NoAuth), Some(node)) if permissions.permits(node.acl(), perms::ADMIN) => {
                let entry = |entry: &Acl| Entry {
                    scheme: entry.scheme.to_string(),
                    id: entry.id.to_string(),
                    perms: permission_letters(entry.perms),
                };
                (node, node.acl().iter().flat_map(|acl| acl.iter()).map(entry).collect())
            }
            (Err(code), _) => return Err(code),
        };
        Ok((entries, node.stat().aversion, permissions.granted(node.acl())))
    });
    let (acl, aversion, permissions) = read.ok_or(StatusError::Unresponsive)??;
    Ok(WithAcl { fields: json!({ "aversion": aversion, "permissions": permissions, "stale": !server.serving }), acl })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(scheme: &str, id: &str, perms: &str) -> Option<Acl> {
        Entry { scheme: scheme.to_owned(), id: id.to_owned(), perms: perms.to_owned() }.parse().ok()
    }

    #[test]
    fn acl_entries_parse_from_their_display_form() {
        assert_eq!((permission_letters(31).as_str(), permission_letters(1).as_str()), ("cdrwa", "r"));
        assert_eq!(read("world", "anyone", "cdrwa"), Some(Acl::open()));
        assert_eq!(read("world", "anyone", "rr"), Some(Acl::new(perms::READ, "world", "anyone")));
        assert_eq!((read("world", "anyone", "x"), read("digest", "anna:x", "r")), (None, None));
    }
}

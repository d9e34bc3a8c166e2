//! The JSON form of ACLs, as the console shows and receives them.

use super::Rejection;
use crate::admin::http::Status;
use ringkeeper_core::acl::{Acl, perms};
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::VisibleNode;
use ringkeeper_core::jute::AclItem;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::borrow::Cow;

/// The letters of permissions, as zkCli.sh shows them.
pub(super) const LETTERS: [(char, i32); 5] =
    [('c', perms::CREATE), ('d', perms::DELETE), ('r', perms::READ), ('w', perms::WRITE), ('a', perms::ADMIN)];

/// An entry of an ACL in JSON.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    scheme: String,
    id: String,
    perms: String,
}

/// A JSON object and its field `acl`. The ACL is kept out of the [`Value`], where each entry would take about 1 KiB.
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

    /// Converts an entry for a user who may administer its znode, and so may see password hashes.
    pub(super) fn unmasked(entry: &Acl) -> Entry {
        Entry { scheme: entry.scheme.to_string(), id: entry.id.to_string(), perms: permission_letters(entry.perms) }
    }

    /// Returns the approximate memory of the entry, in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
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

/// Converts an ACL to the form that a request carries.
pub(super) fn items(acl: &[Acl]) -> Vec<AclItem<'_>> {
    acl.iter().map(|entry| AclItem::new(entry.perms, &entry.scheme, &entry.id)).collect()
}

fn permission_letters(perms: i32) -> String {
    LETTERS.iter().filter(|(_, bit)| perms & bit != 0).map(|(letter, _)| letter).collect()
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

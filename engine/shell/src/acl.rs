//! Parses and formats ACLs: `scheme:id:perms` entries, separated by commas.

use crate::secrets::is_secret_scheme;
use ringkeeper_client::Acl;
use thiserror::Error;

/// Letters and bits of the permissions, in the order in which they are printed.
const PERMS: [(char, i32); 5] = [('c', 4), ('d', 8), ('r', 1), ('w', 2), ('a', 16)];

/// Reason why a text is not an ACL. `zkCli.sh` ignores the parts that it does not understand; an ACL with a part
/// missing is not what the user asked for, so this shell rejects it.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum AclError {
    #[error("{0} does not have the form scheme:id:perm")]
    Syntax(String),
    #[error("Unknown perm type: {0}")]
    Perm(char),
}

/// Parses an ACL. The id may contain colons, as that of the scheme digest does.
pub fn parse(text: &str) -> Result<Vec<Acl>, AclError> {
    text.split(',').map(parse_entry).collect()
}

fn parse_entry(text: &str) -> Result<Acl, AclError> {
    let invalid = || AclError::Syntax(text.to_owned());
    let (scheme, rest) = text.split_once(':').ok_or_else(invalid)?;
    let (id, perms) = rest.rsplit_once(':').ok_or_else(invalid)?;
    // In `auth:USER:PASSWORD` the permissions are missing, and the letter belongs to the password.
    let may_be_password = is_secret_scheme(scheme) && !id.is_empty() && !id.contains(':');
    let unknown = |letter| if may_be_password { invalid() } else { AclError::Perm(letter) };
    let parse_letter =
        |letter| PERMS.iter().find(|(known, _)| *known == letter).map(|(_, bit)| *bit).ok_or_else(|| unknown(letter));
    let perms = perms.chars().try_fold(0, |bits, letter| parse_letter(letter).map(|bit| bits | bit))?;
    Ok(Acl { perms, scheme: scheme.to_owned(), id: id.to_owned() })
}

/// Returns the permission bits as letters.
pub fn format_permissions(perms: i32) -> String {
    PERMS.iter().filter(|(_, bit)| perms & bit != 0).map(|(letter, _)| letter).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acls_are_read() {
        let acl = parse("world:anyone:cdrwa,digest:u:x9=:r,auth::rw").unwrap();
        let entries: Vec<_> = acl.iter().map(|acl| (acl.scheme.as_str(), acl.id.as_str(), acl.perms)).collect();
        assert_eq!(entries, [("world", "anyone", 31), ("digest", "u:x9=", 1), ("auth", "", 3)]);
        assert_eq!(parse("ip:::1:r").unwrap()[0].id, "::1");
        assert_eq!(parse("world:anyone:").unwrap()[0].perms, 0);
    }

    #[test]
    fn invalid_acls_are_rejected() {
        for invalid in ["bogus", "world:anyone", "", "world:anyone:r,", "auth:u:plum"] {
            assert!(matches!(parse(invalid), Err(AclError::Syntax(_))), "{invalid}");
        }
        assert_eq!(parse("world:anyone:rz"), Err(AclError::Perm('z')));
    }

    #[test]
    fn permissions_are_printed_in_zookeepers_order() {
        assert_eq!(format_permissions(31), "cdrwa");
        assert_eq!(format_permissions(3), "rw");
        assert_eq!(format_permissions(0), "");
    }
}

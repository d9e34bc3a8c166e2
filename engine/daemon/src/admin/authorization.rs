//! Decides who may read or replace all data: the header `Authorization: <scheme> <credential>` is checked against the
//! ACL of the root.
//!
//! ZooKeeper accepts every caller if that ACL grants all permissions to everyone, as on a new server, so anyone who
//! reaches the port gets all data. Here the ACL must name the caller, unless it is the super user.

use crate::monitoring::visibility::has_full_access;
use ringkeeper_core::acl::{AclRef, Id};
use std::net::SocketAddr;
use thiserror::Error;

#[derive(Debug, Clone)]
pub(super) struct Caller {
    pub(super) addr: SocketAddr,
    /// Identities from the caller's certificate; empty without one.
    pub(super) identities: Vec<Id>,
    /// The connection uses TLS.
    pub(super) secure: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(super) enum Denied {
    #[error(
        "authentication required: set the Authorization header to `digest <user>:<password>`, `sasl \
         <user>:<password>`, `ip`, or `x509` (with a client certificate)"
    )]
    Unauthenticated,
    #[error(
        "permission denied: the caller must be the super user, or the ACL of / must grant it all permissions (cdrwa) \
         explicitly, not through world:anyone"
    )]
    NotGranted,
}

/// Checks that the caller may access all data. `Call::authorize` handles the scheme `sasl` before it calls this.
pub(super) fn check_full_access(
    authorization: Option<&str>,
    caller: &Caller,
    root_acl: &AclRef,
    digest_identities: impl FnOnce(&str) -> Option<Vec<Id>>,
) -> Result<(), Denied> {
    let authorization = authorization.ok_or(Denied::Unauthenticated)?;
    let (scheme, credential) = authorization.split_once(' ').unwrap_or((authorization, ""));
    let credential = credential.trim();
    let identities = match &*scheme.to_ascii_lowercase() {
        "digest" if !credential.is_empty() => digest_identities(credential).ok_or(Denied::Unauthenticated)?,
        "ip" => vec![Id::new("ip", &caller.addr.ip().to_canonical().to_string())],
        "x509" if !caller.identities.is_empty() => caller.identities.clone(),
        _ => return Err(Denied::Unauthenticated),
    };
    if has_full_access(root_acl, &identities) { Ok(()) } else { Err(Denied::NotGranted) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::acl::{Acl, DigestAlgorithm};

    fn sha1(credential: &str) -> Option<Vec<Id>> {
        Some(vec![DigestAlgorithm::Sha1.identity(credential.as_bytes())])
    }

    /// Returns a caller on this machine.
    fn caller(identities: Vec<Id>) -> Caller {
        Caller { addr: ([127, 0, 0, 1], 7).into(), identities, secure: false }
    }

    fn acl(entries: &[(i32, &str, &str)]) -> AclRef {
        Some(entries.iter().map(|(perms, scheme, id)| Acl::new(*perms, scheme, id)).collect())
    }

    #[test]
    fn root_acl_must_grant_the_callers_identity() {
        let anna = DigestAlgorithm::Sha1.id(b"anna:secret");
        let check = |header: Option<&str>, root: &AclRef| check_full_access(header, &caller(Vec::new()), root, sha1);
        let named = acl(&[(31, "digest", &anna), (31, "world", "anyone")]);
        assert_eq!(check(Some("digest anna:secret"), &named), Ok(()));
        assert_eq!(check(Some("Digest anna:secret"), &named), Ok(()));
        assert_eq!(check(Some("digest anna:wrong"), &named), Err(Denied::NotGranted));
        assert_eq!(check(Some("digest anna:secret"), &None), Err(Denied::NotGranted), "the open ACL names nobody");
        assert_eq!(check(Some("digest anna:secret"), &acl(&[(15, "digest", &anna)])), Err(Denied::NotGranted));
        let in_two = acl(&[(15, "digest", &anna), (16, "ip", "127.0.0.1")]);
        assert_eq!(check(Some("digest anna:secret"), &in_two), Err(Denied::NotGranted), "one identity at a time");
        assert_eq!(check(Some("ip"), &acl(&[(31, "ip", "127.0.0.0/8")])), Ok(()));
        for header in [None, Some(""), Some("digest"), Some("digest "), Some("basic YTpi"), Some("x509 cn")] {
            assert_eq!(check(header, &named), Err(Denied::Unauthenticated), "{header:?}");
        }
    }

    #[test]
    fn super_user_is_authorized() {
        let check =
            |identities| check_full_access(Some("digest super:admin"), &caller(Vec::new()), &None, |_| identities);
        assert_eq!(check(Some(vec![Id::new("super", "")])), Ok(()));
        assert_eq!(check(sha1("super:admin")), Err(Denied::NotGranted));
        assert_eq!(check(None), Err(Denied::Unauthenticated), "the scheme is disabled");
    }

    #[test]
    fn x509_scheme_authorizes_by_client_certificate() {
        let check = |header, id: Id, root: &AclRef| check_full_access(Some(header), &caller(vec![id]), root, sha1);
        let (me, root) = (Id::new("x509", "CN=me"), acl(&[(31, "x509", "CN=me")]));
        assert_eq!(check("x509", me.clone(), &root), Ok(()));
        assert_eq!(check("x509", Id::new("x509", "CN=you"), &root), Err(Denied::NotGranted));
        assert_eq!(check("x509", Id::new("super", "CN=admin"), &None), Ok(()));
        assert_eq!(check("ip", me, &root), Err(Denied::NotGranted), "one identity at a time");
    }
}

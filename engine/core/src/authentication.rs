//! The rules for client authentication that a reload can replace: the SASL users, the super users, and the schemes that
//! are required. The client port, the admin port and the console all decide by them.

use crate::acl::{ANY_SASL_USER, Id};
use crate::sasl::Sasl;
use std::sync::Arc;

/// The rules at one time.
///
/// A login keeps only those special rights that have been granted ever since it was made. So a user who is removed and
/// added again with a new password does not return them to a connection that has used the old one.
#[derive(Clone, Debug, Default)]
pub struct Authentication {
    /// Number of reloads that have led to these rules.
    pub generation: u64,
    /// SASL mechanism and users; `None`: clients cannot authenticate by SASL.
    pub sasl: Option<Arc<Sasl>>,
    /// Identities that bypass all ACL checks, each with the generation since which it has done so.
    pub super_users: Vec<(Id, u64)>,
    /// Generation that has last replaced or removed `SASLAuthenticationProvider.superPassword`.
    pub super_password_since: u64,
    /// A client needs an identity of one of these schemes (`enforce.auth.schemes`); empty: none is required.
    pub required_schemes: Vec<String>,
    /// Clients that lack a required scheme are reported, but served (`enforce.auth.dryRun`).
    pub only_report: bool,
}

impl Authentication {
    /// Returns the identities that a client has just proved, with `super` if one of them is a super user.
    pub fn grant(&self, proved: Vec<Id>) -> Vec<Id> {
        // As in ZooKeeper, only a certificate gives `super` a name.
        let marker = |user: &Id| Id::new("super", if &*user.scheme == "x509" { &user.id } else { "" });
        let marker = proved.iter().find(|id| self.is_super_user(id, self.generation)).map(marker);
        marker.into_iter().chain(proved).collect()
    }

    /// Returns the identities that remain of those that a client has got in an earlier generation.
    pub fn remaining(&self, held: &[Id], generation: u64) -> Vec<Id> {
        let is_outdated =
            |id: &Id| (&*id.scheme, &*id.id) == ("sasl", "super") && generation < self.super_password_since;
        let proved = || held.iter().filter(|id| !is_outdated(id));
        let any_user = self.sasl.as_ref().and_then(|sasl| sasl.any_user.as_deref());
        let remains = |id: &&Id| match &*id.scheme {
            "super" => proved().any(|id| self.is_super_user(id, generation)),
            ANY_SASL_USER => any_user == Some(&id.id),
            _ => true,
        };
        proved().filter(remains).cloned().collect()
    }

    fn is_super_user(&self, id: &Id, generation: u64) -> bool {
        self.super_users.iter().any(|(user, since)| user == id && *since <= generation)
    }

    /// Returns the identities of a SASL user who has typed a password; `None` if that is wrong, or SASL is disabled.
    pub fn log_in(&self, user: &str, password: &str) -> Option<Vec<Id>> {
        let sasl = self.sasl.as_ref().filter(|sasl| sasl.mechanism.accepts(user, password))?;
        Some(self.grant(sasl.identities(user).ok()?))
    }

    /// Returns true if one of the identities has a required scheme, or none is required.
    pub fn has_required_scheme(&self, identities: &[Id]) -> bool {
        let has_passed = |scheme: &String| identities.iter().any(|held| **scheme == *held.scheme);
        self.required_schemes.is_empty() || self.required_schemes.iter().any(has_passed)
    }

    /// Returns true if a client with these identities is served.
    pub fn admits(&self, identities: &[Id]) -> bool {
        self.only_report || self.has_required_scheme(identities)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_super_user(user: &Id, since: u64) -> Authentication {
        Authentication { generation: 5, super_users: vec![(user.clone(), since)], ..Authentication::default() }
    }

    #[test]
    fn only_a_super_users_own_identity_gets_super() {
        for (scheme, name) in [("digest", ""), ("sasl", ""), ("x509", "boss")] {
            let boss = Id::new(scheme, "boss");
            let rules = with_super_user(&boss, 0);
            assert_eq!(rules.grant(vec![boss.clone()]), [Id::new("super", name), boss]);
            for other in [Id::new(scheme, "app"), Id::new("ip", "boss")] {
                assert_eq!(rules.grant(vec![other.clone()]), [other]);
            }
        }
    }

    #[test]
    fn a_login_keeps_super_only_if_it_was_granted_ever_since() {
        let boss = Id::new("sasl", "boss");
        let held = [Id::new("super", ""), boss.clone()];
        assert_eq!(with_super_user(&boss, 2).remaining(&held, 2), held);
        assert_eq!(with_super_user(&boss, 3).remaining(&held, 2), held[1..], "removed, and added again");
        assert_eq!(Authentication::default().remaining(&held, 2), held[1..]);
    }

    #[test]
    fn a_login_loses_the_wildcard_name_and_the_replaced_super_password() {
        let rules = Authentication { super_password_since: 3, ..Authentication::default() };
        let held = [Id::new("sasl", "super"), Id::new(ANY_SASL_USER, "anybody")];
        assert_eq!(rules.remaining(&held, 3), held[..1]);
        assert_eq!(rules.remaining(&held, 2), []);
    }
}

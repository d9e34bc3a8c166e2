//! Certificate policies (RFC 5280, 6.1), which the path builder does not implement.
//!
//! Any policy is acceptable to the server. So they matter only if a CA sets `requireExplicitPolicy`: then one policy
//! must hold along the whole path. For that the lowest level of the RFC's policy tree is enough, kept as a set.

use super::rejection::Rejection;
use super::x509::X509;
use std::collections::BTreeSet;
use x509_parser::extensions::ParsedExtension;
use x509_parser::oid_registry::{
    OID_X509_EXT_INHIBIT_ANY_POLICY, OID_X509_EXT_POLICY_CONSTRAINTS, OID_X509_EXT_POLICY_MAPPINGS,
};

/// `anyPolicy`, 2.5.29.32.0.
const ANY: &[u8] = &[0x55, 0x1d, 0x20, 0];
/// Value of a counter that no certificate has set.
const NEVER: u32 = u32::MAX;

/// The policy extensions of one certificate.
struct Extensions<'a> {
    policies: BTreeSet<&'a [u8]>,
    /// Pairs of the issuer's policy and the subject's.
    mappings: Vec<(&'a [u8], &'a [u8])>,
    require_explicit: u32,
    inhibit_mapping: u32,
    inhibit_any: u32,
}

/// Checks a path, given from the certificate below the trust anchor down to the leaf.
pub(super) fn check(path: &[&X509<'_>]) -> Result<(), Rejection> {
    let mut valid = BTreeSet::from([ANY]);
    // Each counts the certificates until its restriction applies.
    let (mut require_explicit, mut inhibit_mapping, mut inhibit_any) = (NEVER, NEVER, NEVER);
    for (at, certificate) in path.iter().enumerate() {
        let own = Extensions::of(certificate).ok_or(Rejection::Policies)?;
        let is_leaf = at + 1 == path.len();
        let counts = is_leaf || !certificate.is_self_issued();
        let holds = |valid: &BTreeSet<&[u8]>, policy: &[u8]| valid.contains(policy) || valid.contains(ANY);

        let mut next: BTreeSet<&[u8]> =
            own.policies.iter().copied().filter(|id| *id != ANY && holds(&valid, id)).collect();
        if own.policies.contains(ANY) && (inhibit_any > 0 || !counts) {
            next.append(&mut valid);
        }
        valid = next.clone();
        if !is_leaf {
            if own.mappings.iter().any(|(from, to)| *from == ANY || *to == ANY) {
                return Err(Rejection::Policies);
            }
            own.mappings.iter().for_each(|(from, _)| _ = valid.remove(from));
            let mapped = own.mappings.iter().filter(|(from, _)| inhibit_mapping > 0 && holds(&next, from));
            valid.extend(mapped.map(|(_, to)| *to));
        }
        let step = |counter: u32, limit: u32| counter.saturating_sub(counts.into()).min(limit);
        require_explicit = step(require_explicit, own.require_explicit);
        inhibit_mapping = step(inhibit_mapping, own.inhibit_mapping);
        inhibit_any = step(inhibit_any, own.inhibit_any);
    }
    if require_explicit == 0 && valid.is_empty() { Err(Rejection::Policies) } else { Ok(()) }
}

impl<'a> Extensions<'a> {
    /// Returns `None` if a restriction cannot be read. Policies that cannot be read count as absent.
    fn of(certificate: &'a X509<'_>) -> Option<Extensions<'a>> {
        let (policies, mappings) = Default::default();
        let mut own =
            Extensions { policies, mappings, require_explicit: NEVER, inhibit_mapping: NEVER, inhibit_any: NEVER };
        let restrictions =
            [OID_X509_EXT_POLICY_CONSTRAINTS, OID_X509_EXT_POLICY_MAPPINGS, OID_X509_EXT_INHIBIT_ANY_POLICY];
        for extension in certificate.fields.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::CertificatePolicies(all) => {
                    own.policies.extend(all.iter().map(|policy| policy.policy_id.as_bytes()));
                }
                ParsedExtension::PolicyMappings(all) => {
                    let pairs = all.mappings.iter().map(|one| (&one.issuer_domain_policy, &one.subject_domain_policy));
                    own.mappings.extend(pairs.map(|(from, to)| (from.as_bytes(), to.as_bytes())));
                }
                ParsedExtension::PolicyConstraints(constraints) => {
                    own.require_explicit = constraints.require_explicit_policy.unwrap_or(NEVER);
                    own.inhibit_mapping = constraints.inhibit_policy_mapping.unwrap_or(NEVER);
                }
                ParsedExtension::InhibitAnyPolicy(inhibit) => own.inhibit_any = inhibit.skip_certs,
                _ if restrictions.contains(&extension.oid) => return None,
                _ => {}
            }
        }
        Some(own)
    }
}

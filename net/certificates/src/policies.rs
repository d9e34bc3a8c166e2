//! Certificate policies (RFC 5280, 6.1), which the path builder does not implement.
//!
//! Any policy is acceptable to the server. Policies matter only if a CA sets `requireExplicitPolicy`: then one policy
//! must hold along the whole path. For that the lowest level of the RFC's policy tree is enough, kept as a set.

use super::rejection::Rejection;
use super::x509::X509;
use std::collections::BTreeSet;
use x509_parser::extensions::ParsedExtension;
use x509_parser::oid_registry::{
    OID_X509_EXT_INHIBIT_ANY_POLICY, OID_X509_EXT_POLICY_CONSTRAINTS, OID_X509_EXT_POLICY_MAPPINGS,
};

/// `anyPolicy`, 2.5.29.32.0.
const ANY_POLICY: &[u8] = &[0x55, 0x1d, 0x20, 0];
/// Value of a counter that no certificate has set.
const UNLIMITED: u32 = u32::MAX;

/// The policy extensions of one certificate.
struct Extensions<'a> {
    policies: BTreeSet<&'a [u8]>,
    /// Pairs of the issuer's policy and the subject's.
    mappings: Vec<(&'a [u8], &'a [u8])>,
    /// This and the next two fields are the numbers of certificates until a restriction applies, or [`UNLIMITED`].
    require_explicit: u32,
    inhibit_mapping: u32,
    inhibit_any: u32,
}

/// Checks a path, given from the certificate below the trust anchor down to the leaf.
pub(super) fn check(path: &[&X509<'_>]) -> Result<(), Rejection> {
    let mut valid = BTreeSet::from([ANY_POLICY]);
    // Each counts the certificates until its restriction applies.
    let (mut require_explicit, mut inhibit_mapping, mut inhibit_any) = (UNLIMITED, UNLIMITED, UNLIMITED);
    for (index, certificate) in path.iter().enumerate() {
        let extensions = Extensions::read(certificate).ok_or(Rejection::Policies)?;
        let is_leaf = index + 1 == path.len();
        // Self-issued intermediate certificates do not advance the counters.
        let is_counted = is_leaf || !certificate.is_self_issued();
        let is_valid = |valid: &BTreeSet<&[u8]>, policy: &[u8]| valid.contains(policy) || valid.contains(ANY_POLICY);

        // Section 6.1.3 (d): the policies of this certificate that were valid above it.
        let mut before_mapping: BTreeSet<&[u8]> =
            extensions.policies.iter().copied().filter(|id| *id != ANY_POLICY && is_valid(&valid, id)).collect();
        if extensions.policies.contains(ANY_POLICY) && (inhibit_any > 0 || !is_counted) {
            before_mapping.append(&mut valid);
        }
        valid = before_mapping.clone();
        // Section 6.1.4 (a) and (b): a mapped policy is replaced, or dropped if mapping is inhibited.
        if !is_leaf {
            if extensions.mappings.iter().any(|(from, to)| *from == ANY_POLICY || *to == ANY_POLICY) {
                return Err(Rejection::Policies);
            }
            for (from, _) in &extensions.mappings {
                valid.remove(from);
            }
            let mapped =
                extensions.mappings.iter().filter(|(from, _)| inhibit_mapping > 0 && is_valid(&before_mapping, from));
            valid.extend(mapped.map(|(_, to)| *to));
        }
        let count_down = |counter: u32, limit: u32| counter.saturating_sub(is_counted.into()).min(limit);
        require_explicit = count_down(require_explicit, extensions.require_explicit);
        inhibit_mapping = count_down(inhibit_mapping, extensions.inhibit_mapping);
        inhibit_any = count_down(inhibit_any, extensions.inhibit_any);
    }
    if require_explicit == 0 && valid.is_empty() { Err(Rejection::Policies) } else { Ok(()) }
}

impl<'a> Extensions<'a> {
    /// Returns `None` if a restriction cannot be read. Policies that cannot be read count as absent.
    fn read(certificate: &'a X509<'_>) -> Option<Extensions<'a>> {
        let mut extensions = Extensions {
            policies: BTreeSet::new(),
            mappings: Vec::new(),
            require_explicit: UNLIMITED,
            inhibit_mapping: UNLIMITED,
            inhibit_any: UNLIMITED,
        };
        let restrictions =
            [OID_X509_EXT_POLICY_CONSTRAINTS, OID_X509_EXT_POLICY_MAPPINGS, OID_X509_EXT_INHIBIT_ANY_POLICY];
        for extension in certificate.fields.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::CertificatePolicies(all) => {
                    extensions.policies.extend(all.iter().map(|policy| policy.policy_id.as_bytes()));
                }
                ParsedExtension::PolicyMappings(all) => {
                    let pairs = all
                        .mappings
                        .iter()
                        .map(|mapping| (&mapping.issuer_domain_policy, &mapping.subject_domain_policy));
                    extensions.mappings.extend(pairs.map(|(from, to)| (from.as_bytes(), to.as_bytes())));
                }
                ParsedExtension::PolicyConstraints(constraints) => {
                    extensions.require_explicit = constraints.require_explicit_policy.unwrap_or(UNLIMITED);
                    extensions.inhibit_mapping = constraints.inhibit_policy_mapping.unwrap_or(UNLIMITED);
                }
                ParsedExtension::InhibitAnyPolicy(inhibit) => extensions.inhibit_any = inhibit.skip_certs,
                _ if restrictions.contains(&extension.oid) => return None,
                _ => {}
            }
        }
        Some(extensions)
    }
}

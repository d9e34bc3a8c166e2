//! Builds and validates the certificate path from a peer's certificate to a trust anchor.
//!
//! `rustls-webpki`, the *builder*, searches the paths, with backtracking. It checks signatures, validity periods, basic
//! constraints, extended key usage, and name constraints on hosts. It hands each path that passes to `check_path` for
//! the remaining rules, revocation among them, and continues the search if that fails. So one path has to satisfy all
//! rules, and the rules are the same for every kind of certificate (see `normalize.rs`).

use super::der::{SEQUENCE, encode};
use super::name_constraints::NameConstraints;
use super::names::implied_names;
use super::normalize::{self, Normalized, OriginalSignatures};
use super::policies;
use super::rejection::{Rejection, translate};
use super::revocation::Revocations;
use super::x509::{Issuer, X509};
use rustls::CertificateError;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use std::cell::{Cell, OnceCell};
use std::sync::{Arc, OnceLock};
use webpki::{
    EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter, RequiredEkuNotFoundContext, VerifiedPath,
};
use x509_parser::extensions::KeyUsage;

/// Intermediate certificates of a peer beyond this number are ignored.
const MAX_INTERMEDIATES: usize = 32;
/// Limit on the certificates that one search visits. The builder's own, 200,000, would stall an event loop.
const MAX_VISITS: u32 = 200;

// Object identifiers in DER: 1.3.6.1.5.5.7.3.1, 1.3.6.1.5.5.7.3.2 and 2.5.29.37.0.
const SERVER_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 1];
const CLIENT_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 2];
const ANY_EXTENDED_KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x25, 0];

/// Role in which a certificate is presented.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    /// The side that accepts the connection.
    Server,
    /// The side that connects. It may be another server, whose certificate is then matched with host names.
    Client,
    /// A client whose certificate is never matched with a host name.
    Application,
}

/// Validates paths to a set of trust anchors.
pub(super) struct PathValidator {
    /// The anchors as the builder sees them, in the order of `anchors`.
    normalized_anchors: Vec<TrustAnchor<'static>>,
    anchors: Vec<Anchor>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    /// `None`: revocation is not checked.
    revocations: Option<Arc<Revocations>>,
}

struct Anchor {
    issuer: Issuer,
    constraints: NameConstraints,
}

impl PathValidator {
    pub(super) fn new(algorithms: WebPkiSupportedAlgorithms, revocations: Option<Arc<Revocations>>) -> PathValidator {
        PathValidator { normalized_anchors: Vec::new(), anchors: Vec::new(), algorithms, revocations }
    }

    /// Adds a trust anchor, unless its name constraints are malformed. They could not be enforced then, so its
    /// certificates are rejected as having an unknown issuer, while the other CAs of the store remain usable.
    pub(super) fn add_anchor(&mut self, anchor: &TrustAnchor<'_>, signs_crls: bool) {
        let Some((copy, constraints)) = normalize::anchor(anchor) else { return };
        let [name, key] =
            [&anchor.subject, &anchor.subject_public_key_info].map(|content| encode(SEQUENCE, &[content]));
        let issuer = Issuer { name, key, signs_crls };
        if let Some(revocations) = &self.revocations {
            revocations.add_configured_issuer(issuer.clone());
        }
        self.normalized_anchors.push(copy);
        self.anchors.push(Anchor { issuer, constraints });
    }

    /// Checks that there is a valid path from `leaf` to an anchor, through any of the `intermediates`.
    pub(super) fn validate<'a>(
        &self,
        leaf: X509<'a>,
        intermediates: impl Iterator<Item = &'a CertificateDer<'a>>,
        now: UnixTime,
        role: Role,
    ) -> Result<(), CertificateError> {
        let implied = implied_names(&leaf, role != Role::Application);
        let mut chain = vec![Normalized::leaf(leaf, &implied).ok_or(CertificateError::BadEncoding)?];
        // Malformed certificates are skipped: a valid path may exist without them.
        for original in intermediates.take(MAX_INTERMEDIATES).filter_map(|der| X509::read(der)) {
            chain.extend(Normalized::intermediate(original, chain.len() as u8));
        }
        let normalized_chain: Vec<CertificateDer<'_>> =
            chain.iter().map(|certificate| CertificateDer::from(&certificate.copy[..])).collect();
        let signatures =
            OriginalSignatures { chain: &chain, algorithms: &self.algorithms, unsupported: OnceLock::new() };

        // The callback can return only the builder's errors, so the real one is kept aside.
        let rejected = OnceCell::new();
        let callback = |path: &VerifiedPath<'_>| {
            let anchor = self.normalized_anchors.iter().position(|copy| std::ptr::eq(copy, path.anchor()));
            let anchor = &self.anchors[anchor.expect("the builder returns one of the anchors that it was given")];
            let originals = path.intermediate_certificates().rev().map(|used| {
                chain
                    .iter()
                    .find(|certificate| certificate.copy == used.der())
                    .expect("the builder uses only the copies")
            });
            let path: Vec<&Normalized<'_>> = originals.chain([&chain[0]]).collect();
            self.check_path(anchor, &path, now).map_err(|error| {
                rejected.get_or_init(|| error);
                webpki::Error::UnknownIssuer
            })
        };
        let leaf = EndEntityCert::try_from(&normalized_chain[0]).map_err(translate)?;
        let purpose = PurposeValidator { role, visits: Cell::new(0) };
        let found = leaf.verify_for_usage(
            &[&signatures],
            &self.normalized_anchors,
            &normalized_chain[1..],
            now,
            purpose,
            None,
            Some(&callback),
        );
        let Err(error) = found else { return Ok(()) };
        // A path that has reached the callback came closest to being valid.
        Err(match (rejected.get(), signatures.unsupported.get(), error) {
            (Some(rejected), _, _) => rejected.clone(),
            (None, Some(algorithm), webpki::Error::InvalidSignatureForPublicKey) => {
                CertificateError::UnsupportedSignatureAlgorithmContext {
                    signature_algorithm_id: algorithm.clone(),
                    supported_algorithms: Vec::new(),
                }
            }
            (None, _, error) => translate(error),
        })
    }

    /// Checks the rules that the builder leaves out. `path` leads from the certificate below the anchor to the leaf.
    fn check_path(&self, anchor: &Anchor, path: &[&Normalized<'_>], now: UnixTime) -> Result<(), CertificateError> {
        let originals: Vec<&X509<'_>> = path.iter().map(|certificate| &certificate.original).collect();
        for (index, certificate) in originals.iter().enumerate() {
            let is_leaf = index + 1 == path.len();
            certificate.check_extensions()?;
            // Every supported key exchange has the peer sign with its key.
            if is_leaf && !certificate.allows(KeyUsage::digital_signature) {
                return Err(CertificateError::InvalidPurpose);
            }
            if !is_leaf && !certificate.allows(KeyUsage::key_cert_sign) {
                return Err(Rejection::IssuerKeyUsage.into());
            }
            if is_leaf || !certificate.is_self_issued() {
                anchor.constraints.check(certificate)?;
                path[..index].iter().try_for_each(|above| above.constraints.check(certificate))?;
            }
        }
        policies::check(&originals)?;
        // Last, because it may start downloads, which only an otherwise valid path may do.
        match &self.revocations {
            Some(revocations) => revocations.check_path(&anchor.issuer, &originals, now, &self.algorithms),
            None => Ok(()),
        }
    }
}

/// Requires the role's extended key usage, or `anyExtendedKeyUsage`, of every certificate that has the extension.
/// It also enforces `MAX_VISITS`, because the builder's own limit is not configurable.
struct PurposeValidator {
    role: Role,
    /// The builder calls this validator once for each certificate that it visits.
    visits: Cell<u32>,
}

impl ExtendedKeyUsageValidator for PurposeValidator {
    fn validate(&self, purposes: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        if self.visits.replace(self.visits.get() + 1) >= MAX_VISITS {
            return Err(webpki::Error::MaximumPathBuildCallsExceeded);
        }
        let required = if self.role == Role::Server { SERVER_AUTH } else { CLIENT_AUTH };
        let present = purposes.collect::<Result<Vec<_>, _>>()?;
        let has = |id| present.contains(&KeyPurposeId::new(id));
        if present.is_empty() || has(required) || has(ANY_EXTENDED_KEY_USAGE) {
            return Ok(());
        }
        let context =
            RequiredEkuNotFoundContext { required: webpki::KeyUsage::required(required), present: Vec::new() };
        Err(webpki::Error::RequiredEkuNotFoundContext(context))
    }
}

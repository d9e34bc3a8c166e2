//! Rewrites certificates into the form that the path builder (`rustls-webpki`) accepts.
//!
//! The builder follows the rules of the public web. Private CAs issue certificates that Java and OpenSSL accept and the
//! builder cannot parse or rejects. So it is given a copy of *every* certificate, which differs as follows:
//!
//! - The version is 3. A copy of version 1 has no basic constraints, so it cannot be an intermediate CA.
//! - The leaf has no basic constraints, since it may have `CA:TRUE`.
//! - The leaf's alternative names include every other host that it can match, so that name constraints apply to them.
//! - Extensions and name constraints that the builder does not process are left out. `path.rs` checks them on the
//!   originals.
//! - The signature is the original's index in the chain, and the key wraps the original key. To verify a copy,
//!   [`OriginalSignatures`] verifies the *original's* signature over the *original's* bytes.
//!
//! A copy is a function of the signed bytes of its original, so that signature vouches for everything in the copy.

use super::der::{self, BIT_STRING, Element, INTEGER, OCTET_STRING, OID, SEQUENCE, encode};
use super::name_constraints::NameConstraints;
use super::signature::SignatureError;
use super::x509::X509;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, TrustAnchor,
};
use std::fmt;
use std::sync::OnceLock;
use x509_parser::asn1_rs::Oid;
use x509_parser::oid_registry::{
    OID_X509_EXT_BASIC_CONSTRAINTS, OID_X509_EXT_EXTENDED_KEY_USAGE, OID_X509_EXT_NAME_CONSTRAINTS,
    OID_X509_EXT_SUBJECT_ALT_NAME,
};

// DER tags of two optional fields of a `TBSCertificate`.
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;
/// The algorithm of all keys and signatures in copies: 2.999, the object identifier for examples.
const PLACEHOLDER_ALGORITHM: &[u8] = &[OID, 2, 0x88, 0x37];

/// A certificate of the peer's chain, and the copy for the builder.
pub(super) struct Normalized<'a> {
    pub(super) original: X509<'a>,
    pub(super) copy: CertificateDer<'static>,
    /// The name constraints that are not in the copy.
    pub(super) constraints: NameConstraints,
}

impl<'a> Normalized<'a> {
    /// Normalizes the leaf, which has index 0. `implied_names` are `GeneralName`s in DER.
    pub(super) fn leaf(original: X509<'a>, implied_names: &[u8]) -> Option<Normalized<'a>> {
        let stated = match original.extension(&OID_X509_EXT_SUBJECT_ALT_NAME) {
            Some(names) => Element::first(names.value)?.content,
            None => &[],
        };
        // The implied names come first: after a truncated name they would be read as its content.
        let names = encode_extension(&OID_X509_EXT_SUBJECT_ALT_NAME, &encode(SEQUENCE, &[implied_names, stated]));
        let copy = encode_copy(&original, 0, &[&names, &copy_extension(&original, &OID_X509_EXT_EXTENDED_KEY_USAGE)])?;
        Some(Normalized { original, copy, constraints: NameConstraints::default() })
    }

    /// Normalizes a possible intermediate CA, which will have this index in the chain.
    pub(super) fn intermediate(original: X509<'a>, index: u8) -> Option<Normalized<'a>> {
        let (constraints, for_builder) = match original.extension(&OID_X509_EXT_NAME_CONSTRAINTS) {
            Some(all) => {
                // Anything but exactly one sequence would be read as an empty or a shorter list.
                let [list @ Element { tag: SEQUENCE, .. }] = der::split(all.value, 1)?[..] else { return None };
                NameConstraints::split(list.content)?
            }
            None => Default::default(),
        };
        let for_builder = encode_extension(&OID_X509_EXT_NAME_CONSTRAINTS, &encode(SEQUENCE, &[&for_builder]));
        let others = [OID_X509_EXT_BASIC_CONSTRAINTS, OID_X509_EXT_EXTENDED_KEY_USAGE, OID_X509_EXT_SUBJECT_ALT_NAME];
        let copy =
            encode_copy(&original, index, &[&for_builder, &others.map(|id| copy_extension(&original, &id)).concat()])?;
        Some(Normalized { original, copy, constraints })
    }
}

/// Returns the copy of a trust anchor, and the name constraints that are not in it.
pub(super) fn anchor(original: &TrustAnchor<'_>) -> Option<(TrustAnchor<'static>, NameConstraints)> {
    let (constraints, for_builder) = NameConstraints::split(original.name_constraints.as_deref().unwrap_or(&[]))?;
    let copy = TrustAnchor {
        subject: original.subject.to_vec().into(),
        subject_public_key_info: wrap_key(&encode(SEQUENCE, &[&original.subject_public_key_info])).into(),
        name_constraints: Some(for_builder.into()),
    };
    Some((copy, constraints))
}

/// Encodes the copy of a certificate, with these extensions. Returns `None` if the original is malformed.
fn encode_copy(original: &X509<'_>, index: u8, extensions: &[&[u8]]) -> Option<CertificateDer<'static>> {
    // A `TBSCertificate` has at most ten fields.
    let fields = der::split(original.signed.message.content, 10)?;
    let fields = if fields.first()?.tag == VERSION { &fields[1..] } else { &fields[..] };
    let [serial, algorithm, issuer, validity, subject, key, ..] = fields else { return None };
    // Versions are encoded from 0, and only version 3 may have extensions.
    let has_valid_version = match original.fields.version().0 {
        0 | 1 => original.fields.extensions().is_empty(),
        version => version == 2,
    };
    if !has_valid_version || algorithm.content != original.signed.algorithm {
        return None;
    }
    let version = encode(VERSION, &[&[INTEGER, 1, 2]]);
    let algorithm = encode(SEQUENCE, &[PLACEHOLDER_ALGORITHM]);
    let key = encode(SEQUENCE, &[&wrap_key(key.raw)]);
    let extensions = encode(EXTENSIONS, &[&encode(SEQUENCE, extensions)]);
    let message =
        encode(SEQUENCE, &[&version, serial.raw, &algorithm, issuer.raw, validity.raw, subject.raw, &key, &extensions]);
    Some(encode(SEQUENCE, &[&message, &algorithm, &encode(BIT_STRING, &[&[0, index]])]).into())
}

/// Returns the content of a `SubjectPublicKeyInfo` whose key is this whole `SubjectPublicKeyInfo`.
fn wrap_key(key: &[u8]) -> Vec<u8> {
    [encode(SEQUENCE, &[PLACEHOLDER_ALGORITHM]), encode(BIT_STRING, &[&[0], key])].concat()
}

fn encode_extension(id: &Oid<'_>, value: &[u8]) -> Vec<u8> {
    encode(SEQUENCE, &[&encode(OID, &[id.as_bytes()]), &encode(OCTET_STRING, &[value])])
}

/// Returns this extension of the original in DER, or no bytes if it has none.
fn copy_extension(original: &X509<'_>, id: &Oid<'_>) -> Vec<u8> {
    original.extension(id).map(|found| encode_extension(id, found.value)).unwrap_or_default()
}

/// The only signature algorithm that the builder is given.
pub(super) struct OriginalSignatures<'a> {
    pub(super) chain: &'a [Normalized<'a>],
    pub(super) algorithms: &'a WebPkiSupportedAlgorithms,
    /// The first algorithm that was not supported. The builder learns only that a signature has failed.
    pub(super) unsupported: OnceLock<Vec<u8>>,
}

impl fmt::Debug for OriginalSignatures<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OriginalSignatures").finish_non_exhaustive()
    }
}

impl SignatureVerificationAlgorithm for OriginalSignatures<'_> {
    fn verify_signature(&self, key: &[u8], _copy: &[u8], index: &[u8]) -> Result<(), InvalidSignature> {
        let [index] = index else { return Err(InvalidSignature) };
        let signed = self.chain.get(usize::from(*index)).ok_or(InvalidSignature)?.original.signed;
        signed.verify(key, self.algorithms).map_err(|error| {
            if error == SignatureError::Unsupported {
                self.unsupported.get_or_init(|| signed.algorithm.to_vec());
            }
            InvalidSignature
        })
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        AlgorithmIdentifier::from_slice(PLACEHOLDER_ALGORITHM)
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        AlgorithmIdentifier::from_slice(PLACEHOLDER_ALGORITHM)
    }
}

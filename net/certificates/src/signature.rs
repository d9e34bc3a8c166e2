//! Verifies the signatures of certificates, CRLs and OCSP responses.
//!
//! The TLS provider's algorithms do the work, except for RSA-PSS (RFC 4055). For that, they support only salts of
//! the digest's length and keys of type RSA, while OpenSSL 3.0 signs with the longest salt.

use super::der::{self, Element};
use aws_lc_rs::signature::{
    RSA_PSS_2048_8192_SHA256, RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512, RsaPssSaltLength,
    VerificationAlgorithm,
};
use rustls::SignatureScheme;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::SignatureVerificationAlgorithm;
use std::ops::RangeInclusive;
use x509_parser::asn1_rs::{Any, FromDer, Oid, oid};
use x509_parser::oid_registry::{
    OID_NIST_HASH_SHA256, OID_NIST_HASH_SHA384, OID_NIST_HASH_SHA512, OID_PKCS1_RSAENCRYPTION, OID_PKCS1_RSASSAPSS,
};
use x509_parser::signature_algorithm::RsaSsaPssParams;

/// Supported sizes of RSA keys, the same as the provider's.
const RSA_BITS: RangeInclusive<usize> = 2048..=8192;
const MGF1: Oid<'static> = oid!(1.2.840.113549.1.1.8);

/// The TLS signature schemes `rsa_pss_pss_*`, for keys of type RSASSA-PSS. rustls has no names for them, and offers
/// them only in TLS 1.3.
pub(super) const PSS_KEY_SCHEMES: [(SignatureScheme, PssParameters); 3] = [
    (SignatureScheme::Unknown(0x0809), PssParameters { hash: Hash::Sha256, salt_len: 32 }),
    (SignatureScheme::Unknown(0x080a), PssParameters { hash: Hash::Sha384, salt_len: 48 }),
    (SignatureScheme::Unknown(0x080b), PssParameters { hash: Hash::Sha512, salt_len: 64 }),
];

/// Reason why a signature is not accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SignatureError {
    /// The algorithm, or the type or size of the key, is not supported.
    Unsupported,
    Invalid,
}

/// A signed structure: a certificate, a CRL or an OCSP response.
#[derive(Clone, Copy)]
pub(super) struct Signed<'a> {
    pub(super) message: Element<'a>,
    /// Content of the `AlgorithmIdentifier`.
    pub(super) algorithm: &'a [u8],
    signature: &'a [u8],
    /// The element after the signature. Only OCSP responses have one: their signer's certificates.
    pub(super) attachment: Option<Element<'a>>,
}

impl<'a> Signed<'a> {
    pub(super) fn read(der: &'a [u8]) -> Option<Signed<'a>> {
        let parts = der::split(Element::first(der)?.content, 4)?;
        let [message, algorithm, signature, rest @ ..] = &parts[..] else { return None };
        let (signature, attachment) = (signature.bits()?, rest.first().copied());
        Some(Signed { message: *message, algorithm: algorithm.content, signature, attachment })
    }

    /// Verifies the signature with a `SubjectPublicKeyInfo` in DER.
    pub(super) fn verify(&self, key: &[u8], algorithms: &WebPkiSupportedAlgorithms) -> Result<(), SignatureError> {
        let key = PublicKey::read(key).ok_or(SignatureError::Invalid)?;
        if key.rsa_size_in_bits().is_some_and(|bits| !RSA_BITS.contains(&bits)) {
            return Err(SignatureError::Unsupported);
        }
        let (message, signature) = (self.message.raw, self.signature);
        let is_valid = match split_algorithm_id(self.algorithm) {
            Some((id, parameters)) if id == OID_PKCS1_RSASSAPSS => {
                let parameters = PssParameters::read(parameters).ok_or(SignatureError::Unsupported)?;
                key.has_signed_with_pss(parameters, message, signature)
            }
            _ => {
                let mut supported = algorithms.all.iter();
                let algorithm =
                    supported.find(|known| known.signature_alg_id().as_ref() == self.algorithm && key.is_for(**known));
                key.has_signed(*algorithm.ok_or(SignatureError::Unsupported)?, message, signature)
            }
        };
        if is_valid { Ok(()) } else { Err(SignatureError::Invalid) }
    }
}

/// Splits the content of an `AlgorithmIdentifier` into the identifier and the DER of its parameters.
fn split_algorithm_id(content: &[u8]) -> Option<(Oid<'_>, &[u8])> {
    Oid::from_der(content).ok().map(|(parameters, id)| (id, parameters))
}

/// A public key, in its parts.
pub(super) struct PublicKey<'a> {
    algorithm: &'a [u8],
    bits: &'a [u8],
}

impl<'a> PublicKey<'a> {
    /// Reads a `SubjectPublicKeyInfo` in DER.
    pub(super) fn read(der: &'a [u8]) -> Option<PublicKey<'a>> {
        let [algorithm, bits] = der::split(Element::first(der)?.content, 2)?[..] else { return None };
        Some(PublicKey { algorithm: algorithm.content, bits: bits.bits()? })
    }

    /// Returns the key without its algorithm.
    pub(super) fn bits(&self) -> &[u8] {
        self.bits
    }

    /// Returns true if the key's type is RSASSA-PSS, which allows no other padding.
    pub(super) fn is_pss_only(&self) -> bool {
        split_algorithm_id(self.algorithm).is_some_and(|(id, _)| id == OID_PKCS1_RSASSAPSS)
    }

    fn is_for(&self, algorithm: &dyn SignatureVerificationAlgorithm) -> bool {
        algorithm.public_key_alg_id().as_ref() == self.algorithm
    }

    /// Returns true if the key is one for this algorithm, and the signature was made with its private half.
    pub(super) fn has_signed(
        &self,
        algorithm: &dyn SignatureVerificationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        self.is_for(algorithm) && algorithm.verify_signature(self.bits, message, signature).is_ok()
    }

    /// As [`PublicKey::has_signed`], for RSA-PSS.
    pub(super) fn has_signed_with_pss(&self, parameters: PssParameters, message: &[u8], signature: &[u8]) -> bool {
        // A key of type RSASSA-PSS may prescribe the digest and a minimum length of the salt.
        let is_allowed = match split_algorithm_id(self.algorithm) {
            Some((_, limits)) if self.is_pss_only() && !limits.is_empty() => PssParameters::read(limits)
                .is_some_and(|limits| limits.hash == parameters.hash && limits.salt_len <= parameters.salt_len),
            _ => true,
        };
        let algorithm = match parameters.hash {
            Hash::Sha256 => &RSA_PSS_2048_8192_SHA256,
            Hash::Sha384 => &RSA_PSS_2048_8192_SHA384,
            Hash::Sha512 => &RSA_PSS_2048_8192_SHA512,
        };
        let algorithm = algorithm.copy_with_pss_salt_length(RsaPssSaltLength::Custom(parameters.salt_len));
        is_allowed && self.rsa_size_in_bits().is_some() && algorithm.verify_sig(self.bits, message, signature).is_ok()
    }

    /// Returns the size of the modulus, if this is an RSA key of either type.
    fn rsa_size_in_bits(&self) -> Option<usize> {
        split_algorithm_id(self.algorithm)
            .filter(|(id, _)| *id == OID_PKCS1_RSAENCRYPTION || *id == OID_PKCS1_RSASSAPSS)?;
        let [modulus, _exponent] = der::split(Element::first(self.bits)?.content, 2)?[..] else { return None };
        // DER has a leading zero byte only before a set bit.
        Some(modulus.content.len() * 8 - modulus.content.first()?.leading_zeros() as usize)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

/// Parameters of an RSA-PSS signature.
#[derive(Clone, Copy)]
pub(super) struct PssParameters {
    hash: Hash,
    /// Length of the salt in bytes.
    salt_len: u16,
}

impl PssParameters {
    /// Reads `RSASSA-PSS-params`; `None` unless the message and the mask use the same SHA-2 digest.
    fn read(der: &[u8]) -> Option<PssParameters> {
        let parameters = RsaSsaPssParams::try_from(Any::from_der(der).ok()?.1).ok()?;
        let (id, mask) = (parameters.hash_algorithm_oid(), parameters.mask_gen_algorithm().ok()?);
        let hashes = [
            (OID_NIST_HASH_SHA256, Hash::Sha256),
            (OID_NIST_HASH_SHA384, Hash::Sha384),
            (OID_NIST_HASH_SHA512, Hash::Sha512),
        ];
        let (_, hash) = hashes.into_iter().find(|(known, _)| known == id)?;
        let is_supported = mask.mgf == MGF1 && mask.hash == *id && parameters.trailer_field() == 1;
        is_supported.then_some(PssParameters { hash, salt_len: parameters.salt_length().try_into().ok()? })
    }
}

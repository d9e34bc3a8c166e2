//! The ECDSA variants that `ring` lacks: the curve P-521, SHA-512 on the smaller curves, and private keys that are
//! stored without their public key, as Java does.
//!
//! Another provider for all of TLS (`aws-lc-rs`) has the curve, too. It would replace the cryptography of every
//! connection, and bring a second C library to build and to ship, for keys that few users have. These are small crates
//! in Rust, and only connections with such keys use them.

use p256::pkcs8::EncodePrivateKey;
use rustls::crypto::KeyProvider;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, PrivatePkcs8KeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};
use sha2::{Digest, Sha256, Sha384, Sha512};
use std::sync::Arc;

/// Verifies a signature. The arguments are the public key, the message and the signature.
type VerifyFn = fn(&[u8], &[u8], &[u8]) -> Result<(), InvalidSignature>;

/// Signatures over one hash, by keys on one curve.
#[derive(Debug)]
struct Ecdsa {
    curve: AlgorithmIdentifier,
    signature: AlgorithmIdentifier,
    verify: VerifyFn,
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        (self.verify)(key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.curve
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.signature
    }
}

macro_rules! verify {
    ($curve:ident, $hash:ty) => {
        |key, message, signature| {
            use $curve::ecdsa::signature::hazmat::PrehashVerifier;
            use $curve::ecdsa::{DerSignature, VerifyingKey};
            let key = VerifyingKey::from_sec1_bytes(key).map_err(|_| InvalidSignature)?;
            let signature = DerSignature::try_from(signature).map_err(|_| InvalidSignature)?;
            key.verify_prehash(&<$hash>::digest(message), &signature).map_err(|_| InvalidSignature)
        }
    };
}

static P256_SHA512: Ecdsa =
    Ecdsa { curve: alg_id::ECDSA_P256, signature: alg_id::ECDSA_SHA512, verify: verify!(p256, Sha512) };
static P384_SHA512: Ecdsa =
    Ecdsa { curve: alg_id::ECDSA_P384, signature: alg_id::ECDSA_SHA512, verify: verify!(p384, Sha512) };
static P521_SHA256: Ecdsa =
    Ecdsa { curve: alg_id::ECDSA_P521, signature: alg_id::ECDSA_SHA256, verify: verify!(p521, Sha256) };
static P521_SHA384: Ecdsa =
    Ecdsa { curve: alg_id::ECDSA_P521, signature: alg_id::ECDSA_SHA384, verify: verify!(p521, Sha384) };
static P521_SHA512: Ecdsa =
    Ecdsa { curve: alg_id::ECDSA_P521, signature: alg_id::ECDSA_SHA512, verify: verify!(p521, Sha512) };

type Algorithms = &'static [&'static dyn SignatureVerificationAlgorithm];

pub(super) static EXTRA_ALGORITHMS: Algorithms =
    &[&P256_SHA512, &P384_SHA512, &P521_SHA256, &P521_SHA384, &P521_SHA512];

static WITH_SHA256: Algorithms = &[&P521_SHA256];
static WITH_SHA384: Algorithms = &[&P521_SHA384];
static WITH_SHA512: Algorithms = &[&P521_SHA512, &P384_SHA512, &P256_SHA512];

/// Returns the algorithms to append to `ring`'s for a signature scheme of TLS. Version 1.3 takes the first of the
/// combined list; in version 1.2 a scheme names only the hash.
pub(super) fn extra_algorithms_for(scheme: SignatureScheme) -> Algorithms {
    match scheme {
        SignatureScheme::ECDSA_NISTP256_SHA256 => WITH_SHA256,
        SignatureScheme::ECDSA_NISTP384_SHA384 => WITH_SHA384,
        SignatureScheme::ECDSA_NISTP521_SHA512 => WITH_SHA512,
        _ => &[],
    }
}

/// Loads private keys with `ring`, and falls back to this module for those that it rejects.
#[derive(Debug)]
pub(super) struct KeyLoader;

impl KeyProvider for KeyLoader {
    fn load_private_key(&self, key: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        any_supported_type(&key).or_else(|error| match with_public_key(key.secret_der()) {
            Some(pair) => any_supported_type(&PrivateKeyDer::from(pair)),
            None => P521Key::read(key.secret_der()).map(|key| Arc::new(key) as _).ok_or(error),
        })
    }
}

/// Re-encodes a P-256 or P-384 private key together with its public key, which `ring` requires. Returns `None` for any
/// other key.
fn with_public_key(der: &[u8]) -> Option<PrivatePkcs8KeyDer<'static>> {
    let p256 = || p256::SecretKey::from_der(der).ok()?.to_pkcs8_der().ok();
    let p384 = || p384::SecretKey::from_der(der).ok()?.to_pkcs8_der().ok();
    p256().or_else(p384).map(|document| document.as_bytes().to_vec().into())
}

/// A private key on P-521.
struct P521Key {
    secret: p521::ecdsa::SigningKey,
    public: SubjectPublicKeyInfoDer<'static>,
}

impl P521Key {
    fn read(der: &[u8]) -> Option<P521Key> {
        let secret = p521::ecdsa::SigningKey::from(p521::SecretKey::from_der(der).ok()?);
        let point = secret.verifying_key().to_sec1_point(false);
        let public = public_key_to_spki(&alg_id::ECDSA_P521, point.as_bytes());
        Some(P521Key { secret, public })
    }
}

impl std::fmt::Debug for P521Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("P521Key(..)")
    }
}

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let is_offered = offered.contains(&SignatureScheme::ECDSA_NISTP521_SHA512);
        is_offered.then(|| Box::new(P521Signer(self.secret.clone())) as _)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(self.public.clone())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

struct P521Signer(p521::ecdsa::SigningKey);

impl std::fmt::Debug for P521Signer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("P521Signer(..)")
    }
}

impl Signer for P521Signer {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        use p521::ecdsa::DerSignature;
        use p521::ecdsa::signature::Signer;
        let signature: DerSignature = self.0.try_sign(message).map_err(|error| Error::General(error.to_string()))?;
        Ok(signature.as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}

//! The cryptography provider of all TLS connections, in the server and in the tools.

use super::ecdsa::{EXTRA_ALGORITHMS, KeyLoader, extra_algorithms_for};
use rustls::SignatureScheme;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, ring};
use rustls::pki_types::SignatureVerificationAlgorithm;
use std::sync::LazyLock;

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// Returns `ring`'s provider, extended by the ECDSA variants that Java supports and `ring` does not.
pub fn crypto_provider() -> CryptoProvider {
    CryptoProvider { signature_verification_algorithms: *ALGORITHMS, key_provider: &KeyLoader, ..ring_provider() }
}

#[expect(deprecated, reason = "it lacks post-quantum key exchange, but builds with only a C compiler")]
fn ring_provider() -> CryptoProvider {
    ring::default_provider()
}

/// rustls needs static slices. They are leaked, so they are built only once.
static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let WebPkiSupportedAlgorithms { all, mapping } = ring_provider().signature_verification_algorithms;
    let all: Vec<Algorithm> = all.iter().chain(EXTRA_ALGORITHMS).copied().collect();
    let extend = |known: &[Algorithm], scheme| -> &'static [Algorithm] {
        Vec::leak(known.iter().chain(extra_algorithms_for(scheme)).copied().collect())
    };
    let mut mapping: Vec<_> = mapping.iter().map(|(scheme, known)| (*scheme, extend(known, *scheme))).collect();
    let p521 = SignatureScheme::ECDSA_NISTP521_SHA512;
    mapping.push((p521, extend(&[], p521)));
    WebPkiSupportedAlgorithms { all: Vec::leak(all), mapping: Vec::leak(mapping) }
});

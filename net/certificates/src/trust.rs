//! A trust store. It behaves like Java's trust manager, for which ZooKeeper's users have built their stores.
//!
//! - A certificate that is itself in the store is trusted, be it self-signed, a CA's, or of version 1. The
//!   other side has to prove in the handshake that it has the key. (Java does not even check the certificate's expiry;
//!   here it has to be valid.)
//! - Certificates that a CA in the store has issued are trusted, too. Those that were issued with any other
//!   certificate in the store are not: its owner could otherwise take any name.
//!
//! `path.rs` validates every certificate that is not itself in the store.
//!
//! Source: `sun.security.validator` of OpenJDK 17, and its results for the certificates of the tests.

use super::path::{PathValidator, Role};
use super::revocation::Revocations;
use super::signature::{PSS_KEY_SCHEMES, PublicKey};
use super::x509::X509;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, PeerMisbehaved, ProtocolVersion, RootCertStore,
    SignatureScheme,
};
use std::fmt;
use std::sync::Arc;
use x509_parser::extensions::KeyUsage;

/// The certificates of a trust store.
pub struct Trust {
    certificates: Vec<CertificateDer<'static>>,
    /// Validates paths to those of `certificates` that may issue others.
    validator: PathValidator,
    /// Subjects of the trusted certificates. Clients are sent them, and may choose their certificate by them.
    subjects: Vec<DistinguishedName>,
}

impl fmt::Debug for Trust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trust").field("certificates", &self.certificates.len()).finish_non_exhaustive()
    }
}

impl Trust {
    /// Creates a trust store of these certificates.
    ///
    /// # Errors
    /// One of them is not a valid certificate.
    pub fn new(certificates: Vec<CertificateDer<'static>>, provider: &CryptoProvider) -> Result<Arc<Trust>, Error> {
        Trust::with_revocations(certificates, provider, None)
    }

    /// As [`Trust::new`], and certificates that these CAs have issued must be known not to be revoked, if `revocations`
    /// is set. A certificate that is itself in the store is not checked for revocation.
    ///
    /// # Errors
    /// As [`Trust::new`].
    pub fn with_revocations(
        certificates: Vec<CertificateDer<'static>>,
        provider: &CryptoProvider,
        revocations: Option<Arc<Revocations>>,
    ) -> Result<Arc<Trust>, Error> {
        let mut store = RootCertStore::empty();
        certificates.iter().try_for_each(|certificate| store.add(certificate.clone()))?;
        let mut validator = PathValidator::new(provider.signature_verification_algorithms, revocations);
        for (certificate, anchor) in certificates.iter().zip(&store.roots) {
            if let Some(x509) = X509::read(certificate).filter(X509::may_be_anchor) {
                validator.add_anchor(anchor, x509.allows(KeyUsage::crl_sign));
            }
        }
        Ok(Arc::new(Trust { certificates, validator, subjects: store.subjects() }))
    }

    /// Creates a store from anchors without their certificates. Their key usage is unknown, so it restricts nothing.
    pub(super) fn from_anchors(roots: &RootCertStore, provider: &CryptoProvider) -> Arc<Trust> {
        let mut validator = PathValidator::new(provider.signature_verification_algorithms, None);
        let signs_crls = true;
        roots.roots.iter().for_each(|anchor| validator.add_anchor(anchor, signs_crls));
        Arc::new(Trust { certificates: Vec::new(), validator, subjects: roots.subjects() })
    }

    pub(super) fn subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    pub(super) fn supported_schemes(&self) -> Vec<SignatureScheme> {
        self.validator.algorithms.supported_schemes()
    }

    /// Returns the content of the store.
    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// Checks that a certificate is trusted in this role. For one that is itself in the store, role and revocation are
    /// not checked.
    pub(super) fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        role: Role,
    ) -> Result<(), CertificateError> {
        let is_in_store = |der: &[u8]| self.certificates.iter().any(|trusted| **trusted == *der);
        let x509 = X509::read(certificate).ok_or(CertificateError::BadEncoding)?;
        if is_in_store(certificate) {
            x509.check_extensions()?;
            return x509.check_time(now);
        }
        // A path through a certificate of the store could as well end there.
        self.validator.validate(x509, intermediates.iter().filter(|der| !is_in_store(der)), now, role)
    }

    /// Checks the peer's proof that it has the key of its certificate. Only the key is given to rustls, which cannot
    /// parse every trusted certificate.
    pub(super) fn verify_handshake(
        &self,
        version: ProtocolVersion,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let x509 = X509::read(certificate).ok_or(CertificateError::BadEncoding)?;
        let key = PublicKey::read(x509.public_key_info()).ok_or(CertificateError::BadEncoding)?;
        let is_valid = match PSS_KEY_SCHEMES.iter().find(|(scheme, _)| *scheme == signed.scheme) {
            // In TLS 1.2, a scheme stands for several algorithms.
            _ if version == ProtocolVersion::TLSv1_2 => {
                let known = self.validator.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
                let (_, algorithms) = known.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
                algorithms.iter().any(|algorithm| key.has_signed(*algorithm, message, signed.signature()))
            }
            Some((_, pss)) => key.is_pss_only() && key.has_signed_with_pss(*pss, message, signed.signature()),
            None => {
                let key = SubjectPublicKeyInfoDer::from(x509.public_key_info());
                return verify_tls13_signature_with_raw_key(message, &key, signed, &self.validator.algorithms);
            }
        };
        if is_valid { Ok(HandshakeSignatureValid::assertion()) } else { Err(CertificateError::BadSignature.into()) }
    }
}

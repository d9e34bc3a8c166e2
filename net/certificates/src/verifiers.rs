//! Adapts a [`Trust`] store to the certificate verifier traits of rustls.

use super::names::verify_server_names;
use super::path::Role;
use super::signature::PSS_KEY_SCHEMES;
use super::trust::Trust;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, ProtocolVersion, RootCertStore, SignatureScheme,
};
use std::sync::Arc;

impl Trust {
    /// Returns the verifier for servers to which this process connects. Their certificate must be for the requested
    /// name.
    pub fn server_verifier(self: &Arc<Trust>) -> Arc<dyn ServerCertVerifier> {
        self.server_verifier_with_pinned(None)
    }

    /// As [`Trust::server_verifier`], but a server with exactly the `pinned` certificate may have any name.
    pub fn server_verifier_with_pinned(
        self: &Arc<Trust>,
        pinned: Option<CertificateDer<'static>>,
    ) -> Arc<dyn ServerCertVerifier> {
        Arc::new(ServerVerifier { trust: Arc::clone(self), verifies_name: true, pinned })
    }

    /// Returns the verifier for servers to which this process connects, without a check of their names. Only for
    /// links between servers, which check the names themselves once they know the peer's ID.
    pub fn peer_verifier(self: &Arc<Trust>) -> Arc<dyn ServerCertVerifier> {
        Arc::new(ServerVerifier { trust: Arc::clone(self), verifies_name: false, pinned: None })
    }

    /// Returns the verifier for accepted connections. Unless `is_mandatory`, a client may connect without a
    /// certificate.
    pub fn client_verifier(self: &Arc<Trust>, is_mandatory: bool) -> Arc<dyn ClientCertVerifier> {
        Arc::new(ClientVerifier { trust: Arc::clone(self), is_mandatory, role: Role::Client })
    }

    /// As [`Trust::client_verifier`], for a port on which certificates are never matched with host names. A CA's
    /// constraints on DNS names then do not apply to a common name such as `alice`.
    pub fn application_verifier(self: &Arc<Trust>, is_mandatory: bool) -> Arc<dyn ClientCertVerifier> {
        Arc::new(ClientVerifier { trust: Arc::clone(self), is_mandatory, role: Role::Application })
    }
}

/// Returns a verifier that checks only the CA of a server's certificate. Only for tests that act as a peer.
#[doc(hidden)]
pub fn authority_verifier(roots: Arc<RootCertStore>, provider: &CryptoProvider) -> Arc<dyn ServerCertVerifier> {
    Trust::from_anchors(&roots, provider).peer_verifier()
}

/// Implements the two methods that both verifier traits declare, for a type with a `trust` field.
macro_rules! handshake_signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.trust.verify_handshake(ProtocolVersion::TLSv1_2, message, certificate, signature)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.trust.verify_handshake(ProtocolVersion::TLSv1_3, message, certificate, signature)
        }
    };
}

#[derive(Debug)]
struct ServerVerifier {
    trust: Arc<Trust>,
    verifies_name: bool,
    pinned: Option<CertificateDer<'static>>,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.verify(certificate, intermediates, now, Role::Server)?;
        if self.verifies_name && self.pinned.as_ref() != Some(certificate) {
            verify_server_names(certificate, std::slice::from_ref(name)).map_err(|presented| {
                CertificateError::NotValidForNameContext { expected: name.to_owned(), presented: vec![presented] }
            })?;
        }
        Ok(ServerCertVerified::assertion())
    }

    handshake_signature_methods!();

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.supported_schemes()
    }
}

#[derive(Debug)]
struct ClientVerifier {
    trust: Arc<Trust>,
    is_mandatory: bool,
    role: Role,
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.trust.subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify(certificate, intermediates, now, self.role)?;
        Ok(ClientCertVerified::assertion())
    }

    handshake_signature_methods!();

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        // Only clients are offered these schemes: a Ringkeeper server cannot load a key of type RSASSA-PSS.
        let mut schemes = self.trust.supported_schemes();
        schemes.extend(PSS_KEY_SCHEMES.map(|(scheme, _)| scheme));
        schemes
    }
}

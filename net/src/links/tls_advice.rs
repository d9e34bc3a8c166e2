//! Explains TLS failures between servers to the operator.

use crate::tls::TlsError;
use ringkeeper_certificates::rejection_advice;

/// Returns the text of a failure, with advice for the operator.
pub(crate) fn explain_tls_error(failure: &TlsError) -> String {
    use rustls::{AlertDescription as Alert, CertificateError, Error, InvalidMessage};
    let TlsError::Tls(error) = failure else {
        return failure.to_string();
    };
    let hint = match error {
        Error::InvalidMessage(InvalidMessage::InvalidContentType | InvalidMessage::MessageTooLarge) => {
            "the peer does not use TLS: check that it has sslQuorum=true"
        }
        Error::NoCertificatesPresented => {
            "the peer presented no certificate, and ssl.quorum.clientAuth=need requires one: set \
             ssl.quorum.keyStore.location on the peer"
        }
        // A different CA with the same name shows up as a bad signature.
        Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "the peer's certificate was issued by an untrusted CA: add the CA to ssl.quorum.trustStore.location (for \
             incoming connections, to ssl.quorum.server.trustStore.location if that is set), or give the peer another \
             certificate"
        }
        Error::InvalidCertificate(
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. },
        ) => {
            "the peer's certificate must be valid for both server and client use (extended key usage serverAuth and \
             clientAuth), or the peer needs a second one for clientAuth in ssl.quorum.client.keyStore.location"
        }
        Error::InvalidCertificate(cause) => rejection_advice(cause).unwrap_or("the peer's certificate was rejected"),
        Error::AlertReceived(Alert::CertificateExpired) => {
            "the peer rejected this server's certificate: renew it or its intermediate CA certificate (`ringkeeper \
             doctor` names the one that has expired), or correct the clocks"
        }
        Error::AlertReceived(
            Alert::UnknownCA
            | Alert::CertificateUnknown
            | Alert::BadCertificate
            | Alert::UnsupportedCertificate
            | Alert::CertificateRequired
            | Alert::DecryptError,
        ) => {
            "the peer rejected this server's certificate: check that the CA is in the peer's \
             ssl.quorum.trustStore.location or ssl.quorum.server.trustStore.location, and see its log"
        }
        Error::PeerIncompatible(_) | Error::AlertReceived(Alert::HandshakeFailure | Alert::ProtocolVersion) => {
            "no protocol or cipher suite in common with the peer: compare ssl.quorum.enabledProtocols and \
             ssl.quorum.ciphersuites"
        }
        _ => return error.to_string(),
    };
    format!("{error}: {hint}")
}

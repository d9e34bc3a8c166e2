//! TLS errors. Their texts advise on client connections; `links/tls_advice.rs` has those for other servers.

use ringkeeper_certificates::rejection_advice;
use thiserror::Error;

/// Reason why a TLS connection is rejected or fails.
#[derive(Debug, Error)]
pub(crate) enum TlsError {
    /// Too many handshakes are in progress.
    #[error("{0} handshakes are already in progress (netty.server.outstandingHandshake.limit)")]
    TooManyHandshakes(u32),
    /// The client's certificate is not for its IP address.
    #[error("the client's certificate does not match its source address (ssl.clientHostnameVerification)")]
    AddressMismatch,
    /// A message does not fit into the buffer of rustls, which takes 64 KiB during the handshake.
    #[error("a TLS message is too long: {0}")]
    MessageTooLong(std::io::Error),
    #[error("{}", explain(.0))]
    Tls(#[from] rustls::Error),
}

/// Returns the text of an error, with a hint for the operator if the cause is a common misconfiguration.
fn explain(error: &rustls::Error) -> String {
    use rustls::{AlertDescription, Error, InvalidMessage};
    let hint = match error {
        Error::InvalidMessage(InvalidMessage::InvalidContentType | InvalidMessage::MessageTooLarge) => {
            "the client does not use TLS; plaintext clients must connect to clientPort"
        }
        Error::NoCertificatesPresented => {
            "the client presented no certificate, and ssl.clientAuth=need requires one; a key of type RSASSA-PSS works \
             only with TLS 1.3"
        }
        Error::InvalidCertificate(bad) => rejection_advice(bad).unwrap_or(
            "the client's certificate was rejected; check that it, or its CA, is in ssl.trustStore.location, or in \
             ssl.server.trustStore.location if that is set",
        ),
        Error::AlertReceived(AlertDescription::UnknownCA | AlertDescription::CertificateUnknown) => {
            "the client rejected this server's certificate; check that the CA is in the client's trust store"
        }
        Error::AlertReceived(AlertDescription::BadCertificate) => "the client rejected this server's certificate",
        Error::PeerIncompatible(_) => {
            "the client has no protocol or cipher suite in common with ssl.enabledProtocols and ssl.ciphersuites"
        }
        _ => return error.to_string(),
    };
    format!("{error}: {hint}")
}

//! Explains to the user of a command why its TLS connection to a running server has failed.

use rustls::{AlertDescription, CertificateError, Error};
use std::io;

/// The likely cause of a failed handshake, as the client sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HandshakeFailure {
    UntrustedServer,
    WrongHostName,
    /// The server's certificate has expired, or is not valid yet.
    ServerCertificateExpired,
    MissingClientCertificate,
    ClientCertificateExpired,
    UntrustedClient,
    /// The server has sent an alert that does not point to the client's certificate.
    Aborted,
    /// The port does not accept TLS.
    Plaintext,
}

impl HandshakeFailure {
    /// Returns `None` unless the error was caused by a rejected certificate, a TLS alert or an invalid TLS message.
    pub fn of(error: &io::Error) -> Option<HandshakeFailure> {
        let mut cause: &(dyn std::error::Error + 'static) = error.get_ref()?;
        while !cause.is::<Error>() {
            cause = cause.source()?;
        }
        Some(match cause.downcast_ref()? {
            Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            ) => Self::WrongHostName,
            Error::InvalidCertificate(
                CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYet
                | CertificateError::NotValidYetContext { .. },
            ) => Self::ServerCertificateExpired,
            Error::InvalidCertificate(_) => Self::UntrustedServer,
            Error::AlertReceived(AlertDescription::CertificateRequired) => Self::MissingClientCertificate,
            Error::AlertReceived(AlertDescription::CertificateExpired) => Self::ClientCertificateExpired,
            Error::AlertReceived(
                AlertDescription::AccessDenied
                | AlertDescription::BadCertificate
                | AlertDescription::CertificateRevoked
                | AlertDescription::CertificateUnknown
                | AlertDescription::DecryptError
                | AlertDescription::UnknownCA
                | AlertDescription::UnsupportedCertificate,
            ) => Self::UntrustedClient,
            Error::AlertReceived(_) => Self::Aborted,
            Error::InvalidMessage(_) => Self::Plaintext,
            _ => return None,
        })
    }

    /// Returns the next step, with the option that it concerns.
    pub fn advice(self) -> &'static str {
        match self {
            Self::UntrustedServer => {
                "pass the CA that issued the server's certificate with --tls-ca FILE (RINGKEEPER_TLS_CA)"
            }
            Self::WrongHostName => "connect by a host name that the server's certificate has, or reissue it",
            Self::ServerCertificateExpired => {
                "renew the server's certificate or its intermediate CA (ssl.keyStore.location) and reload, or correct \
                 the clocks; do not restart the server, which may be unable to rejoin"
            }
            Self::MissingClientCertificate => "pass a client certificate with --tls-cert FILE (RINGKEEPER_TLS_CERT)",
            Self::ClientCertificateExpired => {
                "renew the client certificate or its intermediate CA (--tls-cert, RINGKEEPER_TLS_CERT), or correct the \
                 clocks; if it is the key store in zoo.cfg, reload the server instead of restarting it"
            }
            Self::UntrustedClient => {
                "pass a client certificate that the server accepts with --tls-cert FILE (RINGKEEPER_TLS_CERT); the \
                 server log has the reason for the rejection"
            }
            // TLS 1.2 has no alert for a missing client certificate.
            Self::Aborted => {
                "the server log has the reason; check its ssl.enabledProtocols and ssl.ciphersuites, and whether it \
                 requires a client certificate (--tls-cert FILE)"
            }
            Self::Plaintext => "name the server's TLS port, or connect without --tls-ca (RINGKEEPER_TLS_CA)",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_certificate_alerts_blame_the_client_certificate() {
        let classify = |alert| HandshakeFailure::of(&io::Error::other(Error::AlertReceived(alert)));
        assert_eq!(classify(AlertDescription::UnknownCA), Some(HandshakeFailure::UntrustedClient));
        assert_eq!(classify(AlertDescription::ProtocolVersion), Some(HandshakeFailure::Aborted));
    }
}

//! Reasons to reject a certificate, and their explanations for the operator.

use rustls::{CertificateError, OtherError};
use std::sync::Arc;
use thiserror::Error;

/// A reason to reject a certificate that `CertificateError` has no variant for. rustls prints only the name, and
/// [`Rejection::advice`] explains it.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{}", self.advice())]
pub(super) enum Rejection {
    /// A critical extension that is not processed, with its object identifier.
    CriticalExtension(String),
    IssuerIsNoCa,
    IssuerKeyUsage,
    IssuerCannotSignCrls,
    PathLength,
    NameConstraints,
    Policies,
    TooComplex,
}

impl Rejection {
    fn advice(&self) -> &'static str {
        match self {
            Rejection::CriticalExtension(_) => "a certificate in its chain has an unsupported critical extension",
            Rejection::IssuerIsNoCa => "an issuer in its chain is not a CA (basicConstraints CA:TRUE)",
            Rejection::IssuerKeyUsage => "a CA in its chain may not sign certificates (keyUsage keyCertSign)",
            Rejection::IssuerCannotSignCrls => "a CA in its chain may not sign CRLs (keyUsage cRLSign)",
            Rejection::PathLength => "its chain is longer than a CA in it allows (basicConstraints pathlen)",
            Rejection::NameConstraints => {
                "its subject, an alternative name or a host name in its common name is outside the nameConstraints of \
                 a CA in its chain; constraints on URI and otherName are not supported, and reject all such names"
            }
            Rejection::Policies => "its chain has no certificate policy that satisfies a CA's policyConstraints",
            Rejection::TooComplex => "its chain has more than 6 intermediate CAs, or takes too much work to validate",
        }
    }
}

impl From<Rejection> for CertificateError {
    fn from(rejection: Rejection) -> CertificateError {
        CertificateError::Other(OtherError(Arc::new(rejection)))
    }
}

/// Returns advice for a rejected certificate or chain; `None` for errors such as an unknown issuer, a bad signature or
/// a malformed certificate.
pub fn rejection_advice(error: &CertificateError) -> Option<&'static str> {
    use rustls::CertificateError as Bad;
    match error {
        Bad::Expired | Bad::ExpiredContext { .. } | Bad::NotValidYet | Bad::NotValidYetContext { .. } => Some(
            "renew its certificate, or the intermediate CA certificate in its chain that has this date, or correct the \
             clocks",
        ),
        Bad::Revoked => Some("its certificate was revoked by the CA"),
        Bad::UnknownRevocationStatus => {
            Some("the revocation status of its certificate is not known yet (ssl.crl, ssl.ocsp): see this server's log")
        }
        Bad::ExpiredRevocationList | Bad::ExpiredRevocationListContext { .. } => {
            Some("the certificate revocation list (CRL) has expired: install a current one")
        }
        Bad::InvalidPurpose | Bad::InvalidPurposeContext { .. } => Some(
            "its certificate must be valid for its role, client or server (extended key usage, also of intermediate \
             CAs, and key usage digitalSignature)",
        ),
        Bad::UnsupportedSignatureAlgorithmContext { .. }
        | Bad::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => Some(
            "the keys in its chain must be RSA (2048 to 8192 bits), ECDSA (P-256, P-384, P-521) or Ed25519, and \
             signed with SHA-256, SHA-384 or SHA-512",
        ),
        Bad::Other(OtherError(inner)) => inner.downcast_ref().map(Rejection::advice),
        _ => None,
    }
}

/// Translates an error of the path builder.
pub(super) fn translate(error: webpki::Error) -> CertificateError {
    use webpki::Error as Path;
    match error {
        Path::UnknownIssuer => CertificateError::UnknownIssuer,
        Path::CertExpired { time, not_after } => CertificateError::ExpiredContext { time, not_after },
        Path::CertNotValidYet { time, not_before } => CertificateError::NotValidYetContext { time, not_before },
        Path::InvalidCertValidity => CertificateError::Expired,
        Path::CertDistrusted => CertificateError::Revoked,
        Path::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        Path::RequiredEkuNotFoundContext(_) | Path::EmptyEkuExtension => CertificateError::InvalidPurpose,
        Path::EndEntityUsedAsCa => Rejection::IssuerIsNoCa.into(),
        Path::PathLenConstraintViolated => Rejection::PathLength.into(),
        Path::NameConstraintViolation
        | Path::MalformedNameConstraint
        | Path::MalformedDnsIdentifier
        | Path::InvalidNetworkMaskConstraint => Rejection::NameConstraints.into(),
        Path::MaximumPathDepthExceeded
        | Path::MaximumPathBuildCallsExceeded
        | Path::MaximumSignatureChecksExceeded
        | Path::MaximumNameConstraintComparisonsExceeded => Rejection::TooComplex.into(),
        _ => CertificateError::BadEncoding,
    }
}

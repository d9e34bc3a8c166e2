//! Reads certificates, and checks their authority and their names.
//!
//! Between servers these are two checks. The handshake checks that a trusted authority has issued the certificate. The
//! names are checked when the other side has said which server it is: the certificate must be for one of that server's
//! hosts. So both sides are checked alike, and a server may have several hosts.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use x509_parser::asn1_rs::{Any, FromDer};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{DistributionPointName, GeneralName, ParsedExtension};
use x509_parser::oid_registry::OID_PKIX_ACCESS_DESCRIPTOR_OCSP;
use x509_parser::x509::X509Version;

/// Returns a verifier that checks only the authority of a server's certificate. Only for [`crate::links`], which check
/// the names afterwards.
pub fn authority_verifier(roots: Arc<RootCertStore>, provider: &CryptoProvider) -> Arc<dyn ServerCertVerifier> {
    Arc::new(ByAuthority { roots, algorithms: provider.signature_verification_algorithms })
}

#[derive(Debug)]
struct ByAuthority {
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for ByAuthority {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, between, now, self.algorithms.all)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Checks that a certificate is for one of these hosts: names or addresses.
///
/// # Errors
/// The names in the certificate, as text for the operator.
pub fn certificate_is_for(certificate: &CertificateDer<'_>, hosts: &[String]) -> Result<(), String> {
    let names = hosts.iter().filter_map(|host| ServerName::try_from(host.trim_matches(['[', ']'])).ok());
    is_for_one_of(certificate, &names.collect::<Vec<_>>())
}

/// Checks that a certificate is for one of these names.
///
/// # Errors
/// The names in the certificate, as text for the operator.
pub(crate) fn is_for_one_of(certificate: &CertificateDer<'_>, names: &[ServerName<'_>]) -> Result<(), String> {
    let Some(presented) = X509::read(certificate).map(|x509| Presented::of(&x509)) else {
        return Err("no readable name".to_owned());
    };
    match names.iter().any(|name| presented.includes(name)) {
        true => Ok(()),
        false => Err(presented.to_string()),
    }
}

/// Names in a certificate.
///
/// Source: ZooKeeper's `ZKHostnameVerifier` and Java's `HostnameChecker`. Where these differ, a name that either
/// accepts is enough: many certificates of clusters were made for one of them and never checked by the other.
struct Presented {
    hosts: Vec<String>,
    addresses: Vec<IpAddr>,
    /// The common name, which counts where there are no alternative ones.
    common: Option<String>,
}

impl Presented {
    fn of(x509: &X509<'_>) -> Presented {
        let (mut hosts, mut addresses) = (Vec::new(), Vec::new());
        for name in x509.alternative_names() {
            match name {
                GeneralName::DNSName(host) => hosts.push((*host).to_owned()),
                GeneralName::IPAddress(bytes) => addresses.extend(address(bytes)),
                _ => {}
            }
        }
        Presented { hosts, addresses, common: x509.common_name() }
    }

    fn includes(&self, name: &ServerName<'_>) -> bool {
        let common = self.common.as_deref();
        match name {
            ServerName::DnsName(host) if self.hosts.is_empty() => common.is_some_and(|c| stands_for(c, host.as_ref())),
            ServerName::DnsName(host) => self.hosts.iter().any(|own| stands_for(own, host.as_ref())),
            ServerName::IpAddress(address) => {
                let address = IpAddr::from(*address).to_canonical();
                let is_bare = self.hosts.is_empty() && self.addresses.is_empty();
                let common = common.filter(|_| is_bare).and_then(|common| common.parse().ok());
                self.addresses.iter().copied().chain(common).any(|own| own.to_canonical() == address)
            }
            _ => false,
        }
    }
}

impl fmt::Display for Presented {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hosts = self.hosts.iter().map(|host| format!("DnsName({host:?})"));
        let addresses = self.addresses.iter().map(|address| format!("IpAddress({address})"));
        let all: Vec<String> = hosts.chain(addresses).collect();
        match &self.common {
            _ if !all.is_empty() => f.write_str(&all.join(", ")),
            Some(common) => write!(f, "CommonName({common:?})"),
            None => f.write_str("no name"),
        }
    }
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        _ => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
    }
}

/// Returns true if a name in a certificate matches this host. The name may have one asterisk, which stands for a part
/// without dots.
fn stands_for(name: &str, host: &str) -> bool {
    let plain = |name: &str| name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
    let (name, host) = (plain(name), plain(host));
    match name.split_once('*') {
        None => name == host,
        // An asterisk alone would match every host.
        Some((before, after)) if before.is_empty() && after.is_empty() => false,
        Some((before, after)) => {
            let between = host.strip_prefix(before).and_then(|rest| rest.strip_suffix(after));
            between.is_some_and(|between| !between.is_empty() && !between.contains('.'))
        }
    }
}

// Fields of certificates that the TLS library does not offer, or of certificates that it rejects.

/// Purpose for which a certificate is checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Usage {
    /// To identify a server to those that connect to it.
    Server,
    /// To identify the side that connects.
    Client,
}

/// A parsed certificate.
pub(super) struct X509<'a> {
    certificate: X509Certificate<'a>,
    /// Algorithm of the signature: identifier and parameters, as in the DER.
    algorithm: &'a [u8],
}

/// A public key, in its parts.
pub(super) struct PublicKey<'a> {
    algorithm: &'a [u8],
    bits: &'a [u8],
}

impl<'a> X509<'a> {
    /// Parses a certificate in DER; `None` if it is none.
    pub(super) fn read(der: &'a [u8]) -> Option<X509<'a>> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        // The algorithm stands behind the signed part; the parser does not keep its bytes.
        let (_, whole) = Any::from_der(der).ok()?;
        let (rest, _) = Any::from_der(whole.data).ok()?;
        let (_, algorithm) = Any::from_der(rest).ok()?;
        Some(X509 { certificate, algorithm: algorithm.data })
    }

    pub(super) fn subject(&self) -> &[u8] {
        self.certificate.subject().as_raw()
    }

    pub(super) fn issuer(&self) -> &[u8] {
        self.certificate.issuer().as_raw()
    }

    pub(super) fn serial(&self) -> &[u8] {
        self.certificate.raw_serial()
    }

    /// Returns the HTTP URL of the authority's responder (OCSP), if the certificate names one.
    pub(super) fn responder(&self) -> Option<String> {
        let access = self.certificate.extensions().iter().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::AuthorityInfoAccess(access) => Some(access),
            _ => None,
        })?;
        access.accessdescs.iter().find_map(|description| match &description.access_location {
            GeneralName::URI(place)
                if description.access_method == OID_PKIX_ACCESS_DESCRIPTOR_OCSP
                    && place.to_ascii_lowercase().starts_with("http://") =>
            {
                Some((*place).to_owned())
            }
            _ => None,
        })
    }

    /// Returns true if its authority lets it sign answers about other certificates (OCSP).
    pub(super) fn may_answer(&self) -> bool {
        self.certificate.extended_key_usage().is_ok_and(|usage| usage.is_some_and(|usage| usage.value.ocsp_signing))
    }

    /// Returns the HTTP URLs of the authority's revocation list.
    pub(super) fn revocation_lists(&self) -> Vec<String> {
        let names = self.certificate.extensions().iter().flat_map(|extension| match extension.parsed_extension() {
            ParsedExtension::CRLDistributionPoints(points) => points.iter().collect(),
            _ => Vec::new(),
        });
        let names = names.filter_map(|point| match &point.distribution_point {
            Some(DistributionPointName::FullName(names)) => Some(names),
            _ => None,
        });
        let places = names.flatten().filter_map(|name| match name {
            GeneralName::URI(place) if place.to_ascii_lowercase().starts_with("http://") => Some((*place).to_owned()),
            _ => None,
        });
        places.collect()
    }

    /// Returns the most specific common name.
    pub(super) fn common_name(&self) -> Option<String> {
        let name = self.certificate.subject().iter_common_name().last()?;
        Some(String::from_utf8_lossy(name.attr_value().data).into_owned())
    }

    pub(super) fn alternative_names(&self) -> &[GeneralName<'a>] {
        let names = self.certificate.subject_alternative_name().ok().flatten();
        names.map_or(&[][..], |names| &names.value.general_names[..])
    }

    /// Returns true for versions before 3, which have no extensions that could state a purpose.
    pub(super) fn is_old(&self) -> bool {
        self.certificate.version().0 < X509Version::V3.0
    }

    pub(super) fn is_of_authority(&self) -> bool {
        self.certificate.is_ca()
    }

    /// Returns true if its extended key usage allows every purpose.
    pub(super) fn is_for_any_use(&self) -> bool {
        self.certificate.extended_key_usage().is_ok_and(|usage| usage.is_some_and(|usage| usage.value.any))
    }

    /// Returns true if it may issue certificates, which are trusted if it is.
    pub(super) fn may_issue(&self) -> bool {
        let signs = || self.certificate.key_usage().map(|key| key.is_none_or(|key| key.value.key_cert_sign()));
        self.is_old() || (self.is_of_authority() && signs().unwrap_or(false))
    }

    /// Returns true if it may be an intermediate authority, with `below` others between it and the last certificate.
    pub(super) fn may_be_between(&self, below: usize) -> bool {
        let constraints = self.certificate.basic_constraints().ok().flatten();
        let length = constraints.and_then(|constraints| constraints.value.path_len_constraint);
        let is_deep_enough = length.is_none_or(|length| below <= length as usize);
        !self.is_old() && self.may_issue() && is_deep_enough && self.is_understood()
    }

    /// Returns true if its owner may use it for this purpose.
    pub(super) fn may_serve(&self, usage: Usage) -> bool {
        let Ok(extended) = self.certificate.extended_key_usage() else { return false };
        let is_for = extended.is_none_or(|extended| {
            let named = match usage {
                Usage::Server => extended.value.server_auth,
                Usage::Client => extended.value.client_auth,
            };
            named || extended.value.any
        });
        let signs = self.certificate.key_usage().map(|key| key.is_none_or(|key| key.value.digital_signature()));
        is_for && signs.unwrap_or(false) && self.is_understood()
    }

    /// Returns true if every extension that a verifier must heed is heeded here.
    fn is_understood(&self) -> bool {
        self.certificate.extensions().iter().all(|extension| match extension.parsed_extension() {
            ParsedExtension::BasicConstraints(_)
            | ParsedExtension::KeyUsage(_)
            | ParsedExtension::ExtendedKeyUsage(_)
            | ParsedExtension::CRLDistributionPoints(_)
            | ParsedExtension::SubjectAlternativeName(_) => true,
            ParsedExtension::NameConstraints(_) => false,
            _ => !extension.critical,
        })
    }

    /// # Errors
    /// It is not valid at that time.
    pub(super) fn check_time(&self, now: UnixTime) -> Result<(), CertificateError> {
        let unix = |seconds: i64| UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)));
        let validity = self.certificate.validity();
        let (begins, ends) = (unix(validity.not_before.timestamp()), unix(validity.not_after.timestamp()));
        if now < begins {
            return Err(CertificateError::NotValidYetContext { time: now, not_before: begins });
        }
        if now > ends {
            return Err(CertificateError::ExpiredContext { time: now, not_after: ends });
        }
        Ok(())
    }

    /// Returns the `SubjectPublicKeyInfo` in DER: kind of the key, and the key.
    pub(super) fn public_key_info(&self) -> &[u8] {
        self.certificate.public_key().raw
    }

    pub(super) fn public_key(&self) -> Option<PublicKey<'_>> {
        PublicKey::read(self.public_key_info())
    }

    /// Returns true if the certificate is signed with the private half of this key.
    pub(super) fn is_signed_by(&self, key: &PublicKey<'_>, algorithms: &WebPkiSupportedAlgorithms) -> bool {
        let (signed, signature) = (self.certificate.tbs_certificate.as_ref(), &self.certificate.signature_value.data);
        let mut known = algorithms.all.iter().filter(|known| known.signature_alg_id().as_ref() == self.algorithm);
        known.any(|known| key.has_signed(*known, signed, signature))
    }
}

impl<'a> PublicKey<'a> {
    /// Returns the key alone.
    pub(super) fn bits(&self) -> &[u8] {
        self.bits
    }

    /// Reads a `SubjectPublicKeyInfo` in DER.
    pub(super) fn read(der: &'a [u8]) -> Option<PublicKey<'a>> {
        let (_, whole) = Any::from_der(der).ok()?;
        let (rest, algorithm) = Any::from_der(whole.data).ok()?;
        let (_, bits) = Any::from_der(rest).ok()?;
        // The first byte of a bit string counts the bits that do not belong to it.
        let [0, bits @ ..] = bits.data else { return None };
        Some(PublicKey { algorithm: algorithm.data, bits })
    }

    /// Returns true if the signature was made with this key's private half. The key must be one for that algorithm.
    pub(super) fn has_signed(
        &self,
        algorithm: &dyn SignatureVerificationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        algorithm.public_key_alg_id().as_ref() == self.algorithm
            && algorithm.verify_signature(self.bits, message, signature).is_ok()
    }
}

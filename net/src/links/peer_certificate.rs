//! The fields of a peer's certificate that decide whether it belongs to a server.

use regex::Regex;
use ringkeeper_certificates::verify_hosts;
use ringkeeper_protocol::text::escape_controls;
use rustls::pki_types::CertificateDer;
use std::net::IpAddr;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

/// Characters of a subject or of a list of names that are logged.
const MAX_LOGGED_CHARS: usize = 256;

/// A peer's certificate, whose chain the TLS handshake has validated.
#[derive(Debug)]
pub(crate) struct PeerCertificate {
    der: CertificateDer<'static>,
    /// Subject for the log: escaped, and of limited length.
    pub(crate) subject: String,
    /// DNS names and IP addresses; the common name if there are none.
    pub(super) hosts: Vec<String>,
    pub(super) uris: Vec<String>,
    /// It has no extended key usage, or one that allows a TLS server.
    pub(crate) has_server_auth: bool,
}

impl PeerCertificate {
    /// Parses a certificate in DER; `None` if it is malformed.
    pub(crate) fn parse(der: Vec<u8>) -> Option<PeerCertificate> {
        let (_, certificate) = parse_x509_certificate(&der).ok()?;
        let mut hosts = Vec::new();
        let mut uris = Vec::new();
        // A malformed extension contributes no names, and allows no usage.
        let alternatives = certificate.subject_alternative_name().ok().flatten();
        for name in alternatives.iter().flat_map(|names| &names.value.general_names) {
            match *name {
                GeneralName::DNSName(host) => hosts.push(host.to_owned()),
                GeneralName::IPAddress(bytes) => hosts.extend(ip_address(bytes).map(|ip| ip.to_string())),
                GeneralName::URI(uri) => uris.push(uri.to_owned()),
                _ => {}
            }
        }
        let common_name = certificate.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
        if hosts.is_empty() {
            hosts.extend(common_name.map(str::to_owned));
        }
        let subject = escape_for_log(&certificate.subject().to_string());
        let usage = certificate.extended_key_usage();
        let has_server_auth =
            usage.is_ok_and(|usage| usage.is_none_or(|usage| usage.value.server_auth || usage.value.any));
        Some(PeerCertificate { der: der.into(), subject, hosts, uris, has_server_auth })
    }

    /// Returns true if one of its names matches the pattern. A CA's constraints on DNS names cover neither URIs nor
    /// free-text common names. So a URI counts only if the pattern is written for URIs, and a common name only if it
    /// has the form of a host.
    pub(super) fn matches(&self, pattern: &Regex) -> bool {
        let is_host = |name: &&String| {
            name.parse::<IpAddr>().is_ok()
                || name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.*".contains(&byte))
        };
        let is_uri = |name: &&String| name.is_ascii() && name.contains("://") && pattern.as_str().contains("://");
        self.hosts.iter().filter(is_host).chain(self.uris.iter().filter(is_uri)).any(|name| pattern.is_match(name))
    }

    /// Checks that the certificate is for one of these hosts. The error lists its names, truncated for the log.
    pub(crate) fn verify_hosts(&self, hosts: &[String]) -> Result<(), String> {
        verify_hosts(&self.der, hosts).map_err(|names| names.chars().take(MAX_LOGGED_CHARS).collect())
    }
}

/// Returns true if a certificate in DER has a name that matches the pattern for the names of servers.
pub fn certificate_matches(certificate: &[u8], pattern: &Regex) -> bool {
    PeerCertificate::parse(certificate.to_vec()).is_some_and(|certificate| certificate.matches(pattern))
}

fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// Escapes and truncates text that a peer has chosen.
pub(super) fn escape_for_log(text: &str) -> String {
    escape_controls(text).chars().take(MAX_LOGGED_CHARS).collect()
}

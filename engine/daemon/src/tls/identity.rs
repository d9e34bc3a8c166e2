//! Derives a client's identities from its certificate.

use regex::Regex;
use ringkeeper_config::AlternativeName;
use ringkeeper_core::acl::{self, Id};
use ringkeeper_credentials::certificate::java_name;
use std::net::{IpAddr, SocketAddr};
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

/// Rules for the client's name in a certificate.
#[derive(Debug, Clone, Default)]
pub(crate) struct CertificateNames {
    /// Rule for an alternative name; without it the subject is the name.
    alternative: Option<AltNameRule>,
}

#[derive(Debug, Clone)]
struct AltNameRule {
    /// Type of the name, by its number in RFC 5280.
    kind: u8,
    /// Selects the name.
    matching: Regex,
    /// Its capture group `group` is the client's identity.
    extract: Regex,
    group: usize,
}

impl CertificateNames {
    pub(crate) fn new(alternative: Option<&AlternativeName>) -> CertificateNames {
        let pattern = |text: &str| Regex::new(text).expect("the configuration has checked the pattern");
        let alternative = alternative.map(|rule| AltNameRule {
            kind: rule.kind,
            matching: pattern(&rule.matching),
            extract: pattern(&rule.extract),
            group: rule.group,
        });
        CertificateNames { alternative }
    }

    /// Returns the identities of a client with this certificate (DER). There are none without a certificate, or if a
    /// rule for alternative names does not select exactly one.
    pub(crate) fn identities(&self, der: Option<&[u8]>) -> Vec<Id> {
        // A certificate that cannot be parsed proves no identity.
        let certificate = der.and_then(|der| parse_x509_certificate(der).ok());
        let name = certificate.and_then(|(_, certificate)| match &self.alternative {
            None => Some(java_name(certificate.subject())),
            Some(rule) => {
                let names = certificate.subject_alternative_name().ok()??;
                rule.name(&names.value.general_names)
            }
        });
        Vec::from_iter(name.map(|name| Id::new("x509", &name)))
    }
}

impl AltNameRule {
    /// Returns the alternative name that fits the rule. Only one may fit, since a client with two could be either. The
    /// subject is no substitute: many CAs check only the alternative names before they sign.
    fn name(&self, names: &[GeneralName<'_>]) -> Option<String> {
        let mut matches = names
            .iter()
            .filter_map(kind_and_text)
            .filter(|(kind, name)| *kind == self.kind && self.matching.is_match(name));
        let (Some((_, name)), None) = (matches.next(), matches.next()) else { return None };
        let extracted = self.extract.captures(&name)?.get(self.group)?.as_str();
        (!extracted.is_empty()).then(|| extracted.to_owned())
    }
}

/// Returns the kind of a name (its number in RFC 5280) and its text as in Java.
fn kind_and_text(name: &GeneralName<'_>) -> Option<(u8, String)> {
    Some(match name {
        GeneralName::RFC822Name(name) => (1, (*name).to_owned()),
        GeneralName::DNSName(name) => (2, (*name).to_owned()),
        GeneralName::DirectoryName(name) => (4, java_name(name)),
        GeneralName::URI(name) => (6, (*name).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let address = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let address = address.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok()?;
            (7, acl::host_address(SocketAddr::new(address, 0)))
        }
        _ => return None,
    })
}

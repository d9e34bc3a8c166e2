//! Reads a certificate's validity period and its subject, formatted as ZooKeeper does.

use ringkeeper_protocol::ids::WallMs;
use x509_parser::asn1_rs::{Any, Oid, Tag, ToDer};
use x509_parser::x509::X509Name;
use x509_parser::{oid_registry, parse_x509_certificate};

/// Attribute types with a keyword in RFC 2253. The others are written as numbers, and their values in hexadecimal.
const KEYWORDS: [(Oid<'static>, &str); 9] = [
    (oid_registry::OID_X509_COMMON_NAME, "CN"),
    (oid_registry::OID_X509_COUNTRY_NAME, "C"),
    (oid_registry::OID_X509_LOCALITY_NAME, "L"),
    (oid_registry::OID_X509_STATE_OR_PROVINCE_NAME, "ST"),
    (oid_registry::OID_X509_ORGANIZATION_NAME, "O"),
    (oid_registry::OID_X509_ORGANIZATIONAL_UNIT, "OU"),
    (oid_registry::OID_X509_STREET_ADDRESS, "STREET"),
    (oid_registry::OID_DOMAIN_COMPONENT, "DC"),
    (oid_registry::OID_USERID, "UID"),
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateInfo {
    pub subject: String,
    pub not_before: WallMs,
    pub not_after: WallMs,
}

/// Reads a certificate (DER). Returns `None` if it cannot be parsed. Its signature and dates are not checked.
pub fn certificate_info(der: &[u8]) -> Option<CertificateInfo> {
    let (_, certificate) = parse_x509_certificate(der).ok()?;
    let wall = |seconds: i64| WallMs(seconds.saturating_mul(1000));
    let validity = certificate.validity();
    Some(CertificateInfo {
        subject: java_name(certificate.subject()),
        not_before: wall(validity.not_before.timestamp()),
        not_after: wall(validity.not_after.timestamp()),
    })
}

/// Formats a subject as in ZooKeeper's ACLs: the last part first.
///
/// Source: Java's `X500Principal.getName`, which is RFC 2253 with the deviations of `sun.security.x509.AVA`.
pub fn java_name(name: &X509Name<'_>) -> String {
    let mut parts: Vec<String> = name
        .iter_rdn()
        .map(|part| part.iter().map(|a| format_attribute(a.attr_type(), a.attr_value())).collect::<Vec<_>>().join("+"))
        .collect();
    parts.reverse();
    parts.join(",")
}

fn format_attribute(kind: &Oid<'_>, value: &Any<'_>) -> String {
    let keyword = KEYWORDS.iter().find(|(oid, _)| oid == kind).map(|(_, keyword)| *keyword);
    match (keyword, string_value(value)) {
        (Some(keyword), Some(text)) => format!("{keyword}={}", escape(&text)),
        (keyword, _) => {
            let name = keyword.map_or_else(|| kind.to_id_string(), str::to_owned);
            // The value was parsed from DER, so encoding it into memory does not fail.
            let hex: String = value.to_der_vec().unwrap_or_default().iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{name}=#{hex}")
        }
    }
}

/// Returns the text of the string types that occur in names. Java reads the bytes of each as UTF-8.
fn string_value(value: &Any<'_>) -> Option<String> {
    let is_text = matches!(
        value.tag(),
        Tag::PrintableString
            | Tag::Utf8String
            | Tag::T61String
            | Tag::Ia5String
            | Tag::GeneralString
            | Tag::BmpString
            | Tag::UniversalString
    );
    is_text.then(|| String::from_utf8_lossy(value.data).into_owned())
}

/// Puts a backslash before characters with a meaning in names, and before spaces at either end.
fn escape(text: &str) -> String {
    let is_space = |c: char| c == ' ' || c == '\r';
    let inner = text.trim_matches(is_space);
    let leading_spaces = text.len() - text.trim_start_matches(is_space).len();
    let mut out = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        if ",=+<>#;\"\\".contains(c) || at < leading_spaces || at >= leading_spaces + inner.len() {
            out.push('\\');
        }
        match c {
            '\0' => out.push_str("\\00"),
            c => out.push(c),
        }
    }
    out
}

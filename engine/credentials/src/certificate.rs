//! Reads a certificate's subject, spelt as in ZooKeeper, and its validity; and the file formats PEM and JKS.

use ringkeeper_config::properties;
use ringkeeper_protocol::ids::WallMs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use sha1::{Digest, Sha1};
use x509_parser::asn1_rs::{Any, Oid, Tag};
use x509_parser::asn1_rs::{FromDer, ToDer};
use x509_parser::x509::X509Name;
use x509_parser::{oid_registry, parse_x509_certificate};

/// Attribute types with a keyword in RFC 2253. The others are written as numbers, and their values in hexadecimal.
const WORDS: [(Oid<'static>, &str); 9] = [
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

/// Reads a certificate (DER). Returns `None` if it is invalid.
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
        .map(|part| part.iter().map(|a| attribute(a.attr_type(), a.attr_value())).collect::<Vec<_>>().join("+"))
        .collect();
    parts.reverse();
    parts.join(",")
}

fn attribute(kind: &Oid<'_>, value: &Any<'_>) -> String {
    let word = WORDS.iter().find(|(oid, _)| oid == kind).map(|(_, word)| *word);
    match (word, text(value)) {
        (Some(word), Some(text)) => format!("{word}={}", escaped(&text)),
        (word, _) => {
            let name = word.map_or_else(|| kind.to_id_string(), str::to_owned);
            name + "=#"
                + &value.to_der_vec().unwrap_or_default().iter().map(|byte| format!("{byte:02x}")).collect::<String>()
        }
    }
}

/// Returns the text of the string types that occur in names. Java reads the bytes of each as UTF-8.
fn text(value: &Any<'_>) -> Option<String> {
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
fn escaped(text: &str) -> String {
    let is_space = |c: char| c == ' ' || c == '\r';
    let inner = text.trim_matches(is_space);
    let lead = text.len() - text.trim_start_matches(is_space).len();
    let mut out = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        if ",=+<>#;\"\\".contains(c) || at < lead || at >= lead + inner.len() {
            out.push('\\');
        }
        match c {
            '\0' => out.push_str("\\00"),
            c => out.push(c),
        }
    }
    out
}

// PEM files as they occur: from Windows, with a byte order mark, with text around the blocks, or with spaces before them.

const BEGIN: &str = "-----BEGIN ";

pub(super) struct Pem {
    /// The blocks alone, without headers, and with the names that the library knows.
    text: String,
    /// True if there is a key in OpenSSL's own encryption, which is older than PKCS8.
    is_old: bool,
}

/// Private key in a file.
pub(super) enum Key<'a> {
    /// Key without encryption.
    Plain(PrivateKeyDer<'static>),
    /// Block with a key that is encrypted as in PKCS8.
    Encrypted(&'a str),
    /// Key in OpenSSL's own encryption, which is older than PKCS8.
    Old,
}

impl Pem {
    /// Returns `None` if there is no block.
    pub(super) fn read(bytes: &[u8]) -> Option<Pem> {
        // The text between blocks may be in any encoding.
        let lossy = |_| String::from_utf8_lossy(bytes).into_owned();
        let text = properties::decode(bytes).map_or_else(lossy, |decoded| decoded.text);
        let mut blocks = String::with_capacity(text.len());
        let (mut is_within, mut is_old) = (false, false);
        for line in text.lines().map(str::trim) {
            is_within |= line.starts_with(BEGIN);
            is_old |= is_within && line.starts_with("Proc-Type:") && line.ends_with("ENCRYPTED");
            if is_within && !line.contains(':') {
                let line = line.replace("X509 CERTIFICATE", "CERTIFICATE");
                blocks.push_str(&line.replace("TRUSTED CERTIFICATE", "CERTIFICATE"));
                blocks.push('\n');
            }
            is_within &= !line.starts_with("-----END ");
        }
        (!blocks.is_empty()).then_some(Pem { text: blocks, is_old })
    }

    /// Returns the certificates in their order.
    /// Errors: the defect of a block.
    pub(super) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        let all = CertificateDer::pem_slice_iter(self.text.as_bytes());
        all.map(|certificate| certificate.map(alone).map_err(|why| why.to_string())).collect()
    }

    /// Returns the first private key.
    /// Errors: the key cannot be read.
    pub(super) fn key(&self) -> Result<Option<Key<'_>>, String> {
        if let Some(block) = self.block("ENCRYPTED PRIVATE KEY") {
            return Ok(Some(Key::Encrypted(block)));
        }
        if self.is_old {
            return Ok(Some(Key::Old));
        }
        match PrivateKeyDer::from_pem_slice(self.text.as_bytes()) {
            Ok(key) => Ok(Some(Key::Plain(key))),
            Err(rustls::pki_types::pem::Error::NoItemsFound) => Ok(None),
            Err(why) => Err(why.to_string()),
        }
    }

    fn block(&self, name: &str) -> Option<&str> {
        let (begin, end) = (format!("{BEGIN}{name}-----"), format!("-----END {name}-----"));
        let from = self.text.find(&begin)?;
        let length = self.text[from..].find(&end)? + end.len();
        Some(&self.text[from..from + length])
    }
}

/// Cuts off the trust settings that OpenSSL can append to a certificate.
fn alone(certificate: CertificateDer<'static>) -> CertificateDer<'static> {
    match Any::from_der(&certificate) {
        Ok((rest, _)) if !rest.is_empty() => certificate[..certificate.len() - rest.len()].to_vec().into(),
        _ => certificate,
    }
}

// Java's own format of key stores (JKS), which `keytool` wrote before Java 9 and many clusters still have.
//
// ```text
// FEEDFEED, version (1 or 2), number of entries; then each entry:
// 1 (a key):          alias, time, encrypted key, number of certificates, certificates
// 2 (a certificate):  alias, time, certificate
// SHA-1 of the password, a phrase, and all of this
// ```
//
// Numbers are big-endian; a certificate has its kind before it since version 2.
// Source: `sun.security.provider.JavaKeyStore` and `KeyProtector` of OpenJDK.

/// First bytes of a file.
pub(super) const MAGIC: [u8; 4] = [0xFE, 0xED, 0xFE, 0xED];

const PHRASE: &[u8] = b"Mighty Aphrodite";
const SUM_BYTES: usize = 20;

/// Content of a store.
#[derive(Default)]
pub(super) struct Jks {
    /// Private keys (PKCS8), by alias.
    pub(super) keys: Vec<Vec<u8>>,
    /// Certificates of these keys, and their issuers' certificates.
    pub(super) chains: Vec<CertificateDer<'static>>,
    /// Certificates of trusted parties.
    pub(super) trusted: Vec<CertificateDer<'static>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum BadJks {
    #[error("the password is wrong, or the file is corrupt")]
    Password,
    #[error("the key password differs from the store password")]
    KeyPassword,
    #[error("the file is corrupt")]
    Damaged,
}

impl Jks {
    /// Reads a store. Without a password it returns no keys, and cannot check that the file is intact.
    pub(super) fn read(bytes: &[u8], password: Option<&str>) -> Result<Jks, BadJks> {
        let (entries, sum) = bytes.split_at_checked(bytes.len().wrapping_sub(SUM_BYTES)).ok_or(BadJks::Damaged)?;
        let password = password.map(|password| password.encode_utf16().flat_map(u16::to_be_bytes).collect::<Vec<u8>>());
        if let Some(password) = &password
            && sum_of(&[password, PHRASE, entries])[..] != *sum
        {
            return Err(BadJks::Password);
        }
        let mut rest = Bytes(entries.get(MAGIC.len()..).ok_or(BadJks::Damaged)?);
        let (version, count) = (rest.number()?, rest.number()?);
        let (mut jks, mut keys) = (Jks::default(), Vec::new());
        for _ in 0..count {
            let kind = rest.number()?;
            let alias = rest.text()?.to_vec();
            rest.take(8)?;
            match kind {
                1 => {
                    let length = rest.number()?;
                    let key = rest.take(length)?;
                    if let Some(password) = &password {
                        keys.push((alias, open(key, password)?));
                    }
                    for _ in 0..rest.number()? {
                        jks.chains.push(rest.certificate(version)?);
                    }
                }
                2 => jks.trusted.push(rest.certificate(version)?),
                _ => return Err(BadJks::Damaged),
            }
        }
        keys.sort();
        jks.keys = keys.into_iter().map(|(_, key)| key).collect();
        Ok(jks)
    }
}

/// Rest of the file that was not read yet.
struct Bytes<'a>(&'a [u8]);

impl<'a> Bytes<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], BadJks> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(BadJks::Damaged)?;
        self.0 = rest;
        Ok(taken)
    }

    fn number(&mut self) -> Result<usize, BadJks> {
        let bytes = self.take(4)?.try_into().map_err(|_| BadJks::Damaged)?;
        Ok(u32::from_be_bytes(bytes) as usize)
    }

    fn text(&mut self) -> Result<&'a [u8], BadJks> {
        let length = self.take(2)?.try_into().map_err(|_| BadJks::Damaged)?;
        self.take(u16::from_be_bytes(length).into())
    }

    fn certificate(&mut self, version: usize) -> Result<CertificateDer<'static>, BadJks> {
        if version > 1 {
            self.text()?;
        }
        let length = self.number()?;
        Ok(CertificateDer::from(self.take(length)?.to_vec()))
    }
}

fn sum_of(parts: &[&[u8]]) -> [u8; SUM_BYTES] {
    let mut sum = Sha1::new();
    parts.iter().for_each(|part| sum.update(part));
    sum.finalize().into()
}

/// Decrypts a key. The encrypted part lies in an ASN.1 envelope: salt, the key XORed with a stream of hashes, and a hash of the
/// key.
fn open(envelope: &[u8], password: &[u8]) -> Result<Vec<u8>, BadJks> {
    let sealed = sealed(envelope).ok_or(BadJks::Damaged)?;
    let (salt, rest) = sealed.split_at_checked(SUM_BYTES).ok_or(BadJks::Damaged)?;
    let (hidden, sum) = rest.split_at_checked(rest.len().wrapping_sub(SUM_BYTES)).ok_or(BadJks::Damaged)?;
    let (mut key, mut last) = (Vec::with_capacity(hidden.len()), salt.to_vec());
    for piece in hidden.chunks(SUM_BYTES) {
        last = sum_of(&[password, &last]).to_vec();
        key.extend(piece.iter().zip(&last).map(|(hidden, mask)| hidden ^ mask));
    }
    if sum_of(&[password, &key])[..] == *sum { Ok(key) } else { Err(BadJks::KeyPassword) }
}

/// Returns the part after the name of the method.
fn sealed(envelope: &[u8]) -> Option<&[u8]> {
    let (_, whole) = Any::from_der(envelope).ok()?;
    let (rest, _method) = Any::from_der(whole.data).ok()?;
    Any::from_der(rest).ok().map(|(_, sealed)| sealed.data)
}

//! Reads PEM files, and certificates in DER.
//!
//! Markers count anywhere in the text, because `cat` joins files that have a byte order mark or no final line break,
//! and templates fold lines. Any defect is an error with its line, so that no CA is dropped silently and a reload
//! never applies a file that is half written. No message quotes the file, or passes on an error of rustls' parser,
//! which does.

use regex::Regex;
use ringkeeper_config::user_file::{self, NotText};
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use std::ops::Range;
use std::sync::LazyLock;
use x509_parser::asn1_rs::{Any, FromDer};
use x509_parser::parse_x509_certificate;

const BEGIN: &str = "-----BEGIN";
const RESTORE_HINT: &str = "copy the block again from its source, or remove it";
const PKCS7: (&str, &str) = ("is in PKCS7 format", "convert it: openssl pkcs7 -print_certs -in FILE -out FILE.pem");

/// The content of a file.
#[derive(Default)]
pub struct Pem {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub crls: Vec<CertificateRevocationListDer<'static>>,
    /// In the order of preference.
    pub(super) keys: Vec<Key>,
}

/// Private key in a file.
#[derive(PartialEq, Eq)]
pub(super) enum Key {
    Plain(PrivateKeyDer<'static>),
    /// DER of a key that is encrypted as in PKCS8.
    Encrypted(Vec<u8>),
    /// Key in OpenSSL's own encryption, which is older than PKCS8.
    LegacyEncrypted,
}

/// A part of a file that cannot be read.
#[derive(Clone, Debug)]
pub struct Defect {
    /// Names the line and the cause.
    cause: String,
    pub hint: &'static str,
}

impl Defect {
    /// Returns the reason for rejecting the file. It continues a sentence that begins with the file's name.
    pub fn reason(&self) -> String {
        format!("is not valid PEM: {}", self.cause)
    }
}

impl From<NotText> for Defect {
    fn from(error: NotText) -> Defect {
        Defect { cause: error.to_string(), hint: "save each of its parts as UTF-8, without NUL" }
    }
}

impl Pem {
    /// Returns `None` if there is no block, and the file does not begin with a certificate in DER.
    ///
    /// # Errors
    /// A part of the file cannot be read.
    pub fn read(mut bytes: &[u8]) -> Result<Option<Pem>, Defect> {
        let mut pem = Pem::default();
        while let Some((certificate, rest)) = split_certificate(bytes) {
            pem.certificates.push(certificate);
            bytes = rest.trim_ascii_start();
        }
        let text = user_file::decode(bytes);
        let markers = find_markers(&text);
        if markers.is_empty() && pem.certificates.is_empty() {
            return Ok(None);
        }
        // A long ASN.1 sequence, or the magic number of JKS.
        let is_binary = |part: &[u8]| {
            matches!(part, [0x30, 0x81, _, 0x30, _] | [0x30, 0x82, _, _, 0x30 | 2 | 6] | [0xFE, 0xED, 0xFE, 0xED, _])
        };
        let is_only_binary = markers.is_empty() && !text.trim().is_empty();
        if let Some(at) = bytes.windows(5).position(is_binary).or(is_only_binary.then_some(0)) {
            let line = bytes[..at].split(|byte| *byte == b'\n').count();
            return Err(Defect {
                cause: format!("line {line} is binary, or a corrupt DER certificate"),
                hint: "convert each file before joining them: openssl x509 -inform DER -in FILE -out FILE.pem \
                       (for a CRL: openssl crl)",
            });
        }
        // Joining files with different encodings hides markers: UTF-16 after UTF-8 has NULs, and most parts
        // after UTF-16 become one last line of other characters.
        user_file::check_no_nul(&text)?;
        let without_zeros: Vec<u8> = bytes.iter().copied().filter(|byte| *byte != 0).collect();
        let count_begins = |bytes: &[u8]| bytes.windows(BEGIN.len()).filter(|part| *part == BEGIN.as_bytes()).count();
        if count_begins(&without_zeros) > count_begins(text.as_bytes()) {
            return Err(NotText::at(&text, text.len()).into());
        }
        pem.read_blocks(&text, &markers)?;
        Ok(Some(pem))
    }

    fn read_blocks(&mut self, text: &str, markers: &[Marker]) -> Result<(), Defect> {
        let mut markers = markers.iter().peekable();
        let (mut number, mut keys) = (0, Vec::new());
        while let Some(first) = markers.next() {
            number += 1;
            let body = &text[first.range.end..markers.peek().map_or(text.len(), |next| next.range.start)];
            let end = markers.next_if(|next| first.is_begin && !next.is_begin);
            let (cause, hint) = match (first.position, first.kind) {
                // Whoever commented out a CA does not trust it.
                (Position::CommentedOut, _) => continue,
                (_, Kind::Unneeded) if end.is_some() => continue,
                (Position::InComment, _) => ("begins within a comment", "begin it on a new line, or remove it"),
                _ if !first.is_intact || end.is_some_and(|end| !end.is_intact) => {
                    ("has a malformed marker", "write it in capitals, with five plain hyphens on each side")
                }
                _ if !first.is_begin => ("has no BEGIN marker", RESTORE_HINT),
                (_, Kind::Pkcs7) => PKCS7,
                // Microsoft's CA labels a chain like this.
                (_, Kind::Certificate) if decode(body).is_ok_and(|der| is_pkcs7(&der)) => PKCS7,
                (_, Kind::OpenSsh) => ("is an OpenSSH key", "convert a copy of it: ssh-keygen -p -m PKCS8 -f COPY"),
                (position, kind) => {
                    let outcome = self.read_body(kind, body).map(|key| keys.extend(key.map(|key| (position, key))));
                    match (end, outcome) {
                        (None, _) => ("has no END marker", RESTORE_HINT),
                        (_, Err(cause)) => (cause, RESTORE_HINT),
                        (Some(end), _) if end.kind != kind => ("has markers that do not match", RESTORE_HINT),
                        _ => continue,
                    }
                }
            };
            let cause = format!("block {number} ({}line {}) {cause}", first.kind.prefix(), first.line);
            return Err(Defect { cause, hint });
        }
        // This order decides which of several keys a server uses, so changing it can stop one from starting.
        keys.sort_by_key(|(position, key)| {
            (*position != Position::LineStart, !matches!(key, Key::Encrypted(_)), matches!(key, Key::Plain(_)))
        });
        self.keys = keys.into_iter().map(|(_, key)| key).collect();
        self.keys.dedup();
        Ok(())
    }

    /// Stores a certificate or a CRL, and returns a key. The error continues a sentence about the block.
    fn read_body(&mut self, kind: Kind, body: &str) -> Result<Option<Key>, &'static str> {
        let der = decode(body);
        let key = match kind {
            Kind::Pkcs1 | Kind::Sec1 | Kind::Pkcs8 if body.contains("Proc-Type:") && body.contains("ENCRYPTED") => {
                Key::LegacyEncrypted
            }
            Kind::Pkcs1 => Key::Plain(PrivateKeyDer::Pkcs1(der?.into())),
            Kind::Sec1 => Key::Plain(PrivateKeyDer::Sec1(der?.into())),
            Kind::Pkcs8 => Key::Plain(PrivateKeyDer::Pkcs8(der?.into())),
            Kind::EncryptedKey => Key::Encrypted(der?),
            Kind::Certificate => {
                let der = der?;
                let (certificate, rest) = split_certificate(&der).ok_or("is not an X.509 certificate")?;
                self.certificates.push(certificate);
                // OpenSSL can append its trust settings, which are one sequence.
                let is_whole = rest.is_empty() || Any::from_der(rest).is_ok() && !is_certificate(rest);
                return if is_whole { Ok(None) } else { Err("has more data after its certificate") };
            }
            Kind::Crl => {
                self.crls.push(der?.into());
                return Ok(None);
            }
            _ if der.is_ok_and(|der| is_certificate(&der)) => return Err("is a certificate with an unknown label"),
            _ => return Ok(None),
        };
        Ok(Some(key))
    }
}

/// What a label says about its block.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Certificate,
    Crl,
    Pkcs1,
    Sec1,
    Pkcs8,
    EncryptedKey,
    Pkcs7,
    OpenSsh,
    Unneeded,
    Unknown,
}

impl Kind {
    fn of(label: &str) -> Kind {
        match label.split_whitespace().collect::<Vec<_>>().join(" ").to_ascii_uppercase().as_str() {
            "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE" => Kind::Certificate,
            "X509 CRL" => Kind::Crl,
            "RSA PRIVATE KEY" => Kind::Pkcs1,
            "EC PRIVATE KEY" => Kind::Sec1,
            "PRIVATE KEY" => Kind::Pkcs8,
            "ENCRYPTED PRIVATE KEY" => Kind::EncryptedKey,
            "PKCS7" | "PKCS #7 SIGNED DATA" | "CMS" => Kind::Pkcs7,
            "OPENSSH PRIVATE KEY" => Kind::OpenSsh,
            label if ["PARAMETERS", "PUBLIC KEY", "REQUEST"].iter().any(|end| label.ends_with(end)) => Kind::Unneeded,
            _ => Kind::Unknown,
        }
    }

    /// Returns its name before a line number. The label itself is not quoted: it may run into the content.
    fn prefix(self) -> &'static str {
        match self {
            Kind::Certificate => "certificate, ",
            Kind::Crl => "CRL, ",
            Kind::Pkcs1 | Kind::Sec1 | Kind::Pkcs8 | Kind::EncryptedKey => "private key, ",
            _ => "",
        }
    }
}

/// The BEGIN or END marker of a block.
struct Marker {
    is_begin: bool,
    /// It has a label, and five plain hyphens on each side.
    is_intact: bool,
    kind: Kind,
    range: Range<usize>,
    /// Counted from 1.
    line: usize,
    position: Position,
}

/// Where a marker is in its line.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    LineStart,
    /// Directly after a comment sign.
    CommentedOut,
    /// After the text of a comment, which may have lost its line break.
    InComment,
    AfterText,
}

fn find_markers(text: &str) -> Vec<Marker> {
    // Some editors replace hyphens with dashes, and a selection with the mouse can miss one. Such a marker must be
    // found too, or its block would pass for text between blocks.
    static MARKER: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(
            r"[-‐-―−\x{FFFD}]{1,5} ?(?i-u:(BEGIN)|END)(?:[ \t\r\n]([A-Za-z0-9#. \t\r\n]{1,40})[-‐-―−\x{FFFD}]{1,5})?",
        )
        .expect("the pattern is valid")
    });
    let (mut markers, mut line, mut counted, mut previous_end) = (Vec::new(), 1, 0, 0);
    let mut from = 0;
    while let Some(captures) = MARKER.captures_at(text, from) {
        let found = captures.get(0).expect("a match has a range");
        let label = captures.get(2);
        // The hyphens after a label may be those of the next marker.
        from = label.map_or(found.end(), |label| label.end());
        let kind = label.map_or(Kind::Unknown, |label| Kind::of(label.as_str()));
        let is_exact = [BEGIN, "-----END"].iter().any(|start| found.as_str().starts_with(start));
        if !is_exact && matches!(kind, Kind::Unknown | Kind::Unneeded) {
            continue;
        }
        let range = found.start().max(previous_end)..found.end();
        let gap = &text[previous_end..range.start];
        let before = gap.rsplit(['\n', '\r']).next().unwrap_or_default().trim();
        let position = if before.is_empty() && (previous_end == 0 || gap.contains('\n')) {
            Position::LineStart
        } else if !["#", ";", "//"].iter().any(|sign| before.trim_start_matches('\u{feff}').starts_with(sign)) {
            Position::AfterText
        } else if before.contains(char::is_alphanumeric) {
            Position::InComment
        } else {
            Position::CommentedOut
        };
        let is_begin = captures.get(1).is_some();
        // Without a body, it is only a heading, such as "# Back-end certificate".
        let has_body = || match is_begin {
            true => text[range.end..].split("BEGIN").next().is_some_and(has_base64),
            false => markers.last().is_some_and(|last: &Marker| last.is_begin) || has_base64(gap),
        };
        if (!is_exact || position == Position::InComment) && !has_body() {
            continue;
        }
        line += text[counted..range.start].matches('\n').count();
        (counted, previous_end) = (range.start, range.end);
        let is_intact = is_exact && label.is_some() && found.as_str().ends_with("-----");
        markers.push(Marker { is_begin, is_intact, kind, range, line, position });
    }
    markers
}

/// Returns true if the text has at least half a line of a block's body.
fn has_base64(text: &str) -> bool {
    text.split(|c: char| !c.is_ascii_alphanumeric() && !"+/".contains(c)).any(|word| word.len() >= 32)
}

/// Returns the DER in the body of a block. Headers, white space and escaped line breaks are skipped.
fn decode(body: &str) -> Result<Vec<u8>, &'static str> {
    let body = body.replace("\\n", "\n").replace("\\r", "\n");
    let mut base64: String = body.split(['\n', '\r']).filter(|line| !line.contains(':')).collect();
    base64.retain(|c| !c.is_whitespace());
    // rustls decodes a private key in constant time.
    let block = format!("-----BEGIN PRIVATE KEY-----\n{base64}\n-----END PRIVATE KEY-----\n");
    let decoded = PrivatePkcs8KeyDer::from_pem_slice(block.as_bytes()).map_err(|_| "is not valid base64")?;
    let der = decoded.secret_pkcs8_der();
    if Any::from_der(der).is_ok() { Ok(der.to_vec()) } else { Err("is incomplete or corrupt") }
}

/// Returns true if the bytes begin with a certificate in DER.
fn is_certificate(bytes: &[u8]) -> bool {
    split_certificate(bytes).is_some()
}

fn split_certificate(bytes: &[u8]) -> Option<(CertificateDer<'static>, &[u8])> {
    let (rest, _) = Any::from_der(bytes).ok()?;
    let der = CertificateDer::from(&bytes[..bytes.len() - rest.len()]);
    // Key stores use the first parser, and trust stores the second.
    let is_valid = parse_x509_certificate(&der).is_ok() || RootCertStore::empty().add(der.clone()).is_ok();
    is_valid.then(|| (der.into_owned(), rest))
}

/// Returns the bytes after the header of an ASN.1 sequence, even if it is truncated.
pub(super) fn sequence_content(bytes: &[u8]) -> Option<&[u8]> {
    let [0x30, length, rest @ ..] = bytes else { return None };
    rest.get(usize::from(length.saturating_sub(0x80))..)
}

pub(super) fn is_pkcs7(bytes: &[u8]) -> bool {
    const SIGNED_DATA: &[u8] = b"\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x07\x02";
    sequence_content(bytes).is_some_and(|content| content.starts_with(SIGNED_DATA))
}

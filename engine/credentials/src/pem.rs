//! Reads PEM files leniently. They may have Windows line endings, a byte order mark, indentation, or text around the
//! blocks.

use ringkeeper_config::properties;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::asn1_rs::{Any, FromDer};

const BEGIN: &str = "-----BEGIN ";

pub(super) struct Pem {
    /// Only the blocks, without headers, and with the labels that rustls knows.
    text: String,
    /// True if there is a key in OpenSSL's own encryption, which is older than PKCS8.
    has_legacy_key: bool,
}

/// Private key in a file.
pub(super) enum Key<'a> {
    /// Key without encryption.
    Plain(PrivateKeyDer<'static>),
    /// Block with a key that is encrypted as in PKCS8.
    Encrypted(&'a str),
    /// Key in OpenSSL's own encryption, which is older than PKCS8.
    LegacyEncrypted,
}

impl Pem {
    /// Returns `None` if there is no block.
    pub(super) fn read(bytes: &[u8]) -> Option<Pem> {
        // The text between blocks may be in any encoding.
        let lossy = |_| String::from_utf8_lossy(bytes).into_owned();
        let text = properties::decode(bytes).map_or_else(lossy, |decoded| decoded.text);
        let mut blocks = String::with_capacity(text.len());
        let (mut is_in_block, mut has_legacy_key) = (false, false);
        for line in text.lines().map(str::trim) {
            is_in_block |= line.starts_with(BEGIN);
            has_legacy_key |= is_in_block && line.starts_with("Proc-Type:") && line.ends_with("ENCRYPTED");
            let is_header = line.contains(':');
            if is_in_block && !is_header {
                let line = line.replace("X509 CERTIFICATE", "CERTIFICATE");
                blocks.push_str(&line.replace("TRUSTED CERTIFICATE", "CERTIFICATE"));
                blocks.push('\n');
            }
            is_in_block &= !line.starts_with("-----END ");
        }
        (!blocks.is_empty()).then_some(Pem { text: blocks, has_legacy_key })
    }

    /// Returns the certificates in the order of the file, or the error of the first malformed block.
    pub(super) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        let all = CertificateDer::pem_slice_iter(self.text.as_bytes());
        all.map(|certificate| certificate.map(strip_trust_settings).map_err(|error| error.to_string())).collect()
    }

    /// Returns the private key, or an error if its block is malformed. An encrypted key has precedence.
    pub(super) fn key(&self) -> Result<Option<Key<'_>>, String> {
        if let Some(block) = self.block("ENCRYPTED PRIVATE KEY") {
            return Ok(Some(Key::Encrypted(block)));
        }
        if self.has_legacy_key {
            return Ok(Some(Key::LegacyEncrypted));
        }
        match PrivateKeyDer::from_pem_slice(self.text.as_bytes()) {
            Ok(key) => Ok(Some(Key::Plain(key))),
            Err(rustls::pki_types::pem::Error::NoItemsFound) => Ok(None),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Returns the first block with this label, including its BEGIN and END lines.
    fn block(&self, label: &str) -> Option<&str> {
        let (begin, end) = (format!("{BEGIN}{label}-----"), format!("-----END {label}-----"));
        let from = self.text.find(&begin)?;
        let length = self.text[from..].find(&end)? + end.len();
        Some(&self.text[from..from + length])
    }
}

/// Cuts off the trust settings that OpenSSL can append to a certificate.
fn strip_trust_settings(certificate: CertificateDer<'static>) -> CertificateDer<'static> {
    match Any::from_der(&certificate) {
        Ok((rest, _)) if !rest.is_empty() => certificate[..certificate.len() - rest.len()].to_vec().into(),
        _ => certificate,
    }
}

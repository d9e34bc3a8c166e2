//! Java's own format of key stores (JKS), which `keytool` wrote before Java 9 and many clusters still have.
//!
//! ```text
//! FEEDFEED, version (1 or 2), number of entries; then each entry:
//! 1 (a key):          alias, time, encrypted key, number of certificates, certificates
//! 2 (a certificate):  alias, time, certificate
//! SHA-1 of the password, a phrase, and all of this
//! ```
//!
//! Numbers are big-endian; a certificate has its kind before it since version 2.
//! Source: `sun.security.provider.JavaKeyStore` and `KeyProtector` of OpenJDK.

use rustls::pki_types::CertificateDer;
use sha1::{Digest, Sha1};
use x509_parser::asn1_rs::{Any, FromDer};

/// First bytes of a file.
pub(super) const MAGIC: [u8; 4] = [0xFE, 0xED, 0xFE, 0xED];

/// Fixed text that Java includes in the integrity hash.
const DIGEST_PHRASE: &[u8] = b"Mighty Aphrodite";
const DIGEST_BYTES: usize = 20;
const TIMESTAMP_BYTES: usize = 8;
const KEY_ENTRY: usize = 1;
const CERTIFICATE_ENTRY: usize = 2;

/// Content of a store.
#[derive(Default)]
pub(super) struct Jks {
    /// Private keys (PKCS8), sorted by alias.
    pub(super) keys: Vec<Vec<u8>>,
    /// Certificates of these keys, and their issuers' certificates.
    pub(super) chains: Vec<CertificateDer<'static>>,
    /// Certificates of trusted parties.
    pub(super) trusted: Vec<CertificateDer<'static>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum JksError {
    #[error("the password is wrong, or the file is corrupt")]
    DigestMismatch,
    #[error("the key password differs from the store password")]
    KeyPassword,
    #[error("the file is corrupt")]
    Corrupt,
}

impl Jks {
    /// Reads a store. Without a password it returns no keys, and cannot check that the file is intact.
    pub(super) fn read(bytes: &[u8], password: Option<&str>) -> Result<Jks, JksError> {
        let (entries, digest) = bytes.split_last_chunk::<DIGEST_BYTES>().ok_or(JksError::Corrupt)?;
        let password = password.map(|password| password.encode_utf16().flat_map(u16::to_be_bytes).collect::<Vec<u8>>());
        if let Some(password) = &password
            && sha1_of(&[password, DIGEST_PHRASE, entries]) != *digest
        {
            return Err(JksError::DigestMismatch);
        }
        let mut rest = Reader(entries.get(MAGIC.len()..).ok_or(JksError::Corrupt)?);
        let (version, count) = (rest.read_u32()?, rest.read_u32()?);
        let (mut jks, mut keys) = (Jks::default(), Vec::new());
        for _ in 0..count {
            let kind = rest.read_u32()?;
            let alias = rest.read_string()?.to_vec();
            rest.take(TIMESTAMP_BYTES)?;
            match kind {
                KEY_ENTRY => {
                    let length = rest.read_u32()?;
                    let key = rest.take(length)?;
                    if let Some(password) = &password {
                        keys.push((alias, decrypt_key(key, password)?));
                    }
                    for _ in 0..rest.read_u32()? {
                        jks.chains.push(rest.read_certificate(version)?);
                    }
                }
                CERTIFICATE_ENTRY => jks.trusted.push(rest.read_certificate(version)?),
                _ => return Err(JksError::Corrupt),
            }
        }
        keys.sort();
        jks.keys = keys.into_iter().map(|(_, key)| key).collect();
        Ok(jks)
    }
}

/// Rest of the file that was not read yet.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], JksError> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(JksError::Corrupt)?;
        self.0 = rest;
        Ok(taken)
    }

    fn read_u32(&mut self) -> Result<usize, JksError> {
        let bytes = self.take(4)?.try_into().map_err(|_| JksError::Corrupt)?;
        Ok(u32::from_be_bytes(bytes) as usize)
    }

    fn read_string(&mut self) -> Result<&'a [u8], JksError> {
        let length = self.take(2)?.try_into().map_err(|_| JksError::Corrupt)?;
        self.take(u16::from_be_bytes(length).into())
    }

    fn read_certificate(&mut self, version: usize) -> Result<CertificateDer<'static>, JksError> {
        // Skip the type of the certificate, such as "X.509".
        if version > 1 {
            self.read_string()?;
        }
        let length = self.read_u32()?;
        Ok(CertificateDer::from(self.take(length)?.to_vec()))
    }
}

fn sha1_of(parts: &[&[u8]]) -> [u8; DIGEST_BYTES] {
    let mut digest = Sha1::new();
    parts.iter().for_each(|part| digest.update(part));
    digest.finalize().into()
}

/// Decrypts a key. The encrypted part lies in an ASN.1 envelope: salt, the key XORed with a stream of hashes, and a
/// hash of the key.
fn decrypt_key(envelope: &[u8], password: &[u8]) -> Result<Vec<u8>, JksError> {
    let encrypted_data = encrypted_data(envelope).ok_or(JksError::Corrupt)?;
    let (salt, rest) = encrypted_data.split_at_checked(DIGEST_BYTES).ok_or(JksError::Corrupt)?;
    let (ciphertext, digest) = rest.split_last_chunk::<DIGEST_BYTES>().ok_or(JksError::Corrupt)?;
    let mut key = Vec::with_capacity(ciphertext.len());
    let mut keystream = salt.to_vec();
    for chunk in ciphertext.chunks(DIGEST_BYTES) {
        keystream = sha1_of(&[password, &keystream]).to_vec();
        key.extend(chunk.iter().zip(&keystream).map(|(ciphertext, mask)| ciphertext ^ mask));
    }
    if sha1_of(&[password, &key]) == *digest { Ok(key) } else { Err(JksError::KeyPassword) }
}

/// Returns the `encryptedData` of an `EncryptedPrivateKeyInfo`.
fn encrypted_data(envelope: &[u8]) -> Option<&[u8]> {
    let (_, sequence) = Any::from_der(envelope).ok()?;
    let (rest, _algorithm) = Any::from_der(sequence.data).ok()?;
    Any::from_der(rest).ok().map(|(_, encrypted_data)| encrypted_data.data)
}

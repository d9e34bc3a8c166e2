//! Reads files with keys and certificates: PEM, DER, PKCS12 and Java's JKS. The content decides on the format, not
//! the file's name or the configuration: `keytool` has written PKCS12 under the name `.jks` since Java 9.

use super::jks::{self, Jks, JksError};
use super::pem::{Key, Pem, is_pkcs7, sequence_content};
use p12_keystore::Pkcs12Archive;
use pkcs8::EncryptedPrivateKeyInfoRef;
use ringkeeper_config::secret::{printable_password_path, printable_path};
use ringkeeper_config::user_file::{self, NotText};
use ringkeeper_config::{CONVERT_HINT, Password, Store, UnusablePath};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::io;
use std::path::Path;

// Tags of ASN.1.
const INTEGER: u8 = 0x02;
const OBJECT_IDENTIFIER: u8 = 0x06;
const SEQUENCE: u8 = 0x30;
/// First bytes of JCEKS, another format of Java.
const JCEKS_MAGIC: [u8; 4] = [0xCE; 4];
/// Size limit of a file.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// A private key, and the certificates of its store in any order.
pub(super) struct Identity {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) key: PrivateKeyDer<'static>,
}

/// Reads the file that the settings of a store describe.
pub struct StoreReader<'a>(pub &'a Store);

impl StoreReader<'_> {
    pub(super) fn store_error(&self, problem: impl Into<String>, hint: &str) -> UnusablePath {
        UnusablePath::file(&self.0.setting, problem, hint)
    }

    /// Describes a problem with the private key, and names its file if that is not the store.
    pub(super) fn key_error(&self, problem: impl Into<String>, hint: &str) -> UnusablePath {
        UnusablePath::file(&self.key_setting(), problem, hint)
    }

    fn key_setting(&self) -> String {
        match &self.0.key_path {
            Some(path) => format!("{} with {}", self.0.setting, self.named_key_path(path)),
            None => self.0.setting.clone(),
        }
    }

    fn named_key_path(&self, path: &Path) -> String {
        format!("{}={}", self.0.key_source.unwrap_or("keyPath"), printable_path(path))
    }

    /// Reads the key with at least one certificate. Of several keys in a PKCS12 or JKS store, the first by alias is
    /// used. `key_path` applies only to a PEM store.
    pub(super) fn load_identity(&self, warnings: &mut Vec<String>) -> Result<Identity, UnusablePath> {
        let identity = match self.read()? {
            Contents::Pem(pem) => self.pem_identity(pem, warnings)?,
            Contents::Pkcs12(mut archive) => {
                archive.keys.sort_by(|one, other| one.friendly_name.cmp(&other.friendly_name));
                let certificates = archive.certs.iter().map(|bag| to_der(&bag.cert)).collect();
                self.identity_of_first_key(archive.keys.iter().map(|bag| bag.key.as_der().to_vec()), certificates)?
            }
            Contents::Jks(Jks { keys, chains, .. }) => self.identity_of_first_key(keys.into_iter(), chains)?,
        };
        if identity.certificates.is_empty() {
            return Err(self.store_error("contains no certificate", COMBINE_HINT));
        }
        Ok(identity)
    }

    /// Reads the trusted certificates of a trust store. It is an error if there are none.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, UnusablePath> {
        let trusted = match self.read()? {
            Contents::Pem(pem) => pem.certificates,
            Contents::Pkcs12(archive) => {
                // OpenSSL marks no certificate as trusted, so all are trusted in a store that has neither marks nor
                // keys.
                let only_marked = archive.certs.iter().any(|bag| bag.trusted) || !archive.keys.is_empty();
                archive.certs.iter().filter(|bag| bag.trusted || !only_marked).map(|bag| to_der(&bag.cert)).collect()
            }
            Contents::Jks(jks) => jks.trusted,
        };
        match trusted.is_empty() {
            true => Err(self.store_error("contains no certificates", "add the certificates of the trusted CAs")),
            false => Ok(trusted),
        }
    }

    fn read(&self) -> Result<Contents, UnusablePath> {
        let bytes = user_file::read_at_most(&self.0.path, MAX_FILE_BYTES).map_err(|error| {
            let hint = match error.kind() {
                io::ErrorKind::PermissionDenied => {
                    "make it readable by the user that the server or the command runs as"
                }
                _ => "correct the path",
            };
            self.store_error(format!("cannot be read: {error}"), hint)
        })?;
        match sequence_content(&bytes) {
            _ if bytes.starts_with(&jks::MAGIC) => self.parse_jks(&bytes).map(Contents::Jks),
            _ if bytes.starts_with(&JCEKS_MAGIC) => {
                let hint = format!("{CONVERT_HINT} -srcstoretype JCEKS");
                Err(self.store_error("is in a format that only Java reads (JCEKS)", &hint))
            }
            // PKCS12 is a sequence that begins with its version, 3.
            Some([INTEGER, 1, 3, ..]) => self.parse_pkcs12(&bytes).map(Contents::Pkcs12),
            _ => match Pem::read(&bytes) {
                Ok(Some(pem)) => Ok(Contents::Pem(pem)),
                Ok(None) => {
                    let unknown = ("is neither PEM nor PKCS12 nor JKS", "provide a file in one of these formats");
                    let (problem, hint) = other_format(&bytes).unwrap_or(unknown);
                    Err(self.store_error(problem, hint))
                }
                Err(defect) => Err(self.store_error(defect.reason(), defect.hint)),
            },
        }
    }

    fn parse_jks(&self, bytes: &[u8]) -> Result<Jks, UnusablePath> {
        let password = self.read_password()?;
        Jks::read(bytes, password.as_deref()).map_err(|error| {
            let hint = match error {
                JksError::DigestMismatch => "correct its password",
                JksError::KeyPassword => {
                    "set the key password to the store password: keytool -keypasswd -alias ALIAS -keystore FILE"
                }
                JksError::Corrupt => "recreate the file",
            };
            self.store_error(format!("cannot be opened as JKS: {error}"), hint)
        })
    }

    fn parse_pkcs12(&self, bytes: &[u8]) -> Result<Pkcs12Archive, UnusablePath> {
        let password = self.read_password()?.unwrap_or_default();
        Pkcs12Archive::from_pkcs12(bytes, &password).map_err(|error| {
            let hint = "correct its password; if it is right, convert it: openssl pkcs12 -in FILE -out FILE.pem -nodes";
            self.store_error(format!("cannot be opened as PKCS12: {error}"), hint)
        })
    }

    fn read_password(&self) -> Result<Option<String>, UnusablePath> {
        match &self.0.password {
            Password::None => Ok(None),
            Password::Literal(password) => Ok(Some(password.expose().to_owned())),
            Password::File(path) => {
                // Editors end the last line.
                let trim = |text: String| text.trim_end_matches(['\r', '\n']).to_owned();
                user_file::read_value(path).map(|text| Some(trim(text))).map_err(|error| {
                    let path = printable_password_path(path);
                    let problem = format!("has its password in passwordPath={path}, which cannot be read: {error}");
                    let hint = match error.kind() {
                        io::ErrorKind::InvalidData => NotText::HINT,
                        _ => "correct the path, or make the file readable by the server",
                    };
                    self.store_error(problem, hint)
                })
            }
        }
    }

    fn identity_of_first_key(
        &self,
        mut keys: impl Iterator<Item = Vec<u8>>,
        certificates: Vec<CertificateDer<'static>>,
    ) -> Result<Identity, UnusablePath> {
        let Some(key) = keys.next() else {
            let suffix = if matches!(self.0.password, Password::None) { ", and set its password" } else { "" };
            let hint = format!("add the private key and certificate{suffix}");
            return Err(self.store_error("contains no private key", &hint));
        };
        let key = PrivateKeyDer::try_from(key);
        let key = key.map_err(|error| {
            self.store_error(format!("contains a key of an unsupported type: {error}"), SUPPORTED_KEYS_HINT)
        })?;
        Ok(Identity { certificates, key })
    }

    fn pem_identity(&self, pem: Pem, warnings: &mut Vec<String>) -> Result<Identity, UnusablePath> {
        let Pem { certificates, keys, .. } = pem;
        let keys = self.0.key_path.as_deref().map_or(Ok(keys), |path| self.read_key_file(path))?;
        if keys.len() > 1 {
            let (setting, count) = (self.key_setting(), keys.len());
            warnings.push(format!("{setting} has {count} private keys, but only one is used; remove the others"));
        }
        let key = match keys.into_iter().next() {
            Some(Key::Plain(key)) => key,
            Some(Key::Encrypted(der)) => self.decrypt_key(&der)?,
            Some(Key::LegacyEncrypted) => {
                let hint = "convert the key to PKCS8: openssl pkcs8 -topk8 -v2 aes-256-cbc -in KEY -out KEY.new";
                return Err(self.key_error("contains a key encrypted in OpenSSL's legacy PEM format", hint));
            }
            None if certificates.is_empty() => {
                let hint = "provide a file with a certificate and its private key";
                return Err(self.store_error("contains no certificate", hint));
            }
            None => {
                let hint = format!("name its file (keyPath, or --tls-key), or {COMBINE_HINT}");
                return Err(self.store_error("contains no private key", &hint));
            }
        };
        Ok(Identity { certificates, key })
    }

    /// Reads the separate file with the private key.
    fn read_key_file(&self, path: &Path) -> Result<Vec<Key>, UnusablePath> {
        let key_file_error = |problem: &str, hint| {
            self.store_error(format!("has its private key in {}, which {problem}", self.named_key_path(path)), hint)
        };
        let bytes = user_file::read_at_most(path, MAX_FILE_BYTES).map_err(|error| {
            key_file_error(&format!("cannot be read: {error}"), "correct its path, or make the file readable")
        })?;
        let no_key = ("contains no private key in PEM format", "correct its path");
        let (problem, hint) = match Pem::read(&bytes) {
            Ok(Some(Pem { keys, .. })) if !keys.is_empty() => return Ok(keys),
            Ok(Some(_)) => no_key,
            Ok(None) => other_format(&bytes).unwrap_or(no_key),
            Err(defect) => return Err(key_file_error(&defect.reason(), defect.hint)),
        };
        Err(key_file_error(problem, hint))
    }

    fn decrypt_key(&self, der: &[u8]) -> Result<PrivateKeyDer<'static>, UnusablePath> {
        let password = self.read_password()?;
        let decryption_error = |error: String| match &password {
            None => self.key_error(
                "contains an encrypted key, but no password is configured",
                "set passwordPath=FILE or password, with the same prefix as the store's location setting",
            ),
            Some(_) => self.key_error(
                format!("contains an encrypted key that cannot be decrypted: {error}"),
                "correct the password; if it is right, re-encrypt the key: openssl pkcs8 -topk8 -v2 aes-256-cbc",
            ),
        };
        let format_error = |error: String| {
            self.key_error(
                format!("contains an encrypted key that is malformed or uses an unsupported cipher: {error}"),
                "recreate the file, or re-encrypt the key: openssl pkcs8 -topk8 -v2 aes-256-cbc",
            )
        };
        let encrypted = EncryptedPrivateKeyInfoRef::try_from(der).map_err(|error| format_error(error.to_string()))?;
        // An empty password is a password, too.
        let key = encrypted
            .decrypt(password.as_deref().unwrap_or_default())
            .map_err(|error| decryption_error(error.to_string()))?;
        PrivateKeyDer::try_from(key.as_bytes().to_vec()).map_err(|error| decryption_error(error.to_owned()))
    }
}

/// Hint that lists the supported key types.
pub(super) const SUPPORTED_KEYS_HINT: &str = "use an RSA (2048 to 8192 bits), ECDSA (P-256, P-384, P-521), Ed25519 or \
     ML-DSA key in PKCS8, PKCS1 or SEC1 format; keys of type RSASSA-PSS are not supported";

/// Hint for a store that lacks its certificate or its key. The output must be a new file: the store is usually one of
/// the inputs, and the shell would empty it before `cat` reads it.
const COMBINE_HINT: &str = "use a new file with the certificate and its key, readable only by the user that needs it: \
     (umask 077; cat cert.pem key.pem > NEW_FILE)";

enum Contents {
    Pem(Pem),
    Pkcs12(Pkcs12Archive),
    Jks(Jks),
}

/// Recognises a format that cannot be read. Returns the problem, and the command that converts the file.
fn other_format(bytes: &[u8]) -> Option<(&'static str, &'static str)> {
    const DER_KEY: (&str, &str) =
        ("is a private key in DER format", "convert it: openssl pkey -inform DER -in FILE -out FILE.pem");
    let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/=\r\n".contains(byte);
    Some(match sequence_content(bytes) {
        _ if bytes.trim_ascii().is_empty() => ("is empty", "correct the path, or recreate the file"),
        _ if bytes.windows(6).any(|part| part == b"-\0-\0-\0") => {
            ("is in UTF-16 without a byte order mark", NotText::HINT)
        }
        _ if is_pkcs7(bytes) => {
            ("is in PKCS7 format", "convert it: openssl pkcs7 -inform DER -print_certs -in FILE -out FILE.pem")
        }
        Some([INTEGER, 1, 3, ..]) => {
            ("is in PKCS12 format", "convert it: openssl pkcs12 -in FILE -out FILE.pem -nodes")
        }
        // An encrypted key begins with its cipher.
        Some([INTEGER, 1, 0 | 1, ..] | [SEQUENCE, ..0x80, OBJECT_IDENTIFIER, ..]) => DER_KEY,
        Some([SEQUENCE, ..]) if !bytes.is_ascii() => {
            ("is in DER format, but is not a valid certificate", "export the certificate again")
        }
        _ if bytes.len() >= 64 && bytes.iter().all(is_base64) => {
            ("is base64 without BEGIN and END markers", "decode it: (umask 077; base64 -di FILE > NEW_FILE)")
        }
        _ => return None,
    })
}

fn to_der(certificate: &p12_keystore::Certificate) -> CertificateDer<'static> {
    CertificateDer::from(certificate.as_der().to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificate::certificate_info;
    use rcgen::{CertificateParams, DnType, KeyPair};
    use std::fs;

    /// Written by `keytool` of Java 17, each with a key on P-256; valid for a hundred years.
    const JKS: &[u8] = include_bytes!("fixtures/key.jks");
    const PKCS12: &[u8] = include_bytes!("fixtures/key.p12");
    const TRUSTED: &[u8] = include_bytes!("fixtures/trust.jks");

    /// A directory with one file.
    struct Fixture {
        dir: tempfile::TempDir,
        store: Store,
    }

    impl Fixture {
        fn new(bytes: &[u8], password: Password) -> Fixture {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("store.jks");
            fs::write(&path, bytes).unwrap();
            Fixture {
                store: Store { path, key_path: None, key_source: None, password, setting: "store".to_owned() },
                dir,
            }
        }

        /// Returns the subject of the certificate that belongs to the key.
        fn owner(&self) -> Result<String, String> {
            let certified = StoreReader(&self.store)
                .load_certified_key(&ringkeeper_certificates::crypto_provider(), &mut Vec::new())
                .map_err(|error| error.to_string())?;
            Ok(certificate_info(&certified.cert[0]).unwrap().subject)
        }

        fn trusted(&self) -> Result<Vec<String>, String> {
            let all = StoreReader(&self.store).certificates().map_err(|error| error.to_string())?;
            Ok(all.iter().map(|der| certificate_info(der).unwrap().subject).collect())
        }
    }

    fn literal(password: &str) -> Password {
        Password::Literal(password.into())
    }

    #[test]
    fn jks_and_pkcs12_stores_are_read_regardless_of_file_name() {
        for (bytes, owner) in [(JKS, "CN=jks"), (PKCS12, "CN=pkcs12")] {
            assert_eq!(Fixture::new(bytes, literal("changeit")).owner().as_deref(), Ok(owner));
            let problem = Fixture::new(bytes, literal("wrong")).owner().unwrap_err();
            assert!(problem.contains("correct its password") && !problem.contains("wrong;"), "{problem}");
        }
        for password in [literal("changeit"), Password::None] {
            assert_eq!(Fixture::new(TRUSTED, password).trusted(), Ok(vec!["CN=jks".to_owned()]));
        }
        assert!(Fixture::new(JKS, Password::None).owner().unwrap_err().contains("set its password"));
        assert!(Fixture::new(JKS, literal("changeit")).trusted().unwrap_err().contains("contains no certificates"));
    }

    #[test]
    fn corrupt_store_is_an_error_and_never_panics() {
        for at in 0..JKS.len() {
            let mut damaged = JKS.to_vec();
            damaged[at] ^= 0x41;
            assert!(Fixture::new(&damaged, literal("changeit")).owner().is_err(), "byte {at}");
            // Without a password the damage may go unnoticed, but must cause no panic.
            let _ = Jks::read(&damaged, None);
            let _ = Jks::read(&JKS[..at], None);
        }
    }

    #[test]
    fn passwords_in_files_may_come_from_any_editor() {
        let fixture = Fixture::new(JKS, Password::None);
        let path = fixture.dir.path().join("password");
        for text in ["changeit", "changeit\n", "changeit\r\n", "\u{feff}changeit\r\n"] {
            fs::write(&path, text).unwrap();
            let store = Store { password: Password::File(path.clone()), ..fixture.store.clone() };
            assert!(StoreReader(&store).load_identity(&mut Vec::new()).is_ok(), "{text:?}");
        }
        fs::write(&path, b"ch\xe4ngeit").unwrap();
        let error = Fixture::new(JKS, Password::File(path)).owner().unwrap_err();
        assert!(error.ends_with("line 1 is not UTF-8 text; save the file as UTF-8, without NUL or U+FFFD"), "{error}");
    }

    /// A certificate, and its key, in PEM.
    fn pem(name: &str) -> (String, String) {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
    }

    #[test]
    fn the_hint_for_an_incomplete_store_does_not_overwrite_it() {
        let (certificate, key) = pem("own");
        for part in [certificate, key] {
            let error = Fixture::new(part.as_bytes(), Password::None).owner().unwrap_err();
            assert!(error.contains("> NEW_FILE"), "{error}");
        }
    }

    #[test]
    fn an_error_in_a_separate_key_names_its_file() {
        let ((own, _), (_, other_key)) = (pem("own"), pem("other"));
        let mut fixture = Fixture::new(own.as_bytes(), Password::None);
        let path = fixture.dir.path().join("separate.key");
        fixture.store.key_path = Some(path.clone());
        for (key, hint) in [(other_key.as_str(), "set keyPath"), (include_str!("fixtures/des3.pem"), "passwordPath")] {
            fs::write(&path, key).unwrap();
            let error = fixture.owner().unwrap_err();
            assert!(error.contains("separate.key") && error.contains(hint), "{error}");
        }
    }

    #[test]
    fn pem_is_read_despite_encodings_line_endings_and_extra_text() {
        let ((own, key), (other, _)) = (pem("own"), pem("other"));
        let utf16 = |text: &str| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let files: [(&str, Vec<u8>); 9] = [
            ("text that begins like ASN.1", format!("0: Certificate\n{own}1: Pkey\n{key}").into()),
            ("line ends of Windows", format!("{own}{key}").replace('\n', "\r\n").into()),
            ("a byte order mark", format!("\u{feff}{own}{key}").into()),
            ("UTF-16", utf16(&format!("{own}{key}").replace('\n', "\r\n"))),
            ("text around", format!("Bag Attributes\n  friendlyName: x\n{own}\nsubject=/CN=x\n{key}the end").into()),
            ("text in Latin-1", [b"Schl\xFCssel\n", own.as_bytes(), key.as_bytes()].concat()),
            (
                "spaces before lines",
                format!("{own}{key}").lines().map(|line| format!("    {line}\n")).collect::<String>().into(),
            ),
            ("an old name of the block", format!("{own}{key}").replace("CERTIFICATE", "X509 CERTIFICATE").into()),
            ("another certificate first", format!("{other}{key}{own}").into()),
        ];
        for (what, bytes) in files {
            let owner = Fixture::new(&bytes, Password::None).owner();
            assert!(owner.as_ref().is_ok_and(|owner| owner.contains("CN=own")), "{what}: {owner:?}");
        }
    }

    /// Keys on P-256 that `openssl` has encrypted with "secret": as `req` does it, and as its version 1.0 did.
    #[test]
    fn keys_are_opened_however_openssl_has_encrypted_them() {
        let (own, _) = pem("own");
        let load_error =
            |key: &str, password| Fixture::new(format!("{own}{key}").as_bytes(), password).owner().unwrap_err();
        for key in [include_str!("fixtures/des3.pem"), include_str!("fixtures/sha1.pem")] {
            // The key is decrypted, and found to belong to another certificate.
            let other = load_error(key, literal("secret"));
            assert!(other.contains("does not match its first certificate"), "{other}");
            assert!(load_error(key, literal("wrong")).contains("correct the password"));
            assert!(load_error(key, Password::None).contains("no password is configured"));
        }
        let old = "-----BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\nAA==\n-----END EC PRIVATE KEY-----\n";
        assert!(
            load_error(old, literal("secret")).contains("openssl pkcs8 -topk8"),
            "{}",
            load_error(old, literal("secret"))
        );
    }
}

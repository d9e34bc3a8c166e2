//! The settings of a key store or trust store. The `ringkeeper-credentials` crate reads the files themselves.

use crate::secret::Secret;
use crate::settings::problem::Problems;
use crate::settings::{Settings, keys};
use std::path::PathBuf;

/// A file with keys or certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Store {
    pub path: PathBuf,
    /// Separate file with the private key of a PEM key store.
    pub key_path: Option<PathBuf>,
    /// The flag or variable that gave `key_path`, for messages; `None` for the store's own setting.
    pub key_source: Option<&'static str>,
    /// Password of the file, or the path of a file with the password.
    pub password: Password,
    /// The setting with its source, for messages.
    pub setting: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Password {
    #[default]
    None,
    /// The password itself.
    Literal(Secret),
    /// The password is the content of this file.
    File(PathBuf),
}

/// Hint for a Java key store in a format that this server cannot read.
pub const CONVERT_HINT: &str =
    "convert it: keytool -importkeystore -srckeystore FILE -destkeystore FILE.p12 -deststoretype PKCS12";

/// Reads the settings that begin with `name`, such as `ssl.keyStore`; `None` if they give no location.
pub(super) fn build(settings: &Settings, name: &str, problems: &mut Problems) -> Option<Store> {
    let key_for = |suffix: &str| {
        keys::find(&format!("{name}.{suffix}"))
            .expect("every name with a TLS prefix is in the table, at least as a family")
    };
    // The other formats are detected from the file's content.
    if settings.is(key_for("type"), "BCFKS") {
        let hint = format!("{CONVERT_HINT} -srcstoretype BCFKS, with the options that name its provider");
        problems.reject(settings.problem(key_for("type"), "is a Bouncy Castle format, which is not supported", hint));
    }
    let path = PathBuf::from(settings.text(key_for("location"))?);
    let password_file = settings.text(key_for("passwordPath")).filter(|path| !path.is_empty());
    let literal = settings.secret(key_for("password")).filter(|password| !password.expose().is_empty());
    // The file has precedence over the setting, as in ZooKeeper.
    let password = match (password_file, literal) {
        (Some(path), _) => Password::File(path.into()),
        (None, Some(password)) => Password::Literal(password),
        (None, None) => Password::None,
    };
    // Only some stores have this setting. For the others, the look-up finds the catch-all key of the prefix.
    let key_path =
        Some(key_for("keyPath")).filter(|key| !key.family).and_then(|key| settings.text(key)).map(PathBuf::from);
    Some(Store { path, key_path, key_source: None, password, setting: settings.named(key_for("location")) })
}

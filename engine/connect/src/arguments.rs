//! The flags of the connection options, and usage errors that do not quote credentials.

use crate::servers::Servers;
use clap::Args;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use ringkeeper_config::secret::{NOT_SHOWN, Secret, may_be_secret};
use std::convert::Infallible;
use std::error::Error as _;
use std::ffi::OsStr;
use std::path::PathBuf;

/// Long flags, in the order of [`crate::VARIABLES`]. Each takes a value.
pub const FLAGS: [&str; 6] = ["server", "tls-ca", "tls-cert", "tls-key", "login", "auth"];

const HELP_HEADING: &str = "Connection";

#[derive(Args, Clone, Debug, Default)]
pub struct ConnectionArgs {
    /// Servers, or the path of a zoo.cfg to take their addresses and TLS stores from [env: RINGKEEPER_SERVERS]
    /// [default: localhost:2181]
    #[arg(short, long, visible_alias = "servers", value_name = "HOST:PORT,...", value_parser = Servers::parse)]
    #[arg(help_heading = HELP_HEADING)]
    pub server: Option<Servers>,
    #[command(flatten)]
    pub credentials: CredentialArgs,
}

#[derive(Args, Clone, Debug, Default)]
pub struct CredentialArgs {
    /// Connect with TLS, and verify servers against the CA certificates in this file (PEM or PKCS12)
    /// [env: RINGKEEPER_TLS_CA]
    #[arg(long, value_name = "FILE", help_heading = HELP_HEADING)]
    pub tls_ca: Option<PathBuf>,
    /// Client certificate, with its private key unless --tls-key is given [env: RINGKEEPER_TLS_CERT]
    #[arg(long, value_name = "FILE", help_heading = HELP_HEADING)]
    pub tls_cert: Option<PathBuf>,
    /// Private key of the client certificate (PEM) [env: RINGKEEPER_TLS_KEY]
    #[arg(long, value_name = "FILE", help_heading = HELP_HEADING)]
    pub tls_key: Option<PathBuf>,
    /// Authenticate with SASL, using the Client section of this JAAS file [env: RINGKEEPER_LOGIN]
    #[arg(long, value_name = "FILE", help_heading = HELP_HEADING)]
    pub login: Option<PathBuf>,
    /// Authenticate as digest:user:password; admin servers also take ip, and x509 with --tls-cert
    /// [env: RINGKEEPER_AUTH]
    #[arg(long, value_name = "SCHEME:CREDENTIAL", help_heading = HELP_HEADING)]
    #[arg(value_parser = |text: &str| Ok::<_, Infallible>(Secret::from(text)))]
    pub auth: Option<Secret>,
}

impl CredentialArgs {
    /// Returns the given flags for another command line, without `--auth`: its value is a secret.
    pub fn file_flags(&self) -> Vec<String> {
        let files = [
            ("tls-ca", &self.tls_ca),
            ("tls-cert", &self.tls_cert),
            ("tls-key", &self.tls_key),
            ("login", &self.login),
        ];
        let arguments = files
            .into_iter()
            .filter_map(|(flag, file)| Some([format!("--{flag}"), file.as_ref()?.display().to_string()]));
        arguments.flatten().collect()
    }
}

/// Replaces a usage error if it quotes an argument that may be a secret.
pub fn without_secrets(error: clap::Error, arguments: &[impl AsRef<OsStr>]) -> clap::Error {
    let context = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) if !text.is_empty() => Some(text.as_str()),
        _ => None,
    };
    let is_misspelled_subcommand = || {
        error.get(ContextKind::SuggestedSubcommand).is_some()
            && context(ContextKind::InvalidSubcommand).is_some_and(|name| name.chars().all(|c| c.is_ascii_lowercase()))
    };
    let (quoted, option) = match error.kind() {
        ErrorKind::UnknownArgument => (context(ContextKind::InvalidArg), None),
        ErrorKind::InvalidSubcommand if is_misspelled_subcommand() => (None, None),
        ErrorKind::InvalidSubcommand => (context(ContextKind::InvalidSubcommand), None),
        _ => (context(ContextKind::InvalidValue), context(ContextKind::InvalidArg)),
    };
    let Some(quoted) = quoted else { return error };
    let arguments: Vec<_> = arguments.iter().map(|argument| argument.as_ref().to_string_lossy()).collect();
    let names_secret = |text: &str| text == "--auth" || may_be_secret(&format!("{}=x", text.replace(' ', "=")));
    let is_flag = quoted.starts_with('-');
    // The shell splits an unquoted secret at its spaces, and clap splits a list at its commas.
    let (mut is_secret, mut is_after_secret, mut expects_secret) = (may_be_secret(quoted), false, false);
    for argument in &arguments {
        is_after_secret = names_secret(argument) || is_after_secret && !argument.starts_with('-');
        is_secret |= if is_flag {
            expects_secret && argument.starts_with(quoted)
        } else {
            is_after_secret && argument.split([',', '=']).chain([&**argument]).any(|part| part == quoted)
        };
        expects_secret = is_after_secret && argument.starts_with("--") && !argument.contains('=');
    }
    if !is_secret {
        return error;
    }
    let message = match option {
        Some(option) => format!("invalid value {NOT_SHOWN} for '{option}': {}", masked_cause(&error, quoted)),
        None => {
            // It may be the value of a flag, or the rest of one. That flag was accepted, so its name is no secret.
            let options: Vec<&str> = arguments.iter().map(|text| &**text).take_while(|text| *text != "--").collect();
            let at = options.iter().position(|argument| argument.starts_with(quoted)).unwrap_or(0);
            let flag = options[at.saturating_sub(2)..at].iter().rfind(|argument| argument.starts_with('-'));
            let flag = flag.and_then(|argument| argument.strip_prefix("--")?.split('=').next());
            format!(
                "unexpected argument {NOT_SHOWN}{}; pass a key as the path of its file, and a password as --flag='VALUE'",
                flag.map(|name| format!(" after --{name}")).unwrap_or_default()
            )
        }
    };
    clap::Error::raw(error.kind(), message + "\n\nFor more information, try '--help'.\n")
}

/// Returns why a value was rejected, without any part of the value.
fn masked_cause(error: &clap::Error, value: &str) -> String {
    match (error.source(), error.get(ContextKind::ValidValue)) {
        (Some(cause), _) => mask_value(cause.to_string(), value),
        (None, Some(choices)) => format!("expected one of {choices}"),
        (None, None) => error.kind().to_string(),
    }
}

/// Masks what a value parser's message may have taken from the value: quoted text, and words that occur in it.
fn mask_value(mut message: String, value: &str) -> String {
    const MASK: &str = "***";
    const QUOTES: [char; 2] = ['"', '\''];
    // The value may contain quotes itself, so they cannot be paired.
    if let Some((first, last)) = message.find(QUOTES).zip(message.rfind(QUOTES)).filter(|(first, last)| first < last) {
        message.replace_range(first..=last, MASK);
    }
    // The description of the expected form is constant.
    let expected = message.rfind("expected ").filter(|_| !value.contains("expected "));
    let (problem, expected) = message.split_at(expected.unwrap_or(message.len()));
    let parts = |text: &str| -> Vec<String> {
        let parts = text.split(|c: char| !c.is_alphanumeric()).filter(|part| !part.is_empty());
        // A parser may print a number or a name in its normal form.
        parts.map(|part| part.trim_start_matches('0').to_lowercase()).collect()
    };
    let secret = parts(value);
    let mask_word = |word| if parts(word).iter().any(|part| secret.contains(part)) { MASK } else { word };
    problem.split(' ').map(mask_word).collect::<Vec<_>>().join(" ") + expected
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_masked_cause_keeps_all_but_the_value() {
        for (message, value, masked) in [
            ("invalid port in 'b:1x'; expected host:1", "a,b:1x", "invalid port in ***; expected host:1"),
            (r#""a\" b' c" is no number"#, "a\" b' c", "*** is no number"),
            ("pa$$word:// is not supported", "Pa$$word://a", "*** is not supported"),
            ("420 is not in 0..=255", "+0420", "*** is not in 0..=255"),
            ("unknown: expected guest", "expected guest", "unknown: *** ***"),
            ("the server's own znodes", "/zookeeper", "the server's own znodes"),
        ] {
            assert_eq!(mask_value(message.to_owned(), value), masked);
        }
    }
}

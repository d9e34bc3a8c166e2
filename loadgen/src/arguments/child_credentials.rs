//! Controls which credentials reach a child process, as options or in its environment.

use super::credentials::Credentials;
use ringkeeper_connect::{CredentialArgs, VARIABLES};
use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

/// A credential that is set, with the two names under which a child accepts it.
struct CredentialOption<'a> {
    flag: &'static str,
    variable: &'static str,
    value: &'a OsStr,
}

impl Credentials {
    fn options(&self) -> impl Iterator<Item = CredentialOption<'_>> {
        let CredentialArgs { tls_ca, tls_cert, tls_key, login, auth } = &self.flags;
        let options = [
            ("tls-ca", "RINGKEEPER_TLS_CA", tls_ca.as_deref().map(Path::as_os_str)),
            ("tls-cert", "RINGKEEPER_TLS_CERT", tls_cert.as_deref().map(Path::as_os_str)),
            ("tls-key", "RINGKEEPER_TLS_KEY", tls_key.as_deref().map(Path::as_os_str)),
            ("login", "RINGKEEPER_LOGIN", login.as_deref().map(Path::as_os_str)),
            ("auth", "RINGKEEPER_AUTH", auth.as_ref().map(|auth| OsStr::new(auth.expose()))),
        ];
        options
            .into_iter()
            .filter_map(|(flag, variable, value)| Some(CredentialOption { flag, variable, value: value? }))
    }

    /// Returns true if no credential option is set.
    pub fn is_empty(&self) -> bool {
        self.options().next().is_none()
    }

    /// Returns the options with which a worker connects in the same way. They may contain a password, so they are for
    /// its standard input only.
    pub fn worker_options(&self, servers: &[String]) -> Vec<String> {
        let servers = self.config_file.as_ref().map_or_else(|| servers.join(","), |file| file.display().to_string());
        let options =
            self.options().map(|CredentialOption { flag, value, .. }| format!("--{flag}={}", value.display()));
        options.chain([format!("--servers={servers}")]).collect()
    }

    /// Gives a child process these credentials and no others. Unlike its arguments, its environment is hidden from
    /// other users.
    pub fn pass_to(&self, child: &mut Command, servers: &[String]) {
        VARIABLES.iter().for_each(|name| _ = child.env_remove(name));
        // Without a second variable, the child would continue after a server has rejected `--auth`.
        child.env("RINGKEEPER_SERVERS", servers.join(","));
        child.envs(self.options().map(|option| (option.variable, option.value)));
    }
}

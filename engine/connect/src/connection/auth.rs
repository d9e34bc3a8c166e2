//! Chooses the credentials with which a command authenticates.

use super::Connection;
use crate::login::{HostName, SaslLogin};
use crate::variables::{AUTH, LOGIN};
use ringkeeper_config::client::ClientLogin;
use ringkeeper_config::secret::Secret;
use ringkeeper_config::{OwnCredentials, keys};
use ringkeeper_credentials::kerberos;
use std::collections::BTreeMap;
use std::path::Path;

/// Credentials for an admin server.
#[derive(Debug, PartialEq, Eq)]
pub enum AdminAuth {
    /// The value of `--auth`.
    Scheme(Secret),
    Sasl {
        user: String,
        password: Secret,
    },
}

impl Connection {
    /// Loads the SASL credentials of `--login` or its variable. It may set `KRB5_CONFIG`, so call it before the process
    /// has a second thread.
    pub fn load_login(&self) -> Result<Option<SaslLogin>, String> {
        let source = if self.flags.login.is_some() { "--login ".to_owned() } else { format!("{LOGIN}=") };
        let file = self.flags.login.clone().or_else(|| self.variable_path(LOGIN));
        file.map(|file| self.set_up_sasl(&source, &file)).transpose()
    }

    /// As [`Connection::load_login`], or else the JAAS file in the client properties, such as `CLIENT_JVMFLAGS`. If the
    /// latter is unusable, `zkCli.sh` only warns, as ZooKeeper's does: its flags often name the server's file, or an
    /// empty ticket cache.
    pub fn load_login_or_java_flags(&self) -> Result<Option<SaslLogin>, String> {
        if let Some(login) = self.load_login()? {
            return Ok(Some(login));
        }
        let source = format!("{}=", keys::JAAS_FILE.name);
        let login =
            self.properties.jaas_file().and_then(|file| file.map(|file| self.set_up_sasl(&source, &file)).transpose());
        if !self.is_zkcli {
            return login;
        }
        let check = |login: SaslLogin| kerberos::check_credentials(&login.credentials).map(|()| login);
        Ok(login.and_then(|login| login.map(check).transpose()).unwrap_or_else(|error| {
            eprintln!("warning: continuing without SASL authentication: {error}");
            None
        }))
    }

    /// Reads a JAAS file, points Kerberos to the configured `krb5.conf`, and prints any warnings.
    fn set_up_sasl(&self, source: &str, file: &Path) -> Result<SaslLogin, String> {
        let ClientLogin { credentials, mut warnings } = self.properties.read_login(source, file)?;
        warnings.extend(self.properties.kerberos_file().and_then(|file| kerberos::use_configuration(file).err()));
        warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        let is_canonical = self.is_zkcli && self.properties.canonicalizes_host();
        let preferred_name = if is_canonical { HostName::Canonical } else { HostName::Given };
        Ok(SaslLogin { credentials, preferred_name, resolved: BTreeMap::new() })
    }

    pub(super) fn auth(&self) -> Option<Secret> {
        self.flags.auth.clone().or_else(|| self.variables.get(AUTH).map(|value| value.to_string_lossy().into()))
    }

    /// Returns `--auth` if that flag is given, or else the name of its variable.
    pub fn auth_source(&self) -> &'static str {
        if self.flags.auth.is_some() { "--auth" } else { AUTH }
    }

    /// Returns the scheme and credential to add to a session. `ip` and `x509` need no request, so they yield `None`.
    pub fn session_auth(&self) -> Result<Option<(String, Secret)>, String> {
        let Some(auth) = self.auth().filter(|auth| !["ip", "x509"].contains(&auth.expose())) else { return Ok(None) };
        let source = self.auth_source();
        // It is not trimmed, because existing ACLs may have the digest of the password with the line break.
        if auth.expose().ends_with(['\r', '\n']) {
            eprintln!("warning: {source} ends with a line break, which counts as part of the password");
        }
        let (scheme, credential) =
            auth.expose().split_once(':').ok_or_else(|| format!("{source}: expected digest:user:password"))?;
        Ok(Some((scheme.to_owned(), credential.into())))
    }

    /// Returns the one identity that an HTTP request can have. Kerberos is not among the choices.
    pub fn load_admin_auth(&self) -> Result<Option<AdminAuth>, String> {
        let auth = self.auth().map(AdminAuth::Scheme);
        // A flag has precedence over a variable. Between two of a kind, `auth` has precedence over `login`.
        if self.flags.auth.is_some() || auth.is_some() && self.flags.login.is_none() {
            return Ok(auth);
        }
        Ok(match self.load_login()?.map(|login| login.credentials) {
            Some(OwnCredentials::Password { user, password }) => Some(AdminAuth::Sasl { user, password }),
            Some(OwnCredentials::Kerberos { .. }) | None => auth,
        })
    }
}

//! Decides how a command connects. The sources, highest precedence first, are flags, ZooKeeper's client properties,
//! environment variables, and a server's configuration file. Stores and JAAS files are read only when needed.
//!
//! Client properties that enable TLS are taken as a whole, and only `--tls-ca` overrides them.

use crate::arguments::{ConnectionArgs, CredentialArgs};
use crate::login::{HostName, SaslLogin};
use crate::servers::Servers;
use crate::tls::{ClientTls, store_in_properties};
use crate::variables::{AUTH, LOGIN, SERVERS, TLS_CA, TLS_CERT, TLS_KEY, VARIABLES, settings_environment};
use ringkeeper_client::HostList;
use ringkeeper_config::client::{ClientLogin, ClientProperties};
use ringkeeper_config::secret::{NOT_SHOWN, Secret, may_be_secret, printable_path};
use ringkeeper_config::{ClientView, OwnCredentials, Password, PortStores, Store, keys};
use ringkeeper_credentials::kerberos;
use ringkeeper_protocol::text::escape_controls;
use rustls::ClientConfig;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// What a command reads in addition to its flags.
#[derive(Clone, Copy, Default)]
pub struct Sources<'a> {
    /// True to ignore the variables for connection options, as a command that starts its own servers does.
    pub ignores_variables: bool,
    /// The value of a positional argument, which `--server` overrides. If it is a configuration file, its TLS stores
    /// are used even then.
    pub positional: Option<&'a Servers>,
    /// The file of `--client-configuration`.
    pub properties_file: Option<&'a Path>,
    /// True if the command runs as `zkCli.sh`, and follows the defaults of ZooKeeper's shell.
    pub is_zkcli: bool,
}

/// The connection options of a command, merged from all sources. It opens no connection itself.
pub struct Connection {
    flags: CredentialArgs,
    /// Those of [`VARIABLES`] that are set and not empty.
    variables: BTreeMap<&'static str, OsString>,
    /// The servers of `--server` and of the positional argument, in that order; with neither, those of the variable.
    servers: Vec<Servers>,
    properties: ClientProperties,
    is_zkcli: bool,
}

impl Connection {
    pub fn new(arguments: &ConnectionArgs, sources: Sources<'_>) -> Result<Connection, String> {
        let mut connection = Connection::without_servers(&arguments.credentials, sources)?;
        connection.servers = arguments.server.iter().chain(sources.positional).cloned().collect();
        if connection.servers.is_empty()
            && let Some(value) = connection.variables.get(SERVERS)
        {
            let text = value.to_string_lossy();
            let shown = if may_be_secret(&text) { NOT_SHOWN } else { &text };
            connection.servers.push(Servers::parse(&text).map_err(|error| format!("{SERVERS}={shown}: {error}"))?);
        }
        Ok(connection)
    }

    /// For a command that names its servers in another way, such as by URL.
    pub fn without_servers(flags: &CredentialArgs, sources: Sources<'_>) -> Result<Connection, String> {
        let Sources { ignores_variables, properties_file, is_zkcli, .. } = sources;
        let variables = VARIABLES
            .into_iter()
            .filter_map(|name| Some((name, std::env::var_os(name).filter(|text| !text.is_empty())?)));
        Ok(Connection {
            flags: flags.clone(),
            variables: if ignores_variables { BTreeMap::new() } else { variables.collect() },
            servers: Vec::new(),
            properties: ClientProperties::read(&settings_environment(), properties_file, is_zkcli)?,
            is_zkcli,
        })
    }

    /// Returns true if a flag, a positional argument or the variable names the servers.
    pub fn names_servers(&self) -> bool {
        !self.servers.is_empty()
    }

    /// Returns the servers of the source with the highest precedence, or else localhost. Prints the warnings
    /// about the addresses in a file.
    pub fn servers(&self) -> Result<HostList, String> {
        let text = match self.servers.first() {
            Some(Servers::Hosts(hosts)) => return Ok(hosts.clone()),
            Some(Servers::File(_, view)) => {
                let addresses = view.addresses(self.client_port_files()?.is_some()).map_err(|reason| {
                    format!("{}; or name the servers with --server HOST:PORT", escape_controls(reason))
                })?;
                view.address_warnings.iter().for_each(|warning| eprintln!("warning: {}", escape_controls(warning)));
                addresses.join(",")
            }
            None => "localhost".to_owned(),
        };
        HostList::parse(&text).map_err(|error| error.to_string())
    }

    /// Returns the server's configuration file, if one was given.
    pub fn config_file(&self) -> Option<(&Path, &ClientView)> {
        self.servers.iter().find_map(|servers| match servers {
            Servers::File(path, view) => Some((path.as_path(), &**view)),
            Servers::Hosts(_) => None,
        })
    }

    /// Returns the flags, completed by the variables that have an effect on client ports.
    pub fn effective_credentials(&self) -> Result<CredentialArgs, String> {
        let uses_tls = self.client_port_files()?.is_some();
        let key_store = self.client_key_store()?;
        let login = self.flags.login.clone().or_else(|| self.variable_path(LOGIN));
        let mut credentials = CredentialArgs { login, auth: self.auth(), ..CredentialArgs::default() };
        if uses_tls {
            credentials.tls_ca = self.flags.tls_ca.clone().or_else(|| self.variable_path(TLS_CA));
            credentials.tls_cert = key_store.as_ref().map(|store| store.path.clone());
            credentials.tls_key = key_store.and_then(|store| store.key_path);
        }
        Ok(credentials)
    }

    fn variable_path(&self, variable: &str) -> Option<PathBuf> {
        self.variables.get(variable).map(PathBuf::from)
    }

    /// Loads the TLS configuration for client ports; `None` for plaintext.
    pub fn load_tls(&self) -> Result<Option<Arc<ClientConfig>>, String> {
        load_stores(self.client_port_files()?)
    }

    /// Loads the TLS configuration for admin servers; `None` for HTTP.
    pub fn load_admin_tls(&self) -> Result<Option<Arc<ClientConfig>>, String> {
        load_stores(self.tls_files(|view| view.admin_stores.as_ref())?)
    }

    /// Returns true if `--tls-ca` is on the command line. Its environment variable does not count.
    pub fn has_tls_ca_flag(&self) -> bool {
        self.flags.tls_ca.is_some()
    }

    fn client_port_files(&self) -> Result<Option<ClientTls>, String> {
        self.tls_files(|view| view.client_stores.as_ref())
    }

    /// Returns the TLS files for one kind of port, whose stores `select_stores` picks from the server's configuration.
    /// `None` means plaintext. Without `--tls-ca`, client properties that enable TLS supply all files, so `--tls-cert`
    /// and `--tls-key` are then ignored.
    fn tls_files(&self, select_stores: fn(&ClientView) -> Option<&PortStores>) -> Result<Option<ClientTls>, String> {
        if !self.has_tls_ca_flag()
            && let Some(files) = ClientTls::from_properties(|name| self.properties.get(name))?
        {
            return Ok(Some(files));
        }
        let view = self.config_file().map(|(_, view)| view);
        let stores = view.and_then(select_stores);
        // `RINGKEEPER_TLS_CA` may be meant for another ensemble, so it is ignored if the file configures no TLS.
        let may_use_tls = self.has_tls_ca_flag() || view.is_none() || stores.is_some();
        let ca = self.resolve_store("--tls-ca", &self.flags.tls_ca, TLS_CA);
        let has_identity_flag = self.flags.tls_cert.is_some() || self.flags.tls_key.is_some();
        let trust_stores = match (ca, stores) {
            (Some(ca), _) if may_use_tls => vec![ca],
            (None, Some(stores)) if stores.is_tls_only || has_identity_flag => stores.trust_stores.clone(),
            _ if has_identity_flag => return Err(format!("a client certificate requires --tls-ca FILE ({TLS_CA})")),
            _ => return Ok(None),
        };
        // Without a certificate of its own, the command presents the server's if the port requires one.
        let fallback_key_store =
            stores.filter(|stores| stores.needs_client_certificate).map(|stores| stores.client_key_store.clone());
        let local_server = stores.map(|stores| stores.key_store.clone());
        Ok(Some(ClientTls { trust_stores, key_store: self.client_key_store()?.or(fallback_key_store), local_server }))
    }

    fn client_key_store(&self) -> Result<Option<Store>, String> {
        // `--tls-cert` overrides `RINGKEEPER_TLS_CERT`, and so also the key in `RINGKEEPER_TLS_KEY` that belongs to it.
        let is_overridden = self.flags.tls_cert.is_some() && self.variables.contains_key(TLS_CERT);
        let variable_key = if is_overridden { None } else { self.variable_path(TLS_KEY) };
        let key_path = self.flags.tls_key.clone().or(variable_key);
        let key_source = Some(if self.flags.tls_key.is_some() { "--tls-key" } else { TLS_KEY });
        match self.resolve_store("--tls-cert", &self.flags.tls_cert, TLS_CERT) {
            None if self.flags.tls_key.is_some() => Err(format!("--tls-key requires --tls-cert FILE ({TLS_CERT})")),
            store => Ok(store.map(|store| Store { key_path, key_source, ..store })),
        }
    }

    /// Returns the store that a flag names, or else its variable.
    fn resolve_store(&self, flag: &str, given: &Option<PathBuf>, variable: &str) -> Option<Store> {
        let path = given.clone().or_else(|| self.variable_path(variable))?;
        let setting = if given.is_some() {
            format!("{flag} {}", printable_path(&path))
        } else {
            format!("{variable}={}", printable_path(&path))
        };
        // No flag takes a password, but the client properties may have one for the same file.
        let in_properties = |store_name| store_in_properties(|name| self.properties.get(name), store_name);
        let known = ["trustStore", "client.keyStore", "keyStore"]
            .into_iter()
            .filter_map(in_properties)
            .find(|store| store.path == path);
        Some(Store {
            setting,
            path,
            key_path: None,
            key_source: None,
            password: known.map_or(Password::None, |store| store.password),
        })
    }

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

    fn auth(&self) -> Option<Secret> {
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

fn load_stores(files: Option<ClientTls>) -> Result<Option<Arc<ClientConfig>>, String> {
    files.map(|files| files.load()).transpose().map_err(|error| error.to_string())
}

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

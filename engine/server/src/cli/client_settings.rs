//! TLS and SASL of the commands that are clients, from their options and from ZooKeeper's flags for Java.

use super::option;
use clap::{Arg, ArgMatches, value_parser};
use ringkeeper_client::{Login, Tls};
use ringkeeper_config::OwnCredentials;
use ringkeeper_config::client::{ClientLogin, ClientProperties};
use ringkeeper_daemon::sasl::{self, HostName};
use ringkeeper_daemon::tls::ClientTls;
use std::path::{Path, PathBuf};

pub(super) fn configuration_option() -> Arg {
    const HELP: &str = "ZooKeeper client properties file, such as zookeeper.client.secure=true and \
        zookeeper.ssl.trustStore.location; it overrides the flags in CLIENT_JVMFLAGS";
    let file = option("client-configuration", "FILE", HELP).value_parser(value_parser!(PathBuf));
    file.conflicts_with_all(["tls-ca", "tls-cert"])
}

pub(super) fn login_option() -> Arg {
    const HELP: &str = "Authenticate with SASL, using the Client section of this JAAS file [default: \
        `-Djava.security.auth.login.config` in CLIENT_JVMFLAGS]";
    option("login", "FILE", HELP).value_parser(value_parser!(PathBuf))
}

pub(super) struct ClientSettings<'a> {
    arguments: &'a ArgMatches,
    properties: ClientProperties,
    /// True to do what ZooKeeper's shell would.
    is_zkcli: bool,
}

impl ClientSettings<'_> {
    /// A command may lack the options `--client-configuration` and `--zkcli`.
    pub(super) fn of(arguments: &ArgMatches) -> Result<ClientSettings<'_>, String> {
        let file = arguments.try_get_one::<PathBuf>("client-configuration").ok().flatten();
        let is_zkcli = arguments.try_get_one::<bool>("zkcli").is_ok_and(|given| given == Some(&true));
        let properties = ClientProperties::read(&super::environment(), file.map(PathBuf::as_path), is_zkcli)?;
        Ok(ClientSettings { arguments, properties, is_zkcli })
    }

    /// Returns `None` if TLS is not asked for.
    pub(super) fn tls(&self) -> Result<Option<Tls>, String> {
        let asked = match super::tls_given(self.arguments) {
            None => ClientTls::of_properties(|name| self.properties.get(name))?,
            given => given,
        };
        asked.map(|tls| tls.load().map(Tls::new)).transpose().map_err(|unusable| unusable.to_string())
    }

    /// Returns the login of `--login`, or else that of the flags. Like ZooKeeper's shell, `zkCli.sh` warns and goes on
    /// without one if the latter is unusable: its flags often name the server's file, or a ticket cache that is empty.
    pub(super) fn login(&self) -> Result<Option<Login>, String> {
        let of_flags = || self.properties.jaas_file()?.map(|file| self.credentials(&file)).transpose();
        let credentials = match self.arguments.get_one::<PathBuf>("login") {
            Some(file) => Some(self.credentials(file)?),
            None if self.is_zkcli => {
                let usable = of_flags().and_then(|own| own.iter().try_for_each(sasl::check_credentials).map(|()| own));
                usable
                    .inspect_err(|error| eprintln!("warning: continuing without SASL authentication: {error}"))
                    .unwrap_or(None)
            }
            None => of_flags()?,
        };
        let is_canonical = self.is_zkcli && self.properties.canonicalizes_host();
        let first = if is_canonical { HostName::Canonical } else { HostName::Given };
        Ok(credentials.map(|own| sasl::client_login(own, first, |error| eprintln!("error: {error}"))))
    }

    fn credentials(&self, file: &Path) -> Result<OwnCredentials, String> {
        let ClientLogin { credentials, mut warnings } = self.properties.login(file)?;
        warnings.extend(self.properties.kerberos_file().and_then(|file| sasl::use_configuration(file).err()));
        warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        Ok(credentials)
    }
}

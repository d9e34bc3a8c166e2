//! Chooses a command's TLS stores among its flags, client properties, variables and the server's configuration.

use super::Connection;
use crate::tls::{ClientTls, store_in_properties};
use crate::variables::{TLS_CA, TLS_CERT, TLS_KEY};
use ringkeeper_config::secret::printable_path;
use ringkeeper_config::{ClientView, Password, PortStores, Store};
use rustls::ClientConfig;
use std::path::PathBuf;
use std::sync::Arc;

impl Connection {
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

    pub(super) fn client_port_files(&self) -> Result<Option<ClientTls>, String> {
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

    pub(super) fn client_key_store(&self) -> Result<Option<Store>, String> {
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
}

fn load_stores(files: Option<ClientTls>) -> Result<Option<Arc<ClientConfig>>, String> {
    files.map(|files| files.load()).transpose().map_err(|error| error.to_string())
}

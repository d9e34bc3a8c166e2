//! Builds a command's TLS configuration from its trust stores and key store.

use ringkeeper_certificates::{Trust, crypto_provider};
use ringkeeper_config::secret::printable_path;
use ringkeeper_config::{Password, Store};
use ringkeeper_credentials::store::StoreReader;
use rustls::ClientConfig;
use rustls::sign::SingleCertAndKey;
use std::sync::Arc;

/// The stores that a command uses for TLS.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ClientTls {
    /// CAs that issue the servers' certificates.
    pub(crate) trust_stores: Vec<Store>,
    /// Client certificate and its key.
    pub(crate) key_store: Option<Store>,
    /// Key store in the `zoo.cfg` that the command was given. If it can be read, its chain is trusted, and the server
    /// that has its key needs no matching host name: certificates rarely name localhost.
    pub(crate) local_server: Option<Store>,
}

impl ClientTls {
    /// Reads the properties of ZooKeeper's client. Returns `None` if they do not ask for TLS.
    ///
    /// # Errors
    /// The trust store is missing, or host name verification is disabled.
    pub(crate) fn from_properties<'a>(property: impl Fn(&str) -> Option<&'a str>) -> Result<Option<ClientTls>, String> {
        let get = |name: &str| property(&format!("zookeeper.{name}"));
        let has_value = |name: &str, value: &str| get(name).is_some_and(|given| given.eq_ignore_ascii_case(value));
        if !has_value("client.secure", "true") {
            return Ok(None);
        }
        if has_value("ssl.hostnameVerification", "false") {
            let reason = "zookeeper.ssl.hostnameVerification=false is not supported: anyone with a certificate from \
                          the same CA could impersonate the server; issue the server a certificate for the host name \
                          that clients connect to";
            return Err(reason.to_owned());
        }
        let store = |store_name| store_in_properties(&property, store_name);
        let trust_store = store("trustStore")
            .ok_or("TLS needs zookeeper.ssl.trustStore.location, with the CA certificates that verify the servers")?;
        let for_role = store("client.keyStore").filter(|store| !store.path.as_os_str().is_empty());
        let key_store = for_role.or_else(|| store("keyStore"));
        Ok(Some(ClientTls { trust_stores: vec![trust_store], key_store, local_server: None }))
    }

    /// Reads the stores, prints any warnings, and builds the configuration.
    pub(crate) fn load(&self) -> Result<Arc<ClientConfig>, Box<dyn std::error::Error>> {
        let provider = Arc::new(crypto_provider());
        let mut warnings = Vec::new();
        let local =
            self.local_server.as_ref().map(|store| StoreReader(store).load_certified_key(&provider, &mut warnings));
        let mut trusted = match local {
            Some(Ok(certified)) => certified.cert,
            Some(Err(error)) if self.trust_stores.is_empty() => return Err(error.into()),
            // Few users may read a server's key, and the CAs are usually enough.
            Some(Err(_)) | None => Vec::new(),
        };
        let local_certificate = trusted.first().cloned();
        for store in &self.trust_stores {
            trusted.extend(StoreReader(store).certificates()?);
        }
        let trust = Trust::new(trusted, &provider).map_err(|error| {
            let local_store = self.local_server.as_ref().filter(|_| local_certificate.is_some());
            let names: Vec<&str> = self.trust_stores.iter().chain(local_store).map(|store| &*store.setting).collect();
            format!("{} cannot be used: {error}; provide valid CA certificates", names.join(" or "))
        })?;
        // `dangerous` is how rustls admits a custom verifier; verification is not disabled.
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(trust.server_verifier_with_pinned(local_certificate));
        let config = match &self.key_store {
            None => builder.with_no_client_auth(),
            Some(store) => {
                let certified =
                    SingleCertAndKey::from(StoreReader(store).load_certified_key(&provider, &mut warnings)?);
                builder.with_client_cert_resolver(Arc::new(certified))
            }
        };
        // The server's key store may also be the client's.
        warnings.dedup();
        warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        Ok(Arc::new(config))
    }
}

/// Returns a store, such as `trustStore`, from the properties of ZooKeeper's client.
pub(crate) fn store_in_properties<'a>(property: impl Fn(&str) -> Option<&'a str>, store_name: &str) -> Option<Store> {
    let get = |name: &str| property(&format!("zookeeper.ssl.{store_name}.{name}"));
    let location = get("location")?;
    let password = match (get("passwordPath"), get("password")) {
        (Some(path), _) => Password::File(path.into()),
        (None, Some(password)) => Password::Literal(password.into()),
        (None, None) => Password::None,
    };
    let setting = format!("zookeeper.ssl.{store_name}.location={}", printable_path(location.as_ref()));
    Some(Store { path: location.into(), key_path: None, key_source: None, password, setting })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Option<ClientTls>, String> {
        ClientTls::from_properties(|name| text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('=')))
    }

    #[test]
    fn zookeepers_client_properties_are_understood() {
        assert_eq!(read("zookeeper.ssl.trustStore.location=/t"), Ok(None), "TLS is not asked for");
        let secure = "zookeeper.client.secure=true\nzookeeper.ssl.trustStore.location=/t\n";
        let tls = read(secure).unwrap().unwrap();
        assert_eq!((tls.trust_stores[0].path.to_str(), tls.key_store), (Some("/t"), None));
        let more = "zookeeper.ssl.keyStore.location=/k\nzookeeper.ssl.keyStore.password=p";
        let tls = read(&format!("{secure}{more}")).unwrap().unwrap();
        assert_eq!(tls.key_store.unwrap().password, Password::Literal("p".into()));
        assert!(read("zookeeper.client.secure=true").unwrap_err().contains("trustStore"));
        assert!(
            read(&format!("{secure}zookeeper.ssl.hostnameVerification=false")).unwrap_err().contains("impersonate")
        );
        assert_eq!(read("zookeeper.sasl.client=true"), Ok(None));
    }
}

//! A certificate for the servers, and the configuration of clients that trust it.

use rustls::{ClientConfig, RootCertStore};
use std::path::Path;
use std::sync::Arc;

/// Writes a key store with a new self-signed certificate.
pub fn create_key_store(path: &Path) -> Arc<ClientConfig> {
    let identity = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    std::fs::write(path, identity.cert.pem() + &identity.signing_key.serialize_pem()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(identity.cert.der().clone()).unwrap();
    let builder = ClientConfig::builder_with_provider(Arc::new(ringkeeper_certificates::crypto_provider()));
    Arc::new(builder.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots).with_no_client_auth())
}

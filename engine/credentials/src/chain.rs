//! Builds the certificate chain that is presented to peers. It begins with the certificate of the private key, whatever
//! the order in the file.

use crate::certificate::certificate_info;
use crate::store::{Identity, SUPPORTED_KEYS_HINT, StoreReader};
use ringkeeper_config::UnusablePath;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SigningKey};
use std::sync::Arc;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::parse_x509_certificate;

impl StoreReader<'_> {
    /// Reads the store, and returns its key with its certificate chain. Adds a warning if it has several keys.
    pub fn load_certified_key(
        &self,
        provider: &CryptoProvider,
        warnings: &mut Vec<String>,
    ) -> Result<CertifiedKey, UnusablePath> {
        let Identity { certificates, key } = self.load_identity(warnings)?;
        // The provider goes by the PEM label, but many Go programs write a SEC1 key under the label of PKCS8.
        let key = PrivateKeyDer::try_from(key.secret_der().to_vec()).unwrap_or(key);
        let key = provider.key_provider.load_private_key(key);
        let key = key.map_err(|error| {
            self.key_error(format!("contains a key that cannot be used: {error}"), SUPPORTED_KEYS_HINT)
        })?;
        // `load_identity` returns at least one certificate.
        let Some(first) = certificate_info(&certificates[0]) else {
            return Err(self.store_error("does not begin with a valid certificate", "recreate the file"));
        };
        build_chain(&certificates, &key).map(|chain| CertifiedKey::new(chain, key)).ok_or_else(|| {
            let problem = "has a private key that does not match its first certificate";
            let problem = format!("{problem} ({}) or any other certificate in the file", first.subject);
            let hint = if self.0.key_path.is_some() {
                "set keyPath or --tls-key to the certificate's private key"
            } else {
                "put the certificate, its private key and any intermediate CA certificates in the file"
            };
            self.key_error(problem, hint)
        })
    }
}

/// Returns the certificate of this key, and every certificate of the store that is an issuer of one before it. A CA may
/// have several, such as a root and its cross-certificate. Roots come last: OpenSSL stops at the first one it meets.
/// Issuers are matched by name only. `None` if no certificate has this key.
fn build_chain(
    certificates: &[CertificateDer<'static>],
    key: &Arc<dyn SigningKey>,
) -> Option<Vec<CertificateDer<'static>>> {
    let public_key = key.public_key()?;
    // A certificate that cannot be parsed cannot be linked into the chain, so it is left out.
    let mut rest: Vec<_> = certificates
        .iter()
        .filter_map(|der| parse_x509_certificate(der).ok().map(|(_, certificate)| (der, certificate)))
        .collect();
    let leaf = rest.iter().position(|(_, certificate)| certificate.public_key().raw == &*public_key)?;
    let mut chain = vec![rest.remove(leaf)];
    // Breadth-first search for issuers, with `chain[next..]` as the queue.
    let mut next = 0;
    while let Some((_, current)) = chain.get(next) {
        let issuer = (!is_root(current)).then(|| current.issuer().as_raw().to_vec());
        for found in rest.extract_if(.., |(_, other)| issuer.as_deref() == Some(other.subject().as_raw())) {
            if chain.iter().all(|(known, _)| *known != found.0) {
                chain.push(found);
            }
        }
        next += 1;
    }
    chain[1..].sort_by_key(|(_, certificate)| is_root(certificate));
    Some(chain.into_iter().map(|(der, _)| der.clone()).collect())
}

/// Returns true if the certificate names itself as its issuer, and no other key. One that links a CA's new key to its
/// old key has the same name twice, but differs in the key identifiers.
fn is_root(certificate: &X509Certificate<'_>) -> bool {
    let (mut subject_key_id, mut issuer_key_id) = (None, None);
    for extension in certificate.extensions() {
        match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => subject_key_id = Some(id),
            ParsedExtension::AuthorityKeyIdentifier(id) => issuer_key_id = id.key_identifier.as_ref(),
            _ => {}
        }
    }
    certificate.issuer().as_raw() == certificate.subject().as_raw()
        && issuer_key_id.is_none_or(|issuer_key_id| subject_key_id == Some(issuer_key_id))
}

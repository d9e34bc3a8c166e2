//! Reads certificate revocation lists (CRLs) in PEM or DER format.

use ringkeeper_config::{Revocation, UnusablePath, properties};
use ringkeeper_credentials::store::read_bounded;
use ringkeeper_net::{BadRevocationList, RevocationList, Revocations};
use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;
use std::sync::Arc;

/// Size limit of a CRL file or download.
pub(super) const MAX_CRL_BYTES: u64 = 64 << 20;

/// Creates the revocation store, with the CRLs of the configured file if there is one.
pub(super) fn load(config: &Revocation) -> Result<Arc<Revocations>, UnusablePath> {
    let revocations = Arc::new(Revocations::new(config.with_responders));
    let Some(path) = &config.file else { return Ok(revocations) };
    let unusable = |problem: String, hint: &str| UnusablePath::file(&config.setting, problem, hint);
    let bytes = read_bounded(path, MAX_CRL_BYTES);
    let bytes = bytes.map_err(|error| unusable(format!("cannot be read: {error}"), "correct the path"))?;
    let lists = split_into_der(&bytes).and_then(|all| all.iter().map(|der| RevocationList::read(der)).collect());
    let lists: Vec<RevocationList> = lists.map_err(|reason| {
        unusable(
            format!("cannot be used: {reason}"),
            "provide the CAs' complete certificate revocation lists (CRLs), in PEM or DER format",
        )
    })?;
    lists.into_iter().for_each(|list| revocations.add(list));
    Ok(revocations)
}

/// Returns the DER encoding of each CRL in `bytes`, which hold either one CRL in DER or at least one in PEM.
pub(super) fn split_into_der(bytes: &[u8]) -> Result<Vec<CertificateRevocationListDer<'_>>, BadRevocationList> {
    // Bytes that are not text are taken for DER.
    let text = properties::decode(bytes).map(|decoded| decoded.text).unwrap_or_default();
    if !text.contains("-----BEGIN ") {
        return Ok(vec![bytes.into()]);
    }
    let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(text.as_bytes()).collect();
    lists.ok().filter(|lists| !lists.is_empty()).ok_or(BadRevocationList::Syntax)
}

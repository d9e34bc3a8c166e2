//! Reads certificate revocation lists (CRLs) in PEM or DER format.

use ringkeeper_config::{Revocation, UnusablePath, user_file};
use ringkeeper_credentials::pem::Pem;
use ringkeeper_net::{RevocationList, Revocations};
use rustls::pki_types::CertificateRevocationListDer;
use std::sync::Arc;
use x509_parser::asn1_rs::{Any, FromDer};

/// Size limit of a CRL file or download.
pub(super) const MAX_CRL_BYTES: u64 = 64 << 20;

/// Creates the revocation store, with the CRLs of the configured file if there is one.
pub(super) fn load(config: &Revocation) -> Result<Arc<Revocations>, UnusablePath> {
    let revocations = Arc::new(Revocations::new(config.with_responders));
    let Some(path) = &config.file else { return Ok(revocations) };
    let unusable = |problem: String, hint: &str| UnusablePath::file(&config.setting, problem, hint);
    let bytes = user_file::read_at_most(path, MAX_CRL_BYTES);
    let bytes = bytes.map_err(|error| unusable(format!("cannot be read: {error}"), "correct the path"))?;
    let all = split_into_der(&bytes, &config.setting)?;
    for (index, der) in all.iter().enumerate() {
        let hint = "provide the CAs' complete certificate revocation lists (CRLs), in PEM or DER format";
        let list = RevocationList::read(der)
            .map_err(|reason| unusable(format!("cannot be used: CRL {}: {reason}", index + 1), hint))?;
        revocations.add(list);
    }
    Ok(revocations)
}

/// Returns the DER encoding of each CRL in `bytes`, which hold at least one, in DER or PEM.
/// `source` names them in messages.
pub(super) fn split_into_der<'a>(
    bytes: &'a [u8],
    source: &str,
) -> Result<Vec<CertificateRevocationListDer<'a>>, UnusablePath> {
    let (mut lists, mut rest) = (Vec::new(), bytes);
    while let Some((list, after)) = split_first_der(rest) {
        lists.push(list.into());
        rest = after.trim_ascii_start();
    }
    if let Some(pem) = Pem::read(rest).map_err(|defect| UnusablePath::file(source, defect.reason(), defect.hint))? {
        lists.extend(pem.crls);
    } else if rest.iter().any(|byte| *byte != 0) {
        lists.push(rest.into());
    }
    // The parser of CRLs rejects a file that has only other blocks.
    Ok(if lists.is_empty() { vec![bytes.into()] } else { lists })
}

/// Splits the bytes after their first CRL, if that is in DER: a sequence that begins with a sequence.
fn split_first_der(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (rest, outer) = Any::from_der(bytes).ok()?;
    let der = &bytes[..bytes.len() - rest.len()];
    // The tag of a sequence is also the digit 0, with which text may begin.
    (der.starts_with(&[0x30]) && outer.data.starts_with(&[0x30]) && !der.is_ascii()).then_some((der, rest))
}

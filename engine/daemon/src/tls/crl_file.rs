//! Reads certificate revocation lists (CRLs) in PEM or DER format.

use ringkeeper_config::{Revocation, UnusablePath, properties, user_file};
use ringkeeper_credentials::pem::Pem;
use ringkeeper_net::{RevocationList, Revocations};
use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;
use std::sync::Arc;
use x509_parser::asn1_rs::{Any, FromDer};

/// Size limit of a CRL file or download.
pub(super) const MAX_CRL_BYTES: u64 = 64 << 20;

/// Creates the revocation store, with the CRLs of the configured file if there is one.
pub(super) fn load(config: &Revocation, warnings: &mut Vec<String>) -> Result<Arc<Revocations>, UnusablePath> {
    let revocations = Arc::new(Revocations::new(config.with_responders));
    let Some(path) = &config.file else { return Ok(revocations) };
    let unusable = |problem: String, hint: &str| UnusablePath::file(&config.setting, problem, hint);
    let bytes = user_file::read_at_most(path, MAX_CRL_BYTES);
    let bytes = bytes.map_err(|error| unusable(format!("cannot be read: {error}"), "correct the path"))?;
    let all = split_into_der(&bytes, &config.setting, warnings)?;
    for (index, der) in all.iter().enumerate() {
        let hint = "provide the CAs' complete certificate revocation lists (CRLs), in PEM or DER format";
        // As in `Pem::check`, a block that earlier releases overlooked must not make the file unusable.
        let was_overlooked = || {
            if split_first_der(&bytes).is_some() {
                return index > 0;
            }
            let text = properties::decode(&bytes).map(|decoded| decoded.text).unwrap_or_default();
            let found: Vec<_> = CertificateRevocationListDer::pem_slice_iter(text.as_bytes()).flatten().collect();
            !found.is_empty() && !found.contains(der)
        };
        match RevocationList::read(der) {
            Ok(list) => revocations.add(list),
            Err(reason) if was_overlooked() => {
                warnings
                    .push(unusable(format!("is only partly readable: CRL {}: {reason}", index + 1), hint).to_string());
            }
            Err(reason) => return Err(unusable(format!("cannot be used: {reason}"), hint)),
        }
    }
    Ok(revocations)
}

/// Returns the DER encoding of each CRL in `bytes`, which hold at least one, in DER or PEM.
/// `source` names them in messages.
pub(super) fn split_into_der<'a>(
    bytes: &'a [u8],
    source: &str,
    warnings: &mut Vec<String>,
) -> Result<Vec<CertificateRevocationListDer<'a>>, UnusablePath> {
    let (mut lists, mut rest) = (Vec::new(), bytes);
    while let Some((list, after)) = split_first_der(rest) {
        lists.push(list.into());
        rest = after.trim_ascii_start();
    }
    if let Some(pem) = Pem::read(rest) {
        let checked = pem.check(source, |found| !found.is_empty() && found.iter().all(|crl| pem.crls.contains(crl)));
        match checked.map_err(|defect| UnusablePath::file(source, defect.reason(), defect.hint)) {
            Ok(found) => warnings.extend(found),
            Err(error) if lists.is_empty() => return Err(error),
            // Earlier releases ignored whatever follows a CRL in DER.
            Err(error) => warnings.push(error.to_string()),
        }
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

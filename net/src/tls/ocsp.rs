//! Checks single certificates with the responders of their authorities (OCSP).
//!
//! Source: RFC 6960. An answer must be signed by the authority itself, or by a responder that has a certificate of the
//! authority for that.

use super::names::{PublicKey, X509};
use super::revocation::signed;
use rustls::crypto::WebPkiSupportedAlgorithms;
use sha1::{Digest, Sha1};
use x509_cert::der::asn1::{Null, ObjectIdentifier, OctetString};
use x509_cert::der::{Decode, Encode};
use x509_cert::serial_number::SerialNumber;
use x509_cert::spki::AlgorithmIdentifierOwned;
use x509_ocsp::{
    BasicOcspResponse, CertId, CertStatus, OcspRequest, OcspResponse, OcspResponseStatus, Request, TbsRequest, Version,
};
use x509_parser::asn1_rs::{Any, FromDer};

const SHA1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.14.3.2.26");
/// Lifetime of an answer that does not say when the next one is due, in seconds.
const GOOD_FOR: u64 = 3600;

/// A question about one certificate, to be put to its authority's responder.
#[derive(Clone, Debug)]
pub struct Inquiry {
    /// HTTP URL of the responder.
    pub place: String,
    /// Request to send, in DER.
    pub request: Vec<u8>,
    id: CertId,
    /// The key of the authority.
    authority: Vec<u8>,
}

/// Answer about one certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Status {
    pub(super) is_revoked: bool,
    /// Time until which the answer is valid, in seconds since 1970.
    pub(super) until: u64,
}

impl Inquiry {
    /// Creates the inquiry about a certificate; `None` if it names no responder.
    pub(super) fn about(x509: &X509<'_>, authority: &[u8]) -> Option<Inquiry> {
        let place = x509.responder()?;
        let hash = |bytes: &[u8]| OctetString::new(Sha1::digest(bytes).to_vec()).ok();
        let id = CertId {
            hash_algorithm: AlgorithmIdentifierOwned { oid: SHA1, parameters: Some(Null.into()) },
            issuer_name_hash: hash(x509.issuer())?,
            issuer_key_hash: hash(PublicKey::read(authority)?.bits())?,
            serial_number: SerialNumber::new(x509.serial()).ok()?,
        };
        let request = Request { req_cert: id.clone(), single_request_extensions: None };
        let request = TbsRequest {
            version: Version::V1,
            requestor_name: None,
            request_list: vec![request],
            request_extensions: None,
        };
        let request = OcspRequest { tbs_request: request, optional_signature: None }.to_der().ok()?;
        Some(Inquiry { place, request, id, authority: authority.to_vec() })
    }

    /// Returns the key that identifies the certificate.
    pub(super) fn name(&self) -> Vec<u8> {
        let CertId { issuer_name_hash, issuer_key_hash, serial_number, .. } = &self.id;
        [issuer_name_hash.as_bytes(), issuer_key_hash.as_bytes(), serial_number.as_bytes()].concat()
    }

    /// Reads an answer.
    ///
    /// # Errors
    /// The reason why the answer cannot be used.
    pub(super) fn judge(
        &self,
        answer: &[u8],
        now: u64,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<Status, String> {
        let strange = |_| "not a valid OCSP response".to_owned();
        let answer = OcspResponse::from_der(answer).map_err(strange)?;
        let bytes = match (answer.response_status, answer.response_bytes) {
            (OcspResponseStatus::Successful, Some(bytes)) => bytes.response,
            (status, _) => return Err(format!("the OCSP responder returned no certificate status: {status:?}")),
        };
        let told = BasicOcspResponse::from_der(bytes.as_bytes()).map_err(strange)?;
        if !self.is_signed(bytes.as_bytes(), now, algorithms) {
            return Err("the OCSP response is not signed by the CA or by its delegated responder".to_owned());
        }
        let one = told.tbs_response_data.responses.into_iter().find(|one| {
            let ours = (&self.id.issuer_name_hash, &self.id.issuer_key_hash, &self.id.serial_number);
            (&one.cert_id.issuer_name_hash, &one.cert_id.issuer_key_hash, &one.cert_id.serial_number) == ours
        });
        let one = one.ok_or("the OCSP response is for another certificate")?;
        let until = one.next_update.map_or(now + GOOD_FOR, |until| until.0.to_unix_duration().as_secs());
        if until <= now {
            return Err("the OCSP response is too old".to_owned());
        }
        match one.cert_status {
            CertStatus::Good(_) => Ok(Status { is_revoked: false, until }),
            CertStatus::Revoked(_) => Ok(Status { is_revoked: true, until }),
            CertStatus::Unknown(_) => Err("the OCSP responder does not know the certificate".to_owned()),
        }
    }

    fn is_signed(&self, answer: &[u8], now: u64, algorithms: &WebPkiSupportedAlgorithms) -> bool {
        let Some(Parts { message, algorithm, signature, certificates }) = Parts::of(answer) else { return false };
        let is_by = |key: &PublicKey<'_>| {
            let mut known = algorithms.all.iter().filter(|known| known.signature_alg_id().as_ref() == algorithm);
            known.any(|known| key.has_signed(*known, message, signature))
        };
        let Some(authority) = PublicKey::read(&self.authority) else { return false };
        let now = rustls::pki_types::UnixTime::since_unix_epoch(std::time::Duration::from_secs(now));
        let named = certificates.iter().filter_map(|der| X509::read(der)).filter(|other| {
            other.may_answer() && other.is_signed_by(&authority, algorithms) && other.check_time(now).is_ok()
        });
        is_by(&authority) || named.into_iter().any(|other| other.public_key().is_some_and(|key| is_by(&key)))
    }
}

/// The parts of an answer, as they stand in its bytes.
struct Parts<'a> {
    message: &'a [u8],
    /// Signature algorithm.
    algorithm: &'a [u8],
    signature: &'a [u8],
    /// Certificates that came with the answer, for a signer that is not the authority itself.
    certificates: Vec<&'a [u8]>,
}

impl Parts<'_> {
    fn of(answer: &[u8]) -> Option<Parts<'_>> {
        let (message, algorithm) = signed(answer)?;
        let (_, whole) = Any::from_der(answer).ok()?;
        let (rest, _) = Any::from_der(&whole.data[message.len()..]).ok()?;
        let (rest, signature) = Any::from_der(rest).ok()?;
        // The first byte of a bit string counts the bits that do not belong to it.
        let [0, signature @ ..] = signature.data else { return None };
        let mut certificates = Vec::new();
        if let Ok((_, tagged)) = Any::from_der(rest)
            && let Ok((_, list)) = Any::from_der(tagged.data)
        {
            let mut left = list.data;
            while let Ok((rest, _)) = Any::from_der(left) {
                certificates.push(&left[..left.len() - rest.len()]);
                left = rest;
            }
        }
        Some(Parts { message, algorithm, signature, certificates })
    }
}

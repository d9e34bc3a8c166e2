//! Checks single certificates with the responders of their authorities (OCSP).
//!
//! Source: RFC 6960. An answer must be signed by the authority itself, or by a responder that has a certificate of the
//! authority for that.

use super::crl::MAX_CLOCK_SKEW;
use super::der::{self, Element};
use super::signature::{PublicKey, Signed};
use super::x509::X509;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::UnixTime;
use sha1::{Digest, Sha1};
use std::time::Duration;
use x509_cert::der::asn1::{Null, ObjectIdentifier, OctetString};
use x509_cert::der::{Decode, Encode};
use x509_cert::serial_number::SerialNumber;
use x509_cert::spki::AlgorithmIdentifierOwned;
use x509_ocsp::{
    BasicOcspResponse, CertId, CertStatus, OcspRequest as DerRequest, OcspResponse, OcspResponseStatus, Request,
    TbsRequest, Version,
};
use x509_parser::extensions::KeyUsage;

const SHA1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.14.3.2.26");
/// Lifetime of a response without `nextUpdate`, in seconds from its `thisUpdate`.
const GOOD_FOR: u64 = 3600;
/// Limit on the certificates that come with a response.
const MAX_CERTIFICATES: usize = 16;

/// A question about one certificate, to be put to its authority's responder.
#[derive(Clone, Debug)]
pub struct OcspRequest {
    /// HTTP URL of the responder.
    pub url: String,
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
    this_update: u64,
}

impl Status {
    /// Returns true if `other` must not replace this status. Of two with the same date, a revocation wins.
    pub(super) fn supersedes(&self, other: &Status) -> bool {
        (self.this_update, self.is_revoked) > (other.this_update, other.is_revoked)
    }
}

impl OcspRequest {
    /// Creates the request about a certificate; `None` if it names no responder.
    pub(super) fn about(x509: &X509<'_>, authority: &[u8]) -> Option<OcspRequest> {
        let url = x509.responder()?;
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
        let request = DerRequest { tbs_request: request, optional_signature: None }.to_der().ok()?;
        Some(OcspRequest { url, request, id, authority: authority.to_vec() })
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
        let extensions = told.tbs_response_data.response_extensions.iter().chain(&one.single_extensions);
        if let Some(critical) = extensions.flatten().find(|extension| extension.critical) {
            return Err(format!("the OCSP response has an unsupported critical extension: {}", critical.extn_id));
        }
        let this_update = one.this_update.0.to_unix_duration().as_secs();
        if this_update > now + MAX_CLOCK_SKEW {
            return Err("the OCSP response is dated in the future; check the clocks".to_owned());
        }
        let until = one.next_update.map_or(this_update + GOOD_FOR, |until| until.0.to_unix_duration().as_secs());
        if until <= now {
            return Err("the OCSP response is too old".to_owned());
        }
        match one.cert_status {
            CertStatus::Good(_) => Ok(Status { is_revoked: false, until, this_update }),
            CertStatus::Revoked(_) => Ok(Status { is_revoked: true, until, this_update }),
            CertStatus::Unknown(_) => Err("the OCSP responder does not know the certificate".to_owned()),
        }
    }

    /// Returns true if the CA has signed the response, or a responder that the CA has certified (RFC 6960, 4.2.2.2).
    fn is_signed(&self, response: &[u8], now: u64, algorithms: &WebPkiSupportedAlgorithms) -> bool {
        let Some(signed) = Signed::read(response) else { return false };
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now));
        let is_delegate = |responder: &X509<'_>| {
            responder.signs_ocsp_responses()
                && responder.allows(|usage: &KeyUsage| usage.digital_signature() || usage.non_repudiation())
                && responder.check_time(now).is_ok()
                && Sha1::digest(responder.issuer())[..] == *self.id.issuer_name_hash.as_bytes()
                && responder.signed.verify(&self.authority, algorithms).is_ok()
        };
        let attached = signed.attachment.and_then(|tagged| Element::first(tagged.content));
        let attached = attached.and_then(|list| der::split(list.content, MAX_CERTIFICATES)).unwrap_or_default();
        let mut delegates = attached.iter().filter_map(|certificate| X509::read(certificate.raw)).filter(is_delegate);
        signed.verify(&self.authority, algorithms).is_ok()
            || delegates.any(|responder| signed.verify(responder.public_key_info(), algorithms).is_ok())
    }
}

//! Builds OCSP requests, and verifies the responses.
//!
//! Source: RFC 6960. A response must be signed by the CA itself, or by a responder to which the CA has delegated that.

use super::crl::MAX_CLOCK_SKEW_SECS;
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

/// The digest by which responders look up a CA (RFC 5019). It only identifies the CA: no signature relies on it.
const SHA1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.14.3.2.26");
/// Lifetime of a response without `nextUpdate`, in seconds from its `thisUpdate`.
const DEFAULT_VALIDITY_SECS: u64 = 3600;
/// Limit on the certificates that come with a response. If there are more, all are ignored.
const MAX_CERTIFICATES: usize = 16;

/// A request for the status of one certificate, to be sent to its CA's responder.
#[derive(Clone, Debug)]
pub struct OcspRequest {
    /// HTTP URL of the responder.
    pub url: String,
    /// Request to send, in DER.
    pub request: Vec<u8>,
    id: CertId,
    /// The CA's `SubjectPublicKeyInfo` in DER.
    issuer_key: Vec<u8>,
}

/// The status of one certificate, from a verified response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct OcspStatus {
    pub(super) is_revoked: bool,
    /// Time until which the response is valid, in seconds since 1970.
    pub(super) valid_until: u64,
    /// Time at which the responder knew this status, in seconds since 1970.
    this_update: u64,
}

impl OcspStatus {
    /// Returns true if `other` must not replace this status. Of two with the same date, a revocation wins.
    pub(super) fn supersedes(&self, other: &OcspStatus) -> bool {
        (self.this_update, self.is_revoked) > (other.this_update, other.is_revoked)
    }
}

impl OcspRequest {
    /// Creates the request for a certificate; `None` if it names no `http://` responder, or its serial number or the
    /// issuer's key is malformed. Its status must then come from a CRL.
    pub(super) fn for_certificate(x509: &X509<'_>, issuer_key: &[u8]) -> Option<OcspRequest> {
        let url = x509.ocsp_url()?;
        let hash = |bytes: &[u8]| OctetString::new(Sha1::digest(bytes).to_vec()).ok();
        let id = CertId {
            hash_algorithm: AlgorithmIdentifierOwned { oid: SHA1, parameters: Some(Null.into()) },
            issuer_name_hash: hash(x509.issuer())?,
            issuer_key_hash: hash(PublicKey::read(issuer_key)?.bits())?,
            serial_number: SerialNumber::new(x509.serial()).ok()?,
        };
        let single = Request { req_cert: id.clone(), single_request_extensions: None };
        let tbs_request = TbsRequest {
            version: Version::V1,
            requestor_name: None,
            request_list: vec![single],
            request_extensions: None,
        };
        let request = DerRequest { tbs_request, optional_signature: None }.to_der().ok()?;
        Some(OcspRequest { url, request, id, issuer_key: issuer_key.to_vec() })
    }

    /// Returns the key that identifies the certificate.
    pub(super) fn cache_key(&self) -> Vec<u8> {
        let CertId { issuer_name_hash, issuer_key_hash, serial_number, .. } = &self.id;
        [issuer_name_hash.as_bytes(), issuer_key_hash.as_bytes(), serial_number.as_bytes()].concat()
    }

    /// Verifies a response to this request, and returns the certificate's status.
    ///
    /// # Errors
    /// The reason why the response cannot be used.
    pub(super) fn verify_response(
        &self,
        response: &[u8],
        now: u64,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<OcspStatus, String> {
        let malformed = |_| "not a valid OCSP response".to_owned();
        let response = OcspResponse::from_der(response).map_err(malformed)?;
        let bytes = match (response.response_status, response.response_bytes) {
            (OcspResponseStatus::Successful, Some(bytes)) => bytes.response,
            (status, _) => return Err(format!("the OCSP responder returned no certificate status: {status:?}")),
        };
        let basic = BasicOcspResponse::from_der(bytes.as_bytes()).map_err(malformed)?;
        if !self.has_trusted_signature(bytes.as_bytes(), now, algorithms) {
            return Err("the OCSP response is not signed by the CA or by its delegated responder".to_owned());
        }
        let single = basic.tbs_response_data.responses.into_iter().find(|single| {
            let requested = (&self.id.issuer_name_hash, &self.id.issuer_key_hash, &self.id.serial_number);
            (&single.cert_id.issuer_name_hash, &single.cert_id.issuer_key_hash, &single.cert_id.serial_number)
                == requested
        });
        let single = single.ok_or("the OCSP response is for another certificate")?;
        let extensions = basic.tbs_response_data.response_extensions.iter().chain(&single.single_extensions);
        if let Some(critical) = extensions.flatten().find(|extension| extension.critical) {
            return Err(format!("the OCSP response has an unsupported critical extension: {}", critical.extn_id));
        }
        let this_update = single.this_update.0.to_unix_duration().as_secs();
        if this_update > now + MAX_CLOCK_SKEW_SECS {
            return Err("the OCSP response is dated in the future; check the clocks".to_owned());
        }
        let valid_until =
            single.next_update.map_or(this_update + DEFAULT_VALIDITY_SECS, |next| next.0.to_unix_duration().as_secs());
        if valid_until <= now {
            return Err("the OCSP response is too old".to_owned());
        }
        match single.cert_status {
            CertStatus::Good(_) => Ok(OcspStatus { is_revoked: false, valid_until, this_update }),
            CertStatus::Revoked(_) => Ok(OcspStatus { is_revoked: true, valid_until, this_update }),
            CertStatus::Unknown(_) => Err("the OCSP responder does not know the certificate".to_owned()),
        }
    }

    /// Returns true if the CA has signed the response, or a responder that the CA has certified (RFC 6960, 4.2.2.2).
    fn has_trusted_signature(&self, response: &[u8], now: u64, algorithms: &WebPkiSupportedAlgorithms) -> bool {
        let Some(signed) = Signed::read(response) else { return false };
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now));
        let is_delegate = |responder: &X509<'_>| {
            responder.signs_ocsp_responses()
                && responder.allows(|usage: &KeyUsage| usage.digital_signature() || usage.non_repudiation())
                && responder.check_time(now).is_ok()
                && Sha1::digest(responder.issuer())[..] == *self.id.issuer_name_hash.as_bytes()
                && responder.signed.verify(&self.issuer_key, algorithms).is_ok()
        };
        let attached = signed.attachment.and_then(|tagged| Element::first(tagged.content));
        let attached = attached.and_then(|list| der::split(list.content, MAX_CERTIFICATES)).unwrap_or_default();
        let mut delegates = attached.iter().filter_map(|certificate| X509::read(certificate.raw)).filter(is_delegate);
        signed.verify(&self.issuer_key, algorithms).is_ok()
            || delegates.any(|responder| signed.verify(responder.public_key_info(), algorithms).is_ok())
    }
}

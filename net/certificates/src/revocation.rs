//! Checks whether the certificates of a validated path are revoked, by CRL or by OCSP. A certificate whose status is
//! unknown is rejected.
//!
//! This module does no I/O: it records which CRLs and responses are missing, and is given them later. URLs are taken
//! only from the server's own chain and from validated paths, so only a trusted CA can choose where it connects.
//!
//! Source: RFC 5280; `com.sun.security.enableCRLDP` of Java, which ZooKeeper switches on.

use super::crl::RevocationList;
use super::crl_store::CrlStore;
use super::ocsp::{OcspRequest, OcspStatus};
use super::ocsp_cache::OcspCache;
use super::own_path::OwnPath;
use super::rejection::Rejection;
use super::x509::{Issuer, X509};
use rustls::CertificateError;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::UnixTime;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

/// Maximum number of CRL URLs that wait to be downloaded. Further ones are dropped until they are requested again.
const MAX_MISSING_CRL_URLS: usize = 64;

/// The known CRLs and OCSP responses. Times of type `u64` are in seconds since 1970.
#[derive(Default)]
pub struct Revocations {
    lists: CrlStore,
    missing_crl_urls: Mutex<BTreeSet<String>>,
    /// OCSP is used for the certificates that name a responder.
    ocsp_enabled: bool,
    ocsp_cache: OcspCache,
}

/// The validity period of a CRL, in seconds since 1970.
#[derive(Debug)]
pub struct CrlValidity {
    /// Name of the CA in DER.
    pub issuer: Vec<u8>,
    pub this_update: u64,
    pub next_update: u64,
    /// The server's own path depends on this CRL. Once it has expired, chains from the same CAs are rejected.
    pub is_on_path: bool,
}

impl fmt::Debug for Revocations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Revocations").field("lists", &self.lists.len()).finish_non_exhaustive()
    }
}

impl Revocations {
    pub fn new(ocsp_enabled: bool) -> Revocations {
        Revocations { ocsp_enabled, ..Revocations::default() }
    }

    /// Returns the requests to send: those for recently seen certificates whose status is unknown, or expires within
    /// `margin_secs`.
    pub fn ocsp_requests(&self, now: u64, margin_secs: u64) -> Vec<OcspRequest> {
        self.ocsp_cache.due_requests(now, margin_secs)
    }

    /// Verifies a responder's response, and stores its status if the certificate is still tracked.
    ///
    /// # Errors
    /// The reason why the response cannot be used.
    pub fn add_ocsp_response(
        &self,
        ocsp_request: &OcspRequest,
        response: &[u8],
        now: u64,
        provider: &CryptoProvider,
    ) -> Result<(), String> {
        let status = ocsp_request.verify_response(response, now, &provider.signature_verification_algorithms)?;
        self.ocsp_cache.update(ocsp_request, status)
    }

    fn uses_ocsp_for(&self, x509: &X509<'_>) -> bool {
        self.ocsp_enabled && x509.ocsp_url().is_some()
    }

    /// Returns the certificate's current OCSP status, if it is known, and tracks the certificate from now on.
    fn track_ocsp_status(&self, x509: &X509<'_>, issuer: &Issuer, now: u64) -> Option<OcspStatus> {
        if !self.ocsp_enabled {
            return None;
        }
        let ocsp_request = OcspRequest::for_certificate(x509, &issuer.key)?;
        self.ocsp_cache.track(ocsp_request, now)
    }

    /// Adds a list of the configured file. It counts only for a CA whose key has signed it.
    pub fn add(&self, list: RevocationList) {
        self.lists.add_configured(list);
    }

    /// Verifies a list in DER that was downloaded from one of the URLs of [`Revocations::take_missing_crl_urls`], and
    /// stores it unless a newer one is known. Returns its `nextUpdate`.
    ///
    /// # Errors
    /// The reason why the list cannot be used. An expired list is an error, but is stored too: its revocations still
    /// hold.
    pub fn add_downloaded(&self, der: &[u8], now: u64, provider: &CryptoProvider) -> Result<Option<u64>, String> {
        self.lists.add_downloaded(der, now, &provider.signature_verification_algorithms)
    }

    /// Verifies the lists of the configured file against the CAs of the trust store and of the server's own chain, so
    /// that no handshake has to. Returns a warning for each list that fails or is dated in the future. A list of any
    /// other CA is verified when a peer first presents that CA.
    pub fn verify_configured(&self, now: u64, provider: &CryptoProvider) -> Vec<String> {
        self.lists.verify_configured(now, &provider.signature_verification_algorithms)
    }

    /// Returns the validity of each list that is in use and has a `nextUpdate`. Marks the downloaded lists on `path` as
    /// recently used.
    pub fn validities(&self, path: &OwnPath, now: u64, provider: &CryptoProvider) -> Vec<CrlValidity> {
        let mut issuer = path.anchor.clone();
        let mut on_path = Vec::new();
        for x509 in path.certificates.iter().rev().filter_map(|der| X509::read(der)) {
            // A certificate that OCSP covers does not depend on a CRL.
            if let Some(issuer) = issuer.replace(x509.to_issuer())
                && !self.uses_ocsp_for(&x509)
            {
                let lists = self.lists.covering(&x509, &issuer, now, &provider.signature_verification_algorithms);
                on_path.extend(lists.into_iter().max_by_key(|list| list.next_update.unwrap_or(u64::MAX)));
            }
        }
        let mut others = self.lists.in_use(now);
        others.retain(|list| !on_path.iter().any(|known| Arc::ptr_eq(known, list)));
        let all = on_path.iter().map(|list| (list, true)).chain(others.iter().map(|list| (list, false)));
        let validities = all.filter_map(|(list, is_on_path)| {
            let (issuer, this_update) = (list.issuer.clone(), list.this_update);
            Some(CrlValidity { issuer, this_update, next_update: list.next_update?, is_on_path })
        });
        validities.collect()
    }

    /// Notes a CA of the trust store.
    pub(super) fn add_configured_issuer(&self, issuer: Issuer) {
        self.lists.add_configured_issuer(issuer);
    }

    /// Copies the downloaded CRLs and the OCSP responses of `previous`, at a reload. Its configured CRLs are not
    /// copied.
    pub fn inherit_downloads(&self, previous: &Revocations) {
        if self.ocsp_enabled {
            self.ocsp_cache.inherit(&previous.ocsp_cache);
        }
        self.lists.inherit_downloads(&previous.lists);
    }

    /// Returns true if a CRL is configured or has been downloaded.
    pub fn has_crls(&self) -> bool {
        self.lists.len() > 0
    }

    /// Removes and returns the requested URLs: those of lists that a handshake found missing or expired, and those from
    /// `request_crl_for`.
    pub fn take_missing_crl_urls(&self) -> BTreeSet<String> {
        std::mem::take(&mut *self.missing_crl_urls.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Requests the CRL for a certificate of the server's own chain, provided that its issuer is known so that the CRL
    /// can be verified. A CA's certificate is also registered as an issuer, so pass the chain from the root down.
    pub fn request_crl_for(&self, certificate: &[u8]) {
        let Some(x509) = X509::read(certificate) else { return };
        if x509.fields.is_ca() {
            self.lists.add_configured_issuer(x509.to_issuer());
        }
        if self.lists.has_issuer(x509.issuer()) {
            self.request_crl(&x509);
        }
    }

    fn request_crl(&self, x509: &X509<'_>) {
        let mut missing_crl_urls = self.missing_crl_urls.lock().unwrap_or_else(PoisonError::into_inner);
        let capacity = MAX_MISSING_CRL_URLS.saturating_sub(missing_crl_urls.len());
        missing_crl_urls.extend(x509.crl_urls().into_iter().take(capacity));
    }

    /// Checks a validated path, given from the certificate below the trust anchor down to the leaf.
    pub(super) fn check_path(
        &self,
        anchor: &Issuer,
        path: &[&X509<'_>],
        now: UnixTime,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<(), CertificateError> {
        let mut issuer = anchor.clone();
        let mut result = Ok(());
        for certificate in path {
            match self.check_or_request(certificate, &issuer, now.as_secs(), algorithms) {
                // The URLs in the certificates below a revoked CA cannot be trusted.
                Err(CertificateError::Revoked) => return Err(CertificateError::Revoked),
                // Continuing requests everything that is missing at once, so the peer has to retry only once.
                status => result = result.and(status),
            }
            issuer = certificate.to_issuer();
        }
        result
    }

    /// Checks one certificate. If its status is unknown, records the CRL and the OCSP response that must be fetched.
    fn check_or_request(
        &self,
        x509: &X509<'_>,
        issuer: &Issuer,
        now: u64,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<(), CertificateError> {
        let ocsp = self.track_ocsp_status(x509, issuer, now);
        let lists = self.lists.covering(x509, issuer, now, algorithms);
        // A revoked certificate stays revoked, even if the list has expired.
        if ocsp.is_some_and(|status| status.is_revoked) || lists.iter().any(|list| list.revokes(x509)) {
            return Err(CertificateError::Revoked);
        }
        if ocsp.is_some() || lists.iter().any(|list| !list.is_expired(now)) {
            return Ok(());
        }
        if !issuer.signs_crls {
            return Err(match self.uses_ocsp_for(x509) {
                true => CertificateError::UnknownRevocationStatus,
                false => Rejection::IssuerCannotSignCrls.into(),
            });
        }
        self.lists.add_seen_issuer(issuer);
        self.request_crl(x509);
        Err(match lists.is_empty() {
            true => CertificateError::UnknownRevocationStatus,
            false => CertificateError::ExpiredRevocationList,
        })
    }
}

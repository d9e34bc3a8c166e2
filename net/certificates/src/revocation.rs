//! Checks whether the certificates of a validated path are revoked, by CRL or by OCSP. A certificate whose status is
//! unknown is rejected.
//!
//! This module does no I/O: it records which CRLs and responses are missing, and is given them later. URLs are taken
//! only from the server's own chain and from validated paths, so only a trusted CA can choose where it connects.
//!
//! Source: RFC 5280; `com.sun.security.enableCRLDP` of Java, which ZooKeeper switches on.

use super::crl::RevocationList;
use super::crl_store::CrlStore;
use super::ocsp::{OcspRequest, Status};
use super::own_path::OwnPath;
use super::rejection::Rejection;
use super::x509::{Issuer, X509};
use rustls::CertificateError;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::UnixTime;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Maximum number of places that are remembered until their lists are fetched.
const MAX_WANTED: usize = 64;

/// Maximum number of single certificates that responders are asked about; the one that was not shown for longest makes
/// room.
const MAX_ASKED_ABOUT: usize = 4096;
/// Time after which a certificate that was not shown again is no longer asked about, in seconds.
const LATELY: u64 = 7 * 86_400;

/// All revocation lists, by authority, and the answers of responders about single certificates.
#[derive(Default)]
pub struct Revocations {
    lists: CrlStore,
    wanted: Mutex<BTreeSet<String>>,
    /// Responders are asked, if certificates name them.
    with_responders: bool,
    tracked: Mutex<BTreeMap<Vec<u8>, TrackedCertificate>>,
}

/// The validity period of a CRL, in seconds since 1970.
#[derive(Debug)]
pub struct CrlValidity {
    /// Name of the CA in DER.
    pub issuer: Vec<u8>,
    pub this_update: u64,
    pub next_update: u64,
    /// Once it has expired, a chain like the server's own is rejected.
    pub is_on_path: bool,
}

/// A certificate that a responder is, or was, asked about.
#[derive(Clone)]
struct TrackedCertificate {
    ocsp_request: OcspRequest,
    /// `None` until a responder has answered.
    status: Option<Status>,
    /// Time at which the certificate was last shown, in seconds since 1970.
    shown: u64,
}

impl fmt::Debug for Revocations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Revocations").field("lists", &self.lists.len()).finish_non_exhaustive()
    }
}

impl Revocations {
    /// Creates an empty set. `with_responders`: responders are asked about single certificates that name one (OCSP).
    pub fn new(with_responders: bool) -> Revocations {
        Revocations { with_responders, ..Revocations::default() }
    }

    fn tracked(&self) -> MutexGuard<'_, BTreeMap<Vec<u8>, TrackedCertificate>> {
        self.tracked.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the OCSP requests that have no answer, or one that ends in less than `soon` seconds, about certificates that
    /// were shown lately.
    pub fn ocsp_requests(&self, now: u64, soon: u64) -> Vec<OcspRequest> {
        let is_due = |one: &&TrackedCertificate| {
            one.status.is_none_or(|status| status.until <= now + soon) && now.saturating_sub(one.shown) < LATELY
        };
        self.tracked().values().filter(is_due).map(|one| one.ocsp_request.clone()).collect()
    }

    /// Takes the answer of a responder.
    ///
    /// # Errors
    /// The reason why the answer cannot be used.
    pub fn add_ocsp_response(
        &self,
        ocsp_request: &OcspRequest,
        answer: &[u8],
        now: u64,
        provider: &CryptoProvider,
    ) -> Result<(), String> {
        let status = ocsp_request.judge(answer, now, &provider.signature_verification_algorithms)?;
        if let Some(one) = self.tracked().get_mut(&ocsp_request.name()) {
            // Requests have no nonce, so an earlier response can be replayed.
            if one.status.is_some_and(|known| known.supersedes(&status)) {
                return Err("the OCSP response is older than the previous one".to_owned());
            }
            one.status = Some(status);
        }
        Ok(())
    }

    /// Returns true if the certificate is revoked; `None` without a valid answer of its responder.
    fn status(&self, x509: &X509<'_>, issuer: &Issuer, now: u64) -> Option<bool> {
        if !self.with_responders {
            return None;
        }
        let ocsp_request = OcspRequest::about(x509, &issuer.key)?;
        let name = ocsp_request.name();
        let mut all = self.tracked();
        if all.len() >= MAX_ASKED_ABOUT && !all.contains_key(&name) {
            let oldest = all.iter().min_by_key(|(_, one)| one.shown).map(|(name, _)| name.clone());
            oldest.and_then(|name| all.remove(&name));
        }
        let one = all.entry(name).or_insert(TrackedCertificate { ocsp_request, status: None, shown: now });
        one.shown = now;
        // A revocation holds until a newer response lifts it.
        one.status.filter(|status| status.is_revoked || status.until > now).map(|status| status.is_revoked)
    }

    /// Adds a list of the configured file. It counts only for a CA whose key has signed it.
    pub fn add(&self, list: RevocationList) {
        self.lists.add_configured(list);
    }

    /// Verifies a list in DER that was downloaded from one of the URLs of [`Revocations::take_missing_crl_urls`], and stores it.
    /// Returns its `nextUpdate`.
    ///
    /// # Errors
    /// The reason why the list is not a current one of a known CA.
    pub fn add_downloaded(&self, der: &[u8], now: u64, provider: &CryptoProvider) -> Result<Option<u64>, String> {
        self.lists.add_downloaded(der, now, &provider.signature_verification_algorithms)
    }

    /// Verifies the lists of the configured file against the CAs of the trust store and of the server's own chain, so
    /// that no handshake has to. Returns a warning for each list that does not count.
    pub fn verify_configured(&self, now: u64, provider: &CryptoProvider) -> Vec<String> {
        self.lists.verify_configured(now, &provider.signature_verification_algorithms)
    }

    /// Returns the validity of each list that is in use and has an end.
    pub fn validities(&self, path: &OwnPath, now: u64, provider: &CryptoProvider) -> Vec<CrlValidity> {
        let (mut issuer, mut on_path) = (path.anchor.clone(), Vec::new());
        for x509 in path.certificates.iter().rev().filter_map(|der| X509::read(der)) {
            let has_responder = self.with_responders && x509.responder().is_some();
            if let Some(issuer) = issuer.replace(x509.to_issuer()).filter(|_| !has_responder) {
                let lists = self.lists.covering(&x509, &issuer, now, &provider.signature_verification_algorithms);
                on_path.extend(lists.into_iter().max_by_key(|list| list.next_update.unwrap_or(u64::MAX)));
            }
        }
        let mut others = self.lists.in_use(now);
        others.retain(|list| !on_path.iter().any(|own| Arc::ptr_eq(own, list)));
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

    /// Takes over the downloaded lists and the OCSP responses of `others`. The lists of its file are not taken over.
    pub fn take_over(&self, others: &Revocations) {
        if self.with_responders {
            let tracked = others.tracked().clone();
            self.tracked().extend(tracked);
        }
        self.lists.take_over(&others.lists);
    }

    /// Returns true if there are no lists.
    pub fn is_empty(&self) -> bool {
        self.lists.len() == 0
    }

    /// Removes and returns the URLs of lists that are missing or have expired.
    pub fn take_missing_crl_urls(&self) -> BTreeSet<String> {
        std::mem::take(&mut *self.wanted.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Notes that the list for this certificate of the server's own chain will be needed, if its issuer is known and
    /// the list can so be verified. A CA is known from the trust store, or from an earlier call with its certificate.
    pub fn request_crl_for(&self, certificate: &[u8]) {
        let Some(x509) = X509::read(certificate) else { return };
        if x509.fields.is_ca() {
            self.lists.add_configured_issuer(x509.to_issuer());
        }
        if self.lists.knows(x509.issuer()) {
            self.want(&x509);
        }
    }

    fn want(&self, x509: &X509<'_>) {
        let mut wanted = self.wanted.lock().unwrap_or_else(PoisonError::into_inner);
        let room = MAX_WANTED.saturating_sub(wanted.len());
        wanted.extend(x509.crl_urls().into_iter().take(room));
    }

    /// Checks a validated path, given from the certificate below the trust anchor down to the leaf.
    pub(super) fn check_path(
        &self,
        anchor: &Issuer,
        path: &[&X509<'_>],
        now: UnixTime,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<(), CertificateError> {
        let (mut issuer, mut result) = (anchor.clone(), Ok(()));
        for certificate in path {
            match self.check(certificate, &issuer, now.as_secs(), algorithms) {
                // The URLs in the certificates below a revoked CA cannot be trusted.
                Err(CertificateError::Revoked) => return Err(CertificateError::Revoked),
                // Continuing requests everything that is missing at once, so the peer has to retry only once.
                status => result = result.and(status),
            }
            issuer = certificate.to_issuer();
        }
        result
    }

    fn check(
        &self,
        x509: &X509<'_>,
        issuer: &Issuer,
        now: u64,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<(), CertificateError> {
        let (by_ocsp, lists) = (self.status(x509, issuer, now), self.lists.covering(x509, issuer, now, algorithms));
        // A revoked certificate stays revoked, even if the list has expired.
        if by_ocsp == Some(true) || lists.iter().any(|list| list.revokes(x509)) {
            return Err(CertificateError::Revoked);
        }
        if by_ocsp == Some(false) || lists.iter().any(|list| !list.is_expired(now)) {
            return Ok(());
        }
        if !issuer.signs_crls {
            let awaits_response = self.with_responders && x509.responder().is_some();
            return Err(match awaits_response {
                true => CertificateError::UnknownRevocationStatus,
                false => Rejection::IssuerCannotSignCrls.into(),
            });
        }
        self.lists.add_seen_issuer(issuer);
        self.want(x509);
        Err(match lists.is_empty() {
            true => CertificateError::UnknownRevocationStatus,
            false => CertificateError::ExpiredRevocationList,
        })
    }
}

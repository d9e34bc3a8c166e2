//! Caches the OCSP status of the certificates that peers have presented. Times are in seconds since 1970.

use super::ocsp::{OcspRequest, OcspStatus};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Maximum number of certificates whose OCSP status is tracked. The least recently seen one is evicted.
const MAX_TRACKED_CERTIFICATES: usize = 4096;
/// A certificate's OCSP status is refreshed for this long after a peer last presented it.
const TRACKING_PERIOD_SECS: u64 = 7 * 86_400;

/// Certificates by [`OcspRequest::cache_key`].
#[derive(Default)]
pub(super) struct OcspCache(Mutex<BTreeMap<Vec<u8>, TrackedCertificate>>);

/// A certificate whose OCSP status is kept up to date.
#[derive(Clone)]
struct TrackedCertificate {
    ocsp_request: OcspRequest,
    /// `None` until the first valid response.
    status: Option<OcspStatus>,
    /// Time at which a peer last presented the certificate, in seconds since 1970.
    last_seen_at: u64,
}

impl OcspCache {
    fn tracked(&self) -> MutexGuard<'_, BTreeMap<Vec<u8>, TrackedCertificate>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the requests for recently seen certificates whose status is unknown, or expires within `margin_secs`.
    pub(super) fn due_requests(&self, now: u64, margin_secs: u64) -> Vec<OcspRequest> {
        let is_due = |entry: &&TrackedCertificate| {
            entry.status.is_none_or(|status| status.valid_until <= now + margin_secs)
                && now.saturating_sub(entry.last_seen_at) < TRACKING_PERIOD_SECS
        };
        self.tracked().values().filter(is_due).map(|entry| entry.ocsp_request.clone()).collect()
    }

    /// Stores a verified status, unless the certificate has been evicted. Fails if a newer status is known.
    pub(super) fn update(&self, ocsp_request: &OcspRequest, status: OcspStatus) -> Result<(), String> {
        if let Some(entry) = self.tracked().get_mut(&ocsp_request.cache_key()) {
            // Requests have no nonce, so an earlier response can be replayed.
            if entry.status.is_some_and(|known| known.supersedes(&status)) {
                return Err("the OCSP response is older than the previous one".to_owned());
            }
            entry.status = Some(status);
        }
        Ok(())
    }

    /// Records that a peer has presented the certificate, and returns its current status, if that is known.
    pub(super) fn track(&self, ocsp_request: OcspRequest, now: u64) -> Option<OcspStatus> {
        let cache_key = ocsp_request.cache_key();
        let mut tracked = self.tracked();
        if tracked.len() >= MAX_TRACKED_CERTIFICATES && !tracked.contains_key(&cache_key) {
            let oldest =
                tracked.iter().min_by_key(|(_, entry)| entry.last_seen_at).map(|(cache_key, _)| cache_key.clone());
            if let Some(oldest) = oldest {
                tracked.remove(&oldest);
            }
        }
        let entry =
            tracked.entry(cache_key).or_insert(TrackedCertificate { ocsp_request, status: None, last_seen_at: now });
        entry.last_seen_at = now;
        // A revocation holds until a newer response lifts it.
        entry.status.filter(|status| status.is_revoked || status.valid_until > now)
    }

    /// Copies the entries of `previous`, so that a reload loses none.
    pub(super) fn inherit(&self, previous: &OcspCache) {
        let tracked = previous.tracked().clone();
        self.tracked().extend(tracked);
    }
}

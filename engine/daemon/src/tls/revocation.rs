//! Fetches revocation data (CRLs and OCSP responses) from the URLs in certificates.

use super::crl_file::{MAX_CRL_BYTES, split_into_der};
use super::fetch_schedule::{OCSP_RENEWAL_MARGIN, Schedule};
use parking_lot::Mutex;
use ringkeeper_net::{OcspRequest, Revocations, crypto_provider};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tracing::{error, info, warn};
use ureq::Agent;

const MAX_OCSP_RESPONSE_BYTES: u64 = 1 << 20;
const HTTP_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of lists that are used from one download.
const MAX_LISTS: usize = 16;

/// Fetches in the background, with at most one thread at a time.
#[derive(Default)]
pub(super) struct RevocationFetcher {
    schedule: Arc<Mutex<Schedule>>,
    /// True while the thread runs. Its results are passed under locks, so `Relaxed` suffices.
    busy: Arc<AtomicBool>,
}

impl RevocationFetcher {
    /// Fetches the CRLs and OCSP responses that are missing or out of date. Must be called regularly.
    pub(super) fn poll(&self, revocations: &Arc<Revocations>, now: Instant) {
        if self.busy.load(Ordering::Relaxed) {
            return;
        }
        let urls = self.schedule.lock().plan_downloads(&revocations.take_missing_crl_urls(), now);
        let ocsp_requests = self
            .schedule
            .lock()
            .plan_requests(revocations.ocsp_requests(unix_seconds(), OCSP_RENEWAL_MARGIN.as_secs()), now);
        if urls.is_empty() && ocsp_requests.is_empty() {
            return;
        }
        self.busy.store(true, Ordering::Relaxed);
        let (schedule, busy) = (Arc::clone(&self.schedule), Arc::clone(&self.busy));
        let revocations = Arc::clone(revocations);
        let work = move || {
            send_requests(ocsp_requests, &revocations, &schedule, now);
            for url in urls {
                let result = download_and_store(&url, &revocations);
                match &result {
                    Ok(_) => info!(place = url, "loaded a certificate revocation list (CRL)"),
                    Err(reason) => error!(
                        place = url,
                        "cannot fetch a certificate revocation list (CRL): {reason}; certificates that it covers are \
                         rejected"
                    ),
                }
                schedule.lock().record_download(&url, result.ok(), now);
            }
            busy.store(false, Ordering::Relaxed);
        };
        if let Err(error) = ringkeeper_runtime::spawn_thread("revocation", work) {
            self.busy.store(false, Ordering::Relaxed);
            warn!(%error, "cannot start a thread to fetch certificate revocation lists (CRLs)");
        }
    }
}

/// Returns the system time in seconds since 1970.
fn unix_seconds() -> u64 {
    u64::try_from(ringkeeper_host::clock::wall().0 / 1000).unwrap_or(0)
}

fn send_requests(ocsp_requests: Vec<OcspRequest>, revocations: &Revocations, schedule: &Mutex<Schedule>, now: Instant) {
    // A responder that is down costs one timeout per round, not one per certificate.
    let mut down = BTreeSet::new();
    for ocsp_request in ocsp_requests {
        let url = &ocsp_request.url;
        let mut succeeded = false;
        if !down.contains(url) {
            let response = post(&ocsp_request);
            if matches!(response, Err(ureq::Error::Timeout(_) | ureq::Error::Io(_) | ureq::Error::HostNotFound)) {
                down.insert(url.clone());
            }
            let response = response.map_err(|error| error.to_string());
            match response.and_then(|bytes| {
                revocations.add_ocsp_response(&ocsp_request, &bytes, unix_seconds(), &crypto_provider())
            }) {
                Ok(()) => succeeded = true,
                Err(reason) => error!(place = url, "cannot check a certificate's revocation status (OCSP): {reason}"),
            }
        }
        schedule.lock().record_request(ocsp_request, succeeded, now);
    }
}

/// Ignores proxy variables, as Java does. ureq would apply even `HTTPS_PROXY` to an `http://` URL.
fn agent() -> Agent {
    Agent::config_builder().proxy(None).timeout_global(Some(HTTP_TIMEOUT)).build().into()
}

fn post(ocsp_request: &OcspRequest) -> Result<Vec<u8>, ureq::Error> {
    let mut response =
        agent().post(&ocsp_request.url).content_type("application/ocsp-request").send(&ocsp_request.request[..])?;
    response.body_mut().with_config().limit(MAX_OCSP_RESPONSE_BYTES).read_to_vec()
}

/// Downloads the lists at this URL, and stores those that can be verified. Succeeds if one of them is current, and
/// returns the remaining validity of the first such list.
fn download_and_store(url: &str, revocations: &Revocations) -> Result<Duration, String> {
    let mut response = agent().get(url).call().map_err(|error| error.to_string())?;
    let bytes =
        response.body_mut().with_config().limit(MAX_CRL_BYTES).read_to_vec().map_err(|error| error.to_string())?;
    let lists = split_into_der(&bytes, "the download").map_err(|error| error.to_string())?;
    if lists.len() > MAX_LISTS {
        warn!(place = url, "a download contains {} CRLs: only the first {MAX_LISTS} are used", lists.len());
    }
    let provider = crypto_provider();
    let results = lists.iter().take(MAX_LISTS).map(|der| revocations.add_downloaded(der, unix_seconds(), &provider));
    let next_update = results.reduce(Result::or).expect("there is at least one list")?;
    // A list without `nextUpdate` never expires.
    Ok(Duration::from_secs(next_update.unwrap_or(u64::MAX).saturating_sub(unix_seconds())))
}

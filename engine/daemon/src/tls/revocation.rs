//! Loads CRLs from a file or from the URLs in certificates, and sends OCSP requests.

use parking_lot::Mutex;
use ringkeeper_config::{Revocation, UnusablePath, properties};
use ringkeeper_credentials::store::read_bounded;
use ringkeeper_net::{BadRevocationList, OcspRequest, RevocationList, Revocations, crypto_provider};
use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use ureq::Agent;

/// Size limit of a list.
const MAX_CRL_BYTES: u64 = 64 << 20;
/// Pause after a failed attempt to fetch a list.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// Age at which a list is fetched again, so that new revocations take effect soon.
const CRL_REFRESH_INTERVAL: Duration = Duration::from_secs(3600);
/// A list that expires soon is fetched again after this fraction of its remaining validity.
const CRL_REFRESH_DIVISOR: u32 = 5;
/// OCSP responses are renewed if they expire within this time.
const OCSP_RENEWAL_MARGIN: Duration = Duration::from_secs(600);
/// Minimum time before a successful OCSP request is repeated. It allows four attempts within the margin.
const OCSP_MIN_INTERVAL: Duration = Duration::from_secs(OCSP_RENEWAL_MARGIN.as_secs() / 4);
const MAX_OCSP_RESPONSE_BYTES: u64 = 1 << 20;
const HTTP_TIMEOUT: Duration = Duration::from_secs(10);
/// Limit on the lists in one download.
const MAX_LISTS: usize = 16;
/// Limit on the URLs that are remembered, and so on the downloads in one round.
const MAX_URLS: usize = 256;
/// Time for which a URL that has never given a list is retried after a certificate last needed it.
const RETRY_PERIOD: Duration = Duration::from_secs(3600);

/// Reads the file from the settings.
pub(super) fn read(config: &Revocation) -> Result<Arc<Revocations>, UnusablePath> {
    let revocations = Arc::new(Revocations::new(config.with_responders));
    let Some(path) = &config.file else { return Ok(revocations) };
    let unusable = |problem: String, remedy: &str| UnusablePath::file(&config.setting, problem, remedy);
    let bytes = read_bounded(path, MAX_CRL_BYTES);
    let bytes = bytes.map_err(|error| unusable(format!("cannot be read: {error}"), "correct the path"))?;
    let lists = split(&bytes).and_then(|all| all.iter().map(|der| RevocationList::read(der)).collect());
    let lists: Vec<RevocationList> = lists.map_err(|reason| {
        unusable(
            format!("cannot be used: {reason}"),
            "provide the CAs' complete certificate revocation lists (CRLs), in PEM or DER format",
        )
    })?;
    lists.into_iter().for_each(|list| revocations.add(list));
    Ok(revocations)
}

/// Returns the DER of each list: one in DER, or any number in PEM.
fn split(bytes: &[u8]) -> Result<Vec<CertificateRevocationListDer<'_>>, BadRevocationList> {
    // Bytes that are not text are taken for DER.
    let text = properties::decode(bytes).map(|decoded| decoded.text).unwrap_or_default();
    if !text.contains("-----BEGIN ") {
        return Ok(vec![bytes.into()]);
    }
    let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(text.as_bytes()).collect();
    lists.ok().filter(|lists| !lists.is_empty()).ok_or(BadRevocationList::Syntax)
}

/// Decides when each CRL is downloaded and each OCSP request is sent.
#[derive(Default)]
struct Schedule {
    urls: BTreeMap<String, Source>,
    /// Earliest time of the next attempt, for each OCSP request that was sent recently.
    requests: BTreeMap<Vec<u8>, Instant>,
}

/// The URL of a CRL.
struct Source {
    /// Last time at which a certificate needed the list.
    needed_at: Instant,
    /// Time of the last attempt, and the pause after it.
    attempt: Option<(Instant, Duration)>,
    has_ever_worked: bool,
}

impl Schedule {
    /// Adds the URLs that certificates need, and returns those to download now.
    fn due_urls(&mut self, wanted: &BTreeSet<String>, now: Instant) -> Vec<String> {
        for url in wanted {
            let new = Source { needed_at: now, attempt: None, has_ever_worked: false };
            self.urls.entry(url.clone()).or_insert(new).needed_at = now;
        }
        self.urls.retain(|_, source| source.has_ever_worked || now.duration_since(source.needed_at) < RETRY_PERIOD);
        while self.urls.len() > MAX_URLS {
            // New URLs must get their attempt, and those that fail must not displace those that work.
            let rank = |source: &Source| (source.attempt.is_none(), source.has_ever_worked, source.needed_at);
            let evicted = self.urls.iter().min_by_key(|(_, source)| rank(source)).map(|(url, _)| url.clone());
            self.urls.remove(&evicted.expect("there are more than MAX_URLS"));
        }
        let is_due = |url: &String, source: &Source| {
            source.attempt.is_none_or(|(at, pause)| {
                now.duration_since(at) >= if wanted.contains(url) { RETRY_DELAY } else { pause }
            })
        };
        self.urls.iter().filter(|(url, source)| is_due(url, source)).map(|(url, _)| url.clone()).collect()
    }

    /// `valid_for` is `None` after a failure. Downloads become more frequent toward the end of a list, so that its
    /// successor arrives before the list is overdue.
    fn record_download(&mut self, url: &str, valid_for: Option<Duration>, now: Instant) {
        if let Some(source) = self.urls.get_mut(url) {
            source.attempt = Some((
                now,
                (valid_for.unwrap_or_default() / CRL_REFRESH_DIVISOR).clamp(RETRY_DELAY, CRL_REFRESH_INTERVAL),
            ));
            source.has_ever_worked |= valid_for.is_some();
        }
    }

    /// Returns those of the requests that may be sent now.
    fn due_requests(&mut self, mut ocsp_requests: Vec<OcspRequest>, now: Instant) -> Vec<OcspRequest> {
        self.requests.retain(|_, next| *next > now);
        ocsp_requests.retain(|ocsp_request| !self.requests.contains_key(&ocsp_request.request));
        ocsp_requests
    }

    fn record_request(&mut self, ocsp_request: OcspRequest, succeeded: bool, now: Instant) {
        self.requests.insert(ocsp_request.request, now + if succeeded { OCSP_MIN_INTERVAL } else { RETRY_DELAY });
    }
}

/// Fetches lists, with one thread at a time.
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
        let urls = self.schedule.lock().due_urls(&revocations.take_missing_crl_urls(), now);
        let ocsp_requests = self
            .schedule
            .lock()
            .due_requests(revocations.ocsp_requests(unix_seconds(), OCSP_RENEWAL_MARGIN.as_secs()), now);
        if urls.is_empty() && ocsp_requests.is_empty() {
            return;
        }
        self.busy.store(true, Ordering::Relaxed);
        let (schedule, busy) = (Arc::clone(&self.schedule), Arc::clone(&self.busy));
        let revocations = Arc::clone(revocations);
        let work = move || {
            send_requests(ocsp_requests, &revocations, &schedule, now);
            for url in urls {
                let result = download(&url, &revocations);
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

fn agent() -> Agent {
    Agent::config_builder().timeout_global(Some(HTTP_TIMEOUT)).build().into()
}

fn post(ocsp_request: &OcspRequest) -> Result<Vec<u8>, ureq::Error> {
    let mut response =
        agent().post(&ocsp_request.url).content_type("application/ocsp-request").send(&ocsp_request.request[..])?;
    response.body_mut().with_config().limit(MAX_OCSP_RESPONSE_BYTES).read_to_vec()
}

/// Downloads the lists at this URL, and stores those that can be verified. Succeeds if one of them is current, and
/// returns its remaining validity.
fn download(url: &str, revocations: &Revocations) -> Result<Duration, String> {
    let mut response = agent().get(url).call().map_err(|error| error.to_string())?;
    let bytes =
        response.body_mut().with_config().limit(MAX_CRL_BYTES).read_to_vec().map_err(|error| error.to_string())?;
    let lists = split(&bytes).map_err(|error| error.to_string())?;
    let provider = crypto_provider();
    let results = lists.iter().take(MAX_LISTS).map(|der| revocations.add_downloaded(der, unix_seconds(), &provider));
    let next_update = results.reduce(Result::or).expect("there is at least one list")?;
    // A list without `nextUpdate` never expires.
    Ok(Duration::from_secs(next_update.unwrap_or(u64::MAX).saturating_sub(unix_seconds())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failing_urls_are_bounded_and_do_not_displace_one_that_works() {
        let (mut schedule, start) = (Schedule::default(), Instant::now());
        assert_eq!(schedule.due_urls(&["good".to_owned()].into(), start), ["good"]);
        schedule.record_download("good", Some(Duration::MAX), start);
        for round in 0..20 {
            let wanted: BTreeSet<String> = (0..64).map(|n| format!("bad {round} {n}")).collect();
            let due = schedule.due_urls(&wanted, start);
            assert_eq!(due, Vec::from_iter(wanted), "each new URL is tried once");
            due.iter().for_each(|url| schedule.record_download(url, None, start));
        }
        assert_eq!(schedule.due_urls(&BTreeSet::new(), start + RETRY_DELAY).len(), MAX_URLS - 1);
        assert_eq!(schedule.due_urls(&BTreeSet::new(), start + CRL_REFRESH_INTERVAL.max(RETRY_PERIOD)), ["good"]);
    }

    #[test]
    fn a_short_lived_list_is_downloaded_again_before_it_expires() {
        let (mut schedule, start) = (Schedule::default(), Instant::now());
        schedule.due_urls(&["url".to_owned()].into(), start);
        schedule.record_download("url", Some(CRL_REFRESH_INTERVAL / 2), start);
        assert!(schedule.due_urls(&BTreeSet::new(), start + RETRY_DELAY).is_empty());
        assert_eq!(schedule.due_urls(&BTreeSet::new(), start + CRL_REFRESH_INTERVAL / 4), ["url"]);
    }

    #[test]
    fn a_list_that_is_still_missing_is_downloaded_again_after_a_pause() {
        let (mut schedule, start) = (Schedule::default(), Instant::now());
        let wanted = BTreeSet::from(["url".to_owned()]);
        schedule.due_urls(&wanted, start);
        schedule.record_download("url", Some(Duration::MAX), start);
        assert!(schedule.due_urls(&wanted, start + RETRY_DELAY / 2).is_empty());
        assert!(schedule.due_urls(&BTreeSet::new(), start + RETRY_DELAY).is_empty());
        assert_eq!(schedule.due_urls(&wanted, start + RETRY_DELAY), ["url"]);
    }
}

//! Decides when each CRL is downloaded and each OCSP request is sent.

use ringkeeper_net::OcspRequest;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Time until a failed download or OCSP request is retried, counted from the start of its round.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// Age at which a list is fetched again, so that new revocations take effect soon.
const CRL_REFRESH_INTERVAL: Duration = Duration::from_secs(3600);
/// A list that expires soon is fetched again after this fraction of its remaining validity.
const CRL_REFRESH_DIVISOR: u32 = 5;
/// OCSP responses are renewed if they expire within this time.
pub(super) const OCSP_RENEWAL_MARGIN: Duration = Duration::from_secs(600);
/// Minimum time before a successful OCSP request is repeated. It allows four attempts within the margin.
const OCSP_MIN_INTERVAL: Duration = Duration::from_secs(OCSP_RENEWAL_MARGIN.as_secs() / 4);
/// Limit on the URLs that are remembered, and so on the downloads in one round.
const MAX_URLS: usize = 256;
/// Time for which a URL that has never given a list is retried after a certificate last needed it.
const FAILED_URL_RETENTION: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub(super) struct Schedule {
    urls: BTreeMap<String, Source>,
    /// Earliest time of the next attempt, for each OCSP request that was sent recently.
    requests: BTreeMap<Vec<u8>, Instant>,
}

/// The download history of one URL.
struct Source {
    /// Last time at which a certificate needed the list.
    needed_at: Instant,
    /// Time of the last attempt, and the pause after it.
    attempt: Option<(Instant, Duration)>,
    has_ever_worked: bool,
}

impl Schedule {
    /// Adds the URLs of CRLs that are needed but missing, and returns all URLs that are due for a download.
    pub(super) fn plan_downloads(&mut self, missing: &BTreeSet<String>, now: Instant) -> Vec<String> {
        for url in missing {
            let new = Source { needed_at: now, attempt: None, has_ever_worked: false };
            self.urls.entry(url.clone()).or_insert(new).needed_at = now;
        }
        self.urls
            .retain(|_, source| source.has_ever_worked || now.duration_since(source.needed_at) < FAILED_URL_RETENTION);
        while self.urls.len() > MAX_URLS {
            // New URLs must get their attempt, and those that fail must not displace those that work.
            let rank = |source: &Source| (source.attempt.is_none(), source.has_ever_worked, source.needed_at);
            let evicted = self.urls.iter().min_by_key(|(_, source)| rank(source)).map(|(url, _)| url.clone());
            self.urls.remove(&evicted.expect("there are more than MAX_URLS"));
        }
        let is_due = |url: &String, source: &Source| {
            source.attempt.is_none_or(|(at, pause)| {
                now.duration_since(at) >= if missing.contains(url) { RETRY_DELAY } else { pause }
            })
        };
        self.urls.iter().filter(|(url, source)| is_due(url, source)).map(|(url, _)| url.clone()).collect()
    }

    /// `valid_for` is `None` after a failure. Downloads become more frequent as a list nears expiry, so that its
    /// successor arrives before the list is overdue.
    pub(super) fn record_download(&mut self, url: &str, valid_for: Option<Duration>, now: Instant) {
        if let Some(source) = self.urls.get_mut(url) {
            let pause = match valid_for {
                Some(valid_for) => (valid_for / CRL_REFRESH_DIVISOR).clamp(RETRY_DELAY, CRL_REFRESH_INTERVAL),
                None => RETRY_DELAY,
            };
            source.attempt = Some((now, pause));
            source.has_ever_worked |= valid_for.is_some();
        }
    }

    /// Returns those of the requests that may be sent now.
    pub(super) fn plan_requests(&mut self, mut ocsp_requests: Vec<OcspRequest>, now: Instant) -> Vec<OcspRequest> {
        self.requests.retain(|_, next| *next > now);
        ocsp_requests.retain(|ocsp_request| !self.requests.contains_key(&ocsp_request.request));
        ocsp_requests
    }

    pub(super) fn record_request(&mut self, ocsp_request: OcspRequest, succeeded: bool, now: Instant) {
        self.requests.insert(ocsp_request.request, now + if succeeded { OCSP_MIN_INTERVAL } else { RETRY_DELAY });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failing_urls_are_bounded_and_do_not_displace_one_that_works() {
        let (mut schedule, start) = (Schedule::default(), Instant::now());
        assert_eq!(schedule.plan_downloads(&["good".to_owned()].into(), start), ["good"]);
        schedule.record_download("good", Some(Duration::MAX), start);
        for round in 0..20 {
            let missing: BTreeSet<String> = (0..64).map(|n| format!("bad {round} {n}")).collect();
            let due = schedule.plan_downloads(&missing, start);
            assert_eq!(due, Vec::from_iter(missing), "each new URL is tried once");
            due.iter().for_each(|url| schedule.record_download(url, None, start));
        }
        assert_eq!(schedule.plan_downloads(&BTreeSet::new(), start + RETRY_DELAY).len(), MAX_URLS - 1);
        assert_eq!(
            schedule.plan_downloads(&BTreeSet::new(), start + CRL_REFRESH_INTERVAL.max(FAILED_URL_RETENTION)),
            ["good"]
        );
    }

    #[test]
    fn a_short_lived_list_is_downloaded_again_before_it_expires() {
        let (mut schedule, start) = (Schedule::default(), Instant::now());
        schedule.plan_downloads(&["url".to_owned()].into(), start);
        schedule.record_download("url", Some(CRL_REFRESH_INTERVAL / 2), start);
        assert!(schedule.plan_downloads(&BTreeSet::new(), start + RETRY_DELAY).is_empty());
        assert_eq!(schedule.plan_downloads(&BTreeSet::new(), start + CRL_REFRESH_INTERVAL / 4), ["url"]);
    }

    #[test]
    fn a_list_that_is_still_missing_is_downloaded_again_after_a_pause() {
        let (mut schedule, start) = (Schedule::default(), Instant::now());
        let missing = BTreeSet::from(["url".to_owned()]);
        schedule.plan_downloads(&missing, start);
        schedule.record_download("url", Some(Duration::MAX), start);
        assert!(schedule.plan_downloads(&missing, start + RETRY_DELAY / 2).is_empty());
        assert!(schedule.plan_downloads(&BTreeSet::new(), start + RETRY_DELAY).is_empty());
        assert_eq!(schedule.plan_downloads(&missing, start + RETRY_DELAY), ["url"]);
    }
}

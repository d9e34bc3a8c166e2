//! Gets lists of revoked certificates: from a file, or from the addresses in certificates.

use crate::config::{Revocation, properties};
use crate::exit::Unusable;
use ringkeeper_net::{BadRevocationList, Inquiry, RevocationList, Revocations, crypto_provider};
use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use ureq::Agent;

/// Size limit of a list.
const MAX_BYTES: u64 = 64 << 20;
/// Pause after a failed attempt to fetch a list.
const PAUSE: Duration = Duration::from_secs(30);
/// Age at which a list is fetched again, so that new revocations take effect soon.
const REFRESH: Duration = Duration::from_secs(3600);
/// Answers about single certificates are renewed if they expire within this time.
const RENEW: Duration = Duration::from_secs(600);
const MAX_ANSWER: u64 = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(10);

/// Reads the file from the settings.
pub(super) fn read(config: &Revocation) -> Result<Arc<Revocations>, Unusable> {
    let revocations = Arc::new(Revocations::new(config.with_responders));
    let Some(path) = &config.file else { return Ok(revocations) };
    let unusable = |wrong: String, remedy: &str| Unusable::file(&config.setting, wrong, remedy);
    let bytes = fs::metadata(path).and_then(|file| match file.len() {
        0..=MAX_BYTES => fs::read(path),
        _ => Err(std::io::Error::other("the file is too large")),
    });
    let bytes = bytes.map_err(|error| unusable(format!("cannot be read: {error}"), "correct the path"))?;
    let lists = parse(&bytes).map_err(|why| {
        unusable(
            format!("cannot be used: {why}"),
            "provide the CAs' complete certificate revocation lists (CRLs), in PEM or DER format",
        )
    })?;
    lists.into_iter().for_each(|list| revocations.add(list));
    Ok(revocations)
}

/// Parses one list in DER, or any number in PEM.
fn parse(bytes: &[u8]) -> Result<Vec<RevocationList>, BadRevocationList> {
    let text = properties::decode(bytes).map(|decoded| decoded.text).unwrap_or_default();
    if !text.contains("-----BEGIN ") {
        return Ok(vec![RevocationList::read(bytes)?]);
    }
    let lists = CertificateRevocationListDer::pem_slice_iter(text.as_bytes());
    let lists: Result<Vec<_>, _> =
        lists.map(|der| RevocationList::read(&der.map_err(|_| BadRevocationList::Syntax)?)).collect();
    lists.and_then(|lists| if lists.is_empty() { Err(BadRevocationList::Syntax) } else { Ok(lists) })
}

/// Fetches lists, with one thread at a time.
#[derive(Default)]
pub(super) struct Fetching {
    /// Time of the last attempt for each address, and whether it gave a list.
    asked: Arc<Mutex<BTreeMap<String, (Instant, bool)>>>,
    /// The same for inquiries about single certificates.
    inquired: Arc<Mutex<BTreeMap<String, (Instant, bool)>>>,
    busy: Arc<AtomicBool>,
}

impl Fetching {
    /// Fetches lists and answers that are needed or out of date. To be called often.
    pub(super) fn look(&self, revocations: &Arc<Revocations>, now: Instant) {
        if self.busy.load(Ordering::Relaxed) {
            return;
        }
        let wanted = revocations.take_wanted();
        let seconds = u64::try_from(super::now().0 / 1000).unwrap_or(0);
        let inquiries: Vec<Inquiry> = {
            let asked = self.inquired.lock().unwrap_or_else(PoisonError::into_inner);
            let rests = |inquiry: &Inquiry| {
                let last = asked.get(&name(inquiry));
                last.is_some_and(|(at, found)| now.duration_since(*at) < if *found { RENEW / 4 } else { PAUSE })
            };
            revocations.inquiries(seconds, RENEW.as_secs()).into_iter().filter(|inquiry| !rests(inquiry)).collect()
        };
        let due: BTreeSet<String> = {
            let asked = self.asked.lock().unwrap_or_else(PoisonError::into_inner);
            let is_due =
                |place: &String, pause| asked.get(place).is_none_or(|(at, _)| now.duration_since(*at) >= pause);
            let old =
                asked.iter().filter(|(place, (_, found))| *found && is_due(place, REFRESH)).map(|(place, _)| place);
            let failed =
                asked.iter().filter(|(place, (_, found))| !found && is_due(place, PAUSE)).map(|(place, _)| place);
            wanted.iter().filter(|place| is_due(place, PAUSE)).chain(old).chain(failed).cloned().collect()
        };
        if due.is_empty() && inquiries.is_empty() {
            return;
        }
        self.busy.store(true, Ordering::Relaxed);
        let (asked, inquired) = (Arc::clone(&self.asked), Arc::clone(&self.inquired));
        let (busy, revocations) = (Arc::clone(&self.busy), Arc::clone(revocations));
        let work = move || {
            for inquiry in inquiries {
                let answered = ask(&inquiry)
                    .and_then(|answer| revocations.answered(&inquiry, &answer, seconds, &crypto_provider()));
                if let Err(why) = &answered {
                    let place = &inquiry.place;
                    tracing::error!(place, "cannot check a certificate's revocation status (OCSP): {why}");
                }
                inquired.lock().unwrap_or_else(PoisonError::into_inner).insert(name(&inquiry), (now, answered.is_ok()));
            }
            for place in due {
                let fetched = fetch(&place);
                let found = fetched.is_ok();
                match fetched {
                    Ok(lists) => {
                        tracing::info!(place, "loaded a certificate revocation list (CRL)");
                        lists.into_iter().for_each(|list| revocations.add(list));
                    }
                    Err(why) => tracing::error!(
                        place,
                        "cannot fetch a certificate revocation list (CRL): {why}; certificates that it covers are \
                         rejected"
                    ),
                }
                asked.lock().unwrap_or_else(PoisonError::into_inner).insert(place, (now, found));
            }
            busy.store(false, Ordering::Relaxed);
        };
        if let Err(error) = ringkeeper_runtime::spawn_thread("revocation", work) {
            self.busy.store(false, Ordering::Relaxed);
            tracing::warn!(%error, "cannot start a thread to fetch certificate revocation lists (CRLs)");
        }
    }
}

/// Returns the key of an inquiry in `inquired`.
fn name(inquiry: &Inquiry) -> String {
    format!("{} {:08x}", inquiry.place, crc32c::crc32c(&inquiry.request))
}

fn ask(inquiry: &Inquiry) -> Result<Vec<u8>, String> {
    let agent: Agent = Agent::config_builder().timeout_global(Some(TIMEOUT)).build().into();
    let asked = agent.post(&inquiry.place).content_type("application/ocsp-request").send(&inquiry.request[..]);
    let mut response = asked.map_err(|error| error.to_string())?;
    response.body_mut().with_config().limit(MAX_ANSWER).read_to_vec().map_err(|error| error.to_string())
}

fn fetch(place: &str) -> Result<Vec<RevocationList>, String> {
    let agent: Agent = Agent::config_builder().timeout_global(Some(TIMEOUT)).build().into();
    let mut response = agent.get(place).call().map_err(|error| error.to_string())?;
    let bytes = response.body_mut().with_config().limit(MAX_BYTES).read_to_vec().map_err(|error| error.to_string())?;
    parse(&bytes).map_err(|error| error.to_string())
}

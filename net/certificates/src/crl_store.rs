//! The CRLs that a server knows. A list counts, and can supersede another, only for the CA whose key has signed it.
//!
//! - A downloaded list is verified before it is parsed and stored. One is kept per CA name, CA key and scope.
//! - The lists of the configured file are all kept, until the next reload. The key of an intermediate CA is known only
//!   once a peer presents it, so each list is verified when a CA of its issuer's name first appears.

use super::crl::{BadRevocationList, Crl, RevocationList, Scope};
use super::signature::Signed;
use super::x509::{Issuer, X509};
use rustls::crypto::WebPkiSupportedAlgorithms;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Limits on the downloaded lists, and on their entries in total. The least recently used list is evicted.
const MAX_DOWNLOADED: usize = 256;
const MAX_ENTRIES: usize = 4_000_000;
/// Limit on the CAs that are remembered from peers' chains, and on the keys that are remembered per configured list.
const MAX_ISSUERS: usize = 256;

#[derive(Default)]
pub(super) struct CrlStore(Mutex<State>);

#[derive(Default)]
struct State {
    configured: Vec<Arc<ConfiguredCrl>>,
    downloaded: BTreeMap<(Issuer, Scope), DownloadedCrl>,
    /// CAs of the trust store and of the server's own chain.
    configured_issuers: BTreeSet<Issuer>,
    /// CAs on validated paths whose lists were missing, most recent last.
    seen_issuers: VecDeque<Issuer>,
}

struct ConfiguredCrl {
    der: Vec<u8>,
    crl: Arc<Crl>,
    /// Whether each key has signed the list. Lists may be long, so each key is tried once.
    tried_keys: Mutex<BTreeMap<Vec<u8>, bool>>,
}

#[derive(Clone)]
struct DownloadedCrl {
    crl: Arc<Crl>,
    /// Time of its last use, in seconds since 1970.
    last_used_at: u64,
}

/// A list that [`CrlStore::in_use`] considers.
struct Candidate {
    /// `None` if the list has not been verified yet.
    signer_key: Option<Vec<u8>>,
    crl: Arc<Crl>,
    /// Its CA is known to be in use, so the list matters even after it has expired.
    is_needed: bool,
}

impl CrlStore {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn len(&self) -> usize {
        let state = self.state();
        state.configured.len() + state.downloaded.len()
    }

    pub(super) fn add_configured(&self, list: RevocationList) {
        let list = ConfiguredCrl { der: list.der, crl: Arc::new(list.content), tried_keys: Mutex::default() };
        self.state().configured.push(Arc::new(list));
    }

    pub(super) fn add_configured_issuer(&self, issuer: Issuer) {
        self.state().configured_issuers.insert(issuer);
    }

    /// Remembers a CA of a validated path, so that its downloaded lists can be verified.
    pub(super) fn add_seen_issuer(&self, issuer: &Issuer) {
        let seen = &mut self.state().seen_issuers;
        seen.retain(|other| other != issuer);
        if seen.len() == MAX_ISSUERS {
            seen.pop_front();
        }
        seen.push_back(issuer.clone());
    }

    /// Verifies a downloaded list, and stores it unless a newer one is known. An expired list is stored, because its
    /// revocations still hold, but is reported as an error too. Returns the `nextUpdate` of the given list, even if
    /// that was not stored.
    pub(super) fn add_downloaded(
        &self,
        der: &[u8],
        now: u64,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<Option<u64>, String> {
        let malformed = || BadRevocationList::Syntax.to_string();
        let signed = Signed::read(der).ok_or_else(malformed)?;
        let candidates = self.state().issuers_named(Crl::issuer_of(&signed).ok_or_else(malformed)?);
        let mut signers = candidates.into_iter().filter(|issuer| signed.verify(&issuer.key, algorithms).is_ok());
        let signer = signers.next().ok_or("the CRL is not signed by a known CA that may sign CRLs")?;
        let crl = Arc::new(Crl::read(der).map_err(|error| error.to_string())?);
        if crl.is_postdated(now) {
            return Err("the CRL is dated in the future; check the clocks".to_owned());
        }
        if crl.entry_count() > MAX_ENTRIES {
            return Err(format!("the CRL has more than {MAX_ENTRIES} entries"));
        }
        let (is_expired, next_update) = (crl.is_expired(now), crl.next_update);
        let removed = self.state().insert((signer, crl.scope.clone()), DownloadedCrl { crl, last_used_at: now });
        // Freed outside the lock, for which handshakes wait.
        drop(removed);
        if is_expired { Err("the CRL has expired".to_owned()) } else { Ok(next_update) }
    }

    /// Copies what `previous` has downloaded, so that a reload loses nothing. Its configured lists are not copied.
    pub(super) fn inherit_downloads(&self, previous: &CrlStore) {
        let (downloaded, seen) = {
            let previous = previous.state();
            (previous.downloaded.clone(), previous.seen_issuers.clone())
        };
        seen.iter().for_each(|issuer| self.add_seen_issuer(issuer));
        let mut state = self.state();
        for (key, list) in downloaded {
            state.insert(key, list);
        }
    }

    /// Returns true if a CA of this name is known that may sign CRLs.
    pub(super) fn has_issuer(&self, name: &[u8]) -> bool {
        !self.state().issuers_named(name).is_empty()
    }

    /// Verifies the configured lists of the known CAs, and returns a warning for each list that fails or is dated in
    /// the future. A list of an unknown CA is not verified.
    pub(super) fn verify_configured(&self, now: u64, algorithms: &WebPkiSupportedAlgorithms) -> Vec<String> {
        let lists = self.state().configured.clone();
        let problem = |list: &ConfiguredCrl| {
            let issuers = self.state().issuers_named(&list.crl.issuer);
            let signer_count = issuers.iter().filter(|issuer| list.is_signed_by(&issuer.key, algorithms)).count();
            if signer_count == 0 && !issuers.is_empty() {
                return Some("has the name of a known CA but not its signature, and does not count for that CA");
            }
            list.crl.is_postdated(now).then_some("is dated in the future, and is ignored until then")
        };
        let numbered = lists.iter().zip(1..);
        numbered.filter_map(|(list, n)| Some(format!("CRL {n} in the file {}", problem(list)?))).collect()
    }

    /// Returns the newest list of each CA and scope. An expired one is left out unless its CA is known to be in use,
    /// because those of a retired CA stay in files and in this store.
    pub(super) fn in_use(&self, now: u64) -> Vec<Arc<Crl>> {
        let state = self.state();
        let mut lists = Vec::new();
        for ((issuer, _), DownloadedCrl { crl, last_used_at }) in &state.downloaded {
            // A list that was looked up after its expiry belongs to a CA that peers still present.
            let is_needed = state.configured_issuers.contains(issuer) || crl.is_expired(*last_used_at);
            lists.push(Candidate { signer_key: Some(issuer.key.clone()), crl: Arc::clone(crl), is_needed });
        }
        let configured = state.configured.clone();
        drop(state);
        for list in configured {
            let tried_keys = list.tried_keys.lock().unwrap_or_else(PoisonError::into_inner);
            let crl = Arc::clone(&list.crl);
            match tried_keys.iter().find(|(_, has_signed)| **has_signed) {
                Some((key, _)) => lists.push(Candidate { signer_key: Some(key.clone()), crl, is_needed: true }),
                // It may belong to an intermediate CA that no peer has presented since the last reload.
                None if tried_keys.is_empty() => lists.push(Candidate { signer_key: None, crl, is_needed: false }),
                // It has failed verification with every key that was tried.
                None => {}
            }
        }
        lists.retain(|Candidate { crl, is_needed, .. }| !crl.is_postdated(now) && (*is_needed || !crl.is_expired(now)));
        lists.sort_by(|a, b| (a.crl.recency(), a.crl.next_update).cmp(&(b.crl.recency(), b.crl.next_update)));
        // In the map, a later list replaces an earlier one of the same CA and scope.
        let newest: BTreeMap<_, _> = lists
            .iter()
            .map(|Candidate { signer_key, crl, .. }| ((signer_key, &crl.issuer, &crl.scope), crl))
            .collect();
        newest.into_values().cloned().collect()
    }

    /// Returns the configured lists that this CA has signed; none if it may not sign CRLs.
    fn configured_signed_by(&self, issuer: &Issuer, algorithms: &WebPkiSupportedAlgorithms) -> Vec<Arc<Crl>> {
        let named: Vec<_> =
            self.state().configured.iter().filter(|list| list.crl.issuer == issuer.name).cloned().collect();
        let signed = named.iter().filter(|list| issuer.signs_crls && list.is_signed_by(&issuer.key, algorithms));
        signed.map(|list| Arc::clone(&list.crl)).collect()
    }

    /// Returns, of each scope that covers the certificate, the newest lists that its issuer has signed. They may have
    /// expired, but are not postdated. Marks that issuer's downloaded lists as recently used.
    pub(super) fn covering(
        &self,
        certificate: &X509<'_>,
        issuer: &Issuer,
        now: u64,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Vec<Arc<Crl>> {
        let mut lists = self.configured_signed_by(issuer, algorithms);
        let mut state = self.state();
        let from_issuer = state.downloaded.range_mut((issuer.clone(), Scope::default())..);
        for (_, list) in from_issuer.take_while(|((signer, _), _)| signer == issuer) {
            list.last_used_at = now;
            lists.push(Arc::clone(&list.crl));
        }
        drop(state);
        lists.retain(|list| !list.is_postdated(now) && list.scope.covers(certificate));
        let is_superseded =
            |list: &Crl| lists.iter().any(|other| other.scope == list.scope && other.recency() > list.recency());
        lists.iter().filter(|list| !is_superseded(list)).cloned().collect()
    }
}

impl State {
    /// Returns the known CAs of this name that may sign CRLs.
    fn issuers_named(&self, name: &[u8]) -> BTreeSet<Issuer> {
        let signers = self.downloaded.keys().map(|(signer, _)| signer);
        let all = self.configured_issuers.iter().chain(&self.seen_issuers).chain(signers);
        all.filter(|issuer| issuer.signs_crls && issuer.name == name).cloned().collect()
    }

    /// Stores a verified list unless a newer one is there. Returns the lists that are no longer needed.
    fn insert(&mut self, key: (Issuer, Scope), list: DownloadedCrl) -> Vec<DownloadedCrl> {
        if self.downloaded.get(&key).is_some_and(|known| known.crl.recency() > list.crl.recency()) {
            return vec![list];
        }
        let mut removed = Vec::from_iter(self.downloaded.remove(&key));
        while self.downloaded.len() >= MAX_DOWNLOADED || self.entry_count() + list.crl.entry_count() > MAX_ENTRIES {
            let Some((oldest, _)) = self.downloaded.iter().min_by_key(|(_, other)| other.last_used_at) else { break };
            let oldest = oldest.clone();
            removed.extend(self.downloaded.remove(&oldest));
        }
        self.downloaded.insert(key, list);
        removed
    }

    fn entry_count(&self) -> usize {
        self.downloaded.values().map(|list| list.crl.entry_count()).sum()
    }
}

impl ConfiguredCrl {
    fn is_signed_by(&self, key: &[u8], algorithms: &WebPkiSupportedAlgorithms) -> bool {
        let mut tried_keys = self.tried_keys.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = tried_keys.get(key) {
            return *known;
        }
        if tried_keys.len() >= MAX_ISSUERS {
            // Only failed keys are forgotten, because `CrlStore::in_use` needs the one that has signed.
            tried_keys.retain(|_, has_signed| *has_signed);
        }
        let is_signer = Signed::read(&self.der).is_some_and(|signed| signed.verify(key, algorithms).is_ok());
        tried_keys.insert(key.to_vec(), is_signer);
        is_signer
    }
}

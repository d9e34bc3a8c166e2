//! Checks whether certificates are revoked: by the lists of their authorities (CRL), or by their responders
//! (`ocsp.rs`). A certificate of which neither has said anything is refused.
//!
//! A certificate names the place of its list itself. Only places in certificates that a trusted authority has signed
//! are used: nothing else can make this server connect to a place of its choice.
//!
//! Source: RFC 5280; `com.sun.security.enableCRLDP` of Java, which ZooKeeper switches on.

use super::names::{PublicKey, X509};
use super::ocsp::{Inquiry, Status};
use rustls::CertificateError;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::UnixTime;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use thiserror::Error;
use x509_parser::asn1_rs::{Any, FromDer};
use x509_parser::extensions::{DistributionPointName, GeneralName, IssuingDistributionPoint, ParsedExtension};
use x509_parser::revocation_list::CertificateRevocationList;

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
    lists: Mutex<Lists>,
    wanted: Mutex<BTreeSet<String>>,
    /// Responders are asked, if certificates name them.
    with_responders: bool,
    asked_about: Mutex<BTreeMap<Vec<u8>, AskedAbout>>,
}

/// Revocation lists by authority and coverage.
type Lists = BTreeMap<(Vec<u8>, Coverage), Arc<RevocationList>>;

/// A certificate that a responder is, or was, asked about.
#[derive(Clone)]
struct AskedAbout {
    inquiry: Inquiry,
    /// `None` until a responder has answered.
    status: Option<Status>,
    /// Time at which the certificate was last shown, in seconds since 1970.
    shown: u64,
}

impl fmt::Debug for Revocations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Revocations").field("lists", &self.lists().len()).finish_non_exhaustive()
    }
}

/// Certificates of its authority that a list covers: all, unless it names an issuing distribution point.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
struct Coverage {
    /// Only those of authorities, or only the others.
    of_authorities: Option<bool>,
    /// Only those that name one of these places, or none; empty: all.
    places: Vec<String>,
}

impl Coverage {
    fn read(point: &IssuingDistributionPoint<'_>) -> Result<Coverage, BadRevocationList> {
        if point.indirect_crl || point.only_contains_attribute_certs || point.only_some_reasons.is_some() {
            return Err(BadRevocationList::Part);
        }
        let of_authorities = match (point.only_contains_ca_certs, point.only_contains_user_certs) {
            (true, true) => return Err(BadRevocationList::Syntax),
            (false, false) => None,
            (of_authorities, _) => Some(of_authorities),
        };
        let names = match &point.distribution_point {
            Some(DistributionPointName::FullName(names)) => &names[..],
            _ => &[],
        };
        let places = names.iter().filter_map(|name| match name {
            GeneralName::URI(place) => Some((*place).to_owned()),
            _ => None,
        });
        Ok(Coverage { of_authorities, places: places.collect() })
    }

    fn includes(&self, x509: &X509<'_>) -> bool {
        let named = x509.revocation_lists();
        let is_at_place =
            self.places.is_empty() || named.is_empty() || named.iter().any(|place| self.places.contains(place));
        self.of_authorities.is_none_or(|of_authorities| of_authorities == x509.is_of_authority()) && is_at_place
    }
}

/// List of the certificates that an authority has revoked.
pub struct RevocationList {
    authority: Vec<u8>,
    coverage: Coverage,
    made: i64,
    /// Time by which the next list is published.
    until: Option<i64>,
    serials: HashSet<Vec<u8>>,
    signed: Vec<u8>,
    algorithm: Vec<u8>,
    signature: Vec<u8>,
    /// Key that has signed the list, once that was checked.
    signer: Mutex<Option<Vec<u8>>>,
}

/// Reason why a revocation list cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum BadRevocationList {
    #[error("not a valid certificate revocation list (CRL)")]
    Syntax,
    /// The list has only the changes since another one, or only some reasons, or covers several authorities.
    #[error("delta, partial and indirect CRLs are not supported")]
    Part,
}

impl RevocationList {
    /// Reads a list in DER.
    ///
    /// # Errors
    /// [`BadRevocationList`]
    pub fn read(der: &[u8]) -> Result<RevocationList, BadRevocationList> {
        let (_, list) = CertificateRevocationList::from_der(der).map_err(|_| BadRevocationList::Syntax)?;
        let mut coverage = Coverage::default();
        for extension in list.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::IssuingDistributionPoint(point) => coverage = Coverage::read(point)?,
                ParsedExtension::AuthorityKeyIdentifier(_) => {}
                _ if extension.critical => return Err(BadRevocationList::Part),
                _ => {}
            }
        }
        let (signed, algorithm) = signed(der).ok_or(BadRevocationList::Syntax)?;
        Ok(RevocationList {
            authority: list.issuer().as_raw().to_vec(),
            coverage,
            made: list.last_update().timestamp(),
            until: list.next_update().map(|until| until.timestamp()),
            serials: list.iter_revoked_certificates().map(|revoked| number(revoked.raw_serial())).collect(),
            signature: list.signature_value.data.to_vec(),
            signed: signed.to_vec(),
            algorithm: algorithm.to_vec(),
            signer: Mutex::default(),
        })
    }

    /// Returns true if the list is signed with this key. Lists may be long, so the key is remembered once it has
    /// fitted.
    fn is_signed_by(&self, key: &[u8], algorithms: &WebPkiSupportedAlgorithms) -> bool {
        let mut signer = self.signer.lock().unwrap_or_else(PoisonError::into_inner);
        if signer.as_deref() == Some(key) {
            return true;
        }
        let Some(parsed) = PublicKey::read(key) else { return false };
        let mut known = algorithms.all.iter().filter(|known| known.signature_alg_id().as_ref() == self.algorithm);
        let is_its = known.any(|known| parsed.has_signed(*known, &self.signed, &self.signature));
        if is_its {
            *signer = Some(key.to_vec());
        }
        is_its
    }
}

/// Returns the signed bytes and the signature algorithm, which the parser does not keep.
pub(super) fn signed(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (_, whole) = Any::from_der(der).ok()?;
    let (rest, _) = Any::from_der(whole.data).ok()?;
    let (_, algorithm) = Any::from_der(rest).ok()?;
    Some((&whole.data[..whole.data.len() - rest.len()], algorithm.data))
}

/// Returns a serial number without leading zeros.
fn number(bytes: &[u8]) -> Vec<u8> {
    let begin = bytes.iter().position(|byte| *byte != 0).unwrap_or(bytes.len());
    bytes[begin..].to_vec()
}

impl Revocations {
    /// Creates an empty set. `with_responders`: responders are asked about single certificates that name one (OCSP).
    pub fn new(with_responders: bool) -> Revocations {
        Revocations { with_responders, ..Revocations::default() }
    }

    fn asked_about(&self) -> MutexGuard<'_, BTreeMap<Vec<u8>, AskedAbout>> {
        self.asked_about.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the inquiries that have no answer, or one that ends in less than `soon` seconds, about certificates that
    /// were shown lately.
    pub fn inquiries(&self, now: u64, soon: u64) -> Vec<Inquiry> {
        let is_due = |one: &&AskedAbout| {
            one.status.is_none_or(|status| status.until <= now + soon) && now.saturating_sub(one.shown) < LATELY
        };
        self.asked_about().values().filter(is_due).map(|one| one.inquiry.clone()).collect()
    }

    /// Takes the answer of a responder.
    ///
    /// # Errors
    /// The reason why the answer cannot be used.
    pub fn answered(
        &self,
        inquiry: &Inquiry,
        answer: &[u8],
        now: u64,
        provider: &CryptoProvider,
    ) -> Result<(), String> {
        let status = inquiry.judge(answer, now, &provider.signature_verification_algorithms)?;
        if let Some(one) = self.asked_about().get_mut(&inquiry.name()) {
            one.status = Some(status);
        }
        Ok(())
    }

    /// Returns true if the certificate is revoked; `None` without a valid answer of its responder.
    fn status(&self, x509: &X509<'_>, authority: &[u8], now: UnixTime) -> Option<bool> {
        if !self.with_responders {
            return None;
        }
        let inquiry = Inquiry::about(x509, authority)?;
        let (name, now) = (inquiry.name(), now.as_secs());
        let mut all = self.asked_about();
        if all.len() >= MAX_ASKED_ABOUT && !all.contains_key(&name) {
            let oldest = all.iter().min_by_key(|(_, one)| one.shown).map(|(name, _)| name.clone());
            oldest.and_then(|name| all.remove(&name));
        }
        let one = all.entry(name).or_insert(AskedAbout { inquiry, status: None, shown: now });
        one.shown = now;
        one.status.filter(|status| status.until > now).map(|status| status.is_revoked)
    }

    fn lists(&self) -> MutexGuard<'_, Lists> {
        self.lists.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a list. Of lists that cover the same certificates the newest counts.
    pub fn add(&self, list: RevocationList) {
        let covered = (list.authority.clone(), list.coverage.clone());
        let mut lists = self.lists();
        if lists.get(&covered).is_none_or(|before| before.made <= list.made) {
            lists.insert(covered, Arc::new(list));
        }
    }

    /// The newest list that covers the certificate and is signed by its authority.
    fn list_for(
        &self,
        x509: &X509<'_>,
        authority: &[u8],
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Option<Arc<RevocationList>> {
        let begin = (x509.issuer().to_vec(), Coverage::default());
        let lists = self.lists();
        let of_issuer = lists.range(begin..).take_while(|((issuer, _), _)| *issuer == x509.issuer());
        let mut covering: Vec<Arc<RevocationList>> =
            of_issuer.filter(|((_, coverage), _)| coverage.includes(x509)).map(|(_, list)| Arc::clone(list)).collect();
        drop(lists);
        covering.sort_by_key(|list| core::cmp::Reverse(list.made));
        covering.into_iter().find(|list| list.is_signed_by(authority, algorithms))
    }

    /// Takes over the lists of `others` that are missing here or newer, and the answers of responders.
    pub fn take_over(&self, others: &Revocations) {
        let (others, asked_about) = (others.lists().clone(), others.asked_about().clone());
        if self.with_responders {
            self.asked_about().extend(asked_about);
        }
        let mut lists = self.lists();
        for (covered, list) in others {
            if lists.get(&covered).is_none_or(|own| own.made < list.made) {
                lists.insert(covered, list);
            }
        }
    }

    /// Returns true if there are no lists.
    pub fn is_empty(&self) -> bool {
        self.lists().is_empty()
    }

    /// Removes and returns the places of lists that are missing, or too old.
    pub fn take_wanted(&self) -> BTreeSet<String> {
        std::mem::take(&mut *self.wanted.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Notes that the revocation list for this certificate will be needed.
    pub fn want_for(&self, certificate: &[u8]) {
        if let Some(x509) = X509::read(certificate) {
            self.want(&x509);
        }
    }

    fn want(&self, x509: &X509<'_>) {
        let mut wanted = self.wanted.lock().unwrap_or_else(PoisonError::into_inner);
        let room = MAX_WANTED.saturating_sub(wanted.len());
        wanted.extend(x509.revocation_lists().into_iter().take(room));
    }

    /// Checks that the certificate is not revoked, by its responder, or by the list of the authority that has this key.
    pub(super) fn check(
        &self,
        x509: &X509<'_>,
        authority: &[u8],
        now: UnixTime,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<(), CertificateError> {
        match self.status(x509, authority, now) {
            Some(true) => return Err(CertificateError::Revoked),
            Some(false) => return Ok(()),
            // Without an answer the lists decide, as in Java.
            None => {}
        }
        let Some(list) = self.list_for(x509, authority, algorithms) else {
            self.want(x509);
            return Err(CertificateError::UnknownRevocationStatus);
        };
        // A revoked certificate stays revoked, even if the list is too old.
        if list.serials.contains(&number(x509.serial())) {
            return Err(CertificateError::Revoked);
        }
        if list.until.is_some_and(|until| u64::try_from(until).unwrap_or(0) < now.as_secs()) {
            self.want(x509);
            return Err(CertificateError::ExpiredRevocationList);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{
        BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, CrlDistributionPoint,
        CrlIssuingDistributionPoint, CrlScope, IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams,
        SerialNumber, date_time_ymd,
    };

    fn authority() -> CertifiedIssuer<'static, KeyPair> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
    }

    fn certificate(issuer: &CertifiedIssuer<'static, KeyPair>, serial: u64) -> Vec<u8> {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.serial_number = Some(SerialNumber::from(serial));
        params.crl_distribution_points =
            vec![CrlDistributionPoint { uris: vec!["http://ca.example.com/a.crl".to_owned(), "ldap://x".to_owned()] }];
        params.signed_by(&KeyPair::generate().unwrap(), issuer).unwrap().der().to_vec()
    }

    fn list(issuer: &CertifiedIssuer<'static, KeyPair>, year: i32, revoked: u64) -> RevocationList {
        list_of(issuer, year, revoked, None)
    }

    fn list_of(
        issuer: &CertifiedIssuer<'static, KeyPair>,
        year: i32,
        revoked: u64,
        point: Option<(&str, Option<CrlScope>)>,
    ) -> RevocationList {
        let revoked = RevokedCertParams {
            serial_number: SerialNumber::from(revoked),
            revocation_time: date_time_ymd(2026, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let params = CertificateRevocationListParams {
            this_update: date_time_ymd(year, 1, 1),
            next_update: date_time_ymd(year + 1, 1, 1),
            crl_number: SerialNumber::from(1_u64),
            issuing_distribution_point: point.map(|(place, scope)| CrlIssuingDistributionPoint {
                distribution_point: CrlDistributionPoint { uris: vec![place.to_owned()] },
                scope,
            }),
            revoked_certs: vec![revoked],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        RevocationList::read(params.signed_by(issuer).unwrap().der()).unwrap()
    }

    #[test]
    fn only_what_a_list_of_its_authority_leaves_out_still_counts() {
        let (issuer, other) = (authority(), authority());
        let algorithms = rustls::crypto::ring::default_provider().signature_verification_algorithms;
        let key = X509::read(issuer.der()).unwrap().public_key_info().to_vec();
        // Half a year into 2026.
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(1_782_000_000));
        let revocations = Revocations::default();
        let check = |serial| {
            let der = certificate(&issuer, serial);
            revocations.check(&X509::read(&der).unwrap(), &key, now, &algorithms)
        };
        assert_eq!(check(7), Err(CertificateError::UnknownRevocationStatus));
        assert_eq!(revocations.take_wanted(), ["http://ca.example.com/a.crl".to_owned()].into());
        revocations.add(list(&issuer, 2026, 7));
        assert_eq!((check(7), check(8)), (Err(CertificateError::Revoked), Ok(())));
        assert_eq!(revocations.take_wanted(), BTreeSet::new());
        // An older list does not replace a newer one, and a list of another authority with the same name does not
        // count.
        revocations.add(list(&issuer, 2024, 8));
        assert_eq!(check(8), Ok(()));
        revocations.add(list(&other, 2026, 9));
        assert_eq!(check(8), Err(CertificateError::UnknownRevocationStatus));

        let old = Revocations::default();
        old.add(list(&issuer, 2024, 7));
        let status = |serial| {
            let der = certificate(&issuer, serial);
            old.check(&X509::read(&der).unwrap(), &key, now, &algorithms)
        };
        assert_eq!(status(7), Err(CertificateError::Revoked));
        assert_eq!(status(8), Err(CertificateError::ExpiredRevocationList));
        assert_eq!(old.take_wanted().len(), 1);
        assert!(matches!(RevocationList::read(b"0 no list"), Err(BadRevocationList::Syntax)));
    }

    /// Some authorities name the place of a list in it, as that of step-ca does, and have a separate list for the
    /// certificates of users.
    #[test]
    fn a_list_counts_for_the_certificates_that_it_covers() {
        let issuer = authority();
        let algorithms = rustls::crypto::ring::default_provider().signature_verification_algorithms;
        let key = X509::read(issuer.der()).unwrap().public_key_info().to_vec();
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(1_782_000_000));
        let check = |point| {
            let revocations = Revocations::default();
            revocations.add(list_of(&issuer, 2026, 7, Some(point)));
            [7, 8].map(|serial| {
                let der = certificate(&issuer, serial);
                revocations.check(&X509::read(&der).unwrap(), &key, now, &algorithms)
            })
        };
        let (here, elsewhere) = ("http://ca.example.com/a.crl", "http://ca.example.com/b.crl");
        let counts = [Err(CertificateError::Revoked), Ok(())];
        let says_nothing = [const { Err(CertificateError::UnknownRevocationStatus) }; 2];
        assert_eq!(check((here, None)), counts);
        assert_eq!(check((here, Some(CrlScope::UserCertsOnly))), counts);
        assert_eq!(check((here, Some(CrlScope::CaCertsOnly))), says_nothing);
        assert_eq!(check((elsewhere, None)), says_nothing);

        let parts = Revocations::default();
        parts.add(list_of(&issuer, 2026, 7, Some((here, Some(CrlScope::UserCertsOnly)))));
        parts.add(list_of(&issuer, 2026, 9, Some((here, Some(CrlScope::CaCertsOnly)))));
        let der = certificate(&issuer, 7);
        let found = parts.check(&X509::read(&der).unwrap(), &key, now, &algorithms);
        assert_eq!(found, Err(CertificateError::Revoked), "neither takes the other's place");
    }
}

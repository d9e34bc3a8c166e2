//! Finds the certificates of a server's own chain that its peers need. A key store may have more: roots,
//! cross-certificates, and earlier certificates of a CA.
//!
//! `path.rs` cannot be used for this: it needs a time at which the whole path is valid, and the peers' trust anchors.

use super::x509::{Issuer, X509};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::CertificateDer;
use std::cmp::Reverse;
use std::collections::VecDeque;

/// Limit on the paths that are tried, for CAs that have all certified each other.
const MAX_PATHS: usize = 200;

/// The path from a server's certificate that stays valid longest. It excludes the trust anchor, whose validity is not
/// checked.
#[derive(Debug)]
pub struct OwnPath {
    /// The server's certificate comes first.
    pub certificates: Vec<CertificateDer<'static>>,
    /// `None` if the anchor is unknown, or is the server's certificate itself.
    pub(super) anchor: Option<Issuer>,
}

impl OwnPath {
    /// Returns the path for other servers, which are taken to have the same trust store. `chain` begins with the
    /// server's certificate, and must not be empty.
    pub fn for_servers(
        chain: &[CertificateDer<'_>],
        store: &[CertificateDer<'_>],
        provider: &CryptoProvider,
    ) -> OwnPath {
        if store.contains(&chain[0]) {
            return OwnPath::leaf_of(chain);
        }
        let anchors = parse(store).filter(|certificate| certificate.x509.may_be_anchor()).collect();
        let search = Search { sent: parse(chain).collect(), stored: Vec::new(), anchors };
        let path = search.run(&provider.signature_verification_algorithms).filter(|path| path.anchor.is_some());
        path.unwrap_or_else(|| OwnPath::for_clients(chain, store, provider))
    }

    /// Returns the path for clients. They may trust only a root, and OpenSSL checks an intermediate CA even if it is
    /// trusted. `chain` must not be empty.
    pub fn for_clients(
        chain: &[CertificateDer<'_>],
        store: &[CertificateDer<'_>],
        provider: &CryptoProvider,
    ) -> OwnPath {
        let anchors =
            parse(chain).chain(parse(store)).filter(|certificate| certificate.x509.is_self_issued()).collect();
        let search = Search { sent: parse(chain).collect(), stored: parse(store).collect(), anchors };
        search.run(&provider.signature_verification_algorithms).unwrap_or_else(|| OwnPath::leaf_of(chain))
    }

    fn leaf_of(chain: &[CertificateDer<'_>]) -> OwnPath {
        OwnPath { certificates: vec![chain[0].clone().into_owned()], anchor: None }
    }
}

struct Certificate<'a> {
    der: &'a [u8],
    x509: X509<'a>,
}

/// Parses certificates. A malformed one is skipped, because it cannot be part of a path.
fn parse<'a>(certificates: &'a [CertificateDer<'_>]) -> impl Iterator<Item = Certificate<'a>> {
    certificates.iter().filter_map(|der| Some(Certificate { der, x509: X509::read(der)? }))
}

struct Search<'a> {
    /// The server's chain, beginning with its own certificate.
    sent: Vec<Certificate<'a>>,
    /// Issuers that a peer must have itself if the server does not send one.
    stored: Vec<Certificate<'a>>,
    anchors: Vec<Certificate<'a>>,
}

impl Search<'_> {
    /// Searches breadth-first. Prefers a path that reaches an anchor, then the latest expiry, then the shortest path.
    fn run(&self, algorithms: &WebPkiSupportedAlgorithms) -> Option<OwnPath> {
        let mut partial = VecDeque::from([vec![self.sent.first()?]]);
        // Paths that have reached an anchor, or a certificate without a further issuer.
        let mut finished = Vec::new();
        for _ in 0..MAX_PATHS {
            let Some(path) = partial.pop_front() else { break };
            let topmost = &path[path.len() - 1].x509;
            let is_issuer = |ca: &&Certificate<'_>| {
                ca.x509.subject() == topmost.issuer()
                    && topmost.signed.verify(ca.x509.public_key_info(), algorithms).is_ok()
            };
            let is_new = |ca: &&Certificate<'_>| path.iter().all(|certificate| certificate.der != ca.der);
            let mut issuers: Vec<_> = self.sent.iter().filter(is_new).filter(is_issuer).collect();
            if issuers.is_empty() {
                issuers.extend(self.stored.iter().filter(is_new).filter(is_issuer));
            }
            match self.anchors.iter().find(is_issuer) {
                None if !issuers.is_empty() => {
                    partial.extend(issuers.into_iter().map(|ca| [&path[..], &[ca]].concat()))
                }
                anchor => finished.push((path, anchor)),
            }
        }
        let (path, anchor) = finished.into_iter().max_by_key(|(path, anchor)| {
            let expiry = path.iter().map(|certificate| certificate.x509.fields.validity().not_after.timestamp()).min();
            (anchor.is_some(), expiry, Reverse(path.len()))
        })?;
        let certificates = path.iter().map(|certificate| certificate.der.to_vec().into()).collect();
        Some(OwnPath { certificates, anchor: anchor.map(|anchor| anchor.x509.to_issuer()) })
    }
}

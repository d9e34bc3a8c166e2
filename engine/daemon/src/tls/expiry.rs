//! The expiry of the certificates and CRLs that connections need, and when it calls for a warning.

use super::loading::OwnPaths;
use super::self_check::Role;
use ringkeeper_config::{PeerKind, Store, Tls};
use ringkeeper_core::ids::WallMs;
use ringkeeper_core::text::escape_controls;
use ringkeeper_credentials::certificate::{certificate_info, java_name};
use ringkeeper_host::date;
use ringkeeper_net::{CrlValidity, OwnPath, Revocations, crypto_provider};
use std::collections::{BTreeMap, BTreeSet};
use x509_parser::asn1_rs::FromDer;
use x509_parser::x509::X509Name;

const DAY_MS: i64 = 86_400_000;
const WARNING_DAYS: i64 = 14;
/// A CRL's warning period is its validity divided by this, up to `WARNING_DAYS`. It is short because some CAs publish
/// the next CRL late, such as 12 hours before a weekly one expires.
const CRL_WARNING_DIVISOR: i64 = 20;

/// The expiry of one certificate or CRL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expiry {
    pub(super) kind: Kind,
    /// Subject of the certificate, or issuer of the CRL.
    name: String,
    peer_kind: PeerKind,
    /// `Client` only on the path of a separate client certificate.
    role: Role,
    /// The setting with its source, for the log.
    setting: String,
    warn_from: WallMs,
    pub(super) expires_at: WallMs,
    /// After the expiry, a restarted server cannot rejoin its ensemble.
    pub(super) blocks_rejoin: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Leaf,
    Intermediate,
    Crl,
}

impl Expiry {
    /// Returns the expiry of each certificate on the paths, and of each CRL in use. [`Expiries`] removes duplicates.
    pub(super) fn all(tls: &Tls, paths: &OwnPaths, revocations: Option<&Revocations>, now: WallMs) -> Vec<Expiry> {
        let mut all = Expiry::on_path(tls, Role::Server, &tls.key_store, &paths.server, revocations, now);
        if let (Some(store), Some(path)) = (&tls.client_key_store, &paths.client) {
            all.extend(Expiry::on_path(tls, Role::Client, store, path, revocations, now));
        }
        all
    }

    fn on_path(
        tls: &Tls,
        role: Role,
        store: &Store,
        path: &OwnPath,
        revocations: Option<&Revocations>,
        now: WallMs,
    ) -> Vec<Expiry> {
        let (peer_kind, is_for_servers) = (tls.peer_kind, tls.peer_kind == PeerKind::Servers);
        let certificates =
            path.certificates.iter().filter_map(|der| certificate_info(der)).enumerate().map(|(index, info)| Expiry {
                kind: if index == 0 { Kind::Leaf } else { Kind::Intermediate },
                name: info.subject,
                peer_kind,
                role,
                setting: store.setting.clone(),
                warn_from: WallMs(info.not_after.0 - WARNING_DAYS * DAY_MS),
                expires_at: info.not_after,
                blocks_rejoin: is_for_servers,
            });
        let Some((revocations, config)) = revocations.zip(tls.revocation.as_ref()) else {
            return certificates.collect();
        };
        let lists = revocations.validities(path, u64::try_from(now.0 / 1000).unwrap_or(0), &crypto_provider());
        let lists = lists.into_iter().map(|CrlValidity { issuer, this_update, next_update, is_on_path }| {
            let [issued_at, expires_at] = [this_update, next_update].map(|seconds| seconds.cast_signed() * 1000);
            Expiry {
                kind: Kind::Crl,
                // The name is only for messages, so it stays empty if it cannot be parsed.
                name: X509Name::from_der(&issuer).map(|(_, name)| java_name(&name)).unwrap_or_default(),
                peer_kind,
                role,
                setting: if config.file.is_some() { config.setting.clone() } else { "CRL download".to_owned() },
                warn_from: WallMs(
                    expires_at - ((expires_at - issued_at) / CRL_WARNING_DIVISOR).clamp(0, WARNING_DAYS * DAY_MS),
                ),
                expires_at: WallMs(expires_at),
                blocks_rejoin: is_for_servers && is_on_path,
            }
        });
        certificates.chain(lists).collect()
    }

    /// Returns true from the start of the warning period on.
    pub fn is_due(&self, now: WallMs) -> bool {
        now.0 >= self.warn_from.0
    }

    pub fn has_expired(&self, now: WallMs) -> bool {
        now.0 >= self.expires_at.0
    }

    /// Describes it in one line. It has no file names, because `srvr` needs no authentication.
    fn describe(&self, now: WallMs) -> String {
        let (name, peers) = (escape_controls(&self.name), self.peer_kind.name());
        let kind_name = match self.kind {
            Kind::Leaf if self.role == Role::Client => "client certificate",
            Kind::Leaf => "certificate",
            Kind::Intermediate => "intermediate CA certificate",
            Kind::Crl => "CRL",
        };
        let advice = match (self.kind, self.has_expired(now)) {
            _ if !self.is_due(now) => String::new(),
            (Kind::Crl, true) => ": this server will reject the certificates that depend on it".to_owned(),
            (_, true) if self.role == Role::Client => ": servers will reject it".to_owned(),
            (_, true) => format!(": {peers} will reject it"),
            (_, false) => ": renew it".to_owned(),
        };
        let verb = if self.has_expired(now) { "expired" } else { "expires" };
        format!("the {kind_name} ({name}) for TLS with {peers} {verb} on {} UTC{advice}", date::minute(self.expires_at))
    }

    /// Describes it for the log and for checks of the configuration.
    pub fn message(&self, now: WallMs) -> String {
        format!("{}: {}", self.setting, self.describe(now))
    }
}

/// All of a server's expiries, the earliest first.
#[derive(Debug, Default)]
pub struct Expiries(Vec<Expiry>);

impl Expiries {
    pub fn new(mut all: Vec<Expiry>) -> Expiries {
        all.sort_by_key(|expiry| (expiry.expires_at.0, !expiry.blocks_rejoin));
        // Ports often share their files.
        let mut seen = BTreeSet::new();
        all.retain(|expiry| {
            // The certificates for the two roles may be issued together, with one subject.
            let is_client_leaf = expiry.kind == Kind::Leaf && expiry.role == Role::Client;
            seen.insert((expiry.kind, is_client_leaf, expiry.name.clone(), expiry.expires_at.0))
        });
        Expiries(all)
    }

    pub fn first(&self) -> Option<&Expiry> {
        self.0.first()
    }

    pub fn due(&self, now: WallMs) -> impl Iterator<Item = &Expiry> {
        self.0.iter().filter(move |expiry| expiry.is_due(now))
    }

    /// Returns the earliest expiry of a certificate.
    pub(crate) fn first_certificate_expiry(&self) -> Option<WallMs> {
        self.0.iter().find(|expiry| expiry.kind != Kind::Crl).map(|expiry| expiry.expires_at)
    }

    /// Returns the earliest expiry of a CRL.
    pub(crate) fn first_crl_expiry(&self) -> Option<WallMs> {
        self.0.iter().find(|expiry| expiry.kind == Kind::Crl).map(|expiry| expiry.expires_at)
    }

    /// Returns true if a CRL has expired or is in its warning period.
    pub(crate) fn is_crl_overdue(&self, now: WallMs) -> bool {
        self.due(now).any(|expiry| expiry.kind == Kind::Crl)
    }

    /// Returns the reason why this server could not rejoin after a restart.
    pub(crate) fn rejoin_warning(&self, now: WallMs) -> Option<String> {
        let expired = self.0.iter().find(|expiry| expiry.blocks_rejoin && expiry.has_expired(now))?;
        Some(format!("{}; renew it and reload, because a restarted server could not rejoin", expired.describe(now)))
    }

    /// Describes what has expired or will soon, except for expiries that already prevent a rejoin.
    pub(crate) fn notes(&self, now: WallMs) -> Vec<String> {
        let others = self.due(now).filter(|expiry| !(expiry.blocks_rejoin && expiry.has_expired(now)));
        others.map(|expiry| expiry.describe(now)).collect()
    }
}

/// The time at which each warning was last logged.
#[derive(Default)]
pub(super) struct Reminders(BTreeMap<String, WallMs>);

impl Reminders {
    /// Returns the warnings to log now: each once a day, and at its expiry, which changes its text.
    pub(super) fn take_due(&mut self, expiries: &Expiries, now: WallMs) -> Vec<String> {
        self.0.retain(|_, logged| (now.0 - logged.0).abs() < DAY_MS);
        let messages = expiries.due(now).map(|expiry| expiry.message(now));
        let new: Vec<String> = messages.filter(|message| !self.0.contains_key(message)).collect();
        self.0.extend(new.iter().map(|message| (message.clone(), now)));
        new
    }
}

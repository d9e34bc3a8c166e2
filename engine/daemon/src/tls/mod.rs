//! TLS for clients, peers and the HTTP ports. [`TlsReloader`] holds the active settings of each, and replaces them when
//! their files or the configuration change. Unusable files are never applied.

mod expiry;
mod identity;
mod loading;
mod revocation;
mod self_check;
#[cfg(test)]
mod tests;

pub(crate) use expiry::WARNING_DAYS;
pub use expiry::{Expiries, Expiry};
pub(crate) use identity::CertificateNames;
pub use loading::{Loaded, load};

use expiry::{Kind, Reminders};
use loading::{FOREVER, ServedCertificate};
use revocation::RevocationFetcher;
use ringkeeper_config::key_type::Group;
use ringkeeper_config::{Config, Password, Tls, UnusablePath};
use ringkeeper_core::ids::WallMs;
use ringkeeper_host::clock;
use ringkeeper_net::{OwnPath, Revocations, TlsEndpoint};
use std::fs;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

/// Interval between checks of the files.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// All TLS of a server. The operator's thread owns it.
pub struct TlsReloader {
    clients: Option<ReloadableTls>,
    peers: Option<ReloadableTls>,
    admin: Option<ReloadableTls>,
    metrics: Option<ReloadableTls>,
    /// False while this server connects to the others in plaintext, as in the first step of a migration.
    dials_with_tls: bool,
    reminders: Reminders,
}

impl TlsReloader {
    /// Loads the TLS files of all configured ports.
    pub fn begin(config: &Config) -> Result<TlsReloader, UnusablePath> {
        let begin = |tls: Option<&Tls>| tls.cloned().map(ReloadableTls::begin).transpose();
        let (clients, peers) = (begin(config.tls.as_ref())?, begin(config.peer_tls())?);
        let metrics = begin(config.admin.secure_metrics.as_ref().map(|(_, tls)| tls))?;
        let admin = begin(config.admin.tls.as_ref())?;
        let dials_with_tls = config.ensemble.as_ref().and_then(|it| it.tls.as_ref()).is_some_and(|tls| tls.dial);
        Ok(TlsReloader { clients, peers, admin, metrics, dials_with_tls, reminders: Reminders::default() })
    }

    pub(crate) fn for_clients(&self) -> Option<TlsEndpoint> {
        self.clients.as_ref().map(|active| active.endpoint.clone())
    }

    pub fn for_peers(&self) -> Option<TlsEndpoint> {
        self.peers.as_ref().map(|active| active.endpoint.clone())
    }

    pub(crate) fn for_admin(&self) -> Option<TlsEndpoint> {
        self.admin.as_ref().map(|active| active.endpoint.clone())
    }

    pub(crate) fn for_metrics(&self) -> Option<TlsEndpoint> {
        self.metrics.as_ref().map(|active| active.endpoint.clone())
    }

    /// Returns the expiries of the active certificates and CRLs, and logs the warnings that are due.
    pub(crate) fn check_expiries(&mut self, now: WallMs) -> Expiries {
        let active = [&self.clients, &self.peers, &self.admin, &self.metrics].into_iter().flatten();
        let mut all: Vec<Expiry> = active.flat_map(|active| active.expiries(now)).collect();
        all.iter_mut().for_each(|expiry| expiry.blocks_rejoin &= self.dials_with_tls);
        let expiries = Expiries::new(all);
        self.reminders.take_due(&expiries, now).iter().for_each(|warning| warn!("{warning}"));
        expiries
    }

    /// Returns true if the other servers would reject a new link with the reloaded certificate.
    pub(crate) fn is_rejected_by_peers(&self, now: WallMs) -> bool {
        let until = self.peers.as_ref().and_then(|active| active.rejected_until);
        self.dials_with_tls && until.is_some_and(|until| now < until)
    }

    /// Returns the groups of TLS settings that need a restart: TLS that runs and is no longer configured, or that is
    /// configured and does not run. A running server opens and closes no ports.
    pub(crate) fn waiting_for_restart(&self, config: &Config) -> Vec<Group> {
        let clients = (self.clients.is_some() != config.tls.is_some()).then_some(Group::Tls);
        let peers = self.peers.is_some() != config.peer_tls().is_some();
        // The admin server's TLS uses the same files.
        let admin = self.admin.is_some() != config.admin.tls.is_some();
        clients.into_iter().chain((peers || admin).then_some(Group::PeerTls)).collect()
    }

    /// Reads all files again, with this configuration.
    ///
    /// # Errors
    /// [`UnusablePath`]; then nothing has changed.
    pub(crate) fn renew(&mut self, config: &Config) -> Result<(), UnusablePath> {
        let pairs = [
            (&mut self.clients, config.tls.as_ref()),
            (&mut self.peers, config.peer_tls()),
            (&mut self.admin, config.admin.tls.as_ref()),
            (&mut self.metrics, config.admin.secure_metrics.as_ref().map(|(_, tls)| tls)),
        ];
        let pairs = pairs.into_iter().filter_map(|(active, tls)| active.as_mut().zip(tls));
        // Read all files before any of them is applied.
        let read: Vec<_> =
            pairs.map(|(active, tls)| Ok((active, tls, StampedFiles::of(tls)?))).collect::<Result<_, _>>()?;
        read.into_iter().for_each(|(active, tls, read)| active.renew(tls, read));
        // The log of a reload should show what it has not renewed.
        self.reminders = Reminders::default();
        Ok(())
    }

    /// Reloads files that have changed. To be called often.
    pub(crate) fn poll(&mut self, at: Instant) {
        let all = [&mut self.clients, &mut self.peers, &mut self.admin, &mut self.metrics].into_iter().flatten();
        all.for_each(|active| active.poll(at));
    }
}

/// Content of the files, and the stamps that reveal a change.
struct StampedFiles {
    loaded: Loaded,
    stamps: Vec<Stamp>,
}

impl StampedFiles {
    fn of(tls: &Tls) -> Result<StampedFiles, UnusablePath> {
        // The stamps come first, so that a change while the files are read is noticed.
        let stamps = stamps(tls);
        Ok(StampedFiles { loaded: load(tls, clock::wall())?, stamps })
    }
}

/// TLS with one kind of party: clients, servers, or users of the admin server or of metrics.
struct ReloadableTls {
    config: Tls,
    endpoint: TlsEndpoint,
    served: ServedCertificate,
    path: OwnPath,
    revocations: Option<Arc<Revocations>>,
    fetcher: RevocationFetcher,
    /// Time until which peers are expected to reject the certificate. `None` disables this prediction, because the
    /// check already failed at startup: if the server works anyway, its peers have other trust stores.
    rejected_until: Option<WallMs>,
    polled_at: Option<Instant>,
    /// Stamps of the files when they were last read, and at the last check.
    loaded_stamps: Vec<Stamp>,
    polled_stamps: Vec<Stamp>,
}

/// Length and modification time of a file, which reveal a change; `None` if the file is missing.
type Stamp = Option<(u64, SystemTime)>;

impl ReloadableTls {
    fn begin(config: Tls) -> Result<ReloadableTls, UnusablePath> {
        let StampedFiles { loaded, stamps } = StampedFiles::of(&config)?;
        log_findings(&loaded);
        let Loaded { tls_config, served, path, revocations, rejected_until, .. } = loaded;
        info!("TLS: {served}");
        let endpoint = TlsEndpoint::new(tls_config);
        let fetcher = RevocationFetcher::default();
        Ok(ReloadableTls {
            endpoint,
            config,
            served,
            path,
            revocations,
            fetcher,
            rejected_until: Some(rejected_until).filter(|until| *until != FOREVER),
            polled_at: None,
            polled_stamps: stamps.clone(),
            loaded_stamps: stamps,
        })
    }

    fn expiries(&self, now: WallMs) -> Vec<Expiry> {
        Expiry::all(&self.config, &self.path, self.revocations.as_deref(), now)
    }

    /// Applies the loaded files with these settings. Existing connections stay open.
    fn renew(&mut self, config: &Tls, StampedFiles { loaded, stamps }: StampedFiles) {
        log_findings(&loaded);
        let Loaded { tls_config, served, path, revocations, rejected_until, .. } = loaded;
        if let (Some(new), Some(before)) = (&revocations, &self.revocations) {
            new.take_over(before);
        }
        self.revocations = revocations;
        self.loaded_stamps = stamps.clone();
        self.polled_stamps = stamps;
        self.endpoint.replace(tls_config);
        match served == self.served {
            true => info!("TLS: read again, certificate unchanged: {served}"),
            false => info!("TLS: reloaded; new connections get the {served}; previously: {}", self.served),
        }
        self.served = served;
        self.path = path;
        self.rejected_until = self.rejected_until.and(Some(rejected_until));
        self.config = config.clone();
    }

    /// Reloads changed files if the configuration allows it. They must have been stable since the last check, because a
    /// renewal may write several files one after the other. Must be called regularly.
    fn poll(&mut self, at: Instant) {
        if let Some(revocations) = &self.revocations {
            self.fetcher.poll(revocations, at);
        }
        if !self.config.follow_files || self.polled_at.is_some_and(|polled_at| at - polled_at < POLL_INTERVAL) {
            return;
        }
        self.polled_at = Some(at);
        let stamps = stamps(&self.config);
        let is_stable = stamps == self.polled_stamps;
        self.polled_stamps.clone_from(&stamps);
        if is_stable && stamps != self.loaded_stamps {
            info!("TLS files have changed; reloading");
            let config = self.config.clone();
            match StampedFiles::of(&config) {
                Ok(read) => self.renew(&config, read),
                Err(unusable) => {
                    // They are read again once they change again.
                    self.loaded_stamps.clone_from(&stamps);
                    error!("{unusable}");
                    error!(
                        "TLS reload failed; still using the {}; fix the files, or send SIGHUP to retry",
                        self.served
                    );
                }
            }
        }
    }
}

fn stamps(config: &Tls) -> Vec<Stamp> {
    let stores = [Some(&config.key_store), config.trust_store.as_ref()].into_iter().flatten();
    let files = stores.flat_map(|store| {
        let password = if let Password::In(path) = &store.password { Some(path) } else { None };
        [Some(&store.path), store.key_path.as_ref(), password].into_iter().flatten()
    });
    let lists = config.revocation.as_ref().and_then(|revocation| revocation.file.as_ref());
    files.chain(lists).map(|path| fs::metadata(path).and_then(|file| Ok((file.len(), file.modified()?))).ok()).collect()
}

fn log_findings(loaded: &Loaded) {
    loaded.warnings.iter().chain(&loaded.rejections).for_each(|warning| warn!("{warning}"));
    // The expiry of the server's own certificate is logged elsewhere, and so is any expiry that is near.
    let first = loaded.expiries.iter().min_by_key(|expiry| expiry.expires_at.0);
    let now = clock::wall();
    if let Some(first) = first.filter(|first| first.kind != Kind::Leaf && !first.is_due(now)) {
        info!("{}", first.message(now));
    }
}

//! The active TLS settings of one port, which are replaced when their files change.

use super::expiry::{Expiry, Kind};
use super::loading::{Acceptance, Loaded, OwnPaths, ServedCertificate, load};
use super::revocation::RevocationFetcher;
use ringkeeper_config::{Password, Tls, UnusablePath};
use ringkeeper_core::ids::WallMs;
use ringkeeper_host::clock;
use ringkeeper_net::{Revocations, TlsEndpoint};
use std::fs;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

/// Interval between checks of the files.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Content of the files, and the stamps that reveal a change.
pub(super) struct StampedFiles {
    loaded: Loaded,
    stamps: Vec<Stamp>,
}

impl StampedFiles {
    pub(super) fn read(tls: &Tls) -> Result<StampedFiles, UnusablePath> {
        // The stamps come first, so that a change while the files are read is noticed.
        let stamps = read_stamps(tls);
        Ok(StampedFiles { loaded: load(tls, clock::wall())?, stamps })
    }
}

/// TLS with one kind of party: clients, servers, or users of the admin server or of metrics.
pub(super) struct ReloadableTls {
    config: Tls,
    pub(super) endpoint: TlsEndpoint,
    served: ServedCertificate,
    paths: OwnPaths,
    revocations: Option<Arc<Revocations>>,
    fetcher: RevocationFetcher,
    acceptance: Acceptance,
    /// False if the self-check already failed at startup. If the server works anyway, its peers have other trust
    /// stores, so `acceptance` says nothing about them, even after a reload.
    is_self_check_reliable: bool,
    polled_at: Option<Instant>,
    /// Stamps of the files when they were last read, and at the last check.
    loaded_stamps: Vec<Stamp>,
    polled_stamps: Vec<Stamp>,
}

/// Length and modification time of a file, which reveal a change; `None` if they cannot be read. Loading the
/// file reports the cause.
type Stamp = Option<(u64, SystemTime)>;

impl ReloadableTls {
    pub(super) fn load(config: Tls) -> Result<ReloadableTls, UnusablePath> {
        let StampedFiles { loaded, stamps } = StampedFiles::read(&config)?;
        log_findings(&loaded);
        let Loaded { tls_config, served, paths, revocations, acceptance, .. } = loaded;
        tracing::info!("TLS: {served}");
        let endpoint = TlsEndpoint::new(tls_config);
        let fetcher = RevocationFetcher::default();
        Ok(ReloadableTls {
            endpoint,
            config,
            served,
            paths,
            revocations,
            fetcher,
            acceptance,
            is_self_check_reliable: acceptance != Acceptance::Never,
            polled_at: None,
            polled_stamps: stamps.clone(),
            loaded_stamps: stamps,
        })
    }

    /// Returns true if peers are expected to reject the certificate, for a reason other than expiry.
    pub(super) fn expects_rejection(&self, now: WallMs) -> bool {
        let is_rejected = match self.acceptance {
            Acceptance::From(valid_from) => now < valid_from,
            Acceptance::Never => true,
        };
        self.is_self_check_reliable && is_rejected
    }

    pub(super) fn expiries(&self, now: WallMs) -> Vec<Expiry> {
        Expiry::all(&self.config, &self.paths, self.revocations.as_deref(), now)
    }

    /// Applies the loaded files with these settings. Existing connections stay open.
    pub(super) fn apply(&mut self, config: &Tls, StampedFiles { loaded, stamps }: StampedFiles) {
        log_findings(&loaded);
        let Loaded { tls_config, served, paths, revocations, acceptance, .. } = loaded;
        if let (Some(new), Some(before)) = (&revocations, &self.revocations) {
            new.inherit_downloads(before);
        }
        self.revocations = revocations;
        self.loaded_stamps = stamps.clone();
        self.polled_stamps = stamps;
        self.endpoint.replace(tls_config);
        if served == self.served {
            tracing::info!("TLS: read again, certificate unchanged: {served}");
        } else {
            let before = &self.served;
            tracing::info!("TLS: reloaded; new connections get the {served}; previously: {before}");
        }
        self.served = served;
        self.paths = paths;
        self.acceptance = acceptance;
        self.config = config.clone();
    }

    /// Fetches revocation data that is due, and reloads changed files if the configuration allows it. They must have
    /// been stable since the last check, because a renewal may write several files one after the other.
    pub(super) fn poll(&mut self, now: Instant) {
        if let Some(revocations) = &self.revocations {
            self.fetcher.poll(revocations, now);
        }
        if !self.config.follow_files || self.polled_at.is_some_and(|polled_at| now - polled_at < POLL_INTERVAL) {
            return;
        }
        self.polled_at = Some(now);
        let stamps = read_stamps(&self.config);
        let is_stable = stamps == self.polled_stamps;
        self.polled_stamps.clone_from(&stamps);
        if is_stable && stamps != self.loaded_stamps {
            tracing::info!("TLS files have changed; reloading");
            let config = self.config.clone();
            match StampedFiles::read(&config) {
                Ok(files) => self.apply(&config, files),
                Err(unusable) => {
                    // They are read again once they change again.
                    self.loaded_stamps.clone_from(&stamps);
                    tracing::error!("{unusable}");
                    tracing::error!(
                        "TLS reload failed; still using the {}; fix the files, or send SIGHUP to retry",
                        self.served
                    );
                }
            }
        }
    }
}

fn read_stamps(config: &Tls) -> Vec<Stamp> {
    let optional = [&config.trust_store, &config.client_key_store, &config.server_trust_store];
    let stores = optional.into_iter().flatten().chain([&config.key_store]);
    let files = stores.flat_map(|store| {
        let password = if let Password::File(path) = &store.password { Some(path) } else { None };
        [Some(&store.path), store.key_path.as_ref(), password].into_iter().flatten()
    });
    let crl_file = config.revocation.as_ref().and_then(|revocation| revocation.file.as_ref());
    files
        .chain(crl_file)
        .map(|path| fs::metadata(path).and_then(|file| Ok((file.len(), file.modified()?))).ok())
        .collect()
}

fn log_findings(loaded: &Loaded) {
    loaded.warnings.iter().chain(&loaded.rejections).for_each(|warning| tracing::warn!("{warning}"));
    // The expiry of the server's own certificate is logged elsewhere, and so is any expiry that is near.
    let first = loaded.expiries.iter().min_by_key(|expiry| expiry.expires_at.0);
    let now = clock::wall();
    if let Some(first) = first.filter(|first| first.kind != Kind::Leaf && !first.is_due(now)) {
        tracing::info!("{}", first.message(now));
    }
}

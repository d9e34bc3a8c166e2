//! TLS for clients, peers and the HTTP ports. [`TlsReloader`] holds the active settings of each, and replaces them when
//! their files or the configuration change. Unusable files are never applied.

mod crl_file;
mod expiry;
mod fetch_schedule;
mod identity;
mod loading;
mod protocols;
mod reloadable;
mod revocation;
mod self_check;
#[cfg(test)]
mod tests;

pub use expiry::{Expiries, Expiry};
pub(crate) use identity::CertificateNames;
pub use loading::{Loaded, load};

use expiry::Reminders;
use reloadable::{ReloadableTls, StampedFiles};
use ringkeeper_config::key_type::Group;
use ringkeeper_config::{Config, Tls, UnusablePath};
use ringkeeper_core::ids::WallMs;
use ringkeeper_net::TlsEndpoint;
use std::time::Instant;
use tracing::warn;

/// The TLS state of all ports. The thread that handles reloads owns it.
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
    pub fn load(config: &Config) -> Result<TlsReloader, UnusablePath> {
        let load_port = |tls: Option<&Tls>| tls.cloned().map(ReloadableTls::load).transpose();
        let (clients, peers) = (load_port(config.tls.as_ref())?, load_port(config.peer_tls())?);
        let metrics = load_port(config.admin.secure_metrics.as_ref().map(|(_, tls)| tls))?;
        let admin = load_port(config.admin.tls.as_ref())?;
        let dials_with_tls =
            config.ensemble.as_ref().and_then(|ensemble| ensemble.tls.as_ref()).is_some_and(|tls| tls.dial);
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
    pub(crate) fn collect_and_log_expiries(&mut self, now: WallMs) -> Expiries {
        let active = [&self.clients, &self.peers, &self.admin, &self.metrics].into_iter().flatten();
        let mut all: Vec<Expiry> = active.flat_map(|active| active.expiries(now)).collect();
        all.iter_mut().for_each(|expiry| expiry.blocks_rejoin &= self.dials_with_tls);
        let expiries = Expiries::new(all);
        self.reminders.take_due(&expiries, now).iter().for_each(|warning| warn!("{warning}"));
        expiries
    }

    /// Returns true if the other servers are expected to reject a new link with the active certificate, for a reason
    /// other than expiry. Always false if the self-check already failed at startup, or if outgoing links use no TLS.
    pub(crate) fn is_rejected_by_peers(&self, now: WallMs) -> bool {
        self.dials_with_tls && self.peers.as_ref().is_some_and(|active| active.expects_rejection(now))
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

    /// Reads the files of each port that uses TLS both now and in this configuration, and applies them.
    ///
    /// # Errors
    /// Fails if a file is unusable. All ports then keep their previous settings.
    pub(crate) fn reload(&mut self, config: &Config) -> Result<(), UnusablePath> {
        let pairs = [
            (&mut self.clients, config.tls.as_ref()),
            (&mut self.peers, config.peer_tls()),
            (&mut self.admin, config.admin.tls.as_ref()),
            (&mut self.metrics, config.admin.secure_metrics.as_ref().map(|(_, tls)| tls)),
        ];
        let pairs = pairs.into_iter().filter_map(|(active, tls)| active.as_mut().zip(tls));
        // Read all files before any of them is applied.
        let updates: Vec<_> =
            pairs.map(|(active, tls)| Ok((active, tls, StampedFiles::read(tls)?))).collect::<Result<_, _>>()?;
        updates.into_iter().for_each(|(active, tls, files)| active.apply(tls, files));
        // Repeat the expiry warnings, so that the operator sees which certificates still need renewal.
        self.reminders = Reminders::default();
        Ok(())
    }

    /// Reloads changed files where that is enabled, and starts to fetch revocation data that is due. Must be called
    /// regularly.
    pub(crate) fn poll(&mut self, now: Instant) {
        let all = [&mut self.clients, &mut self.peers, &mut self.admin, &mut self.metrics].into_iter().flatten();
        all.for_each(|active| active.poll(now));
    }
}

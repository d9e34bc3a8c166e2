//! The state that all executors of a server share.

use super::client_port::ClientPort;
use super::hooks::{ExternalSource, Monitoring, PeerReports, PortSharing};
use super::start_progress::StartProgress;
use crate::audit::AuditLog;
use crate::read_policy::ReadPolicy;
use crate::reload::Live;
use crate::tls::CertificateNames;
use parking_lot::Mutex;
use ringkeeper_config::{Data, Ensemble};
use ringkeeper_event_loop::ReplicaIo;
use ringkeeper_monitoring::AdminMetrics;
use ringkeeper_monitoring::four_letter::Environment;
use ringkeeper_monitoring::metrics::QuantileWindow;
use ringkeeper_net::TlsEndpoint;
use std::sync::Arc;

/// Settings, services and features that all executors of a server share.
#[derive(Debug)]
pub(crate) struct ServerContext {
    /// Settings and measurements that change while the server runs.
    pub(crate) live: Arc<Live>,
    pub(crate) environment: Environment,
    /// The data directories.
    pub(crate) data: Data,
    pub(crate) quantile_window: Mutex<QuantileWindow>,
    /// Port for clients without TLS.
    pub(crate) client_port: Arc<ClientPort>,
    /// Port for clients with TLS.
    pub(crate) secure_client_port: Option<u16>,
    /// Endpoint of the TLS connections.
    pub(crate) tls: Option<TlsEndpoint>,
    /// Maps a client's certificate to identities.
    pub(crate) certificate_names: CertificateNames,
    /// The ensemble as configured; `None` for a standalone server.
    pub(crate) ensemble: Option<Arc<Ensemble>>,
    /// Audit log of clients' changes; `None` if there is none.
    pub(crate) audit: Option<Arc<AuditLog>>,
    /// Set if this server takes over a ZooKeeper ensemble.
    pub(crate) takeover: Option<Arc<dyn ExternalSource>>,
    pub(crate) shared_ports: Arc<dyn PortSharing>,
    pub(crate) progress: Arc<StartProgress>,
    pub(crate) read_policy: ReadPolicy,
    /// Reports of this server and of the others.
    pub(crate) reports: Arc<dyn PeerReports>,
    pub(crate) monitoring: Box<dyn Monitoring>,
}

impl ServerContext {
    /// Resets the server-wide counters. Each frontend's counters are reset by its executor.
    pub(crate) fn reset_stats(&self, replica: &mut ReplicaIo) {
        replica.reset_stats();
        *self.quantile_window.lock() = QuantileWindow::default();
        self.live.update_admin_metrics(|stats| *stats = AdminMetrics::default());
    }
}

//! Starts a server from its configuration, and runs it.

mod checks;
mod components;
mod defects;
mod http;
mod links;
mod listeners;
mod replica;
mod resources;

pub use checks::{check_addresses, check_runtime};

use crate::admin::{AdminContext, PortTls};
use crate::audit::AuditLog;
use crate::error::ServerFailed;
use crate::executor::{self, ClientPort, Executors, Plan, ServerContext};
use crate::monitoring::Monitor;
use crate::read_policy::ReadPolicy;
use crate::reload::{Current, Live, Operator, Reload, connection_limits};
use crate::reports::Reports;
use crate::sasl::{self, SaslPeerAuthenticator, SaslReloader};
use crate::storage::StorageSettings;
use crate::takeover::Takeover;
use crate::takeover::ports::SharedPorts;
use crate::takeover::record::Record;
use crate::tls::{CertificateNames, TlsReloader};
use crate::{directory, lock_file, logging, reports};
use components::{frontend_config, sockets_config};
use http::{ruok_address, serve_http};
use links::links_config;
use listeners::{Ports, bind_client_ports, bind_quorum_ports, client_port_options};
use replica::{ReplicaInputs, replica_config};
use ringkeeper_config::{Address, Config, PeerSasl};
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::replica::ReplicaConfig;
use ringkeeper_core::sasl::Sasl;
use ringkeeper_core::session::PasswordKey;
use ringkeeper_host::clock::wall;
use ringkeeper_net::links::{Admission, LinkSasl, PeerAuthenticator};
use ringkeeper_net::{ConnectionLimiter, raise_fd_limit};
use ringkeeper_offline::Directories;
use ringkeeper_status::four_letter::Environment;
use ringkeeper_status::version;
use ringkeeper_txnlog::config::Durability;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::Arc;

/// File descriptors reserved for the log, snapshots and the executor itself.
const RESERVED_DESCRIPTORS: u64 = 128;

/// Handles that change the settings and the log level of a running server.
pub struct RuntimeControls {
    /// Reads the configuration again.
    pub reload: Reload,
    /// Changes the log filter.
    pub logging: logging::Handle,
}

/// Runs the server until a signal stops it or it fails.
pub fn run(config: Config, controls: RuntimeControls) -> Result<(), ServerFailed> {
    let chosen = executor::choose(&config);
    let name = chosen.as_ref().map_or("none", |runtime| runtime.name());
    info!("ringkeeper {}: {}; runtime {name}", version::long(), config.announcement());
    let runtime = chosen?;
    let descriptors = raise_fd_limit().map_err(failed("raising the open file limit"))?;

    let Some(config) = directory::wait_until_usable(config, &controls.reload)? else { return Ok(()) };
    directory::examine_access(&config)?;
    let tls = TlsReloader::load(&config)?;
    let sasl = open_sasl(&config)?;
    let admission = crate::admission::rules(&config).map(Admission::new);
    let (endpoint, peer_endpoint) = (tls.for_clients(), tls.for_peers());
    let admin_tls = tls.for_admin().map(|endpoint| PortTls { endpoint, or_plain: config.admin.or_plain });
    let metrics_tls = tls.for_metrics().map(|endpoint| PortTls { endpoint, or_plain: config.admin.metrics_or_plain });

    let shared_ports = Arc::new(SharedPorts::default());
    shared_ports.share(Record::read_or_warn(&config.data.dir).into_iter().flat_map(|record| record.shared_ports));
    let (listeners, configured): (Vec<_>, Vec<_>) = bind_client_ports(&config, &shared_ports)?.into_iter().unzip();
    let seed = RandomState::new().hash_one(std::process::id());
    let ports = Ports::announce(&listeners).map_err(failed("the listening socket"))?;

    let max_connections = max_connections(&config, descriptors);
    let limiter = ConnectionLimiter::new(connection_limits(&config.limits, max_connections));
    let live = Arc::new(Live::new(Current { sasl: sasl.clients.clone(), ..Current::of(&config) }));
    let RuntimeControls { reload, logging } = controls;
    let oracle = config.ensemble.as_ref().and_then(|ensemble| ensemble.oracle.clone());
    let operator = Operator {
        live: Arc::clone(&live),
        limiter: limiter.clone(),
        max_connections,
        reload,
        logging,
        tls,
        sasl: sasl.reloader,
        admission: admission.clone(),
        oracle,
    };
    operator.start().map_err(failed("the configuration reload thread"))?;

    let takeover = Takeover::of(&config, peer_endpoint.clone(), Arc::clone(&shared_ports)).map(Arc::new);
    let environment = Environment::gather();
    let reports = Arc::<Reports>::default();
    let audit = open_audit_log(&config, &environment.user_name)?;
    let advertised_plain = ports.plain.map(|open| advertised_port(open, &config.clients.address));
    let access = &config.access;
    let context = Arc::new(ServerContext {
        live,
        environment,
        data: config.data.clone(),
        quantile_window: parking_lot::Mutex::default(),
        client_port: Arc::new(ClientPort::new(ports.plain, advertised_plain, client_port_options(&config))),
        secure_client_port: ports
            .secure
            .zip(config.clients.secure.as_ref())
            .map(|(open, at)| advertised_port(open, at)),
        tls: endpoint.clone(),
        certificate_names: CertificateNames::new(access.super_subject.as_deref(), access.alternative_name.as_ref()),
        ensemble: config.ensemble.clone().map(Arc::new),
        audit: audit.clone(),
        takeover: takeover.clone().map(|takeover| takeover as _),
        shared_ports: Arc::clone(&shared_ports) as _,
        progress: Arc::default(),
        read_policy: ReadPolicy::of(&config),
        reports: Arc::clone(&reports) as _,
        monitoring: Box::new(Monitor),
    });
    if takeover.is_some() || !shared_ports.shared().is_empty() {
        shared_ports.start(configured, Arc::clone(&context.client_port)).map_err(failed("the client ports"))?;
    }

    let executors = Executors::new(u8::try_from(config.executors.client_cores).unwrap_or(u8::MAX));
    let admin = AdminContext::new(&config, executors.clone(), Arc::clone(&context), takeover, Arc::clone(&reports));
    serve_http(admin, admin_tls, metrics_tls, ruok_address(&config).as_ref())?;
    reports::start(reports, Arc::clone(&context), executors.clone()).map_err(failed("the status reporting thread"))?;
    let defers_fsync = config.log.durability != Durability::Always;
    let heartbeat = lock_file::start(Arc::clone(&context), executors.clone(), defers_fsync)
        .map_err(failed("the lock file thread"))?;

    let sockets = sockets_config(&config, limiter, endpoint);
    let replica = prepare_replica(&config, seed)?;
    let result = executor::run(Plan {
        runtime,
        placement: executor::Placement::reserve(&config),
        replica,
        frontend: FrontendConfig { sasl: sasl.clients, ..frontend_config(&config, wall()) },
        sockets,
        storage: StorageSettings::of(&config),
        links: config
            .ensemble
            .as_ref()
            .map(|ensemble| {
                bind_quorum_ports(&config, ensemble).map(|listen| links_config(ensemble, listen, peer_endpoint, seed))
            })
            .transpose()?,
        peer_sasl: sasl.peers,
        admission,
        context,
        executors,
        listeners,
    });
    if let Some(audit) = audit {
        audit.close(wall());
    }
    result.inspect(|()| heartbeat.stop_and_record_shutdown())
}

/// Returns a function that wraps the error of the startup step with this name.
fn failed(step: &'static str) -> impl Fn(io::Error) -> ServerFailed {
    move |source| ServerFailed::Start { what: step, source }
}

struct SaslSetup {
    clients: Option<Arc<Sasl>>,
    peers: Option<LinkSasl>,
    reloader: SaslReloader,
}

fn open_sasl(config: &Config) -> Result<SaslSetup, ServerFailed> {
    let sasl = sasl::for_clients(config)?;
    if let Some(warning) = sasl.as_ref().and_then(|sasl| sasl::realm_warning(config, &sasl.names)) {
        warn!("{warning}");
    }
    let peer_sasl = config.ensemble.as_ref().and_then(|ensemble| ensemble.sasl.as_ref());
    let peer_authenticator = peer_sasl.map(SaslPeerAuthenticator::new).transpose()?;
    let link_sasl = |(sasl, login): (&PeerSasl, &Arc<SaslPeerAuthenticator>)| LinkSasl {
        authenticator: Arc::clone(login) as Arc<dyn PeerAuthenticator>,
        dial: sasl.dial,
        required: sasl.required,
    };
    let peer_sasl = peer_sasl.zip(peer_authenticator.as_ref()).map(link_sasl);
    let sasl_reloader = SaslReloader::new(config, sasl.clone(), peer_authenticator);
    Ok(SaslSetup { clients: sasl, peers: peer_sasl, reloader: sasl_reloader })
}

fn open_audit_log(config: &Config, user_name: &str) -> Result<Option<Arc<AuditLog>>, ServerFailed> {
    let Some(audit) = &config.audit else { return Ok(None) };
    let directories = Directories::new(&config.data.dir, Some(&config.data.log_dir));
    let log = AuditLog::open(audit, directories, user_name, wall()).map_err(failed("the audit log"))?;
    Ok(Some(Arc::new(log)))
}

/// Returns the number of client connections for which there are file descriptors.
fn max_connections(config: &Config, descriptors: u64) -> u32 {
    let members = config.ensemble.as_ref().map_or(0, |ensemble| ensemble.members.len() as u64);
    u32::try_from(descriptors.saturating_sub(RESERVED_DESCRIPTORS + members)).unwrap_or(u32::MAX).max(1)
}

/// During a takeover the open port may be temporary, so the configured one is advertised, unless that is 0 (any port).
fn advertised_port(open: u16, configured: &Address) -> u16 {
    if configured.port == 0 { open } else { configured.port }
}

/// Configures the replica for this machine and data directory, with a new key for session passwords.
fn prepare_replica(config: &Config, seed: u64) -> Result<ReplicaConfig, ServerFailed> {
    let mut secret = [0; 32];
    getrandom::fill(&mut secret).map_err(io::Error::other).map_err(failed("the key for session passwords"))?;
    let inputs = ReplicaInputs {
        seed,
        memory: resources::memory_bound(config),
        log_disk_bytes: resources::log_disk_bytes(config),
        took_over: Record::read_or_warn(&config.data.dir).is_some_and(|record| record.votes.decided.is_some()),
        defects: defects::from_environment(),
    };
    Ok(ReplicaConfig { password_key: Some(PasswordKey::new(&secret)), ..replica_config(config, inputs) })
}

//! Starts a server from its configuration, and runs it.

mod checks;
mod components;
mod defects;
mod http;
mod links;
mod listeners;
mod replica;
mod resources;
mod security;

pub use checks::{check_addresses, check_runtime};
pub use resources::memory_bound;

use crate::admin::AdminContext;
use crate::audit::AuditLog;
use crate::error::ServerFailed;
use crate::executor::{self, ClientPort, Executors, Plan, ServerContext};
use crate::monitoring::Monitor;
use crate::read_policy::ReadPolicy;
use crate::reload::{Current, Live, Operator, Reload, connection_limits};
use crate::reports::Reports;
use crate::storage::StorageSettings;
use crate::takeover::Takeover;
use crate::takeover::ports::{Port, SharedPorts};
use crate::takeover::record::Record;
use crate::tls::CertificateNames;
use crate::{directory, lock_file, logging, reports};
use components::{frontend_config, sockets_config};
use http::{ruok_address, serve_http};
use links::links_config;
use listeners::{Ports, bind_client_ports, bind_quorum_ports, client_port_options};
use replica::{ReplicaInputs, replica_config};
use ringkeeper_config::{Address, Config};
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::replica::ReplicaConfig;
use ringkeeper_core::session::PasswordKey;
use ringkeeper_host::clock::wall;
use ringkeeper_monitoring::four_letter::Environment;
use ringkeeper_monitoring::version;
use ringkeeper_net::{ConnectionLimiter, raise_fd_limit};
use ringkeeper_offline::Directories;
use security::{Reloaders, Security};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::Arc;
use tracing::{info, warn};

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
    let runtime_name = chosen.as_ref().map_or("none", |runtime| runtime.name());
    info!("ringkeeper {}: {}; runtime {runtime_name}", version::long(), config.announcement());
    let runtime = chosen?;
    let fd_limit = raise_fd_limit().map_err(failed("raising the open file limit"))?;

    let Some(config) = directory::wait_until_usable(config, &controls.reload)? else { return Ok(()) };
    directory::abandon_unfinished(&config)?;
    directory::examine_access(&config)?;
    let (security, reloaders) = security::load(&config)?;
    let authentication = reloaders.credentials.clients.clone();
    let record = read_takeover_record(&config);

    // Open the client ports.
    let shared_ports = Arc::new(SharedPorts::default());
    shared_ports.share(record.iter().flat_map(|record| &record.shared_ports).copied());
    let (listeners, client_ports): (Vec<_>, Vec<_>) = bind_client_ports(&config, &shared_ports)?.into_iter().unzip();
    let ports = Ports::announce(&listeners).map_err(failed("the listening socket"))?;

    // Start the helper threads.
    let (live, limiter) = start_operator(&config, controls, &security, reloaders, fd_limit)?;
    let takeover = Takeover::from_config(&config, security.peer_tls.clone(), Arc::clone(&shared_ports)).map(Arc::new);
    let features = Features { takeover, shared_ports, reports: Arc::default() };
    let context = Arc::new(open_context(&config, live, &ports, &security, &features)?);
    let executors = Executors::new(u8::try_from(config.executors.client_cores).unwrap_or(u8::MAX));
    features.start(&config, client_ports, &security, &context, &executors)?;
    let defers_fsync = config.log.durability.defers_fsync();
    let heartbeat = lock_file::start(Arc::clone(&context), executors.clone(), defers_fsync)
        .map_err(failed("the lock file thread"))?;

    // Run the executors.
    let seed = RandomState::new().hash_one(std::process::id());
    let open_links = |ensemble| {
        bind_quorum_ports(&config, ensemble).map(|listen| links_config(ensemble, listen, security.peer_tls, seed))
    };
    let audit = context.audit.clone();
    let sockets = sockets_config(&config, limiter, security.client_tls);
    let replica = prepare_replica(&config, seed, record.as_ref())?;
    let result = executor::run(Plan {
        runtime,
        placement: executor::Placement::reserve(&config),
        replica,
        frontend: FrontendConfig { authentication, ..frontend_config(&config, wall()) },
        sockets,
        storage: StorageSettings::from_config(&config, resources::memory_bound(&config).limit),
        links: config.ensemble.as_ref().map(open_links).transpose()?,
        peer_sasl: security.peer_sasl,
        admission: security.admission,
        context,
        executors,
        replica_connections: config.executors.replica_connections,
        listeners,
    });
    if let Some(audit) = audit {
        audit.close(wall());
    }
    result.inspect(|()| heartbeat.stop_and_record_shutdown())
}

/// Returns the takeover record, if there is a readable one. An error is only logged, because a server that has taken
/// over can serve without the record. One that still copies ZooKeeper reads it again after recovery, and fails then.
fn read_takeover_record(config: &Config) -> Option<Record> {
    Record::read(&config.data.dir).unwrap_or_else(|error| {
        warn!("{error}");
        None
    })
}

/// Starts the thread that reloads the configuration. Returns the settings and the limiter that it updates.
fn start_operator(
    config: &Config,
    controls: RuntimeControls,
    security: &Security,
    reloaders: Reloaders,
    fd_limit: u64,
) -> Result<(Arc<Live>, ConnectionLimiter), ServerFailed> {
    let max_connections = max_connections(config, fd_limit);
    let limiter = ConnectionLimiter::new(connection_limits(&config.limits, max_connections));
    let live = Arc::new(Live::new(Current::new(config, reloaders.credentials.clients.clone()), limiter.clone()));
    let operator = Operator {
        live: Arc::clone(&live),
        started: config.clone(),
        limiter: limiter.clone(),
        max_connections,
        reload: controls.reload,
        logging: controls.logging,
        tls: reloaders.tls,
        credentials: reloaders.credentials,
        admission: security.admission.clone(),
        oracle: config.ensemble.as_ref().and_then(|ensemble| ensemble.oracle.clone()),
    };
    operator.start().map_err(failed("the configuration reload thread"))?;
    Ok((live, limiter))
}

/// The features that the executors know only through the traits in `executor::hooks`.
struct Features {
    takeover: Option<Arc<Takeover>>,
    shared_ports: Arc<SharedPorts>,
    reports: Arc<Reports>,
}

impl Features {
    /// Starts the threads for shared client ports, HTTP and status reports.
    fn start(
        self,
        config: &Config,
        client_ports: Vec<Port>,
        security: &Security,
        context: &Arc<ServerContext>,
        executors: &Executors,
    ) -> Result<(), ServerFailed> {
        let Features { takeover, shared_ports, reports } = self;
        if takeover.is_some() || !shared_ports.shared().is_empty() {
            shared_ports.start(client_ports, Arc::clone(&context.client_port)).map_err(failed("the client ports"))?;
        }
        let admin = AdminContext::new(config, executors.clone(), Arc::clone(context), takeover, Arc::clone(&reports));
        serve_http(admin, security.admin_tls.clone(), security.metrics_tls.clone(), ruok_address(config).as_ref())?;
        reports::start(reports, Arc::clone(context), executors.clone(), &config.admin)
            .map_err(failed("the status reporting thread"))
    }
}

/// Opens the audit log, and assembles the state that all threads share.
fn open_context(
    config: &Config,
    live: Arc<Live>,
    ports: &Ports,
    security: &Security,
    features: &Features,
) -> Result<ServerContext, ServerFailed> {
    let environment = Environment::gather();
    let audit = open_audit_log(config, &environment.user_name)?;
    let advertised_plain = ports.plain.map(|open| advertised_port(open, &config.clients.address));
    Ok(ServerContext {
        live,
        environment,
        data: config.data.clone(),
        quantile_window: parking_lot::Mutex::default(),
        client_port: Arc::new(ClientPort::new(ports.plain, advertised_plain, client_port_options(config))),
        secure_client_port: ports
            .secure
            .zip(config.clients.secure.as_ref())
            .map(|(open, configured)| advertised_port(open, configured)),
        tls: security.client_tls.clone(),
        certificate_names: CertificateNames::new(config.access.alternative_name.as_ref()),
        ensemble: config.ensemble.clone().map(Arc::new),
        audit,
        takeover: features.takeover.clone().map(|takeover| takeover as _),
        shared_ports: Arc::clone(&features.shared_ports) as _,
        progress: Arc::default(),
        read_policy: ReadPolicy::from_config(config),
        reports: Arc::clone(&features.reports) as _,
        monitoring: Box::new(Monitor),
    })
}

/// Returns a function that wraps the error of the startup step with this name.
fn failed(step: &'static str) -> impl Fn(io::Error) -> ServerFailed {
    move |source| ServerFailed::Start { what: step, source }
}

fn open_audit_log(config: &Config, user_name: &str) -> Result<Option<Arc<AuditLog>>, ServerFailed> {
    let Some(audit) = &config.audit else { return Ok(None) };
    let directories = Directories::new(&config.data.dir, Some(&config.data.log_dir));
    let log = AuditLog::open(audit, directories, user_name, wall()).map_err(failed("the audit log"))?;
    Ok(Some(Arc::new(log)))
}

/// Returns the number of client connections for which there are file descriptors.
fn max_connections(config: &Config, fd_limit: u64) -> u32 {
    let members = config.ensemble.as_ref().map_or(0, |ensemble| ensemble.members.len() as u64);
    u32::try_from(fd_limit.saturating_sub(RESERVED_DESCRIPTORS + members)).unwrap_or(u32::MAX).max(1)
}

/// During a takeover the open port may be temporary, so the configured one is advertised, unless that is 0 (any port).
fn advertised_port(open: u16, configured: &Address) -> u16 {
    if configured.port == 0 { open } else { configured.port }
}

/// Configures the replica for this machine and data directory, with a new key for session passwords.
fn prepare_replica(config: &Config, seed: u64, record: Option<&Record>) -> Result<ReplicaConfig, ServerFailed> {
    let mut secret = [0; 32];
    getrandom::fill(&mut secret).map_err(io::Error::other).map_err(failed("the key for session passwords"))?;
    let inputs = ReplicaInputs {
        seed,
        memory: resources::memory_bound(config),
        log_disk_bytes: resources::log_disk_bytes(config),
        took_over: record.is_some_and(|record| record.votes.decided.is_some()),
        may_create_tree: directory::StorageDirs::from_config(config).may_create_tree(),
        lacks_import: ringkeeper_offline::unfinished::is_unfinished(&config.data.dir),
        defects: defects::from_environment(),
    };
    Ok(ReplicaConfig { password_key: Some(PasswordKey::new(&secret)), ..replica_config(config, inputs) })
}

//! Starts a server from its configuration, and runs it.

use crate::admin::{self, AdminContext, PortTls, Site};
use crate::audit::AuditLog;
use crate::error::{OTHER_SERVERS, ServerFailed};
use crate::executor::{self, ClientPort, Executors, Plan, ServerContext};
use crate::monitoring::Monitor;
use crate::read_policy::ReadPolicy;
use crate::reload::{Current, Live, Operator, Reload, connection_limits};
use crate::reports::Reports;
use crate::sasl::{self, PeerLogin, Users};
use crate::storage::StorageSettings;
use crate::takeover::Takeover;
use crate::takeover::ports::{Port, SharedPorts};
use crate::takeover::record::Record;
use crate::tls::{CertificateNames, TlsReloader};
use crate::{directory, lock_file, logging, reports};
use ringkeeper_config::four_letter::Word;
use ringkeeper_config::key_type::{Key, parse_ensemble_id};
use ringkeeper_config::{Address, Config, Ensemble, PeerSasl, keys};
use ringkeeper_core::acl::Schemes;
use ringkeeper_core::defect::Defects;
use ringkeeper_core::frontend::{FrontendConfig, Members};
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::membership::Membership;
use ringkeeper_core::memory::MemoryBound;
use ringkeeper_core::prepare::PrepareConfig;
use ringkeeper_core::replica::{ReconfigConfig, ReplicaConfig};
use ringkeeper_core::session::PasswordKey;
use ringkeeper_core::zab::{Quorum, Timing};
use ringkeeper_host::cgroup;
use ringkeeper_host::clock::wall;
use ringkeeper_net::links::{Admission, LinkLimits, LinkLogin, LinkSasl, LinkTls, LinksConfig, PeerAddress};
use ringkeeper_net::{
    ConnectionLimiter, DEFAULT_BACKLOG, ListenOptions, ListenerProtocol, Listening, Rules, SocketOptions,
    SocketsConfig, TlsEndpoint, listen_on_first, raise_fd_limit,
};
use ringkeeper_offline::Directories;
use ringkeeper_status::four_letter::Environment;
use ringkeeper_status::version;
use ringkeeper_txnlog::config::Durability;
use ringkeeper_txnlog::disk::space_of;
use ringkeeper_txnlog::space::SNAPSHOTS_PER_DISK;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, IsTerminal as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

/// Longest time by which a session outlives its timeout. ZooKeeper waits up to a whole `tickTime`, which only delays failover.
const EXPIRY_GRANULARITY: Duration = Duration::from_secs(1);

/// Variable with which the image's entry point requests [`Site::Ruok`], for health checks written for Bitnami's image.
const IMAGE_SERVES_RUOK: &str = "IMAGE_SERVES_RUOK";

/// File descriptors reserved for the log, snapshots and the executor itself.
const RESERVED_DESCRIPTORS: u64 = 128;
/// Longest response, as a multiple of `connection.unsent.bytes`.
const LONGEST_RESPONSE: usize = 32;
/// A snapshot of a large tree waits until the log since the last one is twice as large as the tree in memory. Snapshots then
/// take a small, constant share of the CPU time of the writes.
const SNAPSHOT_LOG_RATIO: u64 = 2;

/// Means to change the settings and the log level of a running server.
pub struct RuntimeControls {
    /// Reads the configuration again.
    pub reload: Reload,
    /// Changes the log filter.
    pub logging: logging::Handle,
}

/// Runs the server until a signal stops it.
pub fn run(config: Config, controls: RuntimeControls) -> Result<(), ServerFailed> {
    let chosen = executor::choose(&config);
    let name = chosen.as_ref().map_or("none", |runtime| runtime.name());
    info!("ringkeeper {}: {}; runtime {name}", version::long(), config.announcement());
    let runtime = chosen?;
    let start = |what| move |source| ServerFailed::Start { what, source };
    let descriptors = raise_fd_limit().map_err(start("raising the open file limit"))?;
    let Some(config) = directory::until_there(config, &controls.reload)? else { return Ok(()) };
    directory::examine_access(&config)?;
    let tls = TlsReloader::begin(&config)?;
    let sasl = sasl::of(&config)?;
    if let Some(warning) = sasl.as_ref().and_then(|sasl| sasl::realm_warning(&config, &sasl.names)) {
        warn!("{warning}");
    }
    let peer_sasl = config.ensemble.as_ref().and_then(|ensemble| ensemble.sasl.as_ref());
    let peer_login = peer_sasl.map(PeerLogin::new).transpose()?;
    let link_sasl = |(sasl, login): (&PeerSasl, &Arc<PeerLogin>)| LinkSasl {
        login: Arc::clone(login) as Arc<dyn LinkLogin>,
        dial: sasl.dial,
        required: sasl.required,
    };
    let peer_sasl = peer_sasl.zip(peer_login.as_ref()).map(link_sasl);
    let users = Users::new(&config, sasl.clone(), peer_login);
    let admission = crate::admission::rules(&config).map(Admission::new);
    let (endpoint, peer_endpoint) = (tls.for_clients(), tls.for_peers());
    let admin_tls = tls.for_admin().map(|endpoint| PortTls { endpoint, or_plain: config.admin.or_plain });
    let metrics_tls = tls.for_metrics().map(|endpoint| PortTls { endpoint, or_plain: config.admin.metrics_or_plain });
    let shared_ports = Arc::new(SharedPorts::default());
    shared_ports.share(Record::read(&config.data.dir).into_iter().flat_map(|record| record.shared_ports));
    let (listeners, configured): (Vec<_>, Vec<_>) = bind(&config, &shared_ports)?.into_iter().unzip();
    let seed = RandomState::new().hash_one(std::process::id());
    let ports = Ports::of(&listeners).map_err(start("the listening socket"))?;
    let members = config.ensemble.as_ref().map_or(0, |ensemble| ensemble.members.len() as u64);
    let reserved = RESERVED_DESCRIPTORS + members;
    let room = u32::try_from(descriptors.saturating_sub(reserved)).unwrap_or(u32::MAX).max(1);
    let limiter = ConnectionLimiter::new(connection_limits(&config.limits, room));
    let live = Arc::new(Live::new(Current { sasl: sasl.clone(), ..Current::of(&config) }));
    let RuntimeControls { reload, logging } = controls;
    let oracle = config.ensemble.as_ref().and_then(|ensemble| ensemble.oracle.clone());
    let operator = Operator {
        live: Arc::clone(&live),
        limiter: limiter.clone(),
        descriptors: room,
        reload,
        logging,
        tls,
        users,
        admission: admission.clone(),
        oracle,
    };
    operator.start().map_err(start("the configuration reload thread"))?;
    let takeover = Takeover::of(&config, peer_endpoint.clone(), Arc::clone(&shared_ports)).map(Arc::new);
    let (environment, reports) = (Environment::gather(), Arc::<Reports>::default());
    let directories = Directories::new(&config.data.dir, Some(&config.data.log_dir));
    let audit = config.audit.as_ref().map(|audit| AuditLog::open(audit, directories, &environment.user_name, wall()));
    let audit = audit.transpose().map_err(start("the audit log"))?.map(Arc::new);
    let given = |open: u16, address: &Address| if address.port == 0 { open } else { address.port };
    let given_plain = ports.plain.map(|open| given(open, &config.clients.address));
    let access = &config.access;
    let status = Arc::new(ServerContext {
        live,
        environment,
        data: config.data.clone(),
        quantile_window: parking_lot::Mutex::default(),
        client_port: Arc::new(ClientPort::new(ports.plain, given_plain, client_port_options(&config))),
        secure_client_port: ports.secure.zip(config.clients.secure.as_ref()).map(|(open, at)| given(open, at)),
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
        shared_ports.start(configured, Arc::clone(&status.client_port)).map_err(start("the client ports"))?;
    }
    let executors = Executors::new(u8::try_from(config.executors.client_cores).unwrap_or(u8::MAX));
    let admin = AdminContext::new(&config, executors.clone(), Arc::clone(&status), takeover, Arc::clone(&reports));
    serve_http(admin, admin_tls, metrics_tls, ruok_address(&config).as_ref())?;
    reports::start(reports, Arc::clone(&status), executors.clone()).map_err(start("the status reporting thread"))?;
    let defers_fsync = config.log.durability != Durability::Always;
    let lock_file = lock_file::start(Arc::clone(&status), executors.clone(), defers_fsync)
        .map_err(start("the lock file thread"))?;
    let sockets = sockets(&config, limiter, endpoint);
    let mut secret = [0; 32];
    getrandom::fill(&mut secret).map_err(std::io::Error::other).map_err(start("the key for session passwords"))?;
    let ended = executor::run(Plan {
        runtime,
        placement: executor::Placement::of(&config),
        replica: ReplicaConfig { password_key: Some(PasswordKey::new(&secret)), ..replica(&config, seed) },
        frontend: FrontendConfig { sasl, ..frontend(&config) },
        sockets,
        storage: StorageSettings::of(&config),
        links: config.ensemble.as_ref().map(|own| links(&config, own, peer_endpoint, seed)).transpose()?,
        peer_sasl,
        admission,
        context: status,
        executors,
        listeners,
    });
    if let Some(audit) = audit {
        audit.close(wall());
    }
    ended.inspect(|()| lock_file.finish())
}

/// Client ports that the server listens on.
struct Ports {
    plain: Option<u16>,
    secure: Option<u16>,
}

impl Ports {
    fn of(listeners: &[Listening]) -> io::Result<Ports> {
        let mut ports = Ports { plain: None, secure: None };
        for Listening { socket, protocol, .. } in listeners {
            let local = socket.local_addr()?;
            let port = local.port();
            let ip = if local.ip().is_unspecified() { Ipv4Addr::UNSPECIFIED.into() } else { local.ip() };
            // Test suites wait for this line of ZooKeeper, some of them including the address in Java's notation.
            info!("binding to port {ip}/{}", SocketAddr::new(ip, port));
            match protocol {
                ListenerProtocol::Tls => {
                    info!(port, "listening for TLS");
                    ports.secure = Some(port);
                }
                ListenerProtocol::Plain | ListenerProtocol::Either => {
                    info!(port, "listening");
                    if io::stderr().is_terminal() {
                        info!("to open a shell, run: ringkeeper cli -s localhost:{port}");
                    }
                    ports.plain = Some(port);
                }
            }
        }
        Ok(ports)
    }
}

/// Returns the address for [`Site::Ruok`], if the image requests it and no setting contradicts that.
fn ruok_address(config: &Config) -> Option<Address> {
    std::env::var_os(IMAGE_SERVES_RUOK)?;
    let settings = &config.settings;
    let address = settings.address(&keys::ADMIN_ADDRESS, &keys::ADMIN_PORT);
    let is_configured = config.admin.listen.is_some() || settings.given(&keys::ADMIN_ENABLE).is_some();
    // The quorum port is the only one that opens later.
    let is_quorum_port = config.ensemble.iter().flat_map(|own| &own.me().peer).any(|(_, port)| *port == address.port);
    (!is_configured && !is_quorum_port && config.admin.or_plain).then_some(address)
}

/// Starts the admin server and the metrics ports that are configured. If one of the ports cannot be opened, the server does not
/// start, because monitoring relies on it. The exception is `ruok`, which the operator did not ask for.
fn serve_http(
    admin: AdminContext,
    admin_tls: Option<PortTls>,
    metrics_tls: Option<PortTls>,
    ruok: Option<&Address>,
) -> Result<(), ServerFailed> {
    let context = Arc::new(admin);
    let settings = &context.settings;
    let secure_metrics = settings.secure_metrics.as_ref().map(|(address, _)| address);
    let sites: [(Option<&Address>, Site, &'static str, Option<PortTls>); 4] = [
        (settings.listen.as_ref(), Site::Admin, "admin.serverPort", admin_tls),
        (settings.metrics.as_ref(), Site::Metrics, "metricsProvider.httpPort", None),
        (secure_metrics, Site::Metrics, "metricsProvider.httpsPort", metrics_tls),
        (ruok, Site::Ruok, "admin.serverPort", None),
    ];
    for (address, site, key, secure) in sites {
        let Some(address) = address else { continue };
        let failed = |source| ServerFailed::ListenHttp { address: address.to_string(), key, source };
        let listener = match address.resolve().and_then(|addresses| TcpListener::bind(&*addresses)) {
            Err(error) if site == Site::Ruok => {
                warn!(
                    "cannot listen on {address} for HTTP health checks: {error}; if you need them, set {key} to a free \
                     port, otherwise set ZOO_ENABLE_ADMIN_SERVER=no"
                );
                continue;
            }
            bound => bound.map_err(failed)?,
        };
        let local = listener.local_addr().map_err(failed)?;
        let port = local.port();
        let speaks = secure.as_ref().map_or("HTTP", PortTls::speaks);
        admin::serve(listener, site, Arc::clone(&context), secure).map_err(failed)?;
        match site {
            Site::Admin => info!(port, commands = settings.command_url, speaks, "admin server listening"),
            Site::Metrics => info!(port, speaks, "metrics listening"),
            Site::Ruok => info!(port, "the admin server offers only ruok, because admin.enableServer is not set"),
        }
        if site != Site::Metrics {
            // Test suites wait for this line of ZooKeeper.
            info!(
                "Started AdminServer on address {}, port {port} and command URL {}",
                local.ip(),
                settings.command_url
            );
        }
    }
    Ok(())
}

/// Opens the sockets for clients. During a takeover, a port that ZooKeeper uses on this machine stays closed for now.
fn bind(config: &Config, shared: &SharedPorts) -> Result<Vec<(Listening, Port)>, ServerFailed> {
    let (clients, takes_over) = (&config.clients, !config.takeover.is_empty());
    let open = |rows, whom, address: &Address, protocol| {
        let is_shared = takes_over && shared.shared().contains(&address.port);
        let bound = match (!is_shared).then(|| bind_one(config, rows, whom, address)) {
            Some(Err(ServerFailed::Listen { source, .. }))
                if takes_over && source.kind() == io::ErrorKind::AddrInUse =>
            {
                None
            }
            bound => bound.transpose()?,
        };
        let port =
            Port { address: address.clone(), is_secure: protocol == ListenerProtocol::Tls, is_open: bound.is_some() };
        if !port.is_open {
            info!(wanted = address.port, "ZooKeeper uses the client port: it will be opened at the takeover");
            shared.share([address.port]);
        }
        let socket = bound.map_or_else(|| bind_one(config, rows, whom, &Address { port: 0, ..address.clone() }), Ok)?;
        Ok((Listening::new(socket, protocol), port))
    };
    let plain = clients.plain.then(|| {
        let protocol = if clients.unified { ListenerProtocol::Either } else { ListenerProtocol::Plain };
        open((&keys::CLIENT_PORT, &keys::CLIENT_PORT_ADDRESS), "clients", &clients.address, protocol)
    });
    let rows = (&keys::SECURE_CLIENT_PORT, &keys::SECURE_CLIENT_PORT_ADDRESS);
    let secure = clients.secure.as_ref().map(|address| open(rows, "TLS clients", address, ListenerProtocol::Tls));
    plain.into_iter().chain(secure).collect()
}

fn bind_one(
    config: &Config,
    (port, host): (&'static Key, &'static Key),
    whom: &'static str,
    address: &Address,
) -> Result<TcpListener, ServerFailed> {
    let setting = || {
        let port = config.settings.named(port);
        config.settings.given(host).map_or(port, |host| host.to_string())
    };
    let addresses = address.resolve().map_err(|source| ServerFailed::Resolve { setting: setting(), source })?;
    listen_on_first(addresses, client_port_options(config)).map_err(|source| ServerFailed::Listen {
        setting: match source.kind() {
            io::ErrorKind::AddrNotAvailable => setting(),
            _ => config.settings.named(port),
        },
        whom,
        address: address.to_string(),
        source,
    })
}

fn client_port_options(config: &Config) -> ListenOptions {
    let backlog = config.clients.backlog.and_then(|n| i32::try_from(n).ok()).unwrap_or(DEFAULT_BACKLOG);
    ListenOptions { backlog, receive_buffer: memory_bound(config).receive_buffer() }
}

/// Returns the memory limit at the start.
fn memory_bound(config: &Config) -> MemoryBound {
    let memory = config.limits.memory;
    MemoryBound { limit: memory.bytes.or_else(cgroup::memory_limit).unwrap_or(0), percent: memory.percent }
}

/// Opens the port for the other servers, and configures the links to them.
fn links(
    config: &Config,
    ensemble: &Ensemble,
    endpoint: Option<TlsEndpoint>,
    seed: u64,
) -> Result<LinksConfig, ServerFailed> {
    let listen = open_own_entry(config, ensemble, |port| listen_on_first(port, ListenOptions::default()))?;
    let others = ensemble.members.iter().filter(|member| member.id != ensemble.id && ensemble.is_linked_to(member));
    let peers = others.map(|member| {
        let address: PeerAddress = member.peer_text().parse().expect("the configuration has checked hosts and ports");
        (ServerId(member.id), address)
    });
    Ok(LinksConfig {
        own: ServerId(ensemble.id),
        ensemble: ensemble.name.clone(),
        incarnation: seed,
        listen,
        peers: peers.collect(),
        guests: ensemble.reconfig.enabled,
        seed,
        tls: ensemble.tls.as_ref().zip(endpoint).map(|(tls, endpoint)| LinkTls {
            endpoint,
            dial: tls.dial,
            accept: if tls.or_plain { ListenerProtocol::Either } else { ListenerProtocol::Tls },
        }),
        limits: LinkLimits { idle_timeout: link_silence(ensemble), ..LinkLimits::default() },
    })
}

/// Calls `open` with the addresses of each port in this server's own entry.
fn open_own_entry<T>(
    config: &Config,
    ensemble: &Ensemble,
    open: impl Fn(Vec<SocketAddr>) -> io::Result<T>,
) -> Result<Vec<T>, ServerFailed> {
    let setting = || {
        let own = format!("{}{}", keys::SERVER.name, ensemble.id);
        config.settings.members(&keys::SERVER).find(|line| line.name == own).map_or(own.clone(), ToString::to_string)
    };
    let own = ensemble.resolve().map_err(|source| ServerFailed::Resolve { setting: setting(), source })?;
    own.into_iter().map(open).collect::<io::Result<_>>().map_err(|source| ServerFailed::Listen {
        setting: setting(),
        whom: OTHER_SERVERS,
        address: ensemble.me().peer_text(),
        source,
    })
}

/// Checks that this machine has every address that the server would listen on. It opens none of their ports.
///
/// # Errors
/// That of the start.
pub fn check_addresses(config: &Config) -> Result<(), ServerFailed> {
    let is_local = |address: &SocketAddr| UdpSocket::bind((address.ip(), 0)).map(drop);
    let any_is_local = |addresses: Vec<SocketAddr>| {
        let tried = addresses.iter().map(is_local).reduce(Result::or);
        // Other errors say nothing about the address.
        tried
            .filter(|tried| tried.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable))
            .unwrap_or(Ok(()))
    };
    for (key, whom, address) in config.listeners() {
        let setting = || config.settings.named(key);
        let all = address.resolve().map_err(|source| ServerFailed::Resolve { setting: setting(), source })?;
        let failed = |source| ServerFailed::Listen { setting: setting(), whom, address: address.to_string(), source };
        any_is_local(all).map_err(failed)?;
    }
    config.ensemble.iter().try_for_each(|ensemble| open_own_entry(config, ensemble, any_is_local).map(drop))
}

/// Checks that this machine has the configured runtime and log driver.
///
/// # Errors
/// That of the start.
pub fn check_runtime(config: &Config) -> Result<(), ServerFailed> {
    Ok(executor::choose(config).map(drop)?)
}

/// Returns the time after which a silent link ends: its server has been given up long before, and heartbeats would have come even
/// over a link that no server depends on.
fn link_silence(ensemble: &Ensemble) -> Duration {
    (ensemble.silence_max * 2).max(ensemble.heartbeat * 20)
}

/// Returns the bug that the environment injects, for tests which prove that real processes reveal it.
#[cfg(debug_assertions)]
fn defects() -> Defects {
    use ringkeeper_core::defect::Defect;
    let Ok(name) = std::env::var("PLANTED_DEFECT") else { return Defects::default() };
    let defect = match name.as_str() {
        "CommitWithoutQuorum" => Defect::CommitWithoutQuorum,
        "AckBeforeDurable" => Defect::AckBeforeDurable,
        "NoTruncation" => Defect::NoTruncation,
        "ElectionIgnoresZxid" => Defect::ElectionIgnoresZxid,
        _ => panic!("PLANTED_DEFECT={name}: this bug cannot be injected here"),
    };
    warn!("this server runs with an injected bug, for testing: {name}");
    Defects::injected(defect)
}

/// Release builds have no bugs to inject.
#[cfg(not(debug_assertions))]
fn defects() -> Defects {
    Defects::default()
}

fn replica(config: &Config, seed: u64) -> ReplicaConfig {
    let (sessions, tree, snapshots) = (&config.sessions, &config.tree, &config.snapshots);
    let plain = Timing::default();
    // A standalone server has no followers, so it keeps no recent transactions in memory.
    let alone = ReplicaConfig { seed, history_bytes: 0, ..ReplicaConfig::default() };
    let within = config.ensemble.as_ref().map_or(alone.clone(), |ensemble| ReplicaConfig {
        id: ServerId(ensemble.id),
        quorum: Quorum::majority(ensemble.ids(true).map(ServerId)),
        timing: Timing {
            heartbeat: ensemble.heartbeat,
            silence_min: ensemble.silence_min,
            silence_max: ensemble.silence_max,
            sync: ensemble.catch_up,
            disk_stall: plain.disk_stall.max(ensemble.silence_max),
            ..plain
        },
        hold_clients: ensemble.hold_clients,
        read_only_after: ensemble.read_only_after,
        history_bytes: history_bytes(config, ensemble),
        bootstrap: ensemble.bootstrap,
        leader_serves: ensemble.leader_serves,
        uses_observer_master: ensemble.uses_observer_master,
        local_sessions: ensemble.local_sessions,
        // With reconfigEnabled=true the configuration has been checked for lines that cannot be read here.
        reconfig: Membership::read(&ensemble.zookeeper_text())
            .map(|(members, _)| ReconfigConfig { standalone: ensemble.reconfig.standalone, members }),
        ..alone
    });
    ReplicaConfig {
        reconfig_enabled: config.settings.is_on(&keys::RECONFIG),
        clickhouse_compatibility: config.settings.is_on(&keys::CLICKHOUSE_COMPATIBILITY),
        tick: sessions.tick.min(EXPIRY_GRANULARITY),
        min_session_timeout_ms: millis(sessions.min_timeout),
        max_session_timeout_ms: millis(sessions.max_timeout),
        prepare: PrepareConfig {
            extended_types: tree.extended_types,
            enforce_quota: tree.enforce_quota,
            skip_acl: config.access.skip_acl,
            schemes: Schemes {
                without_digest: config.access.digest.is_none(),
                x509: config.tls.is_some(),
                x509_names: config.access.alternative_name.is_some(),
                sasl: config.access.names_sasl_users,
            },
            memory_short: false,
            clickhouse: config.clients.clickhouse.is_some(),
        },
        snap_count: u64::from(snapshots.every_transactions),
        // Many files spell out ZooKeeper's default. Only a lower count asks for short restarts at any price.
        snap_log_ratio: if u64::from(snapshots.every_transactions) < within.snap_count {
            0
        } else {
            SNAPSHOT_LOG_RATIO
        },
        snap_bytes: snapshot_bytes(config),
        reap_interval: tree.container_check_interval,
        reap_per_minute: tree.container_max_per_minute,
        reap_never_used_ms: tree.container_max_never_used.map_or(0, |age| i64::from(millis(age))),
        leave: config.settings.text(&keys::LEAVE).and_then(parse_ensemble_id),
        copies: !config.takeover.is_empty(),
        took_over: Record::read(&config.data.dir).is_some_and(|record| record.votes.decided.is_some()),
        defects: defects(),
        ..within
    }
}

/// Returns the bytes of recent transactions that are kept in memory. With the default setting they must not fill it.
fn history_bytes(config: &Config, ensemble: &Ensemble) -> u64 {
    if config.settings.given(&keys::HISTORY_BYTES).is_some() {
        return ensemble.history_bytes;
    }
    memory_bound(config).history(ensemble.history_bytes)
}

/// Returns the number of log bytes between two snapshots. Three snapshots and the log since the oldest are kept; with the default
/// setting they must not fill the log's disk.
fn snapshot_bytes(config: &Config) -> u64 {
    let set = config.snapshots.every_log_bytes.unwrap_or(u64::MAX);
    if config.settings.given(&keys::SNAP_SIZE_LIMIT).is_some() {
        return set;
    }
    // The directory may not exist yet.
    let dir = std::path::absolute(&config.data.log_dir).unwrap_or_default();
    let space = dir.ancestors().find(|there| there.exists()).and_then(space_of);
    space.map_or(set, |space| set.min(space.total / SNAPSHOTS_PER_DISK))
}

fn frontend(config: &Config) -> FrontendConfig {
    let access = &config.access;
    let since = wall().0;
    FrontendConfig {
        limits: config.limits.clients.clone(),
        max_event_backlog: config.clients.max_unsent,
        max_reply: config.clients.max_unsent.saturating_mul(LONGEST_RESPONSE),
        iteration_work: ringkeeper_core::work::ITERATION,
        super_digest: access.super_digest.as_ref().map(|digest| digest.expose().to_owned()),
        digest: access.digest,
        ensemble_names: access.ensemble_names.clone(),
        skip_acl: access.skip_acl,
        required_schemes: access.required_schemes.clone().unwrap_or_default(),
        only_report: access.only_report,
        members: config.ensemble.as_ref().map(|ensemble| Members { text: ensemble.zookeeper_text().into(), since }),
        slow_threshold: config.slow_request,
        audit: config.audit.is_some(),
        clickhouse: config.clients.clickhouse.clone(),
        clickhouse_compatibility: config.settings.is_on(&keys::CLICKHOUSE_COMPATIBILITY),
        upgrade_sessions: config.ensemble.as_ref().is_some_and(|ensemble| ensemble.upgrade_sessions),
        ..FrontendConfig::default()
    }
}

fn sockets(config: &Config, limiter: ConnectionLimiter, tls: Option<TlsEndpoint>) -> SocketsConfig {
    let clients = &config.clients;
    let words = Word::ALL.into_iter();
    SocketsConfig {
        rules: Rules {
            max_frame: clients.max_frame,
            words: words
                .map(|word| ringkeeper_net::Word { name: word.bytes(), argument_bytes: word.argument_bytes() })
                .collect(),
        },
        limiter,
        options: SocketOptions { keepalive: clients.keepalive },
        tls,
        max_unsent: clients.max_unsent,
    }
}

fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

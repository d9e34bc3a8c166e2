//! Turns settings into [`Config`]: computes defaults that depend on other settings, and checks settings against each
//! other. Each value has already been validated on its own, so parsing it again here cannot fail.

use super::tls::PeerKind;
use super::{
    Audit, Clients, Config, Cores, Data, Executors, Logging, LoggingFormat, Profile, RuntimeChoice, Sessions,
    Snapshots, TreeRules,
};
use super::{access, admin, ensemble, limits, log, ports, sasl, takeover, tls};
use crate::four_letter::{Whitelist, Word};
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Settings, Source, keys};
use ringkeeper_core::frontend::ClickHouseConfig;
use std::path::PathBuf;

/// Minimum number of snapshots that are kept, as in ZooKeeper.
const MIN_RETAINED_SNAPSHOTS: u32 = 3;
/// ZooKeeper's default bounds of the session timeout, in units of `tickTime`.
const DEFAULT_MIN_SESSION_TICKS: i64 = 2;
const DEFAULT_MAX_SESSION_TICKS: i64 = 20;
/// Cores from which there are client executors by default. One core is left for the replica, and one for the kernel and
/// background threads; a single client executor would only move the limit to another thread.
const MIN_CORES_FOR_CLIENTS: usize = 4;
/// Beyond this number of client executors, the replica is the limit.
const MAX_DEFAULT_CLIENT_CORES: usize = 8;
/// Connections that stay on the replica's executor by default. So few rarely saturate it, and their requests cross no
/// threads there.
const REPLICA_CONNECTIONS: usize = 8;

/// Builds the configuration; `None` only if `dataDir` is missing or invalid. A result must not be used if `problems`
/// has errors.
pub fn build(mut settings: Settings, cores: Cores, problems: &mut Problems) -> Option<Config> {
    let executors = build_executors(&mut settings, cores);
    let data = build_data(&mut settings, problems);
    // The ensemble comes before the clients, because a server's entry may carry the client address.
    let ensemble = ensemble::build(&mut settings, data.as_ref().map(|data| data.dir.as_path()), problems);
    let clients = build_clients(&settings);
    let tls = tls::build(&settings, PeerKind::Clients, problems);
    let limits = limits::build(&settings, problems);
    let log = log::build(&mut settings, problems);
    let runtime = build_runtime(&settings);
    let sessions = build_sessions(&mut settings, problems);
    let admin = admin::build(&mut settings, problems);
    ports::check(&settings, &clients, ensemble.as_ref(), &admin, problems);
    let access = access::build(&settings, problems);
    Some(Config {
        data: data?,
        clients,
        tls,
        limits,
        sessions,
        tree: build_tree_rules(&settings),
        names: sasl::name_rules(&settings),
        access,
        log,
        snapshots: build_snapshots(&settings, problems),
        executors,
        runtime,
        ensemble,
        takeover: takeover::build(&settings, &admin, problems),
        words: build_whitelist(&settings),
        admin,
        slow_request: Some(settings.millis(&keys::SLOW_REQUEST)).filter(|threshold| !threshold.is_zero()),
        logging: build_logging(&settings),
        audit: build_audit(&settings),
        settings,
    })
}

/// Reads the whitelist of four-letter words. Read-only mode adds `isro`: clients of a read-only server send it to the
/// other servers to find one that accepts writes.
fn build_whitelist(settings: &Settings) -> Whitelist {
    let given = Whitelist::parse(settings.text(&keys::WORDS_WHITELIST).unwrap_or_default());
    if settings.is_on(&keys::READ_ONLY) { given.with(Word::Isro) } else { given }
}

fn build_data(settings: &mut Settings, problems: &mut Problems) -> Option<Data> {
    let Some(dir) = settings.text(&keys::DATA_DIR).map(PathBuf::from) else {
        let name = keys::DATA_DIR.name;
        // An invalid value, or a file whose lines could not be parsed, has been reported already.
        let is_unparsed =
            |problem: &Problem| problem.subject.is_empty() && matches!(problem.source, Source::File { .. });
        if !problems.errors.iter().any(|problem| problem.setting_name.as_deref() == Some(name) || is_unparsed(problem))
        {
            let hint = "pass --data-dir DIR, or set dataDir=DIR in the configuration file";
            problems.reject(Problem::at(Source::Default, name, "is not set", hint));
        }
        return None;
    };
    if settings.given(&keys::DATA_LOG_DIR).is_none() {
        settings.derive(&keys::DATA_LOG_DIR, dir.display().to_string(), "dataDir");
    }
    let log_dir = settings.text(&keys::DATA_LOG_DIR).map_or_else(|| dir.clone(), PathBuf::from);
    Some(Data {
        dir,
        log_dir,
        create: settings.is_on(&keys::DATADIR_AUTOCREATE),
        creates_tree: settings.is_on(&keys::DB_AUTOCREATE),
    })
}

fn build_executors(settings: &mut Settings, Cores { count, are_contended }: Cores) -> Executors {
    let dedicated = settings.is(&keys::PROFILE, "dedicated");
    let profile = if dedicated { Profile::Dedicated } else { Profile::Shared };
    let mut replica_connections = 0;
    if settings.given(&keys::CLIENT_CORES).is_none() {
        let (client_cores, from) = match count {
            1 => (0, "1 core".to_owned()),
            ..MIN_CORES_FOR_CLIENTS => (0, format!("{count} cores")),
            // Beside a busy neighbour, each thread that a write passes would wait for a CPU.
            _ if are_contended && !dedicated => (0, "a container without a CPU quota or CPU set".to_owned()),
            _ => ((count - 2).min(MAX_DEFAULT_CLIENT_CORES), format!("{count} cores")),
        };
        settings.derive(&keys::CLIENT_CORES, client_cores.to_string(), &from);
        replica_connections = REPLICA_CONNECTIONS;
    }
    if settings.given(&keys::EXECUTOR_PIN).is_none() {
        settings.derive(&keys::EXECUTOR_PIN, dedicated.to_string(), &format!("profile={}", profile.name()));
    }
    let client_cores = u16::try_from(settings.int(&keys::CLIENT_CORES)).expect("the table bounds the client cores");
    Executors { profile, client_cores, replica_connections }
}

fn build_runtime(settings: &Settings) -> RuntimeChoice {
    if settings.is(&keys::RUNTIME, "glommio") { RuntimeChoice::Glommio } else { RuntimeChoice::Epoll }
}

fn build_clients(settings: &Settings) -> Clients {
    let address = settings.address(&keys::CLIENT_PORT_ADDRESS, &keys::CLIENT_PORT);
    let secure = settings.text(&keys::SECURE_CLIENT_PORT);
    let secure = secure.map(|_| settings.address(&keys::SECURE_CLIENT_PORT_ADDRESS, &keys::SECURE_CLIENT_PORT));
    let unified = settings.is_on(&keys::CLIENT_PORT_UNIFICATION);
    let plain = !settings.is_tls_only();
    let clickhouse = settings.is_on(&keys::CLICKHOUSE_EXTENSIONS).then(|| ClickHouseConfig {
        max_request: settings.count(&keys::MAX_BUFFER),
        extended_types: settings.is_on(&keys::EXTENDED_TYPES),
        availability_zone: settings.text(&keys::CLICKHOUSE_ZONE).map(str::to_owned),
    });
    Clients {
        clickhouse,
        plain,
        unified,
        secure,
        address,
        // -1 selects the server's default.
        backlog: u32::try_from(settings.int(&keys::CLIENT_PORT_LISTEN_BACKLOG)).ok(),
        keepalive: settings.is_on(&keys::CLIENT_KEEPALIVE),
        max_frame: settings.count(&keys::MAX_BUFFER),
        max_unsent: usize::try_from(settings.size(&keys::CONNECTION_UNSENT)).unwrap_or(usize::MAX),
    }
}

fn build_sessions(settings: &mut Settings, problems: &mut Problems) -> Sessions {
    let tick = settings.int(&keys::TICK_TIME);
    for (key, ticks) in [
        (&keys::MIN_SESSION_TIMEOUT, DEFAULT_MIN_SESSION_TICKS),
        (&keys::MAX_SESSION_TIMEOUT, DEFAULT_MAX_SESSION_TICKS),
    ] {
        if settings.int(key) < 0 {
            settings.derive(key, (ticks * tick).to_string(), &format!("{ticks} × tickTime"));
        }
    }
    let min_timeout = settings.millis(&keys::MIN_SESSION_TIMEOUT);
    let max_timeout = settings.millis(&keys::MAX_SESSION_TIMEOUT);
    if min_timeout > max_timeout
        && let Some(given) = settings.given(&keys::MIN_SESSION_TIMEOUT)
    {
        let reason = format!("is larger than maxSessionTimeout={}", max_timeout.as_millis());
        let problem = Problem::new(given, reason, "adjust one of the two settings");
        // If the minimum is only derived, point the operator to where the maximum was set.
        let source = match (&given.source, settings.given(&keys::MAX_SESSION_TIMEOUT)) {
            (Source::Derived(_), Some(max)) => max.source.clone(),
            (source, _) => source.clone(),
        };
        problems.reject(Problem { source, ..problem });
    }
    Sessions { tick: settings.millis(&keys::TICK_TIME), min_timeout, max_timeout }
}

fn build_tree_rules(settings: &Settings) -> TreeRules {
    let never_used = settings.millis(&keys::CONTAINER_MAX_NEVER_USED);
    TreeRules {
        extended_types: settings.is_on(&keys::EXTENDED_TYPES),
        enforce_quota: settings.is_on(&keys::ENFORCE_QUOTA),
        container_check_interval: settings.millis(&keys::CONTAINER_CHECK_INTERVAL),
        container_max_per_minute: settings.count(&keys::CONTAINER_MAX_PER_MINUTE),
        container_max_never_used: Some(never_used).filter(|age| !age.is_zero()),
    }
}

fn build_snapshots(settings: &Settings, problems: &mut Problems) -> Snapshots {
    let wanted = settings.count(&keys::SNAP_RETAIN_COUNT);
    if wanted < MIN_RETAINED_SNAPSHOTS {
        let reason = format!("is below the minimum; {MIN_RETAINED_SNAPSHOTS} snapshots are kept");
        problems.warn(settings.problem(&keys::SNAP_RETAIN_COUNT, reason, ""));
    }
    // Both -1 and 0 disable this trigger.
    let log_kib = u64::try_from(settings.int(&keys::SNAP_SIZE_LIMIT)).unwrap_or(0);
    Snapshots {
        every_transactions: settings.count(&keys::SNAP_COUNT),
        every_log_bytes: Some(log_kib * 1024).filter(|bytes| *bytes > 0),
        retain: wanted.max(MIN_RETAINED_SNAPSHOTS),
        max_rate: Some(settings.size(&keys::SNAPSHOT_RATE)).filter(|rate| *rate > 0),
        zstd_level: i32::try_from(settings.int(&keys::SNAPSHOT_ZSTD_LEVEL)).expect("the table bounds the level"),
    }
}

fn build_audit(settings: &Settings) -> Option<Audit> {
    settings.is_on(&keys::AUDIT).then(|| Audit {
        file: settings.text(&keys::AUDIT_FILE).map(PathBuf::from),
        json: settings.is(&keys::AUDIT_FORMAT, "json"),
        max_bytes: settings.size(&keys::AUDIT_FILE_BYTES),
        files: settings.count(&keys::AUDIT_FILES),
    })
}

fn build_logging(settings: &Settings) -> Logging {
    let json = settings.is(&keys::LOGGING_FORMAT, "json");
    Logging {
        filter: settings.text(&keys::LOGGING_LEVEL).unwrap_or("info").to_owned(),
        format: if json { LoggingFormat::Json } else { LoggingFormat::Text },
    }
}

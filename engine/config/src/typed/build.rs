//! Turns settings into [`Config`]: computes defaults that depend on other settings, and checks settings against each
//! other. Each value has already been validated on its own, so parsing it again here cannot fail.

use super::tls::PeerKind;
use super::{
    Access, AlternativeName, Audit, Clients, Config, Data, Executors, Log, Logging, LoggingFormat, Profile,
    RuntimeChoice, Sessions, Snapshots, TreeRules, driver_name,
};
use super::{admin, ensemble, limits, sasl, takeover, tls};
use crate::four_letter::{Whitelist, Word};
use crate::settings::problem::{Problem, Problems};
use crate::settings::values::{list, parse_durability};
use crate::settings::{Settings, Source, keys, zookeeper};
use ringkeeper_core::acl::DigestAlgorithm;
use ringkeeper_core::frontend::ClickHouseConfig;
use ringkeeper_core::text::Risk;
use ringkeeper_txnlog::config::{DriverKind, Durability};
use std::path::PathBuf;
use std::time::Duration;

/// Minimum number of snapshots that are kept, as in ZooKeeper.
const MIN_RETAINED: u32 = 3;
/// Maximum number of client executors that the server chooses by itself.
const MAX_CLIENT_CORES: usize = 8;

/// Builds the configuration; `None` only if a required setting is missing, which is then among the problems.
pub fn build(mut settings: Settings, cores: usize, problems: &mut Problems) -> Option<Config> {
    let executors = build_executors(&mut settings, cores);
    let data = build_data(&mut settings, problems);
    // The ensemble comes before the clients, because a server's entry may carry the client address.
    let ensemble = ensemble::build(&mut settings, data.as_ref().map(|data| data.dir.as_path()), problems);
    let clients = build_clients(&settings);
    let tls = tls::build(&settings, PeerKind::Clients, problems);
    let limits = limits::build(&settings, problems);
    let log = build_log(&mut settings, problems);
    let runtime = build_runtime(&settings);
    let sessions = build_sessions(&mut settings, problems);
    let admin = admin::build(&mut settings, problems);
    super::ports::check(&settings, &clients, ensemble.as_ref(), &admin, problems);
    let access = build_access(&settings, problems);
    Some(Config {
        data: data?,
        clients,
        tls,
        limits,
        sessions,
        tree: build_tree_rules(&settings),
        names: sasl::names(&settings),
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
        if !problems.errors.iter().any(|problem| problem.subject.starts_with(name)) {
            let hint = "pass --data-dir DIR, or set dataDir=DIR in the configuration file";
            problems.reject(Problem::at(Source::Default, name, "is not set", hint));
        }
        return None;
    };
    if settings.given(&keys::DATA_LOG_DIR).is_none() {
        settings.derive(&keys::DATA_LOG_DIR, dir.display().to_string(), "dataDir");
    }
    let log_dir = settings.text(&keys::DATA_LOG_DIR).map_or_else(|| dir.clone(), PathBuf::from);
    Some(Data { dir, log_dir, create: settings.is_on(&keys::DATADIR_AUTOCREATE) })
}

fn build_executors(settings: &mut Settings, cores: usize) -> Executors {
    let dedicated = settings.is(&keys::PROFILE, "dedicated");
    let profile = if dedicated { Profile::Dedicated } else { Profile::Shared };
    if settings.given(&keys::CLIENT_CORES).is_none() {
        let client_cores = if dedicated { (cores / 2).clamp(1, MAX_CLIENT_CORES) } else { 0 };
        let from = format!("profile={}, {cores} cores", profile.name());
        settings.derive(&keys::CLIENT_CORES, client_cores.to_string(), &from);
    }
    if settings.given(&keys::EXECUTOR_PIN).is_none() {
        settings.derive(&keys::EXECUTOR_PIN, dedicated.to_string(), &format!("profile={}", profile.name()));
    }
    let client_cores = u16::try_from(settings.int(&keys::CLIENT_CORES)).expect("the table bounds the client cores");
    Executors { profile, client_cores }
}

fn build_runtime(settings: &Settings) -> RuntimeChoice {
    let is_glommio = settings.is(&keys::RUNTIME, "glommio") || settings.is(&keys::RUNTIME, "io_uring");
    if is_glommio { RuntimeChoice::Glommio } else { RuntimeChoice::Epoll }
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
    for (key, ticks) in [(&keys::MIN_SESSION_TIMEOUT, 2), (&keys::MAX_SESSION_TIMEOUT, 20)] {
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
        // The problem names the source of the setting that was given.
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

fn build_access(settings: &Settings, problems: &mut Problems) -> Access {
    let (sasl, sasl_failure) = match sasl::build(settings, problems) {
        Ok(sasl) => (sasl, None),
        Err(failure) => (None, Some(failure)),
    };
    if settings.is_on(&keys::SKIP_ACL) {
        problems.warn(settings.problem(&keys::SKIP_ACL, Risk::NoAcls.to_string(), ""));
    }
    Access {
        super_subject: settings.text(&keys::X509_SUPER_USER).map(str::to_owned),
        alternative_name: alternative_name(settings, problems),
        super_digest: settings.secret(&keys::SUPER_DIGEST),
        digest: settings
            .is_on(&keys::DIGEST)
            .then(|| settings.text(&keys::DIGEST_ALGORITHM).and_then(DigestAlgorithm::parse).unwrap_or_default()),
        ensemble_names: ensemble_names(settings),
        skip_acl: settings.is_on(&keys::SKIP_ACL),
        only_report: settings.is_on(&keys::ENFORCE_AUTH_DRY_RUN),
        required_schemes: sasl::required_schemes(settings, sasl.is_some() || sasl_failure.is_some(), problems),
        sasl_failure,
        names_sasl_users: sasl.is_some() || zookeeper::has_provider(settings, "SASL"),
        sasl,
    }
}

fn alternative_name(settings: &Settings, problems: &mut Problems) -> Option<AlternativeName> {
    if !settings.text(&keys::X509_ID_TYPE)?.eq_ignore_ascii_case("SAN") {
        return None;
    }
    let text = |key| settings.text(key).unwrap_or_default().to_owned();
    let name = AlternativeName {
        kind: text(&keys::X509_ID_SAN_TYPE).parse().expect("the table has the kinds"),
        matching: text(&keys::X509_ID_SAN_MATCH),
        extract: text(&keys::X509_ID_SAN_EXTRACT),
        group: settings.count(&keys::X509_ID_SAN_GROUP) as usize,
    };
    if regex::Regex::new(&name.extract).is_ok_and(|pattern| name.group >= pattern.captures_len()) {
        let reason =
            format!("refers to a capture group that {}={} does not have", keys::X509_ID_SAN_EXTRACT.name, name.extract);
        problems.reject(settings.problem(
            &keys::X509_ID_SAN_GROUP,
            reason,
            "groups are numbered by their opening parentheses",
        ));
    }
    Some(name)
}

fn ensemble_names(settings: &Settings) -> Option<Vec<String>> {
    let names = settings.text(&keys::ENSEMBLE_AUTH_NAME);
    let names = names.map(|names| list(names).map(str::to_owned).collect());
    names.or_else(|| zookeeper::has_provider(settings, "Ensemble").then(Vec::new))
}

fn build_log(settings: &mut Settings, problems: &mut Problems) -> Log {
    let drivers = [DriverKind::UringDsync, DriverKind::UringFdatasync, DriverKind::Thread];
    let driver = drivers.into_iter().find(|driver| settings.is(&keys::LOG_DRIVER, driver_name(*driver)));
    const BLOCK_BYTES: u64 = 4096;
    const DEFAULT_BATCH_BYTES: i64 = 4 << 20;
    // The default, which `doctor` also recommends, fits every segment size: a write ends with its segment anyway.
    let batch_bytes = settings.int(&keys::LOG_BATCH_MAX_BYTES);
    if batch_bytes != DEFAULT_BATCH_BYTES && batch_bytes > settings.int(&keys::LOG_SEGMENT_BYTES) {
        let reason = format!("is greater than log.segment.bytes={}", settings.int(&keys::LOG_SEGMENT_BYTES));
        problems.reject(settings.problem(&keys::LOG_BATCH_MAX_BYTES, reason, "adjust one of the two settings"));
    }
    let sync_delay = Duration::from_micros(settings.size(&keys::LOG_SYNC_DELAY));
    if !sync_delay.is_zero() {
        let reason = Risk::SlowFsync.to_string();
        problems.warn(settings.problem(&keys::LOG_SYNC_DELAY, reason, "remove it unless this is a benchmark"));
    }
    Log {
        driver: driver.unwrap_or(DriverKind::Auto),
        sync_delay,
        durability: resolve_durability(settings, problems),
        batch_max_bytes: settings.count(&keys::LOG_BATCH_MAX_BYTES),
        batch_max_delay: Duration::from_micros(settings.size(&keys::LOG_BATCH_MAX_DELAY)),
        segment_bytes: settings.size(&keys::LOG_SEGMENT_BYTES).next_multiple_of(BLOCK_BYTES),
        slow_write: settings.millis(&keys::FSYNC_WARNING),
    }
}

/// Reads the durability from `log.durability`, or else from `forceSync`. `forceSync=no` causes a warning, because it is
/// often copied without knowing that it can lose writes.
fn resolve_durability(settings: &mut Settings, problems: &mut Problems) -> Durability {
    let force = settings.is_on(&keys::FORCE_SYNC);
    let given = settings.text(&keys::LOG_DURABILITY).and_then(|text| parse_durability(text).ok());
    if !force {
        let (reason, hint) = match given {
            Some(_) => ("is overridden by log.durability".to_owned(), "remove it"),
            None => (Risk::LostWrites.to_string(), "set log.durability=os instead if that is intended"),
        };
        problems.warn(settings.problem(&keys::FORCE_SYNC, reason, hint));
    }
    given.unwrap_or_else(|| {
        let (durability, value, from) =
            if force { (Durability::Always, "always", "default") } else { (Durability::Os, "os", "forceSync=no") };
        settings.derive(&keys::LOG_DURABILITY, value.to_owned(), from);
        durability
    })
}

fn build_snapshots(settings: &Settings, problems: &mut Problems) -> Snapshots {
    let wanted = settings.count(&keys::SNAP_RETAIN_COUNT);
    if wanted < MIN_RETAINED {
        let reason = format!("is below the minimum; {MIN_RETAINED} snapshots are kept");
        problems.warn(settings.problem(&keys::SNAP_RETAIN_COUNT, reason, ""));
    }
    // Both -1 and 0 disable this trigger.
    let log_kib = u64::try_from(settings.int(&keys::SNAP_SIZE_LIMIT)).unwrap_or(0);
    Snapshots {
        every_transactions: settings.count(&keys::SNAP_COUNT),
        every_log_bytes: Some(log_kib * 1024).filter(|bytes| *bytes > 0),
        retain: wanted.max(MIN_RETAINED),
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

//! Tests of configurations as administrators write them, and of the messages about wrong ones.

mod chart;
mod ensemble;
mod protections;
mod sources;
mod values;

use crate::settings::problem::Problem;
use crate::typed::limits::Memory;
use crate::*;
use std::path::PathBuf;
use std::time::Duration;

/// Loads a file with this text, and flags as `key=value`.
pub(super) fn load(text: &str, flags: &[(&str, &str)]) -> Result<(Config, Problems), Problems> {
    load_with(Some(text), &[], flags)
}

/// Loads a configuration, with or without a configuration file.
fn load_with(file: Option<&str>, env: &[(&str, &str)], flags: &[(&str, &str)]) -> Result<(Config, Problems), Problems> {
    let flags = flags.iter().map(|(key, value)| SettingFlag::new(key, value, &format!("--set {key}")));
    let env = env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let file = file.map(|text| (PathBuf::from("zoo.cfg"), text.as_bytes().to_vec()));
    Config::load(&Inputs { file, env, flags: flags.collect() }, 2)
}

fn of(file: &str, env: &[(&str, &str)]) -> (Config, Vec<String>) {
    let (config, problems) = load_with(Some(file), env, &[]).unwrap();
    (config, told(&problems.warnings))
}

fn told(problems: &[Problem]) -> Vec<String> {
    problems.iter().map(ToString::to_string).collect()
}

pub(super) fn valid(text: &str) -> (Config, Vec<String>) {
    let (config, problems) = load(text, &[]).unwrap_or_else(|problems| panic!("{text:?} is refused:\n{problems}"));
    (config, told(&problems.warnings))
}

pub(super) fn refused(text: &str) -> Vec<String> {
    match load(text, &[]) {
        Ok(_) => panic!("{text:?} is accepted"),
        Err(problems) => told(&problems.errors),
    }
}

#[test]
fn zookeepers_sample_file_loads_without_warnings() {
    let (config, warnings) = valid(
        "# The number of milliseconds of each tick\ntickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir=/tmp/zookeeper\n\
         clientPort=2181\n#maxClientCnxns=60\n#autopurge.snapRetainCount=3\n",
    );
    assert_eq!(warnings, Vec::<String>::new());
    assert_eq!((&config.data.dir, &config.data.log_dir), (&"/tmp/zookeeper".into(), &"/tmp/zookeeper".into()));
    let sessions = &config.sessions;
    assert_eq!([sessions.tick, sessions.min_timeout, sessions.max_timeout].map(|time| time.as_millis()), {
        [2000, 4000, 40_000]
    });
    assert_eq!((config.limits.connections_per_address, config.limits.connections), (Some(60), None));
    assert_eq!((config.clients.address.port, config.clients.max_frame), (2181, 0xfffff));
    assert_eq!((config.log.durability, config.log.driver), (Durability::Always, DriverKind::Auto));
}

#[test]
fn data_dir_is_the_only_required_setting() {
    let inputs = Inputs { flags: vec![SettingFlag::new("dataDir", "/d", "--data-dir")], ..Inputs::default() };
    let (config, problems) = Config::load(&inputs, 8).unwrap();
    assert_eq!(problems, Problems::default());
    assert_eq!((config.clients.address.port, config.clients.address.host), (2181, None));
    assert_eq!(config.executors, Executors { profile: Profile::Shared, client_cores: 6, replica_connections: 8 });
    let problems = Config::load(&Inputs::default(), 8).unwrap_err();
    let said = "dataDir is not set; pass --data-dir DIR, or set dataDir=DIR in the configuration file";
    assert_eq!(told(&problems.errors), [said]);
}

#[test]
fn flag_over_environment_over_file_over_default() {
    let check = |flag: bool, env: bool, file: &str, value: &str, source: &str| {
        let inputs = Inputs {
            file: Some(("zoo.cfg".into(), format!("dataDir=/d\n{file}").into_bytes())),
            env: env.then(|| ("RINGKEEPER_TICK_TIME".to_owned(), "200".to_owned())).into_iter().collect(),
            flags: flag.then(|| SettingFlag::new("tickTime", "300", "--tick-time")).into_iter().collect(),
        };
        let (config, problems) = Config::load(&inputs, 1).unwrap();
        assert_eq!(problems, Problems::default());
        let shown = config.settings.effective().into_iter().find(|setting| setting.name == "tickTime").unwrap();
        assert_eq!((&*shown.value, &*shown.source.to_string()), (value, source));
    };
    check(true, true, "tickTime=100", "300", "flag --tick-time");
    check(false, true, "tickTime=100", "200", "environment RINGKEEPER_TICK_TIME");
    check(false, false, "tickTime=100", "100", "zoo.cfg:2");
    check(false, false, "", "3000", "default");
}

#[test]
fn invalid_values_are_rejected_with_location_reason_and_hint() {
    let errors =
        refused("dataDir=/d\n\ntickTime=2.5\nclientPort=99999\nsslQuorum=1\nlog.durability=never\ndataLogDir=\n");
    assert_eq!(
        errors,
        [
            "zoo.cfg:3: tickTime=2.5 is not an integer; expected an integer from 1 to 86400000 (ms), for example \
             tickTime=3000",
            "zoo.cfg:4: clientPort=99999 is greater than 65535; expected an integer from 0 to 65535, for example \
             clientPort=2181",
            "zoo.cfg:5: sslQuorum=1 is neither true nor false; expected true or false, for example sslQuorum=false",
            "zoo.cfg:6: log.durability=never is not a valid durability mode; expected always | interval:<ms> | os, for \
             example log.durability=always",
            "zoo.cfg:7: dataLogDir= is empty; expected a path, for example dataLogDir=/var/lib/ringkeeper",
        ]
    );
    assert_eq!(
        refused("dataDir=\\u00"),
        ["zoo.cfg:1: `\\u` must be followed by four hexadecimal digits; write a backslash as \\\\",]
    );
}

#[test]
fn longest_tick_gives_session_timeouts_that_fit_the_protocol() {
    let (config, _) = valid("dataDir=/d\ntickTime=1d\n");
    assert_eq!(i32::try_from(config.sessions.max_timeout.as_millis()), Ok(20 * 86_400_000));
}

#[test]
fn unknown_keys_cause_a_warning_with_a_suggestion() {
    let (_, warnings) = valid("dataDir=/d\nticktime=5\nzookeeper.snapcount=7\ncom.example.colour=red\n");
    assert_eq!(
        warnings,
        [
            "zoo.cfg:2: ticktime is not a known setting; did you mean tickTime?",
            "zoo.cfg:3: zookeeper.snapcount is not a known setting; did you mean snapCount?",
            "zoo.cfg:4: com.example.colour is not a known setting; remove it",
        ]
    );
    let problems = load("dataDir=/d", &[("tickTme", "5")]).unwrap_err();
    assert_eq!(told(&problems.errors), ["flag --set tickTme: tickTme is not a known setting; did you mean tickTime?"]);
    let (_, warnings) = of("dataDir=/d", &[("RINGKEEPER_TICKTIME", "1"), ("HOME", "/")]);
    assert!(warnings.len() == 1 && warnings[0].ends_with("did you mean RINGKEEPER_TICK_TIME?"), "{warnings:?}");
}

#[test]
fn zookeeper_prefix_of_keys_is_optional() {
    let (config, warnings) = valid("dataDir=/d\nzookeeper.snapCount=7\nzookeeper.jute.maxbuffer=0x3fffff\n");
    assert_eq!(warnings, Vec::<String>::new());
    assert_eq!((config.snapshots.every_transactions, config.clients.max_frame), (7, 0x3f_ffff));
}

#[test]
fn the_last_of_two_lines_wins_and_is_warned_about() {
    let (config, warnings) = valid("dataDir=/d\ntickTime=500\nzookeeper.tickTime=600\n");
    assert_eq!(config.sessions.tick, Duration::from_millis(600));
    assert_eq!(warnings, ["zoo.cfg:3: tickTime=600 is set twice, and overrides zoo.cfg:2; keep one of them"]);
}

#[test]
fn the_cores_decide_how_many_executors_serve_clients_with_either_profile() {
    for profile in [Profile::Shared, Profile::Dedicated] {
        for (cores, client_cores) in [(1, 0), (2, 0), (3, 0), (4, 2), (5, 3), (9, 7), (10, 8), (11, 8), (192, 8)] {
            let file = Some(("f".into(), format!("dataDir=/d\nprofile={}", profile.name()).into_bytes()));
            let (config, _) = Config::load(&Inputs { file, ..Inputs::default() }, cores).unwrap();
            assert_eq!(config.executors, Executors { profile, client_cores, replica_connections: 8 }, "{cores} cores");
            assert_eq!(config.settings.is_on(&keys::EXECUTOR_PIN), profile == Profile::Dedicated);
            let source = config.settings.given(&keys::CLIENT_CORES).unwrap().source.to_string();
            assert!(source.starts_with(&format!("{cores} core")), "{source}");
        }
    }
}

#[test]
fn a_container_without_cpus_of_its_own_keeps_one_loop_unless_it_is_told_otherwise() {
    for (setting, client_cores) in [("", 0), ("profile=dedicated", 8), ("client.cores=3", 3)] {
        let inputs =
            Inputs { file: Some(("f".into(), format!("dataDir=/d\n{setting}").into_bytes())), ..Inputs::default() };
        let (config, _) = Config::load(&inputs, crate::Cores { count: 64, are_contended: true }).unwrap();
        assert_eq!(config.executors.client_cores, client_cores, "{setting}");
    }
}

#[test]
fn explicit_client_cores_leave_no_connections_on_the_executor_of_the_replica() {
    // Two cores have no client executors by default, so 0 shows that the source counts, not the value.
    for client_cores in [0, 3] {
        let (value, line) = (client_cores.to_string(), format!("dataDir=/d\nclient.cores={client_cores}"));
        for loaded in [
            load(&line, &[]),
            load_with(Some("dataDir=/d"), &[("RINGKEEPER_CLIENT_CORES", &value)], &[]),
            load("dataDir=/d", &[("client.cores", &value)]),
        ] {
            let expected = Executors { profile: Profile::Shared, client_cores, replica_connections: 0 };
            assert_eq!(loaded.unwrap().0.executors, expected);
        }
    }
}

#[test]
fn contradictory_settings_are_rejected() {
    let check = |text: &str, said: &str| assert_eq!(refused(&format!("dataDir=/d\n{text}")), [said]);
    check("maxSessionTimeout=1000", {
        "zoo.cfg:2: minSessionTimeout=6000 is larger than maxSessionTimeout=1000; adjust one of the two settings"
    });
    check("log.segment.bytes=1048576\nlog.batch.max.bytes=2097152", {
        "zoo.cfg:3: log.batch.max.bytes=2097152 is greater than log.segment.bytes=1048576; adjust one of the two \
         settings"
    });
    check("largeRequestMaxBytes=1000\nlargeRequestThreshold=1000", {
        "zoo.cfg:3: largeRequestThreshold=1000 would reject every large request, because it is not below \
         largeRequestMaxBytes=1000; \
         adjust one of the two settings"
    });
    // A request can be as long as jute.maxbuffer, and no longer.
    for (threshold, has_side_effects) in [(8191, true), (8192, false), (8193, false)] {
        let (_, warnings) = valid(&format!("dataDir=/d\njute.maxbuffer=8192\nlargeRequestThreshold={threshold}"));
        let told = warnings.iter().any(|warning| warning.contains("already rejects such requests"));
        assert_eq!(told, !has_side_effects, "{threshold}: {warnings:?}");
    }
}

#[test]
fn limits_are_numbers_or_none() {
    let (config, warnings) = valid(
        "dataDir=/d\nglobalOutstandingLimit=500\nrequest_throttle_max_requests=300\nconnection_throttle_tokens=9\n\
         connection_throttle_fill_time=7\nlargeRequestThreshold=100\nsessions.max=4\nmemory.refuse.percent=80\n\
         nio.sessionlessCnxnTimeout=1234\nconnection_throttle_fill_count=3\n",
    );
    assert_eq!(warnings, Vec::<String>::new());
    let clients = &config.limits.clients;
    assert_eq!((clients.pending, clients.connection_pending, clients.pending_bytes), (300, 1000, 64 << 20));
    assert_eq!((clients.large_request, clients.large_bytes), (100, 104_857_600));
    assert_eq!((clients.sessions, clients.watches), (4, usize::MAX));
    assert_eq!((clients.connects.tokens, clients.connects.fill_time), (9, Duration::from_millis(7)));
    assert_eq!((clients.connects.fill_count, clients.sessionless_timeout), (3, Duration::from_millis(1234)));
    assert_eq!(config.limits.memory, Memory { bytes: None, percent: 80 });
    let (config, _) = valid(
        "dataDir=/d\noutstanding.bytes=70000000\nlargeRequestMaxBytes=5000\nlargeRequestThreshold=100\n\
         connection.outstanding.requests=7\nwatches.max=8\nconnection.watches.max=5\nmemory.limit.bytes=1000000\n",
    );
    let clients = &config.limits.clients;
    assert_eq!((clients.pending_bytes, clients.large_bytes), (70_000_000, 5000));
    assert_eq!((clients.connection_pending, clients.watches, clients.connection_watches), (7, 8, 5));
    assert_eq!(config.limits.memory.bytes, Some(1_000_000));
    let none = valid("dataDir=/d").0.limits;
    assert_eq!((none.clients.pending, none.clients.large_request, none.clients.sessions), {
        (usize::MAX, usize::MAX, usize::MAX)
    });
    assert_eq!(none.clients.connects.tokens, 0);
}

#[test]
fn session_limits_follow_the_tick_unless_given_and_must_not_cross() {
    let (config, _) = valid("dataDir=/d\ntickTime=100\nminSessionTimeout=-1\nmaxSessionTimeout=9000\n");
    let sessions = config.sessions;
    assert_eq!((sessions.min_timeout.as_millis(), sessions.max_timeout.as_millis()), (200, 9000));
}

#[test]
fn force_sync_is_an_alias_for_log_durability() {
    let (config, warnings) = valid("dataDir=/d\nforceSync=no");
    assert_eq!(config.log.durability, Durability::Os);
    assert!(warnings[0].contains("lose acknowledged writes"), "{warnings:?}");
    let (config, warnings) = valid("dataDir=/d\nforceSync=no\nlog.durability=interval:10");
    assert_eq!(config.log.durability, Durability::Interval(Duration::from_millis(10)));
    assert!(warnings[0].contains("overridden"), "{warnings:?}");
    let (config, warnings) = valid("dataDir=/d\nforceSync=yes");
    assert_eq!((config.log.durability, warnings.len()), (Durability::Always, 0));
}

#[test]
fn unsupported_security_settings_are_errors_and_others_are_warnings() {
    for text in ["authProvider.1=x", "ssl.context.supplier.class=x"] {
        assert!(refused(&format!("dataDir=/d\n{text}"))[0].contains("is not supported"), "{text}");
    }
    for text in ["sslQuorum=false", "peerType=participant", "standaloneEnabled=true", "electionAlg=3"] {
        assert_eq!(valid(&format!("dataDir=/d\n{text}")).1, Vec::<String>::new(), "{text}");
    }
    for text in ["admin.httpVersion=2", "nio.numWorkerThreads=4", "preAllocSize=65536"] {
        let (_, warnings) = valid(&format!("dataDir=/d\n{text}"));
        assert!(warnings[0].contains("has no effect"), "{warnings:?}");
    }
}

#[test]
fn secrets_are_not_shown() {
    let digest = "super:D/InIHSb7yEEbrWz8b9l71RjZJU=";
    let (config, warnings) = valid(&format!("dataDir=/d\nDigestAuthenticationProvider.superDigest={digest}"));
    assert_eq!(config.access.super_digest, Some(digest.into()));
    assert_eq!(warnings.len(), 0);
    assert!(config.settings.effective().iter().all(|setting| !setting.value.contains("D/In")));
    let (config, warnings) = valid("dataDir=/d\nDigestAuthenticationProvider.superDigest=super:hunter2");
    assert!(!warnings[0].contains("hunter2") && warnings[0].contains("plain password"), "{warnings:?}");
    assert_eq!(config.access.super_digest, None);
}

#[test]
fn enforced_authentication_needs_schemes() {
    assert!(refused("dataDir=/d\nenforce.auth.enabled=true")[0].contains("enforce.auth.schemes"));
    let (config, _) = valid("dataDir=/d\nenforce.auth.enabled=true\nenforce.auth.schemes=digest, ip");
    assert_eq!(config.access.required_schemes, Some(vec!["digest".to_owned(), "ip".to_owned()]));
    let (config, _) = valid("dataDir=/d\nenforce.auth.schemes=digest");
    assert_eq!(config.access.required_schemes, None);
    let (config, warnings) = valid("dataDir=/d\nskipACL=yes");
    assert!(
        config.access.skip_acl && warnings[0].contains("disables all ACL checks, so every client has full access"),
        "{warnings:?}"
    );
}

#[test]
fn segments_are_whole_blocks() {
    let bytes = |text: &str| valid(&format!("dataDir=/d\nlog.segment.bytes={text}")).0.log.segment_bytes;
    assert_eq!([bytes("67108864"), bytes("67108865")], [67_108_864, 67_112_960]);
}

#[test]
fn zero_means_no_limit_where_zookeeper_says_so() {
    let (config, warnings) = valid(
        "dataDir=/d\nmaxClientCnxns=0\nsnapSizeLimitInKb=0\nsnapshot.rate.bytes=0\n\
         znode.container.maxNeverUsedIntervalMs=0\nautopurge.snapRetainCount=1\nclientPortListenBacklog=-1",
    );
    assert_eq!(config.limits.connections_per_address, None);
    assert_eq!(config.clients.backlog, None);
    assert_eq!(
        config.snapshots,
        Snapshots { every_transactions: 100_000, every_log_bytes: None, retain: 3, max_rate: None, zstd_level: 1 }
    );
    assert_eq!(config.tree.container_max_never_used, None);
    assert!(warnings[0].contains("is below the minimum; 3 snapshots are kept"), "{warnings:?}");
}

#[test]
fn client_listen_address_is_resolved() {
    let check = |text, shown: &str, expected: &[&str]| {
        let address = valid(&format!("dataDir=/d\n{text}")).0.clients.address;
        let resolved: Vec<String> = address.resolve().unwrap().iter().map(ToString::to_string).collect();
        assert_eq!((&*address.to_string(), resolved), (shown, expected.iter().map(ToString::to_string).collect()));
    };
    check("clientPort=7", "*:7", &["[::]:7", "0.0.0.0:7"]);
    check("clientPortAddress=127.0.0.1", "127.0.0.1:2181", &["127.0.0.1:2181"]);
    check("clientPortAddress=[::1]", "[::1]:2181", &["[::1]:2181"]);
    check("clientPortAddress=::1", "[::1]:2181", &["[::1]:2181"]);
}

/// Every setting, with its example value, is accepted from the file unless the server refuses that setting.
#[test]
fn every_setting_of_the_table_is_accepted() {
    let files = [keys::DYNAMIC_CONFIG_FILE.name];
    let refused = |key: &&key_type::Key| matches!(key.effect, key_type::Effect::Rejected(_));
    for key in keys::all().filter(|key| !refused(key) && !key.family && !files.contains(&key.name)) {
        let example = key.example().unwrap_or("7");
        let schemes = match key.name {
            "enforce.auth.enabled" => "enforce.auth.schemes=ip\n",
            "secureClientPort" => "ssl.clientAuth=none\nssl.keyStore.location=/k\n",
            _ => "",
        };
        valid(&format!("dataDir=/d\n{schemes}{}={example}\n", key.name));
    }
}

#[test]
fn every_key_of_zookeeper_is_known() {
    let unknown: Vec<_> =
        ringkeeper_core::zookeeper_settings::names().filter(|name| keys::find(name).is_none()).collect();
    assert!(unknown.is_empty(), "{unknown:?}");
}

#[test]
fn values_are_taken_as_zookeeper_takes_them() {
    let (config, warnings) = valid(
        "dataDir=/d\nmaxClientCnxns=-1\nmaxCnxns=-1\nautopurge.purgeInterval=-1\nssl.keyStore.location=\nsnapCount=1\n\
         skipACL=YES\nforceSync=No\nenforceQuota=yes\n4lw.commands.whitelist=srvr, foo, ruok\n",
    );
    assert_eq!((config.limits.connections_per_address, config.limits.connections), (None, None));
    assert_eq!((config.snapshots.every_transactions, config.log.durability), (2, Durability::Always));
    assert!(!config.access.skip_acl && !config.tree.enforce_quota);
    assert!(config.words.admits(crate::four_letter::Word::Ruok));
    assert_eq!(
        warnings,
        [
            "zoo.cfg:6: snapCount=1 is treated as 2",
            "zoo.cfg:7: skipACL=YES is treated as no: ZooKeeper recognizes only lowercase `yes`; use skipACL=yes if \
             that is intended, or remove it",
            "zoo.cfg:8: forceSync=No is treated as yes: ZooKeeper recognizes only lowercase `no`; use forceSync=no if \
             that is intended, or remove it",
            "zoo.cfg:9: enforceQuota=yes is treated as false: as in ZooKeeper, only true enables it; use true or false",
            "zoo.cfg:10: 4lw.commands.whitelist=srvr, foo, ruok contains unknown four-letter words: foo",
        ]
    );
    // Flags and the server's own variables are taken literally.
    let (config, _) = load("dataDir=/d", &[("skipACL", "YES")]).unwrap();
    assert!(config.access.skip_acl);
    assert!(load("dataDir=/d", &[("enforceQuota", "yes")]).is_err());
}

#[test]
fn trailing_comments_and_quotes_in_values_are_reported() {
    let reason = "has a trailing comment, which the properties format treats as part of the value; \
                 move the comment to its own line";
    let (config, warnings) = valid("dataDir=/data #the big disk");
    assert_eq!(config.data.dir, PathBuf::from("/data #the big disk"));
    assert_eq!(warnings, [format!("zoo.cfg:1: dataDir=/data #the big disk {reason}")]);
    assert_eq!(refused("dataDir=/d\ntickTime=2000\t# ms"), [format!("zoo.cfg:2: tickTime=2000\t# ms {reason}")]);
    let servers = "dataDir=/d\nserver.id=2\nserver.1=a:1:2 # first\nserver.2=b:1:2\nserver.3=c:1:2";
    assert_eq!(refused(servers), [format!("zoo.cfg:3: server.1=a:1:2 # first {reason}")]);
    assert_eq!(valid("dataDir=/d#1").1, Vec::<String>::new());
    let quotes = "has quotes, which the properties format treats as part of the value; remove the quotes";
    assert_eq!(valid("dataDir=\"/d\"").1, [format!("zoo.cfg:1: dataDir=\"/d\" {quotes}")]);
    assert_eq!(refused("dataDir=/d\ntickTime='5'"), [format!("zoo.cfg:2: tickTime='5' {quotes}")]);
}

/// Hostile files lead to error messages, not to a panic.
#[test]
fn any_bytes_can_be_read() {
    let seeds: [&[u8]; 7] =
        [b"\0\xff\\", b"\\", b"\xff\xfe=\\u", b"server.=\nserver.1=", b"=\n:\n \\\n", b"dataDir", b"a=\\ud800"];
    for seed in seeds {
        let _ = Config::load(&Inputs { file: Some(("f".into(), seed.to_vec())), ..Inputs::default() }, 1);
    }
}

// Tests files as ZooKeeper's packages, images, charts and roles write them: a server starts with each of them, unchanged.

/// Directory of files with the settings of such products, written from scratch.
const SAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/fixtures/samples");

#[test]
fn the_files_of_packages_images_and_charts_are_taken_as_they_are() {
    let mut tried = 0;
    for entry in std::fs::read_dir(SAMPLES).unwrap() {
        let path = entry.unwrap().path();
        let file = Some((path.clone(), std::fs::read(&path).unwrap()));
        // On a real machine the number is in `myid`.
        let env = vec![("ZOO_MY_ID".to_owned(), "1".to_owned())];
        let (config, problems) = Config::load(&Inputs { file, env, flags: Vec::new() }, 2)
            .unwrap_or_else(|problems| panic!("{} is refused:\n{problems}", path.display()));
        let unknown = problems.warnings.iter().find(|problem| problem.reason.contains("not a known setting"));
        assert_eq!(unknown, None, "{}", path.display());
        let text = std::fs::read_to_string(&path).unwrap();
        assert_eq!(config.ensemble.is_some(), text.contains("server.2="), "{}", path.display());
        tried += 1;
    }
    assert!(tried > 10, "{tried}");
}

#[test]
fn a_misspelled_flag_does_not_hide_the_missing_data_directory() {
    let problems = load("", &[("dataDirs", "/d")]).unwrap_err();
    assert!(problems.to_string().contains("dataDir is not set"), "{problems}");
}

#[test]
fn an_unreadable_variable_file_is_reported_once() {
    let dir = tempfile::tempdir().unwrap();
    let missing = dir.path().join("missing");
    let env = [("ZOO_ENABLE_QUORUM_AUTH_FILE", missing.to_str().unwrap())];
    let problems = load_with(None, &env, &[("dataDir", "/d")]).unwrap_err();
    assert_eq!(problems.errors.len(), 1, "{problems}");
}

#[test]
fn a_removed_server_reports_its_corrupt_address_record() {
    let dir = tempfile::tempdir().unwrap();
    let dynamic = dir.path().join("zoo.cfg.dynamic");
    std::fs::write(&dynamic, "server.1=a:1:2\nserver.2=b:1:2\n").unwrap();
    std::fs::write(dir.path().join(address_record::FILE), [0]).unwrap();
    let text = format!("reconfigEnabled=true\ndynamicConfigFile={}", dynamic.display());
    let problems = load(&text, &[("dataDir", dir.path().to_str().unwrap()), ("server.id", "3")]).unwrap_err();
    assert!(problems.to_string().contains("addresses is corrupt"), "{problems}");
    assert_eq!(problems.status(), exit::Status::Identity);
}

//! Tests of `server.N` lines and the settings that depend on them.

use super::{load, refused, valid};
use crate::four_letter::Word;
use crate::*;
use ringkeeper_core::membership::Membership;
use std::time::Duration;

/// Three voters and an observer.
const LINES: &str = "server.1=zk1:2888:3888\nserver.2=zk2:2888:3888;2199\nserver.10=zk10:2888:3888\nserver.4=zk4:2888:3888:observer;[::]:2181\n";

fn ensemble(text: &str, id: &str) -> (Config, Vec<String>) {
    let text = format!("dataDir=/nowhere/of/ringkeeper\n{text}");
    let (config, problems) = load(&text, &[("server.id", id)]).unwrap_or_else(|problems| panic!("{problems}"));
    (config, problems.warnings.iter().map(ToString::to_string).collect())
}

/// Returns the errors in these lines, for the server with this number.
fn reason(text: &str, id: &str) -> Vec<String> {
    match load(&format!("dataDir=/nowhere/of/ringkeeper\n{text}"), &[("server.id", id)]) {
        Ok(_) => panic!("{text:?} is accepted"),
        Err(problems) => problems.errors.iter().map(ToString::to_string).collect(),
    }
}

#[test]
fn ensemble_config_has_its_members_and_timeouts() {
    let (config, warnings) = ensemble(&format!("{LINES}initLimit=5\ntickTime=2000\n"), "2");
    assert_eq!(warnings, Vec::<String>::new());
    let ensemble = config.ensemble.clone().unwrap();
    assert_eq!((ensemble.id, ensemble.name.as_str(), ensemble.listen_on_all), (2, "ringkeeper", false));
    assert_eq!(ensemble.members.iter().map(|member| member.id).collect::<Vec<_>>(), [1, 2, 4, 10]);
    assert_eq!(ensemble.observer_ids().collect::<Vec<_>>(), [4]);
    assert_eq!(ensemble.me().peer, [("zk2".to_owned(), 2888)]);
    assert_eq!(ensemble.me().peer_text(), "zk2:2888");
    let millis = Duration::from_millis;
    assert_eq!((ensemble.heartbeat, ensemble.hold_clients), (millis(40), millis(5000)));
    assert_eq!(ensemble.read_only_after, None);
    assert_eq!((ensemble.silence_min, ensemble.silence_max), (millis(170), millis(1500)));
    assert_eq!((ensemble.catch_up, ensemble.history_bytes), (millis(10_000), 16 << 20));
    let refuses = self::ensemble(&format!("{LINES}ensemble.repair=refuse\n"), "2").0.ensemble.unwrap();
    assert_eq!((ensemble.bootstrap, ensemble.repair, refuses.repair), (false, true, false));
    assert_eq!(config.clients.address.port, 2199, "the client port of its own line");
    let said = config.announcement();
    let expected =
        "server 2 of ensemble ringkeeper (voters 1 2 10, observers 4), peers on zk2:2888, clients on *:2199; ";
    assert!(said.starts_with(expected), "{said}");
}

#[test]
fn a_server_becomes_read_only_after_a_tick_but_not_before_two_seconds() {
    let (config, warnings) = ensemble(&format!("{LINES}readonlymode.enabled=true\ntickTime=100\n"), "2");
    assert_eq!(warnings, Vec::<String>::new());
    assert_eq!(config.ensemble.unwrap().read_only_after, Some(Duration::from_secs(2)));
    assert!(config.words.admits(Word::Isro) && !config.words.admits(Word::Stat), "clients ask for it");
    let (config, _) = ensemble(&format!("{LINES}readonlymode.enabled=true\ntickTime=2500\n"), "2");
    assert_eq!(config.ensemble.unwrap().read_only_after, Some(Duration::from_millis(2500)));
}

#[test]
fn at_most_one_server_entry_means_standalone() {
    let (config, warnings) = valid("dataDir=/d\nserver.1=localhost:2888:3888;127.0.0.1:2199\ninitLimit=5\n");
    assert_eq!((config.clients.address.port, config.clients.address.host.as_deref()), (2199, Some("127.0.0.1")));
    assert_eq!(config.ensemble, None);
    assert!(config.announcement().starts_with("standalone server, clients on 127.0.0.1:2199; "));
    assert_eq!(warnings, ["zoo.cfg:3: initLimit=5 has no effect on a standalone server"]);
    assert_eq!(valid("dataDir=/d\nclientPort=7\nserver.1=localhost:2888:3888").0.clients.address.port, 7);
    assert!(refused("dataDir=/d\nserver.1=a:1:2:observer")[0].contains("observer without an ensemble"));
    assert!(refused("dataDir=/d\nclientPort=1\nserver.1=a:1:2;2")[0].contains("contradicts clientPort"));
    assert!(refused("dataDir=/d\nserver.1=a")[0].contains("has no port"));
    assert_eq!(
        refused("dataDir=/d\nserver.1=a:1:2\nserver.id=2"),
        ["zoo.cfg:3: server.id=2 does not match the only server entry, server.1; correct whichever is wrong"]
    );
    assert_eq!(
        valid("dataDir=/d\npeerType=observer").1,
        ["zoo.cfg:2: peerType=observer has no effect: a standalone server cannot be an observer; \
          add the server.N entries of all members, or remove peerType"]
    );
}

/// Returns the number that the server gets from its `myid` and these flags.
fn id(text: &str, flags: &[(&str, &str)]) -> Result<u8, Vec<String>> {
    match load(text, flags) {
        Ok((config, _)) => Ok(config.ensemble.unwrap().id),
        Err(problems) => Err(problems.errors.iter().map(ToString::to_string).collect()),
    }
}

#[test]
fn server_id_comes_from_myid_or_a_flag_and_they_must_agree() {
    let dir = tempfile::tempdir().unwrap();
    let myid = dir.path().join("myid");
    let text = format!("dataDir={}\n{LINES}", dir.path().display());
    let id = |flags: &[(&str, &str)]| id(&text, flags);
    let myid_path = myid.display();
    let missing = format!(
        "the server ID is unknown: {myid_path} does not exist; \
         check that the dataDir volume is mounted; if it is, pass --id N, or write the N of this server's server.N \
         entry to that file"
    );
    assert_eq!(id(&[]), Err(vec![missing]));
    assert_eq!(id(&[("server.id", "1")]), Ok(1));
    std::fs::write(&myid, " 4\n").unwrap();
    assert_eq!(id(&[]), Ok(4));
    assert_eq!(id(&[("server.id", "4")]), Ok(4));
    let contradiction = format!(
        "flag --set server.id: server.id=2 contradicts {myid_path}, which contains 4; \
         correct whichever is wrong: a data directory belongs to exactly one server"
    );
    assert_eq!(id(&[("server.id", "2")]), Err(vec![contradiction]));
    let shown = load(&text, &[]).unwrap().0.settings.effective();
    let shown = shown.iter().find(|setting| setting.name == "server.id").unwrap();
    assert_eq!((shown.value.as_str(), shown.source.to_string()), ("4", myid_path.to_string()));
}

#[test]
fn invalid_myid_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let myid = dir.path().join("myid");
    let (text, myid_path) = (format!("dataDir={}\n{LINES}", dir.path().display()), myid.display());
    let id = || id(&text, &[]);
    std::fs::write(&myid, "256").unwrap();
    assert!(id().unwrap_err()[0].contains("renumber the server.N entries"));
    assert!(reason("server.1001=a:1:2\nserver.1=b:1:2\nserver.2=c:1:2", "1")[0].contains("renumber"));
    for bad in ["", "four", "1 2", "-1"] {
        std::fs::write(&myid, bad).unwrap();
        let said = format!(
            "{myid_path}:1: {bad:?} is not an integer from 0 to 255; the file must contain only the N of this server's \
             server.N entry"
        );
        assert_eq!(id(), Err(vec![said]));
    }
    std::fs::write(&myid, [0xff, b'1']).unwrap();
    assert!(id().unwrap_err()[0].contains("is not UTF-8 text"));
    std::fs::write(&myid, "7").unwrap();
    assert!(id().unwrap_err()[0].starts_with(&format!("{myid_path}: server.id=7 is not among the configured")));
    std::fs::remove_file(&myid).unwrap();
    std::fs::create_dir(&myid).unwrap();
    assert!(id().unwrap_err()[0].contains("cannot be read"));
}

#[test]
fn unlisted_server_id_is_rejected() {
    assert_eq!(
        reason(LINES, "3"),
        ["flag --set server.id: server.id=3 is not among the configured server IDs (1 2 4 10); \
          use the ID of this server's entry, or add server.3 on every server"]
    );
    assert!(reason(LINES, "256")[0].contains("is greater than 255"));
}

#[test]
fn duplicate_server_ids_and_addresses_are_rejected() {
    assert_eq!(
        reason("server.1=a:1:2\nserver.01=b:1:2\nserver.3=c:1:2", "1"),
        ["zoo.cfg:2: server.1=a:1:2 has the same server ID as server.01 (zoo.cfg:3); give each server a unique ID"]
    );
    assert_eq!(
        reason("server.1=a:1:2\nserver.2=A:1:2\nserver.3=c:1:2", "1"),
        ["zoo.cfg:3: server.2=A:1:2 uses a:1, which server.1 (zoo.cfg:2) also uses; \
          use different ports for each server on a machine"]
    );
    let lines = |second: &str| format!("server.1=localhost:1:2;2181\n{second}\nserver.3=c:1:2;c:5\n");
    assert!(reason(&lines("server.2=b:0:8"), "1")[0].contains("has port 0"));
    assert!(reason(&lines("server.2=c:5:8"), "1")[0].contains("uses c:5, which server.2"));
    for (second, warning) in [
        ("server.2=127.0.0.1:1:2", "uses 127.0.0.1:1, which server.1"),
        ("server.2=127.0.0.1:9:2;0.0.0.0:2181", "uses 127.0.0.1:2181, which server.1"),
        ("server.2=127.0.0.1:2181:2", "uses 127.0.0.1:2181, which server.1"),
        ("server.2=b:7:8;b:7", "uses b:7 twice"),
        ("server.2=c:7:8;5", "uses c:5, which server.2"),
    ] {
        let (_, said) = ensemble(&lines(second), "1");
        assert!(said.len() == 1 && said[0].contains(warning), "{second}: {said:?}");
    }
    ensemble("server.1=a:1:2;0\nserver.2=a:2:3;0\nserver.3=a:3:4|a2:3:4;0\n", "3");
}

#[test]
fn server_ids_0_and_255_are_valid_but_not_together() {
    let id = |lines: &str, id| ensemble(lines, id).0.ensemble.unwrap().id;
    assert_eq!(id("server.0=a:1:2\nserver.1=b:1:2\nserver.2=c:1:2", "0"), 0);
    assert_eq!(id("server.255=a:1:2\nserver.1=b:1:2\nserver.2=c:1:2", "255"), 255);
    let both = reason("server.0=a:1:2\nserver.255=b:1:2\nserver.2=c:1:2", "0");
    assert!(both.len() == 1 && both[0].contains("cannot be in the same ensemble as server.0"), "{both:?}");
}

#[test]
fn each_malformed_server_entry_is_reported() {
    let said = reason("server.1=a:1:2\nserver.2=b\nserver.x=c:1:2\nserver.3=c:1:2:boss", "1");
    assert_eq!(said.len(), 3, "{said:?}");
    assert_eq!(
        said[0],
        "zoo.cfg:3: server.2=b has no port after its host (an IPv6 address needs brackets); \
         for example server.1=localhost:2888:3888;2181"
    );
}

#[test]
fn even_voter_counts_warn_and_zero_voters_is_an_error() {
    let lines = |voters: u16, observers: u16| -> String {
        let role = |n: u16| if n <= voters { "" } else { ":observer" };
        (1..=voters + observers).map(|n| format!("server.{n}=h{n}:1:2{}\n", role(n))).collect()
    };
    let warnings = |voters, observers| ensemble(&lines(voters, observers), "1").1;
    assert_eq!(warnings(3, 1), Vec::<String>::new());
    assert_eq!(warnings(1, 1), Vec::<String>::new());
    assert_eq!(
        warnings(2, 1),
        ["zoo.cfg:4: the ensemble has 2 voters, so it loses quorum when either of them is down; \
          use 3 voters to tolerate one failure"]
    );
    assert_eq!(
        warnings(4, 0),
        ["zoo.cfg:5: the ensemble has 4 voters, and tolerates no more failures than 3 voters would; \
          make one of them an observer, or add a voter"]
    );
    assert_eq!(
        reason(&lines(0, 3), "1"),
        ["zoo.cfg:4: the ensemble has only observers and no voters; make at least one server a participant"]
    );
}

#[test]
fn role_in_the_server_entry_overrides_peer_type() {
    ensemble(&format!("{LINES}peerType=observer\n"), "4");
    ensemble(&format!("{LINES}peerType=participant\n"), "1");
    ensemble(LINES, "4");
    let (config, warnings) = ensemble(&format!("{LINES}peerType=observer\n"), "1");
    assert!(config.ensemble.unwrap().me().votes);
    assert_eq!(
        warnings,
        ["zoo.cfg:6: peerType=observer has no effect: server.1 (zoo.cfg:2) makes this server a participant, and \
             takes precedence; \
          set the role at the end of that entry on every server, and remove peerType"]
    );
    let (_, warnings) = ensemble(&format!("{LINES}peerType=participant\n"), "4");
    assert!(warnings[0].contains("makes this server an observer"), "{warnings:?}");
    let one_of_two = format!("{LINES}server.5=zk5:2888:3888:observer|zk5b:2888:3888:participant\n");
    let votes = ensemble(&one_of_two, "1").0.ensemble.unwrap().voter_ids().collect::<Vec<_>>();
    assert_eq!(votes, [1, 2, 10], "an observer by one of its addresses is one");
}

#[test]
fn client_and_quorum_port_may_be_equal_on_different_addresses() {
    let same = format!("{LINES}clientPort=2888\n");
    assert!(reason(&same, "1")[0].contains("is the same as the quorum port"));
    ensemble(&format!("{same}clientPortAddress=10.0.0.1\n"), "1");
    let everywhere = format!("{same}clientPortAddress=10.0.0.1\nquorumListenOnAllIPs=true\n");
    assert!(reason(&everywhere, "1")[0].contains("is the same as the quorum port"));
}

#[test]
fn client_address_comes_from_the_own_server_entry() {
    let clients = |id| ensemble(LINES, id).0.clients.address.to_string();
    assert_eq!([clients("1"), clients("2"), clients("4")], ["*:2181", "*:2199", "[::]:2181"]);
    assert_eq!(
        reason(&format!("{LINES}clientPort=7\n"), "2"),
        ["zoo.cfg:3: server.2=zk2:2888:3888;2199 contradicts clientPort; set the client port in only one place"]
    );
    let with =
        |address: &str, id| load(&format!("dataDir=/d\n{LINES}clientPortAddress={address}\n"), &[("server.id", id)]);
    assert!(with("a", "4").unwrap_err().errors[0].to_string().contains("contradicts clientPortAddress"));
    let lines = "server.1=a:1:2;10.0.0.1:2181\nserver.2=b:1:2\nserver.3=c:1:2\nclientPort=02181\nclientPortAddress=";
    for (address, told) in [("0.0.0.0", 0), ("[::]", 0), ("10.0.0.1", 0), ("a.example", 1)] {
        let (config, warnings) = ensemble(&format!("{lines}{address}\n"), "1");
        assert_eq!((config.clients.address.to_string().as_str(), warnings.len()), ("10.0.0.1:2181", told), "{address}");
    }
    assert!(reason(&format!("{lines}10.0.0.2\n"), "1")[0].contains("contradicts clientPortAddress"));
}

#[test]
fn heartbeat_and_failure_detection_timeouts_must_be_consistent() {
    let said = |text: &str| reason(&format!("{LINES}{text}\n"), "1");
    assert_eq!(
        said("ensemble.heartbeat.ms=86\nensemble.silence.min.ms=170"),
        ["zoo.cfg:7: ensemble.silence.min.ms=170 makes the minimum failure-detection timeout shorter than two \
          heartbeat intervals \
          (ensemble.heartbeat.ms=86, ensemble.silence.min.ms=170); adjust one of the two settings"]
    );
    assert_eq!(
        said("ensemble.silence.max.ms=169"),
        ["zoo.cfg:6: ensemble.silence.max.ms=169 makes the minimum failure-detection timeout greater than the \
          maximum (ensemble.silence.min.ms=170, ensemble.silence.max.ms=169); adjust one of the two settings"]
    );
    let borne = |text: &str| ensemble(&format!("{LINES}{text}\n"), "1").0.ensemble.unwrap().silence_min.as_millis();
    assert_eq!([borne("ensemble.heartbeat.ms=85"), borne("ensemble.heartbeat.ms=125")], [170, 250]);
    let fitting = "ensemble.heartbeat.ms=50\nensemble.silence.min.ms=100\nensemble.silence.max.ms=100\n";
    ensemble(&format!("{LINES}{fitting}"), "1");
}

#[test]
fn ensemble_name_has_limited_characters_and_length() {
    for bad in ["a b", "ä", "a/b"] {
        let said = reason(&format!("{LINES}ensemble.name={bad}\n"), "1");
        assert!(said[0].contains("characters other than letters"), "{said:?}");
    }
    assert!(reason(&format!("{LINES}ensemble.name={}\n", "a".repeat(65)), "1")[0].contains("is longer than 64"));
    let (config, _) = ensemble(&format!("{LINES}ensemble.name=prod-1.eu_west\n"), "1");
    assert!(config.announcement().starts_with("server 1 of ensemble prod-1.eu_west (voters"));
}

#[test]
fn ensemble_settings_without_effect_cause_a_warning() {
    for text in ["oraclePath=/x", "syncLimit=7", "cnxTimeout=9", "electionAlg=2"] {
        let warnings = ensemble(&format!("{LINES}{text}\n"), "1").1;
        assert!(warnings.len() == 1 && warnings[0].contains("has no effect"), "{warnings:?}");
    }
}

#[test]
fn peer_listen_addresses_come_from_the_own_entry() {
    let listen = |own: &str, text: &str| {
        let text = format!("server.1={own}\nserver.2=b:1:2\nserver.3=c:1:2\n{text}");
        let ensemble = ensemble(&text, "1").0.ensemble.unwrap();
        let resolved = ensemble.resolve().unwrap();
        let shown: Vec<Vec<String>> = resolved.iter().map(|a| a.iter().map(ToString::to_string).collect()).collect();
        (shown, ensemble.describe().rsplit_once("peers on ").unwrap().1.to_owned())
    };
    let every = |port: u16| vec![format!("[::]:{port}"), format!("0.0.0.0:{port}")];
    let everywhere = "quorumListenOnAllIPs=true\n";
    assert_eq!(listen("127.0.0.1:28:38", ""), (vec![vec!["127.0.0.1:28".to_owned()]], "127.0.0.1:28".to_owned()));
    assert_eq!(listen("nowhere.invalid:28:38", everywhere), (vec![every(28)], "*:28".to_owned()));
    // A server with several addresses starts while one of them is down, or has no name.
    assert_eq!(listen("127.0.0.1:28:38|[::1]:28:39", ""), (vec![every(28)], "*:28".to_owned()));
    let both = (vec![every(28), every(29)], "*:28 and *:29".to_owned());
    assert_eq!(listen("127.0.0.1:28:38|nowhere.invalid:29:39", ""), both);
}

#[test]
fn members_that_reconfig_accepts_are_valid_at_startup() {
    let hosts = ["127.0.0.1", "localhost", "[::1]", "0.0.0.0", "h", "H", "10.0.0.1"];
    let clients = ["", ";1", ";5", ";h:1", ";127.0.0.1:1", ";0.0.0.0:5", ";10.0.0.1:5"];
    let mut accepted = 0;
    for (host, client) in hosts.iter().flat_map(|host| clients.map(|client| (host, client))) {
        for (other_host, other_client) in hosts.iter().flat_map(|host| clients.map(|client| (host, client))) {
            let lines = format!(
                "server.1=own:1:2\nserver.2={host}:1:2{client}\nserver.3={other_host}:1:3{other_client}\nreconfigEnabled=true\n"
            );
            let (members, _) = lines.rsplit_once("reconfig").unwrap();
            if Membership::replacement(members, false).is_ok() {
                ensemble(&lines, "1");
                accepted += 1;
            }
        }
    }
    assert!(accepted > 1000, "{accepted}");
}

#[test]
fn reconfig_enabled_validates_server_entries_more_strictly() {
    let with = |line: &str| format!("{LINES}{line}\nreconfigEnabled=true\n");
    for (line, said) in [
        (
            "server.5=a:1:2:observer|b:1:2:participant",
            "is both a participant and an observer, which is not allowed with reconfigEnabled=true; use the same role \
             for all of its addresses",
        ),
        (
            "server.5=zk*:1:2",
            "has invalid characters in its host name, which is not allowed with reconfigEnabled=true; \
             use only letters, digits and -_.:%",
        ),
    ] {
        assert_eq!(reason(&with(line), "1"), [format!("zoo.cfg:6: {line} {said}")]);
        ensemble(&format!("{LINES}{line}\n"), "1");
    }
    ensemble(&with("server.5=::1:5:6:observer;::1:7"), "1");
}

#[test]
fn joining_server_without_its_own_entry_gets_a_hint() {
    let with = |lines: &str| reason(&format!("{lines}reconfigEnabled=true\n"), "7")[0].clone();
    let remedy = "a joining server needs its own entry in addition to those of the members: add \
                  server.7=HOST:2888:3888;2181 to its configuration";
    assert!(with(LINES).ends_with(remedy), "{}", with(LINES));
    assert!(with("server.1=a:1:2\n").ends_with(remedy));

    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("myid"), "7").unwrap();
    let text = format!("dataDir={}\nserver.1=a:1:2\n", dir.path().display());
    assert_eq!(valid(&text).0.ensemble, None);
    let said = refused(&format!("{text}reconfigEnabled=true"));
    assert!(said[0].contains("but myid identifies this server as 7") && said[0].ends_with(remedy), "{said:?}");
}

#[test]
fn with_reconfig_a_client_port_without_a_host_is_on_all_addresses() {
    let lines =
        |client: &str| format!("server.1=a:1:2;{client}\nserver.2=b:1:2\nserver.3=c:1:2\nreconfigEnabled=true\n");
    for client in ["2199", "0.0.0.0:2199"] {
        assert_eq!(ensemble(&lines(client), "1").0.clients.address.to_string(), "*:2199");
        let said = reason(&format!("{}clientPortAddress=10.0.0.1\n", lines(client)), "1");
        assert!(said[0].contains("contradicts clientPortAddress"), "{said:?}");
    }
}

#[test]
fn incomplete_zookeeper_reconfig_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("zoo.cfg");
    let load = |more: &str| {
        let text = format!("dataDir=/nowhere/of/ringkeeper\nserver.id=1\n{LINES}{more}");
        Config::load(&Inputs { file: Some((path.clone(), text.into_bytes())), ..Inputs::default() }, 1)
    };
    load("reconfigEnabled=true").unwrap();
    std::fs::write(dir.path().join("zoo.cfg.dynamic.next"), "").unwrap();
    load("").unwrap();
    let said = load("reconfigEnabled=true").unwrap_err().errors[0].to_string();
    assert!(said.contains("zoo.cfg.dynamic.next:1: ZooKeeper started a membership change"), "{said}");
}

use super::NotServing::{CatchingUp, DiskFull, NoLeader, Starting, Unknown};
use super::*;

fn cause(text: &str) -> Cause<'_> {
    match NotServing::parse(text) {
        NoLeader(cause) => cause,
        other => panic!("{other:?}"),
    }
}

#[test]
fn not_serving_reasons_round_trip_with_the_texts_of_release_0_2() {
    let election =
        |unreachable, advice| NoLeader(Cause::Election { reachable: "1 of 3 (server 1)", unreachable, advice });
    for (reason, text) in [
        (Starting("reading the log: 3 %"), "starting: reading the log: 3 %"),
        (CatchingUp("half"), "catching up: half"),
        (DiskFull, "disk full: no space for the transaction log"),
        (Unknown("tired: very"), "tired: very"),
        (NoLeader(Cause::Other("this server lags")), "no leader: this server lags"),
        (
            NoLeader(Cause::LeaderOnly),
            "no leader: this server leads, and leaderServes=no sends clients to the other servers",
        ),
        (
            NoLeader(Cause::Copying),
            "no leader: this server is copying a ZooKeeper ensemble (takeover.from), and accepts writes only after the \
             takeover",
        ),
        (
            NoLeader(Cause::HandedBack),
            "no leader: this data was handed back to a ZooKeeper ensemble (takeover back): stop this server",
        ),
        (
            NoLeader(Cause::Moved("it waits")),
            "no leader: this server's data last ran at another address, so it may be a copy: it waits",
        ),
        (
            election(Some("servers 2, 3"), NO_QUORUM),
            "no leader: reachable voters: 1 of 3 (server 1); unreachable: servers 2, 3; no quorum: a majority of the \
             voters must be running and able to reach each other",
        ),
        (
            election(Some("servers 2, 3"), NEEDS_ALL_VOTERS),
            "no leader: reachable voters: 1 of 3 (server 1); unreachable: servers 2, 3; bootstrapping a new ensemble \
             requires all of its voters: start the others",
        ),
        (election(None, "a; b"), "no leader: reachable voters: 1 of 3 (server 1); unreachable: none; a; b"),
    ] {
        assert_eq!((reason.to_string().as_str(), NotServing::parse(text)), (text, reason));
    }
}

#[test]
fn the_empty_reason_of_zookeeper_is_parsed() {
    assert_eq!(cause(""), Cause::Other(""));
}

#[test]
fn election_advice_shows_bootstrapping_and_leaving() {
    let facts = |advice| {
        let cause = Cause::Election { reachable: "", unreachable: None, advice };
        (cause.non_quorum_advice().is_some(), cause.is_bootstrapping(), cause.suggests_leaving())
    };
    let longer = format!("{NEEDS_ALL_VOTERS}. If the ensemble is new, restart server 1");
    assert_eq!(facts(NO_QUORUM), (false, false, false));
    assert_eq!(facts(NEEDS_ALL_VOTERS), (false, true, false));
    assert_eq!(facts(&longer), (true, true, false));
    assert_eq!(facts("start it once with --leave 00000000000000ab"), (true, false, true));
    assert_eq!(facts("ensemble.bootstrap (or --leave) is set on two servers"), (true, false, false));
    assert!(Cause::Moved("start it once with --leave 00000000000000ab").suggests_leaving());
}

#[test]
fn srvr_notices_round_trip() {
    let notices = [Notice::Warning("a: b"), Notice::UpgradePending, Notice::TakeoverPending, Notice::Reason("c: d")];
    let lines = "Warning: a: b\nUpgrade: not finalized\nTakeover: not finalized\nReason: c: d\n";
    assert_eq!(notices.map(|notice| format!("{notice}\n")).concat(), lines);
    assert_eq!(Notice::all(&format!("Mode: leader\n{lines}")).collect::<Vec<_>>(), notices);
    assert_eq!([Notice::reason(lines), Notice::reason("Mode: leader\n")], [Some("c: d"), None]);
}

#[test]
fn each_error_phrase_matches_only_its_own_message() {
    let messages = [
        (ErrorPhrase::UnknownCommand, "Unknown command: log"),
        (ErrorPhrase::ForeignHost, "use an IP address, or add the name to admin.allowedHosts"),
        (ErrorPhrase::LogDiverged, "the snapshot's zxid 0x5 is not in the transaction log, where 0x7 follows 0x4"),
        (ErrorPhrase::LogBehind, "0x5 is not in the transaction log, which ends at 0x4"),
        (ErrorPhrase::UnusableServerId, "TTL znodes: renumber that ZooKeeper server (its server.N entry"),
    ];
    for (phrase, _) in messages {
        for (other, message) in messages {
            assert_eq!(phrase.is_in(message), phrase == other, "{phrase:?} in {message}");
        }
    }
}

#[test]
fn every_risk_is_recognised_in_its_warning() {
    use Risk::*;
    for risk in [LostWrites, NoAcls, SlowFsync, TwoVoters, EvenVoters(4)] {
        assert!(Risk::is_any_in(&format!("key=value {risk}")), "{risk:?}");
    }
    assert_eq!(EvenVoters(4).to_string(), "has 4 voters, and tolerates no more failures than 3 voters would");
    assert!(!Risk::is_any_in("key=value has no effect on a standalone server"));
    assert!(!Risk::is_any_in("oraclePath=x has no effect: an oracle is for two voters, and there are 3"));
}

#[test]
fn the_durability_note_round_trips_with_the_text_of_release_0_6() {
    let text = "log.durability is interval:10, so a power failure can lose acknowledged writes";
    assert_eq!(NotDurable("interval:10").to_string(), text);
    assert_eq!([text, "the disk is slow, so"].map(NotDurable::parse), [Some(NotDurable("interval:10")), None]);
}

#[test]
fn only_control_characters_change() {
    let ordinary = "CN=O'Neil\\, \"grün\" e\u{301} \\n";
    assert_eq!(escape_controls(ordinary), ordinary);
    assert_eq!(escape_controls("ü\0\t\n\r\x1b\x7f\u{9b}"), r"ü\u{0}\t\n\r\u{1b}\u{7f}\u{9b}");
    assert_eq!(escape_controls_in_lines("a\tb\r\n\x1b"), "a\tb\\r\n\\u{1b}");
}

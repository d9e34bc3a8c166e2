//! Takes over ensembles of Debian's ZooKeeper while clients write, hold sessions, and read.
//!
//! `RINGKEEPER_TAKEOVERS=20` repeats the takeovers in which random servers are killed.

mod operator_mistakes;
mod passwords;

use crate::support::client::{Client, Fault};
use crate::support::ensemble::{Ensemble, Plan, commit_periodically};
use crate::support::http::get;
use crate::support::pki::TlsFiles;
use crate::support::program::{ProgramOutput, assert_fails, command, run, stdout_of};
use crate::support::server::{ADMIN, SUPER, Server, Settings, Target};
use crate::support::wire::{Acl, ConnectRequest};
use crate::support::workload::{self, contents};
use crate::support::writers::Writers;
use crate::support::{Rng, env_number, seed, wait_until};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::thread;

const EPHEMERAL: i32 = 1;
const SEQUENTIAL: i32 = 2;

/// An ensemble of ZooKeeper, and one of Ringkeeper that takes it over.
struct Takeover {
    old: Ensemble,
    new: Ensemble,
}

fn config(server: &Server) -> PathBuf {
    server.data_dir().with_extension("cfg")
}

fn fence(config: &Path, to: &str) -> ProgramOutput {
    run(command(&[&"takeover", &"fence", &config, &"--to", &to]).env("RINGKEEPER_AUTH", "digest:super:admin"))
}

impl Takeover {
    fn begin() -> Takeover {
        Takeover::begin_with(&[], false)
    }

    /// Starts an ensemble, and servers that copy it; all have these settings. With `same_ports`, clients will find the new servers where
    /// they know the old ones.
    fn begin_with(settings: Settings<'_>, same_ports: bool) -> Takeover {
        let old = Ensemble::of(&Plan { target: Target::ZooKeeper, settings, ..Plan::default() });
        Takeover::of(old, settings, same_ports)
    }

    fn of(old: Ensemble, settings: Settings<'_>, same_ports: bool) -> Takeover {
        let from: Vec<String> = (0..old.len()).map(|at| old.line(at)).collect();
        let own = [ADMIN, SUPER, ("takeover.from", &from.join(",")), ("ensemble.hold.clients.ms", "20000")];
        let mut new = Ensemble::prepare(&Plan { settings: &[settings, &own].concat(), ..Plan::default() });
        for (at, server) in new.iter_mut().enumerate() {
            if same_ports {
                server.take_address_of(&old[at]);
            }
            server.launch();
        }
        new.iter().for_each(|server| drop(server.wait_for("installed the leader's snapshot")));
        Takeover { old, new }
    }

    /// Waits until all copies are up to date, and checks them by ZooKeeper's digests.
    fn wait_for_copies(&self) {
        let leader = self.old.leader();
        let last = || self.old[leader].query("srvr").lines().find(|line| line.starts_with("Zxid")).map(str::to_owned);
        wait_until("copies of everything", || {
            let wanted = last();
            self.new.iter().all(|server| server.query("srvr").lines().any(|line| Some(line) == wanted.as_deref()))
        });
        for server in self.new.iter() {
            assert_eq!(json_objects(server)["digests_differ_since"], Value::Null, "{}", json_objects(server));
        }
    }

    fn to(&self) -> String {
        self.new.iter().map(|server| server.admin().to_string()).collect::<Vec<_>>().join(",")
    }

    /// Returns the lines about Curator that `check` and `fence --dry-run` print.
    fn curator_warnings(&self) -> [Option<String>; 2] {
        let check = command(&[&"takeover", &"check", &config(&self.new[0])]);
        [check, self.command(0, "fence", &["--dry-run"])]
            .map(|mut command| stdout_of(&mut command).lines().find(|line| line.contains("Curator")).map(str::to_owned))
    }

    fn fence(&self, at: usize) -> ProgramOutput {
        fence(&config(&self.old[at]), &self.to())
    }

    fn undo(&self, at: usize) -> ProgramOutput {
        let config = config(&self.old[at]);
        run(command(&[&"takeover", &"fence", &config, &"--undo"]).env("RINGKEEPER_AUTH", "digest:super:admin"))
    }

    /// Fences all servers at the same time, and again as long as Ringkeeper does not serve: a receipt is lost with its server.
    fn fence_all(&self) {
        wait_until("Ringkeeper serves", || {
            let (configs, to) = (self.old.iter().map(config).collect::<Vec<_>>(), &self.to());
            let output: Vec<ProgramOutput> = thread::scope(|scope| {
                let all: Vec<_> = configs.iter().map(|config| scope.spawn(move || fence(config, to))).collect();
                all.into_iter().map(|one| one.join().unwrap()).collect()
            });
            output.iter().any(|output| output.out.contains("serving"))
        });
    }
}

fn json_objects(server: &Server) -> Value {
    get(server.admin(), "/commands/takeover").json()
}

fn is_available(test: &str) -> bool {
    Target::ZooKeeper.is_available(test)
}

/// A server that copies later counts nested quotas afresh, and may get another `/zookeeper/config`.
#[test]
fn copies_from_different_snapshots_raise_no_digest_mismatch() {
    if !is_available("copies_from_different_snapshots_raise_no_digest_mismatch") {
        return;
    }
    let mut ensembles = Takeover::begin();
    let commits = commit_periodically(&ensembles.old);
    let mut client = Client::connect(ensembles.old[0].addr());
    for path in ["/a", "/a/b"] {
        let quota = format!("/zookeeper/quota{path}");
        for path in [path, &quota, &format!("{quota}/zookeeper_limits"), &format!("{quota}/zookeeper_stats")] {
            client.create(path, b"count=100,bytes=-1", 0).unwrap();
        }
    }
    client.create("/a/b/c", b"", 0).unwrap();
    ensembles.new[2].kill();
    ensembles.new[2].wipe();
    ensembles.new[2].launch();
    wait_until("it has a copy", || ensembles.new[2].try_query("srvr").contains("Zxid"));
    ensembles.wait_for_copies();
    drop(commits);
    ensembles.old.kill_all();
    ensembles.fence_all();
    ensembles.new.wait_until_serving();
    let usage = |at: usize| {
        Client::connect(ensembles.new[at].addr()).get("/zookeeper/quota/a/zookeeper_stats", false).unwrap().0
    };
    assert_ne!(usage(0), usage(2), "the copies differ");
    assert!(ensembles.new.iter().all(|server| server.metric("digest_mismatches_count") == 0));
}

#[test]
fn takeover_preserves_sessions_data_and_sequence_numbers() {
    if !is_available("takeover_preserves_sessions_data_and_sequence_numbers") {
        return;
    }
    let mut ensembles = Takeover::begin();
    let _commits = commit_periodically(&ensembles.old);
    let mut owner = Client::connect(ensembles.old[0].addr());
    workload::fill(&mut owner, 300, seed(36));
    workload::create_ephemerals_and_close(Client::connect(ensembles.old[1].addr()), "gone");
    owner.create("/queue", b"", 0).unwrap();
    for n in 0..3 {
        assert_eq!(owner.create("/queue/n-", b"", SEQUENTIAL).unwrap(), format!("/queue/n-{n:010}"));
    }
    owner.delete("/queue/n-0000000002", -1).unwrap();
    owner.create("/lock", b"", EPHEMERAL).unwrap();
    // The last transaction is a refusal.
    owner.create("/lock", b"", 0).unwrap_err();
    ensembles.wait_for_copies();

    // Clients may read the copy.
    let before = contents(&mut owner, "");
    let reads = ConnectRequest { read_only: Some(true), ..ConnectRequest::default() };
    let mut reader = Client::connect_with(ensembles.new[1].addr(), &reads).unwrap();
    reader.auth("digest", workload::USER).unwrap();
    let copied = contents(&mut reader, "");
    assert!(before.len() > 300);
    assert_same(&before, &copied);
    // A session that is not copied yet must not be told that it is over.
    let unknown = ConnectRequest { session: 0x0300_0000_0000_0007, ..reads };
    assert!(Client::connect_with(ensembles.new[1].addr(), &unknown).is_none());

    let running = ensembles.fence(0);
    assert!(running.err.contains("still accepts connections"), "{running:?}");
    ensembles.old.kill_all();
    ensembles.fence_all();
    ensembles.new.wait_until_serving();
    let mut owner = owner.reattach(ensembles.new[2].addr()).expect("the session goes on");
    owner.auth("digest", workload::USER).unwrap();
    owner.sync("/").unwrap();
    assert_same(&before, &contents(&mut owner, ""));
    assert_eq!(owner.create("/queue/n-", b"", SEQUENTIAL).unwrap(), "/queue/n-0000000003");
    ensembles.new.wait_until_equal();

    // None of the old servers starts, and nothing can be undone.
    for at in 0..3 {
        ensembles.old[at].launch();
        ensembles.old[at].wait_for_exit();
        ensembles.old[at].assert_logged(&["taken over by Ringkeeper"]);
    }
    let late = ensembles.undo(0);
    assert!(late.status != Some(0) && late.err.contains("Ringkeeper has taken over"), "{late:?}");

    // The copy belongs to the new ensemble after a restart, too.
    ensembles.new.kill_all();
    ensembles.new.launch_all();
    let mut owner = owner.reattach(ensembles.new[0].addr()).expect("the session goes on");
    owner.auth("digest", workload::USER).unwrap();
    owner.create("/since", b"the takeover", 0).unwrap();

    // Everything goes back.
    let written = contents(&mut owner, "");
    for at in 0..3 {
        let config = config(&ensembles.old[at]);
        let back = run(command(&[&"takeover", &"back", &config]).env("RINGKEEPER_AUTH", "digest:super:admin"));
        assert!(back.out.contains("start ZooKeeper"), "{back:?}");
        ensembles.old[at].launch();
    }
    ensembles.old.wait_until_serving();
    let mut owner = owner.reattach(ensembles.old[1].addr()).expect("the session goes on");
    owner.auth("digest", workload::USER).unwrap();
    assert_same(&written, &contents(&mut owner, ""));
    assert_eq!(owner.create("/queue/n-", b"", SEQUENTIAL).unwrap(), "/queue/n-0000000004");
    ensembles.new[0].wait_for("stopping the service permanently: a ZooKeeper ensemble will continue with this data");
    // Ringkeeper's servers stay silent, also after a restart.
    ensembles.new[0].kill();
    ensembles.new[0].launch();
    wait_until("the restarted server says why it does not serve", || {
        ensembles.new[0].try_query("srvr").contains("this data was handed back to a ZooKeeper ensemble")
    });
    assert!(ensembles.new.iter().all(|server| server.mode().is_none()));
}

/// Compares nodes without those that each server has of its own.
fn assert_same(
    one: &std::collections::BTreeMap<String, workload::NodeView>,
    other: &std::collections::BTreeMap<String, workload::NodeView>,
) {
    let is_own = |path: &str| ["/zookeeper", "/zookeeper/config"].contains(&path) || path.ends_with("zookeeper_stats");
    for (path, seen) in one.iter().filter(|(path, _)| !is_own(path)) {
        assert_eq!(Some(seen), other.get(path), "{path}");
    }
    assert_eq!(one.len(), other.len());
}

#[test]
fn copy_survives_failures_of_either_ensemble() {
    if !is_available("copy_survives_failures_of_either_ensemble") {
        return;
    }
    let mut ensembles = Takeover::begin();
    let write = |old: &Ensemble, name: &str, count: i32| {
        // A new leader of ZooKeeper's may close its first connections.
        wait_until("some writes", || {
            let Some(mut client) = Client::connect_with(old[old.leader()].addr(), &ConnectRequest::default()) else {
                return false;
            };
            (0..count).all(|n| client.create(&format!("/{name}-{n}"), b"some data", 0) != Err(Fault::Closed))
        });
    };
    write(&ensembles.old, "first", 10);
    ensembles.wait_for_copies();
    ensembles.new[2].kill();
    write(&ensembles.old, "missed", 1_500);
    ensembles.new[2].launch();
    ensembles.wait_for_copies();
    // The next leader continues.
    let leader = ensembles.old.leader();
    ensembles.old[leader].kill();
    ensembles.old.leader_without(leader);
    write(&ensembles.old, "later", 10);
    ensembles.old[leader].restart();
    ensembles.wait_for_copies();

    // Two servers are fenced, and the third one does without them: that can be undone.
    for at in [0, 1] {
        ensembles.old[at].kill();
        let output = ensembles.fence(at);
        assert!(output.out.contains("fenced     server") && output.out.contains("missing    server"), "{output:?}");
    }
    let again = ensembles.fence(0);
    assert!(again.out.contains("missing    server 3"), "{again:?}");
    for at in [0, 1] {
        let output = ensembles.undo(at);
        assert!(output.out.contains("undone"), "{output:?}");
        ensembles.old[at].launch();
    }
    ensembles.old.wait_until_serving();
    write(&ensembles.old, "last", 10);
    let mut owner = Client::connect(ensembles.old[0].addr());
    owner.create("/closed", b"", 0).unwrap();
    owner.set_acl("/closed", &[Acl::new(31, "ip", "127.0.0.1")], -1).unwrap();
    ensembles.wait_for_copies();
    let status = stdout_of(&mut command(&[&"takeover", &"status", &"--to", &ensembles.to()]));
    assert!(status.contains("0 transactions behind") && status.contains("next"), "{status}");
    assert!(!status.contains("; 0 digests match"), "{status}");
    let from: Vec<String> = (0..3).map(|at| ensembles.old.line(at)).collect();
    let check = stdout_of(&mut command(&[&"takeover", &"check", &"--from", &from.join(",")]));
    assert!(check.contains("3.5 or later") && check.contains("nothing was changed"), "{check}");
    assert!(check.contains("access     ip 1\n"), "{check}");
    assert_eq!(ensembles.curator_warnings(), [None, None], "the entries have no client ports");

    // Release 0.3.0 exported the stop marker of a rollback.
    Client::connect(ensembles.old[ensembles.old.leader()].addr()).create("/zookeeper/ended", b"", 0).unwrap();
    assert_fails(&[&"takeover", &"check", &"--from", &from.join(",")], "delete /zookeeper/ended");
    ensembles.new[2].kill();
    ensembles.new[2].wipe();
    ensembles.new[2].launch();
    ensembles.new[2].wait_for("delete /zookeeper/ended");
}

#[test]
fn check_and_dry_run_warn_that_curator_keeps_the_addresses_in_zookeepers_entries() {
    if !is_available("check_and_dry_run_warn_that_curator_keeps_the_addresses_in_zookeepers_entries") {
        return;
    }
    let old = Ensemble::of(&Plan { target: Target::ZooKeeper, client_ports: true, ..Plan::default() });
    let ensembles = Takeover::of(old, &[], false);
    let [check, dry_run] = ensembles.curator_warnings().map(Option::unwrap);
    assert_eq!(check, dry_run);
    for part in ["warning ", "never find new addresses", "ensembleTracker(false)", "ZooKeeper's own addresses"] {
        assert!(check.contains(part), "{check}");
    }
}

/// The new servers have the settings of the old ones for TLS and logins, as in a copied `zoo.cfg`.
#[test]
fn takeover_works_with_quorum_tls_and_sasl() {
    if !is_available("takeover_works_with_quorum_tls_and_sasl") {
        return;
    }
    let tls_files = TlsFiles::new();
    let jaas = tls_files.path("jaas.conf");
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let sections = format!(
        "QuorumServer {{ {module} user_zk=\"secret\"; }};\nQuorumLearner {{ {module} username=\"zk\" password=\"secret\"; }};\n"
    );
    std::fs::write(&jaas, sections).unwrap();
    let settings = [
        ("sslQuorum", "true"),
        ("ssl.quorum.keyStore.location", &*tls_files.path("server.pem")),
        ("ssl.quorum.trustStore.location", &*tls_files.path("ca.pem")),
        ("java.security.auth.login.config", &*jaas),
        // Otherwise ZooKeeper 3.10 does not use DIGEST-MD5.
        ("fips-mode", "false"),
        ("quorum.auth.enableSasl", "true"),
        ("quorum.auth.learnerRequireSasl", "true"),
        ("quorum.auth.serverRequireSasl", "true"),
    ];
    let mut ensembles = Takeover::begin_with(&settings, false);
    Client::connect(ensembles.old[0].addr()).create("/secret", b"", 0).unwrap();
    ensembles.wait_for_copies();
    let check = stdout_of(&mut command(&[&"takeover", &"check", &config(&ensembles.new[0])]));
    assert!(check.contains("nothing was changed"), "{check}");
    ensembles.old.kill_all();
    ensembles.fence_all();
    Client::connect(ensembles.new[0].addr()).exists("/secret", false).unwrap();
}

#[test]
fn failed_fence_and_check_report_the_reason() {
    let mut standalone = Server::prepare(Target::Ringkeeper, &[]);
    standalone.restart();
    let to = "127.0.0.1:1";
    assert_fails(&[&"takeover", &"fence", &config(&standalone), &"--to", &to], "standalone server");
    assert_fails(&[&"takeover", &"fence", &"/nowhere/zoo.cfg", &"--to", &to], "/nowhere/zoo.cfg");
    assert_fails(
        &[&"takeover", &"check", &"--from", &"127.0.0.1:1:1"],
        "no leader is recognized by a majority of the ZooKeeper servers",
    );
    let ensemble = Ensemble::prepare(&Plan::default());
    let file = ensemble[0].data_dir().with_extension("zoo.cfg");
    std::fs::write(
        &file,
        format!("dataDir={}\nserver.id=1\n{}", ensemble[0].data_dir().display(), ensemble[0].members),
    )
    .unwrap();
    assert_fails(&[&"takeover", &"fence", &file, &"--to", &to], "not a ZooKeeper data directory");
}

/// Clients write all the time. A random server of either side is killed at a random step, and started again.
#[test]
fn no_write_and_no_session_is_lost_whatever_is_killed() {
    if !is_available("no_write_and_no_session_is_lost_whatever_is_killed") {
        return;
    }
    let mut rng = Rng::new(seed(36));
    for round in 0..env_number("RINGKEEPER_TAKEOVERS", 1) {
        let same_ports = round % 2 == 1;
        let mut ensembles = Takeover::begin_with(&[], same_ports);
        let writers = Writers::start(&ensembles.old.addrs(), env_number("RINGKEEPER_WRITERS", 16) as usize);
        writers.progress();
        writers.use_servers([ensembles.old.addrs(), ensembles.new.addrs()].concat());
        let victim = rng.below(3) as usize;
        match rng.below(4) {
            0 => {
                let leader = ensembles.old.leader();
                ensembles.old[leader].kill();
                writers.progress();
                ensembles.old[leader].restart();
            }
            1 => {
                ensembles.new[victim].kill();
                ensembles.new[victim].launch();
            }
            _ => {}
        }
        writers.progress();
        writers.take_longest_pause();
        ensembles.old.kill_all();
        let early = rng.below(3) as usize;
        if rng.below(2) == 0 {
            ensembles.fence(early);
            ensembles.new[victim].kill();
            ensembles.fence((early + 1) % 3);
            ensembles.new[victim].launch();
        }
        ensembles.fence_all();
        writers.progress();
        println!("round {round}: longest pause {:?}", writers.take_longest_pause());
        let leader = ensembles.new.leader();
        ensembles.new[leader].kill();
        writers.progress();
        ensembles.new[leader].restart();
        let written = writers.stop();
        ensembles.new.iter().for_each(|server| written.check(server.addr()));
        assert!(written.count() > 0);
    }
}

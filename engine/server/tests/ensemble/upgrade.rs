//! Tests servers of two releases in one ensemble, as during an upgrade or a downgrade, and data directories of a former release.
//!
//! `RINGKEEPER_OLD_BIN` names the program of the other release. `.ci/last-release` builds it.

use super::reconfig::operator;
use crate::backup::subtree::restore;
use crate::support::client::{Client, Reconfig};
use crate::support::ensemble::{Ensemble, HOLD, Plan};
use crate::support::load::{Load, check};
use crate::support::network::Network;
use crate::support::pki::TlsFiles;
use crate::support::program::{assert_fails, json_object, json_objects, ringkeeper, stdout_of, transfer_leadership};
use crate::support::server::{ADMIN, SUPER, Server, Settings, Target, ringkeeper_binary};
use crate::support::wire::ConnectRequest;
use crate::support::workload::{self, NodeView, contents};
use crate::support::{TIMEOUT, skipped, wait_until};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Three servers, and clients that move between them.
struct Fleet {
    ensemble: Ensemble,
    clients: Load,
}

/// Returns the program of the last release, if there is one.
pub fn old_program() -> Option<PathBuf> {
    let program = std::env::var_os("RINGKEEPER_OLD_BIN").filter(|path| !path.is_empty()).map(PathBuf::from);
    if program.is_none() {
        skipped("the last release", "set RINGKEEPER_OLD_BIN=$(.ci/last-release)");
    }
    program
}

/// Returns a program's format level, by the manual's table of versions.
fn format_level(program: &Path) -> u64 {
    let banner = stdout_of(Command::new(program).arg("--version"));
    let version = format!("| {} |", banner.split_whitespace().nth(1).unwrap());
    let row = include_str!("../../../../docs/internals/formats.md").lines().find(|line| line.starts_with(&version));
    row.expect("the table has each version").split('|').nth(3).unwrap().trim().parse().unwrap()
}

fn has_newer_formats_than(release: &Path) -> bool {
    format_level(&ringkeeper_binary()) > format_level(release)
}

impl Fleet {
    fn start(program: &Path, more: Settings<'_>) -> Fleet {
        let settings = [HOLD, &[SUPER], more].concat();
        let mut ensemble = Ensemble::prepare(&Plan { settings: &settings, client_ports: true, ..Plan::default() });
        ensemble.iter_mut().for_each(|server| server.program = program.to_owned());
        ensemble.launch_all();
        // The clients move all the time, so every server always has some.
        let clients = Load::moving(&ensemble.addrs(), 6, "", 100);
        let fleet = Fleet { ensemble, clients };
        fleet.works();
        fleet
    }

    /// Waits for responses from the servers in their present state.
    fn works(&self) {
        self.clients.progress(300);
    }

    /// Makes a server the leader: it alone has the newest writes when the old leader is killed.
    fn make_lead(&mut self, at: usize) {
        let leader = self.ensemble.leader();
        if leader == at {
            return;
        }
        let third = 3 - leader - at;
        self.ensemble[third].kill();
        self.works();
        self.ensemble[leader].kill();
        self.ensemble[third].launch();
        assert_eq!(self.ensemble.leader(), at, "who has the longest history leads");
        self.ensemble[leader].restart();
        self.works();
    }

    /// Switches one server after the other to the program `to`. While both programs run, a server of each leads, and
    /// brings a server of the other one up to date, once after a restart and once from an empty disk.
    fn switch_binaries(&mut self, to: &Path) {
        for at in 0..3 {
            self.ensemble[at].stop();
            self.works();
            self.ensemble[at].program = to.to_owned();
            self.ensemble[at].restart();
            self.works();
            for leader in [at, (at + 1) % 3] {
                let program = |at: usize| &self.ensemble[at].program;
                let Some(other) = (0..3).find(|other| program(*other) != program(leader)) else { return };
                self.make_lead(leader);
                self.ensemble[other].kill();
                self.ensemble[other].wipe();
                self.ensemble[other].restart();
                self.works();
            }
        }
    }
}

#[test]
fn servers_are_upgraded_and_downgraded_one_after_the_other_under_load() {
    let Some(old) = old_program() else { return };
    let mut fleet = Fleet::start(&old, &[]);
    fleet.switch_binaries(&ringkeeper_binary());
    fleet.switch_binaries(&old);
    assert!(check(&fleet.ensemble, [fleet.clients]) > 0);
}

#[test]
fn servers_with_tls_between_them_are_upgraded_and_downgraded() {
    let Some(old) = old_program() else { return };
    let files = TlsFiles::new();
    let (key, trust) = (files.path("server.pem"), files.path("ca.pem"));
    let tls =
        [("sslQuorum", "true"), ("ssl.quorum.keyStore.location", &*key), ("ssl.quorum.trustStore.location", &*trust)];
    let mut fleet = Fleet::start(&old, &tls);
    fleet.switch_binaries(&ringkeeper_binary());
    fleet.switch_binaries(&old);
    assert!(check(&fleet.ensemble, [fleet.clients]) > 0);
    for output in fleet.ensemble.iter().map(Server::output) {
        assert!(output.contains("tls=true") && !output.contains("tls=false"), "{output}");
    }
}

#[test]
fn an_upgrade_with_replicated_members_is_rolled_back_until_it_is_finalized() {
    let Some(old) = old_program() else { return };
    let needs_finalizing = has_newer_formats_than(&old);
    let mut fleet = Fleet::start(&old, &[("reconfigEnabled", "true"), ("snapCount", "200")]);
    let (hosts, new) = (fleet.ensemble.hosts(), ringkeeper_binary());
    let is_pending = || json_object(&[&"status", &hosts])["upgradePending"] == true;
    fleet.switch_binaries(&new);
    assert_eq!(is_pending(), needs_finalizing);
    fleet.switch_binaries(&old);
    for at in 0..3 {
        fleet.ensemble[at].stop();
        fleet.ensemble[at].program.clone_from(&new);
        fleet.ensemble[at].restart();
        if at < 2 && needs_finalizing {
            fleet.make_lead(0);
            assert_fails(&[&"members", &"-s", &hosts, &"finalize"], "every member must run this release");
        }
    }
    json_object(&[&"members", &"-s", &hosts, &"finalize"]);
    wait_until("all servers know it", || !is_pending());
    assert!(check(&fleet.ensemble, [fleet.clients]) > 0);
}

#[test]
fn an_ensemble_finalizes_itself_once_all_members_are_linked() {
    let plan = Plan { settings: &[SUPER], client_ports: true, ..Plan::default() };
    let is_pending = |ensemble: &Ensemble| json_object(&[&"status", &ensemble.hosts()])["upgradePending"] == true;
    let new = Ensemble::of(&plan);
    wait_until("a new ensemble is finalized", || !is_pending(&new));

    let mut upgraded = Ensemble::prepare(&plan);
    Stored::of("d23616a", "ensemble").unpack(&upgraded[0]);
    upgraded[0].launch();
    upgraded[1].launch();
    upgraded[0].wait_until_serving();
    upgraded[1].wait_until_serving();
    assert!(upgraded[0].query("srvr").contains("Upgrade: not finalized"));
    let host = upgraded[0].addr().to_string();
    assert_fails(&[&"members", &"-s", &host, &"finalize"], "every member must run this release");
    upgraded[2].restart();
    wait_until("older data is finalized", || !is_pending(&upgraded));
    upgraded.iter_mut().for_each(Server::stop);
    upgraded.launch_all();
    assert!(!is_pending(&upgraded));
}

#[test]
fn finalize_sets_only_a_level_that_the_tool_and_all_members_know() {
    let Some(old) = old_program() else { return };
    let mut ensemble = Ensemble::prepare(&Plan { settings: &[SUPER], client_ports: true, ..Plan::default() });
    ensemble[2].program.clone_from(&old);
    ensemble.launch_all();
    let (hosts, data) = (ensemble.hosts(), ensemble[0].data_dir());
    let logged = |kind: &str| -> Vec<_> {
        json_objects(&[&"log", &"dump", &data]).into_iter().filter(|txn| txn["type"] == kind).collect()
    };
    let levels = || logged("finalize").iter().map(|txn| txn["level"].as_u64().unwrap()).collect::<Vec<_>>();
    let mut expected = vec![format_level(&old)];
    wait_until("the new ensemble takes the common level", || levels() == expected);
    transfer_leadership(&hosts, "3");
    let output = ringkeeper(&[&"members", &"-s", &hosts, &"--auth", &"digest:super:admin", &"finalize"]);
    assert_eq!(output.status == Some(0), !has_newer_formats_than(&old), "{output:?}");

    ensemble[2].stop();
    ensemble.leader_without(2);
    let admissions = logged("admit").len();
    ensemble[2].wipe();
    ensemble[2].program = ringkeeper_binary();
    ensemble[2].restart();
    stdout_of(Command::new(&old).args(["members", "-s", &hosts, "--auth", "digest:super:admin", "finalize"]));
    assert!(!Client::connect(ensemble[0].addr()).has_derived_password());
    wait_until("the common level admits the new disk", || logged("admit").len() > admissions);
    assert_eq!(levels(), expected);
    json_object(&[&"members", &"-s", &hosts, &"finalize"]);
    expected.push(format_level(&ringkeeper_binary()));
    expected.dedup();
    wait_until("the ensemble has this build's level", || levels() == expected);
}

#[test]
fn the_last_release_reads_snapshots_of_its_level_and_rejects_others_without_discarding_them() {
    let Some(old) = old_program() else { return };
    let settings = [SMALL, &[SUPER, ("ensemble.history.bytes", "65536")]].concat();
    let mut ensemble = Ensemble::of(&Plan { settings: &settings, ..Plan::default() });
    json_object(&[&"members", &"-s", &ensemble.hosts(), &"finalize"]);
    ensemble[2].stop();
    ensemble[2].wipe();
    fill(ensemble[ensemble.leader_without(2)].addr(), 5, || ());
    ensemble[2].restart();
    ensemble[2].wait_for("installed the leader's snapshot");
    ensemble[0].wait_for("snapshot taken");
    ensemble.iter_mut().for_each(Server::stop);
    for at in [0, 2] {
        let new = std::mem::replace(&mut ensemble[at].program, old.clone());
        if has_newer_formats_than(&old) {
            ensemble[at].launch();
            assert_eq!(ensemble[at].wait_for_exit(), Some(81));
            ensemble[at].assert_logged(&["has format version 2"]);
            ensemble[at].program = new;
        }
        // A server must not replace a snapshot that it cannot read with the leader's.
        ensemble[at].configure(&[("ensemble.repair", "refuse")]);
    }
    ensemble.launch_all();
    Client::connect(ensemble[2].addr()).exists("/last", false).unwrap();
}

#[test]
fn the_last_release_opens_older_data_whose_level_this_one_has_raised() {
    let Some(old) = old_program() else { return };
    // Data of format levels 0 and 1.
    for commit in ["d23616a", "76ae192b"] {
        let stored = Stored::of(commit, "ensemble");
        let mut ensemble = Ensemble::prepare(&Plan::default());
        stored.unpack(&ensemble[0]);
        // The empty server does not lead.
        ensemble[2].program.clone_from(&old);
        ensemble.launch_all();
        let is_raised = |server: &Server| !server.query("srvr").contains("Upgrade: not finalized");
        wait_until("the level is raised", || ensemble.iter().all(is_raised));
        ensemble.iter_mut().for_each(Server::stop);
        ensemble.iter_mut().for_each(|server| server.program.clone_from(&old));
        ensemble.launch_all();
        ensemble.addrs().into_iter().for_each(|addr| stored.check(addr));
    }
}

#[test]
fn members_can_be_changed_as_soon_as_the_last_server_is_upgraded() {
    let Some(old) = old_program() else { return };
    let mut fleet = Fleet::start(&old, &[]);
    for at in 0..3 {
        fleet.ensemble[at].stop();
        fleet.ensemble[at].program = ringkeeper_binary();
        fleet.ensemble[at].configure(&[("reconfigEnabled", "true")]);
        fleet.ensemble[at].restart();
        fleet.works();
    }
    let mut operator = operator(&fleet.ensemble[0]);
    wait_until("the members are in the tree", || operator.get("/zookeeper/config", false).unwrap().1.mzxid > 0);
    operator.reconfig(&Reconfig { leaving: Some("3"), ..Reconfig::default() }).expect("the first change");
    fleet.works();
    check(&fleet.ensemble, [fleet.clients]);
}

#[test]
fn the_leadership_moves_while_an_ensemble_is_upgraded() {
    const OLD: usize = 2;
    let Some(old) = old_program() else { return };
    let mut ensemble = Ensemble::prepare(&Plan { settings: &[SUPER], client_ports: true, ..Plan::default() });
    ensemble[OLD].program = old;
    ensemble.launch_all();
    if ensemble.leader() == OLD {
        ensemble[OLD].stop();
        ensemble[OLD].restart();
    }
    let clients = Load::start(&ensemble.addrs(), 6, "moves");
    let new = 1 - ensemble.leader();
    for (through, to) in [(OLD, new), (new, OLD), (new, new)] {
        let through = ensemble[through].addr().to_string();
        transfer_leadership(&through, &(to + 1).to_string());
        assert_eq!(ensemble.leader(), to);
        clients.progress(300);
    }
    check(&ensemble, [clients]);
}

// Data of a former release must load completely. `stored/` has data directories that its program wrote, each with a
// list of all that a client saw of them.
//
// After a release, its program writes the next ones:
// `RINGKEEPER_BIN=program RINGKEEPER_STORE_AS=commit cargo test -p ringkeeper --test all upgrade::store_release -- --ignored`

/// The commits with a stored ensemble and its backup: the releases, and the first one with all of format level 2.
const RELEASES: [&str; 6] = ["8a12d00e", "76ae192b", "f2c97965", "3bff2f8b", "fd10e7ea", "b9530fb0"];
/// Small segments and frequent snapshots: there are several of both in little space.
const SMALL: Settings<'static> =
    &[("log.segment.bytes", "1048576"), ("snapCount", "300"), ("maxSessionTimeout", "86400000")];
/// Writes that take a block of the log each: more than two segments.
const BLOCKS: usize = 600;
const DAY_MS: i32 = 86_400_000;

pub fn fixture_path(commit: &str, what: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/ensemble/stored/{commit}-{what}"))
}

/// Expected state, and the archive of the data directories.
struct Stored {
    session: i64,
    passwd: Vec<u8>,
    /// The response to `hash`.
    hash: String,
    nodes: Vec<String>,
    archive: PathBuf,
}

impl Stored {
    fn of(commit: &str, what: &str) -> Stored {
        let text = std::fs::read_to_string(fixture_path(commit, &format!("{what}.txt"))).unwrap();
        let mut lines = text.lines();
        let (session, passwd) = lines.next().unwrap().strip_prefix("session ").unwrap().split_once(' ').unwrap();
        let bytes = (0..passwd.len()).step_by(2).map(|at| u8::from_str_radix(&passwd[at..at + 2], 16).unwrap());
        Stored {
            session: i64::from_str_radix(session, 16).unwrap(),
            passwd: bytes.collect(),
            hash: lines.next().unwrap().strip_prefix("hash ").unwrap().to_owned(),
            nodes: lines.map(str::to_owned).collect(),
            archive: fixture_path(commit, &format!("{what}.tar.gz")),
        }
    }

    /// Unpacks the archive next to this server's data directory, which it replaces.
    fn unpack(&self, server: &Server) {
        stdout_of(
            Command::new("tar").arg("-xzf").arg(&self.archive).arg("-C").arg(server.data_dir().parent().unwrap()),
        );
    }

    /// Checks that the session is alive, and that all nodes are as listed.
    fn check(&self, addr: std::net::SocketAddr) {
        let request = ConnectRequest { session: self.session, passwd: Some(self.passwd.clone()), ..Default::default() };
        let mut client = Client::connect_with(addr, &request).expect("the session is kept");
        client.auth("digest", workload::USER).unwrap();
        client.sync("/").unwrap();
        let found = nodes(&mut client);
        for (expected, found) in self.nodes.iter().zip(&found) {
            assert_eq!(expected, found);
        }
        assert_eq!(self.nodes.len(), found.len());
    }
}

/// Returns a line for each node with all that a client sees of it, ordered by path.
fn nodes(client: &mut Client) -> Vec<String> {
    // `/zookeeper/config` is left out: it is not stored, but shows the servers' own configuration.
    let line = |(path, NodeView { data, stat, acl }): (String, NodeView)| {
        let data = data.map_or("null".to_owned(), |data| format!("{:?}", String::from_utf8_lossy(&data)));
        let acl = acl.into_iter().map(|one| format!("{}:{}:{};", one.perms, one.scheme.unwrap(), one.id.unwrap()));
        format!(
            "{path} data={data} czxid={:x} mzxid={:x} pzxid={:x} ctime={} mtime={} version={} cversion={} aversion={} \
             owner={:x} children={} acl={}",
            stat.czxid,
            stat.mzxid,
            stat.pzxid,
            stat.ctime,
            stat.mtime,
            stat.version,
            stat.cversion,
            stat.aversion,
            stat.ephemeral_owner,
            stat.num_children,
            acl.collect::<String>()
        )
    };
    let mut lines: Vec<String> = contents(client, "/zookeeper/config").into_iter().map(line).collect();
    lines.sort();
    lines
}

/// Returns the response to `hash` without its zxid, which a finalization or an admission changes.
fn digest(hash: &str) -> &str {
    hash.trim_end().split_once(": ").unwrap().1
}

#[test]
fn standalone_server_opens_data_of_a_former_release() {
    let stored = Stored::of("d23616a", "alone");
    let mut server = Server::prepare(Target::Ringkeeper, &[]);
    stored.unpack(&server);
    server.restart();
    assert_eq!(digest(&server.query("hash")), digest(&stored.hash));
    stored.check(server.addr());
    server.stop();
    server.restart();
    stored.check(server.addr());
    let log = json_objects(&[&"log", &"dump", &server.data_dir()]);
    assert!(log.iter().any(|txn| txn["level"] == 2), "it raises its format level");
}

#[test]
fn ensemble_opens_data_of_former_releases() {
    for commit in ["d23616a"].into_iter().chain(RELEASES) {
        let stored = Stored::of(commit, "ensemble");
        let mut ensemble = Ensemble::prepare(&Plan::default());
        // The archive has the data of two servers; the third one starts empty.
        stored.unpack(&ensemble[0]);
        ensemble.launch_all();
        ensemble.wait_until_equal();
        assert_eq!(digest(&ensemble[0].query("hash")), digest(&stored.hash), "{commit}");
        ensemble.addrs().into_iter().for_each(|addr| stored.check(addr));
    }
}

#[test]
fn backups_of_former_releases_are_restored() {
    // The first release has backed up the stored data of a standalone server.
    let first = ("dc3f096", Stored::of("d23616a", "alone"));
    for (commit, source) in RELEASES.map(|commit| (commit, Stored::of(commit, "ensemble"))).into_iter().chain([first]) {
        let stored = Stored { archive: fixture_path(commit, "backup.tar.gz"), ..source };
        let mut server = Server::prepare(Target::Ringkeeper, &[]);
        stored.unpack(&server);
        let backup = server.data_dir().with_file_name("backup");
        json_object(&[&"restore", &backup, &"--verify"]);
        json_object(&[&"restore", &backup, &server.data_dir()]);
        server.restart();
        stored.check(server.addr());
    }
}

/// Prepares servers with replicated members. Those have addresses, which are the same in every [`Network`].
fn replicated(network: &Network, voters: usize) -> Ensemble {
    let settings = [SMALL, &[SUPER, ("reconfigEnabled", "true")]].concat();
    let plan = Plan { voters, settings: &settings, client_ports: true, network: Some(network), ..Plan::default() };
    Ensemble::prepare(&plan)
}

/// Gives both servers an oracle. The first one's says this.
fn set_oracles(pair: &mut Ensemble, first: &str) {
    for (server, content) in pair.iter_mut().zip([first, "0"]) {
        let file = server.data_dir().with_extension("oracle");
        std::fs::write(&file, content).unwrap();
        server.configure(&[("oraclePath", file.to_str().unwrap())]);
    }
}

fn network(test: &str) -> Option<Network> {
    Network::new(3).inspect_err(|why| skipped(test, why)).ok()
}

/// The first server has more weight than the others together.
const WEIGHTS: &str = "group.1=1:2:3\nweight.1=3";

#[test]
fn replicated_members_with_groups_of_a_former_release_open() {
    let Some(network) = network("stored members") else { return };
    let (stored, mut ensemble) = (Stored::of("dc3f096", "groups"), replicated(&network, 3));
    stored.unpack(&ensemble[0]);
    // The files have no groups: only the data lets this server lead by itself.
    ensemble[0].restart();
    ensemble[1..].iter_mut().for_each(Server::restart);
    ensemble.wait_until_equal();
    assert_eq!(digest(&ensemble[0].query("hash")), digest(&stored.hash));
    ensemble.addrs().into_iter().for_each(|addr| stored.check(addr));
    let (members, _) = operator(&ensemble[2]).get("/zookeeper/config", false).unwrap();
    assert!(String::from_utf8(members.unwrap()).unwrap().contains(WEIGHTS));
}

#[test]
fn data_of_a_former_release_that_has_continued_alone_opens() {
    let Some(network) = network("stored oracle") else { return };
    let (stored, mut pair) = (Stored::of("dc3f096", "oracle"), replicated(&network, 2));
    stored.unpack(&pair[0]);
    set_oracles(&mut pair, "0");
    pair[0].launch();
    wait_until("it waits for the oracle", || pair[0].try_query("srvr").contains("if its oracle file begins with 1"));
    pair[1].launch();
    pair.wait_until_serving();
    pair.wait_until_equal();
    assert_eq!(digest(&pair[1].query("hash")), digest(&stored.hash));
    pair.addrs().into_iter().for_each(|addr| stored.check(addr));
}

/// Fills servers with all kinds of data, before and after a restart, with several segments and snapshots each time.
fn fill(addr: std::net::SocketAddr, seed: u64, restart: impl FnOnce()) -> Client {
    let request = ConnectRequest { timeout_ms: DAY_MS, ..ConnectRequest::default() };
    let mut client = Client::connect_with(addr, &request).unwrap();
    workload::fill(&mut client, 150, seed);
    blocks(&mut client);
    restart();
    let mut client =
        Client::connect_with(addr, &ConnectRequest { timeout_ms: DAY_MS, ..client.reattach_request() }).unwrap();
    client.auth("digest", workload::USER).unwrap();
    blocks(&mut client);
    workload::create_ephemerals_and_close(Client::connect(addr), "gone");
    client.create("/last", b"written", 0).unwrap();
    client
}

fn blocks(client: &mut Client) {
    for n in 0..BLOCKS {
        client.set("/app/kept", n.to_string().as_bytes(), -1).unwrap();
    }
}

fn list(client: &mut Client, hash: &str) -> String {
    let passwd: String = client.passwd.iter().map(|byte| format!("{byte:02x}")).collect();
    let head = format!("session {:x} {passwd}\nhash {}\n", client.session, hash.trim_end());
    head + &nodes(client).join("\n") + "\n"
}

fn new_fixture_path(what: &str) -> PathBuf {
    let commit = std::env::var("RINGKEEPER_STORE_AS").expect("the commit of the program that RINGKEEPER_BIN names");
    fixture_path(&commit, what)
}

/// Archives these neighbours of the server's data directory.
fn archive(what: &str, server: &Server, names: &[&str]) {
    let (archive, dir) = (new_fixture_path(&format!("{what}.tar.gz")), server.data_dir());
    stdout_of(Command::new("tar").arg("-czf").arg(archive).arg("-C").arg(dir.parent().unwrap()).args(names));
}

fn pack(what: &str, server: &Server, names: &[&str], list: String) {
    archive(what, server, names);
    std::fs::write(new_fixture_path(&format!("{what}.txt")), list).unwrap();
}

#[test]
#[ignore = "writes what the tests above read"]
fn store_replicated_members_fixtures() {
    let network = Network::new(3).unwrap();
    let mut ensemble = replicated(&network, 3);
    ensemble.launch_all();
    let lines = format!("{}{WEIGHTS}", ensemble[0].members);
    let change = Reconfig { members: Some(&lines), ..Reconfig::default() };
    wait_until("the groups", || operator(&ensemble[0]).reconfig(&change).is_ok());
    let mut client = fill(ensemble[0].addr(), 3, || ());
    ensemble.wait_until_equal();
    let listed = list(&mut client, &ensemble[0].query("hash"));
    ensemble.iter_mut().for_each(Server::stop);
    pack("groups", &ensemble[0], &["0", "1", "2"], listed);

    let mut pair = replicated(&network, 2);
    set_oracles(&mut pair, "1");
    pair.launch_all();
    let mut client = fill(pair[0].addr(), 4, || {
        pair[1].kill();
        wait_until("it continues alone", || Client::try_connect(pair[0].addr(), &Default::default(), TIMEOUT).is_ok());
    });
    let listed = list(&mut client, &pair[0].query("hash"));
    pair[0].stop();
    pack("oracle", &pair[0], &["0", "1"], listed);
}

#[test]
#[ignore = "writes what the tests above read"]
fn store_standalone_fixture() {
    let mut server = Server::start(Target::Ringkeeper, SMALL);
    let mut client = fill(server.addr(), 1, || {
        server.stop();
        server.restart();
    });
    let listed = list(&mut client, &server.query("hash"));
    server.kill();
    pack("alone", &server, &["data"], listed);
}

#[test]
#[ignore = "writes what the tests above read"]
fn store_release_fixtures() {
    let mut ensemble = Ensemble::of(&Plan { settings: &[SMALL, &[ADMIN, SUPER]].concat(), ..Plan::default() });
    let data = ensemble[0].data_dir();
    let back_up = || json_object(&[&"backup", &data, &data.with_file_name("backup")]);
    let mut client = fill(ensemble[0].addr(), 2, || {
        back_up();
        // A replaced disk adds an admission to the data.
        ensemble[1].stop();
        ensemble[1].wipe();
        ensemble[1].restart();
        ensemble.wait_until_equal();
        ensemble.iter_mut().for_each(Server::stop);
        ensemble.launch_all();
    });
    // A restored queue adds a transaction that skips sequence numbers.
    client.create("/app/queue", b"", 0).unwrap();
    for _ in 0..3 {
        let item = client.create("/app/queue/n-", b"", 2).unwrap();
        client.delete(&item, -1).unwrap();
    }
    let before = format!("{:#x}", client.set("/app/queue", b"restored", -1).unwrap().mzxid);
    client.delete("/app/queue", -1).unwrap();
    let restored = restore(&ensemble[0], &data, &[&"--to-zxid", &before]);
    std::fs::copy(restored["safety_copy"].as_str().unwrap(), new_fixture_path("app.subtree")).unwrap();
    let last = client.set("/last", b"written", -1).unwrap().mzxid;
    ensemble.wait_until_equal();
    let listed = list(&mut client, &ensemble[0].query("hash"));
    wait_until("the backup has the last write", || back_up()["reaches_zxid"] == format!("{last:#x}"));
    ensemble[0].stop();
    ensemble.kill_all();
    pack("ensemble", &ensemble[0], &["0", "1"], listed);
    archive("backup", &ensemble[0], &["backup"]);
}

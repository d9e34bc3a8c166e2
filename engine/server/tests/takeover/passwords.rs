//! Session passwords are ZooKeeper's until the operator finalizes the takeover.

use super::{EPHEMERAL, Takeover, config, fence, is_available, json_objects};
use crate::support::client::Client;
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::program::{ProgramOutput, command, json_object, run, stdout_of};
use crate::support::server::{ADMIN, SUPER, Server, Target};
use crate::support::wait_until;
use crate::support::wire::ConnectRequest;

fn owner(server: &Server, lock: &str) -> Client {
    let request = ConnectRequest { timeout_ms: 600_000, ..ConnectRequest::default() };
    let mut client = Client::connect_with(server.addr(), &request).unwrap();
    client.create(lock, b"", EPHEMERAL).unwrap();
    client
}

fn finalize(hosts: &str) -> String {
    stdout_of(command(&[&"members", &"-s", &hosts, &"finalize"]).env("RINGKEEPER_AUTH", "digest:super:admin"))
}

impl Takeover {
    /// Takes over, and returns a session that ZooKeeper has opened.
    fn cut_over(&mut self) -> Client {
        let before = owner(&self.old[0], "/before");
        self.wait_for_copies();
        self.old.kill_all();
        self.fence_all();
        self.new.wait_until_serving();
        before
    }

    fn roll_back(&mut self, flags: &[&str]) -> String {
        let mut out = String::new();
        for at in 0..3 {
            out = stdout_of(&mut self.command(at, "back", flags));
            self.old[at].launch();
        }
        self.old.wait_until_serving();
        out
    }
}

#[test]
fn a_rollback_keeps_the_sessions_of_a_server_that_has_no_record_of_the_takeover() {
    if !is_available("a_rollback_keeps_the_sessions_of_a_server_that_has_no_record_of_the_takeover") {
        return;
    }
    let mut ensembles = Takeover::begin();
    let mut owners = vec![ensembles.cut_over()];
    // A local session has its password from its own server, whichever leads.
    let local = [("localSessionsEnabled", "true"), ("localSessionsUpgradingEnabled", "true")];
    ensembles.new[0].kill();
    ensembles.new[0].wipe();
    ensembles.new[0].unset(&["takeover.from"]);
    ensembles.new[0].configure(&local);
    ensembles.new[0].restart();
    ensembles.new.wait_until_serving();
    assert_eq!(json_objects(&ensembles.new[0])["state"], "none");
    owners.extend((0..3).map(|at| owner(&ensembles.new[at], &format!("/since-{at}"))));
    assert!(ensembles.status().contains("`ringkeeper members finalize` makes them random"));
    assert_eq!(json_object(&[&"status", &ensembles.new.hosts()])["takeoverPending"], true);
    assert!(!ensembles.roll_back(&[]).contains("will expire"));
    assert!(owners.iter().all(|owner| owner.reattach(ensembles.old[1].addr()).is_some()));
}

#[test]
fn after_finalize_passwords_are_random_and_a_rollback_needs_consent() {
    if !is_available("after_finalize_passwords_are_random_and_a_rollback_needs_consent") {
        return;
    }
    let mut ensembles = Takeover::begin();
    let (before, hosts) = (ensembles.cut_over(), ensembles.new.hosts());
    finalize(&hosts);
    wait_until("all servers know it", || json_object(&[&"status", &hosts])["takeoverPending"] == false);
    assert!(ensembles.status().contains("Session passwords are random"));
    let assert_refused = || {
        let output = run(&mut ensembles.command(0, "back", &["--force"]));
        assert!(output.status == Some(1) && output.err.contains("add --expire-sessions"), "{output:?}");
    };
    // A session with a random password could be opened right after the check.
    assert_refused();
    let after = owner(&ensembles.new[0], "/after");
    assert!(!after.has_derived_password());
    assert_refused();
    before.reattach(ensembles.new[1].addr()).unwrap().create("/still-serving", b"", 0).unwrap();

    assert!(ensembles.roll_back(&["--expire-sessions"]).contains("will expire"));
    assert!(after.reattach(ensembles.old[0].addr()).is_none());
    // The lock stays until its owner has had time to notice.
    before.reattach(ensembles.old[0].addr()).unwrap().exists("/after", false).unwrap();
}

#[test]
fn a_standalone_server_finalizes_its_takeover() {
    if !is_available("a_standalone_server_finalizes_its_takeover") {
        return;
    }
    let mut old = Ensemble::of(&Plan { target: Target::ZooKeeper, ..Plan::default() });
    let before = owner(&old[0], "/before");
    let from: Vec<String> = (0..old.len()).map(|at| old.line(at)).collect();
    let mut new = Server::prepare(Target::Ringkeeper, &[ADMIN, SUPER, ("takeover.from", &from.join(","))]);
    new.launch();
    wait_until("a copy", || {
        new.has_logged(&["installed the leader's snapshot"]) && json_objects(&new)["sessions"] == 1
    });
    old.kill_all();
    let to = new.admin().to_string();
    let names_the_last_step = |fenced: ProgramOutput| fenced.out.contains("serving") && fenced.err.contains("finalize");
    wait_until("Ringkeeper serves", || old.iter().any(|server| names_the_last_step(fence(&config(server), &to))));
    assert!(owner(&new, "/since").has_derived_password());
    println!("{}", finalize(&new.addr().to_string()));
    new.stop();
    new.restart();
    assert!(!owner(&new, "/after").has_derived_password());
    assert!(before.reattach(new.addr()).is_some());
}

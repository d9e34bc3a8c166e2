//! Tests that servers which no member lists get nothing, with default settings, until an operator names them.

use super::upgrade::old_program;
use crate::support::client::{Client, Fault, Reconfig};
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::program::{json_object, ringkeeper, stdout_of, transfer_leadership};
use crate::support::server::{SUPER, Server, Settings, ringkeeper_binary};
use crate::support::{wait_for, wait_until};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

const CHANGEABLE: Settings<'static> = &[("reconfigEnabled", "true"), ("standaloneEnabled", "false"), SUPER];
const WAITS: &str = "gets no data until it is added";

fn key_of(server: &Server) -> Option<String> {
    let text = fs::read_to_string(server.data_dir().join("ensemble-key")).ok()?;
    Some(text.split_once("key=")?.1.trim().to_owned())
}

fn assert_waits(server: &Server) {
    wait_until("its status says what it waits for", || server.try_query("srvr").contains(WAITS));
    server.wait_for(WAITS);
    assert_eq!((server.mode(), key_of(server)), (None, None));
}

#[test]
fn a_new_server_gets_nothing_until_members_add_names_it() {
    let plan = Plan { settings: CHANGEABLE, client_ports: true, ..Plan::default() };
    let mut ensemble = Ensemble::of(&plan);
    Client::connect(ensemble[0].addr()).create("/secret", b"", 0).unwrap();
    let hosts = ensemble.hosts();
    let new = ensemble.launch_another(&plan);
    assert_waits(&ensemble[new]);
    let status = ringkeeper(&[&"status", &"--only", &ensemble[new].addr().to_string()]);
    assert!(status.out.contains("members add"), "{status:?}");

    let line = ensemble.line(new);
    let mut stranger = Client::connect(ensemble[0].addr());
    assert_eq!(stranger.invite(&line), Err(Fault::Code(-102)));
    wait_until("the members are replicated", || {
        stranger.get("/zookeeper/config", false).is_ok_and(|(_, stat)| stat.mzxid > 0)
    });
    json_object(&[&"members", &"-s", &hosts, &"add", &line]);
    ensemble[new].wait_until_serving();
    Client::connect(ensemble[new].addr()).exists("/secret", false).unwrap();

    let key = wait_for("the new server has the key", || key_of(&ensemble[new]));
    let mode = fs::metadata(ensemble[new].data_dir().join("ensemble-key")).unwrap().permissions().mode();
    assert_eq!((mode & 0o777, key_of(&ensemble[0])), (0o600, Some(key.clone())));
    let copies = tempfile::tempdir().unwrap();
    let config = ensemble[new].config_file();
    assert_eq!(ringkeeper(&[&"backup", &config, &copies.path().join("backup")]).status, Some(0));
    assert_eq!(ringkeeper(&[&"report", &config, &"--to", &copies.path().join("report.tar.gz")]).status, Some(0));
    let search = "tar xf report.tar.gz && ! grep -rl -- \"$0\" .";
    stdout_of(Command::new("sh").args(["-c", search, &key]).current_dir(copies.path()));
    assert!(ensemble.iter().all(|server| !server.output().contains(&key)));
}

#[test]
fn reconfig_lets_the_servers_that_it_needs_catch_up_only_if_it_is_authorized() {
    let plan = Plan { voters: 1, settings: CHANGEABLE, client_ports: true, ..Plan::default() };
    let mut ensemble = Ensemble::of(&plan);
    let new = ensemble.launch_another(&plan);
    let line = ensemble.line(new);
    let change = Reconfig { joining: Some(&line), ..Reconfig::default() };
    let mut client = Client::connect(ensemble[0].addr());
    assert_eq!(client.reconfig(&change), Err(Fault::Code(-13)));
    assert_waits(&ensemble[new]);
    client.auth("digest", b"super:admin").unwrap();
    let members = wait_for("a retry succeeds", || client.reconfig(&change).ok()).0;
    assert!(members.contains("server.2="), "{members}");
}

#[test]
fn a_server_that_only_a_new_member_lists_gets_nothing() {
    let plan = Plan { settings: CHANGEABLE, client_ports: true, ..Plan::default() };
    let mut ensemble = Ensemble::of(&plan);
    let hosts = ensemble.hosts();
    let [unnamed, new] = [(); 2].map(|()| ensemble.launch_another(&plan));
    ensemble[unnamed].kill();
    ensemble[unnamed].members = ensemble[new].members.clone();
    ensemble[unnamed].launch();
    ensemble[new].wait_for("link is up");
    json_object(&[&"members", &"-s", &hosts, &"add", &ensemble.line(new)]);
    transfer_leadership(&hosts, &(new + 1).to_string());
    Client::connect(ensemble[new].addr()).create("/secret", b"", 0).unwrap();
    assert_waits(&ensemble[unnamed]);
}

#[test]
fn a_server_that_leaves_its_ensemble_gets_a_new_key() {
    let mut ensemble = Ensemble::start();
    let former = wait_for("a key", || key_of(&ensemble[0]));
    ensemble.iter_mut().for_each(Server::stop);
    ensemble.iter().skip(1).for_each(Server::wipe);
    ensemble[0].configure(&[("ensemble.bootstrap", "true")]);
    ensemble.launch_all();
    wait_until("all have a new key", || ensemble.iter().all(|server| key_of(server).is_some_and(|key| key != former)));
}

#[test]
fn an_upgraded_ensemble_closes_when_its_last_member_is_upgraded() {
    let Some(old) = old_program() else { return };
    let plan = Plan { settings: CHANGEABLE, client_ports: true, ..Plan::default() };
    let mut ensemble = Ensemble::prepare(&plan);
    ensemble.iter_mut().for_each(|server| server.program.clone_from(&old));
    ensemble.launch_all();
    let new = ensemble.launch_another(&plan);
    for at in 0..3 {
        ensemble[new].wait_until_serving();
        assert!(ensemble.iter().all(|server| key_of(server).is_none()));
        ensemble[at].stop();
        ensemble[at].program = ringkeeper_binary();
        ensemble[at].restart();
    }
    wait_until("all members have the key", || (0..3).all(|at| key_of(&ensemble[at]).is_some()));
    wait_until("the unlisted server is out", || ensemble[new].mode().is_none());
    assert_waits(&ensemble[new]);
}

#[test]
fn a_new_member_of_a_mixed_ensemble_follows_a_leader_whose_addition_it_has_missed() {
    let Some(old) = old_program() else { return };
    let plan = Plan { voters: 4, settings: CHANGEABLE, client_ports: true, ..Plan::default() };
    let mut ensemble = Ensemble::prepare(&plan);
    ensemble[1].program = old;
    ensemble.launch_all();
    let hosts = ensemble[3].addr().to_string();
    transfer_leadership(&hosts, "4");
    ensemble[0].wait_for("link is up server=2");
    ensemble[0].signal(libc::SIGSTOP);
    let new = ensemble.launch_another(&plan);
    json_object(&[&"members", &"-s", &hosts, &"add", &ensemble.line(new)]);
    transfer_leadership(&hosts, &(new + 1).to_string());
    ensemble[0].signal(libc::SIGCONT);
    ensemble[0].wait_for("following leader=5");
}

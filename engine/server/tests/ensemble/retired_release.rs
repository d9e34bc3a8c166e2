//! Upgrades from a release that cannot be in one ensemble with this one. `RINGKEEPER_RETIRED_BIN` names its program.

use super::upgrade::old_program;
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::load::{Load, check, check_written};
use crate::support::program::ringkeeper;
use crate::support::server::{Server, ringkeeper_binary};
use crate::support::wait_until;
use std::path::{Path, PathBuf};

fn start() -> Ensemble {
    let retired = PathBuf::from(std::env::var_os("RINGKEEPER_RETIRED_BIN").expect("RINGKEEPER_RETIRED_BIN is set"));
    let mut ensemble = Ensemble::prepare(&Plan { client_ports: true, ..Plan::default() });
    ensemble.iter_mut().for_each(|server| server.program.clone_from(&retired));
    ensemble.launch_all();
    ensemble
}

fn switch(server: &mut Server, program: &Path) {
    server.stop();
    server.program = program.to_owned();
    server.launch();
}

#[test]
#[ignore = "needs a retired release: run .ci/nightly upgrade"]
fn it_is_upgraded_through_the_last_release_under_load() {
    let (mut ensemble, last) = (start(), old_program().expect("RINGKEEPER_OLD_BIN is set"));
    let clients = Load::moving(&ensemble.addrs(), 6, "", 100);
    clients.progress(300);
    for program in [last, ringkeeper_binary()] {
        for at in 0..3 {
            switch(&mut ensemble[at], &program);
            ensemble[at].wait_until_serving();
            clients.progress(300);
        }
    }
    assert!(check(&ensemble, [clients]) > 0);
}

#[test]
#[ignore = "needs a retired release: run .ci/nightly upgrade"]
fn it_is_upgraded_with_all_servers_stopped_and_a_forgotten_server_is_named() {
    let mut ensemble = start();
    let clients = Load::start(&ensemble.addrs(), 3, "");
    clients.progress(300);
    let written = clients.stop();
    ensemble.iter_mut().for_each(Server::stop);
    for (at, server) in ensemble.iter_mut().enumerate() {
        if at != 1 {
            server.program = ringkeeper_binary();
        }
        server.launch();
    }
    let too_old = "server 2 runs a release that is too old";
    for at in [0, 2] {
        ensemble[at].wait_until_serving();
        ensemble[at].wait_for(too_old);
    }
    ensemble[1].wait_for("upgrade the older of the two");
    wait_until("the status names it", || ringkeeper(&[&"status", &ensemble.hosts()]).out.contains(too_old));
    switch(&mut ensemble[1], &ringkeeper_binary());
    ensemble[1].wait_until_serving();
    check_written(&ensemble, &written);
}

//! What an operator sees from inside a container, where a server has several names and a script chooses its directories.

use crate::support::ensemble::{Ensemble, Plan};
use crate::support::program::{command, stdout_of};
use crate::support::server::scratch;
use std::process::Command;

#[test]
fn status_counts_a_server_with_two_addresses_once() {
    let settings = [("4lw.commands.whitelist", "srvr")];
    let ensemble = Ensemble::of(&Plan { settings: &settings, client_ports: true, ..Plan::default() });
    // The resolver expands 127.1 to the address that the configuration lists.
    let alias = format!("127.1:{}", ensemble[0].addr().port());
    for named in [alias.clone(), format!("{alias},{}", ensemble[0].addr()), format!("{alias},{}", ensemble[1].addr())] {
        let status = stdout_of(&mut command(&[&"status", &named]));
        assert!(status.contains("3 of 3"), "{named}: {status}");
    }
}

#[test]
fn the_entry_point_overrides_only_directories_that_differ_from_the_file() {
    let directory = scratch();
    let file = directory.path().join("zoo.cfg");
    std::fs::write(&file, "dataDir=/none/data\ndataLogDir=/none/log\n").unwrap();
    let script = r#". "$1"; OWN=/none/own; on_volume() { [[ " $VOLUMES " == *" $1 "* ]]; }; places "$2"
        echo "${RINGKEEPER_DATA_DIR:-file} ${RINGKEEPER_DATA_LOG_DIR:-file}""#;
    let places = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/container/places.sh");
    for (volumes, sources) in
        [("/none/data /none/log", "file file"), ("/none/data", "file /none/data"), ("/data /none/log", "/data file")]
    {
        let mut bash = Command::new("bash");
        bash.args(["-c", script, "bash", places]).arg(&file).env("VOLUMES", volumes);
        assert_eq!(stdout_of(&mut bash).trim(), sources, "{volumes}");
    }
}

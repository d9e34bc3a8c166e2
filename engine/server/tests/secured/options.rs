//! The shared connection options: as variables, as flags, and from a `zoo.cfg`.

use super::{PASSWORD, Secured, expect};
use crate::support::program::stdout_of;
use crate::support::server::{ADMIN, SUPER, Server, Target};
use std::process::Command;

const FLAGS: &str = "--tls-ca ca.pem --tls-cert client.crt --tls-key client.key --login admin.conf";

#[test]
fn every_command_connects_with_variables_flags_or_a_configuration_file() {
    let secured = Secured::prepare(3, true).start();
    let first = &secured.ensemble[0];
    let (file, admin) = (first.config_file().display().to_string(), first.admin());
    for (name, rest, part) in [
        ("status", "", "3 of 3"),
        ("top", "--once", &*secured.ensemble[2].addr().to_string()),
        ("members", "", "leader"),
        ("cli", "whoami", "admin"),
    ] {
        expect(&mut secured.exported(&format!("{name} {rest}")), 0, part);
        expect(&mut secured.bare(&format!("{name} -s {} {FLAGS} {rest}", first.addr())), 0, part);
        expect(&mut secured.bare(&format!("{name} -s {file} --login admin.conf {rest}")), 0, part);
    }
    let local = format!("status {file} --only --json -s localhost:{}", first.addr().port());
    expect(&mut secured.bare(&local), 4, r#""serves":true"#);
    expect(&mut secured.exported("cli --tls-cert server.pem whoami"), 0, "CN=server");

    let backup = format!("backup --server {admin} --into backup");
    for login in ["wrong.conf", "app.conf"] {
        expect(&mut secured.exported(&format!("{backup} --login {login}")), 1, "403");
    }
    expect(secured.exported(&backup).env("RINGKEEPER_TLS_CERT", ""), 1, "--tls-cert");
    expect(&mut secured.exported(&backup), 0, "");
    expect(&mut secured.bare(&format!("restore --server {admin} --from backup --yes {FLAGS}")), 0, "restored");
    expect(&mut secured.exported(&format!("takeover status --json --to {admin}")), 0, "ensemble_id");
    expect(&mut secured.exported(&format!("report {file} --to report.tgz")), 0, "written");
    let report = stdout_of(Command::new("tar").args(["xzOf", &secured.files.path("report.tgz")]));
    assert!(report.contains("link is up") && !report.contains(PASSWORD));

    let other = (secured.wait_until_healthy() + 1) % 3 + 1;
    let lead = format!("members -s {} {FLAGS} --auth digest:super:admin lead {other}", first.addr());
    let output = expect(&mut secured.bare(&lead), 0, "pass --auth again");
    expect(&mut secured.bare(output.split_once("undo: ringkeeper").unwrap().1), 0, "leader");
}

#[test]
fn variables_select_no_mode_and_do_not_reach_a_server() {
    let secured = Secured::prepare(1, false);
    let server = Server::start(Target::Ringkeeper, &[ADMIN, SUPER]);
    let (file, data) = (server.config_file().display().to_string(), server.data_dir().display().to_string());
    let without_login = |line: &str| {
        let mut command = secured.exported(line);
        command.env("RINGKEEPER_LOGIN", "").env("RINGKEEPER_AUTH", "digest:super:admin");
        command
    };
    expect(&mut without_login(&format!("cli -s {file} whoami")), 0, "super");
    expect(secured.bare(&format!("cli -s {file} whoami")).env("RINGKEEPER_AUTH", "digest:super:admin"), 0, "super");
    expect(without_login(&format!("cli -s {file} ls /")).env("RINGKEEPER_AUTH", "ip"), 0, "zookeeper");
    expect(&mut without_login(&format!("backup --server http://{} --into remote", server.admin())), 0, "");
    expect(&mut without_login(&format!("status {}", server.addr())), 3, "without --tls-ca");
    for line in [format!("config {file}"), format!("backup {data} local"), "restore local restored".to_owned()] {
        let mut command = secured.bare(&line);
        command.envs(ringkeeper_connect::VARIABLES.map(|name| (name, "/nowhere")));
        assert!(!expect(&mut command, 0, "").contains("RINGKEEPER_"), "{line}");
    }
}

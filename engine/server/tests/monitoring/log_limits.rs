//! Tests that callers cannot fill the server log or the audit log.

use crate::support::client::{Client, set_body};
use crate::support::http::get;
use crate::support::server::{ADMIN, Server, Target};
use crate::support::wire::op;

#[test]
fn a_flood_of_rejected_requests_is_counted() {
    const REQUESTS: usize = 500;
    let server = Server::start(Target::Ringkeeper, &[ADMIN]);
    (0..REQUESTS).for_each(|_| assert_eq!(get(server.admin(), "/commands/log").status, 401));
    let written = server.output().matches("admin command log failed").count();
    assert!(0 < written && written < REQUESTS, "{written}");
    assert!(server.wait_for("log rate limit reached: entries").contains("suppressed="));
}

#[test]
fn the_audit_log_has_every_change_and_a_bounded_part_of_the_failures() {
    const REQUESTS: usize = 5_000;
    let settings = [("audit.enable", "true"), ("slow.request.threshold.ms", "1")];
    let mut server = Server::start(Target::Ringkeeper, &settings);
    let mut client = Client::connect(server.addr());
    client.create("/n", b"", 0).unwrap();
    let long = format!("/{}", "x".repeat(900_000));
    client.set(&long, b"", -1).unwrap_err();
    let mut named = Client::connect(server.addr());
    named.auth("digest", format!("{}:password", "u".repeat(30_000)).as_bytes()).unwrap();
    named.set("/missing", b"", -1).unwrap_err();
    for _ in 0..REQUESTS / 250 {
        for path in ["/n", "/missing"].repeat(250) {
            client.send(op::SET_DATA, &set_body(path, b"").0);
        }
        (0..500).for_each(|_| drop(client.reply()));
    }
    server.stop();
    let output = server.output();
    assert_eq!(output.lines().map(str::len).find(|length| *length > 4_000), None);
    assert_eq!(output.matches("operation=setData\tznode=/n\tresult=success").count(), REQUESTS);
    let reports = output.lines().filter(|line| line.contains("audit log rate limit reached"));
    let suppressed: usize = reports.map(|line| line.rsplit('=').next().unwrap().parse::<usize>().unwrap()).sum();
    assert!(suppressed > 0);
    assert_eq!(output.matches("result=failure").count() + suppressed, REQUESTS + 2);
}

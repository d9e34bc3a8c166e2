//! Tests that callers cannot fill the server log or the audit log, and that the log cannot block the server.

use crate::support::client::{Client, set_body};
use crate::support::http::get;
use crate::support::server::{ADMIN, Server, Target};
use crate::support::wait_until;
use crate::support::wire::op;
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;

#[test]
fn a_flood_of_rejected_requests_is_counted() {
    const REQUESTS: usize = 500;
    let server = Server::start(Target::Ringkeeper, &[ADMIN]);
    (0..REQUESTS).for_each(|_| assert_eq!(get(server.admin(), "/commands/log").status, 401));
    assert!(server.wait_for("log rate limit reached: entries").contains("suppressed="));
    let written = server.output().matches("admin command log failed").count();
    assert!(0 < written && written < REQUESTS, "{written}");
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

#[test]
fn a_full_pipe_as_standard_error_blocks_neither_requests_nor_the_exit() {
    let mut server = Server::prepare(Target::Ringkeeper, &[("audit.enable", "true")]);
    let path = server.data_dir().with_extension("log");
    for is_read_in_the_end in [false, true] {
        assert!(std::process::Command::new("mkfifo").arg(&path).status().unwrap().success());
        let mut pipe =
            std::fs::File::options().read(true).write(true).custom_flags(libc::O_NONBLOCK).open(&path).unwrap();
        while pipe.write(b"\n").is_ok() {}
        server.launch();
        // The harness must not read from it.
        std::fs::remove_file(&path).unwrap();
        server.wait_until_serving();
        Client::connect(server.addr()).create("/n-", b"", 2).unwrap();
        let mut output = String::new();
        let mut has_logged = |text: &str| {
            let _ = pipe.read_to_string(&mut output);
            output.contains(text)
        };
        if is_read_in_the_end {
            wait_until("the lines that have waited", || has_logged("listening"));
        }
        server.stop();
        assert_eq!(has_logged("stopped"), is_read_in_the_end);
    }
}

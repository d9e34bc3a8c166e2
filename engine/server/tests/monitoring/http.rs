//! Tests the HTTP layer: framing, limits, probes under a flood, and the checks of `Host` and `Origin`.

use crate::support::client::Client;
use crate::support::http::{AUTHORIZATION, Response, get, read_response, send_request};
use crate::support::server::{ADMIN, SUPER, Server, Settings, Target};
use crate::support::{TIMEOUT, wait_until};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

const WRITES: (&str, &str) = ("admin.console.write", "true");
const LOOPBACK: (&str, &str) = ("admin.serverAddress", "127.0.0.1");

fn start(more: Settings<'_>) -> Server {
    Server::start(Target::Ringkeeper, &[&[ADMIN, SUPER], more].concat())
}

fn open_console(server: &Server) -> Response {
    send_request(server.admin(), "POST /console/api/visit HTTP/1.1\r\nX-Console-Token: none\r\n\r\n")
}

/// Returns the headers of an anonymous console user.
fn anonymous(server: &Server) -> String {
    let visit = open_console(server);
    let cookie = visit.header("set-cookie").unwrap().split(';').next().unwrap();
    format!("Cookie: {cookie}\r\nX-Console-Token: {}\r\n", visit.json()["token"].as_str().unwrap())
}

fn send(server: &Server, bytes: impl AsRef<[u8]>) -> TcpStream {
    let mut stream = TcpStream::connect(server.admin()).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(bytes.as_ref()).unwrap();
    stream
}

fn chunked(body: &str) -> String {
    format!("Transfer-Encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n", body.len())
}

#[test]
fn requests_are_framed_by_the_standard() {
    let server = start(&[WRITES]);
    let create = format!("POST /console/api/create HTTP/1.1\r\n{}", anonymous(&server));
    for (rest, status) in [
        (chunked(r#"{"path":"/a"}"#).as_str(), 200),
        ("Content-Length: 13\r\nContent-Length: 14\r\n\r\n{\"path\":\"/b\"} ", 400),
        ("Content-Length: +13\r\n\r\n{\"path\":\"/b\"}", 400),
        ("Transfer-Encoding: chunked\r\nContent-Length: 13\r\n\r\n{\"path\":\"/b\"}", 400),
        ("Host: a\r\nHost: b\r\nContent-Length: 13\r\n\r\n{\"path\":\"/b\"}", 400),
    ] {
        assert_eq!(send_request(server.admin(), format!("{create}{rest}")).status, status, "{rest}");
    }
    let mut client = Client::connect(server.addr());
    assert!(client.exists("/a", false).is_ok() && client.exists("/b", false).is_err());
    for (line, allowed) in [
        ("POST /metrics", "GET, HEAD"),
        ("POST /commands/ruok", "GET, HEAD"),
        ("POST /console/", "GET, HEAD"),
        ("GET /commands/restore", "POST"),
        ("OPTIONS /console/api/set", "GET, HEAD, POST"),
    ] {
        let response = send_request(server.admin(), format!("{line} HTTP/1.1\r\n\r\n"));
        assert_eq!((response.status, response.header("allow")), (405, Some(allowed)), "{line}");
        assert!(response.header("date").is_some());
    }
}

#[test]
fn shell_scripts_keep_working() {
    let server = start(&[]);
    // As `printf … | nc` sends it.
    let stream = send(&server, "GET /health/ready HTTP/1.1\n\n");
    stream.shutdown(Shutdown::Write).unwrap();
    assert_eq!(read_response(stream).unwrap().text(), "ready: standalone\n");
    assert!(get(server.admin(), "/health/live").head.starts_with("HTTP/1.1 200 OK\r\n"), "for HTTP/1.0, too");
    let head = send_request(server.admin(), "HEAD /health/live HTTP/1.1\r\n\r\n");
    assert_eq!((head.header("content-length"), head.text()), (Some("5"), ""));
    let snapshot = send_request(server.admin(), format!("GET /commands/snapshot HTTP/1.1\r\n{AUTHORIZATION}\r\n")).head;
    for name in ["Content-Length", "Content-Type", "last_zxid", "snapshot_size"] {
        assert!(snapshot.contains(&format!("\r\n{name}: ")), "{name}: {snapshot}");
    }
    assert!(get(server.admin(), "/commands/snapshot").head.contains("\r\nWWW-Authenticate: digest"));
}

#[test]
fn a_request_is_rejected_before_its_body_is_read() {
    let (read_only, writable) = (start(&[]), start(&[WRITES]));
    let (reader, writer) = (anonymous(&read_only), anonymous(&writable));
    for (server, path, headers, length, status) in [
        (&read_only, "/console/api/set", reader.as_str(), 100, 403),
        (&read_only, "/console/api/login", "", 100, 403),
        (&read_only, "/console/api/login", &reader, 5_000, 413),
        (&read_only, "/commands/restore", "", 100, 401),
        (&read_only, "/commands/restore", AUTHORIZATION, 1_u64 << 60, 413),
        (&read_only, "/commands/takeover", "", 100, 401),
        (&writable, "/console/api/set", &writer, 2 << 20, 413),
        (&writable, "/console/api/delete", &writer, 100_000, 413),
    ] {
        // A server that wants the body would answer 100.
        let head = format!("POST {path} HTTP/1.1\r\n{headers}Expect: 100-continue\r\nContent-Length: {length}\r\n\r\n");
        let mut status_line = [0; 12];
        send(server, head).read_exact(&mut status_line).unwrap();
        assert_eq!(String::from_utf8_lossy(&status_line), format!("HTTP/1.1 {status}"), "{path} {length}");
    }
    let login = format!("POST /console/api/login HTTP/1.1\r\n{reader}{}", chunked(&" ".repeat(5_000)));
    assert_eq!(send_request(read_only.admin(), login).status, 413, "without a length, too");
}

#[test]
fn a_body_that_trickles_in_times_out() {
    let server = start(&[("admin.idleTimeout", "2000")]);
    let head = format!("POST /console/api/login HTTP/1.1\r\n{}Content-Length: 4000\r\n\r\n", anonymous(&server));
    let (mut stream, mut status_line) = (send(&server, head), [0; 12]);
    stream.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    let gets_response = (0..200).any(|_| stream.write_all(b" ").is_err() || stream.peek(&mut [0]).is_ok());
    assert!(gets_response);
    stream.read_exact(&mut status_line).unwrap();
    assert_eq!(&status_line, b"HTTP/1.1 408");
    server.wait_for("admin request timed out");
}

#[test]
fn probes_are_answered_while_other_connections_stall() {
    let server = start(&[]);
    Client::connect(server.addr()).create("/large", &vec![0xff; 1_000_000], 0).unwrap();
    let login = format!("POST /console/api/login HTTP/1.1\r\n{}Content-Length: 200\r\n\r\n", anonymous(&server));
    let before = server.peak_memory();
    for stalled in ["", "GET /commands/ruok HT", &login, "GET /console/api/node?path=/large HTTP/1.1\r\n\r\n"] {
        let held: Vec<TcpStream> = (0..150).map(|_| send(&server, stalled)).collect();
        for path in ["/health/live", "/health/ready", "/metrics", "/commands/ruok"] {
            assert_eq!(get(server.admin(), path).status, 200, "{path} after {stalled:?}");
        }
        if stalled.contains("/large") {
            // Each has got its response, or was evicted.
            held.iter().for_each(|stream| drop(stream.peek(&mut [0])));
        }
    }
    server.wait_for("HTTP port overloaded");
    let grown = server.peak_memory() - before;
    assert!(grown < 130 << 20, "unread responses took {grown} bytes");
}

#[test]
fn a_backup_is_not_evicted_while_its_snapshot_is_written() {
    let server = start(&[]);
    let mut client = Client::connect(server.addr());
    for number in 0..20 {
        client.create(&format!("/{number}"), &vec![0xff; 1_000_000], 0).unwrap();
    }
    let snapshots = || {
        let files = std::fs::read_dir(server.data_dir()).unwrap().flatten();
        files.filter(|file| file.file_name().to_string_lossy().starts_with("snap.")).count()
    };
    let before = snapshots();
    let backup = send(&server, format!("GET /commands/snapshot HTTP/1.1\r\n{AUTHORIZATION}\r\n"));
    wait_until("the snapshot is begun", || snapshots() > before);
    let _idle: Vec<TcpStream> = (0..150).map(|_| send(&server, "")).collect();
    server.wait_for("HTTP port overloaded");
    assert_eq!(read_response(backup).unwrap().status, 200);
}

#[test]
fn other_sites_cannot_use_a_browser_to_reach_the_server() {
    let server = start(&[WRITES, LOOPBACK]);
    let status = |server: &Server, path: &str, headers: &str| {
        send_request(server.admin(), format!("GET {path} HTTP/1.1\r\n{headers}\r\n\r\n")).status
    };
    for path in ["/", "/console/", "/console/api/node?path=/", "/commands/cons", "/commands/srst"] {
        assert_eq!(status(&server, path, "Host: localhost:1"), 200, "{path}");
        assert_eq!(status(&server, path, "Host: other.test"), 403, "{path}");
        assert_eq!(status(&server, path, "Host: localhost\r\nOrigin: http://other.test"), 403, "{path}");
    }
    for path in ["/health/live", "/health/ready", "/ready", "/metrics", "/commands/ruok"] {
        assert_eq!(status(&server, path, "Host: zk.example.com"), 200, "{path}");
    }
    let link = "Sec-Fetch-Site: cross-site\r\nSec-Fetch-Mode: navigate\r\nSec-Fetch-Dest: document";
    assert_eq!(
        ["/console/", "/commands/srvr", "/commands/srst"].map(|path| status(&server, path, link)),
        [200, 200, 403]
    );
    let listed = start(&[("admin.allowedHosts", "zk.example.com")]);
    assert_eq!(["Host: zk.example.com", "Host: other.test"].map(|host| status(&listed, "/console/", host)), [200, 403]);
}

#[test]
fn links_and_cookies_stay_under_the_prefix_of_a_proxy() {
    let server = start(&[]);
    for (path, link) in [("/", "./console/"), ("/commands", "commands/ruok"), ("/commands/", "./ruok")] {
        let page = send_request(server.admin(), format!("GET {path} HTTP/1.1\r\nAccept: text/html,*/*\r\n\r\n"));
        assert!(page.text().contains(&format!("href=\"{link}\"")) && !page.text().contains("href=\"/"), "{path}");
    }
    assert!(!open_console(&server).header("set-cookie").unwrap().contains("Path"));
}

#[test]
fn a_failed_login_logs_a_short_line() {
    let server = start(&[]);
    let body = format!(r#"{{"scheme":"sasl","user":"{}","password":"x"}}"#, "u".repeat(4000));
    let head = format!("POST /console/api/login HTTP/1.1\r\n{}Content-Length: {}", anonymous(&server), body.len());
    assert_eq!(send_request(server.admin(), format!("{head}\r\n\r\n{body}")).status, 401);
    server.wait_for("console login failed");
    assert!(!server.output().contains(&"u".repeat(200)));
}

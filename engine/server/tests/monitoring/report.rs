//! Tests `ringkeeper report`: the collected files, the list of what is missing, and where credentials are sent.

use crate::support::ensemble::{Ensemble, Plan};
use crate::support::http::get;
use crate::support::program::{ProgramOutput, command, run};
use crate::support::server::{ADMIN, SUPER, Server, Target};
use flate2::read::GzDecoder;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;

const IGNORED: (&str, &str) = ("ssl.key.pw", "two hunter2");
const AUTH: [&str; 2] = ["--auth", "digest:super:admin"];

/// Returns the files of an archive by their names, without the folder that all of them are in.
fn unpack(archive: &Path) -> BTreeMap<String, String> {
    let mut archive = tar::Archive::new(GzDecoder::new(File::open(archive).unwrap()));
    let files = archive.entries().unwrap().map(|file| {
        let mut file = file.unwrap();
        let (path, mut text) = (file.path().unwrap().display().to_string(), String::new());
        file.read_to_string(&mut text).unwrap();
        (path.split_once('/').unwrap().1.to_owned(), text)
    });
    files.collect()
}

#[test]
fn report_collects_from_all_servers_and_lists_missing_parts() {
    let mut ensemble =
        Ensemble::of(&Plan { settings: &[ADMIN, SUPER, IGNORED], client_ports: true, ..Plan::default() });
    let dead = (ensemble.leader() + 1) % 3;
    ensemble[dead].kill();
    let dir = tempfile::tempdir().unwrap();
    // The dead server cannot report its admin port. Its file names it, so the default port is never tried.
    let config = ensemble[dead].data_dir().with_extension("cfg");
    let report = |name: &str, auth: &[&str]| -> (ProgramOutput, BTreeMap<String, String>) {
        let to = dir.path().join(name);
        let output = run(command(&[&"report", &config, &"--to", &to]).args(auth));
        assert_eq!(output.status, Some(0), "{}", output.err);
        (output, unpack(&to))
    };
    let folder = |at: usize| ensemble[at].addr().to_string().replace(':', "_");
    let (output, files) = report("all.tar.gz", &AUTH);
    assert!(output.out.starts_with("impaired: 2 of 3 servers serving"), "{}", output.out);
    let missing = format!("missing: all four-letter words of {}: Connection refused", ensemble[dead].addr());
    assert!(output.out.contains(&missing) && files["summary.txt"].contains(&missing), "{}", output.out);
    for at in (0..3).filter(|at| *at != dead) {
        let file = |name: &str| &files[&format!("{}/{name}", folder(at))];
        assert!(file("log.txt").lines().any(|line| line.contains("listening")), "{}", file("log.txt"));
        assert!(file("mntr.txt").contains("zk_server_state") && file("conf.txt").contains("tickTime="));
        assert!(
            file("metrics.txt").contains("ringkeeper_build_info") && file("slow_requests.json").contains("requests")
        );
    }
    let digest = SUPER.1.split(':').nth(1).unwrap();
    assert!(files.values().all(|text| !text.contains(digest)), "the digest of a password");
    assert!(files.values().all(|text| !text.contains("hunter2")), "the value of an ignored setting");
    assert!(files["this-machine/settings.txt"].contains(IGNORED.0));

    let (output, files) = report("public.tar.gz", &[]);
    assert!(output.out.contains("missing: log of ") && output.out.contains("pass --auth"), "{}", output.out);
    assert!(files.keys().all(|name| !name.ends_with("log.txt")), "{:?}", files.keys());
    let alive = (dead + 1) % 3;
    assert_eq!(get(ensemble[alive].admin(), "/commands/log").status, 401);
}

/// Runs commands against an HTTP server that responds to everything with this JSON. Returns the requests that had
/// credentials.
fn authenticated_requests(body: &'static str, commands: impl FnOnce(&str)) -> Vec<String> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    let mock = std::thread::spawn(move || {
        let mut heads = Vec::new();
        for mut stream in listener.incoming().map(Result::unwrap) {
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            if head.is_empty() {
                break;
            }
            write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
            heads.push(head);
        }
        heads
    });
    commands(&addr.port().to_string());
    drop(TcpStream::connect(addr));
    let heads = mock.join().unwrap();
    assert!(!heads.is_empty());
    let authenticated = heads.into_iter().filter(|head| head.iter().any(|line| line.starts_with("Authorization")));
    authenticated.map(|head| head[0].clone()).collect()
}

#[test]
fn a_password_goes_only_to_an_admin_server_and_only_where_it_is_needed() {
    let (server, dir) = (Server::start(Target::Ringkeeper, &[]), tempfile::tempdir().unwrap());
    let report = |port: &str| {
        let (name, to) = (server.addr().to_string(), dir.path().join(port));
        run(command(&[&"report", &name, &"--only", &"--admin-port", &port, &"--to", &to]).args(AUTH))
    };
    let requests = authenticated_requests("{}", |port| {
        assert!(report(port).out.contains("the password was not sent"));
        let (url, to) = (format!("127.0.0.1:{port}"), dir.path().join("backup"));
        let backup = run(command(&[&"backup", &"--server", &url, &"--to", &to]).args(AUTH));
        assert!(backup.err.contains("the password was not sent"), "{backup:?}");
        run(command(&[&"takeover", &"status", &"--to", &url]).args(AUTH));
    });
    assert_eq!(requests, [""; 0]);

    let requests = authenticated_requests(r#"{"command": "identify"}"#, |port| drop(report(port)));
    assert_eq!(requests, ["slow_requests", "hot_paths", "log"].map(|name| format!("GET /commands/{name} HTTP/1.1")));
}

#[test]
fn the_admin_port_comes_from_the_file_and_must_belong_to_the_server() {
    let settings = [ADMIN, SUPER, ("4lw.commands.whitelist", "srvr"), ("admin.commandURL", "/zk")];
    let [server, other] = [(); 2].map(|()| Server::start(Target::Ringkeeper, &settings));
    let dir = tempfile::tempdir().unwrap();
    let report = |admin: &Server| {
        let (port, admin) = (server.addr().port(), admin.admin().port());
        let (config, to) = (dir.path().join("zoo.cfg"), dir.path().join(admin.to_string()));
        let text = format!("clientPort={port}\nzookeeper.admin.serverPort={admin}\nadmin.commandURL=/zk\n");
        std::fs::write(&config, text).unwrap();
        let output = run(command(&[&"report", &config, &"--only", &"--to", &to]).args(AUTH));
        (output.out, unpack(&to).keys().any(|name| name.ends_with("/log.txt")))
    };
    let (out, has_log) = report(&server);
    assert!(has_log, "{out}");
    let (out, has_log) = report(&other);
    assert!(!has_log && out.contains("reports another client port"), "{out}");
}

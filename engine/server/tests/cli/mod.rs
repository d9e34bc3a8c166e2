//! Tests `ringkeeper cli` and `ringkeeper top` as processes: from scripts, at a terminal, and compared with zkCli.sh.

mod deleteall;
mod members;
mod pages;
mod recorded;
mod terminal;
mod zkcli_comparison;

use crate::support::client::{Client, Fault, create_body};
use crate::support::ports::free_port;
use crate::support::program::{ProgramOutput, command, ringkeeper, run, run_with, stdout_of};
use crate::support::server::{ADMIN, SUPER, Server, Target};
use crate::support::wire::{Acl, op, open_acl};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Stdio;

/// Runs the shell at these servers; `input` is its standard input.
fn shell(servers: &str, args: &[&str], input: &str) -> ProgramOutput {
    run_with(command(&[&"cli", &"-s", &servers]).args(args), input)
}

/// Runs one command of the shell.
fn cli(server: SocketAddr, args: &[&str]) -> ProgramOutput {
    shell(&server.to_string(), args, "")
}

/// Runs one command that succeeds and prints this.
fn prints(server: SocketAddr, args: &[&str], out: &str) {
    let output = cli(server, args);
    assert_eq!((output.status, output.out.as_str()), (Some(0), out), "{args:?}: {}", output.err);
}

#[test]
fn shell_works_against_ringkeeper_and_zookeeper() {
    for target in [Target::Ringkeeper, Target::ZooKeeper] {
        if target.is_available("shell_works_against_ringkeeper_and_zookeeper") {
            let server = Server::start(target, &[]);
            // This test comes first: it needs a server without other nodes.
            terminal::a_person_at_a_terminal(server.addr());
            terminal::a_server_is_seen(server.addr());
            one_command_at_a_time(server.addr());
            nodes_that_keep_their_acl_are_counted(server.addr());
            many_commands_from_a_pipe_or_a_file(server.addr());
            a_subtree_of_long_names_is_deleted(server.addr());
            json_for_programs(server.addr());
            a_root_is_put_before_every_path(server.addr());
            what_zookeeper_has_no_request_for(target, server.addr());
        }
    }
}

fn what_zookeeper_has_no_request_for(target: Target, server: SocketAddr) {
    for (path, data) in [("/x", "data"), ("/x/one", "1"), ("/x/two", "22"), ("/x/two/below", "")] {
        assert_eq!(cli(server, &["create", path, data]).status, Some(0));
    }
    let listed = cli(server, &["ls", "-l", "/x"]);
    let columns: Vec<Vec<&str>> = listed.out.lines().map(|line| line.split_whitespace().collect()).collect();
    let columns: Vec<_> = columns.iter().map(|line| (&line[..3], line[line.len() - 2], line[line.len() - 1])).collect();
    let header = (&["version", "bytes", "children"][..], "owner", "name");
    assert_eq!(columns, [header, (&["0", "1", "0"], "-", "one"), (&["0", "2", "1"], "-", "two")], "{}", listed.err);
    let json: Value = serde_json::from_str(&shell(&server.to_string(), &["--json"], "ls -l /x\n").out).unwrap();
    assert_eq!((&json["children"][1]["name"], &json["children"][1]["data"]), (&json!("two"), &json!("22")));
    let fails = |args: &[&str], status: i32, why: &str| {
        let output = cli(server, &[&["deleteall", "/x"], args].concat());
        assert!(output.status == Some(status) && output.err.contains(why), "{args:?}: {}", output.err);
    };
    fails(&["-n", "few"], 2, "-n takes a number of znodes");
    fails(&["-n", "4", "-b", "2"], 2, "-b cannot be combined with -n");
    if target == Target::ZooKeeper {
        return fails(&["-n", "4"], 1, "without -n, `deleteall /x` deletes in batches");
    }
    fails(&["-n", "3"], 6, "Too many znodes to delete in one request: /x\n");
    prints(server, &["deleteall", "/x", "-n", "4"], "");
    fails(&["-n", "4"], 4, "Node does not exist: /x\n");
}

fn one_command_at_a_time(server: SocketAddr) {
    let ok = |args: &[&str], out: &str| prints(server, args, out);
    let fails = |args: &[&str], status: i32, err: &str, hint: &str| {
        let output = cli(server, args);
        assert_eq!((output.status, output.out.as_str()), (Some(status), ""), "{args:?}: {}", output.err);
        assert!(output.err.starts_with(err) && output.err.contains("hint: "), "{args:?}: {}", output.err);
        assert!(output.err.contains(hint), "{args:?}: {}", output.err);
    };
    ok(&["create", "/app", "a b"], "Created /app\n");
    ok(&["get", "/app"], "a b\n");
    ok(&["create", "-s", "/app/n-", ""], "Created /app/n-0000000000\n");
    ok(&["ls", "-R", "/app"], "/app\n/app/n-0000000000\n");
    ok(&["set", "/app", "-1", "-v", "0"], "");
    fails(&["get", "/nope"], 4, "Node does not exist: /nope\n", "");
    fails(&["create", "/app"], 5, "Node already exists: /app\n", "");
    fails(&["delete", "/app"], 6, "Node not empty: /app\n", "");
    fails(&["set", "/app", "x", "-v", "0"], 7, "version No is not valid : /app\n", "");
    fails(&["create", "/zookeeper/config/x"], 8, "Insufficient permission : /zookeeper/config/x\n", "");
    fails(&["gte", "/app"], 127, "Command not found: gte\n", "did you mean `get`?");
    fails(&["ls", "-r", "/app"], 2, "Unrecognized option: -r\n", "did you mean -R?");
    fails(&["create", "/a/b/c"], 4, "Node does not exist: /a/b/c\n", "`create /a/b` first");
    fails(&["get", "app"], 2, "Path must start with / character\n", "");
    // A command with extra words is refused, and changes nothing.
    fails(&["set", "/app", "hello", "world"], 2, "unexpected argument: world; quote data that contains spaces", "");
    fails(&["set", "/app", "new", "7"], 2, "unexpected argument: 7; ", "");
    ok(&["get", "/app"], "-1\n");
    ok(&["deleteall", "/app"], "");
    fails(&["stat", "/app"], 4, "Node does not exist: /app\n", "");
}

fn nodes_that_keep_their_acl_are_counted(server: SocketAddr) {
    for (path, acl) in [("/t", "cdrwa"), ("/t/a", "cdrw"), ("/t/b", "cdrwa"), ("/t/c", "cdrw")] {
        assert_eq!(cli(server, &["create", path, "", &format!("world:anyone:{acl}")]).status, Some(0));
    }
    let output = cli(server, &["setAcl", "-R", "/t", "world:anyone:cdrwa"]);
    assert_eq!(output.status, Some(8), "{}", output.err);
    assert!(output.err.contains("Insufficient permission : /t/a (ACL unchanged on 2 znodes)"), "{}", output.err);
    assert_eq!(cli(server, &["setAcl", "-R", "/t/b", "world:anyone:r"]).status, Some(0));
    prints(server, &["getAcl", "/t/b"], "'world,'anyone\n: r\n");
}

fn many_commands_from_a_pipe_or_a_file(server: SocketAddr) {
    let script = "# comment\n\n  # another\ncreate /a\nget /nope\n  create /a/b 'x y'\nget -w /a/b\nset /a/b z\ndelete /a\nls /a\n";
    let output = shell(&server.to_string(), &["-timeout", "5000", "-waitforconnection"], script);
    let event = "\nWATCHER::\n\nWatchedEvent state:SyncConnected type:NodeDataChanged path:/a/b\n";
    assert_eq!(output.out, format!("Created /a\nCreated /a/b\nx y\n{event}[b]\n"), "{}", output.err);
    // The first failure counts; later ones do not hide it.
    assert_eq!(output.status, Some(4));

    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    // With a byte order mark and CRLF, as editors on Windows save it.
    std::fs::write(path, format!("\u{feff}{}", script.replace("/a", "/f").replace('\n', "\r\n"))).unwrap();
    let output = cli(server, &["--stop", "-f", path]);
    assert_eq!((output.out.as_str(), output.status), ("Created /f\n", Some(4)), "{}", output.err);

    for (text, status) in [(&b"create /u\n\xff\xfe\nls /\n"[..], 1), (&b"get /nope\n\xff\n"[..], 4)] {
        std::fs::write(path, text).unwrap();
        let output = cli(server, &["-f", path]);
        assert!(output.status == Some(status) && output.err.contains("line 2 is not UTF-8 text"), "{}", output.err);
    }
    let wide: Vec<u8> = "\u{feff}ls /a\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    for text in [&b"# Pr\xfcfstand\nls /a\n"[..], wide.as_slice()] {
        std::fs::write(path, text).unwrap();
        let output = cli(server, &["-f", path]);
        assert_eq!((output.out.as_str(), output.status), ("[b]\n", Some(0)), "{}", output.err);
    }
}

fn a_subtree_of_long_names_is_deleted(server: SocketAddr) {
    let mut client = Client::connect(server);
    client.create("/deep", b"", 0).unwrap();
    // One request that deletes all of them would be too long for a server.
    for n in 0..1000 {
        client.send(op::CREATE, &create_body(&format!("/deep/{}{n}", "n".repeat(1200)), b"", &open_acl(), 0).0);
    }
    (0..1000).for_each(|_| drop(client.reply().unwrap()));
    prints(server, &["deleteall", "/deep"], "");
    assert_eq!(client.exists("/deep", false), Err(Fault::Code(-101)));
}

fn json_for_programs(server: SocketAddr) {
    let script = "create /j text\nget -s /j\nls /j\nget /nope\nget -w /j\nset /j AP8= -b\nget /j\ngetAcl /j\nwhoami\n";
    let output = shell(&server.to_string(), &["--json"], script);
    let lines: Vec<Value> = output.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    for (line, pointer, expected) in [
        (0, "/created", json!("/j")),
        (1, "/data", json!("text")),
        (1, "/stat/version", json!(0)),
        (2, "/children", json!([])),
        (3, "/error/code", json!(-101)),
        (3, "/error/status", json!(4)),
        (5, "/event", json!("NodeDataChanged")),
        (5, "/path", json!("/j")),
        (6, "/base64", json!("AP8=")),
        (7, "/acl/0/perms", json!("cdrwa")),
        (8, "/identities/0/scheme", json!("ip")),
    ] {
        assert_eq!(lines[line].pointer(pointer), Some(&expected), "{}", lines[line]);
    }
    assert_eq!((lines.len(), output.err.as_str()), (9, ""));
}

fn a_root_is_put_before_every_path(server: SocketAddr) {
    prints(server, &["create", "/root"], "Created /root\n");
    let inside = |args: &[&str]| shell(&format!("{server}/root"), args, "");
    assert_eq!(inside(&["create", "-s", "/n"]).out, "Created /n0000000000\n");
    assert_eq!(inside(&["ls", "-R", "/"]).out, "/\n/n0000000000\n");
    assert_eq!(inside(&["get", "/nope"]).err.lines().next(), Some("Node does not exist: /nope"));
    prints(server, &["ls", "/root"], "[n0000000000]\n");
}

#[test]
fn a_file_without_a_readable_port_needs_an_address_from_elsewhere() {
    let server = Server::start(Target::Ringkeeper, &[]);
    let (file, address) = (server.dir().join("other.cfg"), server.addr());
    std::fs::write(&file, "dataDir=/d\nclientPort=2182 # staging\n").unwrap();
    // The missing script ends a shell that has guessed a port, before it connects to somebody else's server.
    let output = ringkeeper(&[&"cli", &"-s", &file, &"-f", &server.dir().join("none")]);
    assert!(output.status == Some(2) && output.err.contains("other.cfg:2: clientPort"), "{output:?}");
    let output = ringkeeper(&[&"status", &file, &"--server", &address.to_string()]);
    assert!(output.out.contains("standalone") && output.err.is_empty(), "{output:?}");
    let mut list = command(&[&"cli", &"-s", &file, &"ls", &"/"]);
    list.env("RINGKEEPER_CLIENT_PORT_ADDRESS", address.ip().to_string());
    assert_eq!(stdout_of(list.env("RINGKEEPER_CLIENT_PORT", address.port().to_string())), "[zookeeper]\n");
}

#[test]
fn the_default_port_needs_a_file_with_which_a_server_would_use_it() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("zoo.cfg");
    // A shell that accepts the file stops at the missing script, before it connects to somebody else's server.
    for (text, message) in [
        ("# See the variables.\n", "missing-script"),
        ("admin.enableServer=false\nunknown=1\n", "missing-script"),
        ("broker.id=1\n", "has no clientPort"),
        ("tickTime=2000 dataDir=/d clientPort=2182\n", "or name the servers"),
    ] {
        std::fs::write(&file, text).unwrap();
        let mut shell = command(&[&"cli", &"-s", &file, &"-f", &dir.path().join("missing-script")]);
        let output = run(shell.env("RINGKEEPER_DATA_DIR", dir.path()));
        assert!(output.err.contains(message), "{text}: {output:?}");
    }
}

#[test]
fn report_covers_only_this_machine_if_the_port_is_invalid() {
    let dir = tempfile::tempdir().unwrap();
    let (file, archive) = (dir.path().join("zoo.cfg"), dir.path().join("report.tgz"));
    std::fs::write(&file, format!("dataDir={}\nclientPort=2182 # staging\n", dir.path().display())).unwrap();
    let summary = stdout_of(&mut command(&[&"report", &file, &"--to", &archive]));
    assert!(summary.contains("missing: all servers: ") && summary.contains("zoo.cfg:2: clientPort"), "{summary}");
    let names = stdout_of(std::process::Command::new("tar").arg("tzf").arg(&archive));
    assert!(names.contains("this-machine/doctor.txt") && !summary.contains("localhost"), "{names}{summary}");
}

#[test]
fn control_characters_of_a_client_are_escaped_in_text_output() {
    const TEXT: &str = "x\x1b[35m\u{9b}\nforged";
    let mut server = Server::start(Target::Ringkeeper, &[("audit.enable", "true")]);
    let mut client = Client::connect(server.addr());
    client.exists(&format!("/{TEXT}"), true).unwrap_err();
    client.create(&format!("/{TEXT}"), b"", 0).unwrap_err();
    let acl = [Acl::new(31, "world", "anyone"), Acl::new(1, "digest", &format!("{TEXT}:hash"))];
    client.create_acl("/a", TEXT.as_bytes(), &acl, 0).unwrap();
    let check = |name: &str, text: String| {
        let is_raw = text.contains(['\x1b', '\u{9b}']) || text.contains("\nforged");
        assert!(!is_raw && text.contains(r"x\u{1b}[35m\u{9b}"), "{name}: {text:?}");
    };
    check("wchc", server.query("wchc"));
    check("wchp", server.query("wchp"));
    check("getAcl", cli(server.addr(), &["getAcl", "/a"]).out);
    check("whoami", cli(server.addr(), &["--auth", &format!("digest:{TEXT}:p"), "whoami"]).out);
    prints(server.addr(), &["get", "/a"], &format!("{TEXT}\n"));
    server.wait_for("result=failure");
    check("audit log", server.output());
    server.stop();
    for tool in ["log", "snapshot"] {
        check(tool, ringkeeper(&[&tool, &"dump", &server.data_dir()]).out);
    }
}

#[test]
fn common_mistakes_in_addresses_and_credentials_are_named() {
    let server = Server::start(Target::Ringkeeper, &[ADMIN, SUPER]);
    let address = server.addr();
    let check = |output: ProgramOutput, status: i32, message: &str| {
        assert!(output.status == Some(status) && output.err.contains(message), "{message}: {output:?}");
        assert!(!output.err.contains("super:admin"), "{output:?}");
    };
    check(shell(&format!("{address}/app"), &["ls", "/"], ""), 4, "connect without it and `create /app`");
    check(shell(&format!("{address}/app,{address}/app"), &["create", "/x"], ""), 4, "write it only once");
    check(shell(&format!("{address}/zookeeper"), &["ls", "/x"], ""), 4, "`ls /` shows");
    check(shell(&format!("zk://{address}"), &["ls", "/"], ""), 2, "remove the scheme");
    let output = shell(&address.to_string(), &[], &format!("connect user:hunter2@{address}\n"));
    assert!(output.err.contains("no user or password") && !output.err.contains("hunter2"), "{output:?}");
    check(cli(address, &["--auth", "digest:super:admin\n", "ls", "/"]), 0, "--auth ends with a line break");
    let backup = |auth: &str, to: &str| {
        let mut backup = command(&[&"backup", &"--server", &server.admin().to_string(), &"--to", &to]);
        run(backup.current_dir(server.dir()).env("RINGKEEPER_AUTH", auth))
    };
    check(backup("digest:super:admin\n", "./-"), 1, "RINGKEEPER_AUTH contains a line break");
    check(backup("digest:super:admin", "-"), 2, "cannot write to standard output");
    check(backup("digest:super:admin", "./-"), 0, "");
    assert!(server.dir().join("-").is_file());
    let mut wrong_port = command(&[&"backup", &"--server", &address.to_string(), &"--to", &"backup"]);
    check(run(wrong_port.current_dir(server.dir())), 1, "the admin server's port");
}

#[test]
fn unreachable_server_is_reported_and_the_next_one_is_tried() {
    let nobody = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
    let ProgramOutput { out, err, status } = cli(nobody, &["ls", "/"]);
    assert_eq!((out.as_str(), status), ("", Some(3)));
    assert!(err.contains("ConnectionLoss for /") && err.contains(&format!("{nobody}: Connection refused")), "{err}");
    let server = Server::start(Target::Ringkeeper, &[]);
    let output = shell(&format!("{nobody},{}", server.addr()), &["ls", "/"], "");
    assert_eq!((output.out.as_str(), output.status), ("[zookeeper]\n", Some(0)), "{}", output.err);
}

#[test]
fn shell_session_survives_a_server_restart() {
    let mut server = Server::start(Target::Ringkeeper, &[]);
    let mut shell = command(&[&"cli", &"-waitforconnection", &"-s", &server.addr().to_string()]);
    let mut child = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut input = child.stdin.take().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    let mut expect = |text: &str| assert!(lines.any(|line| line.contains(text)), "the shell has not said {text}");
    writeln!(input, "create -e /mine\naddauth digest u:p\ncreate /watched\nget -w /watched\nwhoami").unwrap();
    expect("digest: u");
    server.kill();
    server.restart();
    // The identity, the watch and the ephemeral node are there again.
    writeln!(input, "sync /\nsync /\nsync /\nwhoami").unwrap();
    expect("digest: u");
    prints(server.addr(), &["set", "/watched", "new"], "");
    expect("type:NodeDataChanged path:/watched");
    writeln!(input, "getEphemerals").unwrap();
    expect("[/mine]");
    drop(input);
    // Status 3 is allowed, too: a command may have failed while the connection was lost.
    assert!(matches!(child.wait().unwrap().code(), Some(0 | 3)));
    assert_eq!(cli(server.addr(), &["stat", "/mine"]).status, Some(4));
}

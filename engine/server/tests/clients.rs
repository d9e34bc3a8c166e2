//! Tests Debian's Java client with one server and with three, and Curator while leaders die. The programs of
//! `tests/java/client` and `tests/java/curator`, compiled here, print one line per test.

use crate::support::ensemble::{Ensemble, Plan};
use crate::support::program::{ProgramOutput, run, stdout_of};
use crate::support::server::{Server, Settings, Target, ZOOKEEPER_CLASS_PATH, java, kill_with_parent};
use crate::support::{TIMEOUT, skipped, wait_until};
use ringkeeper_client::four_letter::Fields;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

/// Number of tests that a program must report: a test that silently does not run is a failure.
const CLIENT_TESTS: usize = 14;
const RECIPES: usize = 8;

const SETTINGS: Settings<'static> = &[("tickTime", "2000")];

/// Returns true if this machine has the programs that the test needs; otherwise reports the test as skipped.
fn can_run(test: &str) -> bool {
    let compiles = Command::new("javac").arg("-version").output().is_ok();
    if !compiles {
        skipped(test, "no javac: install a JDK");
    }
    // The jars and the JVM are the same as those of the server.
    compiles && Target::from_env().is_available(test) && Target::ZooKeeper.is_available(test)
}

/// Compiles the programs of a folder. Returns the directory of the classes.
pub fn compiled(folder: &str, class_path: &str) -> tempfile::TempDir {
    let classes = tempfile::tempdir().unwrap();
    let sources =
        std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/java").join(folder)).unwrap();
    let mut compiler = Command::new("javac");
    compiler.args(["-nowarn", "-cp", class_path, "-d"]).arg(classes.path());
    stdout_of(compiler.args(sources.map(|source| source.unwrap().path())));
    classes
}

/// Returns the command that runs a compiled program with the servers at these addresses.
fn program(classes: &tempfile::TempDir, class: &str, class_path: &str, hosts: &str) -> Command {
    let mut command = java(&format!("{}:{class_path}", classes.path().display()));
    command.args([class, hosts]);
    command
}

fn assert_passed(ProgramOutput { out, err, status }: &ProgramOutput, tests: usize) {
    let passed = out.lines().filter(|line| line.starts_with("ok ")).count();
    assert!(*status == Some(0) && passed == tests, "{passed} of {tests} passed:\n{out}{err}");
}

/// Tests the client's whole API, with one server and then with three.
#[test]
fn the_java_client_works() {
    if can_run("the_java_client_works") {
        let classes = compiled("client", ZOOKEEPER_CLASS_PATH);
        let works = |hosts: &str| {
            let mut program = program(&classes, "ClientTest", ZOOKEEPER_CLASS_PATH, hosts);
            assert_passed(&run(&mut program), CLIENT_TESTS);
        };
        works(&Server::start(Target::from_env(), SETTINGS).addr().to_string());
        the_java_client_works_with_three_servers(&works);
    }
}

fn the_java_client_works_with_three_servers(works: &dyn Fn(&str)) {
    works(&Ensemble::of(&Plan { target: Target::from_env(), settings: SETTINGS, ..Plan::default() }).hosts());
}

#[test]
fn curator_recipes_keep_their_guarantees_across_leader_failures() {
    const TEST: &str = "curator_recipes_keep_their_guarantees_across_leader_failures";
    if !can_run(TEST) {
        return;
    }
    if !Path::new("/usr/share/java/curator-recipes.jar").exists() {
        return skipped(TEST, "no Curator: install libcurator-recipes-java");
    }
    let jars = ["curator-recipes", "curator-framework", "curator-client", "guava"];
    let jars: String = jars.iter().map(|jar| format!("/usr/share/java/{jar}.jar:")).collect();
    let plan = Plan { target: Target::from_env(), settings: SETTINGS, ..Plan::default() };
    let mut ensemble = Ensemble::of(&plan);
    let class_path = jars + ZOOKEEPER_CLASS_PATH;
    let classes = compiled("curator", &class_path);
    let mut command = program(&classes, "CuratorTest", &class_path, &ensemble.hosts());
    kill_with_parent(&mut command);
    let mut program = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut output = BufReader::new(program.stdout.take().unwrap());
    let mut out = String::new();
    while output.read_line(&mut out).is_ok_and(|read| read > 0) && !out.ends_with("running\n") {}
    if out.ends_with("running\n") {
        for _ in 0..3 {
            let leader = ensemble.leader();
            wait_for_writes(&ensemble[leader], 200);
            ensemble[leader].kill();
            let next = ensemble.leader_without(leader);
            wait_for_writes(&ensemble[next], 200);
            ensemble[leader].restart();
        }
        // The write fails if the program has ended; its output is checked below.
        let _ = program.stdin.take().unwrap().write_all(b"finish\n");
    }
    output.read_to_string(&mut out).unwrap();
    assert_passed(&ProgramOutput { out, err: String::new(), status: program.wait().unwrap().code() }, RECIPES);
}

/// Waits until a server has applied `count` more transactions.
fn wait_for_writes(server: &Server, count: u64) {
    let seen = || Fields::from_srvr(&server.try_query("srvr")).zxid().unwrap_or_default();
    let from = seen();
    wait_until("transactions", || seen() >= from + count);
}

// The C client, as Debian's `cli_mt` uses it, at three servers: requests are answered, watches fire, and the session
// continues when its server dies.

const CLI: &str = "/usr/lib/zookeeper/bin/cli_mt";

/// The running program, its input and its output.
struct Cli {
    child: Child,
    input: ChildStdin,
    lines: Receiver<String>,
    output: Vec<String>,
}

impl Cli {
    fn start(hosts: &str) -> Cli {
        // The program also writes to standard error, and it would buffer its output to a pipe until it ends.
        let mut command = Command::new("sh");
        command.args(["-c", "exec stdbuf -oL \"$0\" \"$1\" 2>&1", CLI, hosts]);
        kill_with_parent(&mut command);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (input, output) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Cli { child, input, lines, output: Vec::new() }
    }

    /// Returns the next line that contains `wanted`.
    fn wait_for(&mut self, wanted: &str) -> String {
        loop {
            let line = self.lines.recv_timeout(TIMEOUT);
            let line = line.unwrap_or_else(|_| panic!("waited in vain for {wanted:?}:\n{}", self.output.join("\n")));
            self.output.push(line.clone());
            if line.contains(wanted) {
                return line;
            }
        }
    }

    /// Sends a command, and waits for these responses in turn.
    fn does(&mut self, command: &str, responses: &[&str]) {
        writeln!(self.input, "{command}").unwrap();
        responses.iter().for_each(|response| drop(self.wait_for(response)));
    }
}

#[test]
fn c_client_works_and_fails_over_to_another_server() {
    const TEST: &str = "c_client_works_and_fails_over_to_another_server";
    if !Target::from_env().is_available(TEST) {
        return;
    }
    if !Path::new(CLI).exists() {
        return skipped(TEST, "no C client: install zookeeper-bin");
    }
    let mut ensemble = Ensemble::of(&Plan { target: Target::from_env(), ..Plan::default() });
    let mut cli = Cli::start(&ensemble.hosts());
    let session = cli.wait_for("Got a new session id: ");
    let session = session.rsplit(' ').next().unwrap().to_owned();
    let has_it = |server: &Server| server.query("cons").contains(&session);

    cli.does("create /c", &["[/c]: rc = 0", "name = /c"]);
    cli.does("create +e /c/here", &["[/c/here]: rc = 0"]);
    cli.does("create +s /c/item", &["name = /c/item0000000001"]);
    cli.does("ls /c", &["/c: rc = 0", "item0000000001"]);
    cli.does("get /c", &["/c: rc = 0", "value_len"]);
    cli.does("set /c hello", &["CHANGED_EVENT"]);
    cli.does("get /c", &["/c: rc = 0", "hello"]);
    cli.does("get /nothing", &["/nothing: rc = -101"]);

    let at = ensemble.iter().position(has_it).unwrap_or_else(|| panic!("no server has the session {session}"));
    ensemble[at].kill();
    cli.wait_for("CONNECTED_STATE");
    // A watch set at the old server fires at the new one.
    cli.does("set /c again", &["CHANGED_EVENT"]);
    cli.does("get /c/here", &["/c/here: rc = 0", "value_len"]);
    cli.does("delete /c/here", &["DELETED_EVENT"]);
    cli.does("create /c/after", &["[/c/after]: rc = 0"]);
    assert!(
        ensemble.iter().any(|server| server.is_running() && has_it(server)),
        "it went on:\n{}",
        cli.output.join("\n")
    );

    writeln!(cli.input, "quit").unwrap();
    assert!(cli.child.wait().unwrap().success());
}

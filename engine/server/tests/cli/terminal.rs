//! The shell at a terminal: prompt, completion, events, history; and `ringkeeper top`.

use super::{cli, prints};
use crate::support::client::Client;
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::ports::free_port;
use crate::support::program::{ProgramOutput, command, run};
use crate::support::{TIMEOUT, wait_for};
use serde_json::Value;
use std::fs::File;
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::os::fd::{FromRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Child;
use std::sync::mpsc::{Receiver, channel};

/// A program at a pseudo-terminal of its own.
struct Terminal {
    child: Child,
    keyboard: File,
    output: Receiver<Vec<u8>>,
    /// Output after the last text that was waited for.
    shown: String,
    /// The screen as a user sees it.
    screen: vt100::Parser,
}

impl Terminal {
    /// Starts the program at a terminal of this size, with its state kept in a directory.
    fn start(arguments: &[&str], state: &Path, (width, height): (u16, u16)) -> Terminal {
        let size = libc::winsize { ws_row: height, ws_col: width, ws_xpixel: 0, ws_ypixel: 0 };
        let (mut primary, mut secondary) = (-1, -1);
        // SAFETY: both descriptors are written by the call, and owned from here on; no name and no settings are asked for.
        let (primary, secondary) = unsafe {
            let opened = libc::openpty(&mut primary, &mut secondary, std::ptr::null_mut(), std::ptr::null(), &size);
            assert_eq!(opened, 0, "{}", std::io::Error::last_os_error());
            (OwnedFd::from_raw_fd(primary), OwnedFd::from_raw_fd(secondary))
        };
        let mut command = command(&[]);
        command.args(arguments).env("TERM", "xterm").env("XDG_STATE_HOME", state);
        let [input, output] = [(); 2].map(|()| secondary.try_clone().unwrap());
        command.stdin(input).stdout(output).stderr(secondary);
        // SAFETY: only calls that are async-signal-safe: the program gets a session of its own, with this terminal, and ends with
        // the test.
        unsafe {
            command.pre_exec(|| {
                libc::setsid();
                libc::ioctl(0, libc::TIOCSCTTY, 0);
                libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
                Ok(())
            });
        }
        let child = command.spawn().unwrap();
        drop(command);
        let mut output = File::from(primary.try_clone().unwrap());
        let (sender, received) = channel();
        std::thread::spawn(move || {
            let mut chunk = [0; 4096];
            while let Ok(n @ 1..) = output.read(&mut chunk) {
                if sender.send(chunk[..n].to_vec()).is_err() {
                    return;
                }
            }
        });
        let screen = vt100::Parser::new(height.try_into().unwrap(), width.try_into().unwrap(), 0);
        Terminal { child, keyboard: File::from(primary), output: received, shown: String::new(), screen }
    }

    fn press(&mut self, keys: &str) {
        self.keyboard.write_all(keys.as_bytes()).unwrap();
    }

    /// Reads more output; panics if the program has ended or is silent.
    fn read(&mut self, text: &str) {
        let bytes = self.output.recv_timeout(TIMEOUT).unwrap_or_else(|error| {
            panic!("{error}: {text:?} is not shown, but:\n{}", self.screen.screen().contents())
        });
        self.shown += &String::from_utf8_lossy(&bytes);
        self.screen.process(&bytes);
    }

    /// Waits until the screen is as expected, and returns it. `is_expected` must not accept a screen that is only partly
    /// drawn: the output arrives in pieces.
    fn wait_for_screen(&mut self, expected: &str, is_expected: impl Fn(&str) -> bool) -> String {
        while !is_expected(&self.screen.screen().contents()) {
            self.read(expected);
        }
        self.screen.screen().contents()
    }

    /// Waits until a text is written, after the text that the last call waited for.
    fn wait_for(&mut self, text: &str) {
        while !self.shown.contains(text) {
            self.read(text);
        }
        self.shown.drain(..self.shown.find(text).unwrap() + text.len());
    }

    /// Waits for the program's end. Returns its exit status.
    fn end(mut self) -> Option<i32> {
        wait_for("the end", || self.child.try_wait().unwrap()).code()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn shell(server: SocketAddr, state: &Path) -> Terminal {
    Terminal::start(&["cli", "-s", &server.to_string()], state, (100, 30))
}

pub fn a_person_at_a_terminal(server: SocketAddr) {
    let state = tempfile::tempdir().unwrap();
    let mut shell = shell(server, state.path());
    shell.wait_for(&format!("Connecting to {server}"));
    shell.wait_for(&format!("[zk: {server}(CONNECTED) 0] "));
    shell.press("create /application x\r");
    shell.wait_for("Created /application");
    shell.wait_for("(CONNECTED) 1] ");
    // Commands, flags and paths are completed.
    shell.press("getAc\t -s /appl\t\r");
    shell.wait_for("'world,'anyone");
    shell.wait_for("numChildren = 0");
    shell.wait_for("(CONNECTED) 2] ");
    // An event comes between commands, above the prompt.
    shell.press("get -w /application\r");
    shell.wait_for("(CONNECTED) 3] ");
    prints(server, &["set", "/application", "y"], "");
    shell.wait_for("type:NodeDataChanged path:/application");
    // A typing error gets a hint.
    shell.press("gt /application\r");
    shell.wait_for("did you mean `get`?");
    shell.press("setAcl /missing auth:user:secret:cdrwa\r");
    shell.wait_for("(CONNECTED) 5] ");
    shell.press("addauth digest user:secret\r");
    shell.wait_for("(CONNECTED) 6] ");
    shell.press("redo 0\r");
    shell.wait_for("Node already exists: /application");
    shell.press("history\r");
    shell.wait_for("0 - create /application x");
    shell.wait_for("6 - create /application x");
    shell.wait_for("7 - history");
    shell.wait_for("(CONNECTED) 8] ");
    // Ctrl-C drops the line that is being written, and the shell continues.
    shell.press("nonsense\u{3}");
    shell.wait_for("(CONNECTED) 8] ");
    shell.press("close\r");
    shell.wait_for("(CLOSED) 9] ");
    shell.press("ls /\r");
    shell.wait_for("Not connected");
    shell.press("connect\r");
    shell.wait_for(") 11] ");
    shell.press("ls /\r");
    shell.wait_for("[application, zookeeper]");
    shell.wait_for("(CONNECTED) 12] ");
    shell.press("\u{4}");
    assert_eq!(shell.end(), Some(0));
    check_history(server, state.path());
}

/// Checks that the next shell has the history of the last one, without passwords.
fn check_history(server: SocketAddr, state: &Path) {
    let kept = std::fs::read_to_string(state.join("ringkeeper/cli-history")).unwrap();
    assert!(kept.contains("create /application x") && !kept.contains("secret"), "{kept}");
    let mut shell = shell(server, state);
    shell.wait_for("(CONNECTED) 0] ");
    // The up arrow key.
    shell.press("\u{1b}[A\r");
    shell.wait_for("[application, zookeeper]");
    shell.press("quit\r");
    assert_eq!(shell.end(), Some(0));
    assert!(cli(server, &["help"]).out.contains("`help COMMAND` shows details"));
}

// `ringkeeper top`: an ensemble as text, as JSON, and on a terminal.

/// Repeats `ringkeeper top --once` until its output is as expected: a view lacks a server that takes a second to respond.
fn top<T>(args: &[&str], mut as_expected: impl FnMut(&ProgramOutput) -> Option<T>) -> T {
    wait_for("the view", || as_expected(&run(command(&[&"top", &"--once"]).args(args))))
}

/// Returns the view in JSON, once it is as expected. Servers may need a moment to agree.
fn view(servers: &str, mut as_expected: impl FnMut(&Value) -> bool) -> Value {
    top(&["--json", servers], |output| serde_json::from_str(&output.out).ok().filter(|view| as_expected(view)))
}

pub fn a_server_is_seen(server: SocketAddr) {
    let view = view(&server.to_string(), |view| view["serving"] == 1 && view["servers"][0]["memoryBytes"].is_u64());
    let server = &view["servers"][0];
    assert_eq!((&server["state"], &server["behind"]), (&"standalone".into(), &0.into()), "{view:#}");
    assert!(server["zxid"].is_string(), "{view:#}");
}

#[test]
fn top_shows_an_ensemble() {
    let mut ensemble = Ensemble::of(&Plan { client_ports: true, ..Plan::default() });
    let (all, one) = (ensemble.hosts(), ensemble[0].addr().to_string());
    let mut client = Client::connect(ensemble[1].addr());
    client.create("/hot", b"", 0).unwrap();
    // Rates need two responses from each server.
    let reported = |server: &Value| {
        let bytes = |name: &str| server[name].as_u64().unwrap_or(0);
        let memory = bytes("memoryBytes") > 1 << 20 && bytes("memoryUsedBytes") < bytes("memoryLimitBytes");
        memory && server["behind"] == 0 && server["nodes"].is_u64() && server["requestsPerSecond"].is_f64()
    };
    // Only one address is given: `top` finds the others, in the configuration node if it may not ask `conf`. It shows
    // the hottest paths only if `4lw.commands.whitelist` allows it.
    for args in ["*", "srvr,mntr"] {
        ensemble.iter_mut().for_each(|server| server.reconfigure(&[("4lw.commands.whitelist", args)]));
        let (hot, hint) = ("HOTTEST PATH", "hottest paths: unavailable; add hotp to 4lw.commands.whitelist");
        let view = view(&one, |view| {
            (0..100).for_each(|_| drop(client.get("/hot", false).unwrap()));
            let all = view["servers"].as_array().unwrap();
            let paths = (view["hottestPaths"][0]["path"] == "/hot") == (args == "*");
            let clients = view["busiestClients"][0]["address"].is_string() == (args == "*");
            paths && clients && all.len() == 3 && all.iter().all(reported) && view["leader"].is_string()
        });
        let servers = view["servers"].as_array().unwrap();
        let mut found: Vec<&str> = servers.iter().map(|server| server["server"].as_str().unwrap()).collect();
        found.sort_unstable();
        let mut expected: Vec<&str> = all.split(',').collect();
        expected.sort_unstable();
        assert_eq!(found, expected);
        assert_eq!(servers.iter().filter(|server| server["state"] == "follower").count(), 2, "{view:#}");
        top(&["-s", &one], |output| output.out.contains(if args == "*" { hot } else { hint }).then_some(()));
    }

    ensemble[0].kill();
    // The other two may have to elect a leader first.
    let serve = "2 of 3 servers serving, leader ";
    let out = top(&[&all], |output| output.out.starts_with(serve).then(|| output.out.clone()));
    let line = out.lines().find(|line| line.starts_with(&one)).unwrap();
    assert!(line.ends_with("down: Connection refused"), "{out}");

    let state = tempfile::tempdir().unwrap();
    for size in [(80, 24), (200, 50)] {
        let mut top = Terminal::start(&["top", &all], state.path(), size);
        let screen = top.wait_for_screen("a view of two servers", |screen| {
            let whole = screen.starts_with("ringkeeper top") && screen.ends_with("space pause");
            whole && [serve, "down: Connection refused"].iter().all(|part| screen.contains(part))
        });
        assert_eq!(screen.contains("WATCHES"), size.0 == 200, "{screen}");
        top.press("q");
        assert_eq!(top.end(), Some(0));
    }
}

#[test]
fn top_exits_with_status_3_if_no_server_is_serving() {
    let nobody = format!("127.0.0.1:{}", free_port());
    top(&["--only", &nobody], |output| {
        let whole = output.out.starts_with("0 of 1 servers serving, no leader\n- txn/s");
        (output.status == Some(3) && whole && output.out.ends_with("down: Connection refused\n")).then_some(())
    });
}

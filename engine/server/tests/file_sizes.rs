//! Tests that each kind of file that a user names has a size limit, and that the error states the file and the limit.

use crate::support::program::{ProgramOutput, command, ringkeeper, run};
use crate::support::server::{Server, Target, scratch};
use std::fs::{self, File};
use std::path::{Path, PathBuf};

const ENDLESS: &str = "/dev/zero";

#[track_caller]
fn assert_rejected(output: &ProgramOutput, file: &str, limit: &str) {
    assert!(output.status.is_some_and(|status| status != 0), "{output:?}");
    let message = format!("is too large (limit: {limit})");
    assert!(output.err.lines().any(|line| line.contains(file) && line.contains(&message)), "{output:?}");
}

/// Creates a sparse file of 1 GiB.
fn oversized(dir: &Path, name: &str) -> PathBuf {
    let path = dir.join(name);
    File::create(&path).unwrap().set_len(1 << 30).unwrap();
    path
}

#[test]
fn oversized_files_on_the_command_line_are_rejected() {
    let commands: [&[&str]; 5] =
        [&["serve"], &["config"], &["config", "--from-keeper"], &["takeover", "check"], &["cli", "-s"]];
    for arguments in commands {
        assert_rejected(&run(command(&[]).args(arguments).arg(ENDLESS)), ENDLESS, "4 MiB");
    }
    let dir = scratch();
    let config = oversized(dir.path(), "zoo.cfg");
    assert_rejected(&ringkeeper(&[&"export", &config, &dir.path().join("exported")]), "zoo.cfg", "4 MiB");
}

#[test]
fn oversized_files_of_a_configuration_are_rejected() {
    let check = |dir: &Path, lines: &str| {
        let config = dir.join("zoo.cfg");
        fs::write(&config, format!("dataDir={}\n{lines}\n", dir.display())).unwrap();
        ringkeeper(&[&"config", &"--check", &config])
    };
    for key in ["dynamicConfigFile", "java.security.auth.login.config"] {
        assert_rejected(&check(scratch().path(), &format!("{key}={ENDLESS}")), ENDLESS, "4 MiB");
    }
    for name in ["myid", "java.env"] {
        let dir = scratch();
        oversized(dir.path(), name);
        let members = "server.1=127.0.0.1:2888:3888\nserver.2=127.0.0.1:2889:3889\nserver.3=127.0.0.1:2890:3890";
        assert_rejected(&check(dir.path(), members), name, "4 MiB");
    }
}

#[test]
fn oversized_files_of_the_shell_are_rejected() {
    let server = Server::start(Target::Ringkeeper, &[]);
    let address = server.addr().to_string();
    let cli = |arguments: &[&str]| run(command(&[&"cli", &"-s", &address]).args(arguments));
    assert_rejected(&cli(&["-f", ENDLESS]), ENDLESS, "64 MiB");
    assert_rejected(&cli(&["reconfig", "-file", ENDLESS]), ENDLESS, "4 MiB");
    assert_rejected(&cli(&["--client-configuration", ENDLESS, "ls", "/"]), ENDLESS, "4 MiB");
}

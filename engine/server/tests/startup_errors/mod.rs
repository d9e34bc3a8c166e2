//! Tests configurations, directories and machines with which a server does not start: each gets one message that names
//! the place and the remedy, and the exit status of its kind.

mod cases;

use crate::sandbox;
use crate::support::program::{ProgramOutput, command, run, without_settings};
use crate::support::server::checked;
use crate::support::skipped;
use cases::{Case, Fixture};
use std::collections::BTreeSet;
use std::fs::Permissions;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

fn error(line: &str) -> Option<&str> {
    let logged = || line.split_once(" ERROR ").and_then(|(_, rest)| rest.split_once(": ")).map(|(_, output)| output);
    line.strip_prefix("error: ").or_else(logged)
}

/// Returns true if the message is as expected. `*` stands for anything (a text of the system, a number).
fn is_like(output: &str, expected: &str) -> bool {
    let mut parts = expected.split('*');
    let Some(mut rest) = parts.next().and_then(|first| output.strip_prefix(first)) else { return false };
    for part in parts {
        let Some(at) = rest.find(part) else { return false };
        rest = &rest[at + part.len()..];
    }
    rest.is_empty() || expected.ends_with('*')
}

fn check_case(case: &Case, failures: &mut Vec<String>) {
    let fixture = Fixture::new();
    let mut command = (case.start)(&fixture);
    if let Err(error) = (case.obstacle)(&mut command, &fixture) {
        return skipped(case.name, &error.to_string());
    }
    let ProgramOutput { err, status, .. } = run(&mut command);
    let expected =
        case.message.replace("DIR", fixture.dir().to_str().unwrap()).replace("PORT", &fixture.port().to_string());
    // Without time, level and module.
    let errors: Vec<&str> = err.lines().filter_map(error).collect();
    let wanted = case.status.number();
    if status != Some(wanted.into()) || errors.len() != 1 || !is_like(errors[0], &expected) {
        let name = case.name;
        failures.push(format!("{name}: status {status:?} instead of {wanted}, said\n{err}instead of\n{expected}\n"));
    }
}

#[test]
fn each_kind_has_one_message_and_its_status() {
    let all = cases::all();
    let names: BTreeSet<&str> = all.iter().map(|case| case.name).collect();
    assert!(names.len() == all.len() && all.len() >= 30, "{} cases", all.len());
    let mut failures = Vec::new();
    all.iter().for_each(|case| check_case(case, &mut failures));
    assert!(failures.is_empty(), "{} of {} cases:\n{}", failures.len(), all.len(), failures.join("\n"));
}

#[test]
fn config_check_gives_the_startup_exit_status_and_changes_no_files() {
    let mut checked = 0;
    for case in cases::all().into_iter().filter(|case| case.checkable) {
        let fixture = Fixture::new();
        let mut command = (case.start)(&fixture);
        if let Err(error) = (case.obstacle)(&mut command, &fixture) {
            skipped(case.name, &error.to_string());
            continue;
        }
        let mut check = Command::new(env!("CARGO_BIN_EXE_ringkeeper"));
        check.args(["config", "--check"]).args(command.get_args().skip(1)).current_dir(fixture.dir());
        without_settings(&mut check);
        check.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
        let before = fixture.files();
        let output = run(&mut check);
        assert_eq!(output.status, Some(i32::from(case.status.number())), "{}: {}", case.name, output.err);
        assert_eq!(before, fixture.files(), "{}", case.name);
        checked += 1;
    }
    assert!(checked > 20, "{checked}");
}

#[test]
fn warnings_fail_a_strict_config_check() {
    let cases: [(&[u8], &str); 3] = [
        (b"ticktime=5\n", "DIR/zoo.cfg:2: ticktime is not a known setting; did you mean tickTime?"),
        (
            b"tickTime=500\ntickTime=600\n",
            "DIR/zoo.cfg:3: tickTime=600 is set twice, and overrides DIR/zoo.cfg:2; keep one of them",
        ),
        (b"jvm.pause.monitor=true\n", "DIR/zoo.cfg:2: jvm.pause.monitor has no effect: there is no JVM to monitor"),
    ];
    for (text, warning) in cases {
        let fixture = Fixture::new();
        fixture.configure_bytes(&[format!("dataDir={}\n", fixture.dir().display()).as_bytes(), text].concat());
        let check = |more: &[&str]| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_ringkeeper"));
            command.args(["config", "--check"]).args(more).arg(fixture.config());
            without_settings(&mut command);
            run(&mut command)
        };
        let warning = format!("warning: {}", warning.replace("DIR", fixture.dir().to_str().unwrap()));
        let output = check(&[]);
        assert_eq!((output.status, output.err.lines().collect::<Vec<_>>()), (Some(0), vec![warning.as_str()]));
        assert_eq!(check(&["--strict"]).status, Some(78));
    }
}

#[test]
fn an_unlimited_history_is_a_warning_that_passes_a_strict_config_check() {
    for (interval, warns) in [("0", true), ("-1", true), ("24", false)] {
        let fixture = Fixture::new();
        fixture.configure_bytes(
            format!("dataDir={}\nautopurge.purgeInterval={interval}", fixture.dir().display()).as_bytes(),
        );
        let output = run(&mut command(&[&"config", &"--check", &"--strict", &fixture.config()]));
        assert_eq!((output.status, output.err.contains("fill half of the disk")), (Some(0), warns), "{output:?}");
    }
}

#[test]
fn the_credentials_of_the_commands_are_no_unknown_setting() {
    let output = run(command(&[&"config", &"--data-dir", &"/data"]).env("RINGKEEPER_AUTH", "digest:super:secret"));
    assert!(output.status == Some(0) && !output.err.contains("RINGKEEPER_AUTH"), "{output:?}");
}

// Obstacles outside the configuration.

/// Prepares a command that is about to be run.
pub type Obstacle = fn(&mut Command, &Fixture) -> io::Result<()>;

pub fn none(_: &mut Command, _: &Fixture) -> io::Result<()> {
    Ok(())
}

/// Makes the data directory readable but not writable, for the superuser, too.
pub fn no_permission(command: &mut Command, fixture: &Fixture) -> io::Result<()> {
    const DAC_OVERRIDE: libc::c_ulong = 1;
    std::fs::create_dir(fixture.data())?;
    std::fs::set_permissions(fixture.data(), Permissions::from_mode(0o500))?;
    // SAFETY: only asks who runs this, and a system call between fork and exec.
    unsafe {
        if libc::geteuid() == 0 {
            command.pre_exec(|| checked(libc::prctl(libc::PR_CAPBSET_DROP, DAC_OVERRIDE, 0, 0, 0)));
        }
    }
    Ok(())
}

/// Mounts the data directory read-only, in a mount namespace of the new process.
pub fn read_only(command: &mut Command, fixture: &Fixture) -> io::Result<()> {
    std::fs::create_dir(fixture.data())?;
    let dir = std::ffi::CString::new(fixture.data().as_os_str().as_bytes())?;
    let mount = move |source: *const libc::c_char, target: *const libc::c_char, flags| {
        // SAFETY: strings that end in zero and live through the call.
        checked(unsafe { libc::mount(source, target, std::ptr::null(), flags, std::ptr::null()) })
    };
    // SAFETY: system calls only between fork and exec; they concern a mount namespace of the new process.
    unsafe {
        command.pre_exec(move || {
            checked(libc::unshare(libc::CLONE_NEWNS))?;
            mount(std::ptr::null(), c"/".as_ptr(), libc::MS_REC | libc::MS_PRIVATE)?;
            mount(dir.as_ptr(), dir.as_ptr(), libc::MS_BIND)?;
            mount(dir.as_ptr(), dir.as_ptr(), libc::MS_REMOUNT | libc::MS_BIND | libc::MS_RDONLY)
        });
    }
    Ok(())
}

/// Allows hardly any locked memory.
pub fn little_locked_memory(command: &mut Command, _: &Fixture) -> io::Result<()> {
    // SAFETY: a system call between fork and exec.
    unsafe { command.pre_exec(sandbox::lock_little_memory) };
    Ok(())
}

/// Refuses io_uring, as the seccomp profiles of containers do.
pub fn no_io_uring(command: &mut Command, _: &Fixture) -> io::Result<()> {
    // SAFETY: system calls only between fork and exec.
    unsafe { command.pre_exec(|| sandbox::set_action(sandbox::URING, sandbox::refuse(libc::EPERM))) };
    Ok(())
}

#[test]
fn the_check_validates_the_file_alone_only_on_a_machine_that_is_no_server() {
    let files = "sslQuorum=true\nssl.quorum.keyStore.location=/no/key\nssl.quorum.trustStore.location=/no/ca\n\
                 quorum.auth.enableSasl=true\njava.security.auth.login.config=/no/jaas";
    for (third, more, flags, has_myid, status) in [
        ("203.0.113.3", "", "--id 1", false, 0),
        ("203.0.113.3", files, "", false, 0),
        ("203.0.113.3", "", "--id 4", false, 79),
        ("203.0.113.3", "tickTime=soon", "--id 1", false, 78),
        ("203.0.113.3", "tickTme=2000", "--id 1", false, 78),
        ("203.0.113.3", "", "--id 1", true, 69),
        ("127.0.0.1", "", "--id 1", false, 69),
    ] {
        let fixture = Fixture::new();
        let entries = format!("server.1=203.0.113.1:1:2\nserver.2=203.0.113.2:1:2\nserver.3={third}:1:2");
        fixture.configure_bytes(format!("dataDir={}\n{entries}\n{more}", fixture.dir().display()).as_bytes());
        if has_myid {
            std::fs::write(fixture.dir().join("myid"), "1").unwrap();
        }
        let output =
            run(command(&[&"config", &"--check", &"--strict", &fixture.config()]).args(flags.split_whitespace()));
        assert_eq!(output.status, Some(status), "{third} {more} {flags}: {output:?}");
        assert_eq!(output.err.contains("only the file was checked"), status != 69, "{output:?}");
    }
}

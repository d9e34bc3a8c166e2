//! Tests that the files of `deploy/` agree with the program and with each other, and that the server reports its
//! progress to its service manager.

use crate::support::ports::free_port;
use crate::support::program::{run, stdout_of};
use crate::support::server::{Server, Target, scratch};
use crate::support::{retry_interrupted, skipped, wait_until};
use ringkeeper_config::exit::Status;
use serde_json::Value;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const RINGKEEPER: &str = env!("CARGO_BIN_EXE_ringkeeper");
const URING: [&str; 3] = ["io_uring_setup", "io_uring_enter", "io_uring_register"];

fn deploy(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy").join(path)
}

fn text(path: &str) -> String {
    std::fs::read_to_string(deploy(path)).unwrap()
}

/// Reports a skip of `test` if the program is missing.
fn is_installed(program: &str, test: &str) -> bool {
    let is_installed = Command::new(program).arg("--version").output().is_ok_and(|output| output.status.success());
    if !is_installed {
        skipped(test, &format!("{program} is not installed"));
    }
    is_installed
}

#[test]
fn systemd_is_notified_of_readiness_and_shutdown() {
    for cores in ["0", "2"] {
        let mut server = Server::prepare(Target::Ringkeeper, &[("client.cores", cores)]);
        let path = server.data_dir().with_extension("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        // A server that sends nothing is broken. The timeout is long, since speed is not tested here.
        socket.set_read_timeout(Some(Duration::from_secs(120))).unwrap();
        let next = || {
            let mut buffer = [0; 512];
            let length = retry_interrupted(|| socket.recv(&mut buffer)).unwrap();
            String::from_utf8_lossy(&buffer[..length]).into_owned()
        };
        let wait_for_notification = |what: &str| while !next().lines().any(|line| line == what) {};
        server.environment = vec![("NOTIFY_SOCKET", path)];
        server.launch();
        wait_for_notification("READY=1");
        server.stop();
        wait_for_notification("STOPPING=1");
    }
    // A missing notification socket does not stop the server.
    let mut server = Server::prepare(Target::Ringkeeper, &[]);
    server.environment = vec![("NOTIFY_SOCKET", server.data_dir().with_extension("nobody"))];
    server.restart();
    server.assert_logged(&["cannot send a systemd notification"]);
}

#[test]
fn systemd_unit_and_seccomp_profile_both_allow_io_uring() {
    let unit = text("systemd/ringkeeper.service");
    let filter = unit.lines().find_map(|line| line.strip_prefix("SystemCallFilter=")).unwrap();
    assert!(filter.starts_with("@system-service ") && URING.iter().all(|call| filter.contains(call)), "{filter}");
    let profile: Value = serde_json::from_str(&text("container/seccomp.json")).unwrap();
    assert_eq!(profile["defaultAction"], "SCMP_ACT_ERRNO");
    let allowed = profile["syscalls"][0]["names"].as_array().unwrap();
    assert!(URING.iter().all(|call| allowed.iter().any(|name| name == call)));
    for refused in ["unshare", "setns", "mount", "ptrace", "bpf", "clone3"] {
        assert!(!allowed.iter().any(|name| name == refused), "{refused}");
    }
}

/// Container runtimes ignore unknown parts of such a profile, or refuse to start a container: so everything in it must
/// have the documented form (docs.docker.com, "Seccomp security profiles"; runc's names of actions and comparisons).
#[test]
fn the_profile_for_containers_has_the_form_that_docker_reads() {
    const TOP: [&str; 4] = ["defaultAction", "defaultErrnoRet", "archMap", "syscalls"];
    const RULE: [&str; 4] = ["names", "action", "errnoRet", "args"];
    const ARGUMENT: [&str; 4] = ["index", "value", "valueTwo", "op"];
    const ACTIONS: [&str; 2] = ["SCMP_ACT_ALLOW", "SCMP_ACT_ERRNO"];
    let keys = |value: &Value, known: &[&str]| {
        let unknown = value.as_object().unwrap().keys().filter(|key| !known.contains(&key.as_str()));
        assert_eq!(unknown.collect::<Vec<_>>(), Vec::<&String>::new(), "{value}");
    };
    let profile: Value = serde_json::from_str(&text("container/seccomp.json")).unwrap();
    keys(&profile, &TOP);
    assert!(profile["defaultErrnoRet"].is_u64());
    for arch in profile["archMap"].as_array().unwrap() {
        let all = std::iter::once(&arch["architecture"]).chain(arch["subArchitectures"].as_array().unwrap());
        assert!(all.into_iter().all(|name| name.as_str().unwrap().starts_with("SCMP_ARCH_")), "{arch}");
    }
    let mut seen = std::collections::BTreeSet::new();
    for rule in profile["syscalls"].as_array().unwrap() {
        keys(rule, &RULE);
        assert!(ACTIONS.contains(&rule["action"].as_str().unwrap()), "{rule}");
        assert_eq!(rule["action"] == "SCMP_ACT_ERRNO", rule["errnoRet"].is_u64(), "{rule}");
        for name in rule["names"].as_array().unwrap().iter().map(|name| name.as_str().unwrap()) {
            assert!(name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_'), "{name}");
            assert!(seen.insert(name), "{name} has two rules");
        }
        for argument in rule["args"].as_array().into_iter().flatten() {
            keys(argument, &ARGUMENT);
            assert!(argument["index"].as_u64().unwrap() < 6 && argument["value"].is_u64(), "{argument}");
            assert_eq!(argument["op"], "SCMP_CMP_MASKED_EQ", "{argument}");
        }
    }
    assert!(seen.len() > 200, "{} calls", seen.len());
}

/// The image is built from files that exist, and its server accepts the variables that the image sets.
#[test]
fn dockerfile_copies_existing_files_and_sets_valid_variables() {
    let recipe = text("container/Dockerfile");
    let dir = scratch();
    let mut check = Command::new(RINGKEEPER);
    check.env_clear().args(["config", "--check", "--strict"]);
    for line in recipe.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        match &words[..] {
            ["COPY", from, _] if *from != "." => assert!(deploy("..").join(from).is_file(), "{line}"),
            ["ENV", variable] => {
                let (name, value) = variable.split_once('=').unwrap();
                check.env(name, value.replace("/var/lib/ringkeeper", dir.path().to_str().unwrap()));
            }
            ["ENTRYPOINT", words] => assert_eq!(*words, "[\"/docker-entrypoint.sh\"]"),
            ["CMD", words] => assert_eq!(*words, "[\"serve\"]"),
            _ => {}
        }
    }
    assert!(stdout_of(&mut check).contains("the configuration is valid"));
    let built = recipe.lines().filter_map(|line| line.strip_prefix("COPY --from=build ")?.split(' ').next());
    assert_eq!(built.collect::<Vec<_>>(), ["/out/ringkeeper", "/out/THIRD-PARTY-NOTICES.txt"]);
    assert!(recipe.contains(" AS build\n") && recipe.contains("/out/ringkeeper\n"), "{recipe}");
    assert!(recipe.contains("/out/THIRD-PARTY-NOTICES.txt\n"), "{recipe}");
    // Runs as a user that the host does not have, and is healthy when it responds.
    assert!(recipe.contains("\nUSER 10001:10001\n") && recipe.contains("CMD [\"healthy\"]\n"));
}

#[test]
fn systemd_unit_has_the_settings_that_doctor_recommends() {
    let dir = scratch();
    let unit = text("systemd/ringkeeper.service");
    for line in ["Type=notify", "Restart=on-failure", "LimitMEMLOCK=64M", "LimitNOFILE=1048576", "MemorySwapMax=0"] {
        assert!(unit.lines().any(|one| one == line), "{line}");
    }
    // systemd must not restart a server whose configuration was refused.
    let mut refused = Command::new(RINGKEEPER);
    refused.args(["serve", "--data-dir"]).arg(dir.path()).args(["--tick-time", "never"]);
    let status = refused.output().unwrap().status.code().unwrap();
    let hopeless = unit.lines().find_map(|line| line.strip_prefix("RestartPreventExitStatus=")).unwrap();
    assert!(hopeless.split(' ').any(|one| one == status.to_string()), "{status}");
    // The unit lists exactly the exit statuses after which a restart does not help.
    let output = Status::ALL.into_iter().filter(|status| *status != Status::Stopped && !status.restart_may_help());
    let output: Vec<String> = output.map(|status| status.number().to_string()).collect();
    assert_eq!(hopeless, output.join(" "));
    if !is_installed("systemd-analyze", "the check of the unit") {
        return;
    }
    // systemd-analyze looks for the program, so a copy of the unit names the one under test.
    let copy = dir.path().join("ringkeeper.service");
    std::fs::write(&copy, unit.replace("/usr/bin/ringkeeper", RINGKEEPER)).unwrap();
    let output = run(Command::new("systemd-analyze").arg("verify").arg(&copy).env("SYSTEMD_LOG_LEVEL", "warning"));
    assert!(output.status == Some(0) && !output.err.contains("ringkeeper.service:"), "{output:?}");
}

/// Replaces the servers of an example, which do not exist, by addresses of this machine.
fn with_known_hosts(text: &str) -> String {
    let line = |line: &str| match line.strip_prefix("server.").and_then(|rest| rest.split_once('=')) {
        Some((id, rest)) => {
            let (_, ports) = rest.split_once(':').unwrap();
            format!("server.{id}=127.0.0.{id}:{ports}\n")
        }
        None => format!("{line}\n"),
    };
    text.lines().map(line).collect()
}

#[test]
fn configurations_that_are_shipped_are_valid() {
    let dir = scratch();
    let check = |text: &str, more: &[&str]| {
        let file = dir.path().join("zoo.cfg");
        let text = with_known_hosts(text).replace("/var/lib/ringkeeper", dir.path().join("data").to_str().unwrap());
        std::fs::write(&file, text).unwrap();
        stdout_of(Command::new(RINGKEEPER).env_clear().args(["config", "--check"]).arg(file).args(more))
    };
    let packaged = text("debian/zoo.cfg");
    assert_eq!(check(&packaged, &[]), "the configuration is valid\n");
    // Its example of an ensemble, too.
    let ensemble = packaged.replace("#server.", "server.").replace("#ensemble.", "ensemble.");
    assert_eq!(check(&ensemble, &["--id", "2"]), "the configuration is valid\n");
    let kubernetes = text("kubernetes/ringkeeper.yaml");
    let lines = kubernetes.lines().skip_while(|line| line.trim() != "zoo.cfg: |").skip(1);
    let lines: Vec<&str> = lines.map_while(|line| line.strip_prefix("    ")).collect();
    assert!(lines.len() > 6, "{lines:?}");
    assert_eq!(check(&lines.join("\n"), &["--id", "3"]), "the configuration is valid\n");
    assert!(kubernetes.contains("RINGKEEPER_SERVER_ID"));
    // The probes ask the port of the admin server.
    assert!(lines.contains(&"admin.serverPort=8080") && kubernetes.contains("containerPort: 8080"));
}

#[test]
fn container_health_check_passes_only_while_the_server_runs() {
    let mut server = Server::start(Target::Ringkeeper, &[]);
    let port = server.addr().port().to_string();
    let healthy = || {
        let mut command = Command::new("bash");
        run(command.arg(deploy("container/healthy")).env("HEALTHY_PORT", &port)).status == Some(0)
    };
    assert!((0..10).any(|_| healthy()), "it has three seconds each time");
    server.kill();
    assert!(!healthy());
}

struct OnDrop<F: Fn()>(F);

impl<F: Fn()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}

/// Monitoring and other scripts read these responses; recorded from Debian's ZooKeeper 3.8.
#[test]
fn zk_server_sh_output_matches_zookeepers() {
    let dir = scratch();
    let (conf, port) = (dir.path().join("my conf"), free_port());
    std::fs::create_dir(&conf).unwrap();
    let data = dir.path().join("my data");
    std::fs::write(conf.join("zoo.cfg"), format!("dataDir={}\nclientPort={port}\n", data.display())).unwrap();
    let script = |word: &str| {
        let mut command = Command::new(deploy("bin/zkServer.sh"));
        command.args(["--config".as_ref(), conf.as_os_str(), word.as_ref()]);
        let output = run(command.env("RINGKEEPER", RINGKEEPER).env("ZOO_LOG_DIR", dir.path().join("logs")));
        (output.out, output.status)
    };
    let found = format!("Client port found: {port}. Client address: localhost. Client SSL: false.\n");
    assert_eq!(script("status"), (format!("{found}Error contacting service. It is probably not running.\n"), Some(1)));
    // Stops the server even if the test fails.
    let stop = OnDrop(|| _ = script("stop"));
    assert_eq!(script("start"), ("Starting zookeeper ... STARTED\n".into(), Some(0)));
    let pid = std::fs::read_to_string(data.join("zookeeper_server.pid")).unwrap();
    assert_eq!(script("start"), (format!("Starting zookeeper ... already running as process {pid}.\n"), Some(1)));
    wait_until("an answer", || script("status") == (format!("{found}Mode: standalone\n"), Some(0)));
    assert_eq!(script("restart").0, "Stopping zookeeper ... STOPPED\nStarting zookeeper ... STARTED\n");
    drop(stop);
    let file = data.join("zookeeper_server.pid");
    let nothing = format!("Stopping zookeeper ... no zookeeper to stop (could not find file {})\n", file.display());
    assert_eq!(script("stop"), (nothing, Some(0)));
}

#[test]
fn zk_server_initialize_sh_writes_myid_and_moves_old_data_aside() {
    let dir = scratch();
    let (file, data) = (dir.path().join("zoo.cfg"), dir.path().join("my data"));
    std::fs::write(&file, format!("dataDir={}\nclientPort={}\n", data.display(), free_port())).unwrap();
    let initialize = |arguments: &[&str]| {
        let mut command = Command::new(deploy("bin/zkServer-initialize.sh"));
        command.arg("--configfile").arg(&file).args(arguments);
        run(command.env("RINGKEEPER", RINGKEEPER)).status
    };
    assert_eq!(initialize(&["--myid=7"]), Some(0));
    assert_eq!(std::fs::read_to_string(data.join("myid")).unwrap(), "7\n");
    assert!(data.join("initialize").exists());
    std::fs::write(data.join("snap.0000000000000001"), "state").unwrap();
    assert_eq!(initialize(&[]), Some(1), "there are data");
    assert_eq!(initialize(&["--force"]), Some(0));
    let names: Vec<String> =
        std::fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    let aside = names.iter().find(|name| name.starts_with("before-initialize.")).unwrap();
    assert!(data.join(aside).join("snap.0000000000000001").exists() && names.len() == 3, "{names:?}");
}

/// Uses the real dpkg, in a temporary overlay of this machine.
#[test]
fn debian_package_installs_serves_and_uninstalls() {
    if !is_installed("dpkg-deb", "the Debian package") || !is_installed("objdump", "the Debian package") {
        return;
    }
    let dir = scratch();
    let mut build = Command::new(deploy("debian/build"));
    // The build under test is large, and would take long to compress well.
    build.env("DPKG_DEB_COMPRESSOR_TYPE", "gzip").env("DPKG_DEB_COMPRESSOR_LEVEL", "1");
    let output = stdout_of(build.args(["--binary", RINGKEEPER, "--output"]).arg(dir.path()));
    let package = output.lines().last().unwrap();
    let control = stdout_of(Command::new("dpkg-deb").args(["--field", package]));
    assert!(control.contains("Package: ringkeeper\n") && control.contains("libc6 (>= 2."), "{control}");
    let files = stdout_of(Command::new("dpkg-deb").args(["--contents", package]));
    for file in [
        "doc/ringkeeper/THIRD-PARTY-NOTICES.txt",
        "man/man1/ringkeeper-serve.1.gz",
        "bash-completion/completions/ringkeeper",
        "zsh/vendor-completions/_ringkeeper",
        "fish/vendor_completions.d/ringkeeper.fish",
    ] {
        assert!(files.contains(&format!(" ./usr/share/{file}\n")), "{file}: {files}");
    }
    const CANNOT: i32 = 77;
    let tried = run(Command::new(deploy("debian/try-install")).arg(package));
    if tried.status == Some(CANNOT) {
        return skipped("the installation of the Debian package", &tried.err);
    }
    assert!(tried.status == Some(0) && tried.out.contains("\nall good\n"), "{tried:?}");
}

//! Three real Ringkeeper servers on loopback.

use super::{free_port, ringkeeper, wait_until, word};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const SERVERS: usize = 3;

/// The servers. Other programs may restart their processes, which are therefore identified by their configuration files.
pub struct Ensemble {
    dir: tempfile::TempDir,
    ports: Vec<u16>,
}

impl Ensemble {
    /// Starts the servers and waits until all serve; `None`, with the reason printed, if Ringkeeper was not built.
    pub fn start() -> Option<Ensemble> {
        Ensemble::with("")
    }

    /// As [`Ensemble::start`], with lines of configuration that override the usual ones.
    pub fn with(overrides: &str) -> Option<Ensemble> {
        let program = ringkeeper()?;
        let dir = tempfile::tempdir().unwrap();
        let ensemble = Ensemble { dir, ports: (0..SERVERS).map(|_| free_port()).collect() };
        let peers: String =
            (1..=SERVERS).map(|id| format!("server.{id}=127.0.0.1:{}:{}\n", free_port(), free_port())).collect();
        for (at, port) in ensemble.ports.iter().enumerate() {
            let data = ensemble.dir.path().join(format!("{at}"));
            fs::create_dir(&data).unwrap();
            fs::write(data.join("myid"), format!("{}\n", at + 1)).unwrap();
            let own = format!("dataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\n", data.display());
            // A busy machine looks like a pause: the timeout for silent servers is long. Dead ones are detected at once.
            let settings = "tickTime=500\nmaxClientCnxns=0\n4lw.commands.whitelist=*\n\
                ensemble.silence.min.ms=5000\nensemble.silence.max.ms=5000\nensemble.hold.clients.ms=20000\n";
            fs::write(ensemble.config(at), own + settings + overrides + &peers).unwrap();
            ensemble.launch(&program, at);
        }
        wait_until("an ensemble", || (0..SERVERS).all(|at| word(&ensemble.address(at), "srvr").contains("Mode: ")));
        Some(ensemble)
    }

    pub fn kill(&self) {
        for (pid, _) in self.processes() {
            // SAFETY: kill takes no pointers; the process was started with a configuration that only this test has.
            unsafe { libc::kill(pid as libc::pid_t, libc::SIGKILL) };
        }
    }

    /// Returns the address of the leader.
    pub fn leader(&self) -> String {
        self.address(self.leader_index())
    }

    fn leader_index(&self) -> usize {
        (0..SERVERS).find(|at| word(&self.address(*at), "srvr").contains("Mode: leader")).unwrap()
    }

    /// Kills the leader and starts it again.
    pub fn restart_leader(&self) {
        let leader = self.leader_index();
        let pid = self.processes_of(|at| at == leader)[0].0;
        self.kill_leader();
        wait_until("the leader's exit", || !Path::new(&format!("/proc/{pid}")).exists());
        self.launch(&ringkeeper().unwrap(), leader);
    }

    /// Kills the leader and returns its address.
    pub fn kill_leader(&self) -> String {
        let leader = self.leader_index();
        let (pid, _) = self.processes_of(|at| at == leader)[0];
        // SAFETY: as above.
        unsafe { libc::kill(pid as libc::pid_t, libc::SIGKILL) };
        self.address(leader)
    }

    fn launch(&self, program: &Path, at: usize) {
        let log = File::create(self.dir.path().join(format!("{at}.log"))).unwrap();
        let mut command = Command::new(program);
        command.arg("serve").arg(self.config(at)).stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        let mut child = command.spawn().unwrap();
        // The child is waited for, so that it does not stay as a zombie when it is killed.
        std::thread::spawn(move || child.wait());
    }

    fn config(&self, at: usize) -> PathBuf {
        self.dir.path().join(format!("{at}.cfg"))
    }

    /// Returns the directory of the servers' files.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Returns all servers in the form of a `--servers` argument.
    pub fn addresses(&self) -> String {
        (0..SERVERS).map(|at| self.address(at)).collect::<Vec<_>>().join(",")
    }

    pub fn address(&self, at: usize) -> String {
        format!("127.0.0.1:{}", self.ports[at])
    }

    /// Returns the process ids, with the state of each in the kernel's letters: R, S, T, ...
    pub fn processes(&self) -> Vec<(u32, char)> {
        self.processes_of(|_| true)
    }

    fn processes_of(&self, wanted: impl Fn(usize) -> bool) -> Vec<(u32, char)> {
        let mut found = Vec::new();
        for entry in fs::read_dir("/proc").unwrap().flatten() {
            let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse().ok()) else { continue };
            let command = fs::read(entry.path().join("cmdline")).unwrap_or_default();
            let ours = |at| contains(&command, self.config(at).as_os_str().as_encoded_bytes());
            let stat = fs::read_to_string(entry.path().join("stat")).unwrap_or_default();
            let state = stat.rsplit_once(") ").and_then(|(_, rest)| rest.chars().next());
            if let (true, Some(state)) = ((0..SERVERS).filter(|at| wanted(*at)).any(ours), state) {
                found.push((pid, state));
            }
        }
        found
    }
}

fn contains(text: &[u8], part: &[u8]) -> bool {
    text.windows(part.len()).any(|window| window == part)
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            for at in 0..SERVERS {
                let log = fs::read_to_string(self.dir.path().join(format!("{at}.log"))).unwrap_or_default();
                eprintln!("--- server {at} ---\n{log}");
            }
        }
    }
}

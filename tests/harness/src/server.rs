//! One server under test, Debian's ZooKeeper or Ringkeeper. It has a directory and addresses of its own, and is killed
//! when its value is dropped.

use crate::executors::{Connections, IdleConnections, LargeHost, REPLICA_CONNECTIONS};
use crate::four_letter::{self, metric_in};
use crate::network::Network;
use crate::ports::free_port;
use crate::process::kill_with_parent;
use crate::target::{Target, ZOOKEEPER_CLASS_PATH, java};
use crate::{Suite, preload, wait_for, wait_until};
use ringkeeper_client::four_letter::is_not_serving;
use rustix::process::{self, Pid, Resource, Rlimit, Signal, WaitId, WaitIdOptions, WaitOptions};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::marker::PhantomData;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use tempfile::TempDir;

/// Lines of `zoo.cfg` that a test adds to the common ones; of lines with the same key the last one counts.
pub type Settings<'a> = &'a [(&'a str, &'a str)];

/// Settings of all servers under test.
const COMMON: Settings<'static> = &[
    ("tickTime", "2000"),
    ("initLimit", "10"),
    ("syncLimit", "5"),
    ("maxClientCnxns", "0"),
    ("4lw.commands.whitelist", "*"),
    ("extendedTypesEnabled", "true"),
    ("admin.enableServer", "false"),
    ("admin.serverAddress", "127.0.0.1"),
    ("znode.container.checkIntervalMs", "3600000"),
    // A segment is filled with zeros before it is used.
    ("log.segment.bytes", "8388608"),
];

/// ZooKeeper's log is not under test, and no test simulates power loss: without fsync it is much faster.
const UNSYNCED: Settings<'static> = &[("forceSync", "no")];

/// The server has an admin server at [`Server::admin`].
pub const ADMIN: (&str, &str) = ("admin.enableServer", "true");

/// `super:admin` may do everything.
pub const SUPER: (&str, &str) = ("DigestAuthenticationProvider.superDigest", "super:xQJmxLMiHGwaqBvst5y6rkB6HQs=");

/// A server process of the test suite `S`, with its configuration, data and output.
pub struct Server<S> {
    pub target: Target,
    /// Program of the server, if it is Ringkeeper.
    pub program: PathBuf,
    /// The lines of its configuration that name the servers of its ensemble; without them it is standalone.
    pub members: String,
    /// Environment variables for its start.
    pub environment: Vec<(&'static str, PathBuf)>,
    /// For its next start. It has no effect on the last release, which has other defaults.
    pub large_host: Option<LargeHost>,
    /// `Some` while it runs as on a large host.
    idle_connections: Option<IdleConnections>,
    /// Shared with the other servers of its ensemble.
    dir: Arc<TempDir>,
    name: String,
    client: SocketAddr,
    pub(crate) peer: SocketAddr,
    settings: BTreeMap<String, String>,
    namespace: Option<Arc<OwnedFd>>,
    child: Option<Child>,
    /// Bytes of its output that [`Server::wait_for`] has passed.
    output_offset: Cell<usize>,
    suite: PhantomData<S>,
}

impl<S: Suite> Server<S> {
    /// Starts a fresh standalone server.
    pub fn start(target: Target, settings: Settings<'_>) -> Self {
        let mut server = Self::prepare(target, settings);
        server.restart();
        server
    }

    /// Prepares a server that is not started yet: its directory can be filled before.
    pub fn prepare(target: Target, settings: Settings<'_>) -> Self {
        // Sessions must not expire while a test is busy.
        let settings = [&[("tickTime", "10000")], settings].concat();
        Self::new(target, &S::scratch(), "data", None, &settings)
    }

    /// Prepares a server with its data in `dir/name`. It is the given host of a network, or else on loopback.
    pub(crate) fn new(
        target: Target,
        dir: &Arc<TempDir>,
        name: &str,
        network: Option<(&Network, usize)>,
        settings: Settings<'_>,
    ) -> Self {
        let free = || SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
        let (client, peer) = network.map_or_else(|| (free(), free()), |(network, at)| network.addresses(at));
        let mut server = Server {
            target,
            program: S::binary(),
            members: String::new(),
            environment: Vec::new(),
            large_host: LargeHost::from_env(),
            idle_connections: None,
            dir: Arc::clone(dir),
            name: name.to_owned(),
            client,
            peer,
            settings: BTreeMap::new(),
            namespace: network.map(|(network, at)| network.namespace(at)),
            child: None,
            output_offset: Cell::new(0),
            suite: PhantomData,
        };
        fs::create_dir_all(server.data_dir()).unwrap();
        let (data, port, admin) = (server.data_dir(), client.port().to_string(), free_port().to_string());
        let own = [("dataDir", data.to_str().unwrap()), ("clientPort", &port), ("admin.serverPort", &admin)];
        server.configure(&[&own, COMMON, &[("clientPortAddress", &client.ip().to_string())], settings].concat());
        if target == Target::ZooKeeper {
            server.configure(UNSYNCED);
        } else {
            // Other settings for the same tests: `RINGKEEPER_SETTINGS="client.cores=2 snapCount=100"`.
            let more = std::env::var("RINGKEEPER_SETTINGS").unwrap_or_default();
            server.configure(&more.split_whitespace().filter_map(|one| one.split_once('=')).collect::<Vec<_>>());
        }
        server
    }

    /// Starts the server. Does not wait until it serves.
    pub fn launch(&mut self) {
        assert!(self.child.is_none(), "already running");
        let is_this_release = self.target == Target::Ringkeeper && self.program == S::binary();
        let large_host = self.large_host.filter(|_| is_this_release && !self.settings.contains_key("client.cores"));
        if large_host.is_some() {
            // The idle connections never ask for a session.
            self.settings.entry("nio.sessionlessCnxnTimeout".to_owned()).or_insert(i32::MAX.to_string());
        }
        let mut command = self.command();
        if let Some(host) = large_host {
            let others =
                self.environment.iter().filter(|(name, _)| *name == "LD_PRELOAD").map(|(_, path)| path.clone());
            let libraries = std::env::join_paths(others.chain([self.cpu_count_library()])).unwrap();
            command.env("LD_PRELOAD", libraries).env("CPU_COUNT", host.cpus.to_string());
        }
        let output = File::options().create(true).append(true).open(self.path("log")).unwrap();
        command.stdin(Stdio::null()).stdout(output.try_clone().unwrap()).stderr(output);
        kill_with_parent(&mut command);
        if let Some(namespace) = self.namespace.clone() {
            crate::network::enter(&mut command, namespace);
        }
        self.child = Some(command.spawn().unwrap_or_else(|e| panic!("{command:?}: {e}")));
        let fill =
            |host: LargeHost| IdleConnections::open(self.pid(), self.client, REPLICA_CONNECTIONS - host.free_places);
        self.idle_connections = large_host.map(fill);
    }

    /// Starts the server on its data, and waits until it serves.
    pub fn restart(&mut self) {
        self.launch();
        self.wait_until_serving();
    }
}

impl<S> Server<S> {
    /// Adds settings for the next start.
    pub fn configure(&mut self, settings: Settings<'_>) {
        self.settings.extend(settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
    }

    /// Removes settings for the next start.
    pub fn unset(&mut self, keys: &[&str]) {
        self.settings.retain(|key, _| !keys.contains(&key.as_str()));
    }

    /// Adds settings, and makes the server read its configuration again.
    pub fn reconfigure(&mut self, settings: Settings<'_>) {
        self.configure(settings);
        self.write_config();
        self.signal(libc::SIGHUP);
    }

    fn write_config(&self) -> PathBuf {
        let lines: String = self.settings.iter().map(|(key, value)| format!("{key}={value}\n")).collect();
        fs::write(self.config_file(), lines + &self.members).unwrap();
        self.config_file()
    }

    /// Returns the path of its `zoo.cfg`, which is written at each start.
    pub fn config_file(&self) -> PathBuf {
        self.path("cfg")
    }

    /// Returns its working directory, which it shares with the other servers of its ensemble.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    fn path(&self, ending: &str) -> PathBuf {
        self.data_dir().with_extension(ending)
    }

    pub fn data_dir(&self) -> PathBuf {
        self.dir.path().join(&self.name)
    }

    pub fn addr(&self) -> SocketAddr {
        self.client
    }

    /// Returns the address on which it listens for other servers.
    pub fn peer_addr(&self) -> SocketAddr {
        self.peer
    }

    /// Gives the server the client address of another one, for the next start.
    pub fn take_address_of(&mut self, other: &Self) {
        self.client = other.client;
        self.configure(&[("clientPort", &other.client.port().to_string())]);
    }

    /// Returns the address of the admin server, which [`ADMIN`] enables.
    pub fn admin(&self) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.settings["admin.serverPort"].parse().unwrap()))
    }

    fn command(&self) -> Command {
        let config = self.write_config();
        let mut command = match self.target {
            Target::ZooKeeper => {
                let other = std::env::var("RINGKEEPER_ZOOKEEPER_CLASS_PATH");
                let mut command = java(other.as_deref().unwrap_or(ZOOKEEPER_CLASS_PATH));
                // Settings without ZooKeeper's own prefix are not taken from its file.
                let is_bare = |key: &str| ["znode.", "readonly", "java."].iter().any(|prefix| key.starts_with(prefix));
                let bare = self.settings.iter().filter(|(key, _)| is_bare(key));
                command.args(bare.map(|(key, value)| format!("-D{key}={value}")));
                command.arg("org.apache.zookeeper.server.quorum.QuorumPeerMain");
                command
            }
            Target::Ringkeeper => {
                let mut command = Command::new(&self.program);
                command.arg("serve");
                command
            }
        };
        command.arg(config).current_dir(self.dir.path()).envs(self.environment.clone());
        command
    }

    fn cpu_count_library(&self) -> PathBuf {
        let library = self.dir().join("cpu_count.so");
        if library.exists() { library } else { preload::compile("cpu_count", self.dir()) }
    }

    /// Waits until it has a leader.
    pub fn wait_until_serving(&self) {
        wait_until("a server is serving", || {
            assert!(!self.has_exited(), "it has exited");
            self.mode().is_some()
        });
        self.wait_until_filled();
    }

    /// Waits until further connections go to client executors, if the server runs as on a large host.
    pub fn wait_until_filled(&self) {
        let Some(idle) = &self.idle_connections else { return };
        wait_until("the replica's executor is full", || idle.are_placed());
        let threads = fs::read_dir(format!("/proc/{}/task", self.pid())).unwrap().flatten();
        let mut names = threads.filter_map(|thread| fs::read_to_string(thread.path().join("comm")).ok());
        assert!(names.any(|name| name.starts_with("client-")), "no client executors; is there a CPU quota?");
    }

    pub fn runs_as_on_large_host(&self) -> bool {
        self.is_running() && self.idle_connections.is_some()
    }

    /// Returns which executors have its connections.
    pub fn connections(&self) -> Connections {
        wait_for("the executors run", || Connections::of(self.pid(), self.client.port()))
    }

    /// Returns true if a client executor has answered requests on one of the present connections.
    pub fn has_client_executor_answered(&self) -> bool {
        let cons = self.try_query("cons");
        Connections::of(self.pid(), self.client.port()).is_some_and(|now| now.has_client_executor_answered(&cons))
    }

    /// Waits until it knows that it has no leader.
    pub fn wait_until_without_leader(&self) {
        wait_until("a server has no leader", || is_not_serving(&self.try_query("srvr")));
    }

    pub fn is_running(&self) -> bool {
        self.child.is_some()
    }

    pub fn pid(&self) -> u32 {
        self.child().id()
    }

    fn child(&self) -> &Child {
        self.child.as_ref().expect("running")
    }

    /// Returns true if the process has exited by itself. [`Server::wait_for_exit`] still returns its status then.
    pub fn has_exited(&self) -> bool {
        // NOWAIT leaves the child as it is.
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let pid = self.child.as_ref().map(Pid::from_child);
        pid.is_some_and(|pid| matches!(process::waitid(WaitId::Pid(pid), options), Ok(Some(_))))
    }

    pub fn signal(&self, signal: i32) {
        let _ = process::kill_process(Pid::from_child(self.child()), Signal::from_named_raw(signal).unwrap());
    }

    /// SIGSTOP, and waits until every thread has stopped.
    pub fn pause(&self) {
        self.signal(libc::SIGSTOP);
        let (_, status) =
            process::waitpid(Some(Pid::from_child(self.child())), WaitOptions::UNTRACED).unwrap().unwrap();
        assert!(status.stopped(), "the process ended instead of being stopped");
    }

    /// SIGCONT.
    pub fn resume(&self) {
        self.signal(libc::SIGCONT);
    }

    /// Limits the size of all files that the server writes from now on; `None` lifts the limit.
    pub fn limit_files(&self, bytes: Option<u64>) {
        self.set_soft_limit(Resource::Fsize, bytes);
    }

    /// Makes allocations fail from now on that take the server's data beyond this many bytes of address space.
    pub fn limit_memory(&self, bytes: u64) {
        self.set_soft_limit(Resource::Data, Some(bytes));
    }

    fn set_soft_limit(&self, resource: Resource, current: Option<u64>) {
        process::prlimit(Some(Pid::from_child(self.child())), resource, Rlimit { current, maximum: None }).unwrap();
    }

    /// Returns the most resident memory that the server has had, in bytes, without the pages of its program.
    pub fn peak_memory(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid())).unwrap();
        let kib = |name: &str| -> u64 {
            let line = status.lines().find_map(|line| line.strip_prefix(name)).expect("the server runs");
            line.trim().trim_end_matches(" kB").parse().unwrap()
        };
        (kib("VmHWM:") - kib("RssFile:")) << 10
    }

    /// SIGKILL, and waits until the process is gone.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// SIGTERM, and waits for the process to shut down gracefully.
    pub fn stop(&mut self) {
        self.signal(libc::SIGTERM);
        let status = self.wait_for_exit();
        assert!(status == Some(0) || self.target == Target::ZooKeeper, "it exited with {status:?}");
    }

    /// Waits for the process to exit by itself. Returns its exit status.
    pub fn wait_for_exit(&mut self) -> Option<i32> {
        self.child.take().expect("running").wait().unwrap().code()
    }

    /// Deletes all data of a stopped server.
    pub fn wipe(&self) {
        assert!(!self.is_running(), "not while it runs");
        fs::remove_dir_all(self.data_dir()).unwrap();
        fs::create_dir(self.data_dir()).unwrap();
    }

    /// Returns the response to a four-letter command; empty if there is none within a second.
    pub fn try_query(&self, command: &str) -> String {
        four_letter::try_query(self.addr(), command)
    }

    /// Returns the response to a four-letter command. Retries until there is one.
    pub fn query(&self, command: &str) -> String {
        four_letter::query(self.addr(), command)
    }

    /// Returns the value of a line of mntr. `name` does not have the prefix `zk_`.
    pub fn metric(&self, name: &str) -> i64 {
        let mntr = self.query("mntr");
        metric_in(&mntr, name).unwrap_or_else(|| panic!("no {name}: {mntr}"))
    }

    /// As [`Server::metric`]; `None` while the server does not serve requests.
    pub fn metric_if_serving(&self, name: &str) -> Option<i64> {
        metric_in(&self.try_query("mntr"), name)
    }

    /// Returns the role that the server reports; `None` if it has no leader or does not respond.
    pub fn mode(&self) -> Option<String> {
        four_letter::mode(self.addr())
    }

    /// Returns all output so far.
    pub fn output(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    /// Returns true if a line of the output has all of these parts.
    pub fn has_logged(&self, parts: &[&str]) -> bool {
        self.output().lines().any(|line| parts.iter().all(|part| line.contains(part)))
    }

    /// Waits for a line of the output that has all of these parts. A client can see an event before it is logged.
    pub fn assert_logged(&self, parts: &[&str]) {
        wait_until(&format!("a log line with {parts:?}"), || self.has_logged(parts));
    }

    /// Waits for the next line of the output that has this text, after the one that the last call found. Returns the line.
    pub fn wait_for(&self, text: &str) -> String {
        wait_for(text, || {
            let output = self.output();
            let start = self.output_offset.get() + output[self.output_offset.get()..].find(text)?;
            let end = start + output[start..].find('\n')?;
            self.output_offset.set(end);
            Some(output[output[..start].rfind('\n').map_or(0, |at| at + 1)..end].to_owned())
        })
    }
}

impl<S> Drop for Server<S> {
    fn drop(&mut self) {
        let exited = self.has_exited();
        self.kill();
        if std::thread::panicking() {
            let output = self.output();
            let tail = output.char_indices().rev().nth(3000).map_or(0, |(at, _)| at);
            eprintln!("--- end of the output of {} ---\n{}", self.name, &output[tail..]);
        } else {
            assert!(!exited, "a server exited unexpectedly: {}", self.output());
        }
    }
}

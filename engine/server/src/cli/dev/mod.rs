//! `ringkeeper dev`: runs an ensemble on loopback for experiments. The servers are child processes of this one.

mod fleet;

use super::Failure;
use anyhow::bail;
use clap::{Args, value_parser};
use fleet::Fleet;
use ringkeeper_config::exit::Status;
use ringkeeper_host::scratch::{TempDir, private_dir};
use std::ffi::OsString;
use std::io::{self, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, ExitStatus};

const EXAMPLES: &str = "\
Examples:
  Three servers in a temporary directory, on free ports:
    ringkeeper dev
  Five servers on ports 2181 to 2185, keeping their data for the next run:
    ringkeeper dev --servers 5 --client-port 2181 --dir /var/tmp/ringkeeper
  Pass settings to every server, and show the server logs:
    ringkeeper dev --logs -- --logging-level debug --set snapCount=1000

The command prints how to connect once all servers are ready. Ctrl-C stops them.
Exit status: 0 stopped by SIGTERM or SIGINT, 1 failed, 2 invalid command line.";

/// Run a local ensemble for development and testing
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Arguments {
    /// Number of servers; N servers tolerate (N - 1) / 2 failures
    #[arg(long, value_name = "N", default_value = "3", value_parser = ["1", "3", "5", "7"])]
    servers: String,
    /// Client port of the first server; the others use consecutive ports [default: free ports]
    #[arg(long, value_name = "BASE", value_parser = value_parser!(u16).range(1..))]
    client_port: Option<u16>,
    /// Admin and metrics port of the first server; the others use consecutive ports [default: free ports]
    #[arg(long, value_name = "BASE", value_parser = value_parser!(u16).range(1..))]
    admin_port: Option<u16>,
    /// Directory for data and logs [default: a new directory under ./target or $TMPDIR, removed on exit]
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Keep the temporary directory
    #[arg(long)]
    keep: bool,
    /// Show the server logs, each line prefixed with the server ID
    #[arg(long)]
    logs: bool,
    /// Do not restart a server that has exited
    #[arg(long)]
    no_restart: bool,
    /// Arguments to pass to `ringkeeper serve` for every server
    #[arg(last = true, num_args = 0..)]
    arguments: Vec<OsString>,
}

/// Runs until a signal stops it.
pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, Failure> {
    Ok(if try_run(arguments)? { ExitCode::SUCCESS } else { Status::Failed.into() })
}

/// Returns true if the ensemble ended as the user wished.
fn try_run(arguments: &Arguments) -> anyhow::Result<bool> {
    let bases = Bases { client: arguments.client_port, admin: arguments.admin_port };
    let ports = ports(arguments.servers.parse()?, bases, std::process::id(), &is_free)?;
    let (dir, scratch) = directory(arguments)?;
    let plan = Plan {
        program: std::env::current_exe()?,
        dir: dir.clone(),
        ports,
        restart: !arguments.no_restart,
        show_logs: arguments.logs,
        arguments: arguments.arguments.clone(),
    };
    let outcome = Fleet::new(plan)?.run();
    if scratch.is_none() {
        say(&format!("Data and logs are in {}.", dir.display()));
    }
    outcome
}

/// Returns the directory of data and logs. A temporary one is removed when the second value is dropped.
fn directory(arguments: &Arguments) -> io::Result<(PathBuf, Option<TempDir>)> {
    if let Some(path) = &arguments.dir {
        std::fs::create_dir_all(path)?;
        return Ok((path.canonicalize()?, None));
    }
    let target = Path::new("target");
    let parent = if target.is_dir() { target.canonicalize()? } else { std::env::temp_dir() };
    let scratch = private_dir(&parent, "ringkeeper-dev")?;
    Ok(if arguments.keep { (scratch.keep(), None) } else { (scratch.path().to_owned(), Some(scratch)) })
}

/// Prints a line for the user. A closed output is not a failure.
fn say(line: &str) {
    let mut out = io::stdout().lock();
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}

// Plans the start of the servers: ports, directories and command lines.

/// First port of the range that is searched for free ones. The range lies below the ports that the system uses for outgoing
/// connections.
const FIRST_PORT: u16 = 10_000;
/// Number of ports in that range.
const PORTS: u16 = 22_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Ports {
    client: u16,
    peer: u16,
    admin: u16,
}

/// Settings that do not change while the servers run.
#[derive(Debug)]
struct Plan {
    program: PathBuf,
    dir: PathBuf,
    /// Ports of server 1, 2, …
    ports: Vec<Ports>,
    restart: bool,
    show_logs: bool,
    /// Additional arguments of every server.
    arguments: Vec<OsString>,
}

impl Plan {
    /// Returns the file with a server's messages.
    fn log(&self, id: u8) -> PathBuf {
        self.dir.join(format!("server-{id}.log"))
    }

    /// Returns the addresses of all servers, for clients.
    fn connection_string(&self) -> String {
        let addresses: Vec<String> = self.ports.iter().map(|ports| format!("127.0.0.1:{}", ports.client)).collect();
        addresses.join(",")
    }

    /// Returns the arguments that start a server. Settings that the additional arguments may change are given by `--set`, which
    /// can be repeated.
    fn command_line(&self, id: u8) -> Vec<OsString> {
        let own = self.ports[usize::from(id) - 1];
        let mut line: Vec<OsString> = vec!["serve".into(), "--data-dir".into()];
        line.push(self.dir.join(format!("server-{id}")).into());
        let port = own.client.to_string();
        line.extend(["--client-port-address", "127.0.0.1", "--client-port", &port].map(OsString::from));
        // All clients share one address here.
        line.extend(["--set", "maxClientCnxns=0", "--set", "4lw.commands.whitelist=*"].map(OsString::from));
        let admin = format!("admin.serverPort={}", own.admin);
        line.extend(["--set", "admin.serverAddress=127.0.0.1", "--set", &admin].map(OsString::from));
        if self.ports.len() > 1 {
            line.extend(["--id".into(), id.to_string().into()]);
            for (n, Ports { client, peer, .. }) in (1..).zip(&self.ports) {
                // The syntax requires an election port, which is not used.
                let member = format!("server.{n}=127.0.0.1:{peer}:{};127.0.0.1:{client}", peer + 1);
                line.extend(["--set".into(), member.into()]);
            }
        }
        line.extend(self.arguments.iter().cloned());
        line
    }
}

/// First port of each kind, if the user has chosen it.
#[derive(Debug, Clone, Copy, Default)]
struct Bases {
    client: Option<u16>,
    admin: Option<u16>,
}

/// Selects the ports of all servers: client and admin ports from their bases on, otherwise free ones. `seed` determines where the
/// search for free ports begins. Fails if a port of the user's choice is in use.
fn ports(servers: u8, bases: Bases, seed: u32, is_free: &dyn Fn(u16) -> bool) -> anyhow::Result<Vec<Ports>> {
    let clients = chosen(servers, "--client-port", bases.client, is_free)?;
    let admins = chosen(servers, "--admin-port", bases.admin, is_free)?;
    if let Some(port) = clients.iter().find(|port| admins.contains(port)) {
        bail!("port {port} would be both a client port and an admin port; choose base ports at least {servers} apart");
    }
    let start = seed.wrapping_mul(7919) % u32::from(PORTS);
    let candidates = (0..PORTS).map(|n| FIRST_PORT + ((start + u32::from(n)) % u32::from(PORTS)) as u16);
    let mut free = candidates.filter(|port| !clients.contains(port) && !admins.contains(port) && is_free(*port));
    let mut ports = Vec::new();
    for n in 0..usize::from(servers) {
        let client = clients.get(n).copied().or_else(|| free.next());
        let peer = free.next();
        let admin = admins.get(n).copied().or_else(|| free.next());
        let (Some(client), Some(peer), Some(admin)) = (client, peer, admin) else {
            bail!("no free ports on 127.0.0.1")
        };
        ports.push(Ports { client, peer, admin });
    }
    Ok(ports)
}

/// Returns the ports from a base on; none if there is no base.
fn chosen(servers: u8, flag: &str, base: Option<u16>, is_free: &dyn Fn(u16) -> bool) -> anyhow::Result<Vec<u16>> {
    let Some(base) = base else { return Ok(Vec::new()) };
    let Some(last) = base.checked_add(u16::from(servers) - 1) else {
        bail!("{flag} {base} is too high: {servers} consecutive ports would exceed 65535");
    };
    match (base..=last).find(|port| !is_free(*port)) {
        Some(port) => bail!("port {port} on 127.0.0.1 is in use; choose another {flag}, or omit the flag"),
        None => Ok((base..=last).collect()),
    }
}

/// Returns true if the port can be bound on loopback.
fn is_free(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
}

// Texts for the user.

/// Tells the user how to connect and what to try. It is printed once all servers are ready. `servers` has their process
/// ids and roles.
fn welcome(plan: &Plan, servers: &[(u32, &str)]) -> String {
    let connect = plan.connection_string();
    let mut text = format!("\nConnect to {connect}\n\n");
    for (id, (pid, mode)) in (1..).zip(servers) {
        text += &format!("  server {id}: pid {pid}, {mode}, log in {}\n", plan.log(id).display());
    }
    let admin = plan.ports.first().map_or(0, |ports| ports.admin);
    let leader = servers.iter().find(|(_, mode)| *mode == "leader");
    let victim = leader.or(servers.last()).map_or(0, |(pid, _)| *pid);
    let kill = if leader.is_some() { "Kill leader: " } else { "Kill it:     " };
    let outcome = match (servers.len(), plan.restart) {
        (1, true) => "It restarts after a second, with all acknowledged writes.",
        (1, false) => "All acknowledged writes are still there when you restart it.",
        (_, true) => "Its clients fail over to another server; it restarts after a second and catches up.",
        (_, false) => "Its clients fail over to another server.",
    };
    text += &format!(
        "\n\
         Shell:        ringkeeper cli --server {connect}\n\
         Live view:    ringkeeper top {connect}\n\
         Console:      http://127.0.0.1:{admin}/console/\n\
         Metrics:      curl http://127.0.0.1:{admin}/metrics, and more at http://127.0.0.1:{admin}/commands\n\
         From Python:  python3 -c 'from kazoo.client import KazooClient; zk = KazooClient(\"{connect}\"); zk.start(); \
         print(zk.get_children(\"/\"))'\n\
         Load test:    loadgen run --servers {connect} --connections 64 --depth 16 --duration 10s\n\
         {kill} kill -9 {victim}\n              {outcome}\n\
         Stop all:     Ctrl-C\n"
    );
    text
}

/// Describes the end of a process, as the rest of a sentence.
fn ending(status: ExitStatus) -> String {
    match (status.signal(), status.code()) {
        (Some(signal), _) => format!("was killed by signal {signal}"),
        (None, Some(code)) => format!("exited with status {code}"),
        (None, None) => "exited".to_owned(),
    }
}

fn tail(text: &str, lines: usize) -> String {
    let all: Vec<&str> = text.lines().collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_config::{Config, Inputs};

    fn plan(servers: u8) -> Plan {
        Plan {
            program: "ringkeeper".into(),
            dir: "/dev/x".into(),
            ports: ports(servers, clients_from(2181), 0, &|_| true).unwrap(),
            restart: true,
            show_logs: false,
            arguments: vec!["--logging-level".into(), "debug".into()],
        }
    }

    fn clients_from(base: u16) -> Bases {
        Bases { client: Some(base), admin: None }
    }

    #[test]
    fn ports_are_free_and_different() {
        let taken = [10_001, 10_002];
        let found = ports(3, Bases::default(), 0, &|port| !taken.contains(&port)).unwrap();
        let all: Vec<u16> = found.iter().flat_map(|ports| [ports.client, ports.peer, ports.admin]).collect();
        assert_eq!(all, [10_000, 10_003, 10_004, 10_005, 10_006, 10_007, 10_008, 10_009, 10_010]);
        assert_eq!(plan(3).connection_string(), "127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183");
        for seed in [1, 21_999, u32::MAX] {
            let found = ports(7, Bases::default(), seed, &|_| true).unwrap();
            assert!(found.iter().all(|ports| (10_000..32_000).contains(&ports.peer)));
        }
        // The peers' ports avoid a base within the range.
        let found = ports(3, Bases { client: Some(10_000), admin: Some(10_004) }, 0, &|_| true).unwrap();
        assert_eq!(found.iter().map(|ports| ports.peer).collect::<Vec<_>>(), [10_003, 10_007, 10_008]);
        assert_eq!(found.iter().map(|ports| ports.admin).collect::<Vec<_>>(), [10_004, 10_005, 10_006]);
    }

    #[test]
    fn unavailable_or_overlapping_ports_are_reported() {
        let said = |bases, free: bool| ports(3, bases, 0, &|_| free).unwrap_err().to_string();
        let taken = "port 2181 on 127.0.0.1 is in use; choose another --client-port, or omit the flag";
        assert_eq!(said(clients_from(2181), false), taken);
        assert_eq!(
            said(clients_from(65_534), true),
            "--client-port 65534 is too high: 3 consecutive ports would exceed 65535"
        );
        let both = "port 8080 would be both a client port and an admin port; choose base ports at least 3 apart";
        assert_eq!(said(Bases { client: Some(8078), admin: Some(8080) }, true), both);
        assert_eq!(said(Bases::default(), false), "no free ports on 127.0.0.1");
    }

    /// The configuration accepts the command line of every server.
    #[test]
    fn command_lines_are_accepted() {
        for servers in [1, 3] {
            let plan = plan(servers);
            let line = plan.command_line(servers);
            let matches =
                crate::cli::command().try_get_matches_from(std::iter::once("ringkeeper".into()).chain(line)).unwrap();
            let flags = crate::cli::given(matches.subcommand().unwrap().1);
            let (config, problems) = Config::load(&Inputs { flags, ..Inputs::default() }, 2).unwrap();
            assert_eq!(problems.warnings, []);
            assert_eq!(config.data.dir, Path::new("/dev/x").join(format!("server-{servers}")));
            assert_eq!(config.clients.address.to_string(), format!("127.0.0.1:{}", 2180 + u16::from(servers)));
            assert_eq!(config.logging.filter, "debug");
            assert!(config.admin.listen.is_some(), "{:?}", config.admin);
            let members = config.ensemble.map(|ensemble| (ensemble.id, ensemble.members.len()));
            assert_eq!(members, (servers > 1).then_some((servers, usize::from(servers))));
        }
    }

    #[test]
    fn welcome_message_has_addresses_pids_and_examples() {
        let mut plan = plan(3);
        let text = welcome(&plan, &[(71, "follower"), (72, "leader"), (73, "follower")]);
        for part in [
            "Connect to 127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183\n",
            "server 2: pid 72, leader, log in /dev/x/server-2.log\n",
            "curl http://127.0.0.1:10001/metrics",
            "KazooClient(\"127.0.0.1:2181,",
            "--servers 127.0.0.1:2181,",
            "Kill leader:  kill -9 72\n",
            "restarts after a second",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        plan.restart = false;
        assert!(!welcome(&plan, &[(71, "standalone")]).contains("after a second"));
    }

    #[test]
    fn exit_statuses_and_signals_are_described() {
        assert_eq!(ending(ExitStatus::from_raw(9)), "was killed by signal 9");
        assert_eq!(ending(ExitStatus::from_raw(2 << 8)), "exited with status 2");
    }

    #[test]
    fn tail_returns_the_last_lines() {
        assert_eq!(tail("a\nb\nc\n", 2), "b\nc");
        assert_eq!(tail("a", 2), "a");
        assert_eq!(tail("", 2), "");
    }
}

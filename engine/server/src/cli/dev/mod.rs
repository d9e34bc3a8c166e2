//! `ringkeeper dev`: runs an ensemble on loopback for experiments. The servers are child processes of this one.

mod fleet;
mod messages;
mod plan;
mod ports;
mod process;

use super::Failure;
use anyhow::Context as _;
use clap::{Args, value_parser};
use fleet::Fleet;
use messages::print_line;
use plan::Plan;
use ports::{BasePorts, allocate_ports, try_bind};
use ringkeeper_host::scratch::{TempDir, private_dir};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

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

/// Runs until a signal stops it, a server fails to start, or all servers have exited for good.
pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, Failure> {
    let bases = BasePorts { client: arguments.client_port, admin: arguments.admin_port };
    let ports = allocate_ports(
        arguments.servers.parse().expect("clap allows only numbers"),
        bases,
        std::process::id(),
        &try_bind,
    )?;
    let (dir, scratch) = create_directory(arguments)?;
    let plan = Plan {
        program: std::env::current_exe().context("cannot find the path of this program")?,
        dir: dir.clone(),
        ports,
        restart: !arguments.no_restart,
        show_logs: arguments.logs,
        arguments: arguments.arguments.clone(),
    };
    let outcome = Fleet::start(plan)?.run();
    if scratch.is_none() {
        print_line(&format!("Data and logs are in {}.", dir.display()));
    }
    Ok(outcome?)
}

/// Creates the directory of data and logs. The second value removes it when dropped, and is `None` with `--dir` or
/// `--keep`.
fn create_directory(arguments: &Arguments) -> anyhow::Result<(PathBuf, Option<TempDir>)> {
    let canonicalize = |path: &Path| path.canonicalize().with_context(|| format!("cannot resolve {}", path.display()));
    if let Some(path) = &arguments.dir {
        std::fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))?;
        return Ok((canonicalize(path)?, None));
    }
    let target = Path::new("target");
    let parent = if target.is_dir() { canonicalize(target)? } else { std::env::temp_dir() };
    let scratch = private_dir(&parent, "ringkeeper-dev")
        .with_context(|| format!("cannot create a directory in {}", parent.display()))?;
    Ok(if arguments.keep { (scratch.keep(), None) } else { (scratch.path().to_owned(), Some(scratch)) })
}

#[cfg(test)]
mod tests {
    use super::messages::welcome_message;
    use super::*;
    use ringkeeper_config::{Config, Inputs};
    use std::io::{self, ErrorKind};

    fn bind_result(is_free: bool) -> io::Result<()> {
        if is_free { Ok(()) } else { Err(ErrorKind::AddrInUse.into()) }
    }

    fn plan(servers: u8) -> Plan {
        Plan {
            program: "ringkeeper".into(),
            dir: "/dev/x".into(),
            ports: allocate_ports(servers, clients_from(2181), 0, &|_| Ok(())).unwrap(),
            restart: true,
            show_logs: false,
            arguments: vec!["--logging-level".into(), "debug".into()],
        }
    }

    fn clients_from(base: u16) -> BasePorts {
        BasePorts { client: Some(base), admin: None }
    }

    #[test]
    fn ports_are_free_and_different() {
        let taken = [10_001, 10_002];
        let found = allocate_ports(3, BasePorts::default(), 0, &|port| bind_result(!taken.contains(&port))).unwrap();
        let all: Vec<u16> = found.iter().flat_map(|ports| [ports.client, ports.peer, ports.admin]).collect();
        assert_eq!(all, [10_000, 10_003, 10_004, 10_005, 10_006, 10_007, 10_008, 10_009, 10_010]);
        assert_eq!(plan(3).connection_string(), "127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183");
        for seed in [1, 21_999, u32::MAX] {
            let found = allocate_ports(7, BasePorts::default(), seed, &|_| Ok(())).unwrap();
            assert!(found.iter().all(|ports| (10_000..32_000).contains(&ports.peer)));
        }
        // The peers' ports avoid a base within the range.
        let found = allocate_ports(3, BasePorts { client: Some(10_000), admin: Some(10_004) }, 0, &|_| Ok(())).unwrap();
        assert_eq!(found.iter().map(|ports| ports.peer).collect::<Vec<_>>(), [10_003, 10_007, 10_008]);
        assert_eq!(found.iter().map(|ports| ports.admin).collect::<Vec<_>>(), [10_004, 10_005, 10_006]);
    }

    #[test]
    fn unavailable_or_overlapping_ports_are_reported() {
        let message = |bases, free: bool| allocate_ports(3, bases, 0, &|_| bind_result(free)).unwrap_err().to_string();
        let taken = "port 2181 on 127.0.0.1 is in use; choose another --client-port, or omit the flag";
        assert_eq!(message(clients_from(2181), false), taken);
        assert_eq!(
            message(clients_from(65_534), true),
            "--client-port 65534 is too high: 3 consecutive ports would exceed 65535"
        );
        let both = "port 8080 would be both a client port and an admin port; choose base ports at least 3 apart";
        assert_eq!(message(BasePorts { client: Some(8078), admin: Some(8080) }, true), both);
        assert_eq!(message(BasePorts::default(), false), "no free ports on 127.0.0.1");
    }

    /// The configuration accepts the command line of every server.
    #[test]
    fn command_lines_are_accepted() {
        for servers in [1, 3] {
            let plan = plan(servers);
            let line = plan.command_line(servers);
            let matches =
                crate::cli::command().try_get_matches_from(std::iter::once("ringkeeper".into()).chain(line)).unwrap();
            let flags = crate::cli::setting_flags::collect(matches.subcommand().unwrap().1);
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
        let text = welcome_message(
            &plan,
            &[
                messages::ReadyServer { pid: 71, mode: "follower" },
                messages::ReadyServer { pid: 72, mode: "leader" },
                messages::ReadyServer { pid: 73, mode: "follower" },
            ],
        );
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
        assert!(
            !welcome_message(&plan, &[messages::ReadyServer { pid: 71, mode: "standalone" }])
                .contains("after a second")
        );
    }

    #[test]
    fn bind_errors_name_their_cause() {
        let error = allocate_ports(1, clients_from(80), 0, &|_| Err(ErrorKind::PermissionDenied.into())).unwrap_err();
        assert!(error.to_string().starts_with("port 80 on 127.0.0.1 cannot be bound: permission denied;"), "{error}");
    }
}

//! Prepares the start of a variant's servers: directories, ports, configuration files and commands.

use super::metrics::Source;
use super::settings::Settings;
use super::variant::{CONFIG_PLACEHOLDER, Commands, DIR_PLACEHOLDER, SETTINGS_PLACEHOLDER, System, Variant};
use crate::arguments::placeholder;
use anyhow::{Context, Result, bail};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

/// Settings of all systems unless the user sets others: many clients connect from loopback, and loadgen uses
/// four-letter words.
const DEFAULT_SETTINGS: [(&str, &str); 5] = [
    ("tickTime", "2000"),
    ("initLimit", "10"),
    ("syncLimit", "5"),
    ("maxClientCnxns", "0"),
    ("4lw.commands.whitelist", "*"),
];
/// ZooKeeper's admin server has a fixed port, which several servers on one machine cannot share.
const ZOOKEEPER_SETTINGS: [(&str, &str); 1] = [("admin.enableServer", "false")];
const PROMETHEUS_PROVIDER_CLASS: &str = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
const ZOOKEEPER_MAIN_CLASS: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";

/// Creates the directory `NAME-PID` in `parent`, replacing one that exists. Returns its absolute path.
pub fn recreate_dir(parent: &Path, name: &str) -> Result<PathBuf> {
    let dir = parent.join(format!("{name}-{}", std::process::id()));
    if dir.exists() {
        fs::remove_dir_all(&dir).with_context(|| format!("cannot empty {}", dir.display()))?;
    }
    fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    fs::canonicalize(&dir).with_context(|| format!("cannot resolve {}", dir.display()))
}

/// The prepared start of an ensemble. Dropping it deletes `dir` and `txn_log_dirs` with all their contents.
#[derive(Debug, Default)]
pub struct Plan {
    /// Directory of the servers' configuration and data.
    pub dir: PathBuf,
    /// The servers' directories below the variant's `dataLogDir`.
    txn_log_dirs: Vec<PathBuf>,
    /// Metrics that the servers are configured to serve.
    pub metrics: Vec<Source>,
    pub stop_commands: Vec<String>,
    /// Client addresses, as `HOST:PORT`.
    pub addresses: Vec<String>,
    pub start_commands: Vec<StartCommand>,
}

/// A command that starts one server, or all of them.
#[derive(Debug)]
pub struct StartCommand {
    /// The program, followed by its arguments.
    pub argv: Vec<String>,
    /// The file that receives its output.
    pub log: PathBuf,
}

impl Plan {
    /// Writes the configuration of a variant's servers into `dir`. Their logs will be `{log_prefix}-N.log`, or
    /// `{log_prefix}-command.log` for a single start command. The plan owns `dir`, and deletes it when it is dropped or
    /// this call fails.
    pub fn prepare(variant: &Variant, servers: usize, dir: &Path, log_prefix: &Path) -> Result<Plan> {
        Plan::prepare_with_routes(
            variant,
            servers,
            dir,
            log_prefix,
            |_, _, port| Ok((Ipv4Addr::LOCALHOST, port).into()),
        )
    }

    /// As [`Plan::prepare`], for servers that reach each other through a simulated network. `route(from, to, port)`
    /// returns the address at which server `from` reaches that port of server `to`; if they are the same server, the
    /// address on which it listens.
    pub fn prepare_with_routes(
        variant: &Variant,
        servers: usize,
        dir: &Path,
        log_prefix: &Path,
        mut route: impl FnMut(usize, usize, u16) -> Result<SocketAddr>,
    ) -> Result<Plan> {
        // `Plan` implements `Drop`, which rules out the struct update syntax.
        let mut plan = Plan::default();
        plan.dir = dir.into();
        if let System::Command(commands) = &variant.system {
            plan.add_commands(variant, commands, log_prefix)?;
            return Ok(plan);
        }
        // Each server has four ports: for clients, metrics, the quorum and elections.
        let ports = free_ports(4 * servers)?;
        let (client_ports, other_ports) = ports.split_at(servers);
        let (metrics_ports, peer_ports) = other_ports.split_at(servers);
        for (index, (client_port, metrics_port)) in client_ports.iter().zip(metrics_ports).enumerate() {
            let mut settings = plan.add_server(variant, index + 1, *client_port, *metrics_port)?;
            // A standalone server has no `server.N` entries.
            let peer_ports = if servers > 1 { peer_ports } else { &[] };
            for (peer, pair) in peer_ports.chunks(2).enumerate() {
                let [quorum, election] = [route(index, peer, pair[0])?, route(index, peer, pair[1])?];
                settings.0.insert(format!("server.{}", peer + 1), format!("{quorum}:{}", election.port()));
            }
            let config = dir.join(format!("{}.cfg", index + 1));
            write_file(&config, &settings.to_zoo_cfg())?;
            let argv = command_line(&variant.system, config.display().to_string());
            plan.start_commands.push(StartCommand { argv, log: log_path(log_prefix, &(index + 1).to_string()) });
        }
        Ok(plan)
    }

    /// Creates the directories of a server on this machine. Returns its settings, without the `server.N` entries.
    fn add_server(&mut self, variant: &Variant, id: usize, client_port: u16, metrics_port: u16) -> Result<Settings> {
        let mut settings = settings_with_defaults(variant);
        let mut set = |key: &str, value: String| settings.0.insert(key.into(), value);
        let data = self.dir.join(format!("data{id}"));
        fs::create_dir_all(&data).with_context(|| format!("cannot create {}", data.display()))?;
        write_file(&data.join("myid"), &format!("{id}\n"))?;
        set("dataDir", data.display().to_string());
        if let Some(parent) = variant.settings.0.get("dataLogDir") {
            // Each server and each repetition needs an empty directory, and the user's own files there must stay.
            let name = format!("{}-log{id}", self.dir.file_name().unwrap_or_default().to_string_lossy());
            let txn_log_dir = recreate_dir(Path::new(parent), &name).context("dataLogDir")?;
            set("dataLogDir", txn_log_dir.display().to_string());
            self.txn_log_dirs.push(txn_log_dir);
        }
        set("clientPort", client_port.to_string());
        set("clientPortAddress", "127.0.0.1".into());
        self.addresses.push(format!("127.0.0.1:{client_port}"));
        let has_custom_provider = variant.settings.0.contains_key("metricsProvider.className");
        if matches!(variant.system, System::Ringkeeper { .. }) && !has_custom_provider {
            set("metricsProvider.className", PROMETHEUS_PROVIDER_CLASS.into());
            set("metricsProvider.httpHost", "127.0.0.1".into());
            set("metricsProvider.httpPort", metrics_port.to_string());
            self.metrics.push(Source::Http(format!("http://127.0.0.1:{metrics_port}/metrics")));
        }
        Ok(settings)
    }

    fn add_commands(&mut self, variant: &Variant, commands: &Commands, log_prefix: &Path) -> Result<()> {
        self.addresses = commands.addresses.clone();
        self.metrics = commands.metrics_sources()?;
        let config = self.dir.join("zoo.cfg");
        if variant.system.takes_settings() {
            write_file(&config, &settings_with_defaults(variant).to_zoo_cfg())?;
        }
        let quoted_config = shlex::try_quote(&config.display().to_string())?.into_owned();
        let pairs: Vec<String> = variant.settings.0.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let flags = shlex::try_join(pairs.iter().flat_map(|pair| ["--set", pair]))?;
        let per_server = |template: &Option<String>| {
            template.as_ref().map_or(Ok(Vec::new()), |template| commands.expand_for_each_server(template))
        };
        let (start_each, stop_each) = (per_server(&commands.start_each)?, per_server(&commands.stop_each)?);
        // The settings are inserted last, so that nothing in their values is taken for a placeholder.
        let expand = |command: &String| {
            let with_config = placeholder::replace(&self.expand_dir(command), CONFIG_PLACEHOLDER, &quoted_config);
            placeholder::replace(&with_config, SETTINGS_PLACEHOLDER, &flags)
        };
        let starts: Vec<String> = commands.start.iter().chain(&start_each).map(expand).collect();
        self.stop_commands = stop_each.iter().chain(&commands.stop).map(expand).collect();
        for (index, start) in starts.into_iter().enumerate() {
            let name = if commands.start.is_some() { "command".into() } else { (index + 1).to_string() };
            let argv = vec!["sh".into(), "-c".into(), start];
            self.start_commands.push(StartCommand { argv, log: log_path(log_prefix, &name) });
        }
        Ok(())
    }

    /// Replaces `{dir}` in a user's command; see [`placeholder::replace_with_path`] for its quoting.
    pub fn expand_dir(&self, command: &str) -> String {
        placeholder::replace_with_path(command, DIR_PLACEHOLDER, &self.dir.display().to_string())
    }
}

impl Drop for Plan {
    fn drop(&mut self) {
        for dir in self.txn_log_dirs.iter().chain([&self.dir]) {
            if let Err(error) = fs::remove_dir_all(dir) {
                eprintln!("loadgen: cannot remove {}: {error}", dir.display());
            }
        }
    }
}

fn write_file(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

fn log_path(log_prefix: &Path, name: &str) -> PathBuf {
    log_prefix.with_file_name(format!("{}-{name}.log", log_prefix.file_name().unwrap_or_default().to_string_lossy()))
}

fn settings_with_defaults(variant: &Variant) -> Settings {
    let is_zookeeper = matches!(variant.system, System::ZooKeeper { .. });
    let specific: &[_] = if is_zookeeper { &ZOOKEEPER_SETTINGS } else { &[] };
    let defaults = DEFAULT_SETTINGS.iter().chain(specific);
    Settings(defaults.map(|(key, value)| ((*key).into(), (*value).into())).collect()).with(&variant.settings)
}

/// Returns the command line of a server that loadgen configures itself.
fn command_line(system: &System, config: String) -> Vec<String> {
    match system {
        System::Ringkeeper { binary } => vec![binary.display().to_string(), "serve".into(), config],
        System::ZooKeeper { java, class_path, jvm } => {
            let mut line = vec![java.display().to_string()];
            line.extend(jvm.iter().cloned());
            line.extend(["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn".into(), "-cp".into(), class_path.clone()]);
            line.extend([ZOOKEEPER_MAIN_CLASS.into(), config]);
            line
        }
        System::Command(_) => unreachable!("`add_commands` plans a command variant"),
    }
}

/// Returns ports that are free now, without reserving them. They are below Linux's default ephemeral range, so that
/// no outgoing connection takes one before the server listens.
fn free_ports(count: usize) -> Result<Vec<u16>> {
    static ATTEMPTS: AtomicU32 = AtomicU32::new(0);
    const FIRST_PORT: u32 = 10_000;
    const PORT_COUNT: u32 = 22_000;
    const PID_STRIDE: u32 = 7919;
    let mut listeners = Vec::new();
    for _ in 0..PORT_COUNT {
        // The prime stride makes processes with close IDs search far apart. The counter only has to yield distinct
        // values, so relaxed ordering is enough.
        let n = std::process::id().wrapping_mul(PID_STRIDE).wrapping_add(ATTEMPTS.fetch_add(1, Ordering::Relaxed));
        // All listeners are held until the last port is found, so the ports differ.
        if let Ok(port) = u16::try_from(FIRST_PORT + n % PORT_COUNT)
            && let Ok(listener) = TcpListener::bind(("127.0.0.1", port))
        {
            listeners.push((port, listener));
        }
        if listeners.len() == count {
            return Ok(listeners.into_iter().map(|(port, _)| port).collect());
        }
    }
    bail!("cannot find {count} free ports on loopback")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_differ_and_are_free() {
        let mut ports = free_ports(9).unwrap();
        assert!(ports.iter().all(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()));
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 9);
    }
}

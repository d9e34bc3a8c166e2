//! The `operator` thread, which applies external changes to the running server: the configuration and credentials on
//! SIGHUP, and by polling the memory limit, certificates and the oracle file.

use super::{Current, Live, outcome};
use crate::authentication::Credentials;
use crate::logging;
use crate::memory::MemoryWatch;
use crate::tls::TlsReloader;
use ringkeeper_config::key_type::Group;
use ringkeeper_config::{Change, Config, Limits, Problems, changes, keys};
use ringkeeper_host::clock::wall;
use ringkeeper_net::{ConnectionLimiter, ConnectionLimits};
use signal_hook::consts::SIGHUP;
use signal_hook::flag;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io, thread};
use tracing::{error, info, warn};

/// Pause between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Time for the executors to apply a change before the log says that it is active.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Reads the configuration again. The errors of an invalid configuration go to the log.
pub(crate) type Reload = Box<dyn Fn() -> Result<(Config, Problems), Vec<String>> + Send>;

/// State of the operator's thread.
pub(crate) struct Operator {
    pub(crate) live: Arc<Live>,
    /// The configuration with which the server has started.
    pub(crate) started: Config,
    pub(crate) limiter: ConnectionLimiter,
    /// Number of connections for which there are file descriptors.
    pub(crate) max_connections: u32,
    pub(crate) reload: Reload,
    pub(crate) logging: logging::Handle,
    pub(crate) tls: TlsReloader,
    pub(crate) credentials: Credentials,
    /// Rules that decide which peers are accepted as servers.
    pub(crate) admission: Option<ringkeeper_net::links::Admission>,
    /// File that permits this server to continue without the other one of two voters.
    pub(crate) oracle: Option<PathBuf>,
}

impl Operator {
    /// Starts the thread. From now on SIGHUP does not end the process.
    pub(crate) fn start(mut self) -> io::Result<()> {
        let reload_requested = Arc::new(AtomicBool::new(false));
        flag::register(SIGHUP, Arc::clone(&reload_requested))?;
        let mut memory_watch = MemoryWatch::default();
        // The limit must be known before the first client is served.
        self.live.poll_memory(&mut memory_watch);
        self.publish_certificate_state();
        thread::Builder::new().name("operator".to_owned()).spawn(move || {
            let mut reloads = 0;
            loop {
                if reload_requested.swap(false, Ordering::Relaxed) {
                    let succeeded = self.reload_config();
                    // `status` must show the new files as soon as `systemctl reload` returns.
                    self.publish_certificate_state();
                    self.live.has_reload_failed.store(!succeeded, Ordering::Relaxed);
                    reloads += 1;
                    outcome::report(reloads, succeeded);
                }
                self.logging.report_suppressed(Instant::now());
                self.tls.poll(Instant::now());
                self.publish_certificate_state();
                if let Some(file) = &self.oracle {
                    self.live.set_oracle(oracle_permits(file));
                }
                self.live.poll_memory(&mut memory_watch);
                thread::sleep(POLL_INTERVAL);
            }
        })?;
        Ok(())
    }

    fn publish_certificate_state(&mut self) {
        self.live.set_expiries(self.tls.collect_and_log_expiries(wall()));
        self.live.is_rejected_by_peers.store(self.tls.is_rejected_by_peers(wall()), Ordering::Relaxed);
    }

    /// Reloads and applies the configuration, the TLS files and the SASL credentials. If any of them is unusable,
    /// nothing changes, and the result is false. A setting that needs a restart is no failure.
    fn reload_config(&mut self) -> bool {
        info!("SIGHUP: reloading the configuration");
        let (config, problems) = match (self.reload)() {
            Ok(loaded) => loaded,
            Err(errors) => {
                errors.iter().for_each(|line| error!("{line}"));
                error!("reload failed; keeping the current configuration");
                return false;
            }
        };
        let is_held = Credentials::need_restart(&self.started, &config) && config.access.sasl_failure.is_none();
        let credentials = match (!is_held).then(|| self.credentials.reopen(&config)).transpose() {
            Ok(credentials) => credentials,
            Err(reason) => {
                error!("cannot reload the SASL credentials; keeping the previous ones: {reason}");
                error!("reload failed; keeping the current configuration");
                return false;
            }
        };
        // This is the last step that can fail, so it may apply its files at once.
        if let Err(unusable) = self.tls.reload(&config) {
            error!("{unusable}");
            error!("reload failed; keeping the current configuration and TLS certificates");
            return false;
        }
        problems.warnings.iter().for_each(|warning| warn!("{warning}"));
        let mut restart_groups = self.tls.waiting_for_restart(&config);
        for title in restart_groups.iter().map(|group| group.title()) {
            warn!(
                "{title} cannot be enabled or disabled without a restart; until then, the ports and certificates are \
                 unchanged"
            );
        }
        if let Some(credentials) = credentials {
            self.credentials.replace(credentials);
        } else {
            warn!("the new authentication relies on a setting that needs a restart; until then, it is unchanged");
            restart_groups.push(Group::Access);
        }
        let filter = self.logging.set_filter(&config.logging.filter);
        if let Err(error) = &filter {
            error!("cannot apply logging.level, keeping the previous value: {error}");
        }
        self.apply_live_settings(&config, &restart_groups);
        filter.is_ok()
    }

    /// Applies what needs no restart, and then logs all changes.
    fn apply_live_settings(&self, config: &Config, restart_groups: &[Group]) {
        self.limiter.set_limits(connection_limits(&config.limits, self.max_connections));
        if !restart_groups.contains(&Group::PeerTls)
            && let Some((admission, rules)) = self.admission.as_ref().zip(crate::admission::rules(config))
        {
            admission.replace(rules);
        }
        let running = self.live.current();
        let changes = changes(&running.settings, &config.settings, restart_groups);
        let mut awaiting_restart = partly_applied(&self.started, config);
        awaiting_restart.extend(changes.iter().filter(|change| !change.live).map(|change| change.name.clone()));
        awaiting_restart.sort();
        awaiting_restart.dedup();
        self.live.publish(Current {
            settings: Arc::new(running.settings.with_live_changes(&config.settings, restart_groups)),
            awaiting_restart,
            ..Current::new(config, self.credentials.clients.clone())
        });
        self.live.wait_until_applied(APPLY_TIMEOUT);
        if let Some(sasl) = &self.credentials.clients.sasl
            && !running.authentication.sasl.as_ref().is_some_and(|before| Arc::ptr_eq(before, sasl))
        {
            info!("reloaded the SASL credentials for clients");
        }
        log_changes(&changes);
    }
}

/// Returns the settings that are otherwise live, but of which only a start uses a part: the memory limit also sizes
/// buffers, and this server's own entry has the address of its quorum port, even with dynamic reconfiguration.
fn partly_applied(started: &Config, config: &Config) -> Vec<String> {
    let limit = |config: &Config| config.settings.int(&keys::MEMORY_LIMIT);
    let ensembles = started.ensemble.as_ref().zip(config.ensemble.as_ref());
    let moved = ensembles.filter(|(old, new)| old.me().peer_text() != new.me().peer_text());
    let entry = moved.map(|(old, _)| format!("{}{}", keys::SERVER.name, old.id));
    (limit(started) != limit(config)).then(|| keys::MEMORY_LIMIT.name.to_owned()).into_iter().chain(entry).collect()
}

fn log_changes(changes: &[Change]) {
    for change in changes {
        let (name, before, after) = (&change.name, &change.before, &change.after);
        match change.live {
            true => info!("{name} changed from {before} to {after}"),
            false => warn!("{name}={after} needs a restart; until then it is {before}"),
        }
    }
    if changes.is_empty() {
        info!("nothing in the configuration has changed");
    }
}

/// Returns the limits of the listening socket. Each connection needs a file descriptor.
pub(crate) fn connection_limits(limits: &Limits, max_connections: u32) -> ConnectionLimits {
    ConnectionLimits {
        // 0 means no limit.
        per_address: limits.connections_per_address.unwrap_or(0),
        total: limits.connections.unwrap_or(u32::MAX).min(max_connections),
    }
}

/// Returns true if the oracle's file begins with 1. As in ZooKeeper, a file that cannot be read permits nothing.
fn oracle_permits(file: &Path) -> bool {
    let mut first = [0];
    fs::File::open(file).and_then(|mut opened| opened.read_exact(&mut first)).is_ok() && first == *b"1"
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_config::Inputs;

    fn configured(lines: &str) -> Config {
        let file = Some(("f".into(), format!("dataDir=/d\n{lines}").into_bytes()));
        Config::load(&Inputs { file, ..Inputs::default() }, 1).unwrap().0
    }

    #[test]
    fn connection_limit_is_capped_by_file_descriptors() {
        let total = |lines, max_connections| connection_limits(&configured(lines).limits, max_connections).total;
        assert_eq!((total("", 100), total("maxCnxns=7", 100), total("maxCnxns=700", 100)), (100, 7, 100));
        assert_eq!(connection_limits(&configured("maxClientCnxns=0").limits, 100).per_address, 0, "no limit");
    }
}

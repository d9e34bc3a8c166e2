//! A ZooKeeper server on this machine, as the `takeover` commands inspect it. `fence` and `rollback` change its files.

use super::members::is_wildcard;
use super::zoo_cfg::ZooCfg;
use anyhow::Context as _;
use ringkeeper_config::Origin;
use ringkeeper_config::address::address;
use ringkeeper_offline::zookeeper::ZooKeeperDirs;
use std::fs::{self, File};
use std::io;
use std::net::{TcpStream, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

pub(super) const EPOCH_FILE: &str = "currentEpoch";
pub(super) const VERSION_DIR: &str = "version-2";
/// The server is on this machine, so it accepts a connection at once.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for a ZooKeeper process that is shutting down.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A ZooKeeper server on this machine, with its configuration and directories.
pub struct OldServer {
    pub config: ZooCfg,
    pub(super) version_dir: PathBuf,
    /// Excludes other takeover commands from these directories, if the file system supports locks.
    _lock: File,
}

impl OldServer {
    /// Reads the configuration, and waits for other commands that work on this server.
    pub fn open(file: &Path) -> anyhow::Result<OldServer> {
        let config = ZooCfg::read(file)?;
        let id = config.id;
        let member = config.members.servers.get(&id);
        let member = member.with_context(|| format!("server {id} is not a member of its ensemble: just stop it"))?;
        anyhow::ensure!(member.is_voter, "server {id} is an observer: only voters are fenced; just stop it");
        let version_dir = config.data.join(VERSION_DIR);
        let epoch_file = version_dir.join(EPOCH_FILE);
        anyhow::ensure!(
            epoch_file.try_exists().with_context(|| format!("looking for {}", epoch_file.display()))?,
            "{} has no {EPOCH_FILE} file: it is not a ZooKeeper data directory",
            version_dir.display()
        );
        let lock = File::open(&config.data).with_context(|| format!("opening {}", config.data.display()))?;
        // Any other error means that locks are unavailable here, which must not prevent a takeover.
        if let Err(fs::TryLockError::WouldBlock) = lock.try_lock() {
            eprintln!("waiting for another takeover command on this server");
            lock.lock().with_context(|| format!("locking {}", config.data.display()))?;
        }
        Ok(OldServer { config, version_dir, _lock: lock })
    }

    pub fn id(&self) -> i64 {
        self.config.id
    }

    /// Waits until the server has stopped. Only a refused connection proves that: an idle server has no file open, a
    /// paused one still accepts, and a timeout may be caused by a packet filter. Returns false after any other
    /// connection error, or if its address proves nothing on this machine, like `0.0.0.0` or the name of a stopped
    /// container.
    ///
    /// # Errors
    /// The server still accepts connections after [`STOP_TIMEOUT`].
    pub fn wait_until_stopped(&self) -> anyhow::Result<bool> {
        let started_at = Instant::now();
        let addresses = &self.config.members.servers[&self.id()].addresses;
        let mut is_proven = !addresses.is_empty();
        for Origin { host, election, .. } in addresses {
            let resolved: Vec<_> = (host.as_str(), *election).to_socket_addrs().into_iter().flatten().collect();
            is_proven &= !resolved.is_empty() && !is_wildcard(host);
            for socket_address in resolved {
                let connect_error = loop {
                    if let Err(error) = TcpStream::connect_timeout(&socket_address, CONNECT_TIMEOUT) {
                        break error;
                    }
                    anyhow::ensure!(
                        started_at.elapsed() < STOP_TIMEOUT,
                        "server {} still accepts connections at {}: stop it, then retry",
                        self.id(),
                        address(host, *election)
                    );
                    std::thread::sleep(POLL_INTERVAL);
                };
                is_proven &= connect_error.kind() == io::ErrorKind::ConnectionRefused;
            }
        }
        Ok(is_proven)
    }

    pub fn dirs(&self) -> anyhow::Result<ZooKeeperDirs> {
        ZooKeeperDirs::find(&self.config.data, self.config.log.as_deref())
    }

    /// Returns the time at which the server last wrote a transaction log; `None` if it has none.
    pub fn last_written(&self) -> anyhow::Result<Option<SystemTime>> {
        let log_dir = self.config.log.as_ref().map_or(self.version_dir.clone(), |log| log.join(VERSION_DIR));
        newest_log_time(&log_dir).with_context(|| format!("listing {}", log_dir.display()))
    }
}

fn newest_log_time(dir: &Path) -> io::Result<Option<SystemTime>> {
    let mut newest = None;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if !entry.file_name().to_string_lossy().starts_with("log.") {
            continue;
        }
        match entry.metadata() {
            // The log was purged after it was listed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            metadata => newest = newest.max(Some(metadata?.modified()?)),
        }
    }
    Ok(newest)
}

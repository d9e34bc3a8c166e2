//! Fences a ZooKeeper server: changes its epoch files so that it can neither start nor, if it is still running, begin
//! to follow or lead. A server that already follows or leads is not stopped by that. Its data is not modified.
//! [`OldServer`] also checks that the server has stopped, and reads the state that goes into its receipt.
//!
//! ```text
//! version-2/currentEpoch.before-takeover   copy of currentEpoch
//! version-2/currentEpoch                   text that ZooKeeper cannot parse, and quotes in its error
//! version-2/currentEpoch.tmp/fence.json    a directory where ZooKeeper writes the next epoch to lead or follow
//! ```

use super::members::is_wildcard;
use super::sync_dir;
use super::zoo_cfg::ZooCfg;
use anyhow::Context as _;
use ringkeeper_config::Origin;
use ringkeeper_config::address::address;
use ringkeeper_core::takeover::{Disks, FenceId};
use ringkeeper_offline::files::create;
use ringkeeper_offline::zookeeper::ZooKeeperDirs;
use rustix::fs::{Access, access};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

const EPOCH_FILE: &str = "currentEpoch";
pub(super) const VERSION_DIR: &str = "version-2";
const EPOCH_BACKUP_FILE: &str = "currentEpoch.before-takeover";
const BLOCKING_DIR: &str = "currentEpoch.tmp";
const RECORD_FILE: &str = "fence.json";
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

/// The contents of `fence.json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Fence {
    /// Its ID, in hexadecimal.
    #[serde(rename = "fence")]
    pub name: String,
    /// Ringkeeper ensemble that the fence is for.
    pub ensemble: String,
    /// Admin servers that may have its receipt.
    #[serde(rename = "told")]
    pub recipients: BTreeSet<String>,
    /// The directories of the new servers that vote on it; `None` in a fence of release 0.1.
    #[serde(default)]
    pub disks: Option<Disks>,
    /// True once a server may have accepted its undo.
    #[serde(default)]
    pub is_undoing: bool,
    /// The ID of the new ensemble, if that had taken over before this fence was made.
    #[serde(default)]
    pub after: Option<u64>,
}

impl Fence {
    pub fn new(id: FenceId, ensemble: String) -> Fence {
        let name = format!("{id:016x}");
        let recipients = BTreeSet::new();
        let disks = Some(Disks::new());
        Fence { name, ensemble, recipients, disks, is_undoing: false, after: None }
    }

    /// Returns the ID; 0 if the stored name is not a hexadecimal number.
    pub fn id(&self) -> FenceId {
        FenceId::from_str_radix(&self.name, 16).unwrap_or(0)
    }
}

impl OldServer {
    /// Reads the configuration, and waits for other commands that work on this server.
    pub fn open(file: &Path) -> anyhow::Result<OldServer> {
        let config = ZooCfg::read(file)?;
        let id = config.id;
        let member = config.members.servers.get(&id);
        let member = member.with_context(|| format!("server {id} is not a member of its ensemble: just stop it"))?;
        anyhow::ensure!(member.votes, "server {id} is an observer: only voters are fenced; just stop it");
        let version_dir = config.data.join(VERSION_DIR);
        anyhow::ensure!(
            version_dir.join(EPOCH_FILE).exists(),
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
        let started = Instant::now();
        let addresses = &self.config.members.servers[&self.id()].addresses;
        let mut is_proven = !addresses.is_empty();
        for Origin { host, election, .. } in addresses {
            let resolved: Vec<_> = (host.as_str(), *election).to_socket_addrs().into_iter().flatten().collect();
            is_proven &= !resolved.is_empty() && !is_wildcard(host);
            for at in resolved {
                let connect_error = loop {
                    if let Err(error) = TcpStream::connect_timeout(&at, CONNECT_TIMEOUT) {
                        break error;
                    }
                    anyhow::ensure!(
                        started.elapsed() < STOP_TIMEOUT,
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

    /// Returns the fence, if there is one.
    pub fn read_fence(&self) -> anyhow::Result<Option<Fence>> {
        let path = self.version_dir.join(BLOCKING_DIR).join(RECORD_FILE);
        match fs::read(&path) {
            Ok(text) => Ok(Some(serde_json::from_slice(&text).with_context(|| format!("parsing {}", path.display()))?)),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
            Err(error) => Err(error).with_context(|| format!("reading {}", path.display())),
        }
    }

    /// Returns an error unless this user can make a fence.
    pub fn check_writable(&self) -> anyhow::Result<()> {
        let writable = access(&self.version_dir, Access::WRITE_OK);
        writable
            .with_context(|| format!("cannot write to {}: run this as ZooKeeper's user", self.version_dir.display()))
    }

    /// Creates or updates the fence. It is durable on success, and an interrupted call can be repeated.
    pub fn write_fence(&self, fence: &Fence) -> anyhow::Result<()> {
        let epoch = self.version_dir.join(EPOCH_FILE);
        let backup = self.version_dir.join(EPOCH_BACKUP_FILE);
        let blocking_dir = self.version_dir.join(BLOCKING_DIR);
        let text = fs::read_to_string(&epoch).with_context(|| format!("reading {}", epoch.display()))?;
        // A file without a number is fenced already.
        if text.trim().parse::<u32>().is_ok() {
            // This overwrites the backup of an earlier fence, with whose epoch the server would not start after an
            // undo.
            self.write(&backup, text.as_bytes())?;
            self.write(&epoch, format!("taken over by Ringkeeper, fence {}\n", fence.name).as_bytes())?;
        }
        if blocking_dir.is_file() {
            fs::remove_file(&blocking_dir).with_context(|| format!("removing {}", blocking_dir.display()))?;
        }
        fs::create_dir_all(&blocking_dir).with_context(|| format!("creating {}", blocking_dir.display()))?;
        self.write(&blocking_dir.join(RECORD_FILE), format!("{}\n", serde_json::to_string_pretty(fence)?).as_bytes())?;
        sync_dir(&self.version_dir)
    }

    /// Removes the fence: the server can start again.
    pub fn remove_fence(&self) -> anyhow::Result<()> {
        let epoch = self.version_dir.join(EPOCH_FILE);
        let backup = self.version_dir.join(EPOCH_BACKUP_FILE);
        let blocking_dir = self.version_dir.join(BLOCKING_DIR);
        if backup.exists() {
            fs::rename(&backup, &epoch).with_context(|| format!("restoring {}", epoch.display()))?;
            sync_dir(&self.version_dir)?;
        }
        // The record is removed last, because it lists the servers that must agree to an undo.
        if blocking_dir.is_dir() {
            fs::remove_dir_all(&blocking_dir).with_context(|| format!("removing {}", blocking_dir.display()))?;
        }
        sync_dir(&self.version_dir)
    }

    /// Returns the metadata of `currentEpoch`, whose owner new files get.
    pub(super) fn epoch_file_metadata(&self) -> anyhow::Result<fs::Metadata> {
        let path = self.version_dir.join(EPOCH_FILE);
        fs::metadata(&path).with_context(|| format!("reading the metadata of {}", path.display()))
    }

    /// Replaces a file as a whole, durably, with the owner and the permissions of the old epoch: the server must be
    /// able to read it.
    fn write(&self, path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
        let template = self.epoch_file_metadata()?;
        let new = path.with_added_extension("new");
        let written = create(&new).and_then(|mut file| {
            file.write_all(bytes)?;
            // Only root may change the owner. Any other user is ZooKeeper's own, so a failure is harmless.
            let _ = chown(&new, Some(template.uid()), Some(template.gid()));
            file.set_permissions(template.permissions())?;
            file.sync_all()?;
            fs::rename(&new, path)
        });
        written.with_context(|| format!("writing {}", path.display()))?;
        sync_dir(path.parent().unwrap_or(&self.version_dir))
    }

    /// Returns the server's current epoch and its accepted epoch.
    pub fn epochs(&self) -> anyhow::Result<(i64, i64)> {
        let read = |name: &str| -> anyhow::Result<i64> {
            let path = self.version_dir.join(name);
            let text = fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
            text.trim().parse().with_context(|| format!("{} does not contain a valid epoch", path.display()))
        };
        // A fenced server has its epoch in the backup.
        let current = read(EPOCH_FILE)
            .or_else(|error| read(EPOCH_BACKUP_FILE).with_context(|| format!("{error:#}; no usable backup")))?;
        Ok((current, read("acceptedEpoch")?))
    }

    pub fn dirs(&self) -> anyhow::Result<ZooKeeperDirs> {
        ZooKeeperDirs::find(&self.config.data, self.config.log.as_deref())
    }

    /// Returns the time at which the server last wrote a transaction log; `None` if no log has a readable time.
    pub fn last_written(&self) -> anyhow::Result<Option<SystemTime>> {
        let logs = self.config.log.as_ref().map_or(self.version_dir.clone(), |log| log.join(VERSION_DIR));
        let entries = fs::read_dir(&logs).with_context(|| format!("listing {}", logs.display()))?.flatten();
        let logs = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("log."));
        Ok(logs.filter_map(|entry| entry.metadata().ok()?.modified().ok()).max())
    }
}

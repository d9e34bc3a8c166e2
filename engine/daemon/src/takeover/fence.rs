//! Fence of a ZooKeeper server: its directories become unusable for it, so that it cannot start, nor follow or lead if it runs after
//! all. Its data stays as it is.
//!
//! ```text
//! version-2/currentEpoch.before-takeover   copy of currentEpoch
//! version-2/currentEpoch                   words, with which no version starts, and which its log repeats
//! version-2/currentEpoch.tmp/fence.json    a directory where ZooKeeper writes the next epoch before it leads or follows
//! ```

use super::members::is_wildcard;
use super::zoo_cfg::ZooCfg;
use anyhow::Context as _;
use ringkeeper_config::Origin;
use ringkeeper_config::address::address;
use ringkeeper_core::takeover::{Disks, FenceId};
use ringkeeper_offline::directories::create;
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

pub(super) const EPOCH: &str = "currentEpoch";
pub(super) const VERSION: &str = "version-2";
const KEPT: &str = "currentEpoch.before-takeover";
const BLOCK: &str = "currentEpoch.tmp";
const RECORD: &str = "fence.json";
/// A process on this machine answers at once.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);
/// A process that was told to end may take a moment.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(10);

/// A server of the old ensemble, by its configuration.
pub struct OldServer {
    pub config: ZooCfg,
    pub(super) folder: PathBuf,
    /// Keeps other commands from these directories.
    _lock: File,
}

/// A fence, as its record has it.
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
        let (name, recipients, disks) = (format!("{id:016x}"), BTreeSet::new(), Some(Disks::new()));
        Fence { name, ensemble, recipients, disks, is_undoing: false, after: None }
    }

    pub fn id(&self) -> FenceId {
        FenceId::from_str_radix(&self.name, 16).unwrap_or(0)
    }
}

impl OldServer {
    /// Reads the configuration, and waits for other commands that work on this server.
    pub fn open(file: &Path) -> anyhow::Result<OldServer> {
        let config = ZooCfg::read(file)?;
        let id = config.id;
        let own = config.members.servers.get(&id);
        let own = own.with_context(|| format!("server {id} is not a member of its ensemble: just stop it"))?;
        anyhow::ensure!(own.votes, "server {id} is an observer: only voters are fenced; just stop it");
        let folder = config.data.join(VERSION);
        anyhow::ensure!(
            folder.join(EPOCH).exists(),
            "{} has no {EPOCH} file: it is not a ZooKeeper data directory",
            folder.display()
        );
        let lock = File::open(&config.data).with_context(|| config.data.display().to_string())?;
        if let Err(fs::TryLockError::WouldBlock) = lock.try_lock() {
            eprintln!("waiting for another takeover command on this server");
            lock.lock()?;
        }
        Ok(OldServer { config, folder, _lock: lock })
    }

    pub fn id(&self) -> i64 {
        self.config.id
    }

    /// Waits until the server has ended. Only a refused connection proves that: an idle server has no file open, a paused one still
    /// accepts, and silence may be that of a packet filter. Returns false if its address proves nothing on this machine, like
    /// `0.0.0.0` or the name of a stopped container.
    ///
    /// # Errors
    /// It does not end.
    pub fn wait_until_stopped(&self) -> anyhow::Result<bool> {
        let (begun, own) = (Instant::now(), &self.config.members.servers[&self.id()].addresses);
        let mut is_proven = !own.is_empty();
        for Origin { host, election, .. } in own {
            let resolved: Vec<_> = (host.as_str(), *election).to_socket_addrs().into_iter().flatten().collect();
            is_proven &= !resolved.is_empty() && !is_wildcard(host);
            for at in resolved {
                let refusal = loop {
                    if let Err(error) = TcpStream::connect_timeout(&at, ANSWERS_WITHIN) {
                        break error;
                    }
                    anyhow::ensure!(
                        begun.elapsed() < STOP_TIMEOUT,
                        "server {} still accepts connections at {}: stop it, then retry",
                        self.id(),
                        address(host, *election)
                    );
                    std::thread::sleep(PAUSE);
                };
                is_proven &= refusal.kind() == io::ErrorKind::ConnectionRefused;
            }
        }
        Ok(is_proven)
    }

    /// Returns the fence, if there is one.
    pub fn fence(&self) -> anyhow::Result<Option<Fence>> {
        let path = self.folder.join(BLOCK).join(RECORD);
        match fs::read(&path) {
            Ok(text) => Ok(Some(serde_json::from_slice(&text).with_context(|| path.display().to_string())?)),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
            Err(error) => Err(error).with_context(|| path.display().to_string()),
        }
    }

    /// Returns an error unless this user can make a fence.
    pub fn check_writable(&self) -> anyhow::Result<()> {
        let writable = access(&self.folder, Access::WRITE_OK);
        writable.with_context(|| format!("cannot write to {}: run this as ZooKeeper's user", self.folder.display()))
    }

    /// Makes the fence, or adds to it. Each step is durable before the next. Repeated, it changes nothing.
    pub fn write_fence(&self, fence: &Fence) -> anyhow::Result<()> {
        let (epoch, kept, block) = (self.folder.join(EPOCH), self.folder.join(KEPT), self.folder.join(BLOCK));
        let text = fs::read_to_string(&epoch).with_context(|| epoch.display().to_string())?;
        if text.trim().parse::<u32>().is_ok() {
            // With the epoch of an earlier fence the server would not start after an undo.
            self.write(&kept, text.as_bytes())?;
            self.write(&epoch, format!("taken over by Ringkeeper, fence {}\n", fence.name).as_bytes())?;
        }
        if block.is_file() {
            fs::remove_file(&block)?;
        }
        fs::create_dir_all(&block).with_context(|| block.display().to_string())?;
        self.write(&block.join(RECORD), format!("{}\n", serde_json::to_string_pretty(fence)?).as_bytes())?;
        sync(&self.folder)
    }

    /// Removes the fence: the server can start again.
    pub fn remove(&self) -> anyhow::Result<()> {
        let (epoch, kept, block) = (self.folder.join(EPOCH), self.folder.join(KEPT), self.folder.join(BLOCK));
        if kept.exists() {
            fs::rename(&kept, &epoch).with_context(|| epoch.display().to_string())?;
            sync(&self.folder)?;
        }
        // Last, since the record tells who has to agree.
        if block.is_dir() {
            fs::remove_dir_all(&block).with_context(|| block.display().to_string())?;
        }
        sync(&self.folder)
    }

    /// Replaces a file as a whole, durably, with the owner and the permissions of the old epoch: the server must be able to read it.
    fn write(&self, path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
        let like = fs::metadata(self.folder.join(EPOCH))?;
        let new = path.with_added_extension("new");
        let written = create(&new).and_then(|mut file| {
            file.write_all(bytes)?;
            // Only root can give a file away; without that the owner is right already.
            let _ = chown(&new, Some(like.uid()), Some(like.gid()));
            file.set_permissions(like.permissions())?;
            file.sync_all()?;
            fs::rename(&new, path)
        });
        written.with_context(|| format!("writing {}", path.display()))?;
        sync(path.parent().unwrap_or(&self.folder))
    }

    /// Returns the epoch whose history the server has, and the newest one that it has promised.
    pub fn epochs(&self) -> anyhow::Result<(i64, i64)> {
        let read = |name: &str| -> anyhow::Result<i64> {
            let path = self.folder.join(name);
            let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
            text.trim().parse().with_context(|| format!("{} does not contain a valid epoch", path.display()))
        };
        Ok((read(EPOCH).or_else(|error| read(KEPT).map_err(|_| error))?, read("acceptedEpoch")?))
    }

    pub fn dirs(&self) -> anyhow::Result<ZooKeeperDirs> {
        ZooKeeperDirs::find(&self.config.data, self.config.log.as_deref())
    }

    /// Returns the time at which the server last wrote a transaction log.
    pub fn last_written(&self) -> anyhow::Result<Option<SystemTime>> {
        let logs = self.config.log.as_ref().map_or(self.folder.clone(), |log| log.join(VERSION));
        let entries = fs::read_dir(&logs).with_context(|| logs.display().to_string())?.flatten();
        let logs = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("log."));
        Ok(logs.filter_map(|entry| entry.metadata().ok()?.modified().ok()).max())
    }
}

pub(super) fn sync(dir: &Path) -> anyhow::Result<()> {
    File::open(dir).and_then(|dir| dir.sync_all()).with_context(|| dir.display().to_string())
}

//! Fence of a ZooKeeper server: its directories become unusable for it, so that it cannot start, nor follow or lead if it runs after
//! all. Its data stays as it is.
//!
//! ```text
//! version-2/currentEpoch.before-takeover   copy of currentEpoch
//! version-2/currentEpoch                   words, with which no version starts, and which its log repeats
//! version-2/currentEpoch.tmp/fence.json    a directory where ZooKeeper writes the next epoch before it leads or follows
//! ```

use super::receipt::Receipt;
use crate::config::{Config, address, keys};
use crate::offline::source::create;
use crate::offline::zookeeper::{self, ZooKeeperDirs};
use anyhow::Context as _;
use ringkeeper_core::tree::Tree;
use ringkeeper_zookeeper_files::{Files as _, LogReader, log_zxid, snapshot_zxid};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs as _};
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const EPOCH: &str = "currentEpoch";
const KEPT: &str = "currentEpoch.before-takeover";
const BLOCK: &str = "currentEpoch.tmp";
const RECORD: &str = "fence.json";
/// A process on this machine answers at once.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);
/// A process that was told to end may take a moment.
const ENDS_WITHIN: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(10);

/// A server of the old ensemble, by its configuration.
pub(crate) struct OldServer {
    pub(crate) id: i64,
    /// Voters of its ensemble.
    pub(crate) voters: BTreeSet<i64>,
    /// Addresses at which the server listens as long as it lives.
    elections: Vec<(String, u16)>,
    folder: PathBuf,
    data: PathBuf,
    log: Option<PathBuf>,
}

/// A fence, as its record has it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Fence {
    /// Random name.
    pub(crate) name: String,
    /// Ringkeeper ensemble that the fence is for.
    pub(crate) ensemble: String,
    /// Admin servers that may have its receipt.
    pub(crate) told: BTreeSet<String>,
}

/// End of a fenced server's log.
pub(crate) struct LogEnd {
    pub(crate) epoch: i64,
    pub(crate) accepted: i64,
    pub(crate) last: i64,
    /// Transactions behind the wanted one, with their zxids, as bytes.
    behind: Vec<(i64, Vec<u8>)>,
}

impl LogEnd {
    /// Returns the transactions behind `after`, which is not before the wanted one.
    pub(crate) fn behind(&self, after: i64) -> impl Iterator<Item = &[u8]> {
        self.behind.iter().filter(move |(zxid, _)| *zxid > after).map(|(_, payload)| &**payload)
    }
}

/// Returns what speaks against the end of a server; `None` if it has ended.
fn still_there(at: SocketAddr) -> Option<String> {
    match TcpStream::connect_timeout(&at, ANSWERS_WITHIN) {
        Ok(_) => Some("still accepts connections".to_owned()),
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => None,
        Err(error) => Some(format!("may still be running ({error})")),
    }
}

impl OldServer {
    pub(crate) fn of(config: &Config) -> anyhow::Result<OldServer> {
        let ensemble = config.ensemble.as_ref().context(
            "this configuration is for a standalone server: stop it, and use `ringkeeper import`, which converts all \
             of its data",
        )?;
        let (me, data) = (ensemble.me(), &config.data);
        anyhow::ensure!(me.votes, "server {} is an observer: only voters are fenced; just stop it", me.id);
        let elections = me.peer.iter().zip(&me.elections).map(|((host, _), port)| (host.clone(), *port)).collect();
        let folder = data.dir.join("version-2");
        anyhow::ensure!(
            folder.join(EPOCH).exists(),
            "{} has no {EPOCH} file: it is not a ZooKeeper data directory",
            folder.display()
        );
        let log = config.settings.given(&keys::DATA_LOG_DIR).map(|_| data.log_dir.clone());
        let log = log.filter(|log| *log != data.dir);
        let voters = ensemble.ids(true).map(i64::from).collect();
        Ok(OldServer { id: me.id.into(), voters, elections, folder, data: data.dir.clone(), log })
    }

    /// Waits until the server has ended. Only a refused connection proves that: an idle server has no file open, a paused one still
    /// accepts, and silence may be that of a packet filter.
    ///
    /// # Errors
    /// It does not end, or it is not known whether it has.
    pub(crate) fn wait_until_ended(&self) -> anyhow::Result<()> {
        let begun = Instant::now();
        for (host, port) in &self.elections {
            let shown = address(host, *port);
            for at in (host.as_str(), *port).to_socket_addrs().with_context(|| shown.clone())? {
                while let Some(wrong) = still_there(at) {
                    if begun.elapsed() > ENDS_WITHIN {
                        anyhow::bail!("server {} {wrong} at {shown}: stop it, then retry", self.id);
                    }
                    std::thread::sleep(PAUSE);
                }
            }
        }
        Ok(())
    }

    /// Returns the fence, if there is one.
    pub(crate) fn fence(&self) -> anyhow::Result<Option<Fence>> {
        let path = self.folder.join(BLOCK).join(RECORD);
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                return Ok(None);
            }
            Err(error) => return Err(error).with_context(|| path.display().to_string()),
        };
        let facts: Value = serde_json::from_slice(&text).with_context(|| path.display().to_string())?;
        let text = |name: &str| facts[name].as_str().unwrap_or_default().to_owned();
        let told =
            facts["told"].as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect();
        Ok(Some(Fence { name: text("fence"), ensemble: text("ensemble"), told }))
    }

    /// Makes the fence, or adds to it. Each step is durable before the next. Repeated, it changes nothing.
    pub(crate) fn make(&self, fence: &Fence) -> anyhow::Result<()> {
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
        let facts = json!({"fence": fence.name, "ensemble": fence.ensemble, "told": fence.told});
        self.write(&block.join(RECORD), format!("{facts:#}\n").as_bytes())?;
        self.sync()
    }

    /// Removes the fence: the server can start again.
    pub(crate) fn remove(&self) -> anyhow::Result<()> {
        let (epoch, kept, block) = (self.folder.join(EPOCH), self.folder.join(KEPT), self.folder.join(BLOCK));
        if kept.exists() {
            fs::rename(&kept, &epoch).with_context(|| epoch.display().to_string())?;
            self.sync()?;
        }
        // Last, since the record tells who has to agree.
        if block.is_dir() {
            fs::remove_dir_all(&block).with_context(|| block.display().to_string())?;
        }
        self.sync()
    }

    /// Replaces the data by this tree, and removes the fence with it: the server can start again. The old data stays beside it.
    pub(crate) fn replace(&self, tree: &Tree) -> anyhow::Result<PathBuf> {
        let new = self.data.join("takeover-back");
        if new.exists() {
            fs::remove_dir_all(&new)?;
        }
        zookeeper::write(&new, tree, true)?;
        let (like, folder) = (fs::metadata(self.folder.join(EPOCH))?, new.join("version-2"));
        for path in fs::read_dir(&folder)?.map(|entry| Ok(entry?.path())).chain([Ok(folder.clone())]) {
            let path: PathBuf = path.map_err(|error: io::Error| error)?;
            // Only root can give a file away; without that the owner is right already.
            let _ = chown(&path, Some(like.uid()), Some(like.gid()));
        }
        if let Some(log) = &self.log {
            // These logs end before the new state, and would only be in the way.
            let logs = log.join("version-2");
            fs::rename(&logs, log.join("version-2.before-back"))
                .or_else(|error| if logs.exists() { Err(error) } else { Ok(()) })?;
        }
        // In one step: with neither folder in place, the server would start without data.
        renameat_with(CWD, &folder, CWD, &self.folder, RenameFlags::EXCHANGE)
            .with_context(|| format!("exchanging {} and {}", folder.display(), self.folder.display()))?;
        File::open(&self.data).and_then(|dir| dir.sync_all())?;
        Ok(new)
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
        self.sync()
    }

    fn sync(&self) -> anyhow::Result<()> {
        File::open(&self.folder).and_then(|dir| dir.sync_all()).with_context(|| self.folder.display().to_string())
    }

    /// Returns the end of the log, with all transactions behind `after`.
    pub(crate) fn log_end(&self, after: i64) -> anyhow::Result<LogEnd> {
        let read = |name: &str| -> anyhow::Result<i64> {
            let path = self.folder.join(name);
            let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
            text.trim().parse().with_context(|| format!("{} does not contain a valid epoch", path.display()))
        };
        let (epoch, accepted) = (read(KEPT)?, read("acceptedEpoch")?);
        let dirs = ZooKeeperDirs::find(&self.data, self.log.as_deref())?;
        let names = dirs.names()?;
        let newest_snapshot = names.iter().filter_map(|name| snapshot_zxid(name)).max().unwrap_or(0);
        let mut logs: Vec<(i64, &String)> = names.iter().filter_map(|name| Some((log_zxid(name)?, name))).collect();
        logs.sort_unstable();
        let first = logs.partition_point(|(zxid, _)| *zxid <= after + 1).saturating_sub(1);
        let (mut last, mut behind) = (0, Vec::new());
        for (zxid, name) in &logs[first..] {
            let file = BufReader::with_capacity(1 << 20, dirs.open(name)?);
            let mut reader = LogReader::open(name, file)?.behind_snapshot(*zxid, after);
            while let Some(entry) = reader.next_entry()? {
                let zxid = entry.header.zxid;
                if zxid > after && zxid > last {
                    behind.push((zxid, reader.payload().to_vec()));
                }
                last = last.max(zxid);
            }
        }
        Ok(LogEnd { epoch, accepted, last: last.max(newest_snapshot), behind })
    }

    /// Returns the receipt of a fence. `copied` is the last transaction that any copy has.
    pub(crate) fn receipt(&self, fence: &Fence, log: &LogEnd, copied: i64, without: &BTreeSet<i64>) -> Receipt {
        let LogEnd { epoch, accepted, last, .. } = *log;
        let (voters, without) = (self.voters.clone(), without.clone());
        Receipt { server: self.id, fence: fence.name.clone(), epoch, accepted, last, voters, without, copied }
    }
}

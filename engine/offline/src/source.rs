//! Reads and writes stored state: a server's directories or a single snapshot, of Ringkeeper or of ZooKeeper.

use crate::directories::{Directories, names, new_identity, sync};
use crate::unfinished::{self, Unfinished};
use crate::zookeeper::{self, ZooKeeperDirs};
use anyhow::Context as _;
use ringkeeper_core::ids::{Epoch, Standing, WallMs, Zxid};
use ringkeeper_core::tree::{Applied, Loader, Tree};
use ringkeeper_host::clock::Clock;
use ringkeeper_host::scratch::private_dir;
use ringkeeper_node::{Clock as _, recover};
use ringkeeper_txnlog::config::{DriverKind, LogConfig, SnapshotConfig};
use ringkeeper_txnlog::disk::{Disk, FsDisk, LOCK, ViewDisk};
use ringkeeper_txnlog::epochs::{self, EPOCHS, Epochs};
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::format::BLOCK;
use ringkeeper_txnlog::recovery::{Dirs, Ignore, Loss, Recovery};
use ringkeeper_txnlog::snapshot::{
    Chunk, Origin, SnapshotHead, SnapshotReader, snapshot_name, snapshot_zxid, zxid_of_file,
};
use ringkeeper_txnlog::{Log, LogEvent};
use ringkeeper_zookeeper_files as files;
use ringkeeper_zookeeper_files::Finding;
use std::fs::{File, TryLockError};
use std::io::Read as _;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Place of a stored state.
pub enum Source {
    /// Directories of a server: its newest snapshot and the log after it.
    Directories(Directories),
    /// A single snapshot.
    Snapshot(PathBuf),
    /// Directories of a ZooKeeper server.
    ZooKeeper(ZooKeeperDirs),
    /// A single snapshot of ZooKeeper's. It spans several transactions, so no single zxid describes it.
    ZooKeeperSnapshot(PathBuf),
}

impl Source {
    /// Recognises the kind of state at a path. `log` is the directory of the log, if that is a separate one.
    /// Errors: there is no stored state.
    pub fn find(path: &Path, log: Option<&Path>) -> anyhow::Result<Source> {
        if path.is_dir() {
            return Ok(match zookeeper::is_zookeeper_dir(path) {
                true => Source::ZooKeeper(ZooKeeperDirs::find(path, log)?),
                false => Source::Directories(Directories::new(path, log)),
            });
        }
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        if files::snapshot_zxid(&name).is_some() {
            return Ok(Source::ZooKeeperSnapshot(path.to_owned()));
        }
        if snapshot_zxid(&name).is_some() || zxid_within(path)?.is_some() {
            return Ok(Source::Snapshot(path.to_owned()));
        }
        anyhow::bail!(
            "{} is neither a directory nor named like a snapshot (snap.<16 hex digits>, or ZooKeeper's snapshot.<hex>)",
            path.display()
        )
    }

    /// Reads the committed state, with every check. Calls `progress` at irregular steps.
    pub fn read(&self, progress: &mut dyn FnMut()) -> anyhow::Result<(Tree, Vec<Finding>)> {
        match self {
            Source::Directories(directories) => {
                let stored = directories.read_committed()?;
                let mut findings = directories.describe_losses(stored.loss.as_ref(), stored.epochs);
                if let Some(end) = stored.uncommitted {
                    findings.push(Finding::warning(format!(
                        "{}: {}",
                        directories.data.display(),
                        end.describe_omitted()
                    )));
                }
                Ok((stored.tree, findings))
            }
            Source::Snapshot(path) => Ok((read_snapshot(path, progress)?, Vec::new())),
            Source::ZooKeeper(dirs) => {
                dirs.convert(None, progress).map(|converted| (converted.tree, converted.findings))
            }
            Source::ZooKeeperSnapshot(path) => {
                read_zookeeper_snapshot(path, progress).with_context(|| path.display().to_string())
            }
        }
    }
}

fn read_zookeeper_snapshot(path: &Path, progress: &mut dyn FnMut()) -> anyhow::Result<(Tree, Vec<Finding>)> {
    let files::Loaded { tree, mut report } = files::load(&zookeeper::OneFile(path), None, progress)?;
    let (tree, repairs) = files::into_tree(tree)?;
    // A snapshot that needs its log is normal, and its digest cannot be compared without that log.
    let is_fuzzy = report.beyond_the_log.take().is_some();
    let mut findings = if is_fuzzy { Vec::new() } else { report.findings() };
    findings.extend(repairs.findings());
    if is_fuzzy || repairs != files::Repairs::default() {
        findings.push(Finding::warning(
            "ZooKeeper writes a snapshot while it applies transactions, so the log may have what this file lacks: pass \
             its zoo.cfg to read both"
                .to_owned(),
        ));
    }
    Ok((tree, findings))
}

/// Returns true if the file is a snapshot of Ringkeeper's or ZooKeeper's, as far as its name or first bytes show.
pub fn is_snapshot_file(path: &Path) -> bool {
    path.is_file() && Source::find(path, None).is_ok()
}

/// Returns the zxid of a Ringkeeper snapshot, whatever the file's name; `None` if the file is none.
fn zxid_within(path: &Path) -> anyhow::Result<Option<Zxid>> {
    let mut begin = Vec::new();
    let read = File::open(path).and_then(|file| file.take(BLOCK as u64).read_to_end(&mut begin));
    read.with_context(|| path.display().to_string())?;
    Ok(zxid_of_file(&begin))
}

/// Reads a snapshot file of Ringkeeper's, under any name.
/// Errors: the file is damaged, or is no snapshot.
pub fn read_snapshot(path: &Path, progress: &mut dyn FnMut()) -> anyhow::Result<Tree> {
    let read = with_snapshot_name(path, |disk, name| Ok(load(disk, name, progress)?));
    read.with_context(|| path.display().to_string())
}

/// Compares every checksum of a snapshot file and its digest, under any name, without loading it.
/// Errors: the file is corrupt, or is no snapshot.
pub fn check_snapshot(path: &Path) -> anyhow::Result<()> {
    with_snapshot_name(path, verify_snapshot).with_context(|| path.display().to_string())
}

/// As [`check_snapshot`]. A server with corrupt memory can write a file whose checksums are right.
pub(crate) fn verify_snapshot(disk: &dyn Disk, name: &str) -> anyhow::Result<()> {
    match ringkeeper_node::verify_state(&SnapshotReader::open(disk, name)?) {
        Err(OpenError::Refused(why)) => anyhow::bail!("{name} cannot be loaded: {why}"),
        verified => Ok(verified?),
    }
}

/// The reader needs a proper name, so a file without one gets a second name.
fn with_snapshot_name<T>(path: &Path, read: impl FnOnce(&dyn Disk, &str) -> anyhow::Result<T>) -> anyhow::Result<T> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if snapshot_zxid(&name).is_some() {
        let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
        return read(&*ViewDisk::new(dir), &name);
    }
    let name = snapshot_name(zxid_within(path)?.context("not a Ringkeeper snapshot")?);
    let scratch = private_dir(&std::env::temp_dir(), "ringkeeper-snapshot")?;
    symlink(path.canonicalize()?, scratch.path().join(&name))?;
    read(&*ViewDisk::new(scratch.path()), &name)
}

fn load(disk: &dyn Disk, name: &str, progress: &mut dyn FnMut()) -> Result<Tree, OpenError> {
    let config = SnapshotConfig::default();
    let mut loader = Loader::with_workers(config.workers());
    let reader = SnapshotReader::open(disk, name)?;
    let crc = reader.read_in_parallel(&config, |piece, _| {
        progress();
        loader.scan(piece).and_then(|()| loader.fill(piece)).map_err(|error| error.to_string())
    })?;
    let tree = loader.finish_with_crc(crc).map_err(|error| OpenError::Refused(error.to_string()))?;
    if (tree.last_zxid(), tree.digest()) != (reader.head().zxid, reader.head().digest) {
        let why = "the zxid or digest in the snapshot header does not match its contents";
        return Err(OpenError::Refused(why.to_owned()));
    }
    Ok(tree)
}

// State that a server has stored.

pub struct Stored {
    pub tree: Tree,
    /// Epochs that the server has promised.
    pub epochs: Epochs,
    pub uncommitted: Option<Uncommitted>,
    /// Damage and missing parts that this state does not include.
    pub loss: Option<Loss>,
}

/// The end of a log, which its server does not know to be committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Uncommitted {
    pub after: Zxid,
    pub through: Zxid,
}

impl Uncommitted {
    pub fn describe_included(self) -> String {
        format!(
            "the transactions after {} through {} may be uncommitted. They are included, because clients may have \
             received their responses. Another server may have later ones: use the one with the highest zxid in \
             `ringkeeper log check`",
            self.after, self.through
        )
    }

    pub fn describe_omitted(self) -> String {
        format!(
            "the transactions after {} through {} are omitted, because the log does not show that they were committed; \
             `ringkeeper export` and `ringkeeper restore` of the stopped server include them",
            self.after, self.through
        )
    }
}

/// Reads the newest snapshot and the log after it. Changes nothing. All transactions of a stand-alone server are committed; the
/// last ones of a server in an ensemble may not be.
pub fn read(dirs: Dirs) -> Result<Stored, OpenError> {
    take_state(Recovery::open(dirs, LogConfig::default(), SnapshotConfig::default())?, false)
}

/// Saves as much as possible from damaged directories, with all transactions, whether or not they are known to be committed.
/// Files that the server has put aside count until a leader has brought it up to date.
pub fn read_damaged(from: &Directories) -> anyhow::Result<Stored> {
    let has_lapsed = epochs::load(&*ViewDisk::new(&from.data))
        .is_ok_and(|epochs| epochs.is_some_and(|epochs| epochs.has_lost_data()));
    let view = |dir: &Path| if has_lapsed { ViewDisk::before_repair(dir) } else { ViewDisk::new(dir) };
    let dirs = Dirs { log: view(&from.log), data: view(&from.data) };
    Ok(take_state(Recovery::open_to_save(dirs)?, true)?)
}

/// Reads the state of a stopped server with its whole log. A server acknowledges a write before its log records the commit, so
/// after a crash the last acknowledged writes are not known to be committed.
pub fn read_whole_log(from: &Directories) -> anyhow::Result<Stored> {
    let must_be_stopped = || match from.in_use() {
        true => Err(OpenError::InUse(from.data.display().to_string())).context("the server must be stopped"),
        false => Ok(()),
    };
    must_be_stopped()?;
    let recovery = Recovery::open(from.open_read_only()?, LogConfig::default(), SnapshotConfig::default());
    let stored = recovery.and_then(|recovery| take_state(recovery, true));
    // No lock is held, because the directories may be read-only or full.
    must_be_stopped()?;
    Ok(stored?)
}

/// Verifies that snapshots and log lead to a state without a gap, and returns its last transaction. Builds no tree.
pub fn verify_history(from: &Directories) -> anyhow::Result<(Zxid, Vec<Finding>)> {
    from.patiently(|dirs| {
        let mut recovery = Recovery::open(dirs, LogConfig::default(), SnapshotConfig::default())?;
        let summary = recovery.replay(&mut Ignore)?;
        Ok((summary.last, from.describe_losses(summary.loss.as_ref(), recovery.epochs())))
    })
}

fn take_state(mut recovery: Recovery, with_uncommitted: bool) -> Result<Stored, OpenError> {
    let epochs = recovery.epochs();
    let mut recovered = recover(&mut recovery)?;
    let last = recovered.tail.last().map(|batch| batch.last());
    let after = recovered.tree.last_zxid();
    let uncommitted = last.filter(|_| epochs.shared).map(|through| Uncommitted { after, through });
    if with_uncommitted || uncommitted.is_none() {
        let mut applied = Applied::default();
        for frame in recovered.tail.iter().flat_map(|batch| batch.frames()) {
            let refused = |e| OpenError::Refused(format!("transaction {}: {e}", frame.zxid()));
            recovered.tree.apply(&frame, &mut applied).map_err(refused)?;
        }
    }
    Ok(Stored { tree: recovered.tree, epochs, uncommitted, loss: recovered.summary.loss })
}

// Directories of a server.

/// Number of attempts if a running server interferes, and the pause between them.
const ATTEMPTS: u32 = 10;
const PAUSE: Duration = Duration::from_millis(200);

impl Directories {
    /// `log` defaults to `data`.
    pub fn new(data: &Path, log: Option<&Path>) -> Directories {
        Directories { data: data.to_owned(), log: log.unwrap_or(data).to_owned() }
    }

    /// Returns both paths, or one if they are the same.
    pub fn each(&self) -> impl Iterator<Item = &Path> {
        [self.data.as_path()].into_iter().chain(self.separate_log())
    }

    /// Returns true if one of the directories is at or below a path. One may be inside the other.
    pub fn is_below(&self, path: &Path) -> bool {
        self.each().any(|dir| dir.starts_with(path))
    }

    /// Returns the directory of the log, unless it is the data directory.
    pub fn separate_log(&self) -> Option<&Path> {
        Some(self.log.as_path()).filter(|log| *log != self.data)
    }

    /// Opens the directories for reading, without a lock: a server can use them meanwhile.
    /// Errors: they hold no state of a server.
    pub fn open_read_only(&self) -> anyhow::Result<Dirs> {
        self.must_exist()?;
        Ok(Dirs { log: ViewDisk::new(&self.log), data: ViewDisk::new(&self.data) })
    }

    /// Runs a function that only reads the directories. Files that a running server renames or removes meanwhile can look like
    /// damage: then the function runs again.
    pub(crate) fn patiently<T>(&self, mut look: impl FnMut(Dirs) -> anyhow::Result<T>) -> anyhow::Result<T> {
        for _ in 1..ATTEMPTS {
            match look(self.open_read_only()?) {
                Err(_) if self.in_use() => std::thread::sleep(PAUSE),
                result => return result,
            }
        }
        look(self.open_read_only()?)
    }

    /// Opens and locks the directories for this process, and creates missing ones. Returns the log's directory a second time,
    /// as its concrete type.
    pub(crate) fn take(&self) -> Result<(Dirs, Arc<FsDisk>), OpenError> {
        let data = FsDisk::open(&self.data)?;
        let log = if self.log == self.data { Arc::clone(&data) } else { FsDisk::open(&self.log)? };
        Ok((Dirs { log: Arc::clone(&log) as Arc<dyn Disk>, data }, log))
    }

    /// Returns true if a server runs on the directories.
    pub fn in_use(&self) -> bool {
        let is_locked = |path: &Path| {
            File::open(path).is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
        };
        // A server also locks the directory, in case the file is removed.
        is_locked(&self.data.join(LOCK)) || is_locked(&self.data)
    }

    /// Returns true if every transaction in the log is committed: a stand-alone server is its own majority. While it runs, it
    /// may not have synced the last ones.
    pub fn is_committed(&self, epochs: Epochs) -> bool {
        !epochs.shared && !self.in_use()
    }

    /// As [`read`]; the server may be running.
    pub fn read_committed(&self) -> anyhow::Result<Stored> {
        self.patiently(|dirs| Ok(read(dirs)?)).with_context(|| self.data.display().to_string())
    }

    /// Describes what the directories lack, although a state could be read from them.
    pub fn describe_losses(&self, loss: Option<&Loss>, epochs: Epochs) -> Vec<Finding> {
        // The files of a running server are read at different times, so its log can appear to be behind.
        let loss = loss.map(|loss| Finding { text: loss.to_string(), is_defect: !self.in_use() });
        let recovering = epochs.has_lost_data().then(|| {
            Finding::warning(
                "this server has lost data, and has not caught up with a leader since: use another server, or save what \
                 is left, also in *.damaged files, with `ringkeeper restore DATA_DIR NEW_DIR`"
                    .to_owned(),
            )
        });
        loss.into_iter().chain(recovering).collect()
    }

    /// Returns true if the log's directory has a file of the log.
    pub fn has_log(&self) -> bool {
        names(&self.log).is_ok_and(|names| names.iter().any(|name| name.starts_with("segment.")))
    }

    /// Syncs all files of the log.
    pub(crate) fn sync_log(&self) -> anyhow::Result<()> {
        let names = names(&self.log).with_context(|| format!("reading {}", self.log.display()))?;
        for path in names.iter().filter(|name| name.starts_with("segment.")).map(|name| self.log.join(name)) {
            sync(&path).with_context(|| format!("syncing {}", path.display()))?;
        }
        Ok(())
    }

    /// Errors: the directories hold no state of a server, or an incomplete one.
    pub fn must_exist(&self) -> anyhow::Result<()> {
        anyhow::ensure!(
            !unfinished::is_unfinished(&self.data),
            "{} {}; {}",
            self.data.display(),
            unfinished::REASON,
            unfinished::REMEDY
        );
        let of_data = |name: &String| name == EPOCHS || name.starts_with("snap.");
        let of_a_log = |name: &String| name.starts_with("segment.");
        let mut parts = Vec::new();
        for dir in [&self.data, &self.log] {
            let names = names(dir).map_err(|e| anyhow::anyhow!("reading {}: {e}", dir.display()))?;
            parts.push((names.iter().any(of_data), names.iter().any(of_a_log)));
            if parts.last() == Some(&(false, false)) {
                let is_zookeepers = names.iter().any(|name| name == "version-2");
                let hint =
                    if is_zookeepers { "; it is a ZooKeeper directory: `ringkeeper import` reads it" } else { "" };
                anyhow::bail!("{} contains no Ringkeeper data{hint}", dir.display());
            }
        }
        if parts == [(false, true), (true, false)] {
            let (data, log) = (self.data.display(), self.log.display());
            anyhow::bail!("the transaction log is in {data} and the data in {log}: swap the two directories");
        }
        Ok(())
    }
}

// Creates directories from which a server starts with a given state and no past. They equal those of a server that
// received a snapshot, ran standalone, and was stopped.
//
// The state belongs to a new ensemble. So the server can start alone. It can also start beside empty servers, which get the
// state from it, if the operator allows that (`ensemble.bootstrap`). Servers of any other ensemble refuse it, even if the state
// came from there.

/// Nodes that are written between two polls of the log.
const SLICE: usize = 4096;
/// Small, since the log gets no transactions: the server creates segments of its own size.
const SEGMENT_BYTES: u64 = 64 << 10;

/// Writes the state, without the members of its former ensemble, into directories, which must be empty. `epoch` is the newest one in
/// the state's past.
pub fn bootstrap(directories: &Directories, tree: &mut Tree, epoch: Epoch) -> anyhow::Result<()> {
    tree.forget_ensemble();
    let unfinished = Unfinished::begin(directories)?;
    let written = write(&unfinished.inside, tree, epoch, Clock::start().wall()).map_err(anyhow::Error::from);
    let complete = written.and_then(|()| Ok(unfinished.complete()?));
    complete.with_context(|| {
        format!("{} is incomplete, and no server will start on it: run this command again", directories.data.display())
    })
}

/// Writes a snapshot of the tree into empty temporary directories, and returns its path.
pub fn write_snapshot(scratch: &Directories, tree: &mut Tree, wall: WallMs) -> anyhow::Result<PathBuf> {
    write(scratch, tree, tree.last_zxid().epoch(), wall).with_context(|| scratch.data.display().to_string())?;
    Ok(scratch.data.join(snapshot_name(tree.last_zxid())))
}

/// Returns the epoch for a restored state, given the newest epoch that its source knows of. Clients may have seen later
/// ones, from elections after the last backup: their zxids, which also serve as fencing tokens, must stay in the past.
pub fn epoch_after_restore(known: Epoch) -> Epoch {
    const UNKNOWN_ELECTIONS: u32 = 1000;
    // Clients take a zxid for a signed number.
    Epoch(known.0.saturating_add(UNKNOWN_ELECTIONS).min(i32::MAX.cast_unsigned() / 2)).max(known)
}

fn write(directories: &Directories, tree: &mut Tree, epoch: Epoch, wall: WallMs) -> Result<(), OpenError> {
    let clock = Clock::start();
    let (dirs, log_disk) = directories.take()?;
    let log_config = LogConfig { segment_bytes: SEGMENT_BYTES, ..LogConfig::default() };
    let snapshot_config = SnapshotConfig { rate: 0, ..SnapshotConfig::default() };
    let mut recovery = Recovery::open(dirs, log_config, snapshot_config)?;
    recovery.replay(&mut Ignore)?;
    let mut log = pollster::block_on(Log::go_live(recovery, &log_disk, DriverKind::Thread, clock.now()))?;
    // Epoch 0 would tell a server that it has no history.
    let epoch = epoch.max(Epoch(1));
    let ensemble = new_identity();
    log.save_epochs(Epochs {
        accepted: epoch,
        current: epoch,
        ensemble,
        standing: Standing::Member,
        ..Epochs::default()
    });
    run(&mut log, clock, |_| false, |event| matches!(event, LogEvent::EpochsSaved(_)))?;
    install(&mut log, tree, wall, clock)?;
    let failed = |failure: ringkeeper_txnlog::error::LogFailed| OpenError::Refused(failure.to_string());
    pollster::block_on(log.close(|| clock.now())).map_err(failed)
}

fn install(log: &mut Log, tree: &mut Tree, wall: WallMs, clock: Clock) -> Result<(), OpenError> {
    let head = tree.snapshot_begin();
    let (zxid, digest) = (head.zxid, head.digest);
    let head = SnapshotHead { zxid, digest, nodes: head.nodes, sessions: head.sessions, wall };
    log.begin_snapshot(head, Origin::Installed)?;
    let mut complete = false;
    let feed = |log: &mut Log| {
        let more = !complete && log.snapshot_wants_more();
        if more {
            let mut bytes = log.snapshot_buffer();
            complete = tree.snapshot_slice(SLICE, &mut bytes);
            log.snapshot_chunk(Chunk::State(bytes), complete);
        }
        more
    };
    run(log, clock, feed, |event| matches!(event, LogEvent::SnapshotDone { .. }))
}

/// Runs the log until `awaited` accepts an event. `feed` gives the log work, and returns false if it takes no more for now.
fn run(
    log: &mut Log,
    clock: Clock,
    mut feed: impl FnMut(&mut Log) -> bool,
    awaited: impl Fn(&LogEvent) -> bool,
) -> Result<(), OpenError> {
    let mut events = Vec::new();
    loop {
        log.poll(clock.now(), &mut events);
        for event in events.drain(..) {
            match event {
                LogEvent::SnapshotFailed { reason, .. } => return Err(OpenError::Refused(reason)),
                LogEvent::Failed(failure) => return Err(OpenError::Refused(failure.to_string())),
                LogEvent::Room(false) => return Err(OpenError::Refused("the disk is full".into())),
                event if awaited(&event) => return Ok(()),
                _ => {}
            }
        }
        if !feed(log) {
            pollster::block_on(log.ready());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directories::create;
    use ringkeeper_core::tree::{Builder, NodeState};
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn data_and_log_directory_must_both_be_empty() {
        let tmp = tempfile::tempdir().unwrap();
        let (data, log) = (tmp.path().join("data"), tmp.path().join("log"));
        let directories = Directories::new(&data, Some(&log));
        directories.must_be_empty().unwrap();
        fs::create_dir(&data).unwrap();
        fs::create_dir(&log).unwrap();
        fs::write(data.join("myid"), "1").unwrap();
        directories.must_be_empty().expect("who the server is says nothing of its state");
        fs::write(log.join("segment.1"), "").unwrap();
        let said = directories.must_be_empty().unwrap_err().to_string();
        assert!(said.contains("log is not empty (it contains segment.1)"), "{said}");
        fs::remove_file(log.join("segment.1")).unwrap();
        fs::write(data.join("notes.txt"), "").unwrap();
        assert!(directories.must_be_empty().unwrap_err().to_string().contains("notes.txt"));
    }

    #[test]
    fn swapped_data_and_log_directories_are_detected() {
        let tmp = tempfile::tempdir().unwrap();
        let (data, log) = (tmp.path().join("data"), tmp.path().join("log"));
        for (dir, file) in [(&data, EPOCHS), (&log, "segment.1")] {
            fs::create_dir(dir).unwrap();
            fs::write(dir.join(file), "something").unwrap();
        }
        Directories::new(&data, Some(&log)).must_exist().unwrap();
        let said = Directories::new(&log, Some(&data)).must_exist().unwrap_err().to_string();
        assert!(said.ends_with("swap the two directories"), "{said}");
        Directories::new(&log, None).must_exist().expect("a log alone can be looked at");
    }

    #[test]
    fn files_are_created_with_mode_600() {
        let tmp = tempfile::tempdir().unwrap();
        let path = tmp.path().join("snapshot");
        let mode = create(&path).unwrap().metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }

    fn tree(nodes: u32) -> Tree {
        let state =
            |name| NodeState { name, data: Some(b"data"), czxid: 1, mzxid: 1, pzxid: 1, ..NodeState::default() };
        let mut builder = Builder::default();
        let root = builder.node(0, &state("")).unwrap();
        for n in 0..nodes {
            builder.node(root, &NodeState { name: &format!("node-{n}"), ..state("") }).unwrap();
        }
        builder.finish(Zxid(0x5_0000_0007)).unwrap()
    }

    #[test]
    fn bootstrapped_directory_loads_as_a_new_ensemble() {
        let tmp = tempfile::tempdir().unwrap();
        let directories = Directories::new(&tmp.path().join("data"), Some(&tmp.path().join("log")));
        directories.must_be_empty().unwrap();
        let mut tree = tree(20_000);
        bootstrap(&directories, &mut tree, Epoch(6)).unwrap();
        let found = read(directories.open_read_only().unwrap()).unwrap();
        assert_eq!((found.tree.last_zxid(), found.tree.digest()), (Zxid(0x5_0000_0007), tree.digest()));
        assert_eq!((found.epochs.accepted, found.epochs.current, found.uncommitted), (Epoch(6), Epoch(6), None));
        assert!(found.epochs.is_member() && !found.epochs.shared && found.epochs.ensemble != 0);
        assert!(directories.must_be_empty().is_err());
        let again = Directories::new(&tmp.path().join("again"), None);
        super::bootstrap(&again, &mut tree, Epoch(6)).unwrap();
        let other = read(again.open_read_only().unwrap()).unwrap().epochs.ensemble;
        assert_ne!(found.epochs.ensemble, other, "two ensembles from one state have different IDs");
    }
}

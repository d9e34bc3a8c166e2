//! Backups: a directory of snapshots and of the transactions after them. Each run adds only new transactions.
//!
//! ```text
//!   backup.json                  format, and the ensemble that it is of
//!   snap.<zxid>                  a copy of a server's snapshot: where a chain begins
//!   frames.<prev>-<last>         the transactions after prev through last, see `restore`
//!   reached.<zxid>               the newest state that it has had; empty
//! ```
//!
//! All files are copied from a server's directories, where snapshots never change and the log only grows; the server may be
//! running. A backup takes only committed transactions: those that the log marks as committed, and all of a stopped server that
//! ran standalone. So every state between the oldest and the newest can be restored exactly. The mark `reached` reveals
//! the loss of the newest state.

mod restore;

pub use restore::Head as Piece;
pub use restore::{BackupTooShort, Restored, Target, rebuild};

use crate::Directories;
use crate::directories::create;
use crate::source::must_be_empty;
use crate::zookeeper::{self, whole_file};
use anyhow::Context as _;
use restore::{AtomicFileWriter, Head};
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_txnlog::config::{LogConfig, SnapshotConfig};
use ringkeeper_txnlog::disk::{Disk, Entry, ViewDisk};
use ringkeeper_txnlog::format::BLOCK;
use ringkeeper_txnlog::recovery::{Dirs, Recovery};
use ringkeeper_txnlog::snapshot::{SnapshotReader, snapshot_zxid, verify};
use serde_json::{Value, json};
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

// Adds the transactions to a backup that it lacks.

/// Result of a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BackupResult {
    /// Files of the backup that cannot be read, with the errors.
    pub damaged: Vec<String>,
    /// New snapshot, if the backup had none, or the log no longer reached back to the backup's end.
    pub snapshot: Option<Zxid>,
    /// Newest state that the backup had before.
    pub before: Option<Zxid>,
    /// New transactions.
    pub piece: Head,
}

impl BackupResult {
    /// Returns the last transaction before a permanent gap in the backup, if this run has left one.
    pub fn gap_after(&self) -> Option<Zxid> {
        self.before.filter(|_| self.snapshot.is_some())
    }
}

/// Adds all new transactions to the backup. Calls `progress` for each.
/// Errors: the server's directories are damaged, they belong to another ensemble than the backup, or the file system fails.
pub fn take(from: &Directories, to: &Path, progress: &mut dyn FnMut()) -> anyhow::Result<BackupResult> {
    from.patiently(|dirs| try_take(from, dirs, to, progress)).with_context(|| from.data.display().to_string())
}

/// Writes a file with the transactions after `after` into a directory. Returns the ensemble that they belong to, and `None` for
/// the file if the log does not reach back so far.
/// Errors: the server's directories are damaged, `after` is none of its transactions, or the file system fails.
pub fn take_after(from: &Directories, to: &Path, after: Zxid) -> anyhow::Result<(u64, Option<Head>)> {
    let taken = from.patiently(|dirs| {
        let recovery = Recovery::open(dirs, LogConfig::default(), SnapshotConfig::default())?;
        Ok((recovery.epochs().ensemble, take_frames(from, &recovery, to, after, &mut || ())?))
    });
    taken.with_context(|| from.data.display().to_string())
}

fn try_take(from: &Directories, dirs: Dirs, to: &Path, progress: &mut dyn FnMut()) -> anyhow::Result<BackupResult> {
    let data = dirs.data.clone();
    let recovery = Recovery::open(dirs, LogConfig::default(), SnapshotConfig::default())?;
    let dir = BackupDir::open_or_begin(to, recovery.epochs().ensemble)?;
    let Contents { chains, damaged } = dir.contents()?;
    let before = chains.last().map(Chain::last);
    let from_beginning = recovery.snapshots().next().is_none().then_some(Zxid::ZERO);
    if let Some(after) = before.or(from_beginning)
        && let Some(piece) = take_frames(from, &recovery, &dir.path, after, progress)?
    {
        dir.reaches(piece.last)?;
        return Ok(BackupResult { damaged, snapshot: None, before, piece });
    }
    let zxid = copy_newest(&recovery, &*data, &dir, before)?;
    let piece = take_frames(from, &recovery, &dir.path, zxid, progress)?;
    let piece = piece.with_context(|| format!("the transaction log does not go back to the snapshot at {zxid}"))?;
    dir.reaches(piece.last)?;
    Ok(BackupResult { damaged, snapshot: Some(zxid), before, piece })
}

/// Copies the newest intact snapshot. The log continues from there.
fn copy_newest(recovery: &Recovery, data: &dyn Disk, dir: &BackupDir, before: Option<Zxid>) -> anyhow::Result<Zxid> {
    let mut snapshots: Vec<(&str, Zxid)> = recovery.snapshots().collect();
    snapshots.reverse();
    let mut why = anyhow::anyhow!(
        "the transaction log does not go back far enough, and there is no snapshot newer than the backup"
    );
    for (name, zxid) in snapshots.into_iter().take_while(|(_, zxid)| before.is_none_or(|before| *zxid > before)) {
        match dir.copy_snapshot(data, name) {
            Ok(()) => return Ok(zxid),
            Err(error) => why = error,
        }
    }
    Err(why)
}

/// Returns `None` if the log does not reach back to `after`.
fn take_frames(
    from: &Directories,
    recovery: &Recovery,
    to: &Path,
    after: Zxid,
    progress: &mut dyn FnMut(),
) -> anyhow::Result<Option<Head>> {
    let whole_log = from.is_committed(recovery.epochs());
    if whole_log {
        // A killed server may have left transactions unsynced. They must not get lost once the backup has them.
        from.sync_log()?;
    }
    let mut piece = AtomicFileWriter::create(to, after, recovery.epochs().ensemble)?;
    let read = recovery.frames(Some(after), |frame, committed| {
        progress();
        // Transactions that a leader may still truncate are left for the next backup.
        if committed || whole_log { piece.add(frame).map_err(|error| format!("{error:#}")) } else { Ok(()) }
    })?;
    anyhow::ensure!(!whole_log || !from.in_use(), "a server was started on the directory during the backup");
    read.map(|_| piece.finish()).transpose()
}

// Directory of a backup.

/// Prefix of the mark's name; the zxid follows.
const REACHED: &str = "reached.";
const IDENTITY: &str = "backup.json";
const FORMAT: u64 = 1;
/// Bytes that are copied at once.
const COPY: usize = 256 * BLOCK;

/// Directory of a backup, locked against other writers.
pub struct BackupDir {
    pub path: PathBuf,
    pub ensemble: u64,
    identity: File,
}

impl BackupDir {
    pub fn is_one(path: &Path) -> bool {
        path.join(IDENTITY).exists()
    }

    pub fn open(path: &Path) -> anyhow::Result<BackupDir> {
        let file = path.join(IDENTITY);
        let opened = match File::open(&file) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                let zookeepers = "; it is a ZooKeeper directory: convert it with `ringkeeper import`";
                let hint = if zookeeper::is_one(path) { zookeepers } else { "" };
                anyhow::bail!("{} does not contain a backup{hint}", path.display())
            }
            opened => opened.with_context(|| format!("opening {}", file.display()))?,
        };
        let identity: Value = serde_json::from_reader(&opened).with_context(|| file.display().to_string())?;
        let format = identity["format"].as_u64();
        anyhow::ensure!(
            format == Some(FORMAT),
            "{}: format {}, but this release reads format {FORMAT}",
            file.display(),
            identity["format"]
        );
        let ensemble = identity["ensemble"].as_str().and_then(|hex| u64::from_str_radix(hex, 16).ok());
        let ensemble =
            ensemble.with_context(|| format!("{}: the ensemble ID is missing or invalid", file.display()))?;
        Ok(BackupDir { path: path.to_owned(), ensemble, identity: opened })
    }

    /// Opens the backup of this ensemble, or begins one, and locks it against other writers.
    pub fn open_or_begin(path: &Path, ensemble: u64) -> anyhow::Result<BackupDir> {
        if !path.join(IDENTITY).exists() {
            must_be_empty(path)?;
            std::fs::create_dir_all(path).with_context(|| format!("creating {}", path.display()))?;
            let text = format!("{}\n", json!({"format": FORMAT, "ensemble": format!("{ensemble:016x}")}));
            whole_file(&path.join(IDENTITY), |file| file.write_all(text.as_bytes()))?;
            File::open(path)?.sync_all()?;
        }
        let dir = BackupDir::open(path)?;
        anyhow::ensure!(
            dir.ensemble == ensemble,
            "{} is a backup of another ensemble ({:016x}, not {ensemble:016x}): choose another directory. A restored \
             or imported data directory belongs to a new ensemble",
            path.display(),
            dir.ensemble
        );
        let locked = dir.identity.try_lock();
        locked.map_err(|_| anyhow::anyhow!("{}: another backup is in progress", path.display()))?;
        Ok(dir)
    }

    /// Errors: a file belongs to another ensemble, its content does not match its name, or the file system fails.
    pub fn contents(&self) -> anyhow::Result<Contents> {
        let (mut bases, mut pieces, mut damaged) = (Vec::new(), Vec::new(), Vec::new());
        let view = ViewDisk::new(&self.path);
        for Entry { name, .. } in view.list().with_context(|| format!("reading {}", self.path.display()))? {
            if let Some(zxid) = snapshot_zxid(&name) {
                match SnapshotReader::open(&*view, &name) {
                    Ok(reader) => bases.push(Base { zxid, wall: reader.head().wall }),
                    Err(error) => damaged.push(error.to_string()),
                }
            } else if name.starts_with("frames.") && name != "frames.tmp" {
                match restore::head(&self.path.join(&name)) {
                    Ok(head) => pieces.push(self.checked(&name, head)?),
                    Err(error) => damaged.push(format!("{error:#}")),
                }
            }
        }
        Ok(Contents { chains: chains(bases, pieces), damaged })
    }

    /// Returns the newest state that the backup has ever had, by the names of its files.
    pub fn reached(&self) -> anyhow::Result<Zxid> {
        let entries = ViewDisk::new(&self.path).list().with_context(|| format!("reading {}", self.path.display()))?;
        let marked = |name: &str| {
            let last = name.strip_prefix(REACHED).or_else(|| name.strip_prefix("frames.")?.rsplit('-').next())?;
            u64::from_str_radix(last, 16).ok().map(Zxid)
        };
        let reached = entries.iter().filter_map(|entry| snapshot_zxid(&entry.name).or_else(|| marked(&entry.name)));
        Ok(reached.max().unwrap_or(Zxid::ZERO))
    }

    /// Marks the newest state of the backup. Its files must be on the disk.
    pub fn reaches(&self, zxid: Zxid) -> anyhow::Result<()> {
        let name = format!("{REACHED}{:016x}", zxid.0);
        let path = self.path.join(&name);
        let marked =
            File::create(&path).and_then(|file| file.sync_all()).and_then(|()| File::open(&self.path)?.sync_all());
        marked.with_context(|| format!("writing {}", path.display()))?;
        for entry in ViewDisk::new(&self.path).list()? {
            if entry.name.starts_with(REACHED) && entry.name < name {
                std::fs::remove_file(self.path.join(&entry.name))?;
            }
        }
        Ok(())
    }

    fn checked(&self, name: &str, head: Head) -> anyhow::Result<Head> {
        let path = self.path.join(name);
        let path = path.display();
        anyhow::ensure!(
            head.ensemble == self.ensemble,
            "{path} belongs to another ensemble ({:016x}, not {:016x}): move it out of the backup",
            head.ensemble,
            self.ensemble
        );
        anyhow::ensure!(
            head.name() == name,
            "{path} has transactions after {} through {}, and should be named {}",
            head.prev,
            head.last,
            head.name()
        );
        Ok(head)
    }

    /// Copies a snapshot of a server, and verifies the copy.
    pub(crate) fn copy_snapshot(&self, from: &dyn Disk, name: &str) -> anyhow::Result<()> {
        let source = from.open(name).with_context(|| format!("opening {}", from.describe(name)))?;
        self.add_snapshot(name, |copy| {
            let mut buffer = vec![0; COPY];
            let mut at = 0;
            loop {
                let got =
                    source.read_at(at, &mut buffer).with_context(|| format!("reading {}", from.describe(name)))?;
                copy.write_all(&buffer[..got]).with_context(|| format!("writing a copy of {}", from.describe(name)))?;
                at += got as u64;
                if got < buffer.len() {
                    return Ok(());
                }
            }
        })
    }

    /// Adds a snapshot that `fill` writes, once it has passed all checks.
    pub fn add_snapshot(&self, name: &str, fill: impl FnOnce(&mut File) -> anyhow::Result<()>) -> anyhow::Result<()> {
        let tmp = format!("{name}.tmp");
        self.add(&tmp, fill, || {
            verify(&*ViewDisk::new(&self.path), &tmp)?;
            Ok((name.to_owned(), ()))
        })
    }

    /// Adds transactions that `fill` writes, once all have passed the checks: they must follow `after`, and belong to the same
    /// ensemble.
    pub fn add_piece(&self, after: Zxid, fill: impl FnOnce(&mut File) -> anyhow::Result<()>) -> anyhow::Result<Head> {
        self.add("frames.tmp", fill, || {
            let tmp = self.path.join("frames.tmp");
            restore::read(&tmp, |_| Ok(true))?;
            let head = restore::head(&tmp)?;
            anyhow::ensure!(
                (head.prev, head.ensemble) == (after, self.ensemble),
                "received transactions after {} of ensemble {:016x}, but expected those after {after} of {:016x}",
                head.prev,
                head.ensemble,
                self.ensemble
            );
            Ok((head.name(), head))
        })
    }

    /// Adds a file that `fill` writes, under the name that `check` returns.
    fn add<T>(
        &self,
        tmp: &str,
        fill: impl FnOnce(&mut File) -> anyhow::Result<()>,
        check: impl FnOnce() -> anyhow::Result<(String, T)>,
    ) -> anyhow::Result<T> {
        let path = self.path.join(tmp);
        let mut file = create(&path).with_context(|| format!("creating {}", path.display()))?;
        fill(&mut file)?;
        file.sync_all()?;
        let (name, checked) = check()?;
        std::fs::rename(&path, self.path.join(name))?;
        File::open(&self.path)?.sync_all()?;
        Ok(checked)
    }
}

// States that can be restored: each snapshot with the transactions that follow it without a gap. PURE.

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Base {
    pub zxid: Zxid,
    pub wall: WallMs,
}

/// Contents of a backup's directory.
pub struct Contents {
    /// Oldest first.
    pub chains: Vec<Chain>,
    /// Files that cannot be read, with the errors. Nothing is restored from them.
    pub damaged: Vec<String>,
}

/// A snapshot, or the empty state, and all transactions that follow it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Chain {
    /// Snapshot; `None` for the empty state.
    pub base: Option<Base>,
    /// Files of transactions, in order. Each may begin before the end of the previous one.
    pub pieces: Vec<Head>,
}

impl Chain {
    /// Returns the oldest state of the chain.
    pub fn first(&self) -> Zxid {
        self.base.map_or(Zxid::ZERO, |base| base.zxid)
    }

    /// Returns the newest state of the chain.
    pub fn last(&self) -> Zxid {
        self.pieces.last().map_or(self.first(), |piece| piece.last)
    }

    /// Returns the time of the newest state.
    pub fn last_wall(&self) -> WallMs {
        self.pieces.last().map_or(self.base.map_or(WallMs(0), |base| base.wall), |piece| piece.wall)
    }
}

/// Returns all chains, the oldest first.
pub fn chains(mut bases: Vec<Base>, mut pieces: Vec<Head>) -> Vec<Chain> {
    bases.sort_unstable();
    pieces.sort_unstable_by_key(|piece| (piece.prev, piece.last));
    let from_nothing = pieces.first().is_some_and(|piece| piece.prev == Zxid::ZERO).then_some(None);
    from_nothing.into_iter().chain(bases.into_iter().map(Some)).map(|base| chain(base, &pieces)).collect()
}

/// Joins the pieces that follow a snapshot. They may overlap: merged backups of two servers have the same history. The piece
/// that reaches furthest comes next.
fn chain(base: Option<Base>, pieces: &[Head]) -> Chain {
    let mut chain = Chain { base, pieces: Vec::new() };
    let follows = |last: Zxid, piece: &&Head| piece.prev <= last && piece.last > last;
    while let Some(next) = pieces.iter().filter(|piece| follows(chain.last(), piece)).max_by_key(|piece| piece.last) {
        chain.pieces.push(*next);
    }
    chain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_that_is_damaged_is_not_taken_into_a_backup() {
        let tmp = tempfile::tempdir().unwrap();
        let (from, to) = (tmp.path().join("from"), tmp.path().join("to"));
        std::fs::create_dir(&from).unwrap();
        let name = "snap.0000000000000005";
        std::fs::write(from.join(name), vec![7; 3 * BLOCK]).unwrap();
        let backup = BackupDir::open_or_begin(&to, 9).unwrap();
        assert!(backup.copy_snapshot(&*ViewDisk::new(&from), name).is_err());
        assert!(!to.join(name).exists() && backup.contents().unwrap().chains.is_empty());
    }

    #[test]
    fn what_is_not_as_it_should_be_is_not_added() {
        let tmp = tempfile::tempdir().unwrap();
        let backup = BackupDir::open_or_begin(tmp.path(), 9).unwrap();
        let head = Head::nothing(Zxid(5), 9);
        let add = |after: u64, bytes: Vec<u8>| {
            let added = backup.add_piece(Zxid(after), |file| Ok(file.write_all(&bytes)?));
            added.map_err(|error| format!("{error:#}"))
        };
        let good = head.encode().to_vec();
        assert_eq!(add(5, good.clone()), Ok(head));
        assert!(add(4, good.clone()).unwrap_err().contains("but expected those after 0x4"));
        assert!(add(5, Head { ensemble: 8, ..head }.encode().to_vec()).unwrap_err().contains("of ensemble"));
        assert!(add(5, good[..good.len() - 1].to_vec()).is_err(), "cut short");
        assert!(add(5, Head { frames: 1, ..head }.encode().to_vec()).is_err(), "one is missing");
        assert!(backup.add_piece(Zxid(5), |_| anyhow::bail!("the connection was closed")).is_err());
        assert!(backup.add_snapshot("snap.0000000000000005", |file| Ok(file.write_all(&good)?)).is_err());
        assert_eq!(backup.contents().unwrap().chains.len(), 0, "none of these is there");
    }

    #[test]
    fn one_at_a_time_adds_to_a_backup() {
        let tmp = tempfile::tempdir().unwrap();
        let first = BackupDir::open_or_begin(tmp.path(), 9).unwrap();
        let second = BackupDir::open_or_begin(tmp.path(), 9).err().map(|error| error.to_string());
        assert!(second.as_deref().is_some_and(|said| said.contains("another backup is in progress")), "{second:?}");
        assert!(BackupDir::open(tmp.path()).is_ok(), "reading it goes on");
        drop(first);
        assert!(BackupDir::open_or_begin(tmp.path(), 9).is_ok());
    }

    #[test]
    fn a_backup_of_another_format_or_ensemble_is_left_alone() {
        let tmp = tempfile::tempdir().unwrap();
        let dir = tmp.path().join("backup");
        drop(BackupDir::open_or_begin(&dir, 9).unwrap());
        let refused = |ensemble| BackupDir::open_or_begin(&dir, ensemble).err().map(|error| error.to_string());
        assert_eq!(refused(9), None);
        assert!(refused(8).unwrap().contains("a backup of another ensemble"));
        std::fs::write(dir.join(IDENTITY), "{\"format\":2,\"ensemble\":\"0000000000000009\"}").unwrap();
        assert!(refused(9).unwrap().contains("format 2, but this release reads format 1"));
    }

    fn base(zxid: u64) -> Base {
        Base { zxid: Zxid(zxid), wall: WallMs(zxid as i64) }
    }

    fn piece(prev: u64, last: u64) -> Head {
        Head { prev: Zxid(prev), last: Zxid(last), frames: 1, bytes: 1, ensemble: 1, wall: WallMs(last as i64) }
    }

    fn ranges(bases: &[u64], pieces: &[(u64, u64)]) -> Vec<(u64, u64)> {
        let bases = bases.iter().map(|zxid| base(*zxid)).collect();
        let pieces = pieces.iter().map(|(prev, last)| piece(*prev, *last)).collect();
        chains(bases, pieces).iter().map(|chain| (chain.first().0, chain.last().0)).collect()
    }

    #[test]
    fn chains_go_as_far_as_nothing_is_missing() {
        assert!(ranges(&[], &[]).is_empty());
        assert_eq!(ranges(&[5], &[]), [(5, 5)]);
        assert_eq!(ranges(&[], &[(4, 9), (0, 4)]), [(0, 9)]);
        assert_eq!(ranges(&[5, 30], &[(5, 9), (9, 12), (30, 40)]), [(5, 12), (30, 40)]);
        assert_eq!(ranges(&[5, 7], &[(5, 9), (9, 12)]), [(5, 12), (7, 12)], "a snapshot within");
        assert_eq!(ranges(&[5], &[(5, 9), (10, 12)]), [(5, 9)]);
        assert_eq!(ranges(&[5], &[(5, 9), (8, 12), (12, 14)]), [(5, 14)], "pieces that overlap");
        assert_eq!(ranges(&[5], &[(3, 7), (5, 9), (5, 12), (6, 8)]), [(5, 12)], "the one that goes furthest");
        assert_eq!(ranges(&[5], &[(2, 5), (2, 4)]), [(5, 5)], "nothing that the snapshot does not have");
        assert_eq!(ranges(&[5], &[(6, 9)]), [(5, 5)], "the one after the snapshot is missing");
        assert_eq!(chains(vec![base(5)], vec![piece(5, 9)])[0].last_wall(), WallMs(9));
    }
}

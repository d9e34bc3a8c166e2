//! One run of a backup. It succeeds only if the backup then has the server's present state, in one history, and in
//! files that pass the checks that are cheap. Its cost depends on the newest chain, not on the age of the backup.

mod pruning;
mod rollback;

use super::directory::{IDENTITY_FILE, Misplaced};
use super::frames_file::{self, FramesWriter};
use super::inventory::{DataFile, Inventory, Span};
use super::restore::replay;
use super::verify::is_io_error;
use super::{BackupDir, Chain, Fetched, NoNewerSnapshot, Reach, Restored, ServerState, Source};
use crate::Directories;
use crate::reserve::is_disk_full;
use crate::source::write_snapshot;
use anyhow::Context as _;
use ringkeeper_core::frame::Frame;
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_host::scratch::private_dir;
use rollback::Discontinued;
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

/// A chain with more files gets a new snapshot: this is one file a minute for a day. It also bounds the files that a
/// run checks.
const MAX_CHAIN_FILES: usize = 1440;
/// A log up to this size needs no new snapshot, however small the last one is.
const SMALL_LOG_BYTES: u64 = 1 << 20;
/// Up to these sizes, the run builds the new snapshot itself, because an idle server rarely takes one. A larger tree
/// would compete with the server for memory.
const MAX_REPLAY_SNAPSHOT_BYTES: u64 = 4 << 20;
const MAX_REPLAY_LOG_BYTES: u64 = 16 << 20;
/// Longest wait for transactions that the server has applied, but whose commit its log does not record yet.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BackupResult {
    /// New snapshot.
    pub snapshot: Option<Zxid>,
    /// Number of the transactions that were added, and their bytes.
    pub transactions: u64,
    pub bytes: u64,
    /// Newest state of the backup.
    pub last: Zxid,
    /// Number of the old files that were deleted.
    pub deleted: u64,
}

/// The run has copied what the server has, but that may not be current.
#[derive(Debug, thiserror::Error)]
#[error("{message}: back up a server that is serving")]
pub struct StaleBackup {
    message: String,
    pub result: BackupResult,
}

/// Brings a backup up to date. Deletes the files that only states before `keep_from` need, and newer ones if the
/// server needs their space.
///
/// # Errors
/// The server is not current, it has another ensemble or history than the backup, or a file cannot be read or
/// written.
pub fn take(
    source: &mut dyn Source,
    to: &Path,
    keep_from: Option<WallMs>,
    warn: &mut dyn FnMut(String),
) -> anyhow::Result<BackupResult> {
    let state = match source.state()? {
        // A scheduled backup must not look current, nor delete older states.
        ServerState::JustStopped if keep_from.is_some() => ServerState::Stale("is not running".to_owned()),
        state => state,
    };
    let dir = BackupDir::lock(to)?;
    let inventory = dir.inventory()?;
    let (excluded, result) = (Vec::new(), BackupResult::default());
    let mut run = Run {
        server: source.directories(),
        source,
        dir,
        keep_from,
        inventory,
        anchor: None,
        is_unverified: false,
        excluded,
        sizes: Sizes::default(),
        result,
        warn,
    };
    run.exclude_corrupt_files()?;
    let updated = match run.update_within_reserve(&state) {
        Err(error)
            if !matches!(state, ServerState::Stale(_) | ServerState::JustStopped) && run.roll_back_for(&error)? =>
        {
            run.update_within_reserve(&state)
        }
        updated => updated,
    };
    if updated.is_err() {
        run.dir.remove_if_unused();
    }
    // On a full disk, deleting makes space for the next run.
    let may_delete = updated.as_ref().err().is_none_or(is_disk_full);
    updated.and(if may_delete { run.prune(0).map(drop) } else { Ok(()) })?;
    Ok(BackupResult { last: run.inventory.reached, ..run.result })
}

/// The backup's newest transaction. A server that was reverted to an earlier state gives the same zxids to other
/// transactions, so the run requests this one again, and compares it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Anchor {
    span: Span,
    wall: WallMs,
    session: i64,
    cxid: i32,
    txn_type: i32,
}

impl Anchor {
    fn of(frame: &Frame<'_>) -> Anchor {
        let span = Span { prev: frame.prev_zxid(), last: frame.zxid() };
        Anchor { span, wall: frame.wall(), session: frame.session().0, cxid: frame.cxid(), txn_type: frame.txn_type() }
    }
}

/// Bytes of the newest chain.
#[derive(Clone, Copy, Default)]
struct Sizes {
    snapshot: u64,
    log: u64,
}

struct Run<'a> {
    source: &'a mut dyn Source,
    /// The server's directories, if they may be on this host.
    server: Option<Directories>,
    dir: BackupDir,
    keep_from: Option<WallMs>,
    /// The files, without those that are known to be corrupt.
    inventory: Inventory,
    excluded: Vec<DataFile>,
    anchor: Option<Anchor>,
    /// True if transactions were added to an earlier snapshot without an anchor, so they may be of another history.
    is_unverified: bool,
    sizes: Sizes,
    result: BackupResult,
    warn: &'a mut dyn FnMut(String),
}

impl Run<'_> {
    /// Checks the headers and lengths of the newest chain, and the checksums of the newest file. What is corrupt counts
    /// as missing, and is fetched again.
    fn exclude_corrupt_files(&mut self) -> anyhow::Result<()> {
        self.inventory.temporary.iter().try_for_each(|name| self.dir.remove(name))?;
        // The intact part of a corrupt file still shows which history the backup has.
        while self.anchor.is_none()
            && let Some(newest) = self.inventory.newest_span()
        {
            let file = DataFile::Frames(newest);
            let read = self.dir.file_info(file).and_then(|_| {
                frames_file::read(&self.dir.path.join(newest.name()), |frame| {
                    self.anchor = Some(Anchor::of(frame));
                    Ok(true)
                })
            });
            let checked = read.and_then(|()| self.anchor.map(drop).context("a file has no transactions"));
            checked.or_else(|error| self.exclude(file, error))?;
        }
        for name in std::mem::take(&mut self.inventory.corrupt) {
            let path = self.dir.path.display();
            anyhow::ensure!(
                name != IDENTITY_FILE,
                "{path} has failed `ringkeeper restore --verify`: if it fails that again, {NEW_DIRECTORY_ADVICE}"
            );
            match DataFile::parse(&name).filter(|_| self.dir.path.join(&name).exists()) {
                Some(file) => self.exclude(file, anyhow::anyhow!("{path}/{name} has failed a verification"))?,
                None => self.dir.set_corrupt_marker(&name, false),
            }
        }
        loop {
            let (chain, known) = (self.inventory.newest(), self.excluded.len());
            self.sizes = Sizes::default();
            let recent = chain.spans.iter().rev().take(MAX_CHAIN_FILES).copied().map(DataFile::Frames);
            for file in chain.base.map(DataFile::Snapshot).into_iter().chain(recent) {
                match (self.dir.check_length(file), file) {
                    (Ok(file_info), DataFile::Snapshot(_)) => self.sizes.snapshot = file_info.length,
                    (Ok(file_info), DataFile::Frames(_)) => self.sizes.log += file_info.length,
                    (Err(error), _) => self.exclude(file, error)?,
                }
            }
            if self.excluded.len() == known {
                return Ok(());
            }
        }
    }

    fn exclude(&mut self, file: DataFile, error: anyhow::Error) -> anyhow::Result<()> {
        if error.is::<Misplaced>() {
            return Err(error);
        }
        if self.excluded.contains(&file) {
            return Ok(());
        }
        let what = if is_io_error(&error) { "an unreadable" } else { "a corrupt" };
        (self.warn)(format!("skipped {what} backup file: {error:#}"));
        self.inventory.exclude(file);
        self.excluded.push(file);
        Ok(())
    }

    fn update_within_reserve(&mut self, state: &ServerState) -> anyhow::Result<()> {
        match self.retry_with_pruning(|run| run.update(state)) {
            Err(error) if is_disk_full(&error) && self.replace_newest_chain()? => self.update(state)?,
            updated => updated?,
        }
        match self.retry_with_pruning(Run::renew_snapshot) {
            Err(error) if is_disk_full(&error) => (self.warn)(format!("cannot add a new snapshot: {error:#}")),
            renewed => renewed?,
        }
        Ok(())
    }

    /// Extends the backup until it has all that it ever had, and all that the server had applied when the run began.
    fn update(&mut self, state: &ServerState) -> anyhow::Result<()> {
        let reported = if let ServerState::Serving(reported) = state { *reported } else { None };
        let (before, mut started) = (self.inventory.reached, Instant::now());
        let wanted = reported.map_or(before, |reported| reported.zxid.max(before));
        let is_current = loop {
            let reached = self.inventory.reached;
            let is_current = self.extend()? && self.inventory.newest().last() >= wanted;
            // A server that is low on disk space sends its transactions in several parts.
            if reached < self.inventory.reached && reached < wanted {
                started = Instant::now();
            }
            if is_current || !matches!(state, ServerState::Serving(_)) || started.elapsed() > CATCH_UP_TIMEOUT {
                break is_current;
            }
            std::thread::sleep(POLL_INTERVAL);
        };
        self.dir.mark_reached(&mut self.inventory, if is_current { reported } else { None })?;
        let (path, last) = (self.dir.path.display(), self.inventory.reached);
        let stale = |why: &str| {
            format!("the server {why}, so its ensemble may have newer transactions than {path}, which ends at {last}")
        };
        if let ServerState::Stale(why) = state {
            return Err(
                StaleBackup { message: stale(why), result: BackupResult { last, ..self.result.clone() } }.into()
            );
        }
        anyhow::ensure!(
            is_current || wanted > before,
            "the server is behind the backup {path}, which ends at {before}: use another server, or wait until it has \
             caught up; if its data was reverted to an earlier state, {NEW_DIRECTORY_ADVICE}"
        );
        anyhow::ensure!(is_current, "the server has applied {wanted}, but its log lacks it: use another server");
        anyhow::ensure!(self.dir.ensemble != 0 || last != Zxid::ZERO, "the server has not joined an ensemble yet");
        if *state == ServerState::JustStopped {
            (self.warn)(stale("is not running"));
        }
        Ok(())
    }

    /// Adds what the server has and the newest chain lacks. Returns false if the server is behind the backup.
    fn extend(&mut self) -> anyhow::Result<bool> {
        let base = self.inventory.newest().first();
        // The backup's end is fetched first, even if no chain leads there, so the histories are compared before
        // anything is added.
        let end = self.anchor.map_or(base, |anchor| anchor.span.last);
        let had_anchor = self.anchor.is_some();
        let mut reach = self.fetch(end, self.anchor)?;
        // If the newest snapshot is ahead of the backed-up transactions, the server's log must continue from it, too.
        let needs_base = match reach {
            Reach::Gone => self.anchor.is_some() && base >= end,
            _ => reach == Reach::Continues && self.anchor.is_some_and(|anchor| anchor.span.last < base),
        };
        let is_unverified = (needs_base || !had_anchor) && base != Zxid::ZERO;
        if needs_base {
            reach = self.fetch(base, None)?;
        }
        self.is_unverified |= is_unverified && self.result.snapshot.is_none() && self.inventory.newest().last() > base;
        let chain_end = self.inventory.newest().last();
        let mut after = self.anchor.map_or(base, |anchor| anchor.span.prev.max(base));
        if reach == Reach::Continues && self.anchor.is_some_and(|anchor| anchor.span.last > chain_end) {
            reach = self.fetch(chain_end, None)?;
            after = chain_end;
        }
        if reach == Reach::Gone {
            reach = self.begin_chain(after)?;
        }
        Ok(reach == Reach::Continues)
    }

    /// Continues from a new snapshot, because the server's log no longer goes back to `after`.
    fn begin_chain(&mut self, after: Zxid) -> anyhow::Result<Reach> {
        let before = self.inventory.newest().last();
        let zxid = self.source.snapshot(after, &self.dir).context("the backup needs a new snapshot")?;
        self.record_snapshot(zxid)?;
        if Zxid::ZERO < before && before < zxid {
            (self.warn)(format!(
                "the transaction log no longer goes back to {before}: a new snapshot was taken, and states between \
                 the two cannot be restored; run backups more often, and check the server's free disk space, and its \
                 log for corruption (`ringkeeper log check`)"
            ));
        }
        let reach = self.fetch(zxid, None)?;
        anyhow::ensure!(
            reach != Reach::Gone,
            "the transaction log does not go back to the snapshot at {zxid}: try again"
        );
        // Without later transactions, the snapshot's last one is the anchor of the next run, if the log still has it.
        if self.anchor.is_none_or(|anchor| anchor.span.last < zxid) && zxid.counter() > 1 {
            self.fetch(Zxid(zxid.0 - 1), None)?;
        }
        Ok(reach)
    }

    fn record_snapshot(&mut self, zxid: Zxid) -> anyhow::Result<()> {
        let file = DataFile::Snapshot(zxid);
        self.inventory.add(file);
        self.excluded.retain(|excluded| *excluded != file);
        self.sizes = Sizes { snapshot: self.dir.check_length(file)?.length, log: 0 };
        self.result.snapshot = Some(zxid);
        Ok(())
    }

    /// Adds a file with the transactions after `after`. With an anchor, the server must have the same transaction
    /// there.
    fn fetch(&mut self, after: Zxid, anchor: Option<Anchor>) -> anyhow::Result<Reach> {
        let mut writer = FramesWriter::new(&self.dir.path, after, self.dir.reserve.clone());
        let (mut compared, mut last) = (None, None);
        let request = anchor.map_or(after, |anchor| anchor.span.prev);
        let Fetched { ensemble, reach } = self.source.transactions(request, &mut |frame| {
            if anchor.is_some() && compared.is_none() {
                compared = Some(Anchor::of(frame));
                return compared == anchor;
            }
            last = Some(Anchor::of(frame));
            writer.add(frame)
        })?;
        if let Some(ensemble) = ensemble {
            self.adopt_or_check_ensemble(ensemble)?;
        }
        anyhow::ensure!(
            reach != Reach::Diverged && (compared.is_none() || compared == anchor),
            Discontinued::OtherHistory(format!(
                "{} is a backup of another history: the server does not have its transaction {after}, as when a disk \
                 or virtual machine was reverted to an earlier state: {NEW_DIRECTORY_ADVICE}",
                self.dir.path.display()
            ))
        );
        if reach != Reach::Continues {
            return Ok(reach);
        }
        let head = writer.finish(self.dir.ensemble)?;
        if let Some(last) = last {
            self.record_frames(head.into())?;
            self.anchor = self.anchor.into_iter().chain([last]).max_by_key(|anchor| anchor.span.last);
            if head.last > self.inventory.newest().first() || self.result.snapshot.is_none() {
                self.sizes.log += head.file_length();
                self.result.transactions += head.frames;
                self.result.bytes += head.bytes;
            }
        }
        Ok(if compared == anchor { Reach::Continues } else { Reach::Behind })
    }

    /// Notes a new file, and removes the corrupt files that it replaces.
    fn record_frames(&mut self, new: Span) -> anyhow::Result<()> {
        self.inventory.add(DataFile::Frames(new));
        let is_replaced =
            |file: &mut DataFile| matches!(file, DataFile::Frames(old) if new.prev <= old.prev && old.last <= new.last);
        for file in self.excluded.extract_if(.., is_replaced) {
            match file == DataFile::Frames(new) {
                true => self.dir.set_corrupt_marker(&file.name(), false),
                false => self.dir.remove(&file.name())?,
            }
        }
        Ok(())
    }

    fn adopt_or_check_ensemble(&mut self, ensemble: u64) -> anyhow::Result<()> {
        if self.inventory.reached == Zxid::ZERO {
            return self.dir.set_ensemble(ensemble);
        }
        anyhow::ensure!(
            ensemble != 0 || self.dir.ensemble == 0,
            "the server has not joined an ensemble yet, as after a replaced disk: wait until it has caught up"
        );
        anyhow::ensure!(
            self.dir.ensemble == ensemble,
            Discontinued::OtherEnsemble(format!(
                "{} is a backup of another ensemble ({:016x}, not {ensemble:016x}): choose another directory. A \
                 restored or imported data directory belongs to a new ensemble",
                self.dir.path.display(),
                self.dir.ensemble
            ))
        );
        Ok(())
    }

    /// Starts a new chain if the newest one is too long, which bounds the restore time and allows pruning. A chain
    /// whose history is unverified is replayed to check it, or replaced if it is too large for that.
    fn renew_snapshot(&mut self) -> anyhow::Result<()> {
        let (chain, Sizes { snapshot, log }) = (self.inventory.newest(), self.sizes);
        let is_long = log > snapshot.max(SMALL_LOG_BYTES) || chain.spans.len() > MAX_CHAIN_FILES;
        if self.result.snapshot.is_some() || !is_long && !self.is_unverified {
            return Ok(());
        }
        let mut replayed = None;
        if snapshot <= MAX_REPLAY_SNAPSHOT_BYTES && log <= MAX_REPLAY_LOG_BYTES {
            let restored = self.replay(&chain)?;
            if !is_long {
                return Ok(());
            }
            replayed = self.add_replayed(restored).ok();
        }
        match replayed.map_or_else(|| self.source.snapshot(chain.first(), &self.dir), Ok) {
            Ok(zxid) => self.record_snapshot(zxid)?,
            Err(error) if error.is::<NoNewerSnapshot>() => {}
            Err(error) if is_disk_full(&error) => return Err(error),
            // The backup is current without it.
            Err(error) => (self.warn)(format!("cannot add a new snapshot: {error:#}")),
        }
        if self.inventory.reached > chain.last() {
            // The snapshot is newer than the last transaction.
            self.extend()?;
            self.dir.mark_reached(&mut self.inventory, None)?;
        }
        Ok(())
    }

    fn replay(&self, chain: &Chain) -> anyhow::Result<Restored> {
        replay(&self.dir, chain, None, self.inventory.reported.as_slice(), &mut || ()).or_else(|error| {
            self.check_contents(chain.files())?;
            if is_io_error(&error) {
                return Err(error);
            }
            self.dir.set_corrupt_marker(IDENTITY_FILE, true);
            let path = self.dir.path.display();
            anyhow::bail!("{path} is a backup of another history ({error:#}): {NEW_DIRECTORY_ADVICE}")
        })
    }

    fn add_replayed(&self, Restored { mut tree, wall, .. }: Restored) -> anyhow::Result<Zxid> {
        let scratch = private_dir(&std::env::temp_dir(), "ringkeeper-backup")?;
        let path = write_snapshot(&Directories::new(scratch.path(), None), &mut tree, wall.unwrap_or(WallMs(0)))?;
        self.dir.add_snapshot(tree.last_zxid(), |copy| Ok(io::copy(&mut File::open(path)?, copy).map(drop)?))?;
        Ok(tree.last_zxid())
    }

    fn check_contents(&self, mut files: impl Iterator<Item = DataFile>) -> anyhow::Result<()> {
        let checked = files.try_for_each(|file| self.dir.check_content(file, &mut || ()));
        checked.context("a backup file is corrupt; the next run continues without it")
    }
}

const NEW_DIRECTORY_ADVICE: &str = "keep this directory, and begin a backup in a new one";

//! Rebuilds an earlier state from a server's own snapshots and log, without a backup. The server may be running.

use super::local::{LogRead, read_part, with_part};
use super::point_in_time::TimeSplit;
use super::{Reach, Restored, Target};
use crate::Directories;
use crate::describe::utc_time;
use crate::memory::NotEnoughMemory;
use crate::source::{LogPart, TreeReader, Uncommitted};
use ringkeeper_core::frame::Frame;
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_core::tree::Tree;
use ringkeeper_txnlog::disk::ViewDisk;
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::snapshot::{SnapshotReader, snapshot_name};

pub(super) const PURGED: &str = "the server has removed a part of its log meanwhile: try again";

/// The oldest and the newest state in a part of a server's log, with their times if known.
pub struct ServerRange {
    pub oldest: (Zxid, Option<WallMs>),
    pub newest: (Zxid, Option<WallMs>),
}

/// A server's directories, or a copy of them.
pub struct ServerHistory {
    pub dirs: Directories,
    /// Oldest first.
    pub(super) parts: Vec<LogPart>,
}

/// A part of the log, and the states from which it continues, oldest first. Zero stands for the empty tree.
pub(super) struct Restorable<'a> {
    pub(super) part: &'a LogPart,
    /// Never empty.
    pub(super) bases: Vec<Zxid>,
}

impl ServerHistory {
    pub fn open(dirs: Directories) -> anyhow::Result<ServerHistory> {
        dirs.must_exist()?;
        anyhow::ensure!(
            dirs.has_log(),
            "{} has no transaction log: pass the server's zoo.cfg, or its dataLogDir with --from-log-dir",
            dirs.log.display()
        );
        Ok(ServerHistory { parts: dirs.log_parts()?, dirs })
    }

    /// Returns a warning for each gap in the log.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.parts.iter().filter_map(LogPart::warning)
    }

    /// Reads only the log after the newest snapshot of each part, because the disk may be that of a busy server.
    pub fn ranges(&self) -> anyhow::Result<Vec<ServerRange>> {
        let range = |Restorable { part, bases }| {
            let [oldest, mut newest] = [bases[0], bases[bases.len() - 1]].map(|base| (base, self.snapshot_wall(base)));
            let read = self.read(part, Some(newest.0), &mut |frame| {
                newest = (frame.zxid(), Some(frame.wall()));
                true
            });
            read.reach.map(|_| ServerRange { oldest, newest })
        };
        self.restorable()?.into_iter().map(range).collect()
    }

    /// Returns the state, and the end of the log if that was wanted but is not known to be committed. The state may be
    /// the partial tree of `subtree`.
    pub fn rebuild(
        &self,
        target: Target,
        subtree: &str,
        progress: &mut dyn FnMut(),
    ) -> anyhow::Result<(Restored, Option<Uncommitted>)> {
        let parts = self.restorable()?;
        let (wanted, contradicting) = match target {
            Target::Newest => (None, 0),
            Target::Zxid(zxid) => (Some(zxid), 0),
            Target::Time(time) => self.find_time(&parts, time, progress)?,
        };
        let is_early = |base: &Zxid| wanted.is_none_or(|wanted| *base <= wanted);
        let Some(Restorable { part, bases }) = parts.iter().rfind(|part| is_early(&part.bases[0])) else {
            return Err(too_old(parts[0].bases[0], self.snapshot_wall(parts[0].bases[0])));
        };
        anyhow::ensure!(
            wanted.is_some() || part.gap.is_none(),
            "no snapshot follows the gap in the log: choose a state before it with --to-zxid or --to-time"
        );
        TreeReader::run(Some(subtree), |reader| {
            // If a snapshot is corrupt, an older one leads to the same state.
            let mut damaged = Vec::new();
            for base in bases.iter().copied().rev().filter(is_early) {
                let file = self.dirs.data.join(snapshot_name(base));
                match if base == Zxid::ZERO { Ok(Tree::new()) } else { reader.load(&file, progress) } {
                    Ok(tree) => {
                        let (wall, reached) = (self.snapshot_wall(base), bases[bases.len() - 1]);
                        let state = Restored { damaged, contradicting, reached, tree, wall, transactions: 0 };
                        return self.replay(part, state, wanted, reader, progress);
                    }
                    Err(error) if error.is::<NotEnoughMemory>() => return Err(error),
                    Err(error) => damaged.push(format!("{error:#}")),
                }
            }
            anyhow::bail!("{}", damaged.join("; "))
        })
    }

    /// Returns the last transaction at that time, or `None` for the newest state, and how many timestamps contradict it.
    fn find_time(
        &self,
        parts: &[Restorable<'_>],
        time: WallMs,
        progress: &mut dyn FnMut(),
    ) -> anyhow::Result<(Option<Zxid>, u64)> {
        let (mut split, mut first, mut before_gaps, mut is_end_omitted) =
            (TimeSplit::new(time), None, Vec::new(), false);
        for Restorable { part, bases } in parts {
            let mut add = |zxid, wall| {
                first.get_or_insert((zxid, Some(wall)));
                split.add(zxid, wall);
            };
            self.snapshot_wall(bases[0]).into_iter().for_each(|wall| add(bases[0], wall));
            let read = self.read(part, Some(bases[0]), &mut |frame| {
                progress();
                add(frame.zxid(), frame.wall());
                true
            });
            anyhow::ensure!(read.reach? == Reach::Continues || bases.len() == 1, PURGED);
            before_gaps.extend(split.last.filter(|_| part.gap.is_some()));
            is_end_omitted = read.omitted.is_some();
        }
        let (oldest, wall) = first.unwrap_or((parts[0].bases[0], None));
        let found = split.best().ok_or_else(|| too_old(oldest, wall))?;
        anyhow::ensure!(
            !before_gaps.contains(&found.zxid),
            "that time lies in a gap of the log: for the last state before the gap, pass --to-zxid {}",
            found.zxid
        );
        Ok((Some(found.zxid).filter(|zxid| split.last != Some(*zxid) || !is_end_omitted), found.contradicting))
    }

    /// Returns the parts of the log that continue a state, oldest first. Fails if there is none.
    pub(super) fn restorable(&self) -> anyhow::Result<Vec<Restorable<'_>>> {
        let mut found: Vec<Restorable<'_>> = Vec::new();
        for part in &self.parts {
            let bases = with_part(&self.dirs, Some(part), |recovery| {
                let mut bases = Vec::from_iter([Zxid::ZERO].into_iter().chain(recovery.snapshots().map(|(_, at)| at)));
                let is_taken = |zxid: &Zxid| found.iter().any(|earlier| earlier.bases.contains(zxid));
                let newest_snapshot = recovery.snapshots().last().map(|(_, zxid)| zxid).filter(|zxid| !is_taken(zxid));
                let is_usable = |base: &Zxid| {
                    let probe = || recovery.frames(Some(*base), |_, _| Err(String::new()));
                    // A new snapshot from a leader or an import has no log yet.
                    part.gap.is_none() && newest_snapshot == Some(*base)
                        || matches!(probe(), Ok(Some(_)) | Err(OpenError::Rejected(_)))
                };
                bases.truncate(bases.iter().rposition(is_usable).map_or(0, |last| last + 1));
                Ok(Vec::from_iter(bases.into_iter().skip_while(|base| !is_usable(base))))
            })?;
            found.extend((!bases.is_empty()).then_some(Restorable { part, bases }));
        }
        anyhow::ensure!(self.parts.len() == 1 || !found.is_empty(), "no part of the log continues a snapshot");
        anyhow::ensure!(!found.is_empty(), "the server has no transactions yet");
        Ok(found)
    }

    pub(super) fn read(
        &self,
        part: &LogPart,
        after: Option<Zxid>,
        each: &mut dyn FnMut(&Frame<'_>) -> bool,
    ) -> LogRead {
        read_part(&self.dirs, Some(part), after, each)
    }

    pub(super) fn snapshot_wall(&self, zxid: Zxid) -> Option<WallMs> {
        let reader = SnapshotReader::open(&*ViewDisk::new(&self.dirs.data), &snapshot_name(zxid));
        reader.ok().map(|reader| reader.head().wall)
    }

    /// Applies the log through `wanted`, or all that is committed.
    fn replay(
        &self,
        part: &LogPart,
        mut state: Restored,
        wanted: Option<Zxid>,
        reader: &mut TreeReader<'_>,
        progress: &mut dyn FnMut(),
    ) -> anyhow::Result<(Restored, Option<Uncommitted>)> {
        let (base, mut result, mut has_passed) = (state.tree.last_zxid(), Ok(()), false);
        if wanted == Some(base) {
            return Ok((state, None));
        }
        let LogRead { reach, omitted, .. } = self.read(part, Some(base), &mut |frame| {
            progress();
            if wanted.is_none_or(|wanted| frame.zxid() <= wanted) {
                result = reader.apply(&mut state.tree, frame);
                (state.wall, state.transactions) = (Some(frame.wall()), state.transactions + 1);
            } else {
                has_passed = true;
            }
            result.is_ok() && wanted.is_none_or(|wanted| frame.zxid() < wanted)
        });
        result?;
        anyhow::ensure!(reach? == Reach::Continues || state.tree.last_zxid() == state.reached, PURGED);
        if let Some(wanted) = wanted.filter(|wanted| *wanted != state.tree.last_zxid()) {
            let last = state.tree.last_zxid();
            anyhow::ensure!(
                part.gap.is_none() || has_passed,
                "{wanted} cannot be restored: the log has a gap after {last}, and no snapshot lies between the gap and \
                 that transaction. Try another server, or use a backup"
            );
            anyhow::bail!("the server has no committed transaction {wanted}; the one before it is {last}");
        }
        Ok((state, omitted))
    }
}

/// Returns the error for a state that precedes a server's history.
pub fn too_old(oldest: Zxid, wall: Option<WallMs>) -> anyhow::Error {
    let time = wall.map(|wall| format!(" of {}", utc_time(wall))).unwrap_or_default();
    anyhow::anyhow!(
        "the server's files do not reach back that far: their oldest state is {oldest}{time}. Pass that zxid to \
         --to-zxid if it precedes the mistake. Otherwise try another server, or use a backup"
    )
}

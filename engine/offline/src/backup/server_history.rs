//! Rebuilds an earlier state from a server's own snapshots and log, without a backup. The server may be running.

use super::local::{LogRead, read_log, with_log};
use super::point_in_time::TimeSplit;
use super::{Reach, Restored, Target};
use crate::Directories;
use crate::describe::utc_time;
use crate::memory::NotEnoughMemory;
use crate::source::{TreeReader, Uncommitted};
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_core::tree::Tree;
use ringkeeper_txnlog::disk::ViewDisk;
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::snapshot::{SnapshotReader, snapshot_name};

/// The oldest and the newest state in a server's files, with their times if known.
pub struct ServerRange {
    pub oldest: (Zxid, Option<WallMs>),
    pub newest: (Zxid, Option<WallMs>),
}

/// Reads only the log after the newest snapshot, because the disk may be that of a busy server.
pub fn server_range(from: &Directories) -> anyhow::Result<ServerRange> {
    let bases = find_bases(from)?;
    let [oldest, mut newest] = [bases[0], bases[bases.len() - 1]].map(|base| (base, snapshot_wall(from, base)));
    let read = read_log(from, newest.0, &mut |frame| {
        newest = (frame.zxid(), Some(frame.wall()));
        true
    });
    read.reach.map(|_| ServerRange { oldest, newest })
}

/// Returns the state, and the end of the log if that was wanted but is not known to be committed. The state may be
/// the partial tree of `subtree`.
pub fn rebuild_from_server(
    from: &Directories,
    target: Target,
    subtree: &str,
    progress: &mut dyn FnMut(),
) -> anyhow::Result<(Restored, Option<Uncommitted>)> {
    TreeReader::run(Some(subtree), |reader| rebuild(from, target, reader, progress))
}

fn rebuild(
    from: &Directories,
    target: Target,
    reader: &mut TreeReader<'_>,
    progress: &mut dyn FnMut(),
) -> anyhow::Result<(Restored, Option<Uncommitted>)> {
    let bases = find_bases(from)?;
    let oldest = bases[0];
    let too_old = |(zxid, wall): (Zxid, Option<WallMs>)| {
        let time = wall.map(|wall| format!(" of {}", utc_time(wall))).unwrap_or_default();
        anyhow::anyhow!(
            "the server's files do not reach back that far: their oldest state is {zxid}{time}. Pass that zxid to --to-zxid, or use a backup"
        )
    };
    let (wanted, contradicting) = match target {
        Target::Newest => (None, 0),
        Target::Zxid(zxid) => (Some(zxid), 0),
        Target::Time(time) => {
            let (mut split, mut first) = (TimeSplit::new(time), snapshot_wall(from, oldest).map(|wall| (oldest, wall)));
            first.inspect(|(zxid, wall)| split.add(*zxid, *wall));
            let read = read_log(from, oldest, &mut |frame| {
                progress();
                first.get_or_insert((frame.zxid(), frame.wall()));
                split.add(frame.zxid(), frame.wall());
                true
            });
            anyhow::ensure!(read.reach? == Reach::Continues || bases.len() == 1, PURGED);
            let first = first.map_or((oldest, None), |(zxid, wall)| (zxid, Some(wall)));
            let found = split.best().ok_or_else(|| too_old(first))?;
            let is_last = split.last == Some(found.zxid);
            (Some(found.zxid).filter(|_| !is_last || read.omitted.is_none()), found.contradicting)
        }
    };
    // If a snapshot is corrupt, an older one leads to the same state.
    let mut damaged = Vec::new();
    for base in bases.iter().rev().filter(|base| wanted.is_none_or(|wanted| **base <= wanted)) {
        match if *base == Zxid::ZERO {
            Ok(Tree::new())
        } else {
            reader.load(&from.data.join(snapshot_name(*base)), progress)
        } {
            Ok(tree) => {
                let (wall, reached) = (snapshot_wall(from, *base), bases[bases.len() - 1]);
                return replay(
                    from,
                    Restored { damaged, contradicting, reached, tree, wall, transactions: 0 },
                    wanted,
                    reader,
                    progress,
                );
            }
            Err(error) if error.is::<NotEnoughMemory>() => return Err(error),
            Err(error) => damaged.push(format!("{error:#}")),
        }
    }
    anyhow::ensure!(damaged.is_empty(), "{}", damaged.join("; "));
    Err(too_old((oldest, snapshot_wall(from, oldest))))
}

pub(super) const PURGED: &str = "the server has removed a part of its log meanwhile: try again";

/// Returns the states from which the log continues, the oldest first; zero stands for the empty tree. A new snapshot
/// from a leader or an import has no log yet. Fails if there is none.
pub(super) fn find_bases(from: &Directories) -> anyhow::Result<Vec<Zxid>> {
    from.must_exist()?;
    anyhow::ensure!(
        from.has_log(),
        "{} has no transaction log: pass the server's zoo.cfg, or its dataLogDir with --from-log-dir",
        from.log.display()
    );
    let bases: Vec<Zxid> = with_log(from, |recovery| {
        let snapshots: Vec<Zxid> = recovery.snapshots().map(|(_, zxid)| zxid).collect();
        let is_usable = |base: &Zxid| {
            let probe = || recovery.frames(Some(*base), |_, _| Err(String::new()));
            snapshots.last() == Some(base) || matches!(probe(), Ok(Some(_)) | Err(OpenError::Rejected(_)))
        };
        Ok([Zxid::ZERO].into_iter().chain(snapshots.iter().copied()).skip_while(|base| !is_usable(base)).collect())
    })?;
    anyhow::ensure!(!bases.is_empty(), "the server has no transactions yet");
    Ok(bases)
}

pub(super) fn snapshot_wall(from: &Directories, zxid: Zxid) -> Option<WallMs> {
    SnapshotReader::open(&*ViewDisk::new(&from.data), &snapshot_name(zxid)).ok().map(|reader| reader.head().wall)
}

/// Applies the log through `wanted`, or all that is committed.
fn replay(
    from: &Directories,
    mut state: Restored,
    wanted: Option<Zxid>,
    reader: &mut TreeReader<'_>,
    progress: &mut dyn FnMut(),
) -> anyhow::Result<(Restored, Option<Uncommitted>)> {
    let (base, mut result) = (state.tree.last_zxid(), Ok(()));
    if wanted == Some(base) {
        return Ok((state, None));
    }
    let LogRead { reach, omitted, .. } = read_log(from, base, &mut |frame| {
        progress();
        if wanted.is_none_or(|wanted| frame.zxid() <= wanted) {
            result = reader.apply(&mut state.tree, frame);
            (state.wall, state.transactions) = (Some(frame.wall()), state.transactions + 1);
        }
        result.is_ok() && wanted.is_none_or(|wanted| frame.zxid() < wanted)
    });
    result?;
    anyhow::ensure!(reach? == Reach::Continues || state.tree.last_zxid() == state.reached, PURGED);
    if let Some(wanted) = wanted.filter(|wanted| *wanted != state.tree.last_zxid()) {
        anyhow::bail!(
            "the server has no committed transaction {wanted}; the one before it is {}",
            state.tree.last_zxid()
        );
    }
    Ok((state, omitted))
}

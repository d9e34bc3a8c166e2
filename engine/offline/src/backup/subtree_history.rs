//! Reads what has happened to a subtree from any source that has a log: its [`Changes`], and its [`History`] around a
//! restore point.

use super::inventory::DataFile;
use super::server_history::{PURGED, Restorable};
use super::{BackupDir, Reach, ServerHistory, frames_file, read_transactions};
use crate::zookeeper::ZooKeeperDirs;
use ringkeeper_core::ids::{SessionId, WallMs, Zxid};
use ringkeeper_core::subtree::{Changes, History, Subtree, Write};
use ringkeeper_zookeeper::{Files as _, LogReader, Txn, log_zxid};
use std::io::BufReader;

/// A run of deletes is followed back for at least this time before the restore point.
const LOOKBACK_MS: i64 = 3_600_000;

pub enum LogSource {
    Backup(BackupDir),
    Server(ServerHistory),
    ZooKeeper(ZooKeeperDirs),
}

impl LogSource {
    /// Adds all transactions.
    ///
    /// # Errors
    /// Some cannot be read. `changes` has those before them, and those in the later segments of a server's log.
    pub fn read_changes(&self, changes: &mut Changes, progress: &mut dyn FnMut()) -> anyhow::Result<()> {
        match self {
            LogSource::Server(from) => {
                let (mut result, mut unread) = (Ok(()), Vec::from_iter(from.parts.iter().rev().cloned()));
                while let Some(part) = unread.pop() {
                    let read = from.read(&part, None, &mut |frame| {
                        progress();
                        changes.add_frame(frame);
                        true
                    });
                    unread.extend(read.reach.as_ref().err().and_then(|error| part.after_corruption(error)));
                    result = result.and(read.reach.map(drop));
                }
                result
            }
            LogSource::Backup(from) => read_transactions(from, |frame| {
                progress();
                changes.add_frame(frame);
                Ok(())
            }),
            LogSource::ZooKeeper(dirs) => read_zookeeper_logs(dirs, |header, writes| {
                progress();
                changes.add(header, writes);
            }),
        }
    }

    /// Adds the transactions from some time before the restore point through the end of the log.
    ///
    /// # Errors
    /// Transactions after the restore point cannot be read. `history` has those that could.
    pub fn read_history(
        &self,
        source: &Subtree,
        (point, written_at): (Zxid, Option<WallMs>),
        history: &mut History,
        progress: &mut dyn FnMut(),
    ) -> anyhow::Result<()> {
        let since = WallMs(written_at.map_or(0, |at| at.0.saturating_sub(LOOKBACK_MS)));
        match self {
            LogSource::Server(from) => {
                let parts = from.restorable()?;
                let Some(Restorable { part, bases }) = parts.iter().rfind(|part| part.bases[0] <= point) else {
                    anyhow::bail!(PURGED)
                };
                let is_early = |base: &&Zxid| **base <= point && from.snapshot_wall(**base) <= Some(since);
                let start = bases.iter().rfind(is_early).unwrap_or(&bases[0]);
                let mut read = |part, after: Option<Zxid>, through: Zxid| {
                    from.read(part, after, &mut |frame| {
                        progress();
                        history.add_frame(source, frame);
                        frame.zxid() < through
                    })
                };
                // The earlier transactions only serve a warning, so their corruption is no error.
                read(part, Some(*start), point);
                let reach = read(part, Some(point), Zxid(u64::MAX)).reach?;
                anyhow::ensure!(reach == Reach::Continues || bases.last() == Some(&point), PURGED);
                for later in from.parts.iter().skip_while(|other| other != part).skip(1) {
                    read(later, None, Zxid(u64::MAX)).reach?;
                }
                part.gap.as_ref().map_or(Ok(()), |gap| Err(anyhow::anyhow!("{}", gap.description)))
            }
            LogSource::Backup(from) => {
                let contents = from.contents()?;
                let is_early = |base: &&Zxid| **base <= point && contents.snapshot_wall(**base) <= since;
                let start = contents.inventory.snapshots.iter().rfind(is_early).copied().unwrap_or_default();
                let (mut last, mut gap) = (point, None);
                for file in from.inventory()?.files().filter(|file| matches!(file, DataFile::Frames(_))) {
                    if file.last() <= start {
                        continue;
                    }
                    // What a corrupt file lacks shows as a gap, unless another file has it.
                    let _ = frames_file::read(&from.path.join(file.name()), |frame| {
                        progress();
                        history.add_frame(source, frame);
                        gap = gap.or((frame.prev_zxid() > last).then_some(last));
                        last = last.max(frame.zxid());
                        Ok(true)
                    });
                }
                match gap.or((last < contents.reached()).then_some(last)) {
                    Some(after) => anyhow::bail!("transactions after {after} are missing or corrupt"),
                    None => Ok(()),
                }
            }
            LogSource::ZooKeeper(dirs) => read_zookeeper_logs(dirs, |header, writes| {
                progress();
                history.add(source, header, writes);
            }),
        }
    }
}

fn read_zookeeper_logs(
    dirs: &ZooKeeperDirs,
    mut each: impl FnMut((Zxid, WallMs, SessionId), &mut dyn Iterator<Item = Write<'_>>),
) -> anyhow::Result<()> {
    let mut names = dirs.names()?;
    names.retain(|name| log_zxid(name).is_some());
    names.sort_by_key(|name| log_zxid(name));
    for name in names {
        let mut log = LogReader::open(&name, BufReader::new(dirs.open(&name)?))?;
        while let Some(entry) = log.next_entry()? {
            let header = &entry.header;
            let header = (Zxid(header.zxid.cast_unsigned()), WallMs(header.time), SessionId(header.session));
            let steps = if let Txn::Multi(steps) = &entry.txn { steps } else { std::slice::from_ref(&entry.txn) };
            each(header, &mut steps.iter().filter_map(zookeeper_write));
        }
    }
    Ok(())
}

fn zookeeper_write(txn: &Txn) -> Option<Write<'_>> {
    match txn {
        Txn::Create { path, data, parent_cversion, .. } => {
            Some(Write::Create { path, data: data.as_deref(), parent_counter: *parent_cversion })
        }
        Txn::SetData { path, data, version } => Some(Write::SetData { path, data: data.as_deref(), version: *version }),
        Txn::Delete { path } => Some(Write::Delete { path }),
        Txn::CloseSession { .. } => Some(Write::CloseSession),
        _ => None,
    }
}

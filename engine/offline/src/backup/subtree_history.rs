//! Reads the transactions around a restore point into the [`History`] of a subtree, from any source that has a log.

use super::inventory::DataFile;
use super::local::read_log;
use super::server_history::{PURGED, find_bases, snapshot_wall};
use super::{BackupDir, Reach, frames_file};
use crate::Directories;
use crate::zookeeper::ZooKeeperDirs;
use ringkeeper_core::ids::{SessionId, WallMs, Zxid};
use ringkeeper_core::subtree::{History, Subtree, Write};
use ringkeeper_zookeeper_files::{Files as _, LogReader, Txn, log_zxid};
use std::io::BufReader;

/// A run of deletes is followed back for at least this time before the restore point.
const LOOKBACK_MS: i64 = 3_600_000;

pub enum LogSource {
    Backup(BackupDir),
    Server(Directories),
    ZooKeeper(ZooKeeperDirs),
}

impl LogSource {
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
                let bases = find_bases(from)?;
                let is_early = |base: &&Zxid| **base <= point && snapshot_wall(from, **base) <= Some(since);
                let start = bases.iter().rfind(is_early).unwrap_or(&bases[0]);
                let mut read = |after: Zxid, through: Zxid| {
                    read_log(from, after, &mut |frame| {
                        progress();
                        history.add_frame(source, frame);
                        frame.zxid() < through
                    })
                };
                // The earlier part only serves a warning, so its corruption is no error.
                read(point.min(*start), point);
                let reach = read(point, Zxid(u64::MAX)).reach?;
                anyhow::ensure!(reach == Reach::Continues || bases.last() == Some(&point), PURGED);
                Ok(())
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
            LogSource::ZooKeeper(dirs) => {
                let mut names = dirs.names()?;
                names.retain(|name| log_zxid(name).is_some());
                names.sort_by_key(|name| log_zxid(name));
                for name in names {
                    let mut log = LogReader::open(&name, BufReader::new(dirs.open(&name)?))?;
                    while let Some(entry) = log.next_entry()? {
                        progress();
                        let header = &entry.header;
                        let header =
                            (Zxid(header.zxid.cast_unsigned()), WallMs(header.time), SessionId(header.session));
                        let steps =
                            if let Txn::Multi(steps) = &entry.txn { steps } else { std::slice::from_ref(&entry.txn) };
                        history.add(source, header, steps.iter().filter_map(zookeeper_write));
                    }
                }
                Ok(())
            }
        }
    }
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

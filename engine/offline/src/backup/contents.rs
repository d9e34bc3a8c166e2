//! The states that a backup can restore, according to the headers of its files.

use super::directory::{BackupDir, FileInfo, Misplaced};
use super::inventory::{Chain, DataFile, Inventory};
use ringkeeper_core::ids::{WallMs, Zxid};
use std::collections::BTreeMap;

/// The files of a backup whose headers are intact.
#[derive(Clone)]
pub struct Contents {
    pub(super) inventory: Inventory,
    file_info: BTreeMap<DataFile, FileInfo>,
    /// Errors of the files that cannot be read. Nothing is restored from them.
    pub damaged: Vec<String>,
}

impl BackupDir {
    /// Reads the headers of all files.
    ///
    /// # Errors
    /// A file belongs to another ensemble, its content does not match its name, or the directory cannot be listed. A
    /// file that cannot be read is only recorded in `damaged`.
    pub fn contents(&self) -> anyhow::Result<Contents> {
        let inventory = self.inventory()?;
        let mut contents = Contents { inventory: inventory.clone(), file_info: BTreeMap::new(), damaged: Vec::new() };
        for file in inventory.files() {
            match self.file_info(file) {
                Ok(file_info) => {
                    contents.file_info.insert(file, file_info);
                }
                Err(error) => contents.exclude(file, error)?,
            }
        }
        Ok(contents)
    }
}

impl Contents {
    /// Leaves out a file that cannot be read. Fails if it is [`Misplaced`].
    pub(super) fn exclude(&mut self, file: DataFile, error: anyhow::Error) -> anyhow::Result<()> {
        if error.is::<Misplaced>() {
            return Err(error);
        }
        self.inventory.exclude(file);
        self.damaged.push(format!("{error:#}"));
        Ok(())
    }

    /// Also leaves out the files that are truncated, or have failed a verification.
    pub fn without_known_corruption(mut self) -> Contents {
        for (file, file_info) in &self.file_info {
            let name = file.name();
            if !file_info.is_complete || self.inventory.corrupt.contains(&name) {
                self.inventory.exclude(*file);
                let problem = if file_info.is_complete { "has failed a verification" } else { "is truncated" };
                self.damaged.push(format!("{name} {problem}"));
            }
        }
        self
    }

    /// Returns the ranges of states that can be restored, oldest first.
    pub fn ranges(&self) -> Vec<Chain> {
        self.inventory.ranges()
    }

    /// Returns the newest state that the backup has reached, even if its files are lost. A rollback lowers it.
    pub fn reached(&self) -> Zxid {
        self.inventory.reached
    }

    /// Returns the time at which a snapshot was taken.
    ///
    /// # Panics
    /// If the backup has no such snapshot with an intact header.
    pub fn snapshot_wall(&self, zxid: Zxid) -> WallMs {
        self.file_info[&DataFile::Snapshot(zxid)].wall
    }

    /// Returns the time of a chain's newest state; 0 for the empty state.
    pub fn last_wall(&self, chain: &Chain) -> WallMs {
        chain.files().next_back().map_or(WallMs(0), |file| self.file_info[&file].wall)
    }

    /// Returns the number of transactions in a chain's files. It includes those that the snapshot covers, and counts
    /// overlaps twice.
    pub fn transactions(&self, chain: &Chain) -> u64 {
        chain.files().map(|file| self.file_info[&file].transactions).sum()
    }
}

//! Opens and inspects a server's directories, which the server may be using at the same time.

use super::stored::{Stored, read};
use crate::directories::Directories;
use crate::files::{names, sync};
use crate::memory::NotEnoughMemory;
use crate::unfinished;
use anyhow::Context as _;
use ringkeeper_txnlog::disk::{Disk, FsDisk, LOCK, ViewDisk};
use ringkeeper_txnlog::epochs::{EPOCHS, Epochs};
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::format::{BLOCK, SegmentHeader, segment_sequence};
use ringkeeper_txnlog::recovery::{Dirs, Loss};
use ringkeeper_zookeeper::Finding;
use std::fs::{File, TryLockError};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Limits the retries of a read that a running server interferes with.
const MAX_READ_ATTEMPTS: u32 = 10;
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Prefix of the names of log segments, including temporary ones.
const SEGMENT_PREFIX: &str = "segment.";

impl Directories {
    /// Opens the directories for reading, without a lock: a server can use them meanwhile.
    ///
    /// # Errors
    /// As `must_exist`.
    pub fn open_read_only(&self) -> anyhow::Result<Dirs> {
        self.must_exist()?;
        Ok(Dirs { log: ViewDisk::new(&self.log), data: ViewDisk::new(&self.data) })
    }

    /// Runs a function that only reads the directories. Files that a running server renames or removes meanwhile can
    /// look like corruption, so while a server runs, any error but a lack of memory is retried, up to
    /// `MAX_READ_ATTEMPTS` in all.
    pub fn read_with_retries<T>(&self, mut attempt: impl FnMut(Dirs) -> anyhow::Result<T>) -> anyhow::Result<T> {
        for _ in 1..MAX_READ_ATTEMPTS {
            match attempt(self.open_read_only()?) {
                Err(error) if self.in_use() && !error.is::<NotEnoughMemory>() => std::thread::sleep(RETRY_DELAY),
                result => return result,
            }
        }
        attempt(self.open_read_only()?)
    }

    /// Opens and locks the directories for this process, and creates missing ones. Returns the log's directory a second
    /// time, as its concrete type.
    pub(crate) fn open_locked(&self) -> Result<(Dirs, Arc<FsDisk>), OpenError> {
        let data = FsDisk::open(&self.data)?;
        let log = if self.log == self.data { Arc::clone(&data) } else { FsDisk::open(&self.log)? };
        Ok((Dirs { log: Arc::clone(&log) as Arc<dyn Disk>, data }, log))
    }

    /// Returns true if a server, a restore or an import has locked the data directory. The log's is not checked.
    pub fn in_use(&self) -> bool {
        // A path that cannot be opened counts as unlocked; reading the directory then reports the error.
        let is_locked = |path: &Path| {
            File::open(path).is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
        };
        // A server also locks the directory, in case the lock file is removed.
        is_locked(&self.data.join(LOCK)) || is_locked(&self.data)
    }

    /// Returns true if every transaction in the log is committed: a standalone server is its own majority. While it
    /// runs, it may not have synced the last ones.
    pub fn is_committed(&self, epochs: Epochs) -> bool {
        !epochs.shared && !self.in_use()
    }

    /// As [`read`]; the server may be running.
    pub fn read_committed(&self) -> anyhow::Result<Stored> {
        self.read_with_retries(read).with_context(|| self.data.display().to_string())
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
        loss.into_iter().chain(recovering).chain(self.check_segment_headers()).collect()
    }

    /// Warns of segments that are shortened, or have a corrupt header. Recovery decides whether that has lost data, and
    /// reports read errors. A running server is not checked, because it rewrites the headers of old segments.
    fn check_segment_headers(&self) -> Vec<Finding> {
        if self.in_use() {
            return Vec::new();
        }
        let check = |name: &String| {
            let file = File::open(self.log.join(name)).ok()?;
            let mut block = [0; BLOCK];
            let read_len = file.read_at(&mut block, 0).ok()?;
            let error = SegmentHeader::parse(&block[..read_len], name, file.metadata().ok()?.len()).err()?;
            Some(Finding::warning(error.to_string()))
        };
        let names = names(&self.log).unwrap_or_default();
        names.iter().filter(|name| segment_sequence(name).is_some()).filter_map(check).collect()
    }

    /// Returns true if the log's directory can be listed, and has a segment.
    pub fn has_log(&self) -> bool {
        names(&self.log).is_ok_and(|names| names.iter().any(|name| name.starts_with(SEGMENT_PREFIX)))
    }

    /// Syncs the log's segments, but not their directory.
    pub(crate) fn sync_log(&self) -> anyhow::Result<()> {
        let names = names(&self.log).with_context(|| format!("reading {}", self.log.display()))?;
        for path in names.iter().filter(|name| name.starts_with(SEGMENT_PREFIX)).map(|name| self.log.join(name)) {
            sync(&path).with_context(|| format!("syncing {}", path.display()))?;
        }
        Ok(())
    }

    /// Fails if a directory cannot be listed or has no Ringkeeper files, if the two are swapped, or if a restore or
    /// import is unfinished. It does not check that the state is complete or intact.
    pub fn must_exist(&self) -> anyhow::Result<()> {
        anyhow::ensure!(
            !unfinished::is_unfinished(&self.data),
            "{} {}; {}",
            self.data.display(),
            unfinished::REASON,
            unfinished::REMEDY
        );
        let is_data_file = |name: &String| name == EPOCHS || name.starts_with("snap.");
        let is_log_file = |name: &String| name.starts_with(SEGMENT_PREFIX);
        let list = |dir: &Path| {
            let names = names(dir).map_err(|e| anyhow::anyhow!("reading {}: {e}", dir.display()))?;
            if !names.iter().any(|name| is_data_file(name) || is_log_file(name)) {
                let is_zookeeper_dir = names.iter().any(|name| name == "version-2");
                let hint =
                    if is_zookeeper_dir { "; it is a ZooKeeper directory: `ringkeeper import` reads it" } else { "" };
                anyhow::bail!("{} contains no Ringkeeper data{hint}", dir.display());
            }
            Ok(names)
        };
        let in_data = list(&self.data)?;
        let in_log = list(&self.log)?;
        if !in_data.iter().any(is_data_file) && !in_log.iter().any(is_log_file) {
            let (data, log) = (self.data.display(), self.log.display());
            anyhow::bail!("the transaction log is in {data} and the data in {log}: swap the two directories");
        }
        Ok(())
    }
}

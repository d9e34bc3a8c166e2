//! Checks a backup's files at the start of a run, and excludes the corrupt ones.

use super::{Anchor, MAX_CHAIN_FILES, NEW_DIRECTORY_ADVICE, Run, Sizes};
use crate::backup::directory::Misplaced;
use crate::backup::frames_file;
use crate::backup::identity::IDENTITY_FILE;
use crate::backup::inventory::DataFile;
use crate::backup::verify::is_io_error;

impl Run<'_> {
    /// Checks the headers and lengths of the newest chain, and the checksums of the newest file. What is corrupt or
    /// unreadable counts as missing, and is fetched again if the server still has it. Removes the temporary files of
    /// killed runs first.
    pub(super) fn prepare(&mut self) -> anyhow::Result<()> {
        self.inventory.temporary.iter().try_for_each(|name| self.dir.remove(name))?;
        self.find_anchor()?;
        self.exclude_marked_files()?;
        self.check_newest_chain()
    }

    /// Sets the anchor to the newest transaction that can be read.
    fn find_anchor(&mut self) -> anyhow::Result<()> {
        // The intact part of a corrupt file still shows which history the backup has.
        while self.anchor.is_none()
            && let Some(newest) = self.inventory.newest_span()
        {
            let file = DataFile::Frames(newest);
            let read = self.dir.file_info(file).and_then(|_| {
                frames_file::read(&self.dir.path.join(newest.name()), |frame| {
                    self.anchor = Some(Anchor::from_frame(frame));
                    Ok(true)
                })
            });
            match read {
                Ok(()) if self.anchor.is_some() => {}
                Ok(()) => self.exclude(file, anyhow::anyhow!("{} has no transactions", file.name()))?,
                Err(error) => self.exclude(file, error)?,
            }
        }
        Ok(())
    }

    /// Excludes the files that have failed an earlier verification, and removes the markers of deleted ones. Fails if
    /// the backup as a whole is marked as corrupt.
    fn exclude_marked_files(&mut self) -> anyhow::Result<()> {
        for name in std::mem::take(&mut self.inventory.corrupt) {
            let path = self.dir.path.display();
            anyhow::ensure!(
                name != IDENTITY_FILE,
                "{path} has failed `ringkeeper restore --verify`, which an older release also reports for formats \
                 that it cannot read: run that command of this release. If it fails again, {NEW_DIRECTORY_ADVICE}"
            );
            match DataFile::parse(&name) {
                Some(file) if self.dir.path.join(&name).exists() => {
                    self.exclude(file, anyhow::anyhow!("{path}/{name} has failed a verification"))?
                }
                _ => self.dir.set_corrupt_marker(&name, false),
            }
        }
        Ok(())
    }

    /// Checks and sums the lengths of the newest chain's snapshot and its last `MAX_CHAIN_FILES` other files. Excluding
    /// a file changes that chain, so the check is repeated.
    fn check_newest_chain(&mut self) -> anyhow::Result<()> {
        loop {
            let chain = self.inventory.newest_chain();
            let excluded_before = self.excluded.len();
            self.sizes = Sizes::default();
            let recent = chain.spans.iter().rev().take(MAX_CHAIN_FILES).copied().map(DataFile::Frames);
            for file in chain.base.map(DataFile::Snapshot).into_iter().chain(recent) {
                match (self.dir.check_length(file), file) {
                    (Ok(file_info), DataFile::Snapshot(_)) => self.sizes.snapshot = file_info.length,
                    (Ok(file_info), DataFile::Frames(_)) => self.sizes.log += file_info.length,
                    (Err(error), _) => self.exclude(file, error)?,
                }
            }
            if self.excluded.len() == excluded_before {
                return Ok(());
            }
        }
    }

    /// Takes a file out of the inventory with a warning. Fails if it is [`Misplaced`].
    fn exclude(&mut self, file: DataFile, error: anyhow::Error) -> anyhow::Result<()> {
        if error.is::<Misplaced>() {
            return Err(error);
        }
        if self.excluded.contains(&file) {
            return Ok(());
        }
        let kind = if is_io_error(&error) { "an unreadable" } else { "a corrupt" };
        (self.warn)(format!("skipped {kind} backup file: {error:#}"));
        self.inventory.exclude(file);
        self.excluded.push(file);
        Ok(())
    }
}

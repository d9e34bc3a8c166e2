//! A backup's file of transactions: a header, then frames end to end as the log has them. See
//! `docs/internals/formats.md`.

use super::inventory::Span;
use super::sync_directory;
use crate::files::create;
use crate::reserve::{Guarded, Reserve};
use anyhow::Context as _;
use ringkeeper_core::frame::{Frame, FrameBuf, MAX_LEN};
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_txnlog::disk::open_without_read_ahead;
pub use ringkeeper_txnlog::frames_header::FramesHeader;
use ringkeeper_txnlog::frames_header::HEADER_LEN;
use std::fs;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

const TEMP_FILE: &str = "frames.tmp";
const BUFFER_BYTES: usize = 1 << 20;
/// Size of the length field that a frame begins with. The length includes the field.
const LENGTH_BYTES: usize = 4;

impl From<FramesHeader> for Span {
    fn from(header: FramesHeader) -> Span {
        Span { prev: header.prev, last: header.last }
    }
}

pub fn file_name(header: FramesHeader) -> String {
    Span::from(header).name()
}

pub fn read_head(file: &mut impl Read) -> anyhow::Result<FramesHeader> {
    let mut bytes = [0; HEADER_LEN];
    read_exact(file, &mut bytes).context("at offset 0")?;
    FramesHeader::decode(&bytes).map_err(anyhow::Error::msg)
}

/// Writes a file, which gets its name only when it is complete.
pub(super) struct FramesWriter {
    dir: PathBuf,
    /// Created for the first transaction.
    file: Option<BufWriter<Guarded>>,
    reserve: Reserve,
    header: FramesHeader,
    /// The first error, after which nothing more is written.
    error: Option<anyhow::Error>,
}

impl FramesWriter {
    pub(super) fn new(dir: &Path, prev: Zxid, reserve: Reserve) -> FramesWriter {
        let header = FramesHeader { prev, last: prev, frames: 0, bytes: 0, ensemble: 0, wall: WallMs(0) };
        FramesWriter { dir: dir.to_owned(), file: None, reserve, header, error: None }
    }

    /// Returns false after an error, which [`FramesWriter::finish`] reports.
    pub(super) fn add(&mut self, frame: &Frame<'_>) -> bool {
        if self.error.is_none() {
            self.error = self.write(frame).err();
        }
        self.error.is_none()
    }

    fn write(&mut self, frame: &Frame<'_>) -> anyhow::Result<()> {
        let (last, prev) = (self.header.last, frame.prev_zxid());
        anyhow::ensure!(prev == last, "transaction {} follows {prev}, the backup ends at {last}", frame.zxid());
        let file = match &mut self.file {
            Some(file) => file,
            None => {
                let file = self.reserve.guard(create(&self.dir.join(TEMP_FILE))?);
                let file = self.file.insert(BufWriter::with_capacity(BUFFER_BYTES, file));
                // `finish` fills in the header, when the totals are known.
                file.write_all(&[0; HEADER_LEN])?;
                file
            }
        };
        file.write_all(frame.as_bytes())?;
        self.header.last = frame.zxid();
        self.header.wall = frame.wall();
        self.header.frames += 1;
        self.header.bytes += frame.as_bytes().len() as u64;
        Ok(())
    }

    /// Completes the file: once this returns, it is on the disk and has its name. Without transactions there is no
    /// file.
    pub(super) fn finish(mut self, ensemble: u64) -> anyhow::Result<FramesHeader> {
        let (header, tmp) = (FramesHeader { ensemble, ..self.header }, self.dir.join(TEMP_FILE));
        let written = self.error.take().map_or(Ok(()), Err).and_then(|()| {
            let Some(file) = &mut self.file else { return Ok(()) };
            file.flush()?;
            file.get_ref().file().write_all_at(&header.encode(), 0)?;
            file.get_ref().file().sync_all()?;
            // SMB cannot rename an open file, and some FUSE file systems store a file only when it is closed.
            self.file = None;
            fs::rename(&tmp, self.dir.join(file_name(header)))?;
            Ok(sync_directory(&self.dir)?)
        });
        written.with_context(|| format!("writing {}", tmp.display())).map(|()| header)
    }
}

impl Drop for FramesWriter {
    fn drop(&mut self) {
        if self.file.take().is_some() {
            // A leftover only takes space until the next run.
            let _ = fs::remove_file(self.dir.join(TEMP_FILE));
        }
    }
}

/// Passes the transactions of a file to `each` in order, every one verified, until it returns false.
pub(super) fn read(path: &Path, mut each: impl FnMut(&Frame<'_>) -> anyhow::Result<bool>) -> anyhow::Result<()> {
    let read = open_without_read_ahead(path).map_err(anyhow::Error::from).and_then(|file| read_frames(file, &mut each));
    read.with_context(|| path.display().to_string())
}

/// Passes the transactions in the content of a file to `each` in order, every one verified, until it returns false.
pub fn read_frames(file: impl Read, each: &mut impl FnMut(&Frame<'_>) -> anyhow::Result<bool>) -> anyhow::Result<()> {
    let mut file = BufReader::with_capacity(BUFFER_BYTES, file);
    let header = read_head(&mut file)?;
    let mut last = header.prev;
    let mut at = HEADER_LEN as u64;
    let mut buffer = FrameBuf::new();
    for _ in 0..header.frames {
        let location = || format!("at offset {at}, after transaction {last}");
        let mut len_field = [0; LENGTH_BYTES];
        read_exact(&mut file, &mut len_field).with_context(location)?;
        let frame_len = u32::from_le_bytes(len_field) as usize;
        anyhow::ensure!(
            (LENGTH_BYTES..=MAX_LEN).contains(&frame_len),
            "{}: invalid transaction length of {frame_len} bytes",
            location()
        );
        buffer.clear();
        buffer.extend_from_slice(&len_field);
        buffer.resize(frame_len, 0);
        read_exact(&mut file, &mut buffer[LENGTH_BYTES..]).with_context(location)?;
        let parsed = Frame::parse(&buffer).with_context(location)?;
        let (prev, zxid) = (parsed.prev_zxid(), parsed.zxid());
        anyhow::ensure!(prev == last, "at offset {at}: transaction {zxid} follows {prev}, not {last}");
        if !each(&parsed)? {
            return Ok(());
        }
        last = zxid;
        at += frame_len as u64;
    }
    anyhow::ensure!(last == header.last, "the file ends with transaction {last}, not {}", header.last);
    Ok(())
}

fn read_exact(file: &mut impl Read, bytes: &mut [u8]) -> anyhow::Result<()> {
    match file.read_exact(bytes) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => anyhow::bail!("the file is truncated"),
        read => Ok(read?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::fixtures::{frame, frames_file};

    #[test]
    fn frames_round_trip_and_any_corrupt_byte_is_detected() {
        let tmp = tempfile::tempdir().unwrap();
        let written = frames_file(tmp.path(), 7, 4, &[(5, 5000), (6, 6000), (7, 7000), (8, 8000)]);
        assert_eq!((written.frames, written.wall, written.last), (4, WallMs(8000), Zxid(8)));
        let path = tmp.path().join(file_name(written));
        assert_eq!(read_head(&mut fs::File::open(&path).unwrap()).unwrap(), written);
        let zxids = |path: &Path| {
            let mut zxids = Vec::new();
            read(path, |frame| {
                zxids.push(frame.zxid().0);
                Ok(true)
            })
            .map(|()| zxids)
        };
        assert_eq!(zxids(&path).unwrap(), [5, 6, 7, 8]);
        let good = std::fs::read(&path).unwrap();
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 1 << (at % 8);
            std::fs::write(&path, &bad).unwrap();
            assert!(zxids(&path).is_err(), "byte {at}");
        }
        std::fs::write(&path, &good[..good.len() - 1]).unwrap();
        assert!(zxids(&path).is_err());
    }

    #[test]
    fn gap_is_rejected_and_no_frames_create_no_file() {
        let tmp = tempfile::tempdir().unwrap();
        let mut writer = FramesWriter::new(tmp.path(), Zxid(3), Reserve::default());
        assert!(writer.add(&Frame::parse(&frame(3, 4, 0)).unwrap()));
        assert!(!writer.add(&Frame::parse(&frame(5, 6, 0)).unwrap()));
        assert!(writer.finish(7).is_err());
        assert_eq!(frames_file(tmp.path(), 7, 4, &[]).frames, 0);
        assert_eq!(std::fs::read_dir(tmp.path()).unwrap().count(), 0);
    }
}

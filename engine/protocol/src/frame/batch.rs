//! A batch of consecutive frames in one buffer.

use super::{CHECKED_FROM, Frame, FrameBuf, FrameError, field, u32_at};
use crate::checksum::{self, MIN_DERIVE_LEN};
use crate::ids::Zxid;
use core::ops::Range;
use std::sync::Arc;
use thiserror::Error;

/// Reason why a buffer is not a valid [`FrameBatch`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum BatchError {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("frame {0} does not follow its predecessor")]
    BrokenChain(Zxid),
    #[error("the batch has no frames")]
    Empty,
}

/// One or more consecutive frames, laid end to end. They are sent, logged and applied together.
pub struct FrameBatch {
    bytes: FrameBuf,
    count: u32,
    /// Length of the last frame.
    last_len: u32,
    first: Zxid,
    last: Zxid,
    /// Zxid of the transaction before the batch.
    prev: Zxid,
}

impl FrameBatch {
    /// Takes a buffer of whole frames that this process has built or verified.
    ///
    /// # Panics
    /// If it is empty, or the frames do not form a chain.
    #[inline]
    pub fn new(bytes: FrameBuf) -> FrameBatch {
        assert!(!bytes.is_empty(), "a batch holds at least one frame");
        let first_frame = Frame::trusted(&bytes);
        let (first, prev) = (first_frame.zxid(), first_frame.prev_zxid());
        let (mut count, mut last, mut last_len) = (0, prev, 0);
        for frame in (Frames { rest: &bytes }) {
            assert_eq!(frame.prev_zxid(), last, "frames of a batch form a chain");
            (last, last_len) = (frame.zxid(), frame.bytes.len() as u32);
            count += 1;
        }
        FrameBatch { bytes, count, last_len, first, last, prev }
    }

    /// Takes a buffer from another source, after checking every frame and the chain that they form.
    pub fn verified(bytes: FrameBuf) -> Result<FrameBatch, BatchError> {
        let (mut rest, mut last): (&[u8], Option<Zxid>) = (&bytes, None);
        while !rest.is_empty() {
            let frame = Frame::parse(rest)?;
            let follows = last.is_none_or(|last| frame.prev_zxid() == last) && frame.prev_zxid() < frame.zxid();
            if !follows {
                return Err(BatchError::BrokenChain(frame.zxid()));
            }
            last = Some(frame.zxid());
            rest = &rest[frame.as_bytes().len()..];
        }
        if last.is_none() {
            return Err(BatchError::Empty);
        }
        Ok(FrameBatch::new(bytes))
    }

    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the capacity of the batch's buffer, in bytes.
    #[inline]
    pub fn allocated(&self) -> usize {
        self.bytes.capacity()
    }

    /// Continues `crc` over the whole frames in this byte range. If the batch's frames are long on average, their
    /// stored checksums are combined instead of scanning their bytes.
    pub fn append_checksum(&self, crc: u32, range: Range<usize>) -> u32 {
        let rest = &self.bytes[range];
        if self.bytes.len() < MIN_DERIVE_LEN * self.count as usize {
            return checksum::append(crc, rest);
        }
        Frames { rest }.fold(crc, |crc, Frame { bytes }| {
            let (prefix, checked) = bytes.split_at(CHECKED_FROM);
            checksum::combine(checksum::append(crc, prefix), u32_at(prefix, field::CRC.start), checked.len() as u32)
        })
    }

    #[inline]
    pub fn count(&self) -> u32 {
        self.count
    }

    #[inline]
    pub fn first(&self) -> Zxid {
        self.first
    }

    #[inline]
    pub fn last(&self) -> Zxid {
        self.last
    }

    #[inline]
    pub fn last_frame(&self) -> Frame<'_> {
        Frame::trusted(&self.bytes[self.bytes.len() - self.last_len as usize..])
    }

    /// Returns the zxid of the transaction before the batch.
    #[inline]
    pub fn prev(&self) -> Zxid {
        self.prev
    }

    /// Copies the frames whose zxid is not above `to`; `None` if there is none.
    #[inline]
    pub fn through(&self, to: Zxid) -> Option<Arc<FrameBatch>> {
        self.filtered(|zxid| zxid <= to)
    }

    /// Copies the frames whose zxid is above `after`; `None` if there is none.
    #[inline]
    pub fn after(&self, after: Zxid) -> Option<Arc<FrameBatch>> {
        self.filtered(|zxid| zxid > after)
    }

    /// Copies the frames that `keep` accepts, which must be consecutive.
    fn filtered(&self, keep: impl Fn(Zxid) -> bool) -> Option<Arc<FrameBatch>> {
        let mut bytes = FrameBuf::new();
        for frame in self.frames().filter(|frame| keep(frame.zxid())) {
            bytes.extend_from_slice(frame.as_bytes());
        }
        (!bytes.is_empty()).then(|| Arc::new(FrameBatch::new(bytes)))
    }

    #[inline]
    pub fn frames(&self) -> Frames<'_> {
        Frames { rest: &self.bytes }
    }
}

impl core::fmt::Debug for FrameBatch {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "FrameBatch({}..={}, {} frames, {} bytes)", self.first, self.last, self.count, self.bytes.len())
    }
}

impl PartialEq for FrameBatch {
    #[inline]
    fn eq(&self, other: &FrameBatch) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl Eq for FrameBatch {}

impl core::hash::Hash for FrameBatch {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        self.as_bytes().hash(state);
    }
}

/// Walks frames that this process has built or verified.
#[derive(Clone, Debug)]
pub struct Frames<'a> {
    /// Whole frames that have not been returned yet.
    pub rest: &'a [u8],
}

impl<'a> Iterator for Frames<'a> {
    type Item = Frame<'a>;

    #[inline]
    fn next(&mut self) -> Option<Frame<'a>> {
        if self.rest.is_empty() {
            return None;
        }
        let frame = Frame::trusted(self.rest);
        self.rest = &self.rest[frame.as_bytes().len()..];
        Some(frame)
    }
}

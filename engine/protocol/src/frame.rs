//! The frame: one transaction as one byte string, made once by the leader and never re-encoded. The same bytes go to
//! the followers, into every log and into catch-up, and are read in place when the transaction is applied.
//!
//! All integers are little-endian. A frame starts 16-aligned in memory and its length is a multiple of 16, so frames
//! laid end to end keep their bodies aligned for in-place reading.
//!
//! ```text
//!  off size field
//!    0   4  len         bytes of the whole frame: header, body, padding
//!    4   4  crc         CRC-32C of bytes 8..len
//!    8   2  magic       0x5A01: also the version of header and body
//!   10   1  kind        1 = transaction
//!   11   1  flags       0
//!   12   4  body_len    exact length of the archived body, at most len - 64
//!   16   8  zxid
//!   24   8  prev_zxid   zxid of the frame before it in the order: a gap or a stale tail cannot go unnoticed
//!   32   8  session     0 for the server's own transactions
//!   40   8  wall_ms     the leader's wall clock
//!   48   4  cxid        the client's request number
//!   52   4  txn_type    ZooKeeper's opcode: a log can be listed without decoding bodies
//!   56   8  tag         number of the request in the ensemble, see `Tag`; 0 without a client request
//!   64  ..  body        see `txn`, then zeros up to a multiple of 16
//! ```
//!
//! Nothing in a frame depends on the server that stores it (no offsets, no segment generation).
//! [`FORMAT_LEVEL`] versions what frames and the other stored data may contain.

use crate::checksum::{self, MIN_DERIVE_LEN};
use crate::ids::{SessionId, Tag, WallMs, Zxid};
use core::ops::Range;
use rkyv::util::AlignedVec;
use std::sync::Arc;
use thiserror::Error;

/// Newest level of stored formats that this release reads. Release 0.1.0 has level 0. A feature compares the level
/// with its own constant, never with this one.
pub const FORMAT_LEVEL: u32 = LEVEL_SUBTREE_RESTORE;
/// From this level on, new disks are admitted by a transaction, and session passwords are random.
pub const LEVEL_ADMISSIONS: u32 = 1;
/// From this level on, a create in a multi may raise its parent's sequence counter by more than one.
pub const LEVEL_SUBTREE_RESTORE: u32 = 2;

/// Buffer that frames are built in and read from: 16-aligned.
pub type FrameBuf = AlignedVec<16>;

pub const HEADER_LEN: usize = 64;
/// Alignment and length granularity of frames.
pub const ALIGN: usize = 16;
/// Longest frame that is ever made or accepted. A request is at most `jute.maxbuffer`, which is capped below this.
pub const MAX_LEN: usize = 64 << 20;

/// Byte positions of the header fields.
mod field {
    use core::ops::Range;

    pub(super) const LEN: Range<usize> = 0..4;
    pub(super) const CRC: Range<usize> = 4..8;
    pub(super) const MAGIC: Range<usize> = 8..10;
    pub(super) const KIND: usize = 10;
    pub(super) const BODY_LEN: Range<usize> = 12..16;
    pub(super) const ZXID: Range<usize> = 16..24;
    pub(super) const PREV_ZXID: Range<usize> = 24..32;
    pub(super) const SESSION: Range<usize> = 32..40;
    pub(super) const WALL: Range<usize> = 40..48;
    pub(super) const CXID: Range<usize> = 48..52;
    pub(super) const TXN_TYPE: Range<usize> = 52..56;
    pub(super) const TAG: Range<usize> = 56..64;
}

/// Offset of the first byte that a frame's checksum covers.
const CHECKED_FROM: usize = field::CRC.end;
const MAGIC: u16 = 0x5A01;
const KIND_TXN: u8 = 1;

/// Fields of the header that the leader sets for a transaction; see the module.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FrameHeader {
    pub zxid: Zxid,
    pub prev_zxid: Zxid,
    pub session: SessionId,
    pub wall: WallMs,
    pub cxid: i32,
    pub txn_type: i32,
    pub tag: Tag,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum FrameError {
    #[error("frame is truncated: {have} of {need} bytes")]
    Short { have: usize, need: usize },
    #[error("invalid frame length {0}")]
    Length(u32),
    #[error("invalid body length {body_len} in a frame of {len} bytes")]
    BodyLength { body_len: u32, len: u32 },
    #[error("frame checksum mismatch: stored {stored:08x}, computed {computed:08x}")]
    Checksum { stored: u32, computed: u32 },
    #[error("unknown frame magic {magic:04x} or kind {kind}")]
    Unknown { magic: u16, kind: u8 },
    /// A bug of the caller.
    #[error("frame is not 16-aligned in memory")]
    Misaligned,
}

/// A verified frame, borrowed from the buffer that holds it.
#[derive(Clone, Copy, Debug)]
pub struct Frame<'a> {
    bytes: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Checks the header and checksum of the frame at the start of `bytes`, but not the encoding of its body. Bytes
    /// after it are ignored; they start at `as_bytes().len()`.
    pub fn parse(bytes: &'a [u8]) -> Result<Frame<'a>, FrameError> {
        if bytes.len() < HEADER_LEN {
            return Err(FrameError::Short { have: bytes.len(), need: HEADER_LEN });
        }
        if !(bytes.as_ptr() as usize).is_multiple_of(ALIGN) {
            return Err(FrameError::Misaligned);
        }
        let len = u32_at(bytes, field::LEN.start);
        let need = len as usize;
        if !(HEADER_LEN..=MAX_LEN).contains(&need) || !need.is_multiple_of(ALIGN) {
            return Err(FrameError::Length(len));
        }
        if bytes.len() < need {
            return Err(FrameError::Short { have: bytes.len(), need });
        }
        let frame = Frame { bytes: &bytes[..need] };
        let (stored, computed) = (u32_at(bytes, field::CRC.start), checksum::crc32c(&bytes[CHECKED_FROM..need]));
        if stored != computed {
            return Err(FrameError::Checksum { stored, computed });
        }
        let (magic, kind) = (u16_at(bytes, field::MAGIC.start), bytes[field::KIND]);
        if magic != MAGIC || kind != KIND_TXN {
            return Err(FrameError::Unknown { magic, kind });
        }
        let body_len = u32_at(bytes, field::BODY_LEN.start);
        if body_len as usize > need - HEADER_LEN {
            return Err(FrameError::BodyLength { body_len, len });
        }
        Ok(frame)
    }

    /// Returns the frame at the start of `bytes`, which this process has built or verified before.
    ///
    /// # Panics
    /// If its length is less than a header, or exceeds `bytes`.
    #[inline]
    pub fn trusted(bytes: &'a [u8]) -> Frame<'a> {
        let need = u32_at(bytes, field::LEN.start) as usize;
        assert!(need >= HEADER_LEN && need <= bytes.len(), "trusted frame of {need} bytes in {}", bytes.len());
        Frame { bytes: &bytes[..need] }
    }

    /// Returns the frame as it is sent and stored.
    #[inline]
    pub fn as_bytes(&self) -> &'a [u8] {
        self.bytes
    }

    #[inline]
    pub fn body(&self) -> &'a [u8] {
        &self.bytes[HEADER_LEN..HEADER_LEN + u32_at(self.bytes, field::BODY_LEN.start) as usize]
    }

    /// Returns the CRC-32C of `value`. If it lies within this frame, fills about half of it or more, and has at least
    /// `MIN_DERIVE_LEN` bytes, the result is derived from the frame's checksum. That saves a scan, and yields the
    /// checksum of the value as the leader wrote it.
    #[inline]
    pub fn checksum_of(&self, value: &[u8]) -> u32 {
        let checked = &self.bytes[CHECKED_FROM..];
        let is_worth_deriving = value.len() >= MIN_DERIVE_LEN.max(checked.len() / 2);
        match is_worth_deriving.then(|| range_within(checked, value)).flatten() {
            Some(Range { start, end }) => checksum::derive_middle(
                u32_at(self.bytes, field::CRC.start),
                &checked[..start],
                value.len() as u32,
                &checked[end..],
            ),
            None => checksum::crc32c(value),
        }
    }

    #[inline]
    pub fn zxid(&self) -> Zxid {
        Zxid(u64_at(self.bytes, field::ZXID.start))
    }

    #[inline]
    pub fn prev_zxid(&self) -> Zxid {
        Zxid(u64_at(self.bytes, field::PREV_ZXID.start))
    }

    #[inline]
    pub fn session(&self) -> SessionId {
        SessionId(u64_at(self.bytes, field::SESSION.start) as i64)
    }

    #[inline]
    pub fn wall(&self) -> WallMs {
        WallMs(u64_at(self.bytes, field::WALL.start) as i64)
    }

    #[inline]
    pub fn cxid(&self) -> i32 {
        u32_at(self.bytes, field::CXID.start) as i32
    }

    #[inline]
    pub fn txn_type(&self) -> i32 {
        u32_at(self.bytes, field::TXN_TYPE.start) as i32
    }

    #[inline]
    pub fn tag(&self) -> Tag {
        Tag(u64_at(self.bytes, field::TAG.start))
    }
}

/// Appends one frame to `out`; `write_body` appends the archived body after the header that is reserved for it.
/// Returns the length of the frame.
///
/// # Panics
/// If `out` does not end on a 16-byte boundary, `zxid` is not above `prev_zxid`, or the frame would exceed [`MAX_LEN`]:
/// requests are bounded far below.
pub fn encode(out: &mut FrameBuf, header: &FrameHeader, write_body: impl FnOnce(&mut FrameBuf)) -> usize {
    let start = out.len();
    assert!(start.is_multiple_of(ALIGN), "frames are laid end to end on 16-byte boundaries");
    assert!(header.prev_zxid < header.zxid, "the order of zxids rises");
    out.extend_from_slice(&[0; HEADER_LEN]);
    write_body(out);
    let body_len = out.len() - start - HEADER_LEN;
    let len = (HEADER_LEN + body_len).next_multiple_of(ALIGN);
    assert!(len <= MAX_LEN, "frame of {len} bytes");
    out.resize(start + len, 0);
    let bytes = &mut out[start..];
    bytes[field::LEN].copy_from_slice(&(len as u32).to_le_bytes());
    bytes[field::MAGIC].copy_from_slice(&MAGIC.to_le_bytes());
    bytes[field::KIND] = KIND_TXN;
    bytes[field::BODY_LEN].copy_from_slice(&(body_len as u32).to_le_bytes());
    bytes[field::ZXID].copy_from_slice(&header.zxid.0.to_le_bytes());
    bytes[field::PREV_ZXID].copy_from_slice(&header.prev_zxid.0.to_le_bytes());
    bytes[field::SESSION].copy_from_slice(&header.session.0.to_le_bytes());
    bytes[field::WALL].copy_from_slice(&header.wall.0.to_le_bytes());
    bytes[field::CXID].copy_from_slice(&header.cxid.to_le_bytes());
    bytes[field::TXN_TYPE].copy_from_slice(&header.txn_type.to_le_bytes());
    bytes[field::TAG].copy_from_slice(&header.tag.0.to_le_bytes());
    let crc = checksum::crc32c(&bytes[CHECKED_FROM..]);
    bytes[field::CRC].copy_from_slice(&crc.to_le_bytes());
    len
}

/// Returns where `part` lies in the memory of `whole`, if it does.
#[inline]
pub fn range_within(whole: &[u8], part: &[u8]) -> Option<Range<usize>> {
    let start = part.as_ptr().addr().checked_sub(whole.as_ptr().addr())?;
    Some(start..start + part.len()).filter(|range| range.end <= whole.len())
}

#[inline]
fn u16_at(bytes: &[u8], offset: usize) -> u16 {
    u16::from_le_bytes([bytes[offset], bytes[offset + 1]])
}

/// Reads a little-endian integer at this offset. Panics if the slice is too short.
#[inline]
pub fn u32_at(bytes: &[u8], offset: usize) -> u32 {
    u32::from_le_bytes(*bytes[offset..].first_chunk().expect("four bytes"))
}

/// Like [`u32_at`], for eight bytes.
#[inline]
pub fn u64_at(bytes: &[u8], offset: usize) -> u64 {
    u64::from_le_bytes(*bytes[offset..].first_chunk().expect("eight bytes"))
}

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

/// Distinguishes a transaction from one that has the same zxid in another history.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Fingerprint {
    pub prev: Zxid,
    pub zxid: Zxid,
    /// Hash of the time and the request. The frame's checksum would not do: in a takeover, each server encodes
    /// ZooKeeper's transactions itself, and the result depends on the snapshot that it began with.
    pub origin: u64,
}

impl Fingerprint {
    /// Returns true if the two have the same zxid but different origins, so no history can have both. `prev` is not
    /// compared.
    pub fn contradicts(&self, other: &Fingerprint) -> bool {
        self.zxid == other.zxid && self.origin != other.origin
    }
}

impl Frame<'_> {
    #[inline]
    pub fn fingerprint(&self) -> Fingerprint {
        let fields = [self.wall().0 as u64, self.session().0 as u64, self.cxid() as u64, self.tag().0];
        // A multiplicative hash; the factor is 2^64 divided by the golden ratio.
        let mix = |hash: u64, field: u64| (hash.rotate_left(29) ^ field).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        Fingerprint { prev: self.prev_zxid(), zxid: self.zxid(), origin: fields.into_iter().fold(0, mix) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(zxid: u64) -> FrameHeader {
        FrameHeader {
            zxid: Zxid(zxid),
            prev_zxid: Zxid(zxid - 1),
            session: SessionId(-5),
            wall: WallMs(1_700_000_000_123),
            cxid: -2,
            txn_type: -11,
            tag: Tag(0x0203_0405_0607_0809),
        }
    }

    fn encoded_frame(zxid: u64, body: &[u8]) -> FrameBuf {
        let mut buf = FrameBuf::new();
        encode(&mut buf, &header(zxid), |out| out.extend_from_slice(body));
        buf
    }

    #[test]
    fn a_frame_reads_back_as_it_was_written() {
        let buf = encoded_frame(7, b"some body");
        let frame = Frame::parse(&buf).unwrap();
        assert_eq!(frame.zxid(), Zxid(7));
        assert_eq!(frame.prev_zxid(), Zxid(6));
        assert_eq!(frame.session(), SessionId(-5));
        assert_eq!(frame.wall(), WallMs(1_700_000_000_123));
        assert_eq!((frame.cxid(), frame.txn_type()), (-2, -11));
        assert_eq!(frame.body(), b"some body");
        assert_eq!(buf.len() % ALIGN, 0);
    }

    #[test]
    fn every_flipped_bit_is_detected() {
        let buf = encoded_frame(7, b"some body");
        for bit in 0..buf.len() * 8 {
            let mut bad = buf.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(Frame::parse(&bad).is_err(), "bit {bit}");
        }
    }

    /// A bit is flipped after encoding. Derived checksums still match the original bytes, which a rescan would not.
    #[test]
    fn long_frames_are_not_scanned_again_for_values_and_batches() {
        let value = ringkeeper_base::rng::SplitMix64::new(56).bytes(20_001);
        let mut buf = encoded_frame(7, &[b"path", &value[..], b"fields"].concat());
        let (first_len, at) = (buf.len(), HEADER_LEN + 4..HEADER_LEN + 4 + value.len());
        encode(&mut buf, &header(8), |out| out.extend_from_slice(b"short"));
        let (both, second) = (crc32c::crc32c_append(9, &buf), crc32c::crc32c_append(9, &buf[first_len..]));
        buf[at.start + 1_000] ^= 4;
        let (frame, batch) = (Frame::trusted(&buf), FrameBatch::new(buf.clone()));
        assert_eq!(frame.checksum_of(&buf[at.clone()]), crc32c::crc32c(&value));
        assert_eq!(batch.append_checksum(9, 0..buf.len()), both);
        assert_eq!(batch.append_checksum(9, first_len..buf.len()), second);
        for other in [&value[1..], &buf[at.start..at.start + 2_000], &[]] {
            assert_eq!(frame.checksum_of(other), crc32c::crc32c(other));
        }
    }

    #[test]
    fn every_truncation_is_detected() {
        let buf = encoded_frame(7, b"some body");
        for len in 0..buf.len() {
            assert!(matches!(Frame::parse(&buf[..len]), Err(FrameError::Short { .. })), "{len}");
        }
    }

    #[test]
    fn batch_reports_its_zxid_range() {
        let mut buf = encoded_frame(7, b"a");
        encode(&mut buf, &header(8), |out| out.extend_from_slice(b"bb"));
        let batch = FrameBatch::new(buf);
        assert_eq!((batch.prev(), batch.first(), batch.last(), batch.count()), (Zxid(6), Zxid(7), Zxid(8), 2));
        assert_eq!(batch.frames().map(|f| f.body().len()).collect::<Vec<_>>(), [1, 2]);
    }

    #[test]
    fn body_that_exceeds_its_frame_is_reported_with_its_length() {
        let mut buf = encoded_frame(7, b"a");
        buf[field::BODY_LEN].copy_from_slice(&17u32.to_le_bytes());
        let crc = checksum::crc32c(&buf[CHECKED_FROM..]);
        buf[field::CRC].copy_from_slice(&crc.to_le_bytes());
        assert_eq!(Frame::parse(&buf).unwrap_err(), FrameError::BodyLength { body_len: 17, len: 80 });
    }
}

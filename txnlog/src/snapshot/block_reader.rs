//! Decodes the sequence of blocks in a snapshot, from a local file or from chunks that another server sends.

use super::block::{BLOCK_HEADER, BlockHeader, Codec, TOTALS_BYTES, Totals};
use super::{MAX_BLOCK, snapshot_name};
use crate::disk::{DiskFile, Window};
use crate::error::{Corruption, IoContext, OpenError};
use crate::format::BLOCK;
use ringkeeper_base::workers::Workers;
use ringkeeper_protocol::ids::Zxid;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use zstd::bulk::Decompressor;

/// The blocks of a snapshot file, which are read once, in order. Each is checked against its checksum.
pub struct Blocks {
    name: String,
    zxid: Zxid,
    source: Source,
    /// Length of the file, including its header.
    len: u64,
    /// Offset of the next block in the file.
    offset: u64,
    totals: Totals,
    has_ended: bool,
    /// The blocks that are being decompressed, with their headers.
    stored: Vec<u8>,
    /// One for each worker.
    decompressors: Vec<Decompressor<'static>>,
}

enum Source {
    File(Window<Arc<dyn DiskFile>>),
    /// `chunk` begins at byte `start` of the file, and the later chunks arrive through `receiver`.
    Chunks {
        chunk: Arc<[u8]>,
        start: u64,
        receiver: Receiver<Arc<[u8]>>,
    },
}

impl Blocks {
    fn new(name: String, zxid: Zxid, source: Source, len: u64) -> Blocks {
        Blocks {
            name,
            zxid,
            source,
            len,
            offset: BLOCK as u64,
            totals: Totals::default(),
            has_ended: false,
            stored: Vec::new(),
            decompressors: Vec::new(),
        }
    }

    pub(super) fn from_file(name: String, zxid: Zxid, file: Arc<dyn DiskFile>, len: u64) -> Blocks {
        Blocks::new(name, zxid, Source::File(Window::new(file, len)), len)
    }

    /// Reads another server's file while it arrives, from the results of [`Blocks::read_stored`] there. `total` is the
    /// sum of their lengths.
    pub fn from_chunks(zxid: Zxid, total: u64, chunks: Receiver<Arc<[u8]>>) -> Blocks {
        let source = Source::Chunks { chunk: Arc::default(), start: BLOCK as u64, receiver: chunks };
        Blocks::new(snapshot_name(zxid), zxid, source, total.saturating_add(BLOCK as u64))
    }

    /// Moves on to the next chunk if the current one is used up. Returns false at the end, and while that chunk has not
    /// arrived.
    pub fn poll_input(&mut self) -> bool {
        if let Source::Chunks { chunk, start, receiver } = &mut self.source
            && self.offset == *start + chunk.len() as u64
        {
            let Ok(next) = receiver.try_recv() else { return false };
            *chunk = next;
            *start = self.offset;
        }
        !self.has_ended
    }

    /// Returns true if everything was read, and matches the totals in the last block.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Returns the bytes read so far and the total, both without the file's header.
    pub fn position(&self) -> (u64, u64) {
        (self.offset - BLOCK as u64, self.len - BLOCK as u64)
    }

    /// Returns the CRC-32C of all bytes that [`Blocks::read_state`] has returned.
    pub fn state_crc(&self) -> u32 {
        self.totals.raw_crc
    }

    /// Returns the next bytes of the file: whole blocks, until there are `min_bytes` bytes or the file ends.
    pub fn read_stored(&mut self, min_bytes: usize) -> Result<Vec<u8>, OpenError> {
        let mut stored = Vec::new();
        while !self.has_ended && stored.len() < min_bytes {
            self.read_block(&mut stored)?;
        }
        Ok(stored)
    }

    /// Replaces `state` by the next bytes of the state: those of whole blocks, until there are `min_bytes` or
    /// [no more have arrived](Blocks::poll_input).
    pub fn read_state(
        &mut self,
        min_bytes: usize,
        workers: &dyn Workers,
        state: &mut Vec<u8>,
    ) -> Result<(), OpenError> {
        let (start, mut stored) = (self.offset, std::mem::take(&mut self.stored));
        stored.clear();
        let (mut headers, mut len) = (Vec::new(), 0);
        while len < min_bytes && self.poll_input() {
            let at = stored.len();
            let header = self.read_block(&mut stored)?;
            if header.codec != Codec::End {
                headers.push((at, header));
                len += header.raw as usize;
            }
        }
        while self.decompressors.len() < workers.count().min(headers.len()) {
            self.decompressors.push(Decompressor::new().context(|| "starting zstd".into())?);
        }
        state.resize(len, 0);
        let mut rest = &mut state[..];
        let with_output = |(at, header): (usize, BlockHeader)| {
            (at, header, rest.split_off_mut(..header.raw as usize).expect("the lengths were added up"))
        };
        let mut blocks: Vec<_> = headers.into_iter().map(with_output).collect();
        let per_worker = blocks.len().div_ceil(workers.count()).max(1);
        let results =
            workers.map(blocks.chunks_mut(per_worker).zip(&mut self.decompressors), |(blocks, decompressor)| {
                blocks.iter_mut().try_for_each(|(at, header, raw)| {
                    let bytes = &stored[*at + BLOCK_HEADER..][..header.stored as usize];
                    decompress(decompressor, header, bytes, raw)
                        .map_err(|description| (start + *at as u64, description))
                })
            });
        self.stored = stored;
        results.into_iter().collect::<Result<(), _>>().map_err(|(at, description)| self.corruption_at(at, description))
    }

    fn corruption(&self, description: impl Into<String>) -> OpenError {
        self.corruption_at(self.offset, description)
    }

    fn corruption_at(&self, at: u64, description: impl Into<String>) -> OpenError {
        Corruption::new(&self.name, at, description).between(None, Some(self.zxid)).into()
    }

    /// Returns `len` bytes from the current offset.
    fn peek(&mut self, len: usize) -> Result<&[u8], OpenError> {
        let (at, end) = (self.offset, self.offset + len as u64);
        let is_inside = end <= self.len;
        let bytes = match &mut self.source {
            Source::File(window) if is_inside => {
                let from = at / BLOCK as u64 * BLOCK as u64;
                let aligned_len = end.next_multiple_of(BLOCK as u64).min(self.len) - from;
                let read =
                    window.slice(from, aligned_len as usize).map_err(|e| Corruption::unreadable(&self.name, at, &e))?;
                &read[(at - from) as usize..]
            }
            Source::Chunks { chunk, start, .. } if is_inside => &chunk[(at - *start) as usize..],
            _ => &[],
        };
        let truncated = || Corruption::new(&self.name, at, "the snapshot is truncated").between(None, Some(self.zxid));
        bytes.get(..len).ok_or_else(|| truncated().into())
    }

    /// Appends the next block to `out`, with its header, and the last one with its padding.
    fn read_block(&mut self, out: &mut Vec<u8>) -> Result<BlockHeader, OpenError> {
        let Some(header) = BlockHeader::parse(self.peek(BLOCK_HEADER)?) else {
            return Err(self.corruption("invalid block header"));
        };
        if header.raw as usize > MAX_BLOCK || header.stored as usize > MAX_BLOCK {
            return Err(self.corruption("invalid block length"));
        }
        let (len, at) = (BLOCK_HEADER + header.stored as usize, out.len());
        out.extend_from_slice(self.peek(len)?);
        let (head, stored) = out[at..].split_at(BLOCK_HEADER);
        if !BlockHeader::checksum_matches(head, self.zxid, stored) {
            return Err(self.corruption("a block fails its checksum"));
        }
        if header.index != self.totals.blocks {
            return Err(self.corruption(format!("found block {}, expected block {}", header.index, self.totals.blocks)));
        }
        if header.codec != Codec::End {
            self.totals.add(&header);
            self.offset += len as u64;
            return Ok(header);
        }
        let totals = (stored.len() == TOTALS_BYTES).then(|| Totals::decode(stored));
        if totals != Some(self.totals) {
            return Err(self.corruption(format!(
                "the snapshot's totals do not match: expected {totals:?}, read {:?}",
                self.totals
            )));
        }
        self.offset += len as u64;
        if self.offset.next_multiple_of(BLOCK as u64) != self.len {
            return Err(self.corruption("trailing bytes after the end of the snapshot"));
        }
        out.resize(out.len() + (self.len - self.offset) as usize, 0);
        self.offset = self.len;
        self.has_ended = true;
        Ok(header)
    }
}

/// Fills `raw`, which has the length that the header states.
fn decompress(
    decompressor: &mut Decompressor<'_>,
    header: &BlockHeader,
    stored: &[u8],
    raw: &mut [u8],
) -> Result<(), String> {
    let len = match header.codec {
        Codec::Raw => {
            if let Some(raw) = raw.get_mut(..stored.len()) {
                raw.copy_from_slice(stored);
            }
            stored.len()
        }
        _ => decompressor.decompress_to_buffer(stored, raw).map_err(|e| format!("cannot decompress a block: {e}"))?,
    };
    if len != raw.len() || crc32c::crc32c(raw) != header.raw_crc {
        return Err("a decompressed block does not match its header".to_owned());
    }
    Ok(())
}

//! Memory in which a batch is laid out for direct I/O.
//!
//! The device gets one address for each contiguous range of physical memory. From a huge page, a large batch is one
//! range instead of hundreds, which makes its write faster by a third on a virtual disk.

use memmap2::{Advice, MmapMut};

const HUGE_PAGE: usize = 2 << 20;
/// Minimum size of a buffer: that of a full batch by default. Only the pages that are used take memory.
pub(super) const DEFAULT_BUFFER_BYTES: usize = 4 << 20;

#[derive(Default)]
pub(super) struct WriteBuffer {
    /// `None` until the buffer is first used.
    mapping: Option<MmapMut>,
    /// Offset of the buffer in the mapping.
    start: usize,
    has_requested_huge_page: bool,
}

impl WriteBuffer {
    /// Returns a buffer that begins with a huge page, if the kernel grants one. The kernel may have to compact memory
    /// first, which is slow, so call this only at startup.
    pub(super) fn on_huge_page() -> WriteBuffer {
        let mut mapping = map(HUGE_PAGE + DEFAULT_BUFFER_BYTES);
        let start = mapping.as_ptr().align_offset(HUGE_PAGE);
        if mapping.advise_range(Advice::HugePage, start, HUGE_PAGE).is_ok() {
            // Touching the page allocates it now, instead of during the first commit.
            mapping[start] = 1;
        }
        WriteBuffer { mapping: Some(mapping), start, has_requested_huge_page: true }
    }

    /// Returns true if a huge page was requested for this buffer, whether or not the kernel granted it.
    pub(super) fn has_requested_huge_page(&self) -> bool {
        self.has_requested_huge_page
    }

    /// Returns `len` bytes, aligned to a page, with arbitrary contents.
    pub(super) fn bytes(&mut self, len: usize) -> &mut [u8] {
        if self.mapping.take_if(|mapping| mapping.len() < self.start + len).is_some() {
            *self = WriteBuffer::default();
        }
        &mut self.mapping.get_or_insert_with(|| map(len.max(DEFAULT_BUFFER_BYTES)))[self.start..][..len]
    }
}

fn map(len: usize) -> MmapMut {
    MmapMut::map_anon(len).expect("out of memory for a batch of the transaction log")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::BLOCK;

    #[test]
    fn a_buffer_is_aligned_and_moves_only_for_a_longer_batch() {
        for (mut buffer, alignment) in [(WriteBuffer::on_huge_page(), HUGE_PAGE), (WriteBuffer::default(), BLOCK)] {
            let first = buffer.bytes(BLOCK).as_ptr();
            assert!(first.addr().is_multiple_of(alignment));
            assert_eq!(buffer.bytes(DEFAULT_BUFFER_BYTES).as_ptr(), first);
            let longer = buffer.bytes(3 * DEFAULT_BUFFER_BYTES);
            longer.fill(7);
            assert_eq!((longer.len(), longer.as_ptr().addr() % BLOCK), (3 * DEFAULT_BUFFER_BYTES, 0));
        }
    }
}

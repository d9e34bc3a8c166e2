//! Output that a socket has not taken yet: of one connection, and of all connections of an executor together.

use std::collections::{BTreeSet, VecDeque};

/// Minimum length of output whose buffer is queued instead of copied. Shorter outputs are collected in chunks of this size.
const CHUNK_BYTES: usize = 64 << 10;

/// Unsent output of one connection.
#[derive(Debug, Default)]
pub(crate) struct Unsent {
    /// Bytes for the socket.
    pub(crate) ready: Chunks,
    /// TLS only: bytes that follow `ready`. They are encrypted when the socket has room for them.
    pub(crate) unencrypted: Chunks,
    /// Length of the longest frame since nothing was unsent.
    longest_frame: usize,
}

impl Unsent {
    pub(crate) fn size(&self) -> Size {
        Size {
            bytes: self.ready.len + self.unencrypted.len,
            allocated: self.ready.allocated + self.unencrypted.allocated,
        }
    }

    /// Returns the number of bytes without the longest frame.
    pub(crate) fn without_longest_frame(&self) -> usize {
        self.size().bytes.saturating_sub(self.longest_frame)
    }

    /// Notes the frames of an output that is about to be queued.
    pub(crate) fn note_frames(&mut self, output: &[u8]) {
        if output.len() >= CHUNK_BYTES {
            self.longest_frame = self.longest_frame.max(longest_frame(output));
        }
    }
}

/// A queue of bytes. Appending never moves more than [`CHUNK_BYTES`] of what is queued, however long the queue is.
#[derive(Debug, Default)]
pub(crate) struct Chunks {
    chunks: VecDeque<Vec<u8>>,
    /// Consumed bytes of the first chunk.
    start: usize,
    len: usize,
    allocated: usize,
}

impl Chunks {
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Appends `bytes[from..]`. Takes the buffer itself if that is long; `from` must be 0 unless the queue is empty.
    pub(crate) fn append(&mut self, bytes: &mut Vec<u8>, from: usize) {
        assert!(from == 0 || self.is_empty(), "output is sent in order");
        if bytes.len() - from < CHUNK_BYTES {
            return self.copy(&bytes[from..]);
        }
        let mut chunk = std::mem::take(bytes);
        chunk.shrink_to_fit();
        self.start += from;
        self.len += chunk.len() - from;
        self.allocated += chunk.capacity();
        self.chunks.push_back(chunk);
    }

    fn copy(&mut self, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        if self.chunks.back().is_none_or(|last| last.len() + bytes.len() > CHUNK_BYTES) {
            self.chunks.push_back(Vec::new());
        }
        let last = self.chunks.back_mut().expect("one was added if there was none");
        self.allocated -= last.capacity();
        last.extend_from_slice(bytes);
        self.allocated += last.capacity();
        self.len += bytes.len();
    }

    /// Returns the first bytes of the queue, at most `limit`; they are empty only if the queue is.
    pub(crate) fn front(&self, limit: usize) -> &[u8] {
        let rest = self.chunks.front().map_or(&[][..], |first| &first[self.start..]);
        &rest[..rest.len().min(limit)]
    }

    /// Removes `count` of the bytes that [`Chunks::front`] has returned.
    pub(crate) fn consume(&mut self, count: usize) {
        self.start += count;
        self.len -= count;
        if let Some(first) = self.chunks.pop_front_if(|first| first.len() == self.start) {
            self.start = 0;
            self.allocated -= first.capacity();
        }
    }
}

/// Amount of unsent output.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Size {
    pub(crate) bytes: usize,
    /// Memory that it occupies: a long reply is freed only when its last byte is sent.
    pub(crate) allocated: usize,
}

/// Unsent output of all connections.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    total: Size,
    /// Allocated bytes and token of each connection that has unsent output.
    by_size: BTreeSet<(usize, u64)>,
}

impl Backlog {
    pub(crate) fn total(&self) -> Size {
        self.total
    }

    /// Records that the unsent output of the connection `token` has changed.
    pub(crate) fn update(&mut self, token: u64, before: Size, after: Size) {
        self.total.bytes = self.total.bytes - before.bytes + after.bytes;
        self.total.allocated = self.total.allocated - before.allocated + after.allocated;
        if before.allocated != after.allocated {
            self.by_size.remove(&(before.allocated, token));
            if after.allocated > 0 {
                self.by_size.insert((after.allocated, token));
            }
        }
    }

    /// Returns the token of the connection whose output occupies the most memory.
    pub(crate) fn largest(&self) -> Option<u64> {
        self.by_size.last().map(|(_, token)| *token)
    }
}

/// Returns the length of the longest frame in an output. The answer to a four-letter word is text, and counts as one
/// frame.
fn longest_frame(mut output: &[u8]) -> usize {
    let mut longest = 0;
    while let Some(prefix) = output.first_chunk::<4>() {
        let length =
            usize::try_from(i32::from_be_bytes(*prefix)).map_or(output.len(), |payload| payload + prefix.len());
        let (frame, rest) = output.split_at(length.min(output.len()));
        longest = longest.max(frame.len());
        output = rest;
    }
    longest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_keep_their_order_and_their_memory_is_freed() {
        let (mut chunks, mut given, mut taken) = (Chunks::default(), Vec::new(), Vec::new());
        let mut take = |chunks: &mut Chunks, limit| {
            let front = chunks.front(limit).to_vec();
            chunks.consume(front.len());
            taken.extend(front);
        };
        for step in 1..60 {
            let length = [0, 7, 30_000, CHUNK_BYTES, 5, 3 * CHUNK_BYTES, 40_000][step % 7];
            let mut more: Vec<u8> = (0..length).map(|at| (at + step) as u8).collect();
            let from = if chunks.is_empty() { length / 3 } else { 0 };
            given.extend_from_slice(&more[from..]);
            chunks.append(&mut more, from);
            (0..step % 4).for_each(|_| take(&mut chunks, step * 2_000));
            assert_eq!(chunks.allocated, chunks.chunks.iter().map(Vec::capacity).sum());
        }
        while !chunks.is_empty() {
            take(&mut chunks, usize::MAX);
        }
        assert!(taken == given);
        assert_eq!((chunks.allocated, chunks.chunks.len()), (0, 0));
    }

    #[test]
    fn long_output_is_never_copied() {
        let mut chunks = Chunks::default();
        let [mut first, mut second] = [vec![1; 1 << 20], vec![2; 1 << 20]];
        let addresses = (first[900_000..].as_ptr(), second.as_ptr());
        chunks.append(&mut first, 900_000);
        chunks.append(&mut vec![3; 10], 0);
        chunks.append(&mut second, 0);
        assert_eq!((chunks.front(1).as_ptr(), chunks.chunks[2].as_ptr()), addresses);
    }

    #[test]
    fn the_largest_backlog_is_found() {
        let size = |bytes| Size { bytes, allocated: 2 * bytes };
        let mut backlog = Backlog::default();
        backlog.update(1, size(0), size(10));
        backlog.update(2, size(0), size(30));
        assert_eq!((backlog.largest(), backlog.total()), (Some(2), size(40)));
        backlog.update(2, size(30), size(5));
        assert_eq!((backlog.largest(), backlog.total()), (Some(1), size(15)));
        backlog.update(1, size(10), size(0));
        backlog.update(2, size(5), size(0));
        assert_eq!((backlog.largest(), backlog.total()), (None, size(0)));
    }

    #[test]
    fn the_longest_frame_is_found() {
        let frame = |len: usize| [&(len as i32).to_be_bytes()[..], &vec![7; len]].concat();
        assert_eq!(longest_frame(&[frame(3), frame(900), frame(0), frame(50)].concat()), 904);
        assert_eq!(longest_frame(b"zk_version\t3.9\n"), 15);
        assert_eq!(longest_frame(&[0xff; 9]), 9);
        assert_eq!(longest_frame(b""), 0);
    }
}

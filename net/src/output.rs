//! Output that a socket has not taken yet, and the memory that it occupies.
//!
//! When a herd of clients reads one large value or listing, their replies differ only in their headers. Connections of
//! one executor share such a body while they wait to send it, if its length is from 64 KiB to 16 MiB.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::rc::{Rc, Weak};

/// Minimum length of output whose buffer can be queued instead of copied, and of a body that is shared. Shorter outputs
/// are collected in chunks of this size.
const CHUNK_BYTES: usize = 64 << 10;
/// Longest body that is shared. Comparing it takes a few milliseconds.
const MAX_SHARED_BYTES: usize = 16 << 20;
/// Bytes of a frame before its body: the length and the longest form of a reply's header.
const HEADER_BYTES: usize = 24;
/// Bytes at each end of a body by which an equal one is looked up. A reply ends with its znode's stat.
const SAMPLE_BYTES: usize = 128;
/// Unsent bytes at which the kernel accepts no more (`TCP_NOTSENT_LOWAT`). Without this limit it would copy
/// megabytes for each slow client, which count towards a container's memory.
pub(crate) const MAX_KERNEL_UNSENT_BYTES: usize = 32 << 10;
/// Memory of a full socket in the kernel, which fills its last segment beyond [`MAX_KERNEL_UNSENT_BYTES`].
const FULL_SOCKET_BYTES: usize = MAX_KERNEL_UNSENT_BYTES + (64 << 10);

/// Memory of the unsent output of all connections of an executor.
#[derive(Debug, Default)]
pub(crate) struct OutputMemory {
    bytes: Cell<usize>,
    /// Long bodies that at least one connection has queued.
    bodies: RefCell<HashMap<BodyKey, QueuedBody>>,
}

/// Location of a body that other connections may share.
#[derive(Debug)]
struct QueuedBody {
    buffer: Weak<Buffer>,
    start: usize,
}

/// The length of a body, and a checksum of its ends.
type BodyKey = (usize, u32);

fn body_key(body: &[u8]) -> BodyKey {
    let (first, last) = (&body[..SAMPLE_BYTES], &body[body.len() - SAMPLE_BYTES..]);
    (body.len(), crc32c::crc32c_append(crc32c::crc32c(first), last))
}

impl OutputMemory {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    /// Removes the keys of bodies that all connections have sent.
    pub(crate) fn sweep(&self) {
        self.bodies.borrow_mut().retain(|_, body| body.buffer.strong_count() > 0);
    }

    /// Returns a queued body that equals this one.
    fn find(&self, body: &[u8]) -> Option<Chunk> {
        let bodies = self.bodies.borrow();
        let QueuedBody { buffer, start } = bodies.get(&body_key(body))?;
        Some(Chunk { buffer: buffer.upgrade()?, range: *start..start + body.len() })
            .filter(|chunk| chunk.bytes() == body)
    }
}

/// Bytes that count towards an [`OutputMemory`] until this is dropped.
#[derive(Debug)]
struct Charge {
    memory: Rc<OutputMemory>,
    bytes: usize,
}

impl Charge {
    fn new(memory: &Rc<OutputMemory>, bytes: usize) -> Charge {
        let mut charge = Charge { memory: Rc::clone(memory), bytes: 0 };
        charge.set(bytes);
        charge
    }

    fn set(&mut self, bytes: usize) {
        self.memory.bytes.set(self.memory.bytes() - self.bytes + bytes);
        self.bytes = bytes;
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[derive(Debug)]
struct Buffer {
    bytes: Vec<u8>,
    charge: Charge,
}

/// The part of a buffer that a connection still has to send.
#[derive(Debug)]
struct Chunk {
    buffer: Rc<Buffer>,
    range: Range<usize>,
}

impl Chunk {
    fn new(memory: &Rc<OutputMemory>, bytes: Vec<u8>, from: usize) -> Chunk {
        let (range, charge) = (from..bytes.len(), Charge::new(memory, bytes.capacity()));
        Chunk { buffer: Rc::new(Buffer { bytes, charge }), range }
    }

    fn bytes(&self) -> &[u8] {
        &self.buffer.bytes[self.range.clone()]
    }

    /// Appends bytes if the chunk is short and its buffer is not shared. Returns false otherwise.
    fn try_extend(&mut self, bytes: &[u8]) -> bool {
        let fits = |buffer: &&mut Buffer| {
            buffer.bytes.len() == self.range.end && buffer.bytes.len() + bytes.len() <= CHUNK_BYTES
        };
        let Some(buffer) = Rc::get_mut(&mut self.buffer).filter(fits) else { return false };
        buffer.bytes.extend_from_slice(bytes);
        buffer.charge.set(buffer.bytes.capacity());
        self.range.end += bytes.len();
        true
    }
}

/// Unsent output of one connection.
#[derive(Debug)]
pub(crate) struct Unsent {
    /// Bytes for the socket.
    pub(crate) sendable: Chunks,
    /// TLS only: bytes that follow `sendable`. They are encrypted when the socket is writable.
    pub(crate) unencrypted: Chunks,
    last_sample: Option<ProgressSample>,
    /// The last two samples differ.
    pub(crate) is_moving: bool,
    /// Checks in a row at which the peer had received nothing.
    idle_checks: u32,
    /// Accounts for the kernel's send buffer, which is assumed to be full while output is queued here.
    _full_socket: Charge,
}

/// Byte counts at a check of progress.
#[derive(Clone, Copy, PartialEq, Debug)]
struct ProgressSample {
    /// Taken by the socket so far.
    sent: usize,
    /// Not yet acknowledged by the peer.
    in_kernel: usize,
}

impl Unsent {
    pub(crate) fn new(memory: &Rc<OutputMemory>) -> Unsent {
        Unsent {
            sendable: Chunks::new(memory),
            unencrypted: Chunks::new(memory),
            last_sample: None,
            is_moving: false,
            idle_checks: 0,
            _full_socket: Charge::new(memory, FULL_SOCKET_BYTES),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.sendable.len + self.unencrypted.len
    }

    /// Records a sample, and returns the number of consecutive checks at which the peer had received nothing.
    /// `in_kernel` is the number of bytes that it has not acknowledged. If that is 0, the peer is waiting for this
    /// server, and is not idle.
    pub(crate) fn sample_progress(&mut self, in_kernel: usize) -> u32 {
        let sample = ProgressSample { sent: self.sendable.consumed, in_kernel };
        let before = self.last_sample.replace(sample);
        self.is_moving = before.is_some_and(|before| before != sample);
        let is_idle = before == Some(sample) && in_kernel > 0;
        self.idle_checks = if is_idle { self.idle_checks + 1 } else { 0 };
        self.idle_checks
    }

    /// Returns true if the peer had received nothing at the last check, although output was waiting.
    pub(crate) fn is_idle(&self) -> bool {
        self.idle_checks > 0
    }
}

/// A queue of bytes. Appending never moves more than [`CHUNK_BYTES`] of what is queued, however long the queue is.
#[derive(Debug)]
pub(crate) struct Chunks {
    memory: Rc<OutputMemory>,
    chunks: VecDeque<Chunk>,
    len: usize,
    /// Total of the bytes that were removed; it may wrap around.
    consumed: usize,
}

impl Chunks {
    fn new(memory: &Rc<OutputMemory>) -> Chunks {
        Chunks { memory: Rc::clone(memory), chunks: VecDeque::new(), len: 0, consumed: 0 }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Appends `frames[from..]`, sharing the long bodies that are queued already. May take the buffer itself.
    pub(crate) fn append_frames(&mut self, frames: &mut Vec<u8>, mut from: usize) {
        if frames.len() - from < CHUNK_BYTES {
            return self.append_copy(&frames[from..]);
        }
        let bodies = long_bodies(frames);
        let first_unsent = from;
        for body in bodies.iter().filter(|body| body.end > first_unsent) {
            let Some(mut shared) = self.memory.find(&frames[body.clone()]) else { continue };
            self.append_copy(&frames[from.min(body.start)..body.start]);
            shared.range.start += from.saturating_sub(body.start);
            self.push(shared);
            from = body.end;
        }
        if from > first_unsent {
            return self.append_copy(&frames[from..]);
        }
        // Nothing could be shared, so the buffer itself is queued, and its bodies are offered to other connections.
        frames.shrink_to_fit();
        let chunk = Chunk::new(&self.memory, std::mem::take(frames), from);
        let entry = |body: Range<usize>| {
            let queued = QueuedBody { buffer: Rc::downgrade(&chunk.buffer), start: body.start };
            (body_key(&chunk.buffer.bytes[body]), queued)
        };
        self.memory.bodies.borrow_mut().extend(bodies.into_iter().map(entry));
        self.push(chunk);
    }

    /// Appends a copy of the bytes.
    pub(crate) fn append_copy(&mut self, bytes: &[u8]) {
        if bytes.is_empty() || self.chunks.back_mut().is_some_and(|last| last.try_extend(bytes)) {
            self.len += bytes.len();
        } else {
            self.push(Chunk::new(&self.memory, bytes.to_vec(), 0));
        }
    }

    fn push(&mut self, chunk: Chunk) {
        self.len += chunk.range.len();
        self.chunks.push_back(chunk);
    }

    /// Returns the first bytes of the queue, at most `limit`; they are empty only if the queue is.
    pub(crate) fn front(&self, limit: usize) -> &[u8] {
        let rest = self.chunks.front().map_or(&[][..], Chunk::bytes);
        &rest[..rest.len().min(limit)]
    }

    /// Removes `count` of the bytes that [`Chunks::front`] has returned.
    pub(crate) fn consume(&mut self, count: usize) {
        self.len -= count;
        self.consumed = self.consumed.wrapping_add(count);
        self.chunks.pop_front_if(|first| {
            first.range.start += count;
            first.range.is_empty()
        });
    }
}

/// Returns the bodies in an output that may be shared. The response to a four-letter word is text, and counts as one
/// frame.
fn long_bodies(output: &[u8]) -> Vec<Range<usize>> {
    let (mut bodies, mut start) = (Vec::new(), 0);
    while let Some(prefix) = output[start..].first_chunk::<4>() {
        let end = output.len().min(start + prefix.len() + u32::from_be_bytes(*prefix) as usize);
        let body = start + HEADER_BYTES..end;
        if (CHUNK_BYTES..=MAX_SHARED_BYTES).contains(&body.len()) {
            bodies.push(body);
        }
        start = end;
    }
    bodies
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_base::rng::SplitMix64;

    const LONG: usize = 1 << 20;

    /// Returns a frame whose header has this number.
    fn frame(number: u8, body: &[u8]) -> Vec<u8> {
        let header = [number; HEADER_BYTES - 4];
        [&((header.len() + body.len()) as u32).to_be_bytes()[..], &header, body].concat()
    }

    fn take(chunks: &mut Chunks, limit: usize, taken: &mut Vec<u8>) {
        taken.extend_from_slice(chunks.front(limit));
        chunks.consume(chunks.front(limit).len());
    }

    #[test]
    fn each_connection_gets_its_own_bytes_and_their_memory_is_freed() {
        let (memory, mut rng) = (Rc::default(), SplitMix64::new(1));
        let mut below = |limit: usize| rng.below(limit as u64) as usize;
        let counting = |len: usize| (0..len).map(|at| (at % 251) as u8).collect::<Vec<u8>>();
        let mut bodies = [0, 7, 30_000, CHUNK_BYTES, 3 * CHUNK_BYTES, 3 * CHUNK_BYTES].map(counting);
        // Its key is that of the body before it.
        bodies[5][CHUNK_BYTES] ^= 1;
        let mut conns = [(); 4].map(|()| (Chunks::new(&memory), Vec::new(), Vec::new()));
        for step in 0..400 {
            let (chunks, given, taken) = &mut conns[below(4)];
            let frames: Vec<Vec<u8>> = (0..=below(3)).map(|_| frame(step as u8, &bodies[below(6)])).collect();
            let mut output = frames.concat();
            let from = if chunks.is_empty() { below(output.len()) } else { 0 };
            given.extend_from_slice(&output[from..]);
            chunks.append_frames(&mut output, from);
            (0..below(12)).for_each(|_| take(chunks, 1 + below(LONG / 4), taken));
        }
        for (chunks, given, taken) in &mut conns {
            while !chunks.is_empty() {
                take(chunks, usize::MAX, taken);
            }
            assert!(taken == given);
        }
        memory.sweep();
        assert_eq!((memory.bytes(), memory.bodies.borrow().len()), (0, 0));
    }

    #[test]
    fn a_herd_shares_one_body() {
        let (memory, body) = (Rc::default(), vec![7; LONG]);
        let queue = |number: u8| {
            let mut chunks = Chunks::new(&memory);
            chunks.append_frames(&mut [frame(0, b"event"), frame(number, &body)].concat(), 1_000 * usize::from(number));
            chunks
        };
        let herd: Vec<Chunks> = (0..50).map(queue).collect();
        assert!((LONG..LONG + CHUNK_BYTES).contains(&memory.bytes()), "{} bytes", memory.bytes());
        drop(herd);
        assert_eq!(memory.bytes(), 0);
    }

    #[test]
    fn long_output_is_not_copied() {
        let (mut chunks, mut output) = (Chunks::new(&Rc::default()), frame(1, &vec![1; LONG]));
        let address = output[900_000..].as_ptr();
        chunks.append_frames(&mut output, 900_000);
        assert_eq!(chunks.front(1).as_ptr(), address);
    }

    #[test]
    fn any_byte_that_reaches_the_peer_is_progress() {
        let mut unsent = Unsent::new(&Rc::default());
        unsent.sendable.append_copy(b"reply");
        assert_eq!([9, 9, 9, 8, 8].map(|in_kernel| unsent.sample_progress(in_kernel)), [0, 1, 2, 0, 1]);
        unsent.sendable.consume(1);
        assert_eq!([8, 8, 0, 0].map(|in_kernel| unsent.sample_progress(in_kernel)), [0, 1, 0, 0]);
    }

    #[test]
    fn output_is_moving_only_while_the_peer_acknowledges_bytes() {
        let mut unsent = Unsent::new(&Rc::default());
        let samples = [900, 900, 800, 800].map(|in_kernel| (unsent.sample_progress(in_kernel), unsent.is_moving));
        assert_eq!(samples, [(0, false), (1, false), (0, true), (1, false)]);
    }
}

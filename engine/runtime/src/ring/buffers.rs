//! Provided buffers: the kernel takes one for each receive, so that a socket that waits owns none.

use io_uring::IoUring;
use io_uring::types::BufRingEntry;
use std::cell::Cell;
use std::io;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU16, Ordering};

pub(super) const GROUP: u16 = 0;
pub(super) const BUFFER_BYTES: usize = 2 << 10;
/// Their entries fill one page. A socket that finds none left tries again after the next wait.
const COUNT: u16 = 256;

#[repr(C, align(65536))]
struct Memory {
    /// The kernel wants them at the start of a page, whatever the page size is.
    entries: [BufRingEntry; COUNT as usize],
    buffers: [[u8; BUFFER_BYTES]; COUNT as usize],
}

/// The memory is never freed: the kernel may use it until some time after the ring is closed.
pub(super) struct Buffers {
    memory: NonNull<Memory>,
    tail: Cell<u16>,
}

impl Buffers {
    pub(super) fn register(uring: &IoUring) -> io::Result<Buffers> {
        // SAFETY: all fields are integers, for which zeros are valid.
        let memory = NonNull::from(Box::leak(unsafe { Box::<Memory>::new_zeroed().assume_init() }));
        // SAFETY: the entries are aligned, and stay allocated.
        unsafe { uring.submitter().register_buf_ring_with_flags(memory.as_ptr() as u64, COUNT, GROUP, 0) }?;
        let buffers = Buffers { memory, tail: Cell::new(0) };
        (0..COUNT).for_each(|id| buffers.provide(id));
        Ok(buffers)
    }

    /// Passes the first `len` bytes of a buffer that the kernel has filled to `take`, and gives the buffer back.
    pub(super) fn consume(&self, id: u16, len: usize, take: impl FnOnce(&[u8])) {
        // SAFETY: a completion has handed this buffer over: the kernel leaves it alone until it is provided again.
        let buffer = unsafe { &(*self.memory.as_ptr()).buffers[usize::from(id)] };
        take(&buffer[..len]);
        self.provide(id);
    }

    fn provide(&self, id: u16) {
        let (memory, tail) = (self.memory.as_ptr(), self.tail.replace(self.tail.get().wrapping_add(1)));
        // SAFETY: there are as many entries as buffers, so the one at the tail is unused. The kernel reads it only after the store
        // to the tail, which is an aligned `u16` in the first entry that the setters do not touch.
        unsafe {
            let entry = &mut (*memory).entries[usize::from(tail % COUNT)];
            entry.set_addr(&raw const (*memory).buffers[usize::from(id)] as u64);
            entry.set_len(BUFFER_BYTES as u32);
            entry.set_bid(id);
            let shared_tail = BufRingEntry::tail((&raw const (*memory).entries).cast());
            AtomicU16::from_ptr(shared_tail.cast_mut()).store(self.tail.get(), Ordering::Release);
        }
    }
}

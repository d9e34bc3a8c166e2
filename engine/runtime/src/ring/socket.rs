//! Sockets whose short messages go through the ring.
//!
//! A socket starts in its owner's epoll set, and is read and written by system calls. After a run of short messages it moves to
//! the ring: a multishot receive brings its input, and its output is sent when the executor next waits. It moves back as soon as
//! anything else happens: bulk data, which would only be copied once more; back-pressure; a full socket; the end of the stream.
//! So its owner handles all those cases in one way, and sees a non-blocking socket with edge-triggered events throughout.
//!
//! A receive that waits keeps its socket open after the process has died, until the kernel has torn the ring down some 10 ms
//! later. Where that delay matters, see [`RingSocket::closed_with_process`].

use super::buffers::{BUFFER_BYTES, GROUP};
use super::{Operation, Queued, Ring};
use crate::Arrivals;
use crate::signal::Signal;
use io_uring::{opcode, squeue, types};
use rustix::event::epoll;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::rc::{Rc, Weak};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;

/// Short reads in a row after which a socket moves to the ring. Moving there and back costs two system calls.
const SHORT_READS: u8 = 8;
/// Unread input at which a socket leaves the ring, so that further input waits in the kernel.
const UNREAD_MAX: usize = 2 * BUFFER_BYTES;
/// Most output that is deferred. Copying more costs as much as a system call of its own.
const DEFERRED_MAX: usize = 4 << 10;
/// Capacity that an emptied buffer of a socket keeps.
const KEPT_BYTES: usize = 512;
const SEND_FLAGS: i32 = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL;

/// Readiness that the epoll set does not report.
#[derive(Clone, Copy, Debug)]
pub struct RingEvent {
    pub token: u64,
    pub writable: bool,
}

/// Companion of an epoll set of sockets, on an executor that has a ring.
pub struct RingSockets(Rc<Set>);

struct Set {
    ring: Weak<Ring>,
    epoll: Rc<Arrivals>,
    /// Raised by the epoll set.
    signal: Rc<Signal>,
    /// Events for which sockets are registered there.
    interest: u32,
    ready: RefCell<VecDeque<Rc<Socket>>>,
}

impl RingSockets {
    /// Returns `None` unless this executor has a ring. The sockets are in `epoll` for the events `interest`, edge-triggered.
    pub fn new(epoll: &Rc<Arrivals>, interest: u32) -> Option<RingSockets> {
        let (ring, signal) = (Rc::downgrade(&crate::current_ring()?), Rc::clone(epoll.signal()?));
        Some(RingSockets(Rc::new(Set { ring, epoll: Rc::clone(epoll), signal, interest, ready: RefCell::default() })))
    }

    /// Returns the handle of a socket that is in the epoll set. It must be dropped before the socket is closed.
    pub fn socket(&self, fd: RawFd, token: u64) -> RingSocket {
        RingSocket(Rc::new(Socket {
            set: Rc::downgrade(&self.0),
            fd,
            token,
            mode: Cell::new(Mode::Epoll),
            closes_with_process: Cell::new(false),
            indirect: RefCell::default(),
            short_reads: Cell::new(0),
            input: RefCell::default(),
            output: DeferredOutput::default(),
            is_blocked: Cell::new(false),
            shuts_after_send: Cell::new(false),
            event: Cell::new(None),
        }))
    }

    /// Makes the bytes that have arrived available to [`RingSocket::receive`] at once, within a task.
    pub fn collect(&self) {
        if let Some(ring) = self.0.ring.upgrade() {
            ring.flush();
            ring.collect();
        }
    }

    /// Waits until there are events, here or in the epoll set.
    pub async fn wait(&self) {
        std::future::poll_fn(|cx| if self.has_events() { Poll::Ready(()) } else { self.0.signal.poll_raised(cx) })
            .await;
    }

    /// Returns true if the epoll set has got events since the last call.
    pub fn take_epoll_signal(&self) -> bool {
        self.0.signal.take()
    }

    pub fn has_events(&self) -> bool {
        !self.0.ready.borrow().is_empty()
    }

    /// Calls `each` with at most `most` events. All are readable.
    pub fn take(&self, most: usize, mut each: impl FnMut(RingEvent)) {
        let count = self.0.ready.borrow().len().min(most);
        for _ in 0..count {
            let Some(socket) = self.0.ready.borrow_mut().pop_front() else { return };
            if let Some(writable) = socket.event.take().filter(|_| socket.mode.get() != Mode::Closed) {
                each(RingEvent { token: socket.token, writable });
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Epoll,
    /// The receive with this number is in flight.
    Ring(usize),
    /// That receive is cancelled. It may still bring input, which comes before what the socket has.
    Leaving,
    Closed,
}

/// Output that counts as sent, like that in the kernel's buffer. Another thread that writes to the socket must flush it first.
#[derive(Clone, Default)]
pub struct DeferredOutput(Arc<Mutex<Output>>);

#[derive(Default)]
struct Output {
    bytes: Vec<u8>,
    /// The kernel reads `bytes`: they must not change.
    is_in_flight: bool,
    /// The socket had no room: the next attempt waits for some.
    is_stuck: bool,
}

impl DeferredOutput {
    fn lock(&self) -> MutexGuard<'_, Output> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends the output by a system call, as far as it can. Returns true if none is left.
    pub fn flush(&self, socket: BorrowedFd<'_>) -> bool {
        let mut output = self.lock();
        if !output.bytes.is_empty() && !output.is_in_flight {
            // SAFETY: pointer and length are those of a live slice, which the kernel only reads.
            let sent =
                unsafe { libc::send(socket.as_raw_fd(), output.bytes.as_ptr().cast(), output.bytes.len(), SEND_FLAGS) };
            output.bytes.drain(..usize::try_from(sent).unwrap_or(0));
        }
        output.bytes.is_empty()
    }
}

pub(super) struct Socket {
    set: Weak<Set>,
    fd: RawFd,
    token: u64,
    mode: Cell<Mode>,
    closes_with_process: Cell<bool>,
    indirect: RefCell<Option<Indirect>>,
    short_reads: Cell<u8>,
    /// Input that the ring has brought and the owner has not read.
    input: RefCell<Vec<u8>>,
    output: DeferredOutput,
    /// The owner's last send was not taken whole: it waits for an event.
    is_blocked: Cell<bool>,
    shuts_after_send: Cell<bool>,
    /// Set while the socket is in [`Set::ready`]: whether it is writable.
    event: Cell<Option<bool>>,
}

/// Descriptors with which the ring waits for a socket without keeping it open.
struct Indirect {
    /// An epoll set with only this socket. It is readable while the socket is, and does not count as a reference to it.
    epoll: OwnedFd,
    /// The kernel looks the descriptor up when the wait ends, perhaps after the owner has closed its own.
    socket: OwnedFd,
}

impl Indirect {
    fn new(fd: RawFd) -> io::Result<Indirect> {
        // SAFETY: the owner keeps the socket open while it reads.
        let socket = unsafe { BorrowedFd::borrow_raw(fd) }.try_clone_to_owned()?;
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        epoll::add(&epoll, &socket, epoll::EventData::new_u64(0), epoll::EventFlags::IN | epoll::EventFlags::RDHUP)?;
        Ok(Indirect { epoll, socket })
    }

    /// Returns a wait and the receive that follows it. Exactly one of the two has a completion.
    fn receive(&self) -> [squeue::Entry; 2] {
        let wait = opcode::PollAdd::new(types::Fd(self.epoll.as_raw_fd()), libc::POLLIN.cast_unsigned().into());
        let receive = opcode::Recv::new(types::Fd(self.socket.as_raw_fd()), std::ptr::null_mut(), BUFFER_BYTES as u32);
        [
            wait.build().flags(squeue::Flags::IO_LINK | squeue::Flags::SKIP_SUCCESS),
            receive.flags(libc::MSG_DONTWAIT).buf_group(GROUP).build().flags(squeue::Flags::BUFFER_SELECT),
        ]
    }
}

impl Socket {
    fn ring(&self) -> Option<Rc<Ring>> {
        self.set.upgrade()?.ring.upgrade()
    }

    pub(super) fn is_indirect(&self) -> bool {
        self.closes_with_process.get()
    }

    fn report(self: &Rc<Self>, writable: bool) {
        let earlier = self.event.replace(Some(writable || self.event.get() == Some(true)));
        if let (None, Some(set)) = (earlier, self.set.upgrade()) {
            set.ready.borrow_mut().push_back(Rc::clone(self));
            set.signal.wake();
        }
    }

    /// Adds the socket to the epoll set or removes it. Returns false if that fails.
    fn control(&self, operation: libc::c_int) -> bool {
        self.set.upgrade().is_some_and(|set| {
            let mut event = libc::epoll_event { events: set.interest, u64: self.token };
            // SAFETY: `event` is valid for the call.
            unsafe { libc::epoll_ctl(set.epoll.as_fd().as_raw_fd(), operation, self.fd, &raw mut event) == 0 }
        })
    }

    fn shut(&self, how: libc::c_int) {
        // SAFETY: a plain system call on an open descriptor. It fails only if the connection has ended already.
        unsafe { libc::shutdown(self.fd, how) };
    }

    fn begin_receive(self: &Rc<Self>, ring: &Ring) {
        let number = ring.add(Operation::Receive(Rc::clone(self)));
        match &*self.indirect.borrow() {
            Some(indirect) => ring.queue_linked(indirect.receive(), number),
            None => ring.queue(opcode::RecvMulti::new(types::Fd(self.fd), GROUP).build(), number),
        }
        self.mode.set(Mode::Ring(number));
    }

    /// Makes what the socket needs to move to the ring. Returns false if that fails.
    fn prepare_move(&self) -> bool {
        let mut indirect = self.indirect.borrow_mut();
        if self.closes_with_process.get() && indirect.is_none() {
            *indirect = Indirect::new(self.fd).ok();
        }
        indirect.is_some() == self.closes_with_process.get()
    }

    fn leave(&self, ring: &Ring) {
        if let Mode::Ring(number) = self.mode.get() {
            ring.cancel(number);
            self.mode.set(Mode::Leaving);
        }
    }

    pub(super) fn received(self: &Rc<Self>, ring: &Ring, bytes: &[u8]) {
        let mut input = self.input.borrow_mut();
        input.extend_from_slice(bytes);
        if bytes.len() == BUFFER_BYTES || input.len() >= UNREAD_MAX {
            self.leave(ring);
        }
        self.report(false);
    }

    pub(super) fn receive_ended(self: &Rc<Self>, ring: &Ring, result: i32) {
        match self.mode.get() {
            Mode::Closed => {}
            Mode::Ring(_) if result > 0 || [-libc::ENOBUFS, -libc::EAGAIN].contains(&result) => {
                self.begin_receive(ring)
            }
            // The set reports the socket's present state, which includes the end of the stream.
            _ => {
                self.mode.set(Mode::Epoll);
                self.short_reads.set(0);
                if !self.control(libc::EPOLL_CTL_ADD) {
                    // Nothing would watch it. Its owner finds the end of the stream.
                    self.shut(libc::SHUT_RDWR);
                    self.report(true);
                }
            }
        }
    }

    /// Returns the request that sends the deferred output, if there is some, and true if it completes at once.
    pub(super) fn begin_send(&self) -> Option<(squeue::Entry, bool)> {
        let mut output = self.output.lock();
        if output.bytes.is_empty() || output.is_in_flight || self.mode.get() == Mode::Closed {
            return None;
        }
        output.is_in_flight = true;
        let flags = if output.is_stuck { libc::MSG_NOSIGNAL } else { SEND_FLAGS };
        let send = opcode::Send::new(types::Fd(self.fd), output.bytes.as_ptr(), output.bytes.len() as u32);
        Some((send.flags(flags).build(), !output.is_stuck))
    }

    pub(super) fn sent(self: &Rc<Self>, ring: &Ring, result: i32) {
        let mut output = self.output.lock();
        output.is_in_flight = false;
        if self.mode.get() == Mode::Closed {
            return;
        }
        match usize::try_from(result) {
            Ok(sent) => drop(output.bytes.drain(..sent)),
            Err(_) if [-libc::EAGAIN, -libc::EINTR, -libc::ECANCELED].contains(&result) => {}
            // No later output may follow the gap. The owner finds the end of the stream.
            Err(_) => {
                output.bytes.clear();
                self.shut(libc::SHUT_RDWR);
            }
        }
        output.is_stuck = !output.bytes.is_empty();
        if output.is_stuck {
            return ring.queued.borrow_mut().push(Queued::Output(Rc::clone(self)));
        }
        output.bytes.shrink_to(KEPT_BYTES);
        if self.shuts_after_send.get() {
            self.shut(libc::SHUT_WR);
        }
        if self.is_blocked.get() {
            self.report(true);
        }
    }
}

/// The owner's handle of a socket. All its reads and writes must go through this.
pub struct RingSocket(Rc<Socket>);

impl RingSocket {
    /// Makes sure that the other side notices the death of this process at once. That takes two more descriptors, and a new
    /// request for each receive.
    #[must_use]
    pub fn closed_with_process(self) -> RingSocket {
        self.0.closes_with_process.set(true);
        self
    }

    /// Receives without waiting: `None` if there is nothing, 0 at the end of the stream. `direct` is the system call.
    pub fn receive(
        &self,
        buffer: &mut [MaybeUninit<u8>],
        direct: impl FnOnce(&mut [MaybeUninit<u8>]) -> io::Result<Option<usize>>,
    ) -> io::Result<Option<usize>> {
        let socket = &self.0;
        let taken = {
            let mut input = socket.input.borrow_mut();
            let taken = input.len().min(buffer.len());
            buffer[..taken].write_copy_of_slice(&input[..taken]);
            input.drain(..taken);
            input.shrink_to(KEPT_BYTES);
            taken
        };
        let rest = &mut buffer[taken..];
        if socket.mode.get() != Mode::Epoll || rest.is_empty() {
            return Ok(Some(taken).filter(|taken| *taken > 0));
        }
        // A short result tells the owner that the socket is empty, so that must be true of the kernel's part, too.
        let wanted = rest.len();
        match direct(rest) {
            Ok(Some(more @ 1..)) => {
                self.note_read(more < wanted.min(BUFFER_BYTES));
                Ok(Some(taken + more))
            }
            _ if taken > 0 => Ok(Some(taken)),
            other => other,
        }
    }

    fn note_read(&self, is_short: bool) {
        let socket = &self.0;
        socket.short_reads.set(if is_short && !socket.is_blocked.get() {
            socket.short_reads.get().saturating_add(1)
        } else {
            0
        });
        if socket.short_reads.get() >= SHORT_READS
            && let Some(ring) = socket.ring()
            && socket.prepare_move()
            && socket.control(libc::EPOLL_CTL_DEL)
        {
            socket.begin_receive(&ring);
        }
    }

    /// Returns the next byte of input, without taking it. `direct` is the system call.
    pub fn peek(&self, direct: impl FnOnce() -> Option<u8>) -> Option<u8> {
        self.0.input.borrow().first().copied().or_else(direct)
    }

    /// Sends without waiting: the number of bytes that were taken, 0 if there is no room. `direct` is the system call.
    pub fn send(&self, slices: &[IoSlice<'_>], direct: impl FnOnce() -> io::Result<usize>) -> io::Result<usize> {
        let (socket, len) = (&self.0, slices.iter().map(|slice| slice.len()).sum::<usize>());
        let Some(ring) = socket.ring() else { return direct() };
        if let Mode::Ring(_) = socket.mode.get() {
            let mut output = socket.output.lock();
            if !output.is_in_flight && !output.is_stuck && output.bytes.len() + len <= DEFERRED_MAX {
                if output.bytes.is_empty() {
                    ring.queued.borrow_mut().push(Queued::Output(Rc::clone(socket)));
                }
                slices.iter().for_each(|slice| output.bytes.extend_from_slice(slice));
                socket.is_blocked.set(false);
                return Ok(len);
            }
        }
        // Earlier output goes first, and a write to the log should not wait for a series of system calls.
        ring.flush();
        let is_clear = socket.output.lock().bytes.is_empty();
        let taken = if is_clear { direct()? } else { 0 };
        socket.is_blocked.set(taken < len);
        if taken < len {
            socket.leave(&ring);
        }
        Ok(taken)
    }

    /// Returns the handle for another thread that writes to the socket.
    pub fn deferred_output(&self) -> DeferredOutput {
        self.0.output.clone()
    }

    /// Shuts the sending side after the deferred output.
    pub fn shut_sending(&self) {
        if let Some(ring) = self.0.ring() {
            ring.flush();
        }
        if self.0.output.lock().bytes.is_empty() {
            self.0.shut(libc::SHUT_WR)
        } else {
            self.0.shuts_after_send.set(true)
        }
    }

    /// Reports the readiness that the epoll set does not know of. Returns true if the socket is in that set.
    pub fn rearm(&self) -> bool {
        let is_in_set = self.0.mode.get() == Mode::Epoll;
        if !is_in_set || !self.0.input.borrow().is_empty() {
            self.0.report(true);
        }
        is_in_set
    }
}

impl Drop for RingSocket {
    fn drop(&mut self) {
        let Some(ring) = self.0.ring() else { return self.0.mode.set(Mode::Closed) };
        if self.0.mode.get() != Mode::Epoll || !self.0.output.lock().bytes.is_empty() {
            self.0.leave(&ring);
            // Queued requests name the socket by its descriptor, and those in flight keep it open.
            let all = types::CancelBuilder::fd(types::Fd(self.0.fd)).all();
            let cancel = opcode::AsyncCancel2::new(all).build().user_data(super::IGNORED);
            ring.queued.borrow_mut().push(Queued::Entry(cancel));
            ring.push_queued();
            self.0.mode.set(Mode::Closed);
            ring.enter(None);
            ring.complete();
        }
        self.0.mode.set(Mode::Closed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Executor, Runtime};
    use std::io::Read;
    use std::os::unix::net::UnixStream;
    use std::time::Duration;

    /// Closes the descriptors of a socket for which the ring waits, as the death of the process does. Returns true if the other
    /// side sees the end of the stream.
    async fn is_closure_seen(closes_with_process: bool) -> bool {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let epoll = Rc::new(Arrivals::new(epoll::create(epoll::CreateFlags::CLOEXEC).unwrap()).unwrap());
        let sockets = RingSockets::new(&epoll, 0).unwrap();
        let (socket, ring) = (sockets.socket(ours.as_raw_fd(), 1), crate::current_ring().unwrap());
        let socket = if closes_with_process { socket.closed_with_process() } else { socket };
        assert!(socket.0.prepare_move());
        socket.0.begin_receive(&ring);
        ring.flush();
        drop((ours, socket.0.indirect.take()));
        socket.0.mode.set(Mode::Epoll);
        theirs.set_read_timeout(Some(Duration::from_millis(if closes_with_process { 30_000 } else { 20 }))).unwrap();
        matches!(theirs.read(&mut [0]), Ok(0))
    }

    #[test]
    fn only_a_multishot_receive_keeps_its_socket_open() {
        if let Err(cause) = crate::probe_sockets() {
            return eprintln!("SKIPPED: {cause}");
        }
        for closes_with_process in [false, true] {
            let executor = Executor::start(Runtime::Ring, "test", move || is_closure_seen(closes_with_process));
            assert_eq!(executor.unwrap().join().unwrap(), closes_with_process);
        }
    }
}

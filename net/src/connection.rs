//! Connection of one client: its socket, framing state, unsent output and phase.

use crate::framer::Framer;
use crate::nonblocking;
use crate::output::{MAX_KERNEL_UNSENT_BYTES, OutputMemory, Unsent};
use crate::readiness::Event;
use crate::tls::Session;
use ringkeeper_protocol::ids::ConnId;
use rustix::net::{Shutdown, shutdown};
use socket2::SockRef;
use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::rc::Rc;
use std::time::Duration;

/// Phase of a connection; it only moves forward.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Phase {
    /// Input is split into frames, which go to the service.
    Open,
    /// A four-letter word was received. Further input is ignored, but the service still has to respond.
    InputClosed,
    /// The connection was closed; its unsent output is still being sent.
    Flushing,
    /// All output is sent and the sending side is shut. Input is discarded until the peer closes too: closing a socket
    /// with unread input resets the connection, and the peer might lose the last reply.
    Lingering,
    /// Shut down or lost; the connection is about to be removed.
    Dead,
}

/// Transport of one connection.
#[derive(Debug)]
pub(crate) enum Transport {
    Plain,
    /// TLS or plain; the first byte will decide.
    Undecided,
    Tls(Box<Session>),
}

/// One connection's share of the executor's input memory, and its place in the queues for it.
#[derive(Clone, Copy, Default)]
pub(crate) struct InputState {
    /// Bytes reserved for the frame that is arriving.
    pub(crate) reserved: usize,
    /// Bytes of buffer beyond the reservation.
    pub(crate) read_ahead: usize,
    /// Bytes received since the last check that found progress.
    pub(crate) progress_bytes: usize,
    /// Consecutive checks without progress.
    pub(crate) idle_checks: u32,
    /// Waits for a reservation.
    pub(crate) waiting: bool,
    /// Waits for the next tick's read allowance.
    pub(crate) throttled: bool,
    /// The peer has closed its side, so its waiting input is no sign of life.
    pub(crate) peer_closed: bool,
}

/// One accepted connection.
pub(crate) struct Connection {
    pub(crate) id: ConnId,
    pub(crate) peer: SocketAddr,
    /// Token in the readiness set.
    pub(crate) token: u64,
    pub(crate) framer: RefCell<Framer>,
    /// Plain, TLS, or not decided yet.
    pub(crate) transport: RefCell<Transport>,
    /// Back-pressure: input has arrived that the service does not accept yet.
    pub(crate) is_paused: Cell<bool>,
    /// The connection has an entry in `PausedConnections`, which may outlast `is_paused`.
    pub(crate) is_in_paused_list: Cell<bool>,
    pub(crate) input: Cell<InputState>,
    /// The last read filled its buffer, so more input is likely.
    pub(crate) is_streaming: Cell<bool>,
    /// The event that is pending while the connection is in the queue of bulk transfers.
    pub(crate) queued_event: Cell<Option<Event>>,
    /// The connection counts towards the limits of the [`crate::ConnectionLimiter`].
    pub(crate) is_counted: Cell<bool>,
    fd: OwnedFd,
    /// Bytes discarded since input is ignored.
    discarded_bytes: Cell<usize>,
    phase: Cell<Phase>,
    /// `None` while all output is sent.
    unsent: RefCell<Option<Box<Unsent>>>,
}

impl Connection {
    pub(crate) fn new(id: ConnId, peer: SocketAddr, token: u64, fd: OwnedFd, transport: Transport) -> Connection {
        Connection {
            id,
            peer,
            token,
            framer: RefCell::default(),
            transport: RefCell::new(transport),
            is_paused: Cell::new(false),
            is_in_paused_list: Cell::new(false),
            input: Cell::default(),
            is_streaming: Cell::new(false),
            queued_event: Cell::new(None),
            is_counted: Cell::new(true),
            fd,
            discarded_bytes: Cell::new(0),
            phase: Cell::new(Phase::Open),
            unsent: RefCell::default(),
        }
    }

    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase.get()
    }

    /// Advances to `phase`, unless the connection is in a later one.
    pub(crate) fn advance(&self, phase: Phase) {
        self.phase.set(self.phase.get().max(phase));
    }

    /// Returns true if there is a complete frame that the service did not take when it was offered.
    pub(crate) fn has_complete_frame(&self) -> bool {
        let framer = self.framer.borrow();
        self.phase() == Phase::Open && !framer.held().is_empty() && framer.missing() == 0
    }

    /// Counts discarded input bytes; returns their total.
    pub(crate) fn count_discarded(&self, bytes: usize) -> usize {
        self.discarded_bytes.set(self.discarded_bytes.get() + bytes);
        self.discarded_bytes.get()
    }

    pub(crate) fn is_tls(&self) -> bool {
        matches!(&*self.transport.borrow(), Transport::Tls(_))
    }

    pub(crate) fn update_input(&self, change: impl FnOnce(&mut InputState)) {
        let mut state = self.input.get();
        change(&mut state);
        self.input.set(state);
    }

    /// Returns true if input waits to be handled, here or in the kernel.
    pub(crate) fn has_input(&self) -> bool {
        self.has_complete_frame() || nonblocking::peek(self.fd()).is_some()
    }

    /// Returns the number of bytes that wait for the peer to read.
    pub(crate) fn unsent_bytes(&self) -> usize {
        self.unsent.borrow().as_ref().map_or(0, |unsent| unsent.len())
    }

    /// Returns true if no output waits, here or in the kernel. The kernel would discard its part if the socket were
    /// closed with unread input.
    pub(crate) fn is_drained(&self) -> bool {
        let mut in_kernel: libc::c_int = 0;
        // The call fails for a connection from within this process, whose output never waits in the kernel.
        // SAFETY: the descriptor is open, and `SIOCOUTQNSD` writes one `c_int` through a pointer to a live local.
        unsafe { libc::ioctl(self.fd.as_raw_fd(), libc::SIOCOUTQNSD as _, &raw mut in_kernel) };
        in_kernel == 0 && self.unsent_bytes() == 0
    }

    /// Returns true if TLS records wait for the socket.
    pub(crate) fn has_unsent_records(&self) -> bool {
        self.unsent.borrow().as_ref().is_some_and(|unsent| !unsent.sendable.is_empty())
    }

    /// Modifies the unsent output, whose state is allocated only while there is any.
    pub(crate) fn update_unsent<T>(&self, memory: &Rc<OutputMemory>, change: impl FnOnce(&mut Unsent) -> T) -> T {
        let mut unsent = self.unsent.take().unwrap_or_else(|| Box::new(Unsent::new(memory)));
        let result = change(&mut unsent);
        self.unsent.replace((unsent.len() > 0).then_some(unsent));
        result
    }

    pub(crate) fn drop_unsent(&self) {
        self.unsent.take();
    }

    /// Samples the progress of unsent output. Returns the number of consecutive checks at which the peer had received
    /// none of it.
    pub(crate) fn sample_output_progress(&self) -> u32 {
        self.unsent.borrow_mut().as_mut().map_or(0, |unsent| {
            // The kernel knows of progress long before it reports the socket as writable.
            let mut in_kernel: libc::c_int = 0;
            // If the call fails, the 0 counts as progress, so the client is not disconnected for it.
            // SAFETY: the descriptor is open, and `TIOCOUTQ` writes one `c_int` through a pointer to a live local.
            unsafe { libc::ioctl(self.fd.as_raw_fd(), libc::TIOCOUTQ, &raw mut in_kernel) };
            unsent.sample_progress(usize::try_from(in_kernel).unwrap_or(0))
        })
    }

    /// Returns true if the last [`Connection::sample_output_progress`] found no progress.
    pub(crate) fn is_output_idle(&self) -> bool {
        self.unsent.borrow().as_ref().is_some_and(|unsent| unsent.is_idle())
    }

    /// Returns true if the last two calls of [`Connection::sample_output_progress`] show progress between them.
    pub(crate) fn is_output_moving(&self) -> bool {
        self.unsent.borrow().as_ref().is_some_and(|unsent| unsent.is_moving)
    }

    /// Shuts both directions. The readiness set reports that, even if the send buffer is full.
    pub(crate) fn shutdown_both(&self) {
        self.advance(Phase::Dead);
        // It fails only if the peer has closed the connection already.
        let _ = shutdown(&self.fd, Shutdown::Both);
    }

    /// Limits the memory that the kernel uses for unsent output. Bytes that are in flight do not count.
    pub(crate) fn limit_kernel_output(&self) -> io::Result<()> {
        SockRef::from(&self.fd).set_tcp_notsent_lowat(MAX_KERNEL_UNSENT_BYTES as u32)
    }

    /// Makes the kernel discard its unsent output when the socket is closed. This is for peers that do not read.
    pub(crate) fn reset_on_close(&self) {
        if let Err(error) = SockRef::from(&self.fd).set_linger(Some(Duration::ZERO)) {
            tracing::debug!(%error, peer = %self.peer, "cannot set SO_LINGER: the kernel keeps sending unsent output");
        }
    }

    /// Shuts the sending side, which tells the peer that no more output follows.
    pub(crate) fn shutdown_write(&self) {
        self.advance(Phase::Lingering);
        // It fails only if the peer has closed the connection already, and then it is not needed.
        let _ = shutdown(&self.fd, Shutdown::Write);
    }
}

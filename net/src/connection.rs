//! Connection of one client: its socket, framing state, unsent output and phase.

use crate::framer::Framer;
use crate::input::InputState;
use crate::nonblocking;
use crate::output::{KERNEL_UNSENT, OutputMemory, Unsent};
use crate::readiness::Event;
use crate::transport::Transport;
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
    /// Frames are cut and handed to the service.
    Open,
    /// Input is ignored; the service still has to answer.
    Deaf,
    /// The connection was closed; its unsent output is still being sent.
    Flushing,
    /// All output is sent and the sending side is shut. Input is discarded until the peer closes too: closing a socket
    /// with unread input resets the connection, and the peer might lose the last reply.
    Lingering,
    /// Shut down or lost; the connection is about to be removed.
    Dead,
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
    pub(crate) held_back: Cell<bool>,
    /// In the list of connections that were held back.
    pub(crate) listed: Cell<bool>,
    pub(crate) input: Cell<InputState>,
    /// The last read took as much as it could.
    pub(crate) is_streaming: Cell<bool>,
    /// Readiness that waits in the queue of bulk transfers.
    pub(crate) queued: Cell<Option<Event>>,
    /// Still counted by `Admission`.
    pub(crate) counted: Cell<bool>,
    fd: OwnedFd,
    /// Bytes discarded since input is ignored.
    discarded: Cell<usize>,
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
            held_back: Cell::new(false),
            listed: Cell::new(false),
            input: Cell::default(),
            is_streaming: Cell::new(false),
            queued: Cell::new(None),
            counted: Cell::new(true),
            fd,
            discarded: Cell::new(0),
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

    /// Moves on to `phase`; a connection that is further already stays there.
    pub(crate) fn advance(&self, phase: Phase) {
        self.phase.set(self.phase.get().max(phase));
    }

    /// Returns true if there is a complete frame that the service did not take when it was offered.
    pub(crate) fn has_whole_frame(&self) -> bool {
        let framer = self.framer.borrow();
        self.phase() == Phase::Open && !framer.held().is_empty() && framer.missing() == 0
    }

    /// Counts discarded input bytes; returns their total.
    pub(crate) fn discard(&self, bytes: usize) -> usize {
        self.discarded.set(self.discarded.get() + bytes);
        self.discarded.get()
    }

    pub(crate) fn is_tls(&self) -> bool {
        matches!(&*self.transport.borrow(), Transport::Tls(_))
    }

    pub(crate) fn change_input(&self, change: impl FnOnce(&mut InputState)) {
        let mut state = self.input.get();
        change(&mut state);
        self.input.set(state);
    }

    /// Returns true if input waits to be handled, here or in the kernel.
    pub(crate) fn has_input(&self) -> bool {
        self.has_whole_frame() || nonblocking::peek(self.fd()).is_some()
    }

    /// Returns the number of bytes that wait for the peer to read.
    pub(crate) fn unsent(&self) -> usize {
        self.unsent.borrow().as_ref().map_or(0, |unsent| unsent.len())
    }

    /// Returns true if TLS records wait for the socket.
    pub(crate) fn has_unsent_records(&self) -> bool {
        self.unsent.borrow().as_ref().is_some_and(|unsent| !unsent.ready.is_empty())
    }

    pub(crate) fn change_unsent<T>(&self, memory: &Rc<OutputMemory>, change: impl FnOnce(&mut Unsent) -> T) -> T {
        let mut unsent = self.unsent.take().unwrap_or_else(|| Box::new(Unsent::new(memory)));
        let result = change(&mut unsent);
        self.unsent.replace((unsent.len() > 0).then_some(unsent));
        result
    }

    pub(crate) fn drop_unsent(&self) {
        self.unsent.take();
    }

    /// Returns the number of calls in a row at which output was unsent, and the peer had received none of it.
    pub(crate) fn check_output_progress(&self) -> u32 {
        self.unsent.borrow_mut().as_mut().map_or(0, |unsent| {
            // The kernel knows of progress long before it reports room for more output.
            let mut in_kernel: libc::c_int = 0;
            // SAFETY: the request writes one integer. If it fails, the 0 counts as progress.
            unsafe { libc::ioctl(self.fd.as_raw_fd(), libc::TIOCOUTQ, &raw mut in_kernel) };
            unsent.check_progress(usize::try_from(in_kernel).unwrap_or(0))
        })
    }

    /// Returns true if the last [`Connection::check_output_progress`] found none.
    pub(crate) fn is_output_idle(&self) -> bool {
        self.unsent.borrow().as_ref().is_some_and(|unsent| unsent.is_idle())
    }

    /// Shuts both directions. The readiness set reports that, even if the peer leaves no room to write.
    pub(crate) fn shut(&self) {
        self.advance(Phase::Dead);
        // It fails only if the peer has closed the connection already.
        let _ = shutdown(&self.fd, Shutdown::Both);
    }

    /// Limits the memory that the kernel uses for unsent output.
    pub(crate) fn limit_kernel_output(&self) -> io::Result<()> {
        SockRef::from(&self.fd).set_tcp_notsent_lowat(KERNEL_UNSENT as u32)
    }

    /// Has the kernel drop its unsent output when the socket is closed: the peer does not read.
    pub(crate) fn reset_on_close(&self) {
        if let Err(error) = SockRef::from(&self.fd).set_linger(Some(Duration::ZERO)) {
            tracing::debug!(%error, peer = %self.peer, "cannot set SO_LINGER: the kernel keeps sending unsent output");
        }
    }

    /// Shuts the sending side, which tells the peer that no more output follows.
    pub(crate) fn shut_sending(&self) {
        self.advance(Phase::Lingering);
        // It fails only if the peer has closed the connection already, and then it is not needed.
        let _ = shutdown(&self.fd, Shutdown::Write);
    }
}

// Finds connections: by the token that the readiness set reports, and by the id that the service gave.

/// The connections of one executor.
#[derive(Default)]
pub(crate) struct Table {
    by_token: Vec<Option<Rc<Connection>>>,
    free: Vec<usize>,
    /// Connections by the slot of their id. A new connection may take a slot whose former one is still closing.
    by_slot: Vec<Option<Rc<Connection>>>,
}

impl Table {
    /// Adds the connection that `make` makes of its token.
    pub(crate) fn insert(&mut self, make: impl FnOnce(u64) -> Connection) -> Rc<Connection> {
        let place = self.free.pop().unwrap_or_else(|| {
            self.by_token.push(None);
            self.by_token.len() - 1
        });
        let conn = Rc::new(make(place as u64));
        self.by_token[place] = Some(Rc::clone(&conn));
        let slot = conn.id.slot as usize;
        if self.by_slot.len() <= slot {
            self.by_slot.resize_with(slot + 1, || None);
        }
        self.by_slot[slot] = Some(Rc::clone(&conn));
        conn
    }

    /// Removes the connection, if it is in the table.
    pub(crate) fn remove(&mut self, conn: &Rc<Connection>) {
        let is_it = |entry: &Option<Rc<Connection>>| entry.as_ref().is_some_and(|c| Rc::ptr_eq(c, conn));
        let place = conn.token as usize;
        if is_it(&self.by_token[place]) {
            self.by_token[place] = None;
            self.free.push(place);
        }
        let entry = &mut self.by_slot[conn.id.slot as usize];
        if is_it(entry) {
            *entry = None;
        }
    }

    pub(crate) fn by_token(&self, token: u64) -> Option<Rc<Connection>> {
        self.by_token.get(usize::try_from(token).ok()?)?.clone()
    }

    pub(crate) fn by_id(&self, id: ConnId) -> Option<Rc<Connection>> {
        self.by_slot.get(id.slot as usize)?.as_ref().filter(|conn| conn.id == id).cloned()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Rc<Connection>> {
        self.by_token.iter().flatten()
    }
}

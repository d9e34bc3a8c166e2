//! All client connections of one executor, as the iteration sees them: send, resume, tick, stop.

use crate::accept::{
    ConnectionLimiter, EXHAUSTED_PAUSE, Handover, ListenerProtocol, SocketOptions, Warnings, prepare_accepted,
};
use crate::backpressure::PausedConnections;
use crate::connection::{Connection, Phase, Table};
use crate::framer::{Frames, Rules};
use crate::input::Input;
use crate::output::OutputMemory;
use crate::readiness::Readiness;
use crate::tls::TlsEndpoint;
use crate::transport::{Handshakes, Scratch};
use ringkeeper_base::work::Work;
use ringkeeper_protocol::ids::ConnId;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Bytes of the receive buffer that all connections of an executor share.
pub(crate) const SCRATCH_BYTES: usize = 256 << 10;
/// Time that a closed connection waits for its peer to close too.
const LINGER: Duration = Duration::from_secs(2);
/// An emptied output buffer is left to its owner for reuse unless it exceeds this fraction of [`MemoryLimits::input`]. The
/// owner may keep some hundreds of them.
const REUSED_FRACTION: usize = 256;
/// Token of the waker that other executors use when they hand a connection over.
pub(crate) const HANDOVER_TOKEN: u64 = u64::MAX;
/// Token of the first listening socket; those of the others follow.
pub(crate) const LISTENER_TOKEN: u64 = u64::MAX - 16;

/// Settings of an executor's connections.
#[derive(Clone, Debug)]
pub struct SocketsConfig {
    /// Framing.
    pub rules: Rules,
    /// Counts and limits connections; shared by all executors of a server.
    pub limiter: ConnectionLimiter,
    /// Options of accepted sockets.
    pub options: SocketOptions,
    /// Makes TLS connections; shared by all executors of a server. `None` if no port speaks TLS.
    pub tls: Option<TlsEndpoint>,
    /// A connection with more unsent output than this is closed if its peer has stopped reading.
    pub max_unsent: usize,
}

/// Limits on the input of an executor's connections, in bytes. They follow the memory that the server has left.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryLimits {
    /// Input that the service has not taken, mostly incomplete frames; beyond it all but small frames wait in the kernel.
    /// A frame that is longer by itself closes its connection.
    pub input: usize,
    /// Input between two ticks; beyond it only small frames are read. It bounds what clients can add to the server's memory
    /// before that is measured again.
    pub input_per_tick: usize,
    /// If false, frames that are longer than one read wait in the kernel, unless they have their memory already.
    pub accepts_long_frames: bool,
}

impl MemoryLimits {
    pub const NONE: MemoryLimits =
        MemoryLimits { input: usize::MAX, input_per_tick: usize::MAX, accepts_long_frames: true };
}

/// Counters since start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SocketStats {
    /// Connections accepted, refused ones included.
    pub accepted: u64,
    /// Connections closed at once because of [`crate::ConnectionLimits`].
    pub refused: u64,
    /// Connections closed because their peer did not read, or stalled within a frame while others waited for memory.
    pub too_slow: u64,
    /// Connections closed because of an impossible length or a foreign protocol.
    pub bad_frames: u64,
    /// Connections whose peer left while they were in use.
    pub left: u64,
    /// Times that a connection was not read because the service did not accept input, or for lack of memory.
    pub held_back: u64,
    /// Connections without TLS from this machine, if the server has TLS.
    pub plain_local: u64,
    /// Connections without TLS from other machines, if the server has TLS.
    pub plain_remote: u64,
    /// Failed TLS handshakes.
    pub handshakes_failed: u64,
    /// Connections closed because there were too many handshakes under way.
    pub handshakes_exceeded: u64,
}

impl SocketStats {
    /// Adds the counters of another set of connections.
    pub fn merge(&mut self, other: &SocketStats) {
        self.accepted += other.accepted;
        self.refused += other.refused;
        self.too_slow += other.too_slow;
        self.bad_frames += other.bad_frames;
        self.left += other.left;
        self.held_back += other.held_back;
        self.plain_local += other.plain_local;
        self.plain_remote += other.plain_remote;
        self.handshakes_failed += other.handshakes_failed;
        self.handshakes_exceeded += other.handshakes_exceeded;
    }
}

/// A socket to accept connections from.
#[derive(Debug)]
pub struct Listening {
    pub socket: TcpListener,
    /// Protocol of its connections.
    pub protocol: ListenerProtocol,
    /// Connections that were accepted before an executor ran. Nothing has been read from them.
    pub accepted: Vec<TcpStream>,
}

impl Listening {
    pub fn new(socket: TcpListener, protocol: ListenerProtocol) -> Listening {
        Listening { socket, protocol, accepted: Vec::new() }
    }
}

/// The connections of one executor. Its calls never call the [`Service`]; only the task of [`Sockets::run`] does.
pub struct Sockets {
    pub(crate) config: SocketsConfig,
    pub(crate) service: Rc<dyn Service>,
    pub(crate) readiness: Readiness,
    pub(crate) scratch: RefCell<Scratch>,
    pub(crate) handshakes: Handshakes,
    pub(crate) warnings: RefCell<Warnings>,
    pub(crate) tls_complaints: RefCell<Warnings>,
    pub(crate) listeners: RefCell<Vec<Listening>>,
    pub(crate) table: RefCell<Table>,
    pub(crate) handover: Arc<Handover>,
    /// Executors that get accepted connections in turn with this one.
    pub(crate) others: RefCell<Vec<Arc<Handover>>>,
    pub(crate) next_other: Cell<usize>,
    /// Paused listening sockets, by token, and the time at which each accepts again: the process was out of resources.
    pub(crate) paused: RefCell<Vec<(Instant, u64)>>,
    stats: Cell<SocketStats>,
    pub(crate) limits: Cell<MemoryLimits>,
    pub(crate) memory_warnings: RefCell<Warnings>,
    pub(crate) input: RefCell<Input>,
    pub(crate) output: Rc<OutputMemory>,
    pub(crate) stalls_checked: Cell<Instant>,
    pub(crate) held_back: RefCell<PausedConnections>,
    /// Encrypted output on its way to a socket.
    pub(crate) wire: RefCell<Vec<u8>>,
    /// Work that the current part of a pass may still do.
    pub(crate) pass_budget: Cell<Work>,
    /// Tokens of ready connections with bulk transfers, which share a budget round-robin.
    pub(crate) bulk: RefCell<VecDeque<u64>>,
    lingering: RefCell<VecDeque<(Instant, Weak<Connection>)>>,
}

impl Sockets {
    /// Creates the set, without connections.
    pub fn new(config: SocketsConfig, service: Rc<dyn Service>) -> io::Result<Rc<Sockets>> {
        let (readiness, handover) = (Readiness::new()?, Handover::new()?);
        readiness.add_listener(handover.fd(), HANDOVER_TOKEN)?;
        Ok(Rc::new(Sockets {
            config,
            service,
            readiness,
            scratch: RefCell::new(Scratch::new()),
            handshakes: Handshakes::default(),
            warnings: RefCell::default(),
            tls_complaints: RefCell::default(),
            listeners: RefCell::default(),
            table: RefCell::default(),
            handover,
            others: RefCell::default(),
            next_other: Cell::new(0),
            paused: RefCell::default(),
            stats: Cell::default(),
            limits: Cell::new(MemoryLimits::NONE),
            memory_warnings: RefCell::default(),
            input: RefCell::new(Input::new()),
            output: Rc::default(),
            stalls_checked: Cell::new(Instant::now()),
            held_back: RefCell::default(),
            wire: RefCell::default(),
            pass_budget: Cell::new(0),
            bulk: RefCell::default(),
            lingering: RefCell::default(),
        }))
    }

    /// Returns the queue by which another executor hands connections over to this one.
    pub fn handover(&self) -> Arc<Handover> {
        Arc::clone(&self.handover)
    }

    /// Accepts connections from `listeners` from now on, and deals them out in turn: to itself, then to each of
    /// `others`. (Executors that all accept for themselves end up with unequal shares.)
    pub fn accept_from(&self, mut listeners: Vec<Listening>, others: Vec<Arc<Handover>>) -> io::Result<()> {
        for (token, Listening { socket, .. }) in (LISTENER_TOKEN..HANDOVER_TOKEN).zip(&listeners) {
            socket.set_nonblocking(true)?;
            self.readiness.add_listener(socket.as_fd(), token)?;
        }
        for Listening { accepted, protocol, .. } in &mut listeners {
            for stream in accepted.drain(..) {
                let peer = prepare_accepted(stream.as_fd(), self.config.options).and_then(|()| stream.peer_addr());
                if let Some(peer) = peer.ok().filter(|peer| self.is_within_limits(*peer)) {
                    self.handover.give((Some(peer), stream.into(), *protocol));
                }
            }
        }
        *self.listeners.borrow_mut() = listeners;
        *self.others.borrow_mut() = others;
        Ok(())
    }

    /// Returns the port on which connections without TLS are accepted.
    pub fn plain_port(&self) -> Option<u16> {
        let listeners = self.listeners.borrow();
        let plain = listeners.iter().find(|listening| listening.protocol != ListenerProtocol::Tls)?;
        plain.socket.local_addr().ok().map(|address| address.port())
    }

    /// Accepts connections without TLS from `socket`, and no more from the socket that it replaces.
    pub fn replace_plain_listener(&self, socket: TcpListener) -> io::Result<()> {
        self.replace_listener(socket, false)
    }

    /// Replaces the socket for connections that must use TLS, or the other one.
    pub fn replace_listener(&self, socket: TcpListener, is_secure: bool) -> io::Result<()> {
        socket.set_nonblocking(true)?;
        let mut listeners = self.listeners.borrow_mut();
        let mut all = (LISTENER_TOKEN..).zip(&mut *listeners);
        let found = all.find(|(_, listening)| (listening.protocol == ListenerProtocol::Tls) == is_secure);
        let Some((token, listening)) = found else { return Ok(()) };
        self.readiness.add_listener(socket.as_fd(), token)?;
        listening.socket = socket;
        Ok(())
    }

    /// Returns true if this executor accepts connections.
    pub fn is_accepting(&self) -> bool {
        !self.listeners.borrow().is_empty()
    }

    /// Closes the listening sockets: new connections are refused by the kernel.
    pub fn stop_accepting(&self) {
        self.listeners.borrow_mut().clear();
    }

    /// Sends `bytes`, which is empty afterwards, and closes the connection behind them if `close` is set. Returns the
    /// number of bytes that now wait for the peer to read. Drops the output if the connection no longer exists.
    pub fn send(&self, id: ConnId, bytes: &mut Vec<u8>, close: bool) -> usize {
        let conn = self.table.borrow().by_id(id);
        let unsent = conn.map_or(0, |conn| {
            if !bytes.is_empty() && conn.phase() < Phase::Flushing && self.send_or_queue(&conn, bytes).is_err() {
                self.kill(&conn);
            }
            if close {
                self.close(&conn);
            }
            self.check_soon(&conn);
            conn.unsent()
        });
        if bytes.capacity() > self.limits.get().input / REUSED_FRACTION {
            *bytes = Vec::new();
        } else {
            bytes.clear();
        }
        unsent
    }

    /// Returns the memory that the unsent output of all connections occupies, here and in the kernel.
    pub fn output_memory(&self) -> usize {
        self.output.bytes()
    }

    /// Returns the length of the longest frame that is accepted.
    pub fn max_frame(&self) -> usize {
        self.config.rules.max_frame as usize
    }

    /// Replaces the limits on memory. Waiting input continues at the next [`Sockets::tick`].
    pub fn set_memory_limits(&self, limits: MemoryLimits) {
        self.limits.set(limits);
    }

    /// Ends closed connections whose peers do nothing, and TLS handshakes that last too long; accepts again after a
    /// shortage of resources. Call it every few milliseconds.
    pub fn tick(&self, now: Instant) {
        let mut lingering = self.lingering.borrow_mut();
        while lingering.front().is_some_and(|(deadline, _)| *deadline <= now) {
            if let Some(conn) = lingering.pop_front().and_then(|(_, conn)| conn.upgrade()) {
                self.kill(&conn);
            }
        }
        drop(lingering);
        self.held_back.borrow_mut().check_all = true;
        self.tick_input();
        self.end_late_handshakes(now);
        self.paused.borrow_mut().retain_mut(|(until, token)| {
            let listeners = self.listeners.borrow();
            let listener = listeners.get(usize::try_from(*token - LISTENER_TOKEN).unwrap_or(usize::MAX));
            let waits = *until > now;
            let failed = || listener.is_some_and(|l| self.readiness.add_listener(l.socket.as_fd(), *token).is_err());
            if !waits && failed() {
                *until = now + EXHAUSTED_PAUSE;
                return true;
            }
            waits
        });
    }

    /// Counters since start.
    pub fn stats(&self) -> SocketStats {
        self.stats.get()
    }

    /// Returns true if no live connection has unsent output.
    pub fn is_drained(&self) -> bool {
        self.table.borrow().iter().all(|conn| conn.unsent() == 0 || conn.phase() == Phase::Dead)
    }

    /// Closes the connection once its output is sent.
    pub(crate) fn close(&self, conn: &Rc<Connection>) {
        if conn.phase() >= Phase::Flushing {
            return;
        }
        if conn.unsent() > 0 {
            conn.advance(Phase::Flushing);
        } else {
            self.linger(conn);
        }
    }

    /// Shuts the sending side after all output is sent, and gives the peer time to close. The connection no longer
    /// counts towards the limits.
    pub(crate) fn linger(&self, conn: &Rc<Connection>) {
        self.uncount(conn);
        self.say_goodbye(conn);
        conn.shut_sending();
        self.lingering.borrow_mut().push_back((Instant::now() + LINGER, Rc::downgrade(conn)));
        self.rearm(conn);
    }

    /// Ends the connection without waiting for its peer; the resulting event removes it.
    pub(crate) fn kill(&self, conn: &Connection) {
        conn.shut();
        self.rearm(conn);
    }

    /// Has the connection's present readiness reported as a new event: at least room to write, as soon as there is
    /// some.
    pub(crate) fn rearm(&self, conn: &Connection) {
        if let Err(error) = self.readiness.rearm(conn.fd(), conn.token) {
            // Only possible for a descriptor that is not in the set.
            tracing::error!(%error, peer = %conn.peer, "cannot register a connection with epoll");
        }
    }

    pub(crate) fn uncount(&self, conn: &Connection) {
        if conn.counted.replace(false) {
            self.config.limiter.leave(conn.peer.ip());
        }
    }

    pub(crate) fn count(&self, change: impl FnOnce(&mut SocketStats)) {
        let mut stats = self.stats.get();
        change(&mut stats);
        self.stats.set(stats);
    }
}

// Callbacks to the owner of the sockets.

/// Receives the events of client connections. All calls come from the task of [`crate::Sockets::run`] and must not
/// block; an implementation may call [`crate::Sockets`] from within, and may hold `RefCell` borrows over its own calls
/// to it.
pub trait Service {
    /// A connection was accepted and is within the limits. The returned id identifies it from now on; its slot may be
    /// reused as soon as the service has asked to close the connection or has been told that it is gone.
    fn opened(&self, peer: SocketAddr) -> ConnId;

    /// A connection was made from within this process, see [`crate::Handover::push_internal`].
    fn opened_internal(&self) -> ConnId;

    /// The connection's TLS handshake is complete; nothing has been received before. `certificate` (DER) is the
    /// client's, if it has sent one; TLS has checked that it is trusted and that the client has its key.
    fn secured(&self, conn: ConnId, certificate: Option<&[u8]>);

    /// Returns true if the service is about to handle news that clients may already know from another server. Their
    /// requests are read after it has handled them.
    fn has_pending_updates(&self) -> bool {
        false
    }

    /// Frames have arrived. The service takes them one by one, and stops when [`Service::accepts_input`] turns false:
    /// the remaining frames are kept, and offered again once it accepts input. While it accepts input it takes all
    /// frames that it is offered, even those of a connection that it has given up.
    fn receive(&self, conn: ConnId, frames: &mut Frames<'_>);

    /// Returns true if the connection may be read (back-pressure). Called before every read. See
    /// [`crate::Sockets::resume`] for connections that were held back.
    fn accepts_input(&self, conn: ConnId) -> bool;

    /// The connection began with one of the words of [`crate::Rules`]; `rest` has the bytes that came with it. All
    /// later input is ignored. The service answers with [`crate::Sockets::send`], with `close`.
    fn word(&self, conn: ConnId, word: [u8; 4], rest: &[u8]);

    /// The connection has sent a part of a frame, or input that is not read because the service does not accept any. Such
    /// a client must not be taken for a silent one.
    fn heard(&self, conn: ConnId) {
        _ = conn;
    }

    /// `bytes` of the connection's output still wait for the peer to read; 0 when it has caught up.
    fn unsent(&self, conn: ConnId, bytes: usize);

    /// The connection is closed: by the peer, by an error, by a violation of the framing, or because the service
    /// wanted it.
    fn gone(&self, conn: ConnId);
}

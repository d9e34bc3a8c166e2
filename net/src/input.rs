//! Decides how much may be read from a connection, so that received input stays within [`MemoryLimits`].
//!
//! With ample memory every read takes [`READ_BYTES`]. Otherwise reads shrink to [`SMALL_BYTES`], so small requests always
//! get through, and longer ones wait in the kernel. A frame that needs several reads first reserves memory for its whole
//! length: frames that have a reservation can always complete, so connections never wait for each other in a cycle.

use crate::connection::{Connection, Phase};
use crate::sockets::{MemoryLimits, SCRATCH_BYTES, Sockets};
use ringkeeper_base::fair_queue::FairQueue;
use ringkeeper_base::work::Work;
use ringkeeper_protocol::ids::ConnId;
use std::collections::VecDeque;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Bytes of one read; a frame up to this length is short. A long frame is read in steps of [`SCRATCH_BYTES`].
const READ_BYTES: usize = 32 << 10;
/// Bytes of one read under memory pressure. A frame up to this length never waits for memory.
const SMALL_BYTES: usize = 2 << 10;
/// Maximum number of throttled connections that continue at one tick; each costs a system call.
const RELEASED_PER_TICK: usize = 1024;
/// Interval at which waiting connections are reported as alive.
const KEEP_ALIVE: Duration = Duration::from_millis(200);
/// Bytes of a long frame that count as progress. A peer must not keep its reservation for ever by sending single bytes.
const PROGRESS_BYTES: usize = 16 << 10;

/// Input of all connections of an executor.
pub(crate) struct Input {
    /// Bytes that may still be read at full speed until the next tick.
    allowance: usize,
    /// Memory of input without a reservation: frames that the service has not taken, and beginnings of frames.
    read_ahead: usize,
    /// Reservations of short frames, and of long ones. They are separate so that short ones never wait behind long ones.
    pools: [Pool; 2],
    /// Tokens of connections that wait for a new allowance.
    throttled: VecDeque<u64>,
    kept_alive: Instant,
}

#[derive(Default)]
struct Pool {
    reserved: usize,
    /// Tokens of connections that wait for a reservation.
    waiting: FairQueue<IpAddr, u64>,
}

/// One connection's part of [`Input`].
#[derive(Clone, Copy, Default)]
pub(crate) struct InputState {
    reserved: usize,
    read_ahead: usize,
    /// Bytes received since the last check that found progress, and the checks since then.
    progress: usize,
    idle_checks: u32,
    /// Waits for a reservation.
    waiting: bool,
    throttled: bool,
    /// The peer has closed its side, so its waiting input is no sign of life.
    ended: bool,
}

/// Decision about the next read of a connection.
pub(crate) enum Read {
    /// Read at most this many bytes.
    Bytes(usize),
    /// An event follows when the connection may be read.
    Later,
    /// The frame is too long for this server's memory.
    Never,
}

impl Input {
    pub(crate) fn new() -> Input {
        Input {
            allowance: usize::MAX,
            read_ahead: 0,
            pools: Default::default(),
            throttled: VecDeque::new(),
            kept_alive: Instant::now(),
        }
    }

    fn has_waiting(&self) -> bool {
        self.pools.iter().any(|pool| !pool.waiting.is_empty())
    }
}

/// Returns the index of the pool for a reservation of this size.
fn pool_of(bytes: usize) -> usize {
    usize::from(bytes > READ_BYTES)
}

impl MemoryLimits {
    fn read_ahead(&self) -> usize {
        self.input / 4
    }

    /// Returns the bytes from which on a pool grants no more reservations.
    fn pool(&self, index: usize) -> usize {
        let long = if self.accepts_long_frames { (self.input / 2).max(1) } else { 0 };
        [(self.input / 4).max(1), long][index]
    }
}

impl Sockets {
    /// Decides about the next read of a connection that has no complete frame. `ended`: the peer will send no more.
    pub(crate) fn admit_read(&self, conn: &Connection, ended: bool) -> Read {
        if conn.phase() != Phase::Open {
            return Read::Bytes(READ_BYTES);
        }
        let (limits, input) = (self.limits.get(), &mut *self.input.borrow_mut());
        let ample = input.allowance > 0 && input.read_ahead < limits.read_ahead();
        let step = if ample { READ_BYTES } else { SMALL_BYTES };
        let mut framer = conn.framer.borrow_mut();
        let length = framer.begun_length(&self.config.rules);
        if length <= step && !conn.input.get().waiting {
            return Read::Bytes(step);
        }
        conn.change_input(|state| state.ended = ended);
        if framer.reserved() == 0 {
            if length > limits.input {
                return Read::Never;
            }
            let bytes = length + framer.trace_limit();
            let pool = &mut input.pools[pool_of(bytes)];
            if !pool.waiting.is_empty() || pool.reserved >= limits.pool(pool_of(bytes)) {
                if !conn.input.get().waiting {
                    conn.change_input(|state| state.waiting = true);
                    pool.waiting.push(conn.peer.ip(), conn.token);
                    self.count(|stats| stats.held_back += 1);
                }
                return Read::Later;
            }
            framer.reserve(bytes);
            grant(conn, pool, bytes);
        }
        if input.allowance == 0 {
            throttle(conn, input);
            return Read::Later;
        }
        Read::Bytes(SCRATCH_BYTES.min(if conn.is_tls() { framer.missing().max(step) } else { framer.room() }))
    }

    /// Counts bytes that were received.
    pub(crate) fn note_received(&self, conn: &Connection, bytes: usize) {
        let input = &mut *self.input.borrow_mut();
        input.allowance = input.allowance.saturating_sub(bytes);
        conn.change_input(|state| state.progress = state.progress.saturating_add(bytes));
    }

    /// Continues later with a connection that may have more input; the other connections come first.
    pub(crate) fn read_later(&self, conn: &Connection) {
        let input = &mut *self.input.borrow_mut();
        if input.allowance == 0 { throttle(conn, input) } else { self.continue_reading(conn) }
    }

    /// Updates the totals after the connection's framer has changed, and passes a finished reservation on.
    pub(crate) fn account_input(&self, conn: &Connection) {
        let before = conn.input.get();
        let (reserved, read_ahead) = {
            let framer = conn.framer.borrow();
            (framer.reserved(), framer.allocated().saturating_sub(framer.reserved()))
        };
        if (reserved, read_ahead) == (before.reserved, before.read_ahead) {
            return;
        }
        conn.input.set(InputState { reserved, read_ahead, ..before });
        let input = &mut *self.input.borrow_mut();
        input.read_ahead = input.read_ahead - before.read_ahead + read_ahead;
        if reserved != before.reserved {
            input.pools[pool_of(before.reserved)].reserved -= before.reserved;
            self.grant_waiting(input);
        }
    }

    /// Frees the input of a connection that takes no more frames.
    pub(crate) fn drop_input(&self, conn: &Connection) {
        conn.framer.take();
        conn.change_input(|state| state.waiting = false);
        self.input.borrow_mut().pools.iter_mut().for_each(|pool| pool.waiting.remove(conn.peer.ip(), conn.token));
        self.account_input(conn);
    }

    fn grant_waiting(&self, input: &mut Input) {
        let limits = self.limits.get();
        for (index, pool) in input.pools.iter_mut().enumerate() {
            while pool.reserved < limits.pool(index)
                && let Some((address, token)) = pool.waiting.pop()
            {
                let conn = self.table.borrow().by_token(token).expect("a removed connection does not wait");
                conn.change_input(|state| state.waiting = false);
                let mut framer = conn.framer.borrow_mut();
                let length = framer.begun_length(&self.config.rules);
                // The limit may have shrunk meanwhile; the connection's next read then rejects the frame.
                if length <= limits.input {
                    let bytes = length + framer.trace_limit();
                    framer.reserve(bytes);
                    grant(&conn, pool, bytes);
                    pool.waiting.charge(address, token, bytes as Work);
                }
                self.rearm(&conn);
            }
            pool.waiting.reset_if_idle();
        }
    }

    /// Renews the allowance, and continues with connections that waited for it or for a higher limit.
    pub(crate) fn tick_input(&self) {
        let input = &mut *self.input.borrow_mut();
        input.allowance = self.limits.get().input_per_tick;
        let released = (input.allowance / SMALL_BYTES).clamp(1, RELEASED_PER_TICK).min(input.throttled.len());
        for token in input.throttled.drain(..released) {
            if let Some(conn) = self.table.borrow().by_token(token) {
                conn.change_input(|state| state.throttled = false);
                self.continue_reading(&conn);
            }
        }
        self.grant_waiting(input);
    }

    /// Returns the number of calls in a row at which the connection had stopped in the middle of a frame, while others
    /// waited for its reservation.
    pub(crate) fn check_input_progress(&self, conn: &Connection) -> u32 {
        let InputState { reserved, progress, .. } = conn.input.get();
        let is_needed = reserved > 0 && !self.input.borrow().pools[pool_of(reserved)].waiting.is_empty();
        // Input that is not read is delayed by this server, unless that waits for a peer that does not read either.
        let is_delayed_here = || !(conn.held_back.get() && conn.is_output_idle()) && conn.has_input();
        let is_idle = is_needed && progress < PROGRESS_BYTES && !is_delayed_here();
        conn.change_input(|state| {
            (state.progress, state.idle_checks) = if is_idle { (progress, state.idle_checks + 1) } else { (0, 0) };
        });
        conn.input.get().idle_checks
    }

    /// Calls `heard` now and then with each connection whose input waits for memory. Such a client cannot even send a
    /// ping, and must not be taken for a silent one. Call it at every tick.
    pub fn keep_waiting_alive(&self, now: Instant, mut heard: impl FnMut(ConnId)) {
        let input = &mut *self.input.borrow_mut();
        let any = input.has_waiting() || !input.throttled.is_empty();
        if !any || now.saturating_duration_since(input.kept_alive) < KEEP_ALIVE {
            return;
        }
        input.kept_alive = now;
        let waits = |conn: &&Rc<Connection>| {
            let state = conn.input.get();
            (state.waiting || state.throttled) && !state.ended
        };
        self.table.borrow().iter().filter(waits).for_each(|conn| heard(conn.id));
    }
}

fn grant(conn: &Connection, pool: &mut Pool, bytes: usize) {
    pool.reserved += bytes;
    // A new reservation passes the next check of progress, which may come at once.
    conn.change_input(|state| (state.reserved, state.progress) = (bytes, PROGRESS_BYTES));
}

fn throttle(conn: &Connection, input: &mut Input) {
    if !conn.input.get().throttled {
        conn.change_input(|state| state.throttled = true);
        input.throttled.push_back(conn.token);
    }
}

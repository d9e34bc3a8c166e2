//! Decides how much may be read from a connection, given the [`MemoryLimits`]. These are soft: a pool's last
//! reservation may exceed its share, and small reads continue regardless.
//!
//! With ample memory every read takes [`READ_BYTES`]. Otherwise reads shrink to [`SMALL_READ_BYTES`], so small requests
//! always get through, and longer ones wait in the kernel. A frame that needs several reads first reserves memory for
//! its whole length: frames that have a reservation can always complete, so connections never wait for each other in a
//! cycle.
//!
//! Short and long frames reserve from separate *pools*. The *allowance* is the number of bytes that the executor may
//! still read in this tick; a connection that waits for the next allowance is *throttled*.

use crate::connection::{Connection, InputState, Phase};
use crate::sockets::{InputMemory, MemoryLimits, Pool, SCRATCH_BYTES, Sockets};
use ringkeeper_base::work::Work;
use ringkeeper_protocol::ids::ConnId;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Bytes of one read; a reservation up to this size is short. A long frame is read in steps of up to [`SCRATCH_BYTES`].
const READ_BYTES: usize = 32 << 10;
/// Bytes of one read under memory pressure. A frame up to this length needs no reservation.
const SMALL_READ_BYTES: usize = 2 << 10;
/// Maximum number of throttled connections that continue at one tick; each costs a system call.
const MAX_RELEASED_PER_TICK: usize = 1024;
/// Interval at which waiting connections are reported as alive.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(200);
/// Bytes of a long frame that count as progress. A peer must not keep its reservation for ever by sending single bytes.
const MIN_PROGRESS_BYTES: usize = 16 << 10;
/// Indices into [`InputMemory::pools`].
const SHORT_POOL: usize = 0;
const LONG_POOL: usize = 1;

/// Decision about the next read of a connection.
pub(crate) enum ReadDecision {
    /// Read at most this many bytes.
    Bytes(usize),
    /// An event follows when the connection may be read.
    Wait,
    /// The frame is too long for this server's memory.
    Reject,
}

/// Returns the index of the pool for a reservation of this size.
fn pool_index(bytes: usize) -> usize {
    if bytes > READ_BYTES { LONG_POOL } else { SHORT_POOL }
}

/// A quarter of the input memory is for read-ahead, a quarter for short frames, and half for long ones.
impl MemoryLimits {
    fn read_ahead_limit(&self) -> usize {
        self.input / 4
    }

    /// Returns the reserved total at which a pool grants no more reservations.
    fn pool_limit(&self, index: usize) -> usize {
        match index {
            SHORT_POOL => (self.input / 4).max(1),
            _ if self.accepts_long_frames => (self.input / 2).max(1),
            _ => 0,
        }
    }
}

impl Sockets {
    /// Sizes the next read of a connection that has no complete frame. It reserves memory for the frame, or queues the
    /// connection until there is some. `peer_closed`: the peer will send no more.
    pub(crate) fn admit_read(&self, conn: &Connection, peer_closed: bool) -> ReadDecision {
        if conn.phase() != Phase::Open {
            return ReadDecision::Bytes(READ_BYTES);
        }
        let limits = self.limits.get();
        let input = &mut *self.input.borrow_mut();
        let has_ample_memory = input.allowance > 0 && input.read_ahead < limits.read_ahead_limit();
        let read_size = if has_ample_memory { READ_BYTES } else { SMALL_READ_BYTES };
        let mut framer = conn.framer.borrow_mut();
        let length = framer.partial_frame_len(&self.config.rules);
        if length <= read_size && !conn.input.get().waiting {
            return ReadDecision::Bytes(read_size);
        }
        conn.update_input(|state| state.peer_closed = peer_closed);
        if framer.reserved() == 0 {
            if length > limits.longest_frame {
                return ReadDecision::Reject;
            }
            let bytes = length + framer.trace_limit();
            let pool = &mut input.pools[pool_index(bytes)];
            if !pool.waiting.is_empty() || !self.has_room(pool, pool_index(bytes)) {
                if !conn.input.get().waiting {
                    conn.update_input(|state| state.waiting = true);
                    pool.waiting.push(conn.peer.ip(), conn.token);
                    self.update_stats(|stats| stats.held_back += 1);
                }
                return ReadDecision::Wait;
            }
            framer.reserve(bytes);
            self.grant(conn, pool, bytes);
        }
        if input.allowance == 0 {
            throttle(conn, input);
            return ReadDecision::Wait;
        }
        // Plain input goes directly into the reservation. TLS input passes through the scratch buffer.
        ReadDecision::Bytes(SCRATCH_BYTES.min(if conn.is_tls() {
            framer.missing().max(read_size)
        } else {
            framer.remaining_reservation()
        }))
    }

    /// Counts bytes that were received.
    pub(crate) fn record_received(&self, conn: &Connection, bytes: usize) {
        let input = &mut *self.input.borrow_mut();
        input.allowance = input.allowance.saturating_sub(bytes);
        conn.update_input(|state| state.progress_bytes = state.progress_bytes.saturating_add(bytes));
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
        // `grant` records new reservations, so a difference means that the old one was released.
        if reserved != before.reserved {
            input.pools[pool_index(before.reserved)].reserved -= before.reserved;
            if pool_index(before.reserved) == LONG_POOL {
                self.config.limiter.long_frame_bytes.fetch_sub(before.reserved, Relaxed);
            }
            self.grant_waiting(input);
        }
    }

    /// Frees the input of a connection that takes no more frames.
    pub(crate) fn drop_input(&self, conn: &Connection) {
        conn.framer.take();
        conn.update_input(|state| state.waiting = false);
        self.input.borrow_mut().pools.iter_mut().for_each(|pool| pool.waiting.remove(conn.peer.ip(), conn.token));
        self.account_input(conn);
    }

    fn has_room(&self, pool: &Pool, index: usize) -> bool {
        let limits = self.limits.get();
        let fits_server = || self.config.limiter.long_frame_bytes.load(Relaxed) < limits.all_long_frames;
        pool.reserved < limits.pool_limit(index) && (index == SHORT_POOL || fits_server())
    }

    fn grant(&self, conn: &Connection, pool: &mut Pool, bytes: usize) {
        pool.reserved += bytes;
        if pool_index(bytes) == LONG_POOL {
            self.config.limiter.long_frame_bytes.fetch_add(bytes, Relaxed);
        }
        // A new reservation passes the next check of progress, which may come at once.
        conn.update_input(|state| {
            state.reserved = bytes;
            state.progress_bytes = MIN_PROGRESS_BYTES;
        });
    }

    fn grant_waiting(&self, input: &mut InputMemory) {
        let limits = self.limits.get();
        for (index, pool) in input.pools.iter_mut().enumerate() {
            while self.has_room(pool, index)
                && let Some((address, token)) = pool.waiting.pop()
            {
                let conn = self.table.borrow().by_token(token).expect("a removed connection does not wait");
                conn.update_input(|state| state.waiting = false);
                let mut framer = conn.framer.borrow_mut();
                let length = framer.partial_frame_len(&self.config.rules);
                // The limit may have shrunk meanwhile; the connection's next read then rejects the frame.
                if length <= limits.longest_frame {
                    let bytes = length + framer.trace_limit();
                    framer.reserve(bytes);
                    self.grant(&conn, pool, bytes);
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
        let released = (input.allowance / SMALL_READ_BYTES).clamp(1, MAX_RELEASED_PER_TICK).min(input.throttled.len());
        for token in input.throttled.drain(..released) {
            if let Some(conn) = self.table.borrow().by_token(token) {
                conn.update_input(|state| state.throttled = false);
                self.continue_reading(&conn);
            }
        }
        self.grant_waiting(input);
    }

    /// Samples the progress of a partial frame. Returns the number of consecutive checks at which the peer had stalled
    /// while other connections waited for its reservation.
    pub(crate) fn sample_input_progress(&self, conn: &Connection) -> u32 {
        let InputState { reserved, progress_bytes, .. } = conn.input.get();
        let is_needed = reserved > 0 && !self.input.borrow().pools[pool_index(reserved)].waiting.is_empty();
        // Unread input means that the delay is this server's, unless reading was paused because the peer does not read
        // its responses.
        let is_delayed_here = || !(conn.is_paused.get() && conn.is_output_idle()) && conn.has_input();
        let is_idle = is_needed && progress_bytes < MIN_PROGRESS_BYTES && !is_delayed_here();
        conn.update_input(|state| {
            (state.progress_bytes, state.idle_checks) =
                if is_idle { (progress_bytes, state.idle_checks + 1) } else { (0, 0) };
        });
        conn.input.get().idle_checks
    }

    /// Calls `mark_alive` periodically for each connection whose input waits for memory, or for the service. The pings
    /// of such a client cannot get through, and its session must not expire for that. Call this at every tick.
    pub fn keep_waiting_alive(&self, now: Instant, mut mark_alive: impl FnMut(ConnId)) {
        let input = &mut *self.input.borrow_mut();
        let has_blocked =
            input.has_waiting() || !input.throttled.is_empty() || !self.paused_connections.borrow().all.is_empty();
        if !has_blocked || now.saturating_duration_since(input.last_keep_alive_at) < KEEP_ALIVE_INTERVAL {
            return;
        }
        input.last_keep_alive_at = now;
        let is_blocked = |conn: &&Rc<Connection>| {
            let state = conn.input.get();
            !state.peer_closed && (state.waiting || state.throttled || conn.is_paused.get() && conn.has_input())
        };
        self.table.borrow().iter().filter(is_blocked).for_each(|conn| mark_alive(conn.id));
    }
}

fn throttle(conn: &Connection, input: &mut InputMemory) {
    if !conn.input.get().throttled {
        conn.update_input(|state| state.throttled = true);
        input.throttled.push_back(conn.token);
    }
}

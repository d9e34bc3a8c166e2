//! Decides whether a new session, a large request or a watch fits into the limits and the memory.

use crate::defect::{Defects, inject_bug};
use crate::frontend::config::ConnectRate;
use crate::ids::{ConnId, Instant, SessionId};
use crate::jute::{Item, MultiOp, OpCode, Request};
use crate::memory::{Budgets, MemoryLimits};
use core::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

/// Memory for events and long reads, however short the longest reply is.
const MIN_BUFFERS: usize = 16 << 20;

/// Sessions that operators may still open on each frontend under memory pressure, to find the data that fills the
/// memory and to delete it.
const RESERVE: usize = 4;

/// A connection may grow while this multiple of its size is left, besides the allowance.
const GROWTH_FACTOR: usize = 4;
/// Bytes by which a connection may exceed its granted size, for some dozens of locks and elections.
const SLACK_BYTES: usize = 8 << 10;
/// It may do so while this multiple of the excess is left, with the allowance.
const SLACK_FACTOR: usize = 32;

/// What one frontend holds, or several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub watches: usize,
    pub watch_bytes: usize,
    pub pending: usize,
    pub pending_bytes: usize,
    /// Bytes of pending large requests.
    pub large_bytes: usize,
    /// Bytes of undelivered events, and of the history for long reads.
    pub retained_bytes: usize,
    /// Frontends that have connections.
    pub in_use: usize,
    /// Frontends that fill a noticeable part of their write window.
    pub writing: usize,
    /// Frontends whose writes may form a queue, so that no latency is one without load.
    pub queueing: usize,
}

impl Usage {
    fn fields(&mut self) -> [&mut usize; 9] {
        let Usage {
            watches,
            watch_bytes,
            pending,
            pending_bytes,
            large_bytes,
            retained_bytes,
            in_use,
            writing,
            queueing,
        } = self;
        [watches, watch_bytes, pending, pending_bytes, large_bytes, retained_bytes, in_use, writing, queueing]
    }
}

/// The state that the frontends of a server share. Nothing else is ordered by it.
///
/// What the frontends of a server hold together. Server-wide limits apply to these totals, so a client gets the same on
/// any executor. Each frontend knows the others' part as of its last exchange, which is at most an iteration old.
#[derive(Debug, Default)]
pub struct Totals {
    /// The sum of each field of [`Usage`].
    sums: [AtomicUsize; 9],
    /// Time of the last write of a light client.
    light_write_at: AtomicU64,
    /// Number of times that the write windows have begun to measure the latency without load.
    window_probes: AtomicU64,
    /// True while a frontend has a reply that exceeds its share of the memory.
    has_oversized_reply: AtomicBool,
    /// Time at which the bucket of connection tokens will be full again.
    bucket_full_at: AtomicU64,
}

/// One frontend's part in the [`Totals`].
#[derive(Debug, Default)]
pub struct Share {
    pub totals: Arc<Totals>,
    /// What the totals include of this frontend.
    pub reported: Usage,
    /// The sum of all other frontends.
    pub others: Usage,
    /// The connection with the server's one oversized reply, if that is at this frontend.
    oversized: Option<ConnId>,
    /// The connection whose reply waits to become that one.
    pub awaits_oversize: Option<ConnId>,
}

impl Share {
    /// Reports this frontend's usage, and reads that of the others.
    pub fn exchange(&mut self, mut own: Usage) {
        let fields = own.fields().into_iter().zip(self.reported.fields()).zip(self.others.fields());
        for (((own, reported), others), sum) in fields.zip(&self.totals.sums) {
            if own != reported {
                sum.fetch_add(own.wrapping_sub(std::mem::replace(reported, *own)), Relaxed);
            }
            *others = sum.load(Relaxed) - *own;
        }
    }

    /// Returns true if the connection's reply may outgrow this frontend's share of the memory. Only one frontend at a time
    /// has such replies, so all together need no more than a single one would.
    pub fn admits_oversized_reply(&mut self, id: ConnId) -> bool {
        let is_admitted = self.oversized.is_some() || !self.totals.has_oversized_reply.swap(true, Relaxed);
        *(if is_admitted { &mut self.oversized } else { &mut self.awaits_oversize }) = Some(id);
        is_admitted
    }

    /// Lets other frontends have an oversized reply, once this one `has_ended`.
    #[inline]
    pub fn end_oversized_reply_if(&mut self, has_ended: impl FnOnce(ConnId) -> bool) {
        if self.oversized.take_if(|id| has_ended(*id)).is_some() {
            self.totals.has_oversized_reply.store(false, Relaxed);
        }
    }

    /// Reports the number of the last probe of this frontend's write window, and returns that of the server.
    pub fn exchange_probe(&self, own: u64) -> u64 {
        self.totals.window_probes.fetch_max(own, Relaxed).max(own)
    }

    /// Reports this frontend's last write of a light client, and returns that of the server.
    pub fn exchange_light_write(&self, own: Option<Instant>) -> Option<Instant> {
        let own = own.map_or(0, |at| at.0);
        Some(Instant(self.totals.light_write_at.fetch_max(own, Relaxed).max(own))).filter(|at| at.0 > 0)
    }
}

/// The memory that a frontend's clients may occupy, as the driver has last measured it.
///
/// Each size is `usize::MAX` if it has no limit.
#[derive(Debug)]
pub struct Memory {
    max_reply: usize,
    buffers: usize,
    all_buffers: usize,
    longest_reply: usize,
    pending_requests: usize,
    multi_operations: usize,
    usual_input: usize,
    pub is_observer: bool,
    /// See [`MemoryLimits::is_exhausted`].
    pub is_exhausted: bool,
}

impl Memory {
    /// Without budgets, only the configured longest reply sets limits.
    pub fn new(max_reply: usize) -> Memory {
        Memory {
            max_reply,
            buffers: max_reply.max(MIN_BUFFERS),
            all_buffers: 0,
            longest_reply: max_reply,
            pending_requests: usize::MAX,
            multi_operations: usize::MAX,
            usual_input: usize::MAX,
            is_observer: false,
            is_exhausted: false,
        }
    }

    pub fn set_limits(&mut self, limits: &MemoryLimits, budgets: &Budgets) {
        self.buffers = budgets.buffers.min(self.max_reply.max(MIN_BUFFERS));
        self.all_buffers = budgets.all_buffers.min(self.max_reply.max(MIN_BUFFERS));
        self.longest_reply = self.max_reply.min(budgets.reply);
        (self.pending_requests, self.multi_operations) = (budgets.pending, budgets.multi_operations);
        (self.usual_input, self.is_observer) = (limits.usual_input(), limits.is_observer);
        self.is_exhausted = limits.is_exhausted();
    }

    /// Returns the bytes that responses may take.
    pub fn buffers(&self) -> usize {
        self.buffers
    }

    /// Returns the bytes that undelivered events may take, and again the history for long reads. They cannot wait, so
    /// they get all that the other frontends leave.
    pub fn retained(&self, others: &Usage) -> usize {
        self.all_buffers.saturating_sub(others.retained_bytes).max(self.buffers)
    }

    pub fn longest_reply(&self) -> usize {
        self.longest_reply
    }

    /// Returns the bytes of pending requests beyond which connections have only short pipelines.
    pub fn pending_requests(&self) -> usize {
        self.pending_requests
    }

    /// Returns the longest request that memory allows while the server is not nearly full.
    pub fn usual_input(&self) -> usize {
        self.usual_input
    }

    /// Returns false if running this multi would take more memory than is left.
    pub fn allows_multi(&self, body: &[u8]) -> bool {
        let limit = self.multi_operations;
        let is_too_long = |request| matches!(request, Request::Multi(ops) if ops.len() > limit);
        body.len() / MultiOp::MIN_LEN <= limit || !Request::decode(OpCode::Multi.wire(), body).is_ok_and(is_too_long)
    }
}

/// Limits the rate of requests for sessions and, under memory pressure, their number. Keeps a few sessions for
/// operators.
#[derive(Debug, Default)]
pub struct SessionAdmission {
    /// Connections with one of the reserved sessions; some may be closed.
    reserve: Vec<ConnId>,
    allowance: Option<usize>,
    /// Sessions and connections at the first request since the allowance began.
    baseline: Option<usize>,
}

impl Totals {
    /// Takes a token from the server's bucket; returns false if none is left. The bucket is refilled evenly, so one time
    /// describes it (the generic cell rate algorithm).
    pub(super) fn take_token(&self, now: Instant, rate: &ConnectRate) -> bool {
        let per_token = rate.fill_time / rate.fill_count.max(1);
        let empty = now.plus(per_token.saturating_mul(rate.tokens));
        // A reload may have made the bucket smaller.
        let after_taking = |full_at| Instant(full_at).clamp(now, empty).plus(per_token);
        let update =
            |full_at| if after_taking(full_at) <= empty { after_taking(full_at).0 } else { full_at.min(empty.0) };
        rate.tokens == 0 || after_taking(self.bucket_full_at.update(Relaxed, Relaxed, update)) <= empty
    }
}

impl SessionAdmission {
    pub fn set_allowance(&mut self, allowance: Option<usize>) {
        self.allowance = allowance;
        self.baseline.take_if(|_| allowance.is_none());
    }

    /// Returns true unless `count`, the number of sessions and connections, has grown by the allowance.
    pub fn has_allowance(&mut self, count: usize) -> bool {
        self.allowance.is_none_or(|allowance| count < *self.baseline.get_or_insert(count) + allowance)
    }

    /// Takes one of the reserved sessions; returns false if none is left.
    pub fn take_reserved(&mut self, id: ConnId, is_connected: impl Fn(ConnId) -> bool) -> bool {
        self.reserve.retain(|id| is_connected(*id));
        let is_left = self.reserve.len() < RESERVE;
        self.reserve.extend(is_left.then_some(id));
        is_left
    }
}

/// Limits the bytes of pending large requests (`largeRequestMaxBytes`).
#[derive(Debug, Default)]
pub struct LargeRequests {
    /// Upper bound of their bytes: those that were answered are subtracted only by a recount.
    bytes: usize,
}

impl LargeRequests {
    /// Forgets the bound, because other requests count as large from now on.
    pub fn forget(&mut self) {
        self.bytes = usize::MAX;
    }

    /// Returns the upper bound, given the bytes of all pending requests.
    pub fn bytes(&self, all_pending: usize) -> usize {
        self.bytes.min(all_pending)
    }

    /// Makes the bound exact, unless it is 0.
    pub fn correct(&mut self, recount: impl FnOnce() -> usize) {
        if self.bytes > 0 {
            self.bytes = recount();
        }
    }

    /// Returns true if a request of `bytes` fits into `limit`. `all_pending` are the bytes of all pending requests.
    /// `recount` returns those of the large ones; it is called only when their upper bound has reached the limit.
    pub fn admits(&mut self, bytes: usize, limit: usize, all_pending: usize, recount: impl FnOnce() -> usize) -> bool {
        let mut pending = self.bytes(all_pending);
        if pending.saturating_add(bytes) > limit && bytes <= limit {
            pending = recount();
        }
        let fits = pending.saturating_add(bytes) <= limit;
        self.bytes = pending + if fits { bytes } else { 0 };
        fits
    }
}

/// The largest connection that was denied a watch for lack of memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LargestWatcher {
    pub peer: SocketAddr,
    pub session: SessionId,
    pub paths: usize,
}

/// A connection's request for more watches. Sizes are in bytes.
#[derive(Clone, Copy)]
pub struct WatchDemand {
    pub slot: u32,
    /// The connection's watches; see [`WatchTable::bytes_of`](crate::watch::WatchTable::bytes_of).
    pub own: usize,
    pub added: usize,
    /// All watches of the server.
    pub total: usize,
    /// The session has had these watches on its last connection.
    pub is_restored: bool,
}

#[derive(Clone, Copy, Debug)]
struct Ceiling {
    /// The size that all watches of the server may reach, with the allowance.
    bytes: usize,
    allowance: usize,
    /// Only the allowance was left. The ceiling then stays, so that the allowance is given once.
    is_fixed: bool,
}

/// Divides the last memory for watches among the connections, so that those with the most lose new ones first.
///
/// A connection may grow only while several times its size is left, so each leak leaves room for all that are smaller.
/// This is the dynamic threshold of a switch's shared buffer (Choudhury and Hahne). The size that a connection has
/// reached stays granted, for the watches that it renews.
#[derive(Debug, Default)]
pub struct WatchMemory {
    /// `None` while memory is ample.
    ceiling: Option<Ceiling>,
    /// The granted size of each connection, by slot.
    granted: Vec<usize>,
    /// Slot and size of the [`LargestWatcher`].
    largest: Option<(u32, usize)>,
    /// The largest watcher, if it was closed before the driver could ask for it.
    pub closed_largest: Option<LargestWatcher>,
    defects: Defects,
}

impl WatchMemory {
    /// `total`: the bytes of all watches of the server.
    pub fn set_limits(&mut self, limits: &MemoryLimits, total: usize) {
        self.ceiling = limits.watch_room(total as u64).map(|room| {
            let (allowance, is_fixed) = (room.allowance as usize, room.bytes == 0);
            let kept = self.ceiling.filter(|last| last.is_fixed && is_fixed && last.allowance == allowance);
            kept.unwrap_or(Ceiling { bytes: total + room.bytes as usize + allowance, allowance, is_fixed })
        });
        self.largest.take_if(|_| self.ceiling.is_none());
        self.defects = limits.defects;
    }

    pub fn is_ample(&self) -> bool {
        self.ceiling.is_none()
    }

    /// Returns true if the connection may have these watches.
    pub fn admits(&mut self, demand: WatchDemand) -> bool {
        let (slot, size) = (demand.slot as usize, demand.own + demand.added);
        if self.granted.len() <= slot {
            self.granted.resize(slot + 1, 0);
        }
        let granted = &mut self.granted[slot];
        let Some(Ceiling { bytes, allowance, .. }) = self.ceiling else {
            *granted = size.max(*granted);
            return true;
        };
        let (room, excess) = (bytes.saturating_sub(demand.total), size.saturating_sub(*granted));
        inject_bug!(self.defects, WatchLeakTakesAllRoom => return room > 0);
        let may_grow = match demand.is_restored {
            true => demand.added + size.min(allowance / 2) / 2 <= room,
            false => allowance > 0 && GROWTH_FACTOR * size + allowance <= room,
        };
        if may_grow {
            *granted = size.max(*granted);
            return true;
        }
        let may_exceed = allowance > 0 && excess <= SLACK_BYTES;
        // A flood of new connections must leave some for the established ones, and those some for renewals.
        let kept = if *granted == 0 { allowance / 2 } else { allowance / 4 };
        if excess == 0 && room > 0 || may_exceed && SLACK_FACTOR * excess + kept < room {
            return true;
        }
        if allowance > 0 && size > SLACK_BYTES && self.largest.is_none_or(|(_, largest)| size > largest) {
            self.largest = Some((demand.slot, size));
        }
        false
    }

    /// Returns the slot of the [`LargestWatcher`].
    pub fn largest(&self) -> Option<u32> {
        self.largest.map(|(slot, _)| slot)
    }

    /// Forgets a closed connection.
    pub fn remove(&mut self, slot: u32) {
        self.granted.get_mut(slot as usize).into_iter().for_each(|granted| *granted = 0);
        self.largest.take_if(|(largest, _)| *largest == slot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::time::Duration;

    fn at(ms: u64) -> Instant {
        Instant(ms * 1_000_000)
    }

    #[test]
    fn each_frontend_sees_the_last_report_of_all_others() {
        let totals = Arc::new(Totals::default());
        let mut shares = [(); 3].map(|()| Share { totals: Arc::clone(&totals), ..Share::default() });
        for (frontend, watches, of_others) in [(0, 5, 0), (1, 7, 5), (0, 2, 7), (2, 0, 9), (1, 0, 2), (2, 1, 2)] {
            shares[frontend].exchange(Usage { watches, ..Usage::default() });
            assert_eq!(shares[frontend].others, Usage { watches: of_others, ..Usage::default() });
        }
        assert_eq!(shares[0].exchange_light_write(None), None);
        assert_eq!(shares[1].exchange_light_write(Some(Instant(4))), Some(Instant(4)));
        assert_eq!(shares[0].exchange_light_write(Some(Instant(3))), Some(Instant(4)));
    }

    #[test]
    fn connect_tokens_run_out_and_refill() {
        let rate = ConnectRate { tokens: 2, fill_time: Duration::from_millis(100), fill_count: 1 };
        let bucket = Totals::default();
        let mut takes = |ms| bucket.take_token(at(ms), &rate);
        assert_eq!([1000, 1000, 1000].map(&mut takes), [true, true, false]);
        assert_eq!([1099, 1150, 1199, 1200].map(&mut takes), [false, true, false, true]);
        assert_eq!([9000, 9000, 9000].map(&mut takes), [true, true, false], "no more than it holds");
        assert!(Totals::default().take_token(at(1), &ConnectRate::default()), "no bucket, no limit");
    }

    #[test]
    fn a_reserved_session_is_free_again_when_its_connection_closes() {
        let (mut admission, id) = (SessionAdmission::default(), |slot| ConnId { frontend: 0, slot, generation: 0 });
        assert_eq!((0..9).filter(|slot| admission.take_reserved(id(*slot), |_| true)).count(), RESERVE);
        assert!(admission.take_reserved(id(9), |held| held != id(0)));
    }

    #[test]
    fn pending_requests_are_recounted_only_at_the_limit() {
        let mut large = LargeRequests::default();
        assert!(large.admits(60, 100, 1_000, || unreachable!()));
        assert!(!large.admits(60, 100, 1_000, || 60), "the first is still pending");
        assert!(large.admits(60, 100, 1_000, || 0), "it was answered");
        assert!(!large.admits(101, 100, 1_000, || unreachable!()));
    }
}

//! Derives all limits on memory from what the driver measures, in [`MemoryLimits::next`].

use crate::defect::{Defects, inject_bug};
use crate::ids::Instant;
use core::time::Duration;

/// The lowest limit at which all buffers fit above the default bound.
const MIN_LIMIT: u64 = 64 << 20;

/// Once the lasting usage has reached the bound, pressure ends only so many percent of the limit below it. Otherwise a
/// leak would resume after every few deletes.
const RELIEF_PERCENT: u64 = 3;

/// The default size of a server's in-memory history is at most this fraction of the limit. It fits above the default bound.
const HISTORY_FRACTION: u64 = 16;

/// Distance below the bound, in percent of the limit, from which pressure is near. Watches are limited from there
/// if they take [`WATCHES_PERCENT`] of the limit.
const NEAR_PERCENT: u64 = 5;
/// Fewer watches than this cannot use up that margin when a failover adds half as many again.
const WATCHES_PERCENT: u64 = 2 * NEAR_PERCENT;
/// So many watches end this far below the bound, so that they cause no pressure for other clients' writes.
const WATCHES_END_PERCENT: u64 = 2;

/// A socket's receive buffer may take this fraction of the limit, so a thousand clients that wait to write large values
/// occupy a quarter of it. Above the maximum the kernel tunes it.
const RECEIVE_BUFFER_FRACTION: u64 = 4096;
const MIN_RECEIVE_BUFFER: usize = 32 << 10;
const MAX_RECEIVE_BUFFER: usize = 1 << 20;

/// Under memory pressure, each namespace may still grow by this fraction of the limit.
const ALLOWANCE_FRACTION: u64 = 512;
/// The allowance for a voter whose limit is so small that even locks would not fit into its own.
const MIN_VOTER_ALLOWANCE: u64 = 256 << 10;
/// What an allowance counts for a session or a connection.
const SESSION_BYTES: u64 = 2 << 10;

// Positions between the bound and the limit, in percent of that distance.
/// The allowances of all namespaces together end here.
const ALLOWANCES_END: u64 = 25;
const EXHAUSTED: u64 = 50;
/// Responses and other temporary memory can reach nearly this far.
const FULL: u64 = 90;

/// For each byte by which the tree grows, so many more may be lasting. Its estimate misses the allocator's waste, for example.
const UNCOUNTED_GROWTH: u64 = 2;

/// One reply may take this fraction of the limit, if that much is left. It fits above the default bound, too.
const REPLY_FRACTION: u64 = 16;

/// Memory that an operation of a multi takes until the multi is answered, without its data. Up to 770 bytes were measured.
const OPERATION_BYTES: usize = 1 << 10;
/// Length of a small operation in a request.
const SMALL_OPERATION: usize = 32;
/// Memory that a request of the default maximum size can take on its way, with the next one of its frontend.
const LONG_REQUEST_BYTES: usize = 8 << 20;
/// Time for which a frontend may begin long requests, if not all may.
const TURN: Duration = Duration::from_millis(100);
/// Below this limit, the least input and the least multi shrink with the limit.
const SMALL_LIMIT: u64 = 256 << 20;

// Budgets that a frontend keeps however little memory is left, so that operators can still read and delete data.
const MIN_REPLY: usize = 2 << 20;
const MIN_INPUT: usize = 4 << 20;
const MIN_MULTI_OPERATIONS: usize = 4_000;
const MIN_PENDING: usize = 1 << 20;
const MIN_INPUT_PER_TICK: usize = 256 << 10;
/// Input per tick while too many requests are pending. It is not 0 because they may be those of a client that never reads.
const TRICKLE_PER_TICK: usize = 64 << 10;
/// Room for the header, Stat and path that accompany the data of a znode in a reply.
const REPLY_OVERHEAD: usize = 64 << 10;

/// The window of a learner is this fraction of the free memory, within the bounds below.
const WINDOW_FRACTION: usize = 16;
const MIN_WINDOW: usize = 256 << 10;
pub(crate) const MAX_WINDOW: usize = 8 << 20;

/// Level of memory pressure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Pressure {
    #[default]
    None,
    /// Each namespace may grow by so many bytes.
    Moderate { allowance: u64 },
    /// Each namespace may use only a small part of what remains of its allowance, which is enough for locks.
    High { allowance: u64 },
    /// Nothing may grow: no write takes memory, no watch is added, and only operators get new sessions.
    Severe,
}

impl Pressure {
    /// Returns the higher level, with the smaller allowance.
    fn combine(self, other: Pressure) -> Pressure {
        use Pressure::{High, Moderate, None, Severe};
        match (self, other) {
            (Severe, _) | (_, Severe) => Severe,
            (None, only) | (only, None) => only,
            (Moderate { allowance: a }, Moderate { allowance: b }) => Moderate { allowance: a.min(b) },
            (Moderate { allowance: a } | High { allowance: a }, Moderate { allowance: b } | High { allowance: b }) => {
                High { allowance: a.min(b) }
            }
        }
    }

    /// Returns the number that metrics and the server log show.
    pub fn level(self) -> u8 {
        match self {
            Pressure::None => 0,
            Pressure::Moderate { .. } => 1,
            Pressure::High { .. } => 2,
            Pressure::Severe => 3,
        }
    }

    pub fn is_high(self) -> bool {
        matches!(self, Pressure::High { .. } | Pressure::Severe)
    }
}

/// What a server knows about its memory, apart from the measurement. In bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Contents {
    /// The znodes and their ACLs.
    pub tree: u64,
    /// See [`Tree::freed_memory`](crate::tree::Tree::freed_memory).
    pub freed: u64,
    /// What the history of recent transactions will still take. It is empty after a start.
    pub history_room: u64,
    /// The server does not vote, so its leader applies no limit for it.
    pub is_observer: bool,
}

/// What a voter under memory pressure has reported to its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PressureReport {
    pub server: u8,
    pub limit: u64,
    /// See [`Pressure::is_high`].
    pub is_high: bool,
}

impl PressureReport {
    /// Returns what the leader applies for it. That is never severe, so one follower cannot stop an application that
    /// does not grow.
    fn pressure(&self) -> Pressure {
        let allowance = (self.limit / ALLOWANCE_FRACTION).max(MIN_VOTER_ALLOWANCE);
        if self.is_high { Pressure::High { allowance } } else { Pressure::Moderate { allowance } }
    }
}

/// The limits that hold until the next measurement. The default has none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MemoryLimits {
    pub bound: MemoryBound,
    /// The measured usage in bytes.
    pub used: u64,
    /// What the history will still take. Otherwise a leak would take that memory after each restart.
    pub reserved: u64,
    /// The usage without temporary memory: the tree, plus the least that everything else has taken since the pressure
    /// began. Listings, snapshots and transfers take several percent of the limit for a moment.
    pub lasting: u64,
    /// The level for this server's own clients.
    pub pressure: Pressure,
    /// The level for all writes while this server leads. Its followers cannot reject what it has accepted.
    pub leader_pressure: Pressure,
    /// By how much the number of sessions and connections may still grow; `None` if memory does not limit it.
    pub session_allowance: Option<usize>,
    /// See [`Contents::is_observer`].
    pub is_observer: bool,
    pub past: Past,
    pub defects: Defects,
}

/// What the next measurement needs to know about the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Past {
    least_overhead: Option<u64>,
    /// The same since pressure came near. A peak that rises slowly has taken most of its memory before pressure begins.
    settled_overhead: Option<u64>,
    /// The highest [`Contents::tree`] since the pressure began; without pressure, the last one.
    largest_tree: u64,
    /// The part of [`Contents::freed`] that was freed before the usage last came near the bound. It may have been
    /// returned to the system since, so it does not count as reusable.
    freed_earlier: u64,
    /// The lasting usage was below the bound.
    was_below: bool,
    /// It has crossed the bound during this pressure; see [`RELIEF_PERCENT`].
    has_crossed: bool,
}

impl MemoryLimits {
    /// Returns the limits that follow these, now that `used` bytes are in use. `followers`: the reports of the voters
    /// that follow this server.
    #[must_use]
    pub fn next(&self, bound: MemoryBound, used: u64, contents: Contents, followers: &[PressureReport]) -> Self {
        let reserved = contents.history_room.min(bound.limit / HISTORY_FRACTION);
        let estimate = self.estimate(bound, used.saturating_add(reserved), contents);
        let pressure = self.level(bound, used, &estimate);
        let limits_sessions = estimate.is_short && bound.reaches(used, ALLOWANCES_END);
        MemoryLimits {
            bound,
            used,
            reserved,
            lasting: estimate.lasting,
            pressure,
            leader_pressure: followers.iter().map(PressureReport::pressure).fold(pressure, Pressure::combine),
            session_allowance: limits_sessions.then_some((bound.allowance() / SESSION_BYTES) as usize),
            is_observer: contents.is_observer,
            past: estimate.past,
            defects: self.defects,
        }
    }

    /// Separates the lasting usage from temporary memory, and decides whether there is pressure. `expected` includes
    /// the reserved memory.
    fn estimate(&self, bound: MemoryBound, expected: u64, contents: Contents) -> Estimate {
        let (Contents { tree, freed, .. }, mut past) = (contents, self.past);
        past.freed_earlier = if bound.is_near(expected) { past.freed_earlier.min(freed) } else { freed };
        let reusable = freed - past.freed_earlier;
        // New znodes may not fit into the gaps that deletes have left, so half of the reserve is always kept.
        let is_short = bound
            .is_within(expected.saturating_sub(reusable), if past.has_crossed { RELIEF_PERCENT } else { 0 })
            || bound.holds(expected, EXHAUSTED, self.pressure != Pressure::None);

        let (growth, overhead) = (tree.saturating_sub(past.largest_tree), expected.saturating_sub(tree));
        past.largest_tree = if is_short { past.largest_tree + growth } else { tree };
        let least = |last: &mut Option<u64>, is_kept: bool| {
            let most = last.filter(|_| is_kept).map_or(overhead, |last| last + UNCOUNTED_GROWTH * growth);
            *last.insert(most.min(overhead))
        };
        let lasting = tree + least(&mut past.least_overhead, is_short);
        let settled = tree + least(&mut past.settled_overhead, bound.is_near(expected));
        let is_below = !bound.is_within(settled.saturating_sub(reusable), 0);
        // The first estimate for a loaded tree includes the temporary memory of the load.
        let is_loaded = growth > bound.limit / 100 * NEAR_PERCENT;
        past.has_crossed = is_short && (past.has_crossed || past.was_below && !is_below && !is_loaded);
        past.was_below = is_below;
        inject_bug!(self.defects, PeakLatchesPressure => past.has_crossed = is_short);
        Estimate { is_short, lasting: if is_short { lasting } else { lasting.saturating_sub(reusable) }, past }
    }

    fn level(&self, bound: MemoryBound, used: u64, estimate: &Estimate) -> Pressure {
        let (was_severe, allowance) = (self.pressure == Pressure::Severe, bound.allowance());
        if !estimate.is_short {
            Pressure::None
        } else if bound.holds(estimate.lasting, EXHAUSTED, was_severe) || bound.holds(used, FULL, was_severe) {
            Pressure::Severe
        } else if bound.holds(estimate.lasting, ALLOWANCES_END, self.pressure.is_high()) {
            Pressure::High { allowance }
        } else {
            Pressure::Moderate { allowance }
        }
    }

    /// Returns true while half of the memory above the bound is used, too.
    pub fn is_exhausted(&self) -> bool {
        self.bound.reaches(self.used, EXHAUSTED)
    }

    /// Returns true if freed buffers must go back to the system at once, because a few could use up what is left.
    pub fn is_tight(&self) -> bool {
        let soon = self.used + self.reserved + LONG_REQUEST_BYTES as u64;
        self.bound.is_near(soon) && self.bound.headroom(self.used) < MIN_LIMIT as usize
    }

    /// Returns the memory that is left for the server's watches, which take `watch_bytes` now; `None` if it is ample.
    pub fn watch_room(&self, watch_bytes: u64) -> Option<WatchRoom> {
        let (bound, used) = (self.bound, self.used + self.reserved);
        let are_many = watch_bytes >= bound.limit / 100 * WATCHES_PERCENT;
        let (distance, end) = match are_many {
            true => (NEAR_PERCENT, bound.mark(0).saturating_sub(bound.limit / 100 * WATCHES_END_PERCENT)),
            false => (0, bound.mark(EXHAUSTED)),
        };
        let mut is_severe = self.pressure == Pressure::Severe;
        inject_bug!(self.defects, PeakRejectsWatches => is_severe |= self.is_exhausted());
        if is_severe {
            return Some(WatchRoom { bytes: 0, allowance: 0 });
        }
        let room = || WatchRoom { bytes: end.saturating_sub(used), allowance: 4 * bound.allowance() };
        bound.is_within(used, distance).then(room)
    }

    /// Returns the share of one of `frontends` that have connections. `largest_data`: the longest data that a znode may have. `pending`: bytes of
    /// the requests that are pending at this frontend now.
    pub fn budgets(&self, frontends: usize, largest_data: usize, pending: usize) -> Budgets {
        let budgets = Budgets::of(self.bound.headroom(self.used), frontends, largest_data, pending);
        budgets.with_floors(&self.bound, self.used, frontends)
    }

    /// Returns the bytes of proposals, or of a snapshot, that may be in flight to one learner; the last chunk may exceed
    /// them. A learner that is far away gets this much in each round trip.
    pub fn learner_window(&self) -> usize {
        (self.bound.headroom(self.used) / WINDOW_FRACTION).clamp(MIN_WINDOW, MAX_WINDOW)
    }

    /// Returns the longest request that the server can receive and execute while half of the memory is in use.
    /// A client reads the announced request size only once, so it must not follow the memory in use.
    pub fn usual_input(&self) -> usize {
        let budgets = Budgets::of(self.bound.headroom(self.bound.limit / 2), 1, 0, 0);
        budgets.request.min(budgets.multi_operations.saturating_mul(SMALL_OPERATION).max(MIN_PENDING))
    }
}

struct Estimate {
    /// There is memory pressure.
    is_short: bool,
    /// See [`MemoryLimits::lasting`].
    lasting: u64,
    past: Past,
}

/// Memory that is left for watches, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WatchRoom {
    pub bytes: u64,
    /// So much more is kept for connections that barely grow. It is 0 under severe pressure.
    pub allowance: u64,
}

/// Limit on the use of memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MemoryBound {
    /// Bytes; 0 if the limit is unknown.
    pub limit: u64,
    /// Share of `limit` at which memory pressure begins, in percent; 0: never.
    pub percent: u8,
}

impl MemoryBound {
    /// Returns true if `used` is above the bound, or at most `distance` percent of the limit below it.
    fn is_within(&self, used: u64, distance: u64) -> bool {
        let mark = u128::from(self.limit) * u128::from(u64::from(self.percent).saturating_sub(distance));
        self.percent > 0 && self.limit > 0 && u128::from(used) * 100 >= mark
    }

    /// Returns the usage that is `position` percent of the way from the bound to the limit.
    fn mark(&self, position: u64) -> u64 {
        let percent = u64::from(self.percent);
        let share = 100 * percent + position * 100_u64.saturating_sub(percent);
        (u128::from(self.limit) * u128::from(share)).div_ceil(10_000) as u64
    }

    fn reaches(&self, used: u64, position: u64) -> bool {
        self.percent > 0 && self.limit > 0 && used >= self.mark(position)
    }

    /// Returns true if the level that begins at `position` holds. One that `has_begun` ends only an allowance below it,
    /// so that it does not alternate with every request.
    fn holds(&self, used: u64, position: u64, has_begun: bool) -> bool {
        self.reaches(used + if has_begun { self.allowance() } else { 0 }, position)
    }

    fn allowance(&self) -> u64 {
        self.limit / ALLOWANCE_FRACTION
    }

    /// Returns a warning if the server's own buffers may not fit between the bound and the limit.
    pub fn warning(&self) -> Option<String> {
        (1..MIN_LIMIT).contains(&self.limit).then(|| {
            let (limit, least) = (self.limit >> 20, MIN_LIMIT >> 20);
            format!(
                "the memory limit of {limit} MiB is too low for the buffers of a snapshot or a catch-up, so the server \
                 may be OOM-killed; give it at least {least} MiB"
            )
        })
    }

    /// Returns true if memory pressure is near, or has begun.
    pub fn is_near(&self, used: u64) -> bool {
        self.is_within(used, NEAR_PERCENT)
    }

    /// Returns the bytes that are left.
    pub fn headroom(&self, used: u64) -> usize {
        if self.limit == 0 {
            usize::MAX
        } else {
            usize::try_from(self.limit.saturating_sub(used)).unwrap_or(usize::MAX)
        }
    }

    /// Returns the size of a client socket's receive buffer, if the limit is too small to leave that to the kernel. It would
    /// grow the buffer of each client that writes large values to megabytes, and requests that wait there count towards a
    /// container's memory.
    pub fn receive_buffer(&self) -> Option<usize> {
        let share = usize::try_from(self.limit / RECEIVE_BUFFER_FRACTION).unwrap_or(usize::MAX);
        (self.limit > 0 && share < MAX_RECEIVE_BUFFER).then_some(share.max(MIN_RECEIVE_BUFFER))
    }

    /// Returns the size of the in-memory history, if `wanted` bytes are its default.
    pub fn history(&self, wanted: u64) -> u64 {
        if self.limit == 0 { wanted } else { wanted.min(self.limit / HISTORY_FRACTION) }
    }
}

/// Bytes that the clients of one frontend may occupy. Whatever grows (the tree, watches, the buffers themselves)
/// shrinks all budgets at the next measurement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Budgets {
    /// Unsent responses, beyond which large ones wait. Long reads and the listing cache get fractions of it.
    pub buffers: usize,
    /// The same for all frontends together; and again their undelivered events.
    pub all_buffers: usize,
    /// The longest reply. It is not divided.
    pub reply: usize,
    /// Operations of the longest multi. The leader runs large multis one at a time, so this is not divided.
    pub multi_operations: usize,
    /// Received input that the frontend has not taken, mostly incomplete requests.
    pub input: usize,
    /// The longest request. It is not divided.
    pub request: usize,
    /// Pending requests, beyond which connections have only short pipelines. Each has about four more copies: in the inbox, the
    /// proposal, the log's queue and the links' queues.
    pub pending: usize,
    /// Input until the next measurement. It bounds how far the tree can grow unnoticed, however fast clients write.
    pub input_per_tick: usize,
    /// The frontends that may begin long requests at the same time, and all that have connections.
    turns: (usize, usize),
    /// See [`Budgets::all_long_requests`].
    long_requests_out_of_turn: usize,
}

impl Budgets {
    fn of(headroom: usize, frontends: usize, largest_data: usize, pending: usize) -> Budgets {
        let share = headroom / frontends.max(1);
        let min_reply = MIN_REPLY.max(largest_data.saturating_add(REPLY_OVERHEAD));
        let max_pending = (share / 32).max(MIN_PENDING);
        // A connection without pending requests may always send one, so many connections can exceed `max_pending`.
        let input_per_tick = match pending / 2 > max_pending {
            true => (share / 32).min(TRICKLE_PER_TICK),
            false => (share / 32).max(MIN_INPUT_PER_TICK),
        };
        Budgets {
            buffers: (share / 4).max(min_reply),
            all_buffers: (headroom / 4).max(min_reply),
            reply: (headroom / 4).max(min_reply),
            multi_operations: (headroom - LONG_REQUEST_BYTES.min(headroom / 2)) / OPERATION_BYTES,
            input: share / 8,
            request: (headroom / 8).max(MIN_INPUT),
            pending: max_pending,
            input_per_tick,
            turns: ((headroom / LONG_REQUEST_BYTES).max(1), frontends.max(1)),
            long_requests_out_of_turn: (headroom / 16).max(1),
        }
    }

    /// Returns false while so many bytes of writes are `submitted` that no long request should begin. Those writes need no
    /// client to complete, and more of them would pile up for as long as the leader stalls.
    pub fn accepts_long_requests(&self, submitted: usize) -> bool {
        self.input_per_tick > TRICKLE_PER_TICK || submitted <= self.pending
    }

    /// Returns the bytes of long requests that may be arriving at the whole server when this frontend begins another. Each
    /// frontend accepts one whatever its budget, so they take turns if the memory does not suffice for that.
    pub fn all_long_requests(&self, frontend: u8, now: Instant) -> usize {
        let (at_once, frontends) = self.turns;
        let has_turn = (usize::from(frontend) + (u128::from(now.0) / TURN.as_nanos()) as usize) % frontends < at_once;
        if has_turn { usize::MAX } else { self.long_requests_out_of_turn }
    }

    /// Adds the floors that depend on the limit. One reply may take a fixed part of it, even if that is most of what is
    /// left: clients must be able to list the children that have filled the memory, to delete them.
    fn with_floors(self, bound: &MemoryBound, used: u64, frontends: usize) -> Budgets {
        let scaled = |floor: usize| (floor as u64 * bound.limit.clamp(MIN_LIMIT, SMALL_LIMIT) / SMALL_LIMIT) as usize;
        let wanted = usize::try_from(bound.limit / REPLY_FRACTION).unwrap_or(usize::MAX);
        // A reply is found to be too long only after one more znode has been added to it.
        let floor = wanted.min(bound.headroom(used).saturating_sub(MIN_REPLY));
        Budgets {
            reply: self.reply.max(floor),
            multi_operations: self.multi_operations.max(scaled(MIN_MULTI_OPERATIONS)),
            input: self.input.max(scaled(MIN_INPUT) / frontends.max(1)),
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALLOWANCE: u64 = 1_000;
    const MODERATE: Pressure = Pressure::Moderate { allowance: ALLOWANCE };
    const HIGH: Pressure = Pressure::High { allowance: ALLOWANCE };

    const MIB: usize = 1 << 20;

    fn limits_at(limit: u64, percent: u8, used: u64) -> MemoryLimits {
        MemoryLimits::default().next(MemoryBound { limit, percent }, used, Contents::default(), &[])
    }

    /// Returns a function that records the used memory, the tree, the freed memory and the history's room, in permille.
    fn gauge() -> impl FnMut([u64; 4]) -> Pressure {
        let (mut limits, bound) = (MemoryLimits::default(), MemoryBound { limit: 512 * ALLOWANCE, percent: 90 });
        move |permille| {
            let [used, tree, freed, history_room] = permille.map(|value| value * 512);
            limits = limits.next(bound, used, Contents { tree, freed, history_room, is_observer: false }, &[]);
            limits.pressure
        }
    }

    /// Returns the level after the last of these measurements of the used memory and the tree.
    fn level_after(measurements: &[(u64, u64)]) -> u8 {
        let mut gauge = gauge();
        measurements.iter().fold(0, |_, (used, tree)| gauge([*used, *tree, 0, 0]).level())
    }

    #[test]
    fn memory_is_exhausted_halfway_between_the_bound_and_the_limit() {
        assert_eq!([949, 950].map(|used| limits_at(1000, 90, used).is_exhausted()), [false, true]);
        assert!(!limits_at(1000, 0, 5000).is_exhausted() && !limits_at(0, 90, 5000).is_exhausted());
    }

    #[test]
    fn watches_are_limited_below_the_bound_only_if_they_use_much_memory() {
        let room = |used, watch_bytes| limits_at(1000, 90, used).watch_room(watch_bytes).map(|room| room.bytes);
        assert_eq!([849, 850, 910].map(|used| room(used, 100)), [None, Some(30), Some(0)]);
        assert_eq!([899, 900, 910].map(|used| room(used, 99)), [None, Some(50), Some(40)]);
        assert_eq!(limits_at(1000, 0, 5000).watch_room(5000), None);
        let restarted = MemoryLimits { reserved: 60, ..limits_at(1000, 90, 800) };
        assert_eq!(restarted.watch_room(100).map(|room| room.bytes), Some(20), "the history keeps its memory");
    }

    #[test]
    fn memory_is_tight_only_if_little_is_left_and_pressure_is_near() {
        let is_tight = |(limit, used): (u64, u64)| limits_at(limit << 20, 90, used << 20).is_tight();
        assert_eq!([(64, 46), (64, 47), (1024, 960), (1024, 961)].map(is_tight), [false, true, false, true]);
    }

    #[test]
    fn only_a_limit_below_64_mib_gets_a_warning() {
        let warns = |limit| MemoryBound { limit, percent: 90 }.warning().is_some();
        assert_eq!([0, (64 << 20) - 1, 64 << 20].map(warns), [false, true, false]);
    }

    #[test]
    fn only_a_small_limit_bounds_receive_buffers() {
        let kib =
            |limit_mib: u64| MemoryBound { limit: limit_mib << 20, percent: 90 }.receive_buffer().map(|n| n >> 10);
        assert_eq!([64, 256, 1024, 4096, 0].map(kib), [Some(32), Some(64), Some(256), None, None]);
    }

    #[test]
    fn pressure_rises_with_the_tree() {
        let levels = [899, 900, 924, 925, 924, 949, 950].map(|used| [used, used - 100, 0, 0]).map(gauge());
        assert_eq!(levels, [Pressure::None, MODERATE, MODERATE, HIGH, HIGH, HIGH, Pressure::Severe]);
    }

    #[test]
    fn temporary_memory_stops_all_growth_only_next_to_the_limit() {
        for before in [700, 903] {
            let levels = [before, 949, 950, 989, 990, 903].map(|used| [used, 600, 0, 0]).map(gauge());
            assert_eq!(levels[1..], [MODERATE, MODERATE, MODERATE, Pressure::Severe, MODERATE]);
        }
    }

    #[test]
    fn pressure_outlasts_the_bound_only_after_the_lasting_usage_has_crossed_it() {
        assert_eq!(level_after(&[(890, 790), (900, 800), (870, 770)]), 1, "a leak");
        assert_eq!(level_after(&[(890, 790), (900, 800), (869, 769)]), 0, "a leak, and enough deletes");
        assert_eq!(level_after(&[(880, 780), (930, 780), (899, 780)]), 0, "a peak");
        assert_eq!(level_after(&[(880, 780), (899, 780), (930, 781), (899, 781)]), 0, "a slow peak, and a write");
        assert_eq!(level_after(&[(920, 780), (920, 781), (899, 781)]), 0, "a peak at the start");
        assert_eq!(level_after(&[(500, 0), (920, 780), (920, 781), (899, 781)]), 0, "a peak while the tree is loaded");
    }

    #[test]
    fn memory_that_watches_have_taken_before_the_pressure_is_lasting() {
        assert_eq!(level_after(&[(850, 400), (899, 400), (925, 426)]), 2);
    }

    #[test]
    fn memory_that_a_clean_up_has_left_behind_is_lasting() {
        let mut gauge = gauge();
        let levels =
            [[905, 800, 0], [905, 500, 300], [950, 545, 255]].map(|[used, tree, freed]| gauge([used, tree, freed, 0]));
        assert_eq!(levels, [MODERATE, Pressure::None, Pressure::Severe], "large values do not fit into the gaps");
    }

    #[test]
    fn a_second_copy_of_a_growing_tree_is_lasting() {
        let levels = [890, 900, 926, 950].map(|used| [used, used / 2 - 50, 0, 0]).map(gauge());
        assert_eq!(levels, [Pressure::None, MODERATE, HIGH, Pressure::Severe]);
    }

    #[test]
    fn an_empty_history_counts_as_full() {
        assert_eq!([[850, 800, 0, 49], [850, 800, 0, 50]].map(gauge()), [Pressure::None, MODERATE]);
        assert_eq!(gauge()([830, 800, 0, 500]), Pressure::None, "a configured history may never fill");
    }

    #[test]
    fn memory_that_deletes_have_freed_counts_as_free_within_half_of_the_reserve() {
        let mut gauge = gauge();
        gauge([895, 790, 0, 0]);
        let mut is_short = |used, freed| gauge([used, 800 - freed, freed, 0]) != Pressure::None;
        assert!(is_short(905, 0) && is_short(905, 20) && !is_short(905, 300));
        assert!(!is_short(945, 300) && is_short(950, 300), "large values do not fit into the gaps");
        assert!(is_short(949, 300) && !is_short(930, 300), "a peak does not keep the pressure on");
        assert!(!is_short(500, 300) && is_short(900, 300), "the system has that memory back");
    }

    #[test]
    fn a_follower_lowers_the_allowance_but_leaves_room_for_locks() {
        let at_leader = |used_mib: u64, limit, is_high| {
            let (bound, follower) =
                (MemoryBound { limit: 1 << 30, percent: 90 }, PressureReport { server: 2, limit, is_high });
            MemoryLimits::default().next(bound, used_mib << 20, Contents::default(), &[follower]).leader_pressure
        };
        assert_eq!(at_leader(930, 256 << 20, false), Pressure::Moderate { allowance: 512 << 10 });
        assert_eq!(at_leader(930, 256 << 20, true), Pressure::High { allowance: 512 << 10 });
        assert_eq!(at_leader(0, 1, true), Pressure::High { allowance: 256 << 10 });
        assert_eq!(at_leader(1024, 1, false), Pressure::Severe);
    }

    #[test]
    fn zero_limit_or_percent_disables_memory_pressure() {
        assert_eq!([limits_at(1000, 0, 5000).pressure, limits_at(0, 90, 5000).pressure], [Pressure::None; 2]);
    }

    #[test]
    fn budgets_of_all_frontends_fit_into_the_headroom() {
        for (headroom, frontends) in [(64 * MIB, 1), (250 * MIB, 3), (8192 * MIB, 8)] {
            let one = Budgets::of(headroom, frontends, MIB, 0);
            // Pending requests may reach twice their budget, and exist four times.
            assert!((2 * one.buffers + one.input + 8 * one.pending) * frontends <= headroom, "{one:?}");
            let alone = Budgets::of(headroom, 1, MIB, 0);
            assert_eq!((one.request, one.reply), (alone.request, alone.reply), "the longest request and reply");
        }
    }

    #[test]
    fn the_largest_znode_can_be_read_without_any_headroom() {
        let headroom = MemoryBound { limit: 1000, percent: 90 }.headroom(2000);
        for data in [MIB, 32 * MIB] {
            let budgets = Budgets::of(headroom, 4, data, 0);
            assert!(budgets.buffers > data, "{budgets:?}");
            assert!(budgets.request > MIB && budgets.input_per_tick > 0, "{budgets:?}");
        }
    }

    #[test]
    fn a_long_reply_must_fit_into_the_limit() {
        let bound = MemoryBound { limit: 128 << 20, percent: 90 };
        let reply = |used_mib: u64| {
            let used = used_mib << 20;
            Budgets::of(bound.headroom(used), 1, MIB, 0).with_floors(&bound, used, 1).reply / MIB
        };
        assert_eq!([116, 118, 121, 200].map(reply), [8, 8, 5, 2]);
    }

    #[test]
    fn a_full_server_accepts_a_multi_that_follows_its_limit() {
        let operations = |mib: u64| {
            let bound = MemoryBound { limit: mib << 20, percent: 90 };
            MemoryLimits { bound, used: bound.limit, ..MemoryLimits::default() }.budgets(1, 0, 0).multi_operations
        };
        assert_eq!([1, 64, 128, 256, 4096].map(operations), [1_000, 1_000, 2_000, 4_000, 4_000]);
    }

    #[test]
    fn frontends_take_turns_at_long_requests_only_if_memory_is_short() {
        let turns = |headroom_mib: usize, turn: u64| {
            let (budgets, now) = (Budgets::of(headroom_mib * MIB, 3, MIB, 0), Instant(0).plus(TURN * turn as u32));
            [0, 1, 2].map(|frontend| u8::from(budgets.all_long_requests(frontend, now) == usize::MAX))
        };
        assert_eq!([0, 1, 2].map(|turn| turns(6, turn)), [[1, 0, 0], [0, 0, 1], [0, 1, 0]]);
        assert_eq!([turns(16, 0), turns(24, 0)], [[1, 1, 0], [1, 1, 1]]);
    }

    #[test]
    fn ample_memory_leaves_the_defaults_alone() {
        for bound in [MemoryBound { limit: 5 << 30, percent: 90 }, MemoryBound { limit: 0, percent: 90 }] {
            let budgets = Budgets::of(bound.headroom(1 << 30), 1, MIB, 64 * MIB);
            assert!(budgets.buffers >= 1024 * MIB && budgets.pending >= 64 * MIB);
            assert_eq!(bound.history(64 << 20), 64 << 20);
        }
        assert_eq!(MemoryBound { limit: 128 << 20, percent: 90 }.history(64 << 20), 8 << 20);
    }

    #[test]
    fn input_slows_down_while_too_much_is_pending() {
        let per_tick = |headroom, pending| Budgets::of(headroom, 1, MIB, pending).input_per_tick;
        assert_eq!([per_tick(320 * MIB, 20 * MIB), per_tick(320 * MIB, 21 * MIB)], [10 * MIB, TRICKLE_PER_TICK]);
        assert_eq!([per_tick(0, MIB), per_tick(0, 3 * MIB)], [MIN_INPUT_PER_TICK, 0]);
    }

    #[test]
    fn long_requests_wait_while_too_many_writes_wait_for_the_leader() {
        let accepts =
            |pending, submitted| Budgets::of(320 * MIB, 1, MIB, pending * MIB).accepts_long_requests(submitted * MIB);
        assert_eq!([accepts(20, 20), accepts(21, 1), accepts(21, 21)], [true, true, false]);
    }
}

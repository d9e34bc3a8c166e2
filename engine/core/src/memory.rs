//! Decides when the server is under memory pressure, and how much of what is left clients may occupy, from numbers that the driver measures.
//!
//! Every budget is a fraction of the headroom: the limit less the memory in use. Whatever grows (the tree, watches, the
//! buffers themselves) therefore shrinks all budgets at the next measurement.

/// Distance below the bound, in percent of the limit, at which memory is no longer short. Without it the server might
/// alternate between refusing and admitting with every request.
const RELIEF_PERCENT: u64 = 3;

/// The default size of a server's in-memory history is at most this fraction of the limit. It fits above the default bound.
const HISTORY_FRACTION: u64 = 16;

/// One reply may take this fraction of the limit, if that much is left. It fits above the default bound, too.
const REPLY_FRACTION: u64 = 16;

/// Distance below the bound, in percent of the limit, at which watches stop growing if they take [`WATCHES_PERCENT`] of it.
const WATCH_MARGIN_PERCENT: u64 = 5;
/// Fewer watches than this cannot use up that margin when a failover adds half as many again.
const WATCHES_PERCENT: u64 = 2 * WATCH_MARGIN_PERCENT;

/// Memory that an operation of a multi takes until the multi is answered, without its data. Up to 770 bytes were measured.
const OPERATION_BYTES: usize = 1 << 10;
/// Length of a small operation in a request.
const SMALL_OPERATION: usize = 32;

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

/// A socket's receive buffer may take this fraction of the limit, so a thousand clients that wait to write large values
/// occupy a quarter of it. Above the maximum the kernel tunes it.
const RECEIVE_BUFFER_FRACTION: u64 = 4096;
const MIN_RECEIVE_BUFFER: usize = 32 << 10;
const MAX_RECEIVE_BUFFER: usize = 1 << 20;

/// Under memory pressure, each namespace may still grow by this fraction of the limit.
const ALLOWANCE_FRACTION: u64 = 512;
/// The allowance for a voter whose limit is so small that even locks would not fit into its own.
const MIN_VOTER_ALLOWANCE: u64 = 256 << 10;
/// What an allowance counts for a session or a connection, with the kernel's share.
const SESSION_BYTES: u64 = 2 << 10;

// Positions between the bound and the limit, in percent of that distance.
/// The allowances of all namespaces together end here.
const ALLOWANCES_END: u64 = 25;
const EXHAUSTED: u64 = 50;
/// Responses and other temporary memory can reach nearly this far.
const FULL: u64 = 90;

/// For each byte by which the tree grows, so many more may be lasting. Its estimate misses a second copy, for example.
const UNCOUNTED_GROWTH: u64 = 2;

/// Level of memory pressure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Pressure {
    #[default]
    None,
    /// Each namespace may grow by so many bytes.
    Moderate { allowance: u64 },
    /// Each namespace may use only a small part of what remains of its allowance, which is enough for locks.
    High { allowance: u64 },
    /// Nothing may grow, and only operators get new sessions.
    Severe,
}

impl Pressure {
    /// Returns the pressure that a leader applies for a follower with this memory limit. It is never severe, so one
    /// follower cannot stop an application that does not grow.
    pub fn of_follower(limit: u64, is_high: bool) -> Pressure {
        let allowance = (limit / ALLOWANCE_FRACTION).max(MIN_VOTER_ALLOWANCE);
        if is_high { Pressure::High { allowance } } else { Pressure::Moderate { allowance } }
    }

    /// Returns the higher level, with the smaller allowance.
    pub fn combine(self, other: Pressure) -> Pressure {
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
}

/// Derives the level of pressure from a series of measurements.
///
/// Listings, snapshots and transfers take several percent of the limit for a moment. The levels therefore follow the
/// *lasting* usage: the tree, plus the least that everything else has taken since the pressure began.
#[derive(Clone, Copy, Debug)]
pub struct PressureGauge {
    pressure: Pressure,
    least_overhead: u64,
    /// The highest [`Contents::tree`] since the pressure began.
    largest_tree: u64,
    /// The part of [`Contents::freed`] that was freed before the usage last came near the bound. It may have been
    /// returned to the system since, so it does not count as reusable.
    freed_earlier: u64,
}

impl Default for PressureGauge {
    fn default() -> PressureGauge {
        PressureGauge { pressure: Pressure::None, least_overhead: u64::MAX, largest_tree: 0, freed_earlier: 0 }
    }
}

impl PressureGauge {
    /// Records that `used` bytes are in use, and returns the new level.
    pub fn record(&mut self, bound: MemoryBound, used: u64, contents: Contents) -> Pressure {
        let Contents { tree, freed, history_room } = contents;
        // Otherwise a leak would take the history's memory after each restart.
        let expected = used.saturating_add(history_room.min(bound.limit / HISTORY_FRACTION));
        self.freed_earlier = if bound.is_near(expected) { self.freed_earlier.min(freed) } else { freed };
        let (before, overhead) = (self.pressure, expected.saturating_sub(tree));
        if !bound.is_short_despite(expected, freed - self.freed_earlier, before != Pressure::None) {
            (self.pressure, self.least_overhead, self.largest_tree) = (Pressure::None, overhead, tree);
            return self.pressure;
        }
        let growth = tree.saturating_sub(self.largest_tree);
        self.largest_tree += growth;
        self.least_overhead = self.least_overhead.saturating_add(UNCOUNTED_GROWTH * growth).min(overhead);
        let (lasting, allowance) = (tree + self.least_overhead, bound.limit / ALLOWANCE_FRACTION);
        let reaches = |was: bool, lasting_at, used_at| {
            let relief = if was { allowance } else { 0 };
            bound.reaches(lasting + relief, lasting_at) || bound.reaches(used + relief, used_at)
        };
        self.pressure = if reaches(before == Pressure::Severe, EXHAUSTED, FULL) {
            Pressure::Severe
        } else if reaches(before.is_high(), ALLOWANCES_END, EXHAUSTED) {
            Pressure::High { allowance }
        } else {
            Pressure::Moderate { allowance }
        };
        self.pressure
    }
}

/// Limit on the use of memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryBound {
    /// Bytes; 0 if the limit is unknown.
    pub limit: u64,
    /// Share of `limit` at which memory pressure begins, in percent; 0: never.
    pub percent: u8,
}

impl MemoryBound {
    /// Returns true if there is memory pressure when `used` bytes are in use. `was`: there was pressure before.
    pub fn is_short(&self, used: u64, was: bool) -> bool {
        if self.percent == 0 || self.limit == 0 {
            return false;
        }
        let percent = u64::from(self.percent);
        let bound = if was { percent.saturating_sub(RELIEF_PERCENT) } else { percent };
        u128::from(used) * 100 >= u128::from(self.limit) * u128::from(bound)
    }

    /// As [`MemoryBound::is_short`], if deletes have `freed` bytes of `used` for reuse. New znodes may not fit into those
    /// gaps, so half of the memory above the bound always remains in reserve.
    fn is_short_despite(&self, used: u64, freed: u64, was: bool) -> bool {
        // That reserve is too small for the usual distance.
        let relief = if was { self.limit / 200 } else { 0 };
        self.is_short(used.saturating_sub(freed), was)
            || self.is_exhausted(used.saturating_add(relief)) && self.is_short(used, was)
    }

    /// Returns true if `used` is at least `position` percent of the way from the bound to the limit.
    fn reaches(&self, used: u64, position: u64) -> bool {
        let percent = u64::from(self.percent);
        let mark = u128::from(self.limit) * u128::from(100 * percent + position * 100_u64.saturating_sub(percent));
        percent > 0 && self.limit > 0 && u128::from(used) * 10_000 >= mark
    }

    /// Returns by how much the number of sessions and connections may still grow; `None` if memory does not limit it.
    /// The mark is that of the allowances, because the kernel takes more for a connection than is measured.
    pub fn session_allowance(&self, used: u64) -> Option<usize> {
        self.reaches(used, ALLOWANCES_END).then_some((self.limit / ALLOWANCE_FRACTION / SESSION_BYTES) as usize)
    }

    /// Returns true if half of the memory above the bound is used, too. Then clients that are already connected get no more
    /// watches and identities; until then they keep working as they are.
    pub fn is_exhausted(&self, used: u64) -> bool {
        self.reaches(used, EXHAUSTED)
    }

    /// Returns true if watches of so many bytes are about to cause memory pressure. They are refused before the writes of
    /// other clients are.
    pub fn is_filled_by_watches(&self, used: u64, watch_bytes: usize) -> bool {
        self.is_near(used) && watch_bytes as u64 >= self.limit / 100 * WATCHES_PERCENT
    }

    /// Returns true if memory pressure is near, or has begun.
    pub fn is_near(&self, used: u64) -> bool {
        self.is_short(used.saturating_add(self.limit / 100 * WATCH_MARGIN_PERCENT), false)
    }

    /// Returns the bytes that are left.
    pub fn headroom(&self, used: u64) -> usize {
        if self.limit == 0 {
            usize::MAX
        } else {
            usize::try_from(self.limit.saturating_sub(used)).unwrap_or(usize::MAX)
        }
    }

    /// Returns the longest request that one of `frontends` can receive and execute while half of the memory is in use.
    pub fn usual_input(&self, frontends: usize) -> usize {
        let headroom = self.headroom(self.limit / 2);
        let budgets = Budgets::of(headroom, frontends, 0, 0);
        budgets.input.min(budgets.multi_operations.saturating_mul(SMALL_OPERATION).max(MIN_PENDING))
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

/// Bytes that the clients of one frontend may occupy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Budgets {
    /// Unsent responses, beyond which large ones wait; and again undelivered events. Long reads and the listing cache get
    /// fractions of it.
    pub buffers: usize,
    /// The longest reply.
    pub reply: usize,
    /// Operations of the longest multi. The leader runs large multis one at a time, so this is not divided.
    pub multi_operations: usize,
    /// Received input that the frontend has not taken, mostly incomplete requests; also the longest request.
    pub input: usize,
    /// Pending requests, beyond which connections have only short pipelines. Each has about four more copies: in the inbox, the
    /// proposal, the log's queue and the links' queues.
    pub pending: usize,
    /// Input until the next measurement. It bounds how far the tree can grow unnoticed, however fast clients write.
    pub input_per_tick: usize,
}

impl Budgets {
    /// Divides `headroom` among `frontends`. `largest_data`: the longest data that a znode may have. `pending`: bytes of
    /// the requests that are pending at this frontend now.
    pub fn of(headroom: usize, frontends: usize, largest_data: usize, pending: usize) -> Budgets {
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
            reply: (share / 4).max(min_reply),
            multi_operations: (headroom / OPERATION_BYTES).max(MIN_MULTI_OPERATIONS),
            input: (share / 8).max(MIN_INPUT),
            pending: max_pending,
            input_per_tick,
        }
    }

    /// Returns false while so many bytes of writes are `submitted` that no long request should begin. Those writes need no
    /// client to complete, and more of them would pile up for as long as the leader stalls.
    pub fn accepts_long_requests(&self, submitted: usize) -> bool {
        self.input_per_tick > TRICKLE_PER_TICK || submitted <= self.pending
    }

    /// Lets one reply take this frontend's share of a fixed part of the limit, even if that is most of what is left:
    /// clients must be able to list the children that have filled the memory, to delete them.
    pub fn with_reply_floor(self, bound: &MemoryBound, used: u64, frontends: usize) -> Budgets {
        let wanted = usize::try_from(bound.limit / REPLY_FRACTION).unwrap_or(usize::MAX);
        // A reply is found to be too long only after one more znode has been added to it.
        let floor = wanted.min(bound.headroom(used).saturating_sub(MIN_REPLY)) / frontends.max(1);
        Budgets { reply: self.reply.max(floor), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_pressure_starts_at_the_bound_and_clears_with_hysteresis() {
        let bound = MemoryBound { limit: 1000, percent: 90 };
        let check = |used, was, short| assert_eq!(bound.is_short(used, was), short, "{used} {was}");
        check(899, false, false);
        check(900, false, true);
        check(899, true, true);
        check(870, true, true);
        check(869, true, false);
        check(u64::MAX, false, true);
    }

    #[test]
    fn memory_is_exhausted_halfway_between_the_bound_and_the_limit() {
        let bound = MemoryBound { limit: 1000, percent: 90 };
        assert_eq!([949, 950].map(|used| bound.is_exhausted(used)), [false, true]);
        assert!(!MemoryBound { percent: 0, ..bound }.is_exhausted(u64::MAX));
        assert!(!MemoryBound { limit: 0, ..bound }.is_exhausted(u64::MAX));
    }

    #[test]
    fn watches_are_limited_below_the_bound_only_if_they_use_much_memory() {
        let bound = MemoryBound { limit: 1000, percent: 90 };
        let cases = [(849, 800), (850, 100), (940, 99)];
        assert_eq!(cases.map(|(used, watches)| bound.is_filled_by_watches(used, watches)), [false, true, false]);
        assert!(!MemoryBound { percent: 0, ..bound }.is_filled_by_watches(u64::MAX, usize::MAX));
    }

    #[test]
    fn only_a_small_limit_bounds_receive_buffers() {
        let kib =
            |limit_mib: u64| MemoryBound { limit: limit_mib << 20, percent: 90 }.receive_buffer().map(|n| n >> 10);
        assert_eq!([64, 256, 1024, 4096, 0].map(kib), [Some(32), Some(64), Some(256), None, None]);
    }

    const MIB: usize = 1 << 20;

    #[test]
    fn budgets_of_all_frontends_fit_into_the_headroom() {
        for (headroom, frontends) in [(64 * MIB, 1), (250 * MIB, 3), (8192 * MIB, 8)] {
            let one = Budgets::of(headroom, frontends, MIB, 0);
            // Pending requests may reach twice their budget, and exist four times.
            assert!((2 * one.buffers + one.input + 8 * one.pending) * frontends <= headroom, "{one:?}");
        }
    }

    #[test]
    fn the_largest_znode_can_be_read_without_any_headroom() {
        let headroom = MemoryBound { limit: 1000, percent: 90 }.headroom(2000);
        for data in [MIB, 32 * MIB] {
            let budgets = Budgets::of(headroom, 4, data, 0);
            assert!(budgets.buffers > data, "{budgets:?}");
            assert!(budgets.input > MIB && budgets.input_per_tick > 0, "{budgets:?}");
        }
    }

    #[test]
    fn a_long_reply_must_fit_into_the_limit() {
        let bound = MemoryBound { limit: 128 << 20, percent: 90 };
        let reply = |used_mib: u64| {
            let used = used_mib << 20;
            Budgets::of(bound.headroom(used), 1, MIB, 0).with_reply_floor(&bound, used, 1).reply / MIB
        };
        assert_eq!([116, 118, 121, 200].map(reply), [8, 8, 5, 2]);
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

    const ALLOWANCE: u64 = 1_000;
    const MODERATE: Pressure = Pressure::Moderate { allowance: ALLOWANCE };
    const HIGH: Pressure = Pressure::High { allowance: ALLOWANCE };

    /// Returns a function that records the used memory, the tree, the freed memory and the history's room, in permille.
    fn gauge() -> impl FnMut([u64; 4]) -> Pressure {
        let (mut gauge, bound) = (PressureGauge::default(), MemoryBound { limit: 512 * ALLOWANCE, percent: 90 });
        move |permille| {
            let [used, tree, freed, history_room] = permille.map(|value| value * 512);
            gauge.record(bound, used, Contents { tree, freed, history_room })
        }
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
            assert_eq!(levels[1..], [MODERATE, HIGH, HIGH, Pressure::Severe, MODERATE]);
        }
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
        let mut is_short = |used, freed| gauge([used, 800 - freed, freed, 0]) != Pressure::None;
        assert!(is_short(905, 0) && is_short(905, 20) && !is_short(905, 300));
        assert!(!is_short(945, 300) && is_short(950, 300), "large values do not fit into the gaps");
        assert!(is_short(946, 300) && !is_short(930, 300), "a peak does not keep the pressure on");
        assert!(!is_short(500, 300) && is_short(900, 300), "the system has that memory back");
    }

    #[test]
    fn a_follower_lowers_the_allowance_but_leaves_room_for_locks() {
        let (own, allowance) = (Pressure::Moderate { allowance: 2 << 20 }, 512 << 10);
        assert_eq!(own.combine(Pressure::of_follower(256 << 20, false)), Pressure::Moderate { allowance });
        assert_eq!(own.combine(Pressure::of_follower(256 << 20, true)), Pressure::High { allowance });
        assert_eq!(Pressure::None.combine(Pressure::of_follower(1, true)), Pressure::High { allowance: 256 << 10 });
        assert_eq!(Pressure::Severe.combine(own), Pressure::Severe);
    }

    #[test]
    fn zero_limit_or_percent_disables_memory_pressure() {
        assert!(!MemoryBound { limit: 1000, percent: 0 }.is_short(u64::MAX, true));
        assert!(!MemoryBound { limit: 0, percent: 90 }.is_short(u64::MAX, true));
    }
}

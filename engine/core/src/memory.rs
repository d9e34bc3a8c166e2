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

/// Level of memory pressure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Pressure {
    #[default]
    None,
    /// Each namespace may grow by so many bytes, and clients get new sessions.
    Moderate { allowance: u64 },
    /// Nothing may grow, and only operators get new sessions.
    Severe,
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
    pub fn is_short_despite(&self, used: u64, freed: u64, was: bool) -> bool {
        // That reserve is too small for the usual distance.
        let relief = if was { self.limit / 200 } else { 0 };
        self.is_short(used.saturating_sub(freed), was)
            || self.is_exhausted(used.saturating_add(relief)) && self.is_short(used, was)
    }

    /// Returns the level of pressure; see [`MemoryBound::is_short_despite`]. It is severe from a quarter of the way between
    /// the bound and the limit, which leaves room before memory [is exhausted](MemoryBound::is_exhausted).
    pub fn pressure(&self, used: u64, freed: u64, before: Pressure) -> Pressure {
        let ceiling = u128::from(self.limit) * (100 + 3 * u128::from(self.percent)) / 400;
        if !self.is_short_despite(used, freed, before != Pressure::None) {
            Pressure::None
        } else if u128::from(used.saturating_sub(freed)) >= ceiling || self.is_exhausted(used) {
            Pressure::Severe
        } else {
            Pressure::Moderate { allowance: self.limit / ALLOWANCE_FRACTION }
        }
    }

    /// Returns true if half of the memory above the bound is used, too. Then clients that are already connected get no more
    /// watches and identities; until then they keep working as they are.
    pub fn is_exhausted(&self, used: u64) -> bool {
        let percent = u128::from(self.percent);
        percent > 0 && self.limit > 0 && u128::from(used) * 200 >= u128::from(self.limit) * (100 + percent)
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

    #[test]
    fn pressure_is_severe_from_the_ceiling_without_freed_memory() {
        let bound = MemoryBound { limit: 512_000, percent: 90 };
        let at = |used: u64, freed: u64| bound.pressure(used * 512, freed * 512, Pressure::None);
        let moderate = Pressure::Moderate { allowance: 1_000 };
        assert_eq!(
            [at(899, 0), at(900, 0), at(924, 0), at(925, 0)],
            [Pressure::None, moderate, moderate, Pressure::Severe]
        );
        assert_eq!([at(940, 20), at(950, 40)], [moderate, Pressure::Severe]);
    }

    #[test]
    fn zero_limit_or_percent_disables_memory_pressure() {
        assert!(!MemoryBound { limit: 1000, percent: 0 }.is_short(u64::MAX, true));
        assert!(!MemoryBound { limit: 0, percent: 90 }.is_short(u64::MAX, true));
    }
}

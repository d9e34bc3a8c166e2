//! Divides the free memory among the buffers of clients. Whatever grows (the tree, watches, the buffers themselves)
//! shrinks all budgets at the next measurement.

use super::{MIN_LIMIT, MemoryBound, MemoryLimits};
use crate::ids::Instant;
use core::time::Duration;

/// One reply may take this fraction of the limit, if that much is left. It fits above the default bound, too.
const REPLY_FRACTION: u64 = 16;

/// Memory that an operation of a multi takes until the multi is answered, without its data. Up to 770 bytes were measured.
const OPERATION_BYTES: usize = 1 << 10;
/// Length of a small operation in a request.
const SMALL_OPERATION: usize = 32;
/// Memory that a request of the default maximum size can take on its way, with the next one of its frontend.
pub(super) const LONG_REQUEST_BYTES: usize = 8 << 20;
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

/// Bytes that the clients of one frontend may occupy.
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

impl MemoryLimits {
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

    const MIB: usize = 1 << 20;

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

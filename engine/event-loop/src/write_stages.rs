//! Durations of the stages of writes, and the times from which they are measured.

use ringkeeper_core::frame::FrameBatch;
use ringkeeper_core::histogram::Histogram;
use ringkeeper_core::ids::{Instant, Zxid};
use std::collections::VecDeque;
use std::time::Duration;

/// Batches that are remembered after they were applied, for requests that turn out to be slow.
const RETAINED_BATCHES: usize = 1024;

/// Durations of the stages of transactions, in nanoseconds. Each transaction counts once.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StageStats {
    /// Iteration that validated and encoded the transaction, if it was proposed here.
    pub prepare: Histogram,
    /// From being handed to the log until it is durable on this server's disk.
    pub log: Histogram,
    /// From being handed to the log until it is committed: a quorum has it, and this server knows.
    pub quorum: Histogram,
    /// Duration of the replica's step that applied it.
    pub apply: Histogram,
    /// From then on until the replies of the iteration were passed to the sockets, or to the executors that own them.
    pub reply: Histogram,
}

/// Stages of one transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Stages {
    /// From the arrival of the request until the transaction was proposed here, or came from the leader.
    pub queue: Duration,
    /// Until it was handed to the log.
    pub prepare: Duration,
    /// From then on until it was durable on this server's disk; `None` if it is not durable here yet.
    pub log: Option<Duration>,
    /// From being handed to the log until it was committed.
    pub quorum: Duration,
    /// Until it was applied.
    pub apply: Duration,
    /// Until the response was written.
    pub reply: Duration,
}

/// Times at which a batch has reached each stage.
#[derive(Clone, Copy, Debug)]
struct StageTimes {
    first: Zxid,
    last: Zxid,
    frames: u32,
    seen_at: Instant,
    appended_at: Instant,
    durable_at: Option<Instant>,
    commit: Option<CommitTimes>,
}

/// Start and end of the step that has applied a batch.
#[derive(Clone, Copy, Debug)]
struct CommitTimes {
    committed_at: Instant,
    applied_at: Instant,
}

/// Measures the stages of writes. The times of each batch of transactions are noted as it passes: seen (proposed, or
/// received from the leader), handed to the log, durable on this server's disk, committed and applied.
///
/// Most of these times are those of the iterations in which the events occur, so that no write has to read the clock.
/// An iteration that proposes or applies transactions reads it twice more: after the log got its work, and after the
/// replies were passed on.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    /// Oldest first.
    batches: VecDeque<StageTimes>,
    /// Number of batches at the front that are durable.
    durable_batches: usize,
    /// Number of batches at the front that are applied.
    applied_batches: usize,
    /// Number of batches appended in the current iteration, whose time of appending is not noted yet.
    new_batches: usize,
    /// Number of transactions whose replies are not passed on yet, and when the last of them were applied.
    unreplied_transactions: Option<(u64, Instant)>,
    stats: StageStats,
}

impl Timeline {
    /// Notes a batch that is handed to the log in the iteration that began at `now`.
    pub(crate) fn append(&mut self, now: Instant, batch: &FrameBatch) {
        let first = batch.first();
        let last = batch.last();
        let frames = batch.count();
        let times = StageTimes { first, last, frames, seen_at: now, appended_at: now, durable_at: None, commit: None };
        self.batches.push_back(times);
        self.new_batches += 1;
    }

    /// Forgets the batches after `to`, when the log is truncated: they are not part of the history.
    pub(crate) fn truncate(&mut self, to: Zxid) {
        while self.batches.back().is_some_and(|batch| batch.last > to) {
            self.batches.pop_back();
        }
        self.durable_batches = self.durable_batches.min(self.batches.len());
        self.applied_batches = self.applied_batches.min(self.batches.len());
        self.new_batches = self.new_batches.min(self.batches.len());
    }

    /// Forgets all batches, after the history was replaced.
    pub(crate) fn restart(&mut self) {
        *self = Timeline { stats: std::mem::take(&mut self.stats), ..Timeline::default() };
    }

    /// Notes that everything through `through` is durable here, as the iteration that began at `now` learns.
    pub(crate) fn record_durable(&mut self, now: Instant, through: Zxid) {
        while let Some(batch) = self.batches.get_mut(self.durable_batches).filter(|batch| batch.last <= through) {
            batch.durable_at = Some(now);
            self.stats.log.record_many(nanos_since(now, batch.appended_at), u64::from(batch.frames));
            self.durable_batches += 1;
        }
    }

    /// Returns true if [`Timeline::end_step`] has times to note.
    pub(crate) fn is_due(&self, applied: Zxid) -> bool {
        self.new_batches > 0 || self.batches.get(self.applied_batches).is_some_and(|batch| batch.last <= applied)
    }

    /// Notes that the step that began at `now` has ended at `end`; the tree includes everything through `applied`.
    /// `is_leader`: the batches appended in the step were proposed here.
    pub(crate) fn end_step(&mut self, now: Instant, end: Instant, applied: Zxid, is_leader: bool) {
        let index = self.batches.len() - self.new_batches;
        for batch in self.batches.range_mut(index..) {
            batch.appended_at = end;
            if is_leader {
                self.stats.prepare.record_many(nanos_since(end, batch.seen_at), u64::from(batch.frames));
            }
        }
        self.new_batches = 0;
        while let Some(batch) = self.batches.get_mut(self.applied_batches).filter(|batch| batch.last <= applied) {
            let frames = u64::from(batch.frames);
            batch.commit = Some(CommitTimes { committed_at: now, applied_at: end });
            self.stats.quorum.record_many(nanos_since(now, batch.appended_at), frames);
            self.stats.apply.record_many(nanos_since(end, now), frames);
            self.applied_batches += 1;
            self.unreplied_transactions =
                Some((frames + self.unreplied_transactions.map_or(0, |(frames, _)| frames), end));
        }
        self.drop_old_batches();
    }

    /// Returns true if [`Timeline::record_replies`] has times to note.
    pub(crate) fn has_pending_replies(&self) -> bool {
        self.unreplied_transactions.is_some()
    }

    /// Notes that the iteration's replies were passed on.
    pub(crate) fn record_replies(&mut self, now: Instant) {
        if let Some((frames, applied_at)) = self.unreplied_transactions.take() {
            self.stats.reply.record_many(nanos_since(now, applied_at), frames);
        }
    }

    /// Forgets the oldest batches that have passed all stages, beyond [`RETAINED_BATCHES`].
    fn drop_old_batches(&mut self) {
        while self.durable_batches.min(self.applied_batches) > RETAINED_BATCHES {
            self.batches.pop_front();
            self.durable_batches -= 1;
            self.applied_batches -= 1;
        }
    }

    /// Returns the stages of a transaction, given the times of its request and response. Returns `None` if it is not
    /// committed, or no longer retained.
    pub(crate) fn stages(&self, zxid: Zxid, received_at: Instant, responded_at: Instant) -> Option<Stages> {
        let index = self.batches.partition_point(|batch| batch.last < zxid);
        let batch = self.batches.get(index).filter(|batch| batch.first <= zxid)?;
        let CommitTimes { committed_at, applied_at } = batch.commit?;
        Some(Stages {
            queue: batch.seen_at.since(received_at),
            prepare: batch.appended_at.since(batch.seen_at),
            log: batch.durable_at.map(|durable_at| durable_at.since(batch.appended_at)),
            quorum: committed_at.since(batch.appended_at),
            apply: applied_at.since(committed_at),
            reply: responded_at.since(applied_at),
        })
    }

    /// Returns the time since which a server that has everything through `acked` lacks a transaction; `None` if it
    /// lacks none that is remembered. If older batches were dropped, the true time is earlier.
    pub(crate) fn unacknowledged_since(&self, acked: Zxid) -> Option<Instant> {
        let index = self.batches.partition_point(|batch| batch.last <= acked);
        self.batches.get(index).map(|batch| batch.appended_at)
    }

    pub(crate) fn stats(&self) -> &StageStats {
        &self.stats
    }

    pub(crate) fn reset_stats(&mut self) {
        self.stats = StageStats::default();
    }
}

fn nanos_since(later: Instant, earlier: Instant) -> u64 {
    later.0.saturating_sub(earlier.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::frame::{FrameBuf, FrameHeader, encode};
    use ringkeeper_core::ids::{SessionId, Tag, WallMs};
    use ringkeeper_core::txn::TxnType;

    /// Returns a batch of transactions with these zxids.
    fn batch(zxids: std::ops::RangeInclusive<u64>) -> FrameBatch {
        let mut buf = FrameBuf::new();
        for zxid in zxids {
            let header = FrameHeader {
                zxid: Zxid(zxid),
                prev_zxid: Zxid(zxid - 1),
                session: SessionId(1),
                wall: WallMs(0),
                cxid: 0,
                txn_type: TxnType::CloseSession as i32,
                tag: Tag::NONE,
            };
            encode(&mut buf, &header, |_| {});
        }
        FrameBatch::new(buf)
    }

    fn ms(n: u64) -> Instant {
        Instant(n * 1_000_000)
    }

    #[test]
    fn the_stages_of_a_write_add_up_to_its_time() {
        let mut timeline = Timeline::default();
        timeline.append(ms(10), &batch(1..=3));
        timeline.end_step(ms(10), ms(11), Zxid(0), true);
        timeline.record_durable(ms(14), Zxid(3));
        assert!(!timeline.is_due(Zxid(2)), "a batch is applied as a whole");
        timeline.end_step(ms(16), ms(17), Zxid(3), true);
        let stages = timeline.stages(Zxid(2), ms(7), ms(20)).expect("it is remembered");
        let Stages { queue, prepare, log, quorum, apply, reply } = stages;
        assert_eq!([queue, prepare, quorum, apply, reply].map(|d| d.as_millis()), [3, 1, 5, 1, 3]);
        assert_eq!(log, Some(Duration::from_millis(3)));
        assert_eq!(queue + prepare + quorum + apply + reply, Duration::from_millis(13));
        assert!(timeline.has_pending_replies());
        timeline.record_replies(ms(19));
        assert!(!timeline.has_pending_replies());
        let StageStats { prepare, log, quorum, apply, reply } = timeline.stats();
        assert_eq!([prepare, log, quorum, apply, reply].map(Histogram::count), [3; 5]);
        assert_eq!([prepare, log, quorum, apply, reply].map(|stage| stage.max() / 1_000_000), [1, 3, 5, 1, 2]);
    }

    #[test]
    fn reply_stage_covers_all_writes_applied_since_the_last_replies() {
        let mut timeline = Timeline::default();
        timeline.append(ms(1), &batch(1..=2));
        timeline.append(ms(1), &batch(3..=5));
        timeline.end_step(ms(1), ms(1), Zxid(0), true);
        timeline.end_step(ms(2), ms(3), Zxid(2), true);
        timeline.end_step(ms(4), ms(5), Zxid(5), true);
        timeline.record_replies(ms(7));
        timeline.record_replies(ms(9));
        assert_eq!((timeline.stats().reply.count(), timeline.stats().reply.max() / 1_000_000), (5, 2));
    }

    #[test]
    fn truncated_writes_are_dropped_from_the_timeline() {
        let mut timeline = Timeline::default();
        timeline.append(ms(1), &batch(1..=2));
        timeline.append(ms(1), &batch(3..=4));
        timeline.end_step(ms(1), ms(1), Zxid(0), false);
        timeline.record_durable(ms(2), Zxid(4));
        timeline.truncate(Zxid(2));
        timeline.append(ms(3), &batch(3..=3));
        timeline.end_step(ms(3), ms(3), Zxid(2), false);
        timeline.record_durable(ms(4), Zxid(3));
        timeline.end_step(ms(5), ms(5), Zxid(3), false);
        assert_eq!(timeline.stages(Zxid(3), ms(3), ms(5)).map(|s| s.log), Some(Some(Duration::from_millis(1))));
        assert_eq!((timeline.stats().log.count(), timeline.stats().prepare.count()), (5, 0));
    }

    #[test]
    fn lag_starts_at_the_first_unacknowledged_write() {
        let mut timeline = Timeline::default();
        for n in 1..=3 {
            timeline.append(ms(n), &batch(n..=n));
            timeline.end_step(ms(n), ms(n), Zxid(0), true);
        }
        assert_eq!([0, 1, 3].map(|acked| timeline.unacknowledged_since(Zxid(acked))), [Some(ms(1)), Some(ms(2)), None]);
    }

    #[test]
    fn memory_is_bounded() {
        let mut timeline = Timeline::default();
        for n in 1..=3 * RETAINED_BATCHES as u64 {
            timeline.append(ms(n), &batch(n..=n));
            timeline.record_durable(ms(n), Zxid(n));
            timeline.end_step(ms(n), ms(n), Zxid(n), true);
        }
        assert!(timeline.batches.len() <= RETAINED_BATCHES + 1);
        assert_eq!(timeline.stages(Zxid(1), ms(1), ms(1)), None);
    }
}

//! The client loops, as the replica sees them: those with connections borrow its tree, and get its results in batches.

use crate::Clock;
use crate::queues::Queues;
use crate::shared_tree::{Lender, REPLICA};
use ringkeeper_core::applied_batch::Outbox;
use ringkeeper_core::exchange::{Answer, ClientSink, Committed};
use ringkeeper_core::frame::FrameBatch;
use ringkeeper_core::frontend::Frontend;
use ringkeeper_core::ids::{Instant, Zxid};
use ringkeeper_core::tree::Tree;
use std::sync::Arc;
use std::time::Duration;

/// Time between two checks whether the idle loops still run, while the tree changes.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The lock on the tree, and the batch that must be queued before the tree is unlocked.
pub(crate) struct ClientLoops {
    pub(crate) queues: Arc<Queues>,
    pub(crate) lender: Lender,
    outbox: Outbox,
    /// Loops that have work in the batches of this step.
    to_wake: Vec<usize>,
    /// Time at which all loops were last woken, and the last transaction then.
    last_check: (Instant, Zxid),
    /// True if the last attempt of this iteration to lock the tree has failed.
    pub(crate) is_waiting: bool,
}

impl ClientLoops {
    pub(crate) fn new(queues: Arc<Queues>) -> ClientLoops {
        let lender = Lender::new(Arc::clone(&queues.slots));
        ClientLoops {
            queues,
            lender,
            outbox: Outbox::default(),
            to_wake: Vec::new(),
            last_check: Default::default(),
            is_waiting: false,
        }
    }

    pub(crate) fn lock(&mut self, tree: &Arc<Tree>, clock: &dyn Clock) -> bool {
        self.is_waiting = !self.lender.lock(tree, clock);
        !self.is_waiting
    }

    /// Queues the batch for the loops that need it, and then unlocks the tree, so that events precede the data that they
    /// announce.
    pub(crate) fn publish(&mut self, tree: &Arc<Tree>, clock: &dyn Clock) {
        if let Some(batch) = self.outbox.take().map(Arc::new) {
            // A read of an earlier state needs the images of all later transactions.
            let is_pinned = tree.is_pinned();
            for (executor, _) in self.lender.readers() {
                let has_work = self.queues.has_work_in(executor, &batch);
                if has_work || is_pinned {
                    self.queues.push_batch(executor, Arc::clone(&batch));
                }
                self.to_wake.extend(has_work.then_some(executor));
            }
        }
        if !self.is_waiting {
            self.lender.unlock(tree, clock);
        }
    }

    /// Wakes the loops to which the batches give work. Call it after the step's messages are sent: a client that hears of
    /// a commit before the followers do would more often read an old value there.
    pub(crate) fn wake(&mut self) {
        self.to_wake.drain(..).for_each(|executor| self.queues.wake(executor));
    }

    /// Returns true if a loop has not taken all its batches.
    pub(crate) fn has_queued_batches(&self) -> bool {
        self.lender.readers().any(|(executor, _)| self.queues.has_batch(executor))
    }

    /// Wakes the loops that have not taken their batches, or that the replica waits for, and now and then all while the
    /// tree changes. Each gets a stall deadline, because an idle loop has none.
    pub(crate) fn tick(&mut self, now: Instant, applied: Zxid) {
        let (checked_at, applied_then) = self.last_check;
        let checks_all = applied != applied_then && now.since(checked_at) >= CHECK_INTERVAL;
        if checks_all {
            self.last_check = (now, applied);
        }
        for (executor, is_awaited) in self.lender.readers() {
            if checks_all || is_awaited || self.queues.has_batch(executor) {
                self.queues.deadlines[executor].set_unless_earlier(now);
                self.queues.wake(executor);
            }
        }
    }
}

/// Passes the results of a step to the frontend on the replica's executor, and to the client loops.
pub(crate) struct AllClients<'a> {
    pub(crate) frontend: &'a mut Frontend,
    pub(crate) loops: &'a mut ClientLoops,
    pub(crate) clock: &'a dyn Clock,
    /// True if the tree stays locked for the whole step.
    pub(crate) is_locked: bool,
    /// True if nothing may be applied in this step.
    pub(crate) is_paused: bool,
}

impl ClientSink for AllClients<'_> {
    fn lock_tree(&mut self, tree: &Arc<Tree>) -> bool {
        !self.is_paused && self.loops.lock(tree, self.clock)
    }

    fn unlock_tree(&mut self, tree: &Arc<Tree>) {
        if !self.is_locked {
            self.loops.publish(tree, self.clock);
        }
    }

    fn next_frames(&mut self, batch: &Arc<FrameBatch>, at: usize) {
        self.loops.outbox.next_frames(batch, at);
    }

    fn committed(&mut self, tree: &Tree, committed: &Committed<'_>) {
        self.loops.outbox.committed(tree, committed);
        let is_own = committed.origin.is_some_and(|origin| usize::from(origin.conn.frontend) == REPLICA);
        if is_own || self.frontend.follows_all_transactions() {
            self.frontend.committed(tree, committed);
        }
    }

    fn answer(&mut self, tree: &Tree, zxid: Zxid, answer: Answer) {
        match usize::from(answer.conn().frontend) {
            REPLICA => self.frontend.answer(tree, zxid, answer),
            _ => self.loops.outbox.answer(tree, zxid, answer),
        }
    }

    fn is_saturated(&self) -> bool {
        self.frontend.is_saturated()
    }

    fn is_behind_with_events(&self) -> bool {
        self.frontend.is_behind_with_events() || self.loops.queues.has_any_event_backlog()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::HUNG_AFTER;
    use std::sync::atomic::{AtomicUsize, Ordering};

    /// A deadline without a wake-up would count the loop's sleep as part of a stall.
    #[test]
    fn an_idle_loop_gets_a_deadline_only_with_a_wake_up_and_only_while_the_tree_changes() {
        let wake_ups = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&wake_ups);
        let mut loops = ClientLoops::new(Queues::new(1, false, move |_| _ = count.fetch_add(1, Ordering::Relaxed)));
        loops.lender.add_reader(1, &Arc::new(Tree::new()));
        let mut tick = |ms: u64, applied| {
            let now = Instant(ms * 1_000_000);
            loops.tick(now, Zxid(applied));
            (wake_ups.load(Ordering::Relaxed), loops.queues.deadlines[1].has_passed(now.plus(HUNG_AFTER)))
        };
        assert_eq!(tick(1_000, 0), (0, false));
        assert_eq!(
            [tick(1_020, 1), tick(1_040, 2), tick(1_280, 2), tick(2_000, 2)].map(|(count, _)| count),
            [1, 1, 2, 2]
        );
        assert!(tick(2_020, 2).1);
    }
}

//! The lock by which client executors read the replica's tree.
//!
//! The tree is an [`Arc`], and the replica can write it only while it has the sole reference. It lends each reader a
//! clone through a slot, so a reader writes only its own cache line. To write, the replica recalls the loans.
//!
//! Nobody blocks. Each side spins for about the time that sleeping would cost, then does other work, and is woken.
//!
//! - **Readers cannot starve the replica:** a recalled loan is not taken again.
//! - **The replica cannot starve readers:** if one had to wait, the tree stays lent for as long as it was locked.
//! - **A stopped reader does not stop the others:** after [`PATIENCE`] they get the tree back, until it has returned.

use crate::Clock;
use crossbeam::utils::CachePadded;
use ringkeeper_core::ids::Instant;
use ringkeeper_core::tree::Tree;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;
use sync::{AtomicBool, AtomicCell, Ordering, fence};

#[cfg(not(all(test, feature = "loom")))]
mod sync {
    pub(super) use crossbeam::atomic::AtomicCell;
    pub(super) use std::sync::atomic::{AtomicBool, Ordering, fence};
}
#[cfg(all(test, feature = "loom"))]
use loom_tests as sync;

/// Index of the replica's executor. Those of client loops follow.
pub const REPLICA: usize = 0;
/// Attempts of a reader before it gives up: some 20 µs, which cover the apply of a short batch.
const READER_SPINS: usize = 512;
/// Attempts of the replica before it continues without the lock: some 50 µs, which cover a few requests.
const WRITER_SPINS: usize = 1024;
/// Time for which readers stay locked out while the replica waits for another one. It doubles whenever a second reader
/// is slow before the replica has had the lock.
const PATIENCE: Duration = Duration::from_millis(10);
/// Longest time for which the tree stays lent for the sake of readers that had to wait.
const MAX_READERS_TURN: Duration = Duration::from_millis(1);

#[derive(Default)]
struct Slot {
    /// Empty while the reader or the replica has the loan.
    tree: AtomicCell<Option<Arc<Tree>>>,
    /// False while the loan is recalled, or the executor is no reader.
    is_lent: AtomicBool,
    /// Each side sets its flag before its last attempt, and the other one reads it after giving the tree up. The fences
    /// between make sure that the attempt succeeds, or the flag is seen.
    writer_waits: AtomicBool,
    reader_waits: AtomicBool,
}

/// One slot for each executor, by its index.
pub struct Slots {
    slots: Box<[CachePadded<Slot>]>,
    /// Makes the executor with the given index run an iteration.
    pub(crate) wake: Box<dyn Fn(usize) + Send + Sync>,
    may_spin: bool,
}

impl Slots {
    pub(crate) fn new(executors: usize, may_spin: bool, wake: Box<dyn Fn(usize) + Send + Sync>) -> Arc<Slots> {
        Arc::new(Slots { slots: (0..executors).map(|_| CachePadded::default()).collect(), wake, may_spin })
    }

    /// Returns true if the reader has given up, and will be woken.
    pub(crate) fn is_locked_out(&self, reader: usize) -> bool {
        self.slots[reader].reader_waits.load(Ordering::Relaxed)
    }

    fn wake_if(&self, waits: &AtomicBool, executor: usize) -> bool {
        // The load avoids a write in the usual case.
        let is_waiting = waits.load(Ordering::Relaxed) && waits.swap(false, Ordering::Relaxed);
        if is_waiting {
            (self.wake)(executor);
        }
        is_waiting
    }

    fn spin<T>(&self, attempts: usize, mut attempt: impl FnMut() -> Option<T>) -> Option<T> {
        (0..if self.may_spin { attempts } else { 0 }).find_map(|_| {
            attempt().or_else(|| {
                std::hint::spin_loop();
                None
            })
        })
    }
}

/// A reader's hold on the tree. Keep it for bounded work, and not across a system call: commits may be waiting.
pub struct TreeGuard<S: Deref<Target = Slots>> {
    /// `None` once the loan has ended.
    tree: Option<Arc<Tree>>,
    slots: S,
    reader: usize,
}

impl<S: Deref<Target = Slots>> TreeGuard<S> {
    /// Takes the reader's loan. After `None`, the reader is woken when the tree is lent to it.
    pub(crate) fn take(slots: S, reader: usize) -> Option<TreeGuard<S>> {
        let slot = &slots.slots[reader];
        let attempt = || slot.is_lent.load(Ordering::Relaxed).then(|| slot.tree.swap(None)).flatten();
        let tree = slots.spin(READER_SPINS, attempt).or_else(|| {
            slot.reader_waits.store(true, Ordering::Relaxed);
            fence(Ordering::SeqCst);
            attempt().inspect(|_| slot.reader_waits.store(false, Ordering::Relaxed))
        })?;
        Some(TreeGuard { tree: Some(tree), slots, reader })
    }

    /// Ends the loan. The replica waits for the result, which must go to [`Lender::remove_reader`].
    pub(crate) fn end_loan(mut self) -> Arc<Tree> {
        self.tree.take().expect("a guard has the tree")
    }
}

impl<S: Deref<Target = Slots>> Deref for TreeGuard<S> {
    type Target = Tree;

    #[inline]
    fn deref(&self) -> &Tree {
        self.tree.as_ref().expect("a guard has the tree")
    }
}

impl<S: Deref<Target = Slots>> Drop for TreeGuard<S> {
    fn drop(&mut self) {
        let Some(tree) = self.tree.take() else { return };
        let slot = &self.slots.slots[self.reader];
        slot.tree.swap(Some(tree));
        fence(Ordering::SeqCst);
        self.slots.wake_if(&slot.writer_waits, REPLICA);
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Loan {
    Lent,
    Recalled,
    Returned,
}

#[derive(Clone, Copy)]
enum State {
    /// All readers have the tree, and keep it at least until this time.
    Open { until: Instant },
    /// All loans are recalled. At this time, the readers that have returned theirs get it back.
    Closing { until: Instant },
    /// Only the loans of slow readers are recalled.
    Reopened,
    /// The replica has the sole reference.
    Locked { since: Instant },
}

/// The replica's side of the lock.
pub(crate) struct Lender {
    slots: Arc<Slots>,
    /// The readers, by the indexes of their executors.
    loans: Vec<(usize, Loan)>,
    state: State,
    patience: Duration,
}

impl Lender {
    pub(crate) fn new(slots: Arc<Slots>) -> Lender {
        Lender { slots, loans: Vec::new(), state: State::Open { until: Instant(0) }, patience: PATIENCE }
    }

    #[inline]
    pub(crate) fn has_readers(&self) -> bool {
        !self.loans.is_empty()
    }

    /// Returns the readers, each with whether the replica waits for it.
    pub(crate) fn readers(&self) -> impl Iterator<Item = (usize, bool)> {
        self.loans.iter().map(|(reader, loan)| (*reader, *loan == Loan::Recalled))
    }

    pub(crate) fn add_reader(&mut self, reader: usize, tree: &Arc<Tree>) {
        self.loans.push((reader, Loan::Returned));
        if matches!(self.state, State::Open { .. } | State::Reopened) {
            self.lend(tree, |loan| loan == Loan::Returned);
        }
    }

    pub(crate) fn remove_reader(&mut self, reader: usize, loan: Arc<Tree>) {
        drop(loan);
        self.slots.slots[reader].is_lent.store(false, Ordering::Relaxed);
        self.loans.retain(|(other, _)| *other != reader);
        if self.loans.is_empty() {
            self.state = State::Open { until: Instant(0) };
        }
    }

    /// Excludes the readers until [`Lender::unlock`], so that [`Arc::get_mut`] succeeds. After false, call it again when
    /// the replica is woken or at [`Lender::retry_at`], or give up with [`Lender::unlock`].
    pub(crate) fn lock(&mut self, tree: &Arc<Tree>, clock: &dyn Clock) -> bool {
        if matches!(self.state, State::Locked { .. }) {
            return true;
        }
        let now = clock.now();
        let is_readers_turn = matches!(self.state, State::Open { until } if now < until);
        if is_readers_turn || matches!(self.state, State::Reopened) && !self.collect_or_request_wake_up() {
            return false;
        }
        if !matches!(self.state, State::Closing { .. }) {
            for (reader, loan) in self.loans.iter_mut().filter(|(_, loan)| *loan == Loan::Lent) {
                self.slots.slots[*reader].is_lent.store(false, Ordering::Relaxed);
                *loan = Loan::Recalled;
            }
            self.state = State::Closing { until: now.plus(self.patience) };
            self.slots.spin(WRITER_SPINS, || collect(&self.slots, &mut self.loans).then_some(()));
        }
        let is_locked = self.collect_or_request_wake_up();
        if is_locked {
            (self.state, self.patience) = (State::Locked { since: now }, PATIENCE);
        } else if self.retry_at().is_some_and(|until| until <= now) {
            (self.state, self.patience) = (State::Reopened, self.patience.saturating_mul(2));
            self.lend(tree, |loan| loan == Loan::Returned);
        }
        is_locked
    }

    /// Lets all readers in.
    pub(crate) fn unlock(&mut self, tree: &Arc<Tree>, clock: &dyn Clock) {
        let locked_since = match self.state {
            State::Open { .. } => return,
            State::Locked { since } => Some(since),
            State::Closing { .. } | State::Reopened => None,
        };
        let turn_end = |since| {
            let now = clock.now();
            now.plus(now.since(since).min(MAX_READERS_TURN))
        };
        let has_woken = self.lend(tree, |_| true);
        self.state = State::Open { until: locked_since.filter(|_| has_woken).map_or(Instant(0), turn_end) };
    }

    /// Returns the time at which a failed [`Lender::lock`] must be repeated even without a wake-up; `None` if it waits
    /// for a reader that seems to have stopped.
    pub(crate) fn retry_at(&self) -> Option<Instant> {
        match self.state {
            State::Open { until } | State::Closing { until } => Some(until),
            State::Reopened | State::Locked { .. } => None,
        }
    }

    /// Returns true if no loan is recalled any more. Otherwise the readers that still have theirs will wake the replica.
    fn collect_or_request_wake_up(&mut self) -> bool {
        let mut awaited = self.loans.iter().filter(|(_, loan)| *loan == Loan::Recalled).peekable();
        if awaited.peek().is_none() {
            return true;
        }
        awaited.for_each(|(reader, _)| self.slots.slots[*reader].writer_waits.store(true, Ordering::Relaxed));
        fence(Ordering::SeqCst);
        collect(&self.slots, &mut self.loans)
    }

    /// Renews the selected loans, and wakes their readers if they wait. Returns true if any did.
    fn lend(&mut self, tree: &Arc<Tree>, is_selected: impl Fn(Loan) -> bool) -> bool {
        for (reader, loan) in self.loans.iter_mut().filter(|(_, loan)| is_selected(*loan)) {
            let slot = &self.slots.slots[*reader];
            if std::mem::replace(loan, Loan::Lent) == Loan::Returned {
                slot.tree.swap(Some(Arc::clone(tree)));
            }
            slot.writer_waits.store(false, Ordering::Relaxed);
            slot.is_lent.store(true, Ordering::Relaxed);
        }
        fence(Ordering::SeqCst);
        let lent = self.loans.iter().filter(|(_, loan)| *loan == Loan::Lent);
        lent.filter(|(reader, _)| self.slots.wake_if(&self.slots.slots[*reader].reader_waits, *reader)).count() > 0
    }
}

/// Takes the recalled loans that are in their slots. Returns true if none is missing.
fn collect(slots: &Slots, loans: &mut [(usize, Loan)]) -> bool {
    for (reader, loan) in loans.iter_mut().filter(|(_, loan)| *loan == Loan::Recalled) {
        if slots.slots[*reader].tree.swap(None).is_some() {
            *loan = Loan::Returned;
        }
    }
    loans.iter().all(|(_, loan)| *loan != Loan::Recalled)
}

#[cfg(test)]
#[cfg(feature = "loom")]
mod loom_tests;
#[cfg(test)]
#[cfg(not(feature = "loom"))]
mod tests;

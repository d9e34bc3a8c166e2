//! Applies large batches to the second copy of the tree on another thread, while the replica prepares the next ones.
//!
//! The replica cannot apply commits until that is done. It treats the thread like a reader that holds the copy.

use super::sync::Mutex;
use super::{Copies, Transactions};
use crate::Halted;
use std::sync::Arc;

#[derive(Default)]
enum State {
    #[default]
    Idle,
    /// The copy with this index lacks these transactions.
    Queued(usize, Transactions),
    Running,
    Failed(Halted),
}

/// The work of the thread. The lock is held only to change the state.
#[derive(Default)]
pub(super) struct Handoff(Mutex<State>);

impl Handoff {
    fn replace(&self, state: State) -> State {
        std::mem::replace(&mut self.0.lock().expect("a panic aborts the server"), state)
    }

    /// Returns true if the last batch is applied.
    ///
    /// # Errors
    /// The copies have diverged.
    pub(super) fn is_done(&self) -> Result<bool, Halted> {
        match &*self.0.lock().expect("a panic aborts the server") {
            State::Failed(Halted(reason)) => Err(Halted(reason.clone())),
            state => Ok(matches!(state, State::Idle)),
        }
    }
}

/// The replica's side.
pub(super) struct Delegate {
    pub(super) min_batch: usize,
    pub(super) wake: Box<dyn Fn() + Send>,
}

impl Delegate {
    pub(super) fn submit(&self, shared: &Copies, index: usize, transactions: Transactions) {
        let before = shared.handoff.replace(State::Queued(index, transactions));
        assert!(matches!(before, State::Idle), "a copy is caught up before it is published");
        (self.wake)();
    }
}

/// The thread's side.
#[derive(Clone)]
pub struct CatchUp(pub(super) Arc<Copies>);

impl CatchUp {
    /// Applies the queued batch, if there is one. It blocks while the copy has readers.
    pub fn run(&self) {
        let shared = &*self.0;
        let mut state = shared.handoff.0.lock().expect("a panic aborts the server");
        let (index, transactions) = match std::mem::replace(&mut *state, State::Running) {
            State::Queued(index, transactions) => (index, transactions),
            other => return *state = other,
        };
        drop(state);
        let mut tree = shared.copies[index].tree.write().expect("a panic aborts the server");
        let result = shared.repeat(&mut tree, transactions);
        drop(tree);
        shared.handoff.replace(result.map_or_else(State::Failed, |()| State::Idle));
        shared.wake_writer(index);
    }
}

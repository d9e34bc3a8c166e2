//! Reads an executor's state from another thread, in slices that fit the budget of an iteration.

use super::{Executors, View};
use ringkeeper_core::frontend::Frontend;
use ringkeeper_core::listing::Slice;
use ringkeeper_core::tree::Tree;
use ringkeeper_core::work::{self, Budget};
use ringkeeper_event_loop::{EventLoop, REPLICA};
use std::sync::mpsc::channel;
use std::time::Duration;

/// Reads the state of executors from a thread that may block. All methods return `None` if a read times out; that read
/// still runs later. The timeout restarts for each read, and the state may change between the slices of a listing.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a> {
    pub(crate) executors: &'a Executors,
    name: &'static str,
    timeout: Duration,
}

fn frontend_and_tree<'a>(view: &'a View<'_>) -> (&'a Frontend, &'a Tree) {
    let EventLoop::Replica(replica, frontend) = &*view.event_loop else {
        unreachable!("the replica's executor reads the tree")
    };
    (frontend, replica.tree())
}

impl<'a> Reader<'a> {
    pub(super) fn new(executors: &'a Executors, name: &'static str, timeout: Duration) -> Reader<'a> {
        Reader { executors, name, timeout }
    }

    /// Runs one read on an executor, which does nothing else meanwhile: it must stay within the budget.
    pub(crate) fn read_at<T: Send + 'static>(
        self,
        executor: usize,
        read: impl FnOnce(&mut View<'_>, &mut Budget) -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, receiver) = channel();
        // The thread may have timed out.
        let read = move |view: &mut View<'_>, budget: &mut Budget| drop(sender.send(read(view, budget)));
        let mailbox = &self.executors.mailboxes[executor];
        mailbox.reads.push((self.name, Box::new(read)));
        mailbox.wake.notify_one();
        receiver.recv_timeout(self.timeout).ok()
    }

    /// Runs one read of the tree, on the replica's executor.
    pub(crate) fn read<T: Send + 'static>(
        self,
        read: impl FnOnce(&Frontend, &Tree, &mut Budget) -> T + Send + 'static,
    ) -> Option<T> {
        self.read_at(REPLICA, move |view, budget| {
            let (frontend, tree) = frontend_and_tree(view);
            read(frontend, tree, budget)
        })
    }

    /// Runs one read on each executor.
    pub(crate) fn read_each<T: Send + 'static>(
        self,
        read: impl FnOnce(&Frontend, &mut Budget) -> T + Clone + Send + 'static,
    ) -> Option<Vec<T>> {
        let read_at = |executor| {
            let read = read.clone();
            self.read_at(executor, move |view, budget| read(view.event_loop.frontend(), budget))
        };
        self.executors.indexes().map(read_at).collect()
    }

    /// Runs a listing on an executor, one slice per read, and passes the entries of each slice to `on_entries`.
    pub(crate) fn list_at<T: Send + 'static, C: Send + 'static>(
        self,
        executor: usize,
        start: C,
        read_slice: impl FnOnce(&mut View<'_>, C, &mut Budget) -> Slice<T, C> + Clone + Send + 'static,
        mut on_entries: impl FnMut(Vec<T>),
    ) -> Option<()> {
        let mut next = Some(start);
        while let Some(cursor) = next {
            let read_slice = read_slice.clone();
            let slice = self.read_at(executor, move |view, budget| read_slice(view, cursor, budget))?;
            on_entries(slice.entries);
            next = slice.next;
        }
        Some(())
    }

    /// Runs a listing of the tree.
    pub(crate) fn list<T: Send + 'static, C: Send + 'static>(
        self,
        start: C,
        read_slice: impl FnOnce(&Frontend, &Tree, C, &mut Budget) -> Slice<T, C> + Clone + Send + 'static,
        on_entries: impl FnMut(Vec<T>),
    ) -> Option<()> {
        let read_slice = move |view: &mut View<'_>, cursor, budget: &mut Budget| {
            let (frontend, tree) = frontend_and_tree(view);
            read_slice(frontend, tree, cursor, budget)
        };
        self.list_at(REPLICA, start, read_slice, on_entries)
    }

    /// Looks up each item in the tree, in slices, and returns the results that are not `None`.
    pub(crate) fn filter_map<I: Send + 'static, T: Send + 'static>(
        self,
        items: Vec<I>,
        look_up: impl Fn(&Frontend, &Tree, I, &mut Budget) -> Option<T> + Clone + Send + 'static,
    ) -> Option<Vec<T>> {
        let read_slice =
            move |frontend: &Frontend, tree: &Tree, mut remaining: std::vec::IntoIter<I>, budget: &mut Budget| {
                let mut entries = Vec::new();
                while !budget.is_exhausted()
                    && let Some(item) = remaining.next()
                {
                    budget.charge(work::REQUEST);
                    entries.extend(look_up(frontend, tree, item, budget));
                }
                Slice { entries, next: (remaining.len() > 0).then_some(remaining) }
            };
        let mut all = Vec::new();
        if !items.is_empty() {
            self.list(items.into_iter(), read_slice, |entries| all.extend(entries))?;
        }
        Some(all)
    }
}

//! The table of all connections to other servers, whether or not they have become links.

use crate::links::close_reason::CloseReason;
use crate::links::identity::Origin;
use crate::links::link::{Link, Stage};
use socket2::Socket;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Instant;

/// Connections by their epoll token. Tokens are never reused, so their order is the order of creation.
#[derive(Default)]
pub(crate) struct Connections {
    by_token: RefCell<BTreeMap<u64, Rc<Link>>>,
    next_token: Cell<u64>,
    /// Closed connections that the task has yet to report and remove.
    closed: RefCell<VecDeque<Rc<Link>>>,
    /// Links that have queued messages since the last flush.
    unflushed: RefCell<Vec<Rc<Link>>>,
}

impl Connections {
    pub(crate) fn insert(&self, socket: Socket, remote: SocketAddr, origin: Origin, deadline: Instant) -> Rc<Link> {
        let token = self.next_token.replace(self.next_token.get() + 1);
        let link = Rc::new(Link::new(token, socket, remote, origin, deadline));
        self.by_token.borrow_mut().insert(token, Rc::clone(&link));
        link
    }

    pub(crate) fn get(&self, token: u64) -> Option<Rc<Link>> {
        self.by_token.borrow().get(&token).cloned()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_token.borrow().is_empty()
    }

    pub(crate) fn any(&self, predicate: impl Fn(&Link) -> bool) -> bool {
        self.by_token.borrow().values().any(|link| predicate(link))
    }

    /// Returns the matching connections, oldest first. The table may change while the caller visits them.
    pub(crate) fn matching(&self, predicate: impl Fn(&Link) -> bool) -> Vec<Rc<Link>> {
        self.by_token.borrow().values().filter(|link| predicate(link)).cloned().collect()
    }

    pub(crate) fn all(&self) -> Vec<Rc<Link>> {
        self.by_token.borrow().values().cloned().collect()
    }

    /// Returns the earliest deadline of a handshake.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.by_token.borrow().values().filter(|link| link.stage() < Stage::Up).map(|link| link.deadline.get()).min()
    }

    pub(crate) fn mark_closed(&self, link: &Rc<Link>, reason: CloseReason) {
        link.advance(Stage::Closed);
        link.close_reason.replace(Some(reason));
        self.closed.borrow_mut().push_back(Rc::clone(link));
    }

    /// Removes the connection that was closed first.
    pub(crate) fn pop_closed(&self) -> Option<Rc<Link>> {
        let link = self.closed.borrow_mut().pop_front()?;
        self.by_token.borrow_mut().remove(&link.token);
        Some(link)
    }

    pub(crate) fn mark_unflushed(&self, link: &Rc<Link>) {
        if !link.unflushed.replace(true) {
            self.unflushed.borrow_mut().push(Rc::clone(link));
        }
    }

    /// Calls `flush`, which must not queue messages, for each link that was marked since the last call.
    pub(crate) fn drain_unflushed(&self, flush: impl Fn(&Rc<Link>)) {
        let mut unflushed = self.unflushed.take();
        for link in unflushed.drain(..) {
            link.unflushed.set(false);
            flush(&link);
        }
        // The empty vector is put back to reuse its capacity.
        self.unflushed.replace(unflushed);
    }

    pub(crate) fn assert_invariants(&self) {
        for link in self.by_token.borrow().values() {
            let is_same = |other: &Rc<Link>| Rc::ptr_eq(link, other);
            let awaits_removal = self.closed.borrow().iter().any(is_same);
            assert_eq!(link.stage() == Stage::Closed, awaits_removal, "exactly the closed connections await removal");
            let awaits_flush = self.unflushed.borrow().iter().any(is_same);
            assert_eq!(link.unflushed.get(), awaits_flush, "exactly the marked links await a flush");
        }
    }
}

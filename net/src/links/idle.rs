//! Finds links that have had no input for too long.
//!
//! It counts checks instead of measuring time, so that a pause of this process does not make all links look idle.

use crate::links::connections::Connections;
use crate::links::link::{Link, Stage};
use ringkeeper_protocol::voters::ServerSet;
use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// A timeout is detected at most one interval between checks late.
const CHECKS_PER_TIMEOUT: u8 = 6;

pub(crate) struct IdleCheck {
    /// Zero disables the check.
    timeout: Duration,
    next_check_at: Cell<Instant>,
    /// Peers whose links never time out.
    exempt: Cell<ServerSet>,
}

impl IdleCheck {
    pub(crate) fn new(timeout: Duration, now: Instant) -> IdleCheck {
        IdleCheck { timeout, next_check_at: Cell::new(now), exempt: Cell::default() }
    }

    pub(crate) fn set_exempt(&self, peers: ServerSet) {
        self.exempt.set(peers);
    }

    pub(crate) fn due(&self) -> Option<Instant> {
        (!self.timeout.is_zero()).then(|| self.next_check_at.get())
    }

    /// Runs a check if one is due. Returns the links that have timed out.
    pub(crate) fn run(&self, connections: &Connections, now: Instant) -> Vec<Rc<Link>> {
        let mut timed_out = Vec::new();
        if self.due().is_none_or(|due| due > now) {
            return timed_out;
        }
        self.next_check_at.set(now + self.timeout / u32::from(CHECKS_PER_TIMEOUT));
        for link in connections.matching(|link| link.stage() == Stage::Up) {
            let checks = link.count_idle_check();
            let is_exempt = link.peer.get().is_some_and(|peer| self.exempt.get().contains(peer));
            if checks >= CHECKS_PER_TIMEOUT && !is_exempt {
                timed_out.push(link);
            }
        }
        timed_out
    }
}

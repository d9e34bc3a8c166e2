//! Decides between two processes that claim one server ID: a restarted server and its predecessor, or a server and its
//! copy.
//!
//! Each other server has at most one link for that ID, and decides by itself. The first rule that applies counts:
//!
//! 1. A process whose disk is superseded is rejected, unless it is at the address in the member list.
//! 2. A process is accepted if no other process holds the link.
//! 3. The process at the listed address takes the link from one that is elsewhere.
//! 4. A link that works stays with its holder.
//! 5. An idle link is replaced, but not by a process that has lost it to another one before. Two running processes
//!    would otherwise take it from each other for ever.
//!
//! `net/src/links/steps/duplicate_ids.rs` supplies the facts, and acts on the decision. The simulator can break rule 3
//! or 4 with a [`ClaimDefect`].

use core::time::Duration;

/// Time without input after which a link no longer counts as working, unless half the idle timeout is shorter. A
/// machine that crashes does not close its links.
const MAX_IDLE: Duration = Duration::from_millis(1500);
/// Number of displaced processes that are remembered.
const MAX_DISPLACED: usize = 4;

/// What a server remembers of the processes that have claimed one server ID, by their incarnations.
#[derive(Debug, Default)]
pub struct ClaimHistory {
    /// The process whose disk has been replaced by a newer one with the same server ID.
    superseded: Option<u64>,
    /// Processes that have lost the link to another one, newest first.
    displaced: Vec<u64>,
    /// Set only by the simulator.
    defect: Option<ClaimDefect>,
}

/// A process that claims a server ID.
#[derive(Clone, Copy, Debug)]
pub struct Claim {
    pub incarnation: u64,
    pub is_at_listed_address: bool,
}

/// The process that has the link now.
#[derive(Clone, Copy, Debug)]
pub struct Holder {
    pub claim: Claim,
    /// The holder has opened the connection.
    pub is_inbound: bool,
    /// Time since the link's last input.
    pub idle_for: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClaimDecision {
    /// The new connection becomes the link, and replaces any older one.
    Accept,
    /// As `Accept`, but only because the holder seems to be dead.
    ReplaceIdle,
    RejectInUse,
    RejectSuperseded,
}

/// A bug that the simulator injects, to verify that its checks detect it. It has no effect without debug assertions.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClaimDefect {
    ListedAddressIgnored,
    WorkingLinkReplaced,
}

impl ClaimHistory {
    #[doc(hidden)]
    pub fn with_defect(defect: Option<ClaimDefect>) -> ClaimHistory {
        ClaimHistory { defect, ..ClaimHistory::default() }
    }

    /// Decides on a new connection. `idle_timeout` is the time after which this server closes a link without input, or
    /// zero if links carry no heartbeats.
    pub fn decide(&self, claim: Claim, holder: Option<Holder>, idle_timeout: Duration) -> ClaimDecision {
        if !claim.is_at_listed_address && self.is_superseded(claim.incarnation) {
            return ClaimDecision::RejectSuperseded;
        }
        let Some(holder) = holder.filter(|holder| holder.claim.incarnation != claim.incarnation) else {
            return ClaimDecision::Accept;
        };
        if claim.is_at_listed_address && !holder.claim.is_at_listed_address {
            if self.is_injected(ClaimDefect::ListedAddressIgnored) {
                return ClaimDecision::RejectInUse;
            }
            return ClaimDecision::Accept;
        }
        if self.is_injected(ClaimDefect::WorkingLinkReplaced) {
            return ClaimDecision::ReplaceIdle;
        }
        if holder.is_working(idle_timeout) || self.displaced.contains(&claim.incarnation) {
            return ClaimDecision::RejectInUse;
        }
        ClaimDecision::ReplaceIdle
    }

    /// Sets the process whose disk has been replaced by a newer one. Only the last one is remembered.
    pub fn set_superseded(&mut self, incarnation: Option<u64>) {
        self.superseded = incarnation;
    }

    pub fn is_superseded(&self, incarnation: u64) -> bool {
        self.superseded == Some(incarnation)
    }

    /// Records that another process has taken the link from this one.
    pub fn record_displaced(&mut self, incarnation: u64) {
        if !self.displaced.contains(&incarnation) {
            self.displaced.insert(0, incarnation);
            self.displaced.truncate(MAX_DISPLACED);
        }
    }

    fn is_injected(&self, defect: ClaimDefect) -> bool {
        cfg!(debug_assertions) && self.defect == Some(defect)
    }
}

impl Holder {
    fn is_working(&self, idle_timeout: Duration) -> bool {
        if idle_timeout.is_zero() {
            // Without heartbeats a healthy link may be idle, so trust only a connection that this server has dialled.
            return !self.is_inbound;
        }
        self.idle_for < MAX_IDLE.min(idle_timeout / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::ClaimDecision::{Accept, RejectInUse, RejectSuperseded, ReplaceIdle};
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    fn listed(incarnation: u64) -> Claim {
        Claim { incarnation, is_at_listed_address: true }
    }

    fn elsewhere(incarnation: u64) -> Claim {
        Claim { incarnation, is_at_listed_address: false }
    }

    fn held_by(claim: Claim, idle_ms: u64) -> Option<Holder> {
        Some(Holder { claim, is_inbound: true, idle_for: Duration::from_millis(idle_ms) })
    }

    #[test]
    fn working_link_moves_only_from_elsewhere_to_the_listed_address() {
        let decide = |claim, holder| ClaimHistory::default().decide(claim, held_by(holder, 0), TIMEOUT);
        assert_eq!(decide(listed(2), elsewhere(1)), Accept);
        assert_eq!(decide(listed(2), listed(1)), RejectInUse);
        assert_eq!(decide(elsewhere(2), listed(1)), RejectInUse);
        assert_eq!(decide(elsewhere(2), elsewhere(1)), RejectInUse);
        assert_eq!(decide(elsewhere(1), listed(1)), Accept, "the holder itself reconnects");
    }

    #[test]
    fn idle_link_is_replaced_after_half_the_timeout_at_most() {
        for (timeout, limit_ms) in [(TIMEOUT, 1500), (Duration::from_secs(1), 500)] {
            let decide = |idle_ms| ClaimHistory::default().decide(elsewhere(2), held_by(listed(1), idle_ms), timeout);
            assert_eq!([limit_ms - 1, limit_ms].map(decide), [RejectInUse, ReplaceIdle]);
        }
    }

    #[test]
    fn without_heartbeats_only_a_dialled_link_is_kept() {
        for (is_inbound, expected) in [(true, ReplaceIdle), (false, RejectInUse)] {
            let holder = Holder { claim: listed(1), is_inbound, idle_for: TIMEOUT };
            assert_eq!(ClaimHistory::default().decide(listed(2), Some(holder), Duration::ZERO), expected);
        }
    }

    #[test]
    fn recently_displaced_process_does_not_take_an_idle_link_back() {
        let mut history = ClaimHistory::default();
        for incarnation in [1, 2, 3, 4, 5, 5] {
            history.record_displaced(incarnation);
        }
        let decide = |claim| history.decide(claim, held_by(elsewhere(9), 2000), TIMEOUT);
        assert_eq!([elsewhere(1), elsewhere(2), listed(2)].map(decide), [ReplaceIdle, RejectInUse, Accept]);
    }

    #[test]
    fn superseded_process_is_accepted_only_at_the_listed_address() {
        let mut history = ClaimHistory::default();
        history.set_superseded(Some(1));
        let decide = |claim| history.decide(claim, None, TIMEOUT);
        assert_eq!([elsewhere(1), listed(1), elsewhere(2)].map(decide), [RejectSuperseded, Accept, Accept]);
    }
}

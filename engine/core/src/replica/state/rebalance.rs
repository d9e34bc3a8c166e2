//! Sends clients to other servers when an operator spreads them: a few at a time, and each at most once. A client that
//! comes back may know no other server.

use crate::ids::SessionId;
use std::collections::BTreeSet;

/// Sessions whose clients were asked to go to another server.
#[derive(Debug, Default)]
pub(super) struct Rebalance {
    /// Asked, and still connected when last heard of: there was a request in flight.
    asked: BTreeSet<SessionId>,
    /// Their connections were closed for this.
    gone: BTreeSet<SessionId>,
}

impl Rebalance {
    /// Notes that the connection of a session is gone.
    pub(super) fn disconnected(&mut self, session: SessionId) {
        if self.asked.remove(&session) {
            self.gone.insert(session);
        }
    }

    pub(super) fn ended(&mut self, session: SessionId) {
        self.asked.remove(&session);
        self.gone.remove(&session);
    }

    /// Chooses up to `count` of these sessions. Those that were asked before come last.
    pub(super) fn choose(&mut self, count: usize, sessions: impl Iterator<Item = SessionId> + Clone) -> Vec<SessionId> {
        let may_go = sessions.filter(|session| !self.gone.contains(session));
        let (new, asked): (Vec<SessionId>, Vec<SessionId>) = may_go.partition(|session| !self.asked.contains(session));
        if new.len() < count {
            self.asked.clear();
        }
        let chosen: Vec<SessionId> = new.into_iter().chain(asked).take(count).collect();
        self.asked.extend(&chosen);
        chosen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_client_is_disconnected_once_and_busy_ones_are_retried() {
        let mut rebalance = Rebalance::default();
        let all = || (1..=5).map(SessionId);
        assert_eq!(rebalance.choose(2, all()), [1, 2].map(SessionId));
        rebalance.disconnected(SessionId(1));
        rebalance.disconnected(SessionId(3));
        assert_eq!(rebalance.choose(2, all()), [3, 4].map(SessionId), "the second was busy, the third left by itself");
        assert_eq!(rebalance.choose(3, all()), [5, 2, 3].map(SessionId));
        all().for_each(|session| rebalance.disconnected(session));
        assert_eq!(rebalance.choose(3, all()), [SessionId(4)], "the others have left for this");
        rebalance.ended(SessionId(5));
        assert_eq!(rebalance.choose(3, all()), [5, 4].map(SessionId));
    }
}

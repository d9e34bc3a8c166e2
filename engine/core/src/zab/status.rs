//! The status that this server tells its peers: they elect a leader by it, and notice when one leads no more.

use super::{
    Defect, Effect, Message, Output, Role, RoleStatus, Shared, Status, Voters, Zab, failure_detection, transfer,
};
use crate::ids::{ServerId, Zxid};
use crate::voters::ServerSet;

/// Everything of this server that decides which status each peer gets.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct LastSentStatus {
    status: Status,
    /// Successor that is told that this server leads no more.
    successor: Option<ServerId>,
}

impl Zab {
    pub(super) fn status(&self) -> Status {
        let busy = self.leaving
            || self.copying.is_some()
            || self.shared.installing.is_some()
            || self.shared.lists_to_lead().is_none();
        let hangs = self.hung_at.is_some() && self.hung_at == self.shared.awaited_disk();
        let fit = !busy && !hangs && self.shared.now >= self.unfit_until && !self.defers_to_successor();
        let mut status = Status {
            role: match &self.role {
                Role::Looking(looking) => RoleStatus::Looking { vote: looking.vote },
                Role::Following(following) => RoleStatus::Following { leader: following.leader },
                Role::Leading(_) => RoleStatus::Leading,
            },
            takes_local_sessions: matches!(self.role, Role::Leading(_)),
            knows_keeper: matches!(self.role, Role::Leading(_)),
            current: self.shared.epochs.current,
            // The others would be told of each transaction of a copy, and need none.
            last: if self.copying.is_some() { Zxid::ZERO } else { self.shared.history.last() },
            rights: self.shared.rights(),
            reaches: if fit { self.shared.reaches() } else { ServerSet::default() },
            full: self.shared.full_since.is_some(),
            applies_membership: true,
            counts_groups: true,
            voters: self.shared.voters(),
        };
        if status.full
            && failure_detection::is_spared(
                &self.shared.quorum,
                self.shared.id,
                &status,
                &self.shared.reachable_peers(),
            )
        {
            status.reaches = ServerSet::default();
        }
        status
    }

    /// Sends the status to every peer that has an older one. The end of the history matters only while this server looks for a
    /// leader.
    pub(super) fn tell_status(&mut self) {
        let own = self.status();
        let looking = matches!(self.role, Role::Looking(_));
        let successor = if let Role::Leading(leading) = &self.role { leading.told_successor() } else { None };
        // Most turns have no news: their cost does not grow with the number of observers.
        let told =
            LastSentStatus { status: Status { last: if looking { own.last } else { Zxid::ZERO }, ..own }, successor };
        if self.shared.told.as_ref() == Some(&told) {
            return;
        }
        self.shared.told = Some(told);
        let told_once = self.shared.has(Defect::ToldOnce);
        let Shared { peers, out, now, .. } = &mut self.shared;
        for (&to, peer) in peers {
            let reads_voters = peer.status.is_some_and(|status| status.voters != Voters::Unsupported);
            let status = Status {
                last: peer.told.filter(|_| !looking).map_or(own.last, |told| told.last),
                voters: if reads_voters { own.voters } else { Voters::Pending },
                ..if successor == Some(to) { transfer::leave(own) } else { own }
            };
            if peer.told != Some(status) && !(told_once && peer.told.is_some()) {
                (peer.told, peer.sent) = (Some(status), *now);
                out.push(Output::Effect(Effect::Send(to, Message::Status(status.into()))));
            }
        }
    }
}

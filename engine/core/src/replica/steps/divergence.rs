//! Compares this server's tree with the others', and acts on a difference. Their histories are equal at this point, so
//! one of the trees is wrong, and a quorum can say which.
//!
//! | Digests | What this server does |
//! |---|---|
//! | A quorum has another one, and this tree has matched before. | It exits: a start rebuilds the tree from the files. |
//! | A quorum has another one, and this tree has never matched. | The files are wrong, so it is quarantined. |
//! | They differ, and no quorum agrees: a *dispute*. | It stops serving, and soon exits if its tree has matched before. |

use super::Replica;
use crate::defect::inject_bug;
use crate::frame::Fingerprint;
use crate::ids::{Instant, ServerId, Zxid};
use crate::replica::iteration::Iteration;
use crate::replica::state::{DigestMessage, Round};
use crate::text::DIVERGENCE_ADVICE;
use crate::tree::ApplyError;
use crate::zab::{Defects, Effect, Fingerprints, Notice, Quorum, RoleChange};
use core::time::Duration;

/// Time for which clients stay during a dispute. If the leader is wrong, its followers need not lose theirs.
const DISPUTE_GRACE: Duration = Duration::from_millis(500);
/// Time after which a learner in a dispute exits. The leader waits twice as long, since that may settle it.
const DISPUTE_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which an outvoted leader stays, without proposing, so that its followers get its digest and count the mismatch.
/// Its own count ends with its process.
const REPORT_TIME: Duration = Duration::from_millis(100);

impl Replica {
    /// Takes the fingerprints that the start has found in the log.
    pub fn set_fingerprints(&mut self, fingerprints: &Fingerprints) {
        self.zab.set_fingerprints(fingerprints);
    }

    /// See [`Zab::epoch_starts`](crate::zab::Zab::epoch_starts).
    pub fn epoch_starts(&self, through: Zxid) -> &[Fingerprint] {
        self.zab.epoch_starts(through)
    }

    /// Continues the quarantine of an earlier process. Returns false if the operator has ended it, by removing the data
    /// or by choosing it for a new ensemble.
    pub fn resume_quarantine(&mut self, reason: String) -> bool {
        inject_bug!(self.config.defects, QuarantineForgotten => return false);
        let applies = self.ensemble_id() != 0 && self.config.leave != Some(self.ensemble_id());
        // A standalone server differs from no other.
        if applies && self.config.reconfig.is_some() {
            self.zab.quarantine(reason);
        }
        applies
    }

    #[doc(hidden)]
    pub fn defects(&self) -> Defects {
        self.config.defects
    }

    pub fn is_quarantined(&self) -> bool {
        self.zab.quarantine_reason().is_some()
    }

    /// Returns true if the tree may be wrong, so that no snapshot may be taken or sent.
    pub fn is_suspect(&self) -> bool {
        self.is_quarantined() || self.digests.disputed_since.is_some()
    }

    /// Returns true if a difference between the servers' data is why this one does not serve.
    pub fn is_stopped_by_divergence(&self) -> bool {
        self.is_suspect() || self.zab.has_history_conflict()
    }

    /// Returns true if no client may read the tree.
    pub(super) fn has_diverged(&self) -> bool {
        self.is_quarantined() || self.is_disputed_for(DISPUTE_GRACE)
    }

    fn is_disputed_for(&self, time: Duration) -> bool {
        self.digests.disputed_since.is_some_and(|since| self.last_iteration_at.since(since) >= time)
    }

    /// Explains to operators how this server's data differs from another's, if it does.
    pub fn explain_divergence(&self) -> Option<String> {
        let how = if let Some(reason) = self.zab.quarantine_reason() {
            format!("{reason}. This server neither serves nor votes")
        } else if let Some((peer, zxid)) = self.digests.mismatch() {
            format!(
                "at zxid {zxid}, the tree of server {} differs from this server's. Either may be wrong, until a quorum \
                 agrees on one: start the missing voters",
                peer.0
            )
        } else {
            format!("server {} has different data than this server", self.zab.differing_peers().iter().next()?.0)
        };
        Some(format!("{how} (ensemble ID {:016x}); {DIVERGENCE_ADVICE}", self.ensemble_id()))
    }

    /// Returns true if a role may begin: a learner first compares its tree with the leader's.
    pub(super) fn is_verified_for(&self, role: RoleChange) -> bool {
        inject_bug!(self.config.defects, ServesBeforeComparison => return true);
        // The comparison is at the leader's last proposal, so waiting for it would hide this bug.
        inject_bug!(self.config.defects, ResubmittedTooEarly => return true);
        let RoleChange::Following { leader, .. } = role else { return true };
        self.digests.equals(leader) == Some(true)
    }

    pub(super) fn receive_digest(
        &mut self,
        iteration: &Iteration<'_>,
        from: ServerId,
        message: DigestMessage,
    ) -> Result<(), String> {
        match message {
            DigestMessage::Report(zxid, digest) => self.digests.note_report(from, zxid, digest),
            _ if self.role.leads_now_or_next() || self.is_quarantined() => {}
            DigestMessage::Request(zxid) => self.digests.begin_round(iteration.now, zxid, &iteration.tree),
            DigestMessage::Outvoted(zxid) => return self.outvoted(zxid),
        }
        Ok(())
    }

    pub(super) fn has_digests_to_compare(&self) -> bool {
        self.digests.has_work() && self.zab.role() != RoleChange::Looking
    }

    /// Requests, reports and compares digests. An error is the reason to exit.
    pub(super) fn compare_digests(&mut self, iteration: &mut Iteration<'_>) -> Result<(), String> {
        let role = self.zab.role();
        if role == RoleChange::Looking {
            return Ok(());
        }
        let leads = matches!(role, RoleChange::Leading { .. });
        let mut is_due = self.digests.is_round_due(iteration.now);
        inject_bug!(self.config.defects, DigestsComparedOnce => is_due = self.digests.has_new_learner());
        if leads && is_due {
            self.digests.begin_round(iteration.now, self.zab.last(), &iteration.tree);
            self.send_digest_message(DigestMessage::Request(self.zab.last()));
        }
        while self.has_digests_to_compare()
            && let Some((round, own)) = self.digests.next_changed()
        {
            if !round.is_reported {
                self.send_digest_message(DigestMessage::Report(round.zxid, own));
            }
            for (&peer, &theirs) in &round.peers {
                self.has_matched |= !leads && theirs == own;
                if self.digests.record(peer, round.zxid, theirs == own) {
                    self.measures.digest_mismatches += 1;
                    iteration.effects.push(Effect::Notice(Notice::DigestMismatch { peer, zxid: round.zxid }));
                }
            }
            if leads {
                self.count_digests(iteration.now, &round, own);
            }
        }
        match self.digests.outvoted {
            Some((zxid, since)) if iteration.now.since(since) >= REPORT_TIME => self.outvoted(zxid),
            _ => self.watch_dispute(iteration.now, leads),
        }
    }

    /// Sends a message to the leader, or to all learners.
    fn send_digest_message(&mut self, message: DigestMessage) {
        let leader = if let RoleChange::Following { leader, .. } = self.zab.role() { Some(leader) } else { None };
        for to in self.zab.learners().into_iter().map(|learner| learner.id).chain(leader) {
            self.zab.send_parts(to, message.encode());
        }
    }

    /// Stops the servers whose digest differs from a quorum's, even if that is this leader.
    fn count_digests(&mut self, now: Instant, round: &Round, own: u64) {
        let quorum = Quorum::of(self.zab.voters());
        let digest_of = |id| if id == self.config.id { Some(own) } else { round.peers.get(&id).copied() };
        let mut agreed =
            quorum.voters().filter_map(digest_of).find(|one| quorum.is_reached_by(|id| digest_of(id) == Some(*one)));
        inject_bug!(self.config.defects, LeaderIsAlwaysRight => agreed = Some(own));
        let Some(agreed) = agreed else { return };
        if agreed != own {
            self.digests.outvoted.get_or_insert((round.zxid, now));
            return;
        }
        self.has_matched = true;
        for (learner, _) in round.peers.iter().filter(|(_, digest)| **digest != own) {
            self.zab.send_parts(*learner, DigestMessage::Outvoted(round.zxid).encode());
        }
    }

    fn outvoted(&mut self, zxid: Zxid) -> Result<(), String> {
        let how = format!("at zxid {zxid}, this server's tree differs from that of a quorum");
        if self.has_matched {
            return Err(restart_advice(&how));
        }
        self.zab.quarantine(how);
        Ok(())
    }

    /// A learner is in a dispute while it differs from its leader, and a leader while it needs such a learner for its quorum.
    fn watch_dispute(&mut self, now: Instant, leads: bool) -> Result<(), String> {
        inject_bug!(self.config.defects, ServesWhileDisputed => return Ok(()));
        let supports = |id| id == self.config.id || self.zab.has_learner(id) && self.digests.equals(id) != Some(false);
        let has_quorum = || leads && Quorum::of(self.zab.voters()).is_reached_by(supports);
        let Some((peer, zxid)) = self.digests.mismatch().filter(|_| !has_quorum()) else {
            if let (Some(since), Some(leader)) = (self.digests.disputed_since.take(), self.role.leader_mut()) {
                // Their clients had no server.
                leader.excuse(since, now);
            }
            return Ok(());
        };
        self.digests.disputed_since.get_or_insert(now);
        if self.has_matched && self.is_disputed_for(DISPUTE_TIMEOUT * (1 + u32::from(leads))) {
            return Err(restart_advice(&format!(
                "at zxid {zxid}, this server's tree differs from that of server {}",
                peer.0
            )));
        }
        Ok(())
    }

    /// Returns the reason to exit for a transaction that cannot be applied. If it contradicts the tree of a learner that
    /// catches up, every start would end here again, so the next one is quarantined.
    pub(super) fn cannot_apply(&self, iteration: &mut Iteration<'_>, zxid: Zxid, error: &ApplyError) -> String {
        let reason = format!("transaction {zxid} cannot be applied: {error}");
        let is_catching_up = !self.role.has_leader() && !self.role.leads_now_or_next() && !self.zab.is_looking();
        let is_unreadable = matches!(error, ApplyError::UnknownType(_) | ApplyError::Body(_));
        if is_catching_up && !self.has_matched && !is_unreadable && self.zab.broadcast().is_none() {
            // The reason is public, and the error names a path.
            iteration
                .effects
                .push(Effect::Quarantine(format!("the leader's transaction {zxid} contradicts this server's tree")));
        }
        reason
    }
}

fn restart_advice(how: &str) -> String {
    format!("digest mismatch: {how}: restart this server, which rebuilds the tree from its files, and test its memory")
}

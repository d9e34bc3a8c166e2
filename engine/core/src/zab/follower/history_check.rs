//! A learner's check that it shares its leader's history, before it changes or acknowledges anything.
//!
//! Equal zxids do not show that: servers that were cloned or reverted use zxids again. If every join is checked, though,
//! one equal transaction implies that all earlier ones are equal.

use super::Following;
use super::phase::Leadership;
use crate::defect::inject_bug;
use crate::frame::Fingerprint;
use crate::ids::Zxid;
use crate::zab::{Effect, LeaveLeader, LossOutcome, LostWrites, Message, Position, Shared, SyncStart};

/// How this server's history differs from a prefix of the leader's, apart from an uncommitted end.
#[derive(Clone, Copy)]
enum Difference {
    /// They differ at this zxid, if not earlier.
    Conflict(Zxid),
    Lost(LostWrites),
}

impl Following {
    /// Rejects a synchronisation that would mix two histories, or discard committed transactions.
    pub(super) fn check_history(
        &self,
        shared: &mut Shared,
        leadership: Leadership,
        start: SyncStart,
    ) -> Result<(), LeaveLeader> {
        let Some(difference) = self.difference(shared, start) else { return Ok(()) };
        // A server that has never joined this ensemble has at most a part of another server's data.
        let is_replaceable = shared.storage.epochs().ensemble != leadership.ensemble;
        match difference {
            _ if is_replaceable => replace_by_snapshot(shared, start),
            Difference::Lost(lost) if may_be_a_power_failure(shared, leadership, lost) => {
                match shared.divergence.loss {
                    Some((known, Some(LossOutcome::Saved))) if is_within(lost, known) => {
                        replace_by_snapshot(shared, start)
                    }
                    Some((known, Some(LossOutcome::Unexplained))) if is_within(known, lost) => {
                        self.reject(shared, difference)
                    }
                    _ => save(shared, lost),
                }
            }
            _ => self.reject(shared, difference),
        }
    }

    fn difference(&self, shared: &Shared, start: SyncStart) -> Option<Difference> {
        let (history, last) = (shared.storage.history(), shared.storage.last());
        let mut conflict = history.conflict_with(self.leaders_fingerprints());
        inject_bug!(shared.defects(), FingerprintsNotCompared => conflict = None);
        if let Some(at) = conflict {
            return Some(Difference::Conflict(at));
        }
        let common = match start {
            SyncStart::Diff => last,
            SyncStart::Trunc(to) => to,
            SyncStart::Snap(_) => {
                inject_bug!(shared.defects(), SnapshotReplacesCommits => return None);
                self.proof.as_ref()?.common?
            }
        };
        if common < shared.storage.committed() {
            let fingerprint = self.leaders_fingerprints().find(|theirs| theirs.zxid == common);
            return Some(Difference::Lost(LostWrites { after: common, fingerprint, through: last }));
        }
        (common < last && history.position(common) != Position::Ours).then_some(Difference::Conflict(common))
    }

    pub(super) fn leaders_fingerprints(&self) -> impl Iterator<Item = Fingerprint> {
        self.proof.iter().flat_map(|proof| proof.fingerprints.iter().copied())
    }

    /// Only a quorum quarantines this server. Otherwise one candidate with another history could stop all the others.
    fn reject(&self, shared: &mut Shared, difference: Difference) -> Result<(), LeaveLeader> {
        if self.proof.as_ref().is_some_and(|proof| !proof.is_established) {
            shared.note_conflict(self.leader);
            shared.send(self.leader, Message::HistoryConflict);
            return Err(LeaveLeader::DataDiffers);
        }
        let (leader, committed) = (self.leader.0, shared.storage.committed());
        let how = match difference {
            Difference::Conflict(at) => {
                format!("this server and its leader, server {leader}, have different transactions at zxid {at}")
            }
            Difference::Lost(LostWrites { after, .. }) => format!(
                "the leader, server {leader}, lacks this server's committed transactions after zxid {after} through {committed}"
            ),
        };
        shared.quarantine(format!("{how}, as when disks or virtual machines were cloned or reverted"));
        Err(LeaveLeader::DataDiffers)
    }
}

/// Returns false if the leader has never had these writes, or has forgotten an epoch: epochs are always fsynced.
fn may_be_a_power_failure(shared: &Shared, leadership: Leadership, lost: LostWrites) -> bool {
    !shared.was_standalone() && lost.through.epoch() < leadership.epoch
}

fn is_within(part: LostWrites, whole: LostWrites) -> bool {
    whole.after <= part.after && part.through <= whole.through
}

/// Leaves the leader until the driver has checked and saved the transactions.
fn save(shared: &mut Shared, lost: LostWrites) -> Result<(), LeaveLeader> {
    if shared.storage.has_durable(lost.through) {
        shared.divergence.loss = Some((lost, None));
        shared.emit(Effect::SaveLostWrites(lost));
    }
    Err(LeaveLeader::DataDiffers)
}

/// Accepts a snapshot, or asks for one at the next attempt: applied transactions cannot be undone.
fn replace_by_snapshot(shared: &mut Shared, start: SyncStart) -> Result<(), LeaveLeader> {
    shared.divergence.wants_snapshot = !matches!(start, SyncStart::Snap(_));
    if shared.divergence.wants_snapshot { Err(LeaveLeader::DataDiffers) } else { Ok(()) }
}

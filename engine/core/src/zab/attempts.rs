//! What a server remembers of its earlier attempts to lead or to follow, and the timeouts that follow from it.

use super::Shared;
use crate::defect::inject_bug;
use crate::ids::Epoch;
use core::time::Duration;

const MAX_JOIN_DOUBLINGS: u32 = 3;

#[derive(Clone, Hash, Debug, Default)]
pub(super) struct Attempts {
    /// Number of attempts that have timed out since this server last had a leader.
    timed_out: u32,
    /// Highest accepted epoch of a learner that was above this server's own epoch when it led. That learner may be so
    /// far away that it joins the next attempt only after the choice of an epoch.
    highest_accepted: Epoch,
    /// Number of attempts to follow through an observer master.
    through_master: u64,
}

impl Attempts {
    pub(super) fn note_timeout(&mut self) {
        self.timed_out += 1;
    }

    pub(super) fn note_success(&mut self) {
        self.timed_out = 0;
    }

    pub(super) fn note_accepted_epoch(&mut self, accepted: Epoch) {
        self.highest_accepted = self.highest_accepted.max(accepted);
    }

    pub(super) fn highest_accepted(&self) -> Epoch {
        self.highest_accepted
    }
}

impl Shared {
    /// Returns a number that no other attempt to follow has, not even one of a former process of this server.
    pub(super) fn next_attempt(&mut self) -> u64 {
        self.attempts.through_master += 1;
        self.settings().new_ensemble_id.wrapping_add(self.attempts.through_master)
    }

    /// Time that this server waits for others to join it, or for a leader's response. It doubles with each attempt that
    /// times out: the others may be so far away that two round trips take longer.
    pub(super) fn join_timeout(&self) -> Duration {
        inject_bug!(self.defects(), FixedJoinTimeout => return self.timing.join);
        self.timing.join * (1 << self.attempts.timed_out.min(MAX_JOIN_DOUBLINGS))
    }

    /// Time that this server, once elected, waits for a disk. That disk may be hung, and another candidate may not need
    /// it: only after several timeouts does it seem that all disks are slow.
    pub(super) fn disk_timeout(&self) -> Duration {
        (self.timing.disk_stall * (1 << self.attempts.timed_out.min(16))).min(self.timing.sync)
    }

    /// Time that this server waits for more votes once a quorum has elected it. After a timeout it is longer: a distant
    /// server may have the longest history, and learn late that it could lead.
    pub(super) fn vote_timeout(&self) -> Duration {
        match self.attempts.timed_out {
            0 => self.timing.finalize,
            _ => self.timing.finalize.max(self.timing.join / 2),
        }
    }
}

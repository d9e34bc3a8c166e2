//! Raises the failure-detection timeout while elections repeat that a longer one would have avoided.
//!
//! The timeout of a single peer adapts to its gaps (`failure_detection.rs`), but each new leader is another peer. So a
//! server counts
//! *false alarms*: it has lost its role by a timeout, and either the silence ended within half of `silence_max`, or it began
//! within a second of the previous such timeout. From the second false alarm on, each doubles `silence_min`. Crashes
//! and long pauses that are seconds apart do not count, so their failover stays fast.

use super::{Effect, LeaveLeader, Notice, RoleEnded, StepDown, Zab};
use crate::ids::{Instant, ServerId};
use crate::voters::ServerSet;
use core::time::Duration;

/// Time without a false alarm after which one is forgotten.
const RECOVERY: Duration = Duration::from_secs(30);
const MAX_FALSE_ALARMS: u32 = 4;

#[derive(Clone, Hash, Debug)]
pub(super) struct Backoff {
    /// `silence_min` as it is configured.
    configured: Duration,
    false_alarms: u32,
    /// Time at which `false_alarms` last changed.
    changed: Instant,
    /// Time at which this server last lost its role by a timeout.
    timed_out: Option<Instant>,
    /// Servers whose silence caused that, until it is known whether the alarm was false.
    suspects: ServerSet,
}

impl Backoff {
    pub(super) fn new(configured: Duration) -> Backoff {
        Backoff {
            configured,
            false_alarms: 0,
            changed: Instant::default(),
            timed_out: None,
            suspects: ServerSet::default(),
        }
    }

    pub(super) fn suspects(&self, peer: ServerId) -> bool {
        self.suspects.contains(peer)
    }

    /// A new link says nothing about the silence on the old one: the peer may have restarted.
    pub(super) fn link_down(&mut self, peer: ServerId) {
        self.suspects = self.suspects.without(peer);
    }
}

impl Zab {
    /// Notes the end of a role, which counts if a timeout caused it.
    pub(super) fn note_timeout(&mut self, ended: RoleEnded) {
        let (now, timing) = (self.shared.now, self.shared.timing);
        if self.backoff.configured >= timing.silence_max {
            return;
        }
        let suspects: ServerSet = match ended {
            RoleEnded::Following { leader, why: LeaveLeader::Silent } => [leader].into_iter().collect(),
            RoleEnded::Leading(StepDown::Paused) => [self.shared.id()].into_iter().collect(),
            RoleEnded::Leading(StepDown::QuorumLost) => {
                let silent = self.shared.peers.ids().filter(|id| !self.shared.is_alive(*id));
                silent.filter(|id| self.shared.voters.quorum().is_voter(*id)).collect()
            }
            _ => return,
        };
        let livenesses = suspects.iter().map(|id| self.shared.peers.liveness(id).unwrap_or(&self.stalls.own));
        let Some(began) = livenesses.map(|liveness| liveness.last_heard()).max() else { return };
        self.backoff.suspects = suspects;
        if self.backoff.timed_out.replace(now).is_some_and(|before| began.since(before) <= timing.join * 2) {
            self.false_alarm();
        }
    }

    /// Notes that a suspect, which may be this server, is back after `silence`.
    pub(super) fn silence_ended(&mut self, silence: Duration) {
        let suspects = core::mem::take(&mut self.backoff.suspects);
        if !suspects.is_empty() && silence <= self.shared.timing.silence_max / 2 {
            self.false_alarm();
        }
    }

    pub(super) fn recover_timeout(&mut self) {
        if self.backoff.false_alarms > 0 && self.shared.now.since(self.backoff.changed) >= RECOVERY {
            self.set_false_alarms(self.backoff.false_alarms - 1);
        }
    }

    fn false_alarm(&mut self) {
        self.backoff.suspects = ServerSet::default();
        let before = self.shared.timing.silence_min;
        self.set_false_alarms(MAX_FALSE_ALARMS.min(self.backoff.false_alarms + 1));
        let timeout = self.shared.timing.silence_min;
        if timeout > before {
            self.shared.emit(Effect::Notice(Notice::TimeoutRaised { timeout }));
        }
    }

    fn set_false_alarms(&mut self, count: u32) {
        (self.backoff.false_alarms, self.backoff.changed) = (count, self.shared.now);
        let timing = &mut self.shared.timing;
        timing.silence_min = (self.backoff.configured * (1 << count.saturating_sub(1))).min(timing.silence_max);
    }
}

//! Ensembles whose servers acknowledge writes before their fsync, all in one mode or mixed. The rules:
//!
//! - Process crashes alone lose no acknowledged write.
//! - A power failure loses none that a quorum has fsynced, and none at all on a server with `always`.
//! - Afterwards every server rejoins, or is quarantined because its own settings cannot explain a loss. If too many
//!   servers with `always` reject a loss, there is no leader until they get a weaker mode.

use super::client::path_of;
use super::datacenter::Datacenter;
use super::machine::Process;
use crate::plan::draw_durabilities;
use crate::trace::{MS, SECOND};
use ringkeeper_core::ids::{ServerId, Zxid};
use ringkeeper_txnlog::config::Durability;
use ringkeeper_txnlog::sim::CrashStyle;

const CRASHES_ONLY: &str = "run without a power failure";
const MIXED: &str = "run with mixed modes";
const POWER_FAILURE: &str = "power failure with deferred fsync";
const LOSS: &str = "run that lost writes which no quorum had fsynced";
const SAVED: &str = "server that saved lost writes";
pub(super) const EVENTS: [&str; 5] = [CRASHES_ONLY, MIXED, POWER_FAILURE, LOSS, SAVED];

impl Datacenter {
    /// Switches the ensemble to weaker modes, and then stops and starts its servers at random.
    pub(super) fn defer_fsync(&mut self) -> Option<()> {
        let machines = self.current().machines();
        let durabilities = draw_durabilities(&mut self.rng, machines.len());
        for (at, durability) in machines.iter().zip(&durabilities) {
            self.restart(*at);
            self.machines[*at].files.durability = *durability;
        }
        self.say(|| format!("durability: {durabilities:?}"));
        let has_power_failures = self.rng.percent(75);
        self.seen.add(MIXED, durabilities.iter().any(|one| *one != durabilities[0]).into());
        self.seen.add(CRASHES_ONLY, (!has_power_failures).into());

        let mut at_risk = Vec::new();
        for _ in 0..4 + self.rng.below(8) {
            let running = self.draw_quorum();
            for at in machines.iter().copied() {
                if !running.contains(&at) || self.rng.percent(40) {
                    self.kill(at);
                    if has_power_failures && self.rng.percent(60) {
                        at_risk.append(&mut self.lose_power(at));
                    }
                }
                if running.contains(&at) {
                    self.switch_on(at);
                }
            }
            // The next faults hit an election, a server that has just caught up, or a serving ensemble.
            if self.rng.percent(80) {
                self.happens_within(SECOND, |all| running.iter().all(|at| all.is_serving(*at)));
            }
            let longest = self.rng.pick(&[1, 120, 400]);
            let time = self.rng.below(longest) * MS;
            self.run_for(time);
        }
        self.recover(&machines);
        let is_lost =
            |write: &usize| self.process(machines[0]).is_some_and(|one| one.tree().get(&path_of(*write)).is_none());
        self.seen.add(LOSS, at_risk.iter().any(is_lost).into());
        Some(())
    }

    /// Returns the machines of a quorum. Most are just large enough, so that the others miss writes and whole epochs.
    fn draw_quorum(&mut self) -> Vec<usize> {
        let ids: Vec<ServerId> = self.current().entries.keys().copied().collect();
        let mut missing = Vec::new();
        for _ in 0..self.rng.below(8) {
            missing.push(self.rng.pick(&ids));
            if !self.current().has_quorum_without(&missing) {
                missing.pop();
            }
        }
        ids.iter().filter(|id| !missing.contains(id)).map(|id| self.current().entries[id].machine).collect()
    }

    /// Cuts the power of a machine whose process is gone. Returns the acknowledged writes that may be lost from now on.
    fn lose_power(&mut self, at: usize) -> Vec<usize> {
        let at_risk = if self.machines[at].files.durability.defers_fsync() { self.take_unsynced() } else { Vec::new() };
        self.say(|| format!("machine {at} loses power; writes at risk: {at_risk:?}"));
        let style = if self.rng.percent(50) { CrashStyle::None } else { self.rng.pick(&CrashStyle::ALL) };
        self.machines[at].disk.power_loss(style);
        at_risk
    }

    /// Removes the writes that no quorum has fsynced from the acknowledged ones, and returns them.
    fn take_unsynced(&mut self) -> Vec<usize> {
        self.seen.note(POWER_FAILURE);
        let entries = self.current().entries.clone();
        let synced: Vec<(ServerId, Zxid)> =
            entries.into_iter().map(|(id, entry)| (id, self.synced_through(entry.machine))).collect();
        // These writes were not at risk so far, so every history that reaches their zxids has them.
        let mut ends: Vec<Zxid> = synced.iter().map(|(_, last)| *last).collect();
        ends.retain(|end| {
            let behind: Vec<ServerId> = synced.iter().filter(|(_, last)| last < end).map(|(id, _)| *id).collect();
            self.current().has_quorum_without(&behind)
        });
        let safe_through = ends.into_iter().max().expect("all servers reach the shortest log");
        self.may_diverge = true;
        let deployment = &mut self.deployments[self.production];
        let earlier = std::mem::replace(&mut deployment.first_safe_write, self.writers.len());
        deployment.acknowledged.extract_if(.., |write| *write >= earlier && self.zxids[write] > safe_through).collect()
    }

    /// Returns the last fsynced transaction that counts in an election. Those of an epoch whose catch-up the server has
    /// not completed do not, because elections compare the current epochs first.
    fn synced_through(&mut self, at: usize) -> Zxid {
        let stored = self.stored(at);
        stored.summary.last.min(Zxid::new(stored.epochs.current, u32::MAX))
    }

    /// Restarts the servers that have `always` with a mode that explains a loss, as the manual says.
    fn accept_losses(&mut self, machines: &[usize]) {
        for at in machines.iter().copied() {
            if !self.machines[at].files.durability.defers_fsync() {
                self.seen.note("server with always that got a weaker mode, for lack of a leader");
                self.kill(at);
                self.machines[at].files.durability = Durability::Os;
                self.switch_on(at);
            }
        }
    }

    /// Starts all machines, replaces the disks of quarantined servers as the manual says, and checks all znodes.
    fn recover(&mut self, machines: &[usize]) {
        machines.iter().for_each(|at| self.switch_on(*at));
        let is_quarantined = |process: &Process| process.replica().is_quarantined();
        let has_recovered = |all: &Datacenter| {
            machines.iter().all(|at| all.is_serving(*at) || all.process(*at).is_some_and(is_quarantined))
        };
        if self.may_diverge && !self.happens_within(5 * SECOND, has_recovered) {
            self.accept_losses(machines);
        }
        self.wait_until("every server is serving or quarantined", has_recovered);
        for at in machines.iter().copied() {
            let has_saved = self.machines[at].disk.names().iter().any(|name| name.starts_with("lost."));
            self.seen.add(SAVED, has_saved.into());
            if self.process(at).is_some_and(is_quarantined) {
                assert!(self.may_diverge, "machine {at} is quarantined although nothing was lost");
                self.seen.note(match self.machines[at].files.durability {
                    Durability::Always => "quarantined server with always",
                    _ => "quarantined server with deferred fsync",
                });
                self.replace_disk(at);
            }
        }
        self.settle(self.production);
    }
}

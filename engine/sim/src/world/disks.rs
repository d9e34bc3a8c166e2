//! The timing of disk operations. A serial disk does nothing else during a slow sync; a parallel one runs any number.

use super::{Event, World};
use crate::plan::Limits;
use crate::trace::Time;
use ringkeeper_txnlog::sim::{Rng, Waiting};

/// Returns true if the operation ends with a sync that the server waits for.
fn is_sync(waiting: &Waiting) -> bool {
    matches!(waiting, Waiting::Write { written: true, .. } | Waiting::Sync { .. } | Waiting::Job("epochs"))
}

fn draw_sync_time(sync: &Waiting, longest: Time, limits: &Limits, rng: &mut Rng) -> Time {
    // The epoch record takes two fsyncs, which matters only if the timeouts are not fitted to the disk.
    let is_double = limits.has_default_timing && *sync == Waiting::Job("epochs");
    (longest / 2 + rng.below(longest / 2)) << u8::from(is_double)
}

impl World {
    /// Returns the longest sync of this server's disk, beside the delay of every step.
    fn sync_delay(&self, at: usize) -> Time {
        let (longer, until) = self.servers[at].slow_syncs;
        self.plan.limits.sync_delay.max(if until > self.now { longer } else { 0 })
    }

    pub(super) fn schedule_disk(&mut self, at: usize, life: u32) {
        let delay = self.about(self.plan.limits.disk_delay);
        let now = self.now;
        let server = &mut self.servers[at];
        let factor = if server.slow.1 > now { server.slow.0 } else { 1 };
        let hung = server.hung_until;
        let Some(process) = server.process(life) else { return };
        if process.state.disk_scheduled || process.device.is_idle() {
            return;
        }
        process.state.disk_scheduled = true;
        self.queue.at((now + delay * factor).max(hung), Event::Disk(at, life));
    }

    /// Carries out one step of an operation, unless the disk is busy.
    pub(super) fn disk(&mut self, at: usize, life: u32) {
        let choice = self.rng.next_u64() as usize;
        let hung = self.servers[at].hung_until;
        let Some(process) = self.servers[at].process(life) else { return };
        if hung > self.now {
            return self.queue.at(hung, Event::Disk(at, life));
        }
        process.state.disk_scheduled = false;
        let device = process.device.clone();
        let waiting = device.waiting();
        let next = if self.plan.limits.has_parallel_disks { World::next_in_parallel } else { World::next_in_series };
        let Some(index) = next(self, at, &waiting, choice) else { return };
        device.step(index);
        self.trace.note(self.now, &[1, at as u64, waiting.len() as u64, index as u64]);
        if self.servers[at].disk.has_crashed() {
            self.seen.note("crash during a disk operation");
            if waiting[index] == Waiting::Job("snapshot") {
                self.seen.note("crash while a snapshot is written");
            }
            return self.crashed(at);
        }
        if device.take_wakeup() {
            self.wake(at);
        }
        self.schedule_disk(at, life);
    }

    /// Returns the index of the operation that a serial disk completes now, or begins a slow sync.
    fn next_in_series(&mut self, at: usize, waiting: &[Waiting], choice: usize) -> Option<usize> {
        let sync_delay = self.sync_delay(at);
        let server = &mut self.servers[at];
        let state = &mut server.process.as_mut()?.state;
        let begun = state.syncing.take().and_then(|sync| waiting.iter().position(|other| *other == sync));
        let index = begun.or(choice.checked_rem(waiting.len()))?;
        if begun.is_some() || sync_delay == 0 || !is_sync(&waiting[index]) {
            return Some(index);
        }
        state.syncing = Some(waiting[index].clone());
        state.disk_scheduled = true;
        let takes = draw_sync_time(&waiting[index], sync_delay, &self.plan.limits, &mut self.rng);
        self.queue.at(self.now + takes, Event::Disk(at, server.life));
        None
    }

    /// Begins all slow syncs on a parallel disk, and returns the index of an operation that it completes now.
    fn next_in_parallel(&mut self, at: usize, waiting: &[Waiting], choice: usize) -> Option<usize> {
        let sync_delay = self.sync_delay(at);
        let server = &mut self.servers[at];
        let syncs = &mut server.process.as_mut()?.state.parallel_syncs;
        for sync in waiting.iter().filter(|operation| sync_delay > 0 && is_sync(operation)) {
            if syncs.iter().all(|(begun, _)| begun != sync) {
                let end = self.now + draw_sync_time(sync, sync_delay, &self.plan.limits, &mut self.rng);
                syncs.push((sync.clone(), end));
                self.queue.at(end, Event::SyncEnds(at, server.life));
            }
        }
        let is_ready = |index: &usize| syncs.iter().all(|(sync, end)| *sync != waiting[*index] || *end <= self.now);
        let ready: Vec<usize> = (0..waiting.len()).filter(is_ready).collect();
        let index = ready[choice.checked_rem(ready.len())?];
        syncs.retain(|(sync, _)| *sync != waiting[index]);
        Some(index)
    }
}

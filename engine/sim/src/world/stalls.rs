//! Stopped processes and slow iterations, and the watchdog that tells them apart.
//!
//! The watchdog does nothing while iterations are regular, so it is scheduled only during these faults.

use super::{Event, World};
use crate::trace::{MS, Time, US};
use ringkeeper_core::zab::{Message, RoleChange};
use ringkeeper_event_loop::{Clock as _, EventLoop, WatchdogAction};

impl World {
    pub(super) fn pause(&mut self, at: usize, time: Time) {
        self.seen.note("pause");
        self.servers[at].stop_until(self.now + time);
        // When the process resumes, either thread may run first.
        if self.plan.seed % 2 == 1 {
            self.queue.at(self.now, Event::Watchdog(at, self.servers[at].life));
        }
    }

    pub(super) fn slow_iteration(&mut self, at: usize, time: Time) {
        self.seen.note("slow iteration");
        let server = &mut self.servers[at];
        server.paused_until = server.paused_until.max(self.now + time);
        self.queue.at(self.now, Event::Watchdog(at, server.life));
    }

    pub(super) fn hang_client_loop(&mut self, at: usize, holds_tree: bool, time: Time) {
        let now = self.servers[at].clock.read(self.now).now();
        let Some(process) = &mut self.servers[at].process else { return };
        let Some(executor) = process.executors.get_mut(1) else { return };
        let EventLoop::Clients(clients) = &mut executor.event_loop else { return };
        let Some(tree) = executor.held.take().or_else(|| clients.hold_tree()) else {
            // A loop without connections harms nobody.
            if clients.frontend.is_unused() {
                clients.frontend.open_own(now);
            }
            self.wake_executor(at, 1);
            return self.queue.at(self.now + MS, Event::HangClientLoop(at, holds_tree, time));
        };
        (executor.held, executor.hung_until) = (holds_tree.then_some(tree), self.now + time);
        self.wake_executor(at, 1);
        self.pass_on_wake_ups(at);
        self.queue.at(self.now + time, Event::ClientLoopResumes(at));
    }

    /// Notes whether a leader has kept its role through a stall that ends now.
    pub(super) fn note_stalled_leader(&mut self, at: usize) {
        let is_kept = self.leader().is_none_or(|leader| leader == at);
        self.seen.note(if is_kept { "stalled leader kept" } else { "stalled leader replaced" });
    }

    pub(super) fn watchdog(&mut self, at: usize, life: u32) {
        let server = &mut self.servers[at];
        let (now, resumes) = (server.clock.read(self.now).now(), server.paused_until);
        if server.stopped_until > self.now {
            return self.queue.at(server.stopped_until, Event::Watchdog(at, life));
        }
        let Some(process) = server.process(life) else { return };
        let action = process.state.watchdog.check(now);
        let sleep = process.state.watchdog.next_check(now).since(now).as_nanos() as Time;
        match action {
            WatchdogAction::None => {}
            WatchdogAction::SendHeartbeat => {
                (0..self.servers.len()).for_each(|to| self.send(at, to, Message::Ping));
            }
            WatchdogAction::ReportHung => self.seen.note("event loop hung"),
        }
        let next = self.now + sleep + US;
        if next <= resumes {
            self.queue.at(next, Event::Watchdog(at, life));
        } else if matches!(self.role(at), RoleChange::Leading { .. }) {
            self.note_stalled_leader(at);
        }
    }
}

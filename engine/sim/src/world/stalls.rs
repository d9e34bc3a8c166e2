//! Stopped processes and slow iterations, and the watchdog that tells them apart.
//!
//! The watchdog does nothing while iterations are regular, so it is scheduled only during these faults.

use super::{Event, World};
use crate::trace::{Time, US};
use ringkeeper_core::zab::{Message, RoleChange};
use ringkeeper_node::{Clock as _, EventLoop, WatchdogAction};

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
        let Some(process) = &mut self.servers[at].process else { return };
        // If this thread gets every batch, its hang blocks commits as a client loop does that holds the tree.
        if let Some(thread) = process.tree_copy.as_mut().filter(|_| holds_tree && self.plan.delegated_batch() == 1) {
            thread.hung_until = self.now + time;
            self.seen.note("thread for the second tree hung");
            return self.queue.at(self.now + time, Event::ClientLoopResumes(at));
        }
        let Some(executor) = process.executors.get_mut(1) else { return };
        let EventLoop::Clients(clients) = &executor.event_loop else { return };
        (executor.held, executor.hung_until) = (holds_tree.then(|| clients.hold_tree()), self.now + time);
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

//! Damage to the files of stopped servers, and the behaviour of their ensemble after that.

use super::iterations::End;
use super::server::Server;
use super::{Event, World};
use crate::trace::{MS, SECOND, Time};
use ringkeeper_txnlog::format::BLOCK;

/// Behaviour of an ensemble whose servers are started on damaged files.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Outcome {
    /// It goes on with everything that it had acknowledged.
    Serves,
    /// It elects no leader, since too few servers have lost nothing, and says so.
    Refuses,
}

/// Without a leader after this time there will be none.
const PATIENCE: Time = 5 * SECOND;
/// Places that are damaged on one disk at most.
const MOST_PLACES: u64 = 3;

impl World {
    /// Lets the ensemble work until the faults of the plan stop, stops it, damages the files of this many servers, and starts
    /// them again.
    ///
    /// # Panics
    /// If an acknowledged write is missing, or a refusal is not justified.
    pub fn run_damaged(&mut self, servers: usize) -> Outcome {
        self.run_until(self.plan.faults_end);
        self.mend();
        self.settle("before any file was corrupted");
        let count = self.servers.len();
        (0..count).for_each(|at| self.end(at, End::Process));
        let first = self.rng.below(count as u64) as usize;
        for at in (0..servers).map(|n| (first + n) % count) {
            for _ in 0..=self.rng.below(MOST_PLACES) {
                self.damage_a_place(at);
            }
            // The server finds out at its start whether it has lost anything.
            self.servers[at].sound = false;
        }
        (0..count).for_each(|at| self.queue.at(self.now + MS, Event::Start(at)));
        let until = self.now + PATIENCE;
        while self.leader().is_none() && self.now < until {
            self.run_until(self.now + 10 * MS);
        }
        if self.leader().is_none() {
            self.check_refusal();
            return Outcome::Refuses;
        }
        self.settle("after files were corrupted");
        self.finish();
        Outcome::Serves
    }

    /// Damages one place of a server's files.
    fn damage_a_place(&mut self, at: usize) {
        let disk = &self.servers[at].disk;
        let has_a_block = |name: &String| disk.content(name).is_some_and(|bytes| bytes.len() >= BLOCK);
        let names: Vec<String> = disk.names().into_iter().filter(has_a_block).collect();
        let name = names[self.rng.below(names.len() as u64) as usize].clone();
        let offset = self.rng.below(disk.content(&name).map_or(1, |bytes| bytes.len() as u64));
        let bit = self.rng.below(8) as u8;
        self.flip_bit(at, &name, offset, bit);
    }

    /// Flips a bit of a file. Damage to the end of a log can look like a torn write, which is a documented limit:
    /// then the bit is restored, and false is returned.
    pub(super) fn flip_bit(&self, at: usize, name: &str, offset: u64, bit: u8) -> bool {
        let disk = &self.servers[at].disk;
        let before = Server::stored(&self.plan, disk);
        disk.flip(name, offset, bit);
        let looks_torn =
            matches!((before, Server::stored(&self.plan, disk)), (Ok(before), Ok(after)) if after < before);
        if looks_torn {
            disk.flip(name, offset, bit);
        }
        !looks_torn
    }

    /// Checks that too few servers are left that have lost nothing, and that each names those that have lost something,
    /// and a way out.
    fn check_refusal(&self) {
        let named = |text: &str, what: &str| {
            let list = text.split(what).nth(1).and_then(|rest| rest.split(':').next());
            list.map_or(0, |list| list.split(',').count())
        };
        for server in &self.servers {
            let process = server.process.as_ref().expect("a server with peers starts on damaged files");
            let text = process.replica().why_no_leader();
            let named = named(&text, "corrupt data was discarded on ") + named(&text, "transaction log is missing on ");
            assert!(
                2 * named >= self.plan.limits.voters,
                "no leader, although enough servers have intact data: {text}"
            );
            assert!(text.contains("restore"), "the message names no fix: {text}");
        }
    }
}

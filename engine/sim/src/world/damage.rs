//! Damage to the files of stopped servers, and the behaviour of their ensemble after that.

use super::iterations::End;
use super::server::Server;
use super::{Event, World};
use crate::trace::{MS, SECOND, Time};
use ringkeeper_txnlog::format::{BLOCK, segment_sequence};
use ringkeeper_txnlog::inventory::SEGMENTS;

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
/// Time for which one server may miss writes before all stop.
const LAG: Time = 30 * MS;
/// Time that the other servers may have to elect a leader, before the one with the longest log starts.
const HEAD_START: Time = 300 * MS;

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
        let follower = (self.leader().expect("the ensemble has settled") + 1) % count;
        // The worst case: one server lags, another one is damaged, and the only other copy of the writes comes late.
        let is_worst_case = self.rng.percent(50);
        if is_worst_case {
            self.end(follower, End::Process);
            self.run_until(self.now + LAG);
        }
        (0..count).for_each(|at| self.end(at, End::Process));
        // If every log that has a write loses its end, the ensemble continues without it. So this one stays whole.
        let stored = |at: &usize| Server::stored(&self.plan, &self.servers[*at].disk).ok();
        let longest = (0..count).max_by_key(stored).expect("there are servers");
        let third = (0..count).find(|at| is_worst_case && ![follower, longest].contains(at));
        let first = third.unwrap_or_else(|| self.rng.below(count as u64) as usize);
        for at in (0..servers).map(|n| (first + n) % count) {
            // A flipped bit could destroy the only evidence that a file was shortened, so a disk gets one or the other.
            let damage =
                if at != longest && self.rng.percent(60) { World::shorten_a_file } else { World::damage_a_place };
            for _ in 0..=self.rng.below(MOST_PLACES) {
                damage(self, at);
            }
            // The server finds out at its start whether it has lost anything.
            self.servers[at].sound = false;
        }
        let delay = if is_worst_case { HEAD_START } else { MS };
        (0..count).for_each(|at| self.queue.at(self.now + if at == longest { delay } else { MS }, Event::Start(at)));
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

    /// Empties a file of a server, or shortens it at or inside a block. Half of the time, it is the segment in use.
    fn shorten_a_file(&mut self, at: usize) {
        let disk = &self.servers[at].disk;
        let inventory = String::from_utf8_lossy(&disk.content(SEGMENTS).unwrap_or_default()).into_owned();
        // The inventory may be the only evidence that an emptied segment was in use.
        let names: Vec<String> = disk.names().into_iter().filter(|name| name != SEGMENTS).collect();
        let in_use = names.iter().rfind(|name| inventory.contains(*name)).filter(|_| self.rng.percent(50));
        let name = in_use.unwrap_or_else(|| &names[self.rng.below(names.len() as u64) as usize]);
        let offset = self.rng.below(disk.content(name).map_or(0, |bytes| bytes.len() as u64).max(1));
        let len = self.rng.pick(&[0, offset, offset - offset % BLOCK as u64]);
        // An emptied segment that is not recorded yet can look like a spare one, which is a documented limit.
        let is_unrecorded = segment_sequence(name).is_some() && !inventory.contains(name);
        disk.shorten(name, if is_unrecorded { len.max(2 * BLOCK as u64) } else { len });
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

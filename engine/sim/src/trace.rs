//! Events of a run, as a number that two runs of one seed must share, and as text when one run is looked at.

use std::cell::RefCell;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct Trace {
    pub(crate) hash: u64,
    pub printed: bool,
    /// Keeps the text for [`crate::protocol`].
    pub kept: Option<RefCell<Vec<(Time, String)>>>,
    pub(crate) events: u64,
}

impl Trace {
    /// Adds an event to the hash. All that distinguishes it from other possible events belongs in `what`.
    pub fn note(&mut self, now: Time, what: &[u64]) {
        self.events += 1;
        self.fold(now);
        what.iter().for_each(|word| self.fold(*word));
    }

    /// Adds the content of a reply or a message to the hash.
    pub fn content(&mut self, bytes: &[u8]) {
        self.fold(bytes.len() as u64);
        let (words, rest) = bytes.as_chunks::<8>();
        words.iter().for_each(|word| self.fold(u64::from_le_bytes(*word)));
        rest.iter().for_each(|byte| self.fold(u64::from(*byte)));
    }

    /// Prints a line about an event. Its text is made only if the trace is printed.
    pub fn say(&self, now: Time, text: impl FnOnce() -> String) {
        if let Some(kept) = &self.kept {
            kept.borrow_mut().push((now, text()));
        } else if self.printed {
            println!("{:>10.3} ms  {}", now as f64 / MS as f64, text());
        }
    }

    // One round of a multiplicative hash. Any difference must show in the result.
    fn fold(&mut self, word: u64) {
        self.hash = (self.hash ^ word).wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(29);
    }
}

// Counts of rare events: a path that no seed ever takes is not tested, however green the run.

/// Counts by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seen(BTreeMap<&'static str, u64>);

/// Events that must happen in any thousand seeds of each mode.
const REQUIRED: &str = "\
    acknowledged writes, blackout, client moved, connection lost, crash during a disk operation, \
    snapshot sent as a file, \
    crash while a snapshot is written, corrupt data discarded, one-way partition, partition, disk replaced, \
    epoch rolled over, kill, leader established, leadership transferred, link reset, local session lost, \
    graceful shutdown, pause, power loss, read-only session, slow iteration, event loop hung, \
    reads of a read-only server, bit rot, session expired, session resumed, restores, synchronised by DIFF, \
    synchronised by SNAP, synchronised by TRUNC, torn tail, transaction log failed, watch events, \
    power loss during overlapping writes, watch events after a reconnect, writes rejected by a read-only server";

impl Seen {
    pub fn note(&mut self, what: &'static str) {
        self.add(what, 1);
    }

    pub fn add(&mut self, what: &'static str, times: u64) {
        *self.0.entry(what).or_default() += times;
    }

    pub fn times(&self, what: &str) -> u64 {
        self.0.get(what).copied().unwrap_or_default()
    }

    /// Adds the counts of another run.
    pub fn merge(&mut self, other: &Seen) {
        other.0.iter().for_each(|(what, times)| self.add(what, *times));
    }

    /// Returns the required events that never happened.
    pub fn missing(&self) -> Vec<&'static str> {
        REQUIRED.split(", ").filter(|what| self.times(what) == 0).collect()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> + '_ {
        self.0.iter().map(|(what, times)| (*what, *times))
    }
}

// The simulation's time: nanoseconds since its beginning.

/// A point of time, or a period.
pub type Time = u64;

pub const US: Time = 1_000;
pub const MS: Time = 1_000_000;
pub const SECOND: Time = 1_000_000_000;

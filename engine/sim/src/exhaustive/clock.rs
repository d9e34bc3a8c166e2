//! Time in a small world: it stands still but for two events, and only its distance to a server's clock counts.
//!
//! A server's clock moves when [time passes](PASSES) for it, by more than every limit of [`timing`]: then everything
//! that could time out does, except the silence of peers that are heard meanwhile. So each time that a server remembers
//! is either now or longer ago than any limit, and [`Fingerprint`] writes it as that. A server that
//! [stands still](PAUSE) finds out by one longer step.
//!
//! Each server has a clock of its own, and any number of other events may come before it moves: no order of timeouts at
//! different servers is lost. What is lost: timeouts of one server that expire one after the other while it hears
//! something in between. They expire together here.

use core::time::Duration;
use ringkeeper_core::ids::Instant;
use ringkeeper_core::zab::Timing;
use std::hash::Hasher;

/// All clocks begin here: far above every zxid, identity and size, so that a fingerprint knows a time by its value.
const BEGIN: u64 = 1 << 58;
/// Whole seconds, so that a gap between messages has no other part.
const UNIT: u64 = 36_000_000 * 1_000_000_000;
/// The longest step that a server does not take for a pause of its own.
const STEP: u64 = 2 * UNIT;
/// Silence, and everything else that is waited for, times out after this.
const LIMIT: u64 = 3 * UNIT;

pub(super) const START: Instant = Instant(BEGIN);
/// The steps by which time passes.
pub(super) const PASSES: [Duration; 2] = [Duration::from_nanos(STEP); 2];
/// The step by which a server notices that it stood still.
pub(super) const PAUSE: Duration = Duration::from_nanos(4 * STEP);

pub(super) fn timing() -> Timing {
    let limit = Duration::from_nanos(LIMIT);
    Timing {
        heartbeat: Duration::from_nanos(UNIT),
        silence_min: limit,
        silence_max: limit,
        // The gaps that were seen lately make no difference.
        silence_factor: 0,
        finalize: limit,
        // Attempts in vain multiply it by 8 at most.
        join: limit / 8,
        sync: limit,
        // A server that keeps its role for longer is one for which time has not passed yet.
        interruption: Duration::ZERO,
        disk_stall: limit,
        lag: limit,
    }
}

/// Hashes a server so that two whose clocks differ, and nothing else, are the same.
pub(super) struct Fingerprint {
    now: u64,
    state: Mix,
}

impl Fingerprint {
    pub(super) fn at(now: Instant) -> Fingerprint {
        Fingerprint { now: now.0, state: Mix::default() }
    }
}

impl Hasher for Fingerprint {
    fn finish(&self) -> u64 {
        self.state.finish()
    }

    fn write(&mut self, bytes: &[u8]) {
        self.state.write(bytes);
    }

    fn write_u8(&mut self, n: u8) {
        self.state.write_u64(n.into());
    }

    fn write_u32(&mut self, n: u32) {
        self.state.write_u64(n.into());
    }

    fn write_usize(&mut self, n: usize) {
        self.state.write_u64(n as u64);
    }

    fn write_u64(&mut self, n: u64) {
        self.state.write_u64(match n {
            BEGIN.. if n > self.now => BEGIN + (n - self.now),
            BEGIN.. if self.now - n < LIMIT => BEGIN,
            // As a time that was never set.
            BEGIN.. => 0,
            // Seconds between two messages of a peer, which decide nothing with this timing.
            _ if (UNIT / 1_000_000_000..1 << 32).contains(&n) => 0,
            _ => n,
        });
    }
}

/// A quick hash of 64 bits for keys that no adversary chooses.
#[derive(Clone, Copy, Default)]
pub(super) struct Mix(u64);

impl Hasher for Mix {
    fn finish(&self) -> u64 {
        let mixed = (self.0 ^ (self.0 >> 32)).wrapping_mul(0xD6E8_FEB8_6659_FD93);
        mixed ^ (mixed >> 32)
    }

    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.write_u64(u64::from_le_bytes(word));
        }
        self.write_u64(bytes.len() as u64);
    }

    fn write_u8(&mut self, n: u8) {
        self.write_u64(n.into());
    }

    fn write_u32(&mut self, n: u32) {
        self.write_u64(n.into());
    }

    fn write_usize(&mut self, n: usize) {
        self.write_u64(n as u64);
    }

    fn write_u64(&mut self, n: u64) {
        let product =
            u128::from(self.0 ^ n ^ 0x9E37_79B9_7F4A_7C15) * u128::from(0xA076_1D64_78BD_642F_u64 ^ n.rotate_left(29));
        self.0 = (product as u64) ^ ((product >> 64) as u64) ^ self.0.rotate_left(23);
    }
}

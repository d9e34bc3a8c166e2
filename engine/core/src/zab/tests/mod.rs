//! Ensembles of consensus alone, under crashes, cuts, pauses and slow disks, from seeds. All servers deliver the same
//! transactions in the same order; committed transactions are in every later leader's history; and when the faults end,
//! work goes on. Injected defects prove that the tests would notice a violation.

#![allow(clippy::disallowed_methods, reason = "tests take their seeds from the environment")]

mod basic_rules;
mod interruptions;
mod joining;
mod observer_master;
mod oracle;
mod quorums;
mod schedules;
mod scripted_peers;
mod situations;
mod stalls;
mod takeover;
mod transfer;
mod voter_change;
mod world;

use super::*;
use crate::frame::{FrameBuf, FrameHeader, encode};
use crate::ids::Epoch;
use crate::testing::{Rng, header, one};
use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};
use world::{Node, World};

fn run(seed: u64, defects: Defects) -> Result<BTreeMap<&'static str, u64>, String> {
    let outcome = std::panic::catch_unwind(|| {
        let mut world = World::new(seed, defects);
        world.run();
        world.seen
    });
    outcome.map_err(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default()
    })
}

/// Events that must happen at least once, or the test covers less than it claims.
const MUST_HAPPEN: &str = "\
    crash, replicated by a follower, leadership moves, power failure, bootstrapped by one, lost data, truncated, epoch renewed, leader established, \
    follower up to date, read from the log, joined by the log, synchronised from memory, synchronised from the log, \
    truncated and synchronised from memory, truncated and synchronised from the log";

#[test]
fn consensus_holds_for_every_seed() {
    if let Ok(seed) = std::env::var("ZAB_SEED") {
        let mut world = World::new(seed.parse().unwrap(), Defects::default());
        world.run();
        // Not a skip: a replay of one seed.
        return;
    }
    let seeds = std::env::var("ZAB_SEEDS").ok().map_or(50, |n| n.parse().unwrap());
    let mut seen = BTreeMap::new();
    for seed in 0..seeds {
        match run(seed, Defects::default()) {
            Ok(counts) => {
                for (what, n) in counts {
                    *seen.entry(what).or_insert(0) += n;
                }
            }
            Err(why) => panic!(
                "seed {seed}: {why}\nreplay: ZAB_SEED={seed} cargo test -p ringkeeper-core --lib consensus_holds -- --nocapture"
            ),
        }
    }
    println!("{seeds} seeds: {seen:?}");
    for what in MUST_HAPPEN.split(", ") {
        assert!(seen.contains_key(what), "`{what}` has not happened: {seen:?}");
    }
}

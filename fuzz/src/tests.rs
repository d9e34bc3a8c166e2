//! Runs each target on its seeds and on seeded mutations of them. `FUZZ_SEED=n` selects other mutations.

use crate::simulated::Rng;
use crate::{certificates, client, peer, sasl};
use std::panic::catch_unwind;

const MUTATIONS: usize = 400;

/// Checks that at least `successes` seeds get past the handshake, which a change of a format could prevent unnoticed,
/// and runs the mutations.
fn check(run: fn(&[u8]) -> usize, seeds: &[Vec<u8>], successes: usize) {
    // The peer target uses sockets and threads, and may end an input early on a busy machine.
    let succeeded = seeds.iter().filter(|seed| (0..20).any(|_| run(seed) > 0)).count();
    assert!(succeeded >= successes, "only {succeeded} of {} seeds succeed", seeds.len());
    let seed = std::env::var("FUZZ_SEED").map_or(1, |seed| seed.parse().expect("FUZZ_SEED is a number"));
    let mut rng = Rng::new(seed);
    for original in seeds.iter().cycle().take(MUTATIONS) {
        let mut input = original.clone();
        for _ in 0..=rng.below(3) {
            let (at, byte) = (rng.below(input.len() as u64) as usize, rng.below(256) as u8);
            match rng.below(3) {
                0 => input[at] = byte,
                1 => input.insert(at, byte),
                _ => drop(input.remove(at)),
            }
        }
        assert!(catch_unwind(|| run(&input)).is_ok(), "seed {seed}: {input:02x?}");
    }
}

#[test]
fn client_protocol() {
    check(client::run, &client::seeds(), 200);
}

#[test]
fn peer_handshake() {
    check(peer::run, &peer::seeds(), 25);
}

#[test]
fn sasl_exchanges() {
    check(sasl::run, &sasl::seeds(), 6);
}

#[test]
fn certificate_chains() {
    check(certificates::run, &certificates::seeds(), 36);
}

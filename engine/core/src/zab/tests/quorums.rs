//! Ensembles of which a quorum is well: it has a leader, and commits, however far the servers are from each other, and
//! whatever is wrong with the others.

use super::schedules::quiet;
use super::*;

/// Kinds of fault that strike a server.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Dead,
    /// Its disk takes no more writes.
    Hangs,
    /// Several of its links are down, or let nothing through one way.
    CutOff {
        one_way: bool,
    },
    /// It dies and comes back, stands still, or has links that come and go.
    Flaps,
    /// It comes with the damaged disk of another ensemble.
    Foreign,
    SlowDisk,
}

impl World {
    /// Holds everything that a disk has been asked for.
    fn hang_all(&mut self, at: usize) {
        self.hang(at);
        self.nodes[at].disk.saving.iter_mut().for_each(|(done, _)| *done = u64::MAX);
    }

    /// Lets a millisecond pass. Faults that last go on.
    fn step_with(&mut self, faults: &[(usize, Fault)], rng: &mut Rng) {
        self.step();
        for (at, fault) in faults {
            match fault {
                Fault::Hangs => self.hang_all(*at),
                Fault::Flaps if rng.permille(1) => self.flap(*at, rng),
                _ => {}
            }
        }
    }

    fn flap(&mut self, at: usize, rng: &mut Rng) {
        let other = rng.below(self.nodes.len() as u64) as usize;
        match rng.below(4) {
            0 => {
                self.crash(at);
                self.start(at);
            }
            1 => self.nodes[at].paused_until = self.now + 100 + rng.below(3_000),
            2 if other != at => self.cut_both_ways(at, other),
            _ => self.cut.retain(|(a, b)| *a != at && *b != at),
        }
    }

    fn strike(&mut self, at: usize, fault: Fault, rng: &mut Rng) {
        match fault {
            Fault::Dead => self.crash(at),
            Fault::Hangs | Fault::Flaps => {}
            Fault::CutOff { one_way } => {
                for other in (0..self.nodes.len()).filter(|other| *other != at) {
                    match rng.permille(500) {
                        true if one_way => _ = self.cut.insert((at, other)),
                        true => self.cut_both_ways(at, other),
                        false => {}
                    }
                }
            }
            Fault::Foreign => {
                self.crash(at);
                self.nodes[at] = Node::default();
                self.nodes[at].disk.epochs =
                    Epochs { accepted: Epoch(50), ensemble: 8, standing: Standing::LostData, ..Epochs::default() };
                self.start(at);
            }
            Fault::SlowDisk => self.nodes[at].slow_disk = true,
        }
    }
}

/// Strikes less than half of the servers, and returns the number of transactions that are committed between 60 and 80
/// seconds later.
fn commits(seed: u64) -> usize {
    let mut rng = Rng(seed * 7919 + 13);
    let mut pick = |values: &[u64]| values[rng.below(values.len() as u64) as usize];
    let servers = pick(&[3, 5, 5, 7]) as usize;
    let mut world = quiet(servers, seed, Defects::default());
    (world.everywhere, world.far) = (pick(&[0, 0, 2, 20, 60, 100, 200]), pick(&[0, 0, 30, 100, 250]));
    world.slow_ms = pick(&[60, 300, 700, 1500]);
    (0..servers).for_each(|at| world.start(at));
    world.steps(15_000);
    let mut order: Vec<usize> = (0..servers).collect();
    (0..servers).for_each(|at| order.swap(at, rng.below(servers as u64) as usize));
    let (struck, well) = order.split_at(servers / 2);
    let mut faults = Vec::new();
    for at in struck {
        let fault = match rng.below(7) {
            0 => Fault::Dead,
            1 => Fault::Hangs,
            2 => Fault::CutOff { one_way: false },
            3 => Fault::CutOff { one_way: true },
            4 => Fault::Foreign,
            5 => Fault::Flaps,
            _ => Fault::SlowDisk,
        };
        world.strike(*at, fault, &mut rng);
        faults.push((*at, fault));
    }
    if rng.permille(300) {
        well.iter().for_each(|at| world.nodes[*at].slow_disk = true);
    }
    if rng.permille(500) {
        let restarted = well[rng.below(well.len() as u64) as usize];
        world.crash(restarted);
        world.start(restarted);
    }
    let mut step = |ms: u64| {
        (0..ms).for_each(|_| world.step_with(&faults, &mut rng));
        world.committed.len()
    };
    let before = step(60_000);
    step(20_000) - before
}

/// With `ZAB_FROM` and `ZAB_SEEDS` other seeds run.
#[test]
fn healthy_quorum_commits() {
    let number = |name: &str| std::env::var(name).ok().map(|n| n.parse::<u64>().unwrap());
    if let (Some(from), Some(count)) = (number("ZAB_FROM"), number("ZAB_SEEDS")) {
        let stuck: Vec<u64> = (from..from + count).filter(|seed| commits(*seed) < 50).collect();
        assert!(stuck.is_empty(), "nothing is committed with the seeds {stuck:?}");
        // Not a skip: other seeds have run instead.
        return;
    }
    // In the last one a promise took so long that no time was left to confirm it.
    [0, 1, 2, 5047].into_iter().for_each(|seed| assert!(commits(seed) > 50, "seed {seed}"));
}

/// The disk of one of five hangs. The last one, which leads, reaches a quorum only with that one. The first one may be
/// far away.
#[test]
fn leader_whose_quorum_depends_on_a_hung_disk_does_not_block_commits() {
    for (everywhere, far, hung, unreached) in [(0, 250, 2, [1, 3]), (20, 100, 2, [0, 3]), (60, 250, 3, [1, 2])] {
        let mut world = quiet(5, 1, Defects::default());
        (world.everywhere, world.far) = (everywhere, far);
        (0..5).for_each(|at| world.start(at));
        world.steps(15_000);
        assert_eq!(world.leader(), Some(4));
        unreached.iter().for_each(|other| world.cut_both_ways(4, *other));
        let mut step = |ms: u64| {
            (0..ms).for_each(|_| world.step_with(&[(hung, Fault::Hangs)], &mut Rng(1)));
            world.committed.len()
        };
        let before = step(60_000);
        assert!(step(20_000) > before + 50, "{everywhere} ms, {far} ms: nothing is committed");
    }
}

/// The disk of the server that the others would elect hangs for good: that of the leader, or that of a follower when
/// the leader dies.
#[test]
fn server_with_a_hung_disk_yields_leadership_at_any_latency() {
    for (servers, ms) in [(3, 0), (3, 100), (3, 400), (5, 0), (5, 100), (5, 400)] {
        let mut world = quiet(servers, ms, Defects::default());
        world.everywhere = ms;
        (0..servers).for_each(|at| world.start(at));
        world.steps(20_000);
        let hung = servers - 1;
        if servers > 3 {
            world.crash(hung);
            world.steps(20_000);
            world.start(hung);
            world.steps(20_000);
            let leader = world.leader().expect("nothing disturbs them");
            world.crash(leader);
        }
        // Otherwise an established leader would stay, and the others would commit without it.
        world.zab(hung).set_space_low(true);
        let began = world.now;
        while world.leader().is_none_or(|leader| leader == hung) {
            assert!(world.now < began + 20_000, "no leader of {servers} servers that are {ms} ms apart");
            world.step();
            world.hang_all(hung);
        }
    }
}

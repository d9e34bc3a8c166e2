//! Servers that copy another ensemble, and go on with the copy.

use super::schedules::{quiet, tell_apart};
use super::*;

/// The copied ensemble: its committed transactions, of several epochs.
struct Origin {
    history: Vec<FrameHeader>,
}

impl Origin {
    fn new(rng: &mut Rng) -> Origin {
        let (mut history, mut last) = (Vec::new(), Zxid::ZERO);
        for epoch in 1..=3 {
            for counter in 1..=5 + rng.below(40) as u32 {
                let zxid = Zxid::new(Epoch(epoch), counter);
                history.push(FrameHeader { cxid: -(history.len() as i32) - 1, ..header(last, zxid) });
                last = zxid;
            }
        }
        Origin { history }
    }

    fn end(&self) -> Completion {
        let last = self.history.last().expect("it has transactions").zxid;
        Completion { ensemble: 99, epoch: Epoch(4), last }
    }
}

impl World {
    /// Servers without data, which copy another ensemble.
    fn copying(seed: u64, defects: Defects) -> (World, Origin) {
        let mut world = World { copies: true, ..quiet(3, seed, defects) };
        let origin = Origin::new(&mut world.rng);
        (0..3).for_each(|at| world.start(at));
        (world, origin)
    }

    /// Gives a server the next transactions that it lacks, at most `most`. Returns true if it has all.
    fn copy(&mut self, at: usize, origin: &Origin, most: usize) -> bool {
        let Some(status) = self.nodes[at].zab.as_ref().and_then(Zab::copy_status) else { return false };
        let missing = origin.history.iter().skip_while(|header| header.zxid <= status.last).take(most);
        let mut bytes = FrameBuf::new();
        missing.for_each(|header| _ = encode(&mut bytes, header, |_| {}));
        if bytes.is_empty() {
            return true;
        }
        self.zab(at).copy(CopyStep::Transactions(Arc::new(FrameBatch::new(bytes))));
        false
    }

    /// Copies and fences while servers crash; then all is well. Each server is told of the end some time, and again
    /// after a crash.
    fn take_over(&mut self, origin: &Origin) {
        let is_new = self.committed.is_empty();
        let ends = if is_new { 1_000 + self.rng.below(500) } else { 0 };
        for time in 0..3_000 {
            let at = self.rng.below(3) as usize;
            if self.rng.permille(100) {
                let most = 1 + self.rng.below(20) as usize;
                let has_all = self.copy(at, origin, most);
                if has_all && time > ends {
                    self.zab(at).complete_copy(origin.end());
                }
            }
            match (self.rng.below(600), self.nodes[at].zab.is_some()) {
                (0, true) => self.crash(at),
                (1..60, false) => self.start(at),
                _ => {}
            }
            self.step();
            let is_early = time <= ends && self.leader().is_some();
            assert!(!is_early, "a leader before the other ensemble has ended");
        }
        for at in 0..3 {
            if self.nodes[at].zab.is_none() {
                self.start(at);
            }
        }
        for _ in 0..500 {
            for at in 0..3 {
                if self.copy(at, origin, 100) {
                    self.zab(at).complete_copy(origin.end());
                }
            }
            self.step();
        }
        self.heal();
        let copied = origin.history.iter().map(|header| (header.zxid, header.cxid));
        assert!(self.committed.iter().copied().take(origin.history.len()).eq(copied), "the copy is not whole");
        let next = self.committed[origin.history.len()].0;
        assert!(next.epoch() > Epoch(4) && next.counter() == 1, "{next}");
    }
}

#[test]
fn takeover_copy_is_complete_despite_crashes() {
    for seed in 0..40 {
        let (mut world, origin) = World::copying(seed, Defects::default());
        world.take_over(&origin);
    }
}

/// The power fails while the ends of the copies are on their way to the disks.
#[test]
fn a_member_has_the_whole_copy_on_its_disk() {
    tell_apart(Defect::CopyNotDurable, 3, 0..60, |world| {
        let (mut world, origin) = World::copying(world.rng.next(), world.defects);
        (0..3).for_each(|at| _ = world.copy(at, &origin, 10));
        world.steps(50);
        for at in 0..3 {
            world.nodes[at].slow_disk = true;
            world.copy(at, &origin, 1_000);
            world.zab(at).complete_copy(origin.end());
        }
        let time = world.rng.below(200);
        world.steps(time);
        (0..3).for_each(|at| world.crash(at));
        (0..3).for_each(|at| world.start(at));
        world.take_over(&origin);
    });
}

#[test]
fn incomplete_copy_is_replaced_by_a_snapshot() {
    let (mut world, origin) = World::copying(1, Defects::default());
    for at in 0..3 {
        world.copy(at, &origin, 10 + at);
    }
    world.steps(50);
    for at in [0, 1] {
        world.copy(at, &origin, 1_000);
        world.zab(at).complete_copy(Completion { last: Zxid(1), ..origin.end() });
        world.steps(50);
        assert!(world.zab(at).copy_status().is_some_and(|status| !status.complete), "it has more than that");
        world.zab(at).complete_copy(origin.end());
    }
    world.steps(500);
    assert!(world.leader().is_some(), "two of three go on");
    assert!(world.zab(2).copy_status().is_some(), "it may complete its own copy");
    world.steps(2_000);
    assert_eq!(world.zab(2).copy_status(), None);
    // Nobody has verified its data. This world has no snapshots, so the request is all that happens.
    assert!(world.seen.contains_key("snapshot requested for a copy"));
    assert!(!world.nodes[2].disk.epochs.is_member());
    // The data of the others is that of an ensemble now.
    world.crash(0);
    world.start(0);
    assert_eq!(world.zab(0).copy_status(), None);
}

#[test]
fn transactions_that_do_not_continue_the_copy_are_rejected() {
    let (mut world, origin) = World::copying(2, Defects::default());
    world.copy(0, &origin, 5);
    let gap = FrameHeader { prev_zxid: origin.history[6].zxid, ..origin.history[7] };
    world.zab(0).copy(CopyStep::Transactions(one(&gap)));
    let status = world.zab(0).copy_status().unwrap();
    assert_eq!((status.last, status.rejected), (origin.history[4].zxid, 1));
    assert!(!world.copy(0, &origin, 5));
    assert_eq!(world.zab(0).copy_status().unwrap().last, origin.history[9].zxid);
}

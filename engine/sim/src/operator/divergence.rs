//! Accidents after which servers have different data: clones, reverted disks, and faults in memory.

use super::client::path_of;
use super::datacenter::Datacenter;
use super::deployment::Deployment;
use super::machine::Process;
use crate::trace::{MS, SECOND};
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::tree::{Corruption, Tree};
use ringkeeper_core::zab::RoleChange;
use ringkeeper_event_loop::Recovered;
use ringkeeper_txnlog::config::Durability;
use std::time::Duration;

/// Number of writes after which servers with frequent snapshots have purged all earlier ones from their logs.
const PURGING_WRITES: usize = 120;
const PERIODIC_FSYNC: Durability = Durability::Interval(Duration::from_millis(1));

impl Datacenter {
    /// A standalone server is cloned twice, and continues. Later the three get their entries.
    pub(super) fn clone_standalone(&mut self) -> Option<()> {
        self.deployments.push(Deployment { first_write: self.writers.len(), ..Deployment::default() });
        let production = std::mem::replace(&mut self.production, self.deployments.len() - 1);
        let mut machines = [1, 2, 3].map(|id| self.provision(self.production, ServerId(id), true));
        machines.iter().for_each(|at| self.machines[*at].files.oracle = None);
        machines.rotate_left(self.rng.below(3) as usize);
        let [original, clones @ ..] = machines;
        self.switch_on(original);
        self.wait_for_writes(3);
        clones.iter().for_each(|at| self.machines[*at].disk = self.machines[original].disk.copy());
        // A write that was in flight is in the copies, and must not be missing in the original.
        self.wait_for_writes(2);
        if self.rng.percent(50) {
            self.restart(original);
        }
        let writes = self.rng.pick(&[3, PURGING_WRITES]);
        self.wait_for_writes(writes);
        self.switch_off(original);

        let clones_have_run = self.rng.percent(70);
        if clones_have_run {
            (self.current_mut().is_paused, self.may_diverge) = (true, true);
            self.switch_on(clones[0]);
            self.run_for(300 * MS);
            self.switch_off(clones[0]);
            self.machines[clones[1]].disk = self.machines[clones[0]].disk.copy();
            self.current_mut().is_paused = false;
        }
        self.start_all(self.production);
        if clones_have_run {
            let has_cluster = |all: &Datacenter| machines.iter().any(|at| all.is_serving(*at));
            assert!(
                !self.happens_within(2 * SECOND, has_cluster),
                "clones with different histories have formed a cluster"
            );
            self.switch_off(original);
            assert!(!self.happens_within(SECOND, has_cluster), "the clones have taken over from the original");
            self.switch_on(original);
            clones.into_iter().for_each(|at| self.replace_disk(at));
        }
        self.settle(self.production);
        machines.iter().for_each(|at| self.switch_off(*at));
        self.production = production;
        Some(())
    }

    /// All servers but one return to earlier images of their disks, and continue without it.
    pub(super) fn revert_majority(&mut self) -> Option<()> {
        let keeper = self.dispensable_machine()?;
        let elections = self.rng.below(3);
        let writes = self.rng.pick(&[2, PURGING_WRITES]);
        let lost = self.revert_all_but(keeper, elections, writes);
        let writes = self.rng.pick(&[3, 30, PURGING_WRITES]);
        self.wait_for_writes(writes);
        if self.rng.percent(30) {
            self.restart_all();
        }
        // No power failure explains a forgotten epoch, or the loss of several segments.
        if (elections > 0 || lost.len() >= PURGING_WRITES) && self.rng.percent(50) {
            self.machines[keeper].files.durability = PERIODIC_FSYNC;
        }
        self.switch_on(keeper);
        self.expect_quarantine(keeper);
        self.wait_for_writes(PURGING_WRITES);
        // Now only the quarantine itself shows the difference.
        for at in self.current().machines() {
            self.restart(at);
            self.machines[at].disk.lose_file("epoch-starts");
        }
        self.expect_quarantine(keeper);
        assert_eq!(
            Deployment::missing(&lost, &self.stored(keeper).tree),
            None,
            "the only copy of a write is destroyed"
        );
        self.replace_disk(keeper);
        Some(())
    }

    /// Without fsync, all servers but one lose their last writes. That one must rejoin by itself.
    pub(super) fn lose_unsynced_writes(&mut self) -> Option<()> {
        let keeper = self.dispensable_machine()?;
        let lost = self.revert_all_but(keeper, 0, 2);
        let writes = self.rng.pick(&[1, 10, PURGING_WRITES]);
        self.wait_for_writes(writes);
        // Its vote may be needed.
        let id = self.rng.pick(&self.deployments[self.production].dispensable());
        let down = self.current().entries[&id].machine;
        self.switch_off(down);
        self.machines[keeper].files.durability = PERIODIC_FSYNC;
        self.switch_on(keeper);
        let time = self.rng.below(600) * MS;
        self.run_for(time);
        self.restart(keeper);
        self.wait_until("the server that has lost the least rejoins", |all| all.is_serving(keeper));
        let disk = &self.machines[keeper].disk;
        let saved =
            disk.names().into_iter().filter(|name| name.starts_with("lost.")).filter_map(|name| disk.content(&name));
        let saved = String::from_utf8_lossy(&saved.flatten().collect::<Vec<u8>>()).into_owned();
        assert!(saved.contains(&path_of(lost[lost.len() - 1])), "the only copy of a write is destroyed");
        self.switch_on(down);
        self.settle(self.production);
        self.configure_and_start(keeper);
        Some(())
    }

    /// Returns the acknowledged writes that the others may have lost. `keeper` has them, and is off.
    fn revert_all_but(&mut self, keeper: usize, elections: u64, writes: usize) -> Vec<usize> {
        let others: Vec<usize> = self.current().machines().into_iter().filter(|at| *at != keeper).collect();
        self.wait_until_idle();
        let images: Vec<_> = others.iter().map(|at| self.machines[*at].disk.copy()).collect();
        let kept = self.current().acknowledged.len();
        for _ in 0..elections {
            self.restart_all();
            self.settle(self.production);
        }
        self.wait_for_writes(writes);
        self.wait_until_idle();
        let lost = self.current().acknowledged[kept..].to_vec();
        // The next write records on the disk that these are committed.
        self.wait_for_writes(1);
        self.wait_until_idle();
        self.current().machines().into_iter().for_each(|at| self.switch_off(at));
        self.current_mut().acknowledged.truncate(kept);
        for (at, image) in others.into_iter().zip(images) {
            self.machines[at].disk = image;
            self.switch_on(at);
        }
        self.may_diverge = true;
        lost
    }

    /// One server applies a transaction wrongly. Another one may be down, so that no quorum can say which tree is right.
    pub(super) fn apply_wrongly(&mut self) -> Option<()> {
        let (faulty, down) = (self.dispensable_machine()?, self.dispensable_machine()?);
        let is_short = down != faulty && self.rng.percent(50);
        if is_short {
            self.switch_off(down);
            self.wait_for_writes(3);
            self.wait_until("the faulty server is serving", |all| all.is_serving(faulty));
        }
        // Otherwise the missing server needs a snapshot, and cannot tell which side is right either.
        self.current_mut().is_paused = is_short || self.rng.percent(30);
        let path = self.corrupt(faulty, Corruption::WrongValue);
        if self.rng.percent(50) {
            self.machines[faulty].process.as_mut()?.replica_loop_mut().io.request_snapshot();
        }
        let is_wrong = |process: &Process| !has_right_value(process.tree(), &path);
        let since = self.now;
        let has_rejoined = self.happens_within(8 * SECOND, |all| {
            let restarted = all.process(faulty).filter(|process| process.state.started > since);
            restarted.is_some_and(|process| {
                is_wrong(process) && matches!(process.replica().role(), RoleChange::Following { .. })
            })
        });
        assert!(!has_rejoined, "a learner with a wrong tree has begun to serve");
        let has_counted =
            |at: usize| self.process(at).is_some_and(|process| process.replica().measures().digest_mismatches > 0);
        assert!(
            is_short || self.current().machines().into_iter().any(has_counted),
            "no server has counted the mismatch"
        );
        self.switch_on(down);
        self.wait_until("the wrong tree is rebuilt or quarantined", |all| {
            all.process(faulty).is_some_and(|process| !is_wrong(process) || process.replica().is_quarantined())
        });
        self.current_mut().is_paused = false;
        self.wait_for_writes(3);
        if self.process(faulty).is_some_and(|process| process.replica().is_quarantined()) {
            self.seen.note("wrong tree quarantined");
            self.replace_disk(faulty);
        }
        self.expect_right_value(&path);
        Some(())
    }

    /// A bit of a value flips in the leader's memory, while another server is down and will need a snapshot.
    pub(super) fn flip_bit(&mut self) -> Option<()> {
        let late = self.dispensable_machine().filter(|_| {
            self.plan.has_frequent_snapshots() && !self.current().has_groups && self.current().voters().len() > 2
        })?;
        self.switch_off(late);
        // The last release does not verify its snapshots. Only a build with injected bugs can imitate that.
        let is_released = self.rng.percent(50) && cfg!(debug_assertions);
        let others: Vec<usize> = self.current().machines().into_iter().filter(|at| *at != late).collect();
        for at in &others {
            self.machines[*at].files.skips_verification = is_released;
            self.restart(*at);
        }
        self.wait_for_writes(3);
        let faulty =
            others.iter().copied().find(|at| self.process(*at).is_some_and(|process| process.replica().leads()));
        let faulty = faulty.expect("a write has just been acknowledged");
        let path = self.corrupt(faulty, Corruption::FlippedBit);
        self.wait_for_writes(PURGING_WRITES);
        self.switch_on(late);
        self.run_for(SECOND);
        for at in self.current().machines().into_iter().filter(|at| *at != faulty || !is_released) {
            assert!(has_right_value(&self.stored(at).tree, &path), "machine {at} has given up its intact files");
        }
        self.current().machines().into_iter().for_each(|at| self.machines[at].files.skips_verification = false);
        self.restart_all();
        self.expect_right_value(&path);
        Some(())
    }

    /// Corrupts a znode that all servers have had for a while, and returns its path.
    fn corrupt(&mut self, at: usize, how: Corruption) -> String {
        let path = path_of(self.current().acknowledged[0]);
        self.say(|| format!("machine {at} has {how:?} in {path}"));
        self.may_diverge = true;
        self.machines[at].process.as_mut().expect("it runs").replica_loop_mut().corrupt(&path, how);
        path
    }

    fn expect_right_value(&mut self, path: &str) {
        self.settle(self.production);
        for at in self.current().machines() {
            assert!(
                self.process(at).is_some_and(|process| has_right_value(process.tree(), path)),
                "machine {at} has a wrong value"
            );
        }
    }

    fn expect_quarantine(&mut self, at: usize) {
        let before = self.stored(at).summary.last;
        let is_quarantined =
            |all: &Datacenter| all.process(at).is_some_and(|process| process.replica().is_quarantined());
        self.wait_until("the server with another history is quarantined", |all| {
            is_quarantined(all) || all.is_serving(at)
        });
        assert!(is_quarantined(self), "machine {at} has joined servers with another history");
        assert_eq!(self.stored(at).summary.last, before, "machine {at} has mixed two histories");
    }

    pub(super) fn stored(&mut self, at: usize) -> Recovered {
        self.machines[at].stored(&mut self.rng)
    }

    /// Pauses the clients until all servers have all writes.
    fn wait_until_idle(&mut self) {
        self.current_mut().is_paused = true;
        self.run_for(200 * MS);
        self.current_mut().is_paused = false;
    }

    fn restart_all(&mut self) {
        self.current().machines().into_iter().for_each(|at| self.restart(at));
    }

    pub(super) fn replace_disk(&mut self, at: usize) {
        self.switch_off(at);
        self.wipe(at);
        self.configure_and_start(at);
    }
}

fn has_right_value(tree: &Tree, path: &str) -> bool {
    tree.get(path).is_some_and(|znode| znode.data().is_some_and(|data| data.starts_with(b"x")))
}

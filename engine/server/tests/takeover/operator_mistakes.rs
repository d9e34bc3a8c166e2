//! Takeovers under load in which the operator makes a mistake.
//!
//! `RINGKEEPER_TAKEOVERS=20` runs that many, and `RINGKEEPER_SEED` varies them. All kinds of mistakes come before one is repeated.

use super::{Takeover, config, is_available, json_objects};
use crate::support::client::Client;
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::program::{ProgramOutput, command, run};
use crate::support::server::{ADMIN, SUPER, Target, kill_with_parent};
use crate::support::writers::Writers;
use crate::support::{Rng, env_number, seed, wait_until};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
enum Mistake {
    UndoRacesWithTheLastFence,
    CopyEmptied,
    UndoWhileANewServerIsDown,
    FenceKilled,
    WrongPassword,
    MajorityDown,
    FenceWhileRunning,
    BackTooEarly,
}

const MISTAKES: [Mistake; 8] = [
    Mistake::UndoRacesWithTheLastFence,
    Mistake::CopyEmptied,
    Mistake::UndoWhileANewServerIsDown,
    Mistake::FenceKilled,
    Mistake::WrongPassword,
    Mistake::MajorityDown,
    Mistake::FenceWhileRunning,
    Mistake::BackTooEarly,
];

impl Takeover {
    /// Returns `ringkeeper takeover` with these arguments, for the machine of a ZooKeeper server.
    pub(super) fn command(&self, at: usize, name: &str, more: &[&str]) -> Command {
        let mut command = command(&[&"takeover", &name, &config(&self.old[at]), &"--to", &self.to()]);
        command.args(more).env("RINGKEEPER_AUTH", "digest:super:admin");
        command
    }

    /// Runs a fence that must fail for this reason before it writes anything.
    fn assert_rejected(&self, at: usize, command: &mut Command, why: &str) {
        let output = run(command);
        assert!(output.status == Some(1) && output.err.contains(why), "{output:?}");
        assert!(!self.old[at].data_dir().join("version-2/currentEpoch.before-takeover").exists());
    }

    fn launch_copy(&mut self, at: usize) {
        self.new[at].launch();
        wait_until("the copy answers", || self.has_started(at));
    }

    fn has_started(&self, at: usize) -> bool {
        let to = self.new[at].admin().to_string();
        run(&mut command(&[&"takeover", &"status", &"--to", &to])).status == Some(0)
    }

    pub(super) fn status(&self) -> String {
        run(&mut command(&[&"takeover", &"status", &"--to", &self.to()])).out
    }

    /// Makes the mistake, and leaves ZooKeeper stopped.
    fn make_mistake(&mut self, mistake: Mistake, rng: &mut Rng) {
        let (old, new) = (rng.below(3) as usize, rng.below(3) as usize);
        match mistake {
            Mistake::FenceWhileRunning => {
                self.assert_rejected(old, &mut self.command(old, "fence", &[]), "still accepts connections");
            }
            Mistake::WrongPassword => {
                self.old[old].kill();
                let mut fence = self.command(old, "fence", &[]);
                self.assert_rejected(old, fence.env("RINGKEEPER_AUTH", "digest:super:wrong"), "permission denied");
            }
            Mistake::MajorityDown => {
                let down = [new, (new + 1) % 3];
                down.iter().for_each(|at| self.new[*at].kill());
                assert!(self.status().contains("start a majority"));
                self.old.kill_all();
                self.assert_rejected(old, &mut self.command(old, "fence", &[]), "a majority is needed");
                down.iter().for_each(|at| self.launch_copy(*at));
            }
            Mistake::CopyEmptied => {
                self.old.kill_all();
                (0..rng.below(3) as usize).for_each(|at| drop(self.fence(at)));
                self.new[new].kill();
                self.new[new].wipe();
                self.launch_copy(new);
            }
            Mistake::UndoWhileANewServerIsDown => {
                self.old[old].kill();
                self.fence(old);
                self.new[new].kill();
                succeeded(&self.undo(old));
                self.launch_copy(new);
                self.old[old].restart();
            }
            Mistake::UndoRacesWithTheLastFence => {
                self.old.kill_all();
                (0..3).filter(|at| *at != old).for_each(|at| succeeded(&self.fence(at)));
                let (mut fence, mut undo) =
                    (self.command(old, "fence", &[]), self.command((old + 1) % 3, "fence", &["--undo"]));
                let delay = Duration::from_millis(rng.below(400));
                let (fenced, undone) = thread::scope(|scope| {
                    let fenced = scope.spawn(|| run(&mut fence));
                    thread::sleep(delay);
                    let undone = run(&mut undo);
                    (fenced.join().unwrap(), undone)
                });
                println!("the undo after {delay:?} ends with {:?}", undone.status);
                assert!(undone.status != Some(0) || !fenced.out.contains("serving"), "{fenced:?} {undone:?}");
            }
            Mistake::FenceKilled => {
                self.old.kill_all();
                let start = |at| {
                    let mut fence = self.command(at, "fence", &[]);
                    kill_with_parent(fence.stdout(Stdio::null()));
                    fence.spawn().unwrap()
                };
                for mut fence in [0, 1, 2].map(start) {
                    thread::sleep(Duration::from_millis(rng.below(60)));
                    drop((fence.kill(), fence.wait()));
                }
            }
            Mistake::BackTooEarly => {
                self.old[old].kill();
                self.fence(old);
                let output = run(&mut self.command(old, "back", &[]));
                assert!(
                    output.status == Some(1) && output.err.contains("none of these servers has taken over"),
                    "{output:?}"
                );
            }
        }
        self.old.kill_all();
    }
}

fn succeeded(output: &ProgramOutput) {
    assert_eq!(output.status, Some(0), "{output:?}");
}

#[test]
fn operator_mistakes_lose_no_write_and_no_session() {
    if !is_available("operator_mistakes_lose_no_write_and_no_session") {
        return;
    }
    let mut rng = Rng::new(seed(54));
    let mistakes = MISTAKES.iter().cycle().skip(env_number("RINGKEEPER_SEED", 0) as usize % MISTAKES.len());
    for (round, mistake) in (0..env_number("RINGKEEPER_TAKEOVERS", 4)).zip(mistakes) {
        println!("round {round}: {mistake:?}");
        let mut ensembles = Takeover::begin_with(&[], rng.below(2) == 0);
        let writers = Writers::start(&ensembles.old.addrs(), 4);
        writers.progress();
        writers.use_servers([ensembles.old.addrs(), ensembles.new.addrs()].concat());
        succeeded(&run(&mut ensembles.command(0, "fence", &["--dry-run"])));
        ensembles.make_mistake(*mistake, &mut rng);
        ensembles.fence_all();
        writers.progress();
        succeeded(&run(&mut ensembles.command(0, "back", &["--dry-run"])));
        writers.progress();
        let written = writers.stop();
        ensembles.new.wait_until_serving();
        ensembles.new.iter().for_each(|server| written.check(server.addr()));
        println!("round {round}: {} writes", written.count());
    }
}

#[test]
fn servers_with_their_own_data_and_servers_of_another_ensemble_are_rejected() {
    if !is_available("servers_with_their_own_data_and_servers_of_another_ensemble_are_rejected") {
        return;
    }
    let mut ensembles = Takeover::begin();
    Client::connect(ensembles.old[0].addr()).create("/ours", b"", 0).unwrap();
    ensembles.wait_for_copies();
    let from: Vec<String> = (0..3).map(|at| ensembles.old.line(at)).collect();
    let other = Ensemble::of(&Plan { target: Target::ZooKeeper, ..Plan::default() });
    Client::connect(other[0].addr()).create("/theirs", b"", 0).unwrap();
    let copied = std::mem::replace(&mut ensembles.old, other);
    ensembles.old.kill_all();
    ensembles.assert_rejected(0, &mut ensembles.command(0, "fence", &[]), "belongs to another ensemble");

    ensembles.old = copied;
    ensembles.new = Ensemble::of(&Plan { settings: &[ADMIN, SUPER], ..Plan::default() });
    ensembles.new.kill_all();
    ensembles.new.iter_mut().for_each(|server| server.configure(&[("takeover.from", &from.join(","))]));
    ensembles.new.launch_all();
    assert_eq!(json_objects(&ensembles.new[0])["state"], "own_data");
    assert!(ensembles.status().contains("these servers copy nothing"));
    ensembles.assert_rejected(0, &mut ensembles.command(0, "fence", &["--dry-run"]), "has data of its own");
}

//! The ageing test: months of traffic on small volumes, in seconds. It writes each volume's size many times over, with
//! restarts, an absent follower and scheduled backups. No write may be rejected, and nothing may keep growing.

mod plan;
mod traffic;

use crate::Soak;
use crate::resources::{Memory, descriptors};
use plan::{Plan, SEGMENT_BYTES};
use ringkeeper_base::rng::SplitMix64;
use ringkeeper_test_harness::Suite;
use ringkeeper_test_harness::ensemble::{self, Ensemble, HOLD};
use ringkeeper_test_harness::volume::Volume;
use std::fs;
use std::io::{self, Write};
use std::panic::catch_unwind;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

/// Steps in which a volume's size is written once.
const STEPS_PER_FILL: u64 = 8;
/// What is sampled after each step, and by how much its peak may rise in the second half of a run, in addition to 50 %.
const LEVELS: [(&str, u64); 4] =
    [("disk KiB", 6 * SEGMENT_BYTES / 1024), ("files", 10), ("memory KiB", 16 << 10), ("descriptors", 12)];

/// Runs a seed, and prints its result.
pub fn passes(seed: u64, fills: u64) -> bool {
    let (mut rng, began) = (SplitMix64::new(seed), Instant::now());
    let plan = Plan::draw(&mut rng);
    let result = catch_unwind(|| Run::start(&plan, rng).age(fills));
    let outcome = match &result {
        Ok(summary) => format!("passed: {summary}"),
        Err(panic) => format!("FAILED: {}\n  {plan:?}", panic.downcast_ref::<String>().map_or("", String::as_str)),
    };
    let line = format!("ageing seed {seed}, {} s, {outcome}\n", began.elapsed().as_secs());
    let _ = io::stderr().write_all(line.as_bytes());
    result.is_ok()
}

struct Run<'a> {
    plan: &'a Plan,
    rng: SplitMix64,
    /// The data volume and perhaps the log volume of each server. They are unmounted before their directories are removed.
    volumes: Vec<Vec<Volume>>,
    servers: Ensemble<Soak>,
    /// A follower that is down or catching up, and the step at which it starts again.
    absent: Option<(usize, u64)>,
    /// Number of transactions of each step.
    transactions: Vec<u64>,
    samples: Vec<[u64; LEVELS.len()]>,
    backups: u64,
    longest_replay: u64,
}

impl Run<'_> {
    fn start(plan: &Plan, mut rng: SplitMix64) -> Run<'_> {
        let settings = &[HOLD, &plan.settings].concat();
        let mut servers: Ensemble<Soak> =
            Ensemble::prepare(&ensemble::Plan { voters: plan.servers, settings, ..ensemble::Plan::default() });
        let mut volumes = Vec::new();
        for server in servers.iter_mut() {
            let mut dirs = vec![server.data_dir()];
            if plan.has_log_volume {
                dirs.push(server.data_dir().with_extension("txnlog"));
                server.configure(&[("dataLogDir", dirs[1].to_str().unwrap())]);
            }
            volumes.push(dirs.iter().map(|dir| Volume::mount(dir, plan.volume_bytes).unwrap()).collect());
        }
        servers.launch_all();
        traffic::create_tree(servers[0].addr(), plan, &mut rng);
        let (transactions, samples) = (Vec::new(), Vec::new());
        Run { plan, rng, volumes, servers, absent: None, transactions, samples, backups: 0, longest_replay: 0 }
    }

    fn age(mut self, fills: u64) -> String {
        for step in 0..fills * STEPS_PER_FILL {
            let backup = self.start_backup();
            let bytes = self.plan.volume_bytes / STEPS_PER_FILL;
            self.transactions.push(traffic::step(self.servers[0].addr(), bytes, self.plan, &mut self.rng));
            backup.into_iter().for_each(|backup| self.finish_backup(backup));
            self.sample();
            if step >= STEPS_PER_FILL {
                self.inject_fault(step);
            }
        }
        self.servers.iter_mut().filter(|server| !server.is_running()).for_each(|server| server.restart());
        self.servers.wait_until_equal();
        for output in self.servers.iter().map(|server| server.output()) {
            let is_about_space = |line: &&str| line.contains("disk is full") || line.contains("No space left");
            assert_eq!(output.lines().find(is_about_space), None);
        }
        if self.backups > 0 {
            let verify = Command::new(Soak::binary()).arg("restore").arg(self.backup_dir()).arg("--verify").output();
            assert!(verify.as_ref().is_ok_and(|output| output.status.success()), "{verify:?}");
        }
        let (mib, is_low) = (self.plan.volume_bytes >> 20, self.servers[0].has_logged(&["disk space is low"]));
        let (levels, backups, replay) = (self.check_levels(), self.backups, self.longest_replay);
        format!(
            "{} x {mib} MiB, {levels}, longest replay {replay}, backups {backups}, low space {is_low}",
            self.plan.servers
        )
    }

    /// The first server of an ensemble is never stopped, so that its process ages.
    fn inject_fault(&mut self, step: u64) {
        let server = if self.plan.servers == 1 { 0 } else { self.rng.pick(&[1, 2]) };
        match self.absent {
            // It catches up during the next step.
            Some((absent, back_at)) if step == back_at => self.servers[absent].launch(),
            Some((absent, back_at)) if step > back_at => {
                self.servers[absent].wait_until_serving();
                self.absent = None;
            }
            None if self.rng.percent(8) => self.restart(server),
            None if self.rng.percent(10) && self.servers[server].mode().as_deref() == Some("follower") => {
                self.servers[server].kill();
                self.absent = Some((server, step + self.rng.range(1..2 * STEPS_PER_FILL)));
            }
            _ => {}
        }
    }

    /// The time of a restart is measured as the transactions that it replays.
    fn restart(&mut self, server: usize) {
        self.servers.wait_until_equal();
        if self.rng.percent(50) {
            self.servers[server].kill()
        } else {
            self.servers[server].stop()
        }
        self.servers[server].restart();
        self.servers.wait_until_serving();
        let replayed = self.servers[server].metric("sum_startup_txns_loaded").unsigned_abs();
        let steps = STEPS_PER_FILL * self.plan.longest_replay() / self.plan.volume_bytes;
        // A follower may batch what the leader does not, so its log can hold more transactions.
        let most = match self.plan.servers {
            1 => self.transactions.iter().rev().take(steps as usize).sum(),
            _ => self.plan.longest_replay() / self.plan.value_bytes,
        };
        assert!(replayed <= most, "server {server} has replayed {replayed} transactions, more than {most}");
        self.longest_replay = self.longest_replay.max(replayed);
    }

    fn backup_dir(&self) -> PathBuf {
        self.servers[0].data_dir().join("backup")
    }

    fn start_backup(&self) -> Option<Child> {
        let mut command = Command::new(Soak::binary());
        command.arg("backup").arg(self.servers[0].config_file()).arg(self.backup_dir()).args(self.plan.backup?);
        Some(command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap())
    }

    /// A backup may fail for lack of space, or because the server has overtaken it.
    fn finish_backup(&mut self, backup: Child) {
        let output = backup.wait_with_output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        let is_excused = ["reserved for the server", "try again"].iter().any(|cause| errors.contains(cause));
        assert!(output.status.success() || is_excused, "{errors}");
        self.backups += u64::from(output.status.success());
    }

    /// Samples [`LEVELS`] on the first server.
    fn sample(&mut self) {
        let entries = self.volumes[0].iter().flat_map(|volume| fs::read_dir(&volume.path).unwrap());
        let lengths: Vec<u64> = entries.filter_map(|entry| Some(entry.ok()?.metadata().ok()?.len())).collect();
        let pid = self.servers[0].pid();
        let memory = Memory::of_process(pid).unwrap_or_default().anonymous as u64;
        let disk = lengths.iter().sum::<u64>();
        self.samples.push([disk >> 10, lengths.len() as u64, memory >> 10, descriptors(pid) as u64]);
    }

    fn check_levels(&self) -> String {
        let halves: [_; 2] = self.samples.split_at(self.samples.len() / 2).into();
        let check = |(at, (what, margin)): (usize, (&str, u64))| {
            let [early, late] = halves.map(|half| half.iter().map(|sample| sample[at]).max().unwrap());
            assert!(late <= early * 3 / 2 + margin, "{what} grew from {early} to {late}");
            format!("{what} {early} then {late}")
        };
        LEVELS.into_iter().enumerate().map(check).collect::<Vec<_>>().join(", ")
    }
}

//! `loadgen verify`, which records a history of conflicting operations during the whole run and checks it.

use crate::cluster::{Aborted, Cluster, RECOVERY};
use crate::findings::Failure;
use ringkeeper_test_harness::process::{KillOnDrop, kill_with_parent};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Instant;

pub struct HistoryCheck {
    process: KillOnDrop,
    output: PathBuf,
}

impl HistoryCheck {
    /// Starts the clients, and waits until they work.
    pub fn start(cluster: &Cluster<'_>, seed: u64) -> Result<HistoryCheck, Aborted> {
        let dir = cluster.servers[0].dir();
        let (history, output) = (dir.join("history.jsonl"), dir.join("loadgen.log"));
        let file = File::create(&output).unwrap();
        let mut command = Command::new(crate::loadgen());
        command.args(["verify", "--quiet", "--keep", "--clients", "10", "--rate", "60", "--duration", "24h"]);
        command.args(["--depth", "24"]);
        command.args(["--session-timeout", "20s", "--connect-timeout", "5s", "--seed", &seed.to_string()]);
        command.args(["--servers", &cluster.servers.hosts(), "--history"]).arg(&history);
        command.stdin(Stdio::null()).stdout(file.try_clone().unwrap()).stderr(file);
        kill_with_parent(&mut command);
        let check = HistoryCheck { process: KillOnDrop(command.spawn().unwrap()), output };
        match cluster.poll(RECOVERY, || fs::metadata(&history).ok().filter(|file| file.len() > 0))? {
            Some(_) => Ok(check),
            None => Err(cluster.abort(Failure::History, format!("loadgen does not begin: {}", check.output()))),
        }
    }

    /// Ends the load. loadgen then reads all znodes from every server, and checks the history.
    pub fn finish(mut self, cluster: &Cluster<'_>) -> Result<(), Aborted> {
        let began = Instant::now();
        let _ = kill_process(Pid::from_child(&self.process.0), Signal::INT);
        cluster.poll(2 * RECOVERY, || self.process.0.try_wait().unwrap())?;
        let output = self.output();
        // loadgen's own timeouts use the wall clock.
        let is_excused = !output.contains("VIOLATED") && cluster.conditions.was_starved_since(began);
        if !output.contains("No consistency violations found") && !is_excused {
            cluster.findings.fail(Failure::History, "loadgen", output);
        }
        Ok(())
    }

    fn output(&self) -> String {
        fs::read_to_string(&self.output).unwrap()
    }
}

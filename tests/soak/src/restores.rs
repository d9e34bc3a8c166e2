//! An operator who deletes a subtree and restores it, again and again, whatever fault is under way.

use crate::Soak;
use crate::cluster::{Aborted, Cluster, RECOVERY};
use crate::findings::{Failure, Findings};
use ringkeeper_test_harness::Suite;
use ringkeeper_test_harness::process::kill_with_parent;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

const ZNODES: usize = 300;

pub struct Restores {
    hosts: String,
    admins: Vec<SocketAddr>,
    dir: PathBuf,
}

impl Restores {
    /// Fills the subtree, and saves a snapshot.
    pub fn prepare(cluster: &Cluster<'_>) -> Result<Restores, Aborted> {
        let admins = cluster.servers.iter().map(|server| server.admin()).collect();
        let this = Restores { hosts: cluster.servers.hosts(), admins, dir: cluster.servers[0].dir().to_owned() };
        let (server, admin) = (cluster.servers[0].addr(), this.admins[0]);
        let prepared = this
            .run(&Soak::binary(), &format!("members -s {server} finalize"))
            .and_then(|_| {
                this.run(&crate::loadgen(), &format!("fill --servers {server} -n {ZNODES} --prefix /restored"))
            })
            .and_then(|_| this.run(&Soak::binary(), &format!("backup --server {admin} --to subtree.snap")));
        prepared.map(|_| this).map_err(|error| cluster.abort(Failure::Restore, error))
    }

    /// Repeats the mistake and its repair. A fault may fail either.
    pub fn repeat(&self, findings: &Findings, is_over: impl Fn() -> bool) {
        for admin in self.admins.iter().cycle().take_while(|_| !is_over()) {
            let _ = self.run(&Soak::binary(), &format!("cli -s {} deleteall /restored", self.hosts));
            findings.count(if self.restore(*admin).is_ok() { "restores" } else { "interrupted restores" });
            std::thread::sleep(Duration::from_secs(1));
        }
    }

    /// Checks that one more run completes the last one, and that another finds nothing to do.
    pub fn finish(&self, cluster: &Cluster<'_>) -> Result<(), Aborted> {
        cluster.poll(RECOVERY, || self.restore(self.admins[0]).ok())?;
        match self.restore(self.admins[0]) {
            Ok(result) if result.contains(r#""last_zxid":null"#) => Ok(()),
            Ok(output) | Err(output) => Err(cluster.abort(Failure::Restore, output)),
        }
    }

    fn restore(&self, admin: SocketAddr) -> Result<String, String> {
        self.run(
            &Soak::binary(),
            &format!("restore --server {admin} --from subtree.snap --path /restored --json --yes"),
        )
    }

    fn run(&self, program: &Path, arguments: &str) -> Result<String, String> {
        // A server may stay paused if the run is aborted.
        let mut command = Command::new("timeout");
        command.arg("60").arg(program).args(arguments.split(' ')).current_dir(&self.dir).stdin(Stdio::null());
        kill_with_parent(command.env("RINGKEEPER_AUTH", "digest:super:admin"));
        let output = command.output().unwrap();
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            false => Err(format!("{arguments}: {}", String::from_utf8_lossy(&output.stderr))),
        }
    }
}

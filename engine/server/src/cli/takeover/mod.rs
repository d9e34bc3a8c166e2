//! `ringkeeper takeover`: takes over a running ZooKeeper ensemble.
//!
//! The *old* servers run ZooKeeper, and the *new* ones Ringkeeper. Each new server replicates ZooKeeper's data into its
//! *copy*. A *fence* keeps a stopped old server from restarting, and its *receipt* proves that to the new servers.

mod back;
mod check;
mod cutover;
mod download;
mod fence;
mod flags;
mod new_server;
mod next_step;
mod old_status;
mod output;
mod preflight;
mod requests;
mod round;
mod status;
mod survey;
mod undo;

use super::Failure;
use clap::Subcommand;
use std::process::ExitCode;

const EXAMPLES: &str = "\
Examples:
  Dry run: show what would be copied, and whether Ringkeeper supports it:
    ringkeeper takeover check --from zk1:2888:3888,zk2:2888:3888,zk3:2888:3888
  Show the progress of the new servers, which have takeover.from in their configuration:
    ringkeeper takeover status --to rk1:8080,rk2:8080,rk3:8080
  On each old machine, while ZooKeeper is still running:
    ringkeeper takeover fence /etc/zookeeper/conf/zoo.cfg --to rk1:8080,rk2:8080,rk3:8080 --dry-run
  On each old machine, after stopping ZooKeeper:
    ringkeeper takeover fence /etc/zookeeper/conf/zoo.cfg --to rk1:8080,rk2:8080,rk3:8080
  Roll back before Ringkeeper has taken over, then start ZooKeeper again:
    ringkeeper takeover fence /etc/zookeeper/conf/zoo.cfg --undo
  Roll back after the takeover: run this on each old machine, then start ZooKeeper again:
    ringkeeper takeover back /etc/zookeeper/conf/zoo.cfg
  Make session passwords random, once a rollback no longer has to keep the sessions:
    ringkeeper members -s rk1:2181 finalize

See docs/guides/migration.md for the full procedure.
Exit status: 0 success, 1 rejected or failed, 2 invalid command line.";

/// Take over a running ZooKeeper ensemble, with its sessions and locks
#[derive(Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum Action {
    Check(check::Arguments),
    Status(status::Arguments),
    Fence(fence::Arguments),
    Back(back::Arguments),
}

pub(super) fn run(action: &Action) -> Result<ExitCode, Failure> {
    let result = match action {
        Action::Check(arguments) => check::run(arguments),
        Action::Status(arguments) => status::run(arguments),
        Action::Fence(arguments) => fence::run(arguments),
        Action::Back(arguments) => back::run(arguments),
    };
    Ok(result?)
}

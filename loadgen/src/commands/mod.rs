//! The list of commands. They are independent of each other, except that `check`, `compare` and `run --generator` run
//! other commands.
//!
//! To add one, follow "Adding a command" at the top of `loadgen/src/main.rs`.

mod check;
pub mod command;
mod compare;
mod distance;
pub mod exit_code;
mod failover;
mod fill;
mod neighbours;
mod probe;
mod report;
mod run;
mod self_test;
mod sessions;
mod verify;
mod watch;

use clap::Subcommand;
use command::Command;

/// Defines [`AnyCommand`] and its dispatch from one list.
macro_rules! commands {
    ($($name:ident($args:ty),)*) => {
        /// The commands.
        #[derive(Debug, Subcommand)]
        pub enum AnyCommand {
            $($name(Box<$args>),)*
        }

        impl AnyCommand {
            pub fn into_command(self) -> Box<dyn Command> {
                match self {
                    $(AnyCommand::$name(args) => args,)*
                }
            }
        }
    };
}

// The help lists the commands in this order: first the four that most users need. `SelfTest` becomes
// `loadgen self-test`.
commands! {
    Check(check::args::CheckArgs),
    Run(run::args::RunArgs),
    Failover(failover::args::FailoverArgs),
    Compare(compare::args::CompareArgs),
    Report(report::ReportArgs),
    Fill(fill::FillArgs),
    Verify(verify::args::VerifyArgs),
    Probe(probe::ProbeArgs),
    Watch(watch::WatchArgs),
    Sessions(sessions::SessionsArgs),
    Neighbours(neighbours::args::NeighboursArgs),
    Distance(distance::args::DistanceArgs),
    SelfTest(self_test::SelfTestArgs),
    Worker(run::worker::WorkerArgs),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use crate::results::metric::Unit;
    use crate::results::threshold::Metrics;
    use clap::CommandFactory;

    /// Checks the units of a command's metrics, and that the `invalid` names are rejected. Names are separated by
    /// spaces, so a leading space adds the empty name.
    fn check_names<F: Metrics>(times: &str, numbers: &str, invalid: &str) {
        let find = |name: &str| F::metrics().into_iter().find(|metric| metric.key == name);
        let is_time = |name: &str| find(name).map(|metric| matches!(metric.unit, Unit::Time(_)));
        for (names, expected) in [(times, Some(true)), (numbers, Some(false)), (invalid, None)] {
            for name in names.split(' ').filter(|_| !names.is_empty()) {
                assert_eq!(is_time(name), expected, "{name:?}");
            }
        }
    }

    #[test]
    fn every_metric_in_the_help_is_a_valid_threshold() {
        let run = "p50 p99.9 max get.p99 set.p99.9 ping.max";
        check_names::<crate::results::measured::Measured>(
            run,
            "rate errors unsent unanswered cpu",
            " p98 got.p99 get.rate get",
        );
        let sessions = "opened lost expired failed-attempts memory core";
        check_names::<sessions::SessionsResults>(
            "ping.p99.9 back.max all-back",
            sessions,
            " back ping.p98 all-back.p99",
        );
        check_names::<watch::WatchResults>("sent.max answered.p99.9 last.p99", "rate cpu", " last sent.p98 rate.p99");
        let probe = "uring-dsync.p99 buffered.p99.9 loopback.p50 wake.max timer.p99 server.p99.99";
        check_names::<probe::ProbeResults>(probe, "", " uring-dsync disk.p99 wake.p98");
        let self_test = "p50 p99 p99.9 max service.p50 service.max";
        check_names::<self_test::SelfTestResults>(self_test, "rate cpu", " mean p98 service");
        let distance = "round-trips leader-changes lost expired";
        check_names::<distance::results::DistanceResults>(
            "writes.p99 reads.max without-leader without-follower back",
            distance,
            " writes back.p50",
        );
        let failover = "write-gap.p50 detect.p90 elect.max survivor-gap.p99 back.max";
        let counts = "survivor-losses survivor-unknown losses unknown expired errors";
        check_names::<failover::results::FailoverResults>(
            failover,
            counts,
            " write-gap write-gap.p98 gap.p99 losses.p99",
        );
    }

    #[test]
    fn every_command_that_connects_has_the_shared_options() {
        use ringkeeper_connect::{FLAGS, VARIABLES};
        // A worker gets the options of `run` on its standard input.
        const WITHOUT_EXISTING_SERVERS: &[&str] = &["distance", "self-test", "report", "worker"];
        let cli = Cli::command();
        for command in cli.get_subcommands().filter(|command| !WITHOUT_EXISTING_SERVERS.contains(&command.get_name())) {
            let name = command.get_name();
            assert!(!command.has_subcommands(), "{name}: check its subcommands too");
            // `compare` starts the servers of its file, and so takes only credentials, and only as flags.
            for (flag, variable) in FLAGS.into_iter().zip(VARIABLES).skip(usize::from(name == "compare")) {
                let has_flag =
                    |option: &&clap::Arg| option.get_long_and_visible_aliases().unwrap_or_default().contains(&flag);
                let option = command.get_arguments().find(has_flag).unwrap_or_else(|| panic!("{name} lacks --{flag}"));
                let help = option.get_help().unwrap().to_string();
                assert_eq!(help.contains(variable), name != "compare", "{name} --{flag}: {help}");
            }
        }
    }
}

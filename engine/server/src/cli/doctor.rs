//! `ringkeeper doctor`: the command line of [`crate::doctor`].

use super::config_loading::{ConfigFile, available_cores, read_inputs};
use super::progress::StatusLine;
use super::{Failure, print};
use crate::doctor::{DoctorOptions, Severity, examine};
use anyhow::Context as _;
use clap::{Args, value_parser};
use ringkeeper_config::{Config, Inputs, Problems, SettingFlag, Settings, keys};
use ringkeeper_core::text::escape_controls_in_lines;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;
use std::io;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Exit status if a warning was found and `--fail-if warning` was given.
const EXIT_WARNING: u8 = 3;
/// Exit status if an error was found.
const EXIT_ERROR: u8 = 4;
/// 128 + SIGINT, by shell convention.
const EXIT_INTERRUPTED: u8 = 130;

/// Directory that is examined if none is given.
const DEFAULT_DATA_DIR: &str = "/var/lib/ringkeeper";

const EXAMPLES: &str = "\
Examples:
  Check this host for a server with its data in /var/lib/ringkeeper:
    ringkeeper doctor
  Check the directories, ports and other servers of a configuration file:
    ringkeeper doctor /etc/ringkeeper/zoo.cfg
  Run as the server's user, who may have fewer permissions than root:
    sudo -u ringkeeper ringkeeper doctor /etc/ringkeeper/zoo.cfg
  Test a candidate disk thoroughly:
    ringkeeper doctor --data-dir /mnt/candidate --writes 5000
  In a provisioning script, print facts, findings and recommended settings as JSON:
    ringkeeper doctor /etc/ringkeeper/zoo.cfg --json --fail-if warning > doctor.json

The checks cover io_uring, the kernel, the clock and the tuned profile; CPUs, their frequency, quotas and other load; memory, swap and
huge pages; the file system, direct I/O, write cache, I/O scheduler and free space of the data and log directories;
transaction log write latency with the configured driver; resource limits, including those of the systemd unit; and
whether the server's ports are free and the other servers are reachable. Each finding says what was found, why it
matters and what to do.

The command changes nothing. To measure write latency, it writes about 16 MiB to a temporary directory next to the
transaction log, and then removes it.

Severities: an error means that the server will not start or cannot keep its guarantees, a warning that it is slower
or less safe than it could be; a note is for information. Every flag of `ringkeeper serve` is also accepted.

Exit status: 0 no finding reaches the `--fail-if` severity, 3 warning (with `--fail-if warning`), 4 error, 130
interrupted; 1 doctor itself failed, 2 invalid command line.";

/// Check whether this host is ready to run a server, and recommend improvements
#[derive(Args)]
#[command(args = super::setting_flags::definitions().into_iter().map(|flag| flag.hide(true)), after_help = EXAMPLES)]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    /// Print the findings, recommended settings and host facts as JSON
    #[arg(long)]
    json: bool,
    /// Lowest severity that causes a non-zero exit status
    #[arg(long, value_name = "SEVERITY", default_value = "error", value_parser = ["warning", "error"])]
    fail_if: String,
    /// Number of transaction log writes to time, for at most 15 s; 0 skips the test and writes nothing
    #[arg(long, value_name = "N", default_value_t = 300, value_parser = value_parser!(u32).range(0..=100_000))]
    writes: u32,
    /// The systemd unit that starts the server
    #[arg(long, value_name = "NAME", default_value = "ringkeeper.service")]
    unit: String,
}

pub(super) fn run(arguments: &Arguments, flags: &[SettingFlag]) -> Result<ExitCode, Failure> {
    let inputs = read_inputs(&arguments.file, flags)?;
    // The flag guards no other data, so relaxed ordering is enough.
    let stop = Arc::new(AtomicBool::new(false));
    install_signal_handlers(&stop).context("cannot install signal handlers")?;
    let mut progress = StatusLine::new();
    let show_progress = |done: u32, total: u32| progress.show(&format!("timing log writes: {done} of {total}"));
    let report = examine(&run_config_checks(arguments, inputs, &stop), show_progress);
    drop(progress);
    if stop.load(Ordering::Relaxed) {
        eprintln!("interrupted");
        return Ok(ExitCode::from(EXIT_INTERRUPTED));
    }
    let print_status =
        print(&if arguments.json { report.json() } else { escape_controls_in_lines(&report.text()).into_owned() });
    Ok(match report.highest_severity() {
        _ if print_status != ExitCode::SUCCESS => print_status,
        Severity::Error => ExitCode::from(EXIT_ERROR),
        Severity::Warning if arguments.fail_if == "warning" => ExitCode::from(EXIT_WARNING),
        _ => ExitCode::SUCCESS,
    })
}

/// Loads the configuration and runs `machine::check`, so call it before any thread starts. Returns the results as input
/// for `examine`.
fn run_config_checks(arguments: &Arguments, mut inputs: Inputs, stop: &Arc<AtomicBool>) -> DoctorOptions {
    // Problems are ignored here, because loading the configuration below reports them. The directories are examined
    // even if other settings are invalid.
    let settings = Settings::resolve(&inputs, &mut Problems::default());
    let path_setting = |key| settings.text(key).map(PathBuf::from);
    let data_dir = path_setting(&keys::DATA_DIR).unwrap_or_else(|| {
        // Without a file, the default directory completes the configuration. A file that lacks one stays invalid.
        if inputs.file.is_none() {
            inputs.flags.push(SettingFlag::new(keys::DATA_DIR.name, DEFAULT_DATA_DIR, "(default location)"));
        }
        PathBuf::from(DEFAULT_DATA_DIR)
    });
    let config = Config::load(&inputs, available_cores());
    // The host checks need a valid configuration. The errors of an invalid one are reported through `config`.
    let findings = config.as_ref().map(|(config, _)| super::machine::check(config)).unwrap_or_default();
    DoctorOptions {
        config,
        host_errors: findings.errors.into_iter().map(|(_, error)| error).collect(),
        host_warnings: findings.warnings,
        certificates: findings.certificates,
        log_dir: path_setting(&keys::DATA_LOG_DIR).unwrap_or_else(|| data_dir.clone()),
        data_dir,
        unit: arguments.unit.clone(),
        writes: arguments.writes,
        stop: Arc::clone(stop),
    }
}

/// The first signal stops the latency test, so that its files are removed. The second one exits at once.
fn install_signal_handlers(stop: &Arc<AtomicBool>) -> io::Result<()> {
    for signal in [SIGINT, SIGTERM] {
        flag::register_conditional_shutdown(signal, i32::from(EXIT_INTERRUPTED), Arc::clone(stop))?;
        flag::register(signal, Arc::clone(stop))?;
    }
    Ok(())
}

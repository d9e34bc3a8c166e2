//! `loadgen`: measures a ZooKeeper-compatible ensemble from the client's side of the wire.
//!
//! The code that runs for every request (sessions, the event loop, workloads, histograms) is in [`loadgen_driver`].
//! To see how a benchmark is measured, read `commands/run/mod.rs`, `measurement/load.rs` and `results/measured.rs`.
//!
//! # Layers
//!
//! A module imports only those before it in this list, and no folder has an import cycle. `.ci/layers` checks both.
//!
//! | Module | Job |
//! |---|---|
//! | `units` | parses and formats durations, counts and sizes |
//! | `arguments` | flags and value parsers that several commands share |
//! | `machine` | CPU accounting, and the description and baseline latencies of this machine |
//! | `servers` | queries, starts and stops servers |
//! | `faults` | injects a fault into a server, and undoes it |
//! | `measurement` | prepares znodes, runs a load, and adds up what it recorded |
//! | `results` | the JSON document, metrics, thresholds, verdicts and the exit status |
//! | `reports` | turns documents into pages, tables and charts |
//! | `commands` | one module for each command, and the list of them |
//! | `cli` | parses the command line, and prints the help |
//! | `signals` | turns signals into a request to stop |
//!
//! # Adding a command
//!
//! 1. Write `commands/NAME.rs`: a struct of flags that derives `clap::Args` and `Debug`, has examples as its
//!    `after_long_help`, and implements [`commands::command::Command`]. `commands/fill.rs` is a short model.
//! 2. In `commands/mod.rs`, declare the module and add it to the list. If it connects to no server, also exempt it from
//!    the test of the connection options in that file.
//! 3. Record its flags in `tests/surface.txt`: `WRITE_SURFACE=1 cargo test -p loadgen --test all released_surface`.

/// Replaces the standard macro, which panics if standard error is gone, as after a lost ssh connection. A command must
/// still write its results and clean up.
macro_rules! eprintln {
    ($($argument:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), $($argument)*);
    }};
}

mod arguments;
mod cli;
mod commands;
mod faults;
mod machine;
mod measurement;
mod reports;
mod results;
mod servers;
mod signals;
mod units;

use cli::Cli;
use commands::exit_code::{EXIT_ERROR_REPLIES, EXIT_INTERRUPTED, EXIT_THRESHOLD_VIOLATED};
use loadgen_driver::engine::{Failure, Stop};
use results::status::Exit;
use ringkeeper_config::secret::redact_embedded;
use ringkeeper_protocol::text::escape_controls_in_lines;
use std::process::ExitCode;

fn main() -> ExitCode {
    let command = Cli::parse_or_exit();
    let stop = Stop::default();
    if let Err(error) = signals::install(&stop) {
        eprintln!("loadgen: cannot install signal handlers: {error}");
        return ExitCode::FAILURE;
    }
    match command.run(&stop) {
        Ok(Exit::Success) => ExitCode::SUCCESS,
        Ok(Exit::Failed) => ExitCode::FAILURE,
        Ok(Exit::ErrorReplies) => ExitCode::from(EXIT_ERROR_REPLIES),
        Ok(Exit::ThresholdViolated) => ExitCode::from(EXIT_THRESHOLD_VIOLATED),
        Ok(Exit::Interrupted) => {
            eprintln!("loadgen: interrupted");
            ExitCode::from(EXIT_INTERRUPTED)
        }
        Err(error) if matches!(error.downcast_ref(), Some(Failure::Interrupted)) => {
            eprintln!("loadgen: interrupted before anything was measured");
            ExitCode::from(EXIT_INTERRUPTED)
        }
        Err(error) => {
            eprintln!("loadgen: {}", escape_controls_in_lines(&redact_embedded(&format!("{error:#}"))));
            ExitCode::FAILURE
        }
    }
}

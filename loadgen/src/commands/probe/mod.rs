//! `loadgen probe`: measures the machine's baseline latencies, which are lower bounds for those of a server.

mod args;
mod results;
mod summary;

pub use args::ProbeArgs;
pub use results::ProbeResults;
pub use summary::describe_baseline;

use crate::arguments::addresses::resolve;
use crate::arguments::credentials::Variables;
use crate::commands::command::Command;
use crate::machine::description::Machine;
use crate::machine::round_trip::{self, ServerRoundTrip};
use crate::machine::{disk, wake};
use crate::results::document::Document;
use crate::results::status::{Exit, Status};
use anyhow::Result;
use loadgen_driver::engine::Stop;
use std::path::Path;
use std::time::SystemTime;

/// Number of samples of each kind of round trip and wake-up.
const SAMPLES: u32 = 5_000;

impl Command for ProbeArgs {
    fn resolve_connection(&mut self, variables: Variables) -> Result<(), String> {
        // RINGKEEPER_SERVERS alone must not make the probe connect.
        if self.servers.is_empty() {
            return Ok(());
        }
        self.servers = self.credentials.load_with_servers(&self.servers, None, variables)?;
        Ok(())
    }

    fn run(&self, stop: &Stop) -> Result<Exit> {
        probe(self, stop)
    }
}

fn probe(args: &ProbeArgs, stop: &Stop) -> Result<Exit> {
    let started = SystemTime::now();
    let servers = resolve(&args.servers)?;
    let mut results = measure(&args.dir, args.writes, stop)?;
    for (name, address) in args.servers.iter().zip(servers) {
        match round_trip::to_server(address, &args.credentials.security, SAMPLES, stop) {
            Ok(trip) => results.servers.push(ServerRoundTrip { server: name.clone(), trip }),
            Err(error) => results.failures.push(format!("round trip to {name}: {error:#}")),
        }
    }
    // After an interrupt, other failures are its consequences.
    results.status = if stop.is_set() { Status::Interrupted } else { Status::of(&results.failures, false) };
    let document = Document::new("probe", started, args, results).on_disk_of(&args.dir);
    let results = &document.result;
    document.publish(&args.files, &summary::summary(&args.dir, results), started, &results.named_latencies())?;
    Ok(args.limits.check(results.status, results))
}

/// Measures the machine without a server: the file system of `dir`, loopback, wake-ups.
pub fn measure(dir: &Path, writes: u32, stop: &Stop) -> Result<ProbeResults> {
    let disk = disk::measure(dir, writes, stop)?;
    Ok(ProbeResults {
        status: Status::Complete,
        failures: Vec::new(),
        machine: Machine::probe(dir),
        disk,
        loopback: round_trip::over_loopback(SAMPLES, stop)?,
        wake: wake::measure(SAMPLES, stop),
        servers: Vec::new(),
    })
}

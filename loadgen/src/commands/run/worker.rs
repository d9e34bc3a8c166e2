//! `loadgen worker`: runs one load thread on behalf of `run --generator` on another machine.

use super::args::RunArgs;
use super::runner::Run;
use super::worker_protocol::{Assignment, PROTOCOL_VERSION, Report, Start, send, spawn_line_reader};
use crate::arguments::addresses::resolve;
use crate::arguments::credentials::Variables;
use crate::commands::command::Command;
use crate::machine::cpu;
use crate::measurement::prepare::TreeSetup;
use crate::measurement::progress::LiveLine;
use crate::measurement::setup::raise_open_file_limit;
use crate::results::status::Exit;
use anyhow::{Context, Result, anyhow};
use clap::{Args, Parser};
use loadgen_driver::engine::{Clock, Failure, Stop};
use loadgen_driver::keyspace::KeySpace;
use loadgen_driver::recorder::{Message, Window};
use std::sync::mpsc::{Receiver, Sender, channel};

// Parses `Assignment::options`.
#[derive(Parser)]
#[command(no_binary_name = true)]
struct Options {
    #[command(flatten)]
    run: RunArgs,
}

/// Generates part of the load for `run --generator`.
#[derive(Debug, Args)]
#[command(hide = true)]
pub struct WorkerArgs {}

impl Command for WorkerArgs {
    fn run(&self, stop: &Stop) -> Result<Exit> {
        worker(stop)
    }
}

fn worker(stop: &Stop) -> Result<Exit> {
    if let Err(error) = run_assignment(stop) {
        let in_flight = error.downcast_ref().map_or(0, Failure::in_flight);
        send(&mut std::io::stdout(), &Report::Failed { error: format!("{error:#}"), in_flight })?;
        return Ok(Exit::Failed);
    }
    Ok(Exit::Success)
}

fn run_assignment(stop: &Stop) -> Result<()> {
    let line =
        std::io::stdin().lines().next().context("`loadgen worker` is started by `loadgen run --generator`")??;
    // Only another version sends a line that does not parse. The parse error is omitted: it could quote a password.
    let assignment =
        serde_json::from_str(&line).ok().filter(|assignment: &Assignment| assignment.protocol == PROTOCOL_VERSION);
    let Assignment { options, id, worker, workers, .. } = assignment.context("its version of loadgen differs")?;
    let mut options = Options::try_parse_from(options)
        .map_err(|error| anyhow!("{}", crate::arguments::parse_error::error_message(&error)))?;
    // Kerberos is configured while there is only one thread.
    options.run.load_workload_and_credentials(Variables::Ignore).map_err(anyhow::Error::msg)?;
    let stop_at_eof = stop.clone();
    let input = &spawn_line_reader(std::io::stdin(), move || stop_at_eof.set());
    let mut plan = options.run.plan().map_err(anyhow::Error::msg)?;
    plan.threads = workers;
    raise_open_file_limit(plan.connections.div_ceil(workers))?;
    let keys = KeySpace::new(&plan.prefix, plan.keys, plan.keys_per_parent)?;
    let servers = resolve(&plan.target.servers)?;
    let setup = TreeSetup { target: &plan.target, servers: &servers, keys: &keys, clock: Clock::start(), quiet: true };
    let seed = plan.seed.context("the assignment has no seed")?;
    let live = LiveLine::new(true, None);
    let run = Run { plan: &plan, setup: &setup, seed, id, stop, live };
    let load_spec = run.load_spec(plan.rate, plan.warmup, plan.span());
    // The step is 0 because the coordinator has already added it to `id`.
    let new_workload = run.workload_factory(0);
    let (sender, messages) = channel();
    std::thread::scope(|scope| {
        let thread = load_spec.spawn(scope, worker, sender, &new_workload);
        let reported = forward_messages(&messages, &thread.start_signal, input, load_spec.clock);
        // Also ends a load whose coordinator is gone.
        stop.set();
        reported
    })
}

/// Translates between the load thread and the coordinator.
fn forward_messages(
    messages: &Receiver<Message>,
    start_signal: &Sender<Window>,
    input: &Receiver<String>,
    clock: Clock,
) -> Result<()> {
    let out = &mut std::io::stdout();
    let mut window_start = 0;
    let mut cpu_before = cpu::of_self();
    for message in messages {
        match message {
            Message::Opened(0) => {}
            Message::Opened(sessions) => send(out, &Report::Opened { sessions })?,
            Message::Ready => {
                send(out, &Report::Ready {})?;
                // The coordinator closes the input if it abandons the measurement.
                let Ok(line) = input.recv() else { break };
                let window = serde_json::from_str::<Start>(&line)?.0.rebased(0, clock.now());
                window_start = window.start;
                cpu_before = cpu::of_self();
                start_signal.send(window)?;
            }
            Message::Interval { mut interval, .. } => {
                let cpu_now = cpu::of_self();
                let cpu = cpu_now.since(&std::mem::replace(&mut cpu_before, cpu_now));
                interval.move_origin(window_start, 0);
                send(out, &Report::Interval { interval, cpu })?;
            }
            Message::Done { ended, last_reply, .. } => {
                let last_reply = last_reply.saturating_sub(window_start);
                return send(out, &Report::Done { ended: ended?, last_reply });
            }
        }
    }
    Ok(())
}

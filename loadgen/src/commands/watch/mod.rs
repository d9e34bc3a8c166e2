//! `loadgen watch`: measures how fast one change reaches many watchers.

pub mod args;
mod client;
pub mod results;
mod round;
mod summary;

use crate::arguments::addresses::resolve;
use crate::arguments::credentials::Variables;
use crate::commands::command::Command;
use crate::machine::cpu;
use crate::measurement::prepare::TreeSetup;
use crate::measurement::progress::Progress;
use crate::measurement::seed::seed_from;
use crate::measurement::setup::prepare_resources;
use crate::results::document::Document;
use crate::results::status::{Exit, Status};
use anyhow::Result;
use args::WatchArgs;
use client::{Client, Role};
use loadgen_driver::engine::pool::{ReconnectingSession, SessionPool};
use loadgen_driver::engine::{Clock, MAX_HANDSHAKES, Nanos, SECOND, Stop};
use loadgen_driver::keyspace::KeySpace;
use loadgen_driver::random::Random;
use results::WatchResults;
use round::{WRITER_INDEX, run_round};
use std::time::SystemTime;
use summary::summary;

const CLOSE_TIMEOUT: Nanos = SECOND;

impl Command for WatchArgs {
    fn resolve_connection(&mut self, variables: Variables) -> Result<(), String> {
        self.target.load(variables)
    }

    fn run(&self, stop: &Stop) -> Result<Exit> {
        watch(self, stop)
    }
}

fn watch(args: &WatchArgs, stop: &Stop) -> Result<Exit> {
    let started = SystemTime::now();
    let servers = resolve(&args.target.servers)?;
    let watchers = usize::try_from(args.watchers)?;
    prepare_resources(watchers + 1, &args.output)?;
    let clock = Clock::start();
    let keys = KeySpace::new(&args.prefix, 1, 1)?;
    let node = format!("{}/watched-{:08x}", args.prefix, (seed_from(started) >> 8) as u32);
    let setup = TreeSetup { target: &args.target, servers: &servers, keys: &keys, clock, quiet: args.output.quiet };
    setup.prepare(stop, |tree| {
        tree.create_prefix()?;
        tree.create(std::slice::from_ref(&node))?;
        tree.sync(&node)
    })?;
    let watcher_role = if args.persistent { Role::PersistentWatcher } else { Role::OneShotWatcher };
    let new_session = |index: usize| {
        let role = if index == WRITER_INDEX { Role::Writer } else { watcher_role };
        ReconnectingSession::new(Client::new(role), index % servers.len(), Random::new(index as u64))
    };
    let connect_options = args.target.connect_options(servers.clone());
    let mut pool = SessionPool::new(connect_options, (0..=watchers).map(new_session), node.clone(), clock)?;
    pool.max_handshakes = MAX_HANDSHAKES;
    pool.reconnects = false;
    let results = measure(args, &mut pool, stop);
    // Errors of a session that is being closed do not matter.
    let _ = pool.close(CLOSE_TIMEOUT);
    // An interrupt that ended the rounds must not stop the cleanup.
    let removed = setup.prepare(&Stop::default(), |tree| {
        tree.remove(std::slice::from_ref(&node))?;
        tree.remove(std::slice::from_ref(&args.prefix))
    });
    if let Err(failure) = removed {
        eprintln!("loadgen: {node} was not deleted: {failure}");
    }
    let document = Document::new("watch", started, args, results);
    let results = &document.result;
    let latencies = [
        ("from_sending".to_owned(), &results.from_sending_us),
        ("from_answer".to_owned(), &results.from_answer_us),
        ("last_event".to_owned(), &results.last_event_us),
    ];
    document.publish(&args.output.files, &summary(args, results), started, &latencies)?;
    Ok(args.limits.check(results.status, results))
}

fn measure(args: &WatchArgs, pool: &mut SessionPool<Client>, stop: &Stop) -> WatchResults {
    let mut results = WatchResults::default();
    // The process IDs were valid at the start. If a server has exited since, the CPU time is left out.
    let read_server_usage = || cpu::of_processes(&args.output.server_pid).ok();
    let mut usage_after_warmup = None;
    let mut total_delivery_time = 0;
    let mut progress = Progress::new("changes", args.warmup + args.rounds, args.output.quiet);
    for number in 0..args.warmup + args.rounds {
        if number == args.warmup {
            usage_after_warmup = read_server_usage();
        }
        match run_round(pool, stop) {
            Ok(round) if number >= args.warmup => {
                results.add(&round);
                total_delivery_time += round.delivery_time();
            }
            Ok(_) => {}
            // The interrupt is the cause of this error.
            Err(_) if stop.is_set() => break,
            Err(error) => {
                results.failures.push(format!("{error:#}"));
                break;
            }
        }
        progress.advance(1);
    }
    progress.finish();
    let events = results.events as f64;
    results.status = Status::of(&results.failures, stop.is_set());
    results.events_per_second = if total_delivery_time > 0 { events * 1e9 / total_delivery_time as f64 } else { 0.0 };
    if !args.output.server_pid.is_empty()
        && results.events > 0
        && let Some((before, after)) = usage_after_warmup.zip(read_server_usage())
    {
        results.server_cpu_us_per_event = Some(after.cpu.since(&before.cpu).total_us() / events);
    }
    results
}

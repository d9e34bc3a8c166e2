//! `loadgen watch`: measures how fast one change reaches many watchers.

use crate::arguments::addresses::resolve;
use crate::arguments::credentials::Variables;
use crate::arguments::output::OutputArgs;
use crate::arguments::target::TargetArgs;
use crate::arguments::values::{positive_count, prefix};
use crate::commands::command::Command;
use crate::machine::cpu;
use crate::measurement::error_codes::error_name;
use crate::measurement::prepare::TreeSetup;
use crate::measurement::progress::Progress;
use crate::measurement::seed::seed_from;
use crate::measurement::setup::{check_interrupt, prepare_resources};
use crate::results::document::Document;
use crate::results::metric::Metric;
use crate::results::status::{Exit, Status};
use crate::results::summary::footer;
use crate::results::threshold::{Metrics, Thresholds};
use crate::units::count;
use anyhow::{Result, bail};
use clap::Args;
use loadgen_driver::engine::pool::{ReconnectingSession, SessionHandler, SessionPool};
use loadgen_driver::engine::{
    CheckResult, Clock, Connection, ConnectionEvent, InFlight, MAX_HANDSHAKES, Nanos, OpKind, SECOND, Stop,
};
use loadgen_driver::keyspace::KeySpace;
use loadgen_driver::random::Random;
use loadgen_driver::times::Times;
use ringkeeper_protocol::jute::{Request, SetData};
use serde::Serialize;
use std::borrow::Cow;
use std::time::SystemTime;

const CLOSE_TIMEOUT: Nanos = SECOND;

/// Time limit for connecting and setting the watches of a round, and again for its events.
const PHASE_TIMEOUT: Nanos = 30 * SECOND;

/// Index of the session that changes the znode.
const WRITER_INDEX: usize = 0;

/// ZooKeeper's `AddWatchMode.PERSISTENT`.
const PERSISTENT_MODE: i32 = 0;
/// The version of an unconditional write.
const ANY_VERSION: i32 = -1;

const EXAMPLES: &str = "\
Examples:
  1,000 watchers on three servers, and 100 changes:
      loadgen watch -s 127.0.0.1:2181,127.0.0.1:2182,127.0.0.1:2183 --watchers 1000 --rounds 100

  The same with persistent watches (addWatch: Ringkeeper, ZooKeeper 3.6 and later), and the server's
  CPU time:
      loadgen watch -s 127.0.0.1:2181 --watchers 1000 --persistent \\
          --server-pid $(pgrep -d, ringkeeper)

  In continuous integration: exit status 4 if the last of 1,000 watchers is notified too late:
      loadgen watch -s 127.0.0.1:2181 --watchers 1000 --fail-if 'last.p99 > 50ms'

In each round, all sessions watch one znode and an additional session changes it. The latency of
each event is measured twice: from when the change was sent, and from its response. An event that
arrives before the response counts as zero in the second measurement.

Metrics for --fail-if: sent (from sending a change to an event), answered (from the response to an
event) and last (from sending to the last event of a round) with .mean, .p50, .p90, .p99, .p99.9,
.p99.99 or .max; rate (events per second during delivery) and cpu (server CPU microseconds per
event, with --server-pid).";

/// Measures watch latency: how quickly one change reaches many watchers
#[derive(Clone, Debug, Args, Serialize)]
#[command(after_long_help = EXAMPLES)]
pub struct WatchArgs {
    #[command(flatten)]
    #[serde(flatten)]
    pub target: TargetArgs,
    /// Number of watching sessions, assigned to the servers round-robin.
    #[arg(short = 'n', long, default_value = "100", value_parser = positive_count, value_name = "N")]
    pub watchers: u64,
    /// Number of changes to measure.
    #[arg(long, default_value = "100", value_parser = positive_count, value_name = "N")]
    pub rounds: u64,
    /// Number of changes before measuring starts.
    #[arg(short, long, default_value_t = 5, value_name = "N")]
    pub warmup: u64,
    /// Use persistent watches, instead of watches that fire once and are set again.
    #[arg(long)]
    pub persistent: bool,
    /// Path under which the znode is created.
    #[arg(long, default_value = "/loadgen", value_parser = prefix, value_name = "PATH")]
    pub prefix: String,
    #[command(flatten)]
    #[serde(flatten)]
    pub limits: Thresholds<WatchResults>,
    #[command(flatten)]
    #[serde(flatten)]
    pub output: OutputArgs,
}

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

/// The times of a completed round.
pub struct Round {
    pub change_sent_at: Nanos,
    pub change_replied_at: Nanos,
    /// Arrival time of each watcher's event.
    pub events_at: Vec<Nanos>,
}

impl Round {
    /// Returns the time from sending the change to the last event.
    pub fn delivery_time(&self) -> Nanos {
        self.events_at.iter().map(|at| at.saturating_sub(self.change_sent_at)).max().unwrap_or(0)
    }
}

/// Waits until all watches are set, changes the znode, and waits for the events.
fn run_round(pool: &mut SessionPool<Client>, stop: &Stop) -> Result<Round> {
    await_all(pool, "watches", stop, |client| client.is_connected() && client.handler.is_ready_for_change())?;
    pool.clients.iter_mut().for_each(|client| client.handler.notified_at = None);
    let writer = &mut pool.clients[WRITER_INDEX].handler;
    writer.has_request = true;
    writer.replied_at = None;
    await_all(pool, "events", stop, |client| client.handler.has_seen_change())?;
    let writer = &pool.clients[WRITER_INDEX].handler;
    Ok(Round {
        change_sent_at: writer.sent_at,
        change_replied_at: writer.replied_at.expect("the wait ends only after the writer has its reply"),
        events_at: pool.clients.iter().filter_map(|client| client.handler.notified_at).collect(),
    })
}

/// Waits until the condition holds for all sessions.
fn await_all(
    pool: &mut SessionPool<Client>,
    phase: &str,
    stop: &Stop,
    condition: impl Fn(&ReconnectingSession<Client>) -> bool,
) -> Result<()> {
    if !pool.await_all(pool.now() + PHASE_TIMEOUT, stop, &condition)? {
        check_interrupt(stop)?;
        let waiting = pool.clients.iter().filter(|client| !condition(client)).count();
        let reason = pool.clients.iter().find_map(ReconnectingSession::last_error);
        let reason = reason.map_or_else(String::new, |reason| format!(": {reason}"));
        bail!("{phase}: {waiting} sessions are still waiting after {} s{reason}", PHASE_TIMEOUT / SECOND);
    }
    Ok(())
}

/// What a session does in each round.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Writer,
    /// Sets its watch again after each event.
    OneShotWatcher,
    PersistentWatcher,
}

/// A session of `watch`, which either changes the znode or watches it.
struct Client {
    role: Role,
    /// A request is waiting to be sent.
    has_request: bool,
    /// Time at which the watch or the change was acknowledged.
    replied_at: Option<Nanos>,
    /// Time at which the last request was sent.
    sent_at: Nanos,
    /// Time at which this round's event arrived.
    notified_at: Option<Nanos>,
}

impl Client {
    fn new(role: Role) -> Client {
        Client { role, has_request: false, replied_at: None, sent_at: 0, notified_at: None }
    }

    /// Returns true if the watch is set. The writer is always ready.
    fn is_ready_for_change(&self) -> bool {
        self.role == Role::Writer || self.replied_at.is_some()
    }

    /// Returns true if the writer has its reply, or a watcher its event.
    fn has_seen_change(&self) -> bool {
        if self.role == Role::Writer { self.replied_at.is_some() } else { self.notified_at.is_some() }
    }
}

impl SessionHandler for Client {
    /// The sessions share only the path of the znode.
    type Observations = String;

    fn send_requests(&mut self, connection: &mut Connection, now: Nanos, node: &mut String) {
        if std::mem::take(&mut self.has_request) {
            let path = Cow::Borrowed(node.as_str());
            let request = match self.role {
                Role::Writer => Request::SetData(SetData { path, data: Some(b"changed"), version: ANY_VERSION }),
                Role::PersistentWatcher => Request::AddWatch { path, mode: PERSISTENT_MODE },
                Role::OneShotWatcher => Request::GetData { path, watch: true },
            };
            // The kind and the tag are unused: the role identifies the reply.
            connection.send(&request, InFlight { intended: now, sent: now, tag: 0, kind: OpKind::Get });
            self.sent_at = now;
        }
    }

    fn on_established(&mut self, _: &Connection, _: Nanos, _: &mut String) {
        self.has_request = self.role != Role::Writer;
    }

    fn on_received(&mut self, event: ConnectionEvent<'_>, now: Nanos, _: &mut String) -> CheckResult {
        match event {
            ConnectionEvent::Reply { err: 0, .. } => self.replied_at = Some(now),
            ConnectionEvent::Reply { err, .. } => {
                let action = if self.role == Role::Writer { "changing the znode" } else { "setting a watch" };
                return Err(format!("{action} returned {}", error_name(err)));
            }
            ConnectionEvent::Event { .. } if self.notified_at.is_some() => {
                return Err("duplicate watch event".into());
            }
            ConnectionEvent::Event { .. } => {
                self.notified_at = Some(now);
                if self.role == Role::OneShotWatcher {
                    self.replied_at = None;
                    self.has_request = true;
                }
            }
            ConnectionEvent::Session | ConnectionEvent::Pong { .. } | ConnectionEvent::SessionClosed { .. } => {}
        }
        Ok(())
    }
}

/// Results of all rounds after the warm-up.
#[derive(Clone, Debug, Default, Serialize)]
pub struct WatchResults {
    pub status: Status,
    pub failures: Vec<String>,
    pub rounds: u64,
    pub events: u64,
    /// Time from the sending of a change to an event.
    pub from_sending_us: Times,
    /// Time from the change's response to an event; 0 if the event came first.
    pub from_answer_us: Times,
    /// Time from the sending of a change to the last event of the round.
    pub last_event_us: Times,
    /// Rate of the events, over the time from each round's change to its last event.
    pub events_per_second: f64,
    pub server_cpu_us_per_event: Option<f64>,
}

impl WatchResults {
    pub fn add(&mut self, round: &Round) {
        for at in &round.events_at {
            self.events += 1;
            self.from_sending_us.record(at.saturating_sub(round.change_sent_at));
            self.from_answer_us.record(at.saturating_sub(round.change_replied_at));
        }
        self.rounds += 1;
        self.last_event_us.record(round.delivery_time());
    }
}

impl Metrics for WatchResults {
    fn metrics() -> Vec<Metric> {
        let times = [("sent", "/from_sending_us"), ("answered", "/from_answer_us"), ("last", "/last_event_us")];
        [
            Metric::numbers(&[("rate", "/events_per_second"), ("cpu", "/server_cpu_us_per_event")]),
            Metric::latencies(&times),
        ]
        .concat()
    }
}

/// The text summary of `watch`.
fn summary(args: &WatchArgs, results: &WatchResults) -> String {
    let kind = if args.persistent { "persistent watches" } else { "watches" };
    let watchers = count(args.watchers as f64);
    let servers = args.target.servers.join(",");
    let mut text = format!("{watchers} {kind} at {servers}; {} changes\n\n", results.rounds);
    for (name, times) in [
        ("event after the change was sent", &results.from_sending_us),
        ("event after the change's response", &results.from_answer_us),
        ("last event of a round", &results.last_event_us),
    ] {
        if let Some(times) = times.percentiles() {
            text += &format!("{name:<38} {}\n", times.describe(["p50", "p99", "max"]));
        }
    }
    text += &format!("{} events, {}/s during delivery", count(results.events as f64), count(results.events_per_second));
    if let Some(us) = results.server_cpu_us_per_event {
        text += &format!("; {us:.2} µs of server CPU time each");
    }
    text + "\n" + &footer(results.status, &results.failures)
}

//! `loadgen watch`: measures how fast one change reaches many watchers.

use crate::cli::{OutputArgs, TargetArgs, positive_count, prefix, resolve};
use crate::cpu;
use crate::engine::pool::{ReconnectingSession, SessionHandler, SessionPool};
use crate::engine::{CheckResult, Clock, Connection, ConnectionEvent, HANDSHAKES, InFlight, Nanos, SECOND, Stop};
use crate::keyspace::{KeySpace, Random};
use crate::live::Progress;
use crate::metric::Metric;
use crate::prepare::Bench;
use crate::results::{Document, OpKind, Status, error_name};
use crate::run::{Exit, check_interrupt, check_means, seed_from};
use crate::stats::Times;
use crate::summary::ending;
use crate::threshold::{Limits, Metrics};
use crate::units::count;
use anyhow::{Result, bail};
use clap::Args;
use ringkeeper_protocol::jute::{Request, SetData};
use serde::Serialize;
use std::borrow::Cow;
use std::time::SystemTime;

/// Time limit for a round.
const ROUND_TIMEOUT: Nanos = 30 * SECOND;

pub fn watch(args: &WatchArgs, stop: &Stop) -> Result<Exit> {
    let started = SystemTime::now();
    let servers = resolve(&args.target.servers)?;
    let watchers = usize::try_from(args.watchers)?;
    check_means(watchers + 1, &args.output)?;
    let clock = Clock::start();
    let keys = KeySpace::new(&args.prefix, 1, 1)?;
    let node = format!("{}/watched-{:08x}", args.prefix, (seed_from(started) >> 8) as u32);
    let bench = Bench { target: &args.target, servers: &servers, keys: &keys, clock, quiet: args.output.quiet };
    bench.prepare(stop, |tree| {
        tree.make_prefix()?;
        tree.make(std::slice::from_ref(&node))?;
        tree.sync(&node)
    })?;
    let watcher = |at: usize| {
        let watcher = Watcher { changes: at == 0, persistent: args.persistent, ..Watcher::default() };
        ReconnectingSession::new(watcher, at % servers.len(), Random::new(at as u64))
    };
    let connect_options = args.target.connect_options(servers.clone());
    let mut pool = SessionPool::new(connect_options, (0..=watchers).map(watcher), node.clone(), clock)?;
    (pool.handshakes, pool.reconnects) = (HANDSHAKES, false);
    let found = measure(args, &mut pool, stop);
    // Errors of a session that is being closed do not matter.
    let _ = pool.close(SECOND);
    // An interrupt that ended the rounds must not stop the cleanup.
    let removed = bench.prepare(&Stop::default(), |tree| {
        tree.remove(std::slice::from_ref(&node), "")?;
        tree.remove(std::slice::from_ref(&args.prefix), "")
    });
    if let Err(failure) = removed {
        eprintln!("loadgen: {node} was not deleted: {failure}");
    }
    let document = Document::new("watch", started, args, found);
    let found = &document.result;
    let latencies = [
        ("from_sending".to_owned(), &found.from_sending_us),
        ("from_answer".to_owned(), &found.from_answer_us),
        ("last_event".to_owned(), &found.last_event_us),
    ];
    document.publish(&args.output.files, &summary(args, found), started, &latencies)?;
    Ok(args.limits.check(found.status, found))
}

fn measure(args: &WatchArgs, pool: &mut SessionPool<Watcher>, stop: &Stop) -> WatchResults {
    let (mut found, mut before, mut busy) = (WatchResults::default(), None, 0);
    let mut progress = Progress::new("changes", args.warmup + args.rounds, args.output.quiet);
    for number in 0..args.warmup + args.rounds {
        if number == args.warmup {
            before = cpu::of_processes(&args.output.server_pid).ok();
        }
        match round(pool, stop) {
            Ok(()) if number >= args.warmup => busy += found.add(pool),
            Ok(()) => {}
            Err(_) if stop.is_set() => break,
            Err(error) => {
                found.failures.push(format!("{error:#}"));
                break;
            }
        }
        progress.advance(1);
    }
    progress.finish();
    let after = cpu::of_processes(&args.output.server_pid).ok();
    let used = before.zip(after).filter(|_| !args.output.server_pid.is_empty() && found.events > 0);
    let events = found.events as f64;
    found.status = Status::of(&found.failures, stop.is_set());
    found.events_per_second = if busy > 0 { events * 1e9 / busy as f64 } else { 0.0 };
    found.server_cpu_us_per_event = used.map(|(before, after)| after.cpu.since(&before.cpu).total_us() / events);
    found
}

/// Runs one round: all sessions but the first set a watch, the first changes the node, and the others get an event.
fn round(pool: &mut SessionPool<Watcher>, stop: &Stop) -> Result<()> {
    let watches = |watcher: &Watcher| watcher.changes || watcher.ready_at.is_some();
    until(pool, "watches", stop, |client| client.is_connected() && watches(&client.handler))?;
    pool.clients.iter_mut().for_each(|client| client.handler.told_at = None);
    let writer = &mut pool.clients[0].handler;
    (writer.to_do, writer.ready_at) = (true, None);
    let knows =
        |watcher: &Watcher| if watcher.changes { watcher.ready_at.is_some() } else { watcher.told_at.is_some() };
    until(pool, "events", stop, |client| knows(&client.handler))
}

/// Waits until the condition holds for all sessions.
fn until(
    pool: &mut SessionPool<Watcher>,
    what: &str,
    stop: &Stop,
    so: impl Fn(&ReconnectingSession<Watcher>) -> bool,
) -> Result<()> {
    if !pool.await_all(pool.now() + ROUND_TIMEOUT, stop, &so)? {
        check_interrupt(stop)?;
        let n = pool.clients.iter().filter(|client| !so(client)).count();
        let why = pool.clients.iter().map(ReconnectingSession::last_error).find(|why| !why.is_empty());
        bail!("{what}: {n} sessions are still waiting after {} s {}", ROUND_TIMEOUT / SECOND, why.unwrap_or(""));
    }
    Ok(())
}

/// Session of `watch`: the first one changes the node, the others watch it.
#[derive(Default)]
struct Watcher {
    changes: bool,
    persistent: bool,
    /// A request is waiting to be sent.
    to_do: bool,
    /// Time at which the watch was set, or the change was answered.
    ready_at: Option<Nanos>,
    sent: Nanos,
    told_at: Option<Nanos>,
}

impl SessionHandler for Watcher {
    /// Path of the node.
    type Observations = String;

    fn send_requests(&mut self, connection: &mut Connection, now: Nanos, node: &mut String) {
        if std::mem::take(&mut self.to_do) {
            let path = Cow::Borrowed(node.as_str());
            let request = match (self.changes, self.persistent) {
                (true, _) => Request::SetData(SetData { path, data: Some(b"changed"), version: -1 }),
                (false, true) => Request::AddWatch { path, mode: 0 },
                (false, false) => Request::GetData { path, watch: true },
            };
            connection.send(&request, InFlight { intended: now, sent: now, tag: 0, kind: OpKind::Get });
            self.sent = now;
        }
    }

    fn established(&mut self, _: &Connection, _: Nanos, _: &mut String) {
        self.to_do = !self.changes;
    }

    fn received(&mut self, arrived: ConnectionEvent<'_>, now: Nanos, _: &mut String) -> CheckResult {
        match arrived {
            ConnectionEvent::Reply { err: 0, .. } => self.ready_at = Some(now),
            ConnectionEvent::Reply { err, .. } => {
                return Err(format!("setting a watch returned {}", error_name(err)));
            }
            ConnectionEvent::Event { .. } if self.told_at.is_some() => {
                return Err("duplicate watch event".into());
            }
            ConnectionEvent::Event { .. } => {
                self.told_at = Some(now);
                if !self.persistent {
                    (self.ready_at, self.to_do) = (None, true);
                }
            }
            ConnectionEvent::Session | ConnectionEvent::Pong { .. } | ConnectionEvent::SessionClosed { .. } => {}
        }
        Ok(())
    }
}

// Command line of `watch`.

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
#[command(after_long_help = EXAMPLES, after_help = "See `loadgen watch --help` for examples.")]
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
    pub limits: Limits<WatchResults>,
    #[command(flatten)]
    #[serde(flatten)]
    pub output: OutputArgs,
}

// Results, the metrics that thresholds may name, and the summary.

/// Latencies in microseconds.
#[derive(Clone, Debug, Default, Serialize)]
pub struct WatchResults {
    pub status: Status,
    pub failures: Vec<String>,
    pub rounds: u64,
    pub events: u64,
    /// Time from the sending of a change to an event.
    pub from_sending_us: Times,
    pub from_answer_us: Times,
    /// Time from the sending of a change to the last event of the round.
    pub last_event_us: Times,
    /// Rate of the events between the first change and the last event of each round.
    pub events_per_second: f64,
    pub server_cpu_us_per_event: Option<f64>,
}

impl WatchResults {
    /// Adds a round. Returns the time from the change to the last event.
    fn add(&mut self, pool: &SessionPool<Watcher>) -> Nanos {
        let writer = &pool.clients[0].handler;
        let (sent, answered, mut last) = (writer.sent, writer.ready_at.unwrap_or_default(), writer.sent);
        for at in pool.clients.iter().filter_map(|client| client.handler.told_at) {
            self.events += 1;
            self.from_sending_us.record(at.saturating_sub(sent));
            self.from_answer_us.record(at.saturating_sub(answered));
            last = last.max(at);
        }
        self.rounds += 1;
        self.last_event_us.record(last - sent);
        last - sent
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

fn summary(args: &WatchArgs, found: &WatchResults) -> String {
    let kind = if args.persistent { "persistent watches" } else { "watches" };
    let (watchers, servers) = (count(args.watchers as f64), args.target.servers.join(","));
    let mut text = format!("{watchers} {kind} at {servers}; {} changes\n\n", found.rounds);
    for (name, times) in [
        ("event after the change was sent", &found.from_sending_us),
        ("event after the change's response", &found.from_answer_us),
        ("last event of a round", &found.last_event_us),
    ] {
        if let Some(times) = times.percentiles() {
            text += &format!("{name:<38} {}\n", times.describe(["p50", "p99", "max"]));
        }
    }
    text += &format!("{} events, {}/s during delivery", count(found.events as f64), count(found.events_per_second));
    if let Some(us) = found.server_cpu_us_per_event {
        text += &format!("; {us:.2} µs of server CPU time each");
    }
    text + "\n" + &ending(found.status, &found.failures)
}

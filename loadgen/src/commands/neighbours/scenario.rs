//! One heavy load from start to end: setup, warm-up, measurement, cleanup.

use super::clients::{Clients, POLL_INTERVAL};
use super::light::LightClient;
use super::load::Load;
use super::results::{HeavyResults, Row};
use super::step::Step;
use super::target::Target;
use crate::machine::cpu;
use crate::measurement::error_codes::error_name;
use crate::measurement::setup::check_interrupt;
use crate::servers::role::await_leader;
use crate::units::{count, duration};
use anyhow::{Context, Result, bail};
use loadgen_driver::engine::{Nanos, OpKind, SECOND, Stop, nanos};
use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// Operations per multi, and multis in flight, when znodes are created and deleted: small, so that setup does not
/// stress the server.
const BATCH_SIZE: u32 = 100;
const BATCH_DEPTH: usize = 8;
/// Time by which sessions may expire early: servers read their clock only periodically.
const EXPIRY_TOLERANCE: Nanos = SECOND / 2;
/// Time for which the light client is still measured after ephemeral znodes are gone: a server may defer part of the
/// work.
const TRAILING_TIME: Nanos = SECOND / 5;
/// Data that [`Load::Write`] sets.
const WRITE_VALUE: &[u8] = &[b'x'; 1024];

pub struct Scenario<'a> {
    target: Target<'a>,
    load: Load,
    /// Znode that the heavy clients use, and whose children they create.
    parent: Rc<str>,
    /// Znode of the light client.
    light_path: Rc<str>,
    /// Connections lost so far, including setup and warm-up.
    connections_lost: Cell<u64>,
}

/// The period and the results of a heavy load.
struct Outcome {
    period: Range<Nanos>,
    heavy: Option<HeavyResults>,
    /// See [`Row::gone_ms`].
    gone_ms: Option<f64>,
    failure: Option<String>,
}

impl<'a> Scenario<'a> {
    pub fn new(target: Target<'a>, load: Load, parent: &str) -> Scenario<'a> {
        let light_path = format!("{parent}-light").into();
        Scenario { target, load, parent: parent.into(), light_path, connections_lost: Cell::new(0) }
    }

    pub fn run(&self) -> Result<Row> {
        let first_epoch = self.set_up()?;
        self.warm_up().context("warm-up")?;
        let epoch = self.write_and_read_epoch()?;
        let lost_before = self.connections_lost.get();
        let row = self.measure(self.load, self.target.args.duration)?;
        Ok(Row {
            elections: self.write_and_read_epoch()? - epoch,
            setup_elections: epoch - first_epoch,
            setup_connections_lost: lost_before,
            ..row
        })
    }

    /// Creates the persistent znodes. Returns the epoch before most of them were created.
    fn set_up(&self) -> Result<i64> {
        let mut client = self.connect(self.target)?;
        let ancestors = self.parent.match_indices('/').skip(1).map(|(end, _)| self.parent[..end].into());
        let paths: Vec<Rc<str>> = ancestors.chain([self.parent.clone(), self.light_path.clone()]).collect();
        client.run(1, |_| paths.iter().cloned().map(Step::Create).collect())?;
        let epoch = self.write_and_read_epoch()?;
        if !self.load.has_ephemerals() {
            client.run(BATCH_DEPTH, |_| self.create_steps(0))?;
        }
        self.add_lost_connections(client.replies().connections_lost);
        Ok(epoch)
    }

    fn warm_up(&self) -> Result<()> {
        let load = if self.load == Load::Expire { Load::Close } else { self.load };
        let Target { args, clock, .. } = self.target;
        let until = clock.now().saturating_add(nanos(args.warmup));
        while clock.now() < until {
            // An error ends the scenario. The failures that a measurement lists are ignored, unless the warm-up may
            // have left ephemeral znodes that the next measurement must create again.
            let failures = self.measure(load, clock.until(until))?.failures;
            if let Some(failure) = failures.into_iter().next()
                && load.has_ephemerals()
            {
                bail!(failure);
            }
        }
        Ok(())
    }

    /// Runs a load and the light client, with new sessions at the current leader. The caller fills in the elections and
    /// the counts of the setup.
    fn measure(&self, load: Load, length: Duration) -> Result<Row> {
        let Target { args, clock, stop } = self.target;
        let leader = await_leader(&args.servers, args.timeout, stop)?;
        let light = LightClient::start(self.target, leader, &self.light_path)?;
        let timeout = if load == Load::Expire { args.expire_timeout } else { args.session_timeout };
        let mut heavy = Clients::open(self.target, leader, load.clients(), timeout)?;
        if load.has_ephemerals() {
            self.create_ephemerals(&mut heavy)?;
        }
        let started_at = clock.now();
        let cpu_before = cpu::of_self();
        let parent = self.parent.clone();
        let znodes = load.znodes(args.scale);
        let outcome = match load {
            Load::Count => self.repeat(&mut heavy, &Step::Count { path: parent, expected: znodes }, length),
            Load::List => self.repeat(&mut heavy, &Step::List { path: parent, expected: znodes }, length),
            // `Load::None` has no clients that would send this.
            Load::None | Load::Write => self.repeat(&mut heavy, &Step::Write(parent, WRITE_VALUE), length),
            Load::Close | Load::Expire => self.end_sessions(&mut heavy, load, leader),
        };
        let Outcome { period, heavy: heavy_results, gone_ms, failure } = outcome?;
        let loadgen_cores = cpu::of_self().since(&cpu_before).total_us() * 1e3 / (clock.now() - started_at) as f64;
        let samples = light.finish()?;
        check_interrupt(stop)?;

        let mut errors = samples.observations.errors.clone();
        let light_connections_lost = samples.observations.losses.len() as u64;
        for (code, n) in &heavy.replies().errors {
            *errors.entry(error_name(*code)).or_default() += n;
        }
        let connections_lost = heavy.replies().connections_lost + light_connections_lost;
        self.add_lost_connections(connections_lost);
        let [read_us, write_us] =
            [OpKind::Get, OpKind::Set].map(|kind| samples.latencies_between(kind, period.start, period.end));
        let mut failures = Vec::from_iter(failure);
        if samples.unanswered > 0 {
            failures.push(format!("{} requests of the light client got no reply", count(samples.unanswered as f64)));
        } else if read_us.0.is_empty() || write_us.0.is_empty() {
            failures.push("no read or no write of the light client succeeded".into());
        }
        Ok(Row {
            load,
            title: load.description(args.scale),
            failures,
            seconds: (period.end - period.start) as f64 / 1e9,
            elections: 0,
            connections_lost,
            light_connections_lost,
            setup_elections: 0,
            setup_connections_lost: 0,
            errors,
            read_us,
            write_us,
            heavy: heavy_results,
            gone_ms,
            loadgen_cores,
        })
    }

    fn repeat(&self, heavy: &mut Clients<'_>, step: &Step, length: Duration) -> Result<Outcome> {
        let Target { args, clock, .. } = self.target;
        let started_at = clock.now();
        let completed = heavy.repeat(step, self.load.depth(args.scale), started_at.saturating_add(nanos(length)))?;
        let period = started_at..clock.now();
        let per_second = |n: u64| n as f64 * 1e9 / (period.end - period.start) as f64;
        let operations = completed.iter().sum();
        let results = completed.iter().min().map(|slowest| HeavyResults {
            operations,
            per_second: per_second(operations),
            slowest_client_per_second: per_second(*slowest),
            latency_us: heavy.replies().latency.clone(),
        });
        let failure =
            (results.is_some() && operations == 0).then(|| "no request of the heavy clients succeeded".into());
        Ok(Outcome { period, heavy: results, gone_ms: None, failure })
    }

    fn create_ephemerals(&self, heavy: &mut Clients<'_>) -> Result<()> {
        heavy.run(1, |session| self.create_steps(session as u32))?;
        // Every session sends this request, which renews it, so that all of them expire at the same time.
        let (found, created) = (self.count_children(heavy)?, self.load.znodes(self.target.args.scale));
        if found != created {
            bail!("only {found} of {created} ephemeral znodes exist: sessions expired while they were created");
        }
        Ok(())
    }

    /// Closes the sessions or lets them expire, and waits until their znodes are gone.
    fn end_sessions(&self, heavy: &mut Clients<'_>, load: Load, leader: usize) -> Result<Outcome> {
        let Target { args, clock, .. } = self.target;
        let expiry = (load == Load::Expire).then(|| heavy.disconnect());
        let mut monitor = Clients::open(self.target, leader, 1, args.session_timeout)?;
        let from = expiry.unwrap_or_else(|| clock.now());
        if expiry.is_none() {
            heavy.close_sessions()?;
        }
        let (remaining, checked_at) = loop {
            let remaining = self.count_children(&mut monitor)?;
            let checked_at = clock.now();
            if remaining == 0 || checked_at > from + nanos(args.timeout) {
                break (remaining, checked_at);
            }
            heavy.poll(0)?;
            monitor.poll(POLL_INTERVAL)?;
        };
        let failure = if remaining > 0 {
            let remaining = count(f64::from(remaining));
            let waited = duration((checked_at - from) as f64);
            Some(format!("{remaining} ephemeral znodes still exist after {waited} (--timeout)"))
        } else if checked_at + EXPIRY_TOLERANCE < from {
            Some(format!("the sessions expired {} before their timeout", duration((from - checked_at) as f64)))
        } else {
            None
        };
        let gone_ms = failure.is_none().then(|| checked_at.saturating_sub(from) as f64 / 1e6);
        while clock.now() < checked_at + TRAILING_TIME {
            heavy.poll(POLL_INTERVAL)?;
        }
        Ok(Outcome { period: from.min(checked_at)..checked_at + TRAILING_TIME, heavy: None, gone_ms, failure })
    }

    /// Removes the znodes of the load, and the prefix if it is empty then. An interrupt does not stop this.
    pub fn clean_up(&self) -> Result<()> {
        let target = Target { stop: &Stop::default(), ..self.target };
        let mut client = self.connect(target)?;
        let deletes = || {
            let batches = (0..self.creator_count()).flat_map(|creator| self.batches(creator));
            batches.map(|numbers| Step::DeleteChildren { parent: self.parent.clone(), numbers }).collect()
        };
        // One round is not enough if the server is removing ephemerals of a batch at the same time.
        let deadline = target.clock.now() + nanos(target.args.timeout);
        while self.count_children(&mut client)? > 0 {
            if target.clock.now() > deadline {
                bail!("it still has children");
            }
            client.run(BATCH_DEPTH, |_| deletes())?;
            client.poll(POLL_INTERVAL)?;
        }
        let paths = [self.parent.clone(), self.light_path.clone(), target.args.prefix.as_str().into()];
        client.run(1, |_| paths.iter().cloned().map(Step::Delete).collect())
    }

    /// Opens one session at the leader.
    fn connect<'t>(&self, target: Target<'t>) -> Result<Clients<'t>> {
        let leader = await_leader(&target.args.servers, target.args.timeout, target.stop)?;
        Clients::open(target, leader, 1, target.args.session_timeout)
    }

    /// Returns the current epoch, from the zxid of a write: a leader that was just deposed could still answer `srvr`.
    fn write_and_read_epoch(&self) -> Result<i64> {
        let mut client = self.connect(self.target)?;
        client.run(1, |_| vec![Step::Write(self.light_path.clone(), &[])])?;
        Ok(client.replies().zxid >> 32)
    }

    fn count_children(&self, client: &mut Clients<'_>) -> Result<u32> {
        client.run(1, |_| vec![Step::Stat(self.parent.clone())])?;
        Ok(client.replies().children)
    }

    fn add_lost_connections(&self, connections: u64) {
        self.connections_lost.set(self.connections_lost.get() + connections);
    }

    /// Returns the number of sessions that create the children.
    fn creator_count(&self) -> u32 {
        if self.load.has_ephemerals() { self.load.clients() as u32 } else { 1 }
    }

    /// Returns the numbers of the children that a session creates, one range per multi.
    fn batches(&self, creator: u32) -> impl Iterator<Item = Range<u32>> + use<> {
        let per_creator = self.load.znodes(self.target.args.scale) / self.creator_count();
        let end = (creator + 1) * per_creator;
        (creator * per_creator..end).step_by(BATCH_SIZE as usize).map(move |first| first..end.min(first + BATCH_SIZE))
    }

    fn create_steps(&self, creator: u32) -> Vec<Step> {
        let ephemeral = self.load.has_ephemerals();
        let create = |numbers| Step::CreateChildren { parent: self.parent.clone(), numbers, ephemeral };
        self.batches(creator).map(create).collect()
    }
}

//! Runs the measurements of a plan, on local threads or through `--generator`.

use super::generator;
use super::plan::Plan;
use super::worker_protocol::Assignment;
use crate::arguments::addresses::round_robin;
use crate::measurement::load::{LoadSpec, Outcome, Span};
use crate::measurement::prepare::TreeSetup;
use crate::measurement::progress::LiveLine;
use crate::measurement::totals::Totals;
use crate::results::measured::Measured;
use crate::results::status::Status;
use loadgen_driver::engine::{Failure, Options, Stop};
use loadgen_driver::random::Random;
use loadgen_driver::workload::{Nodes, Workload};
use std::ops::Range;
use std::time::Duration;

pub struct Run<'a> {
    pub plan: &'a Plan,
    pub setup: &'a TreeSetup<'a>,
    pub seed: u64,
    /// Distinguishes the znodes of this run from those of others.
    pub id: u32,
    pub stop: &'a Stop,
    pub live: LiveLine,
}

impl Run<'_> {
    /// Runs one measurement, in an open loop if there is a rate. `step` makes the names of created znodes unique; all
    /// steps share the keys.
    pub fn measure(&mut self, rate: Option<f64>, step: u32) -> RunOutput {
        let mut load_spec = self.load_spec(rate, self.plan.warmup, self.plan.span());
        load_spec.keeps_latency_log = self.plan.output.files.hdr_log.is_some();
        // `execute` borrows all of `self`, so a quiet placeholder stands in for the progress line.
        let mut live = std::mem::replace(&mut self.live, LiveLine::new(true, None));
        let outcome = self.execute(&load_spec, step, &mut live);
        self.live = live;
        RunOutput { measured: Measured::new(&outcome, &load_spec), totals: outcome.totals }
    }

    /// Returns the result of a run that an error or an interrupt ended before its measurement.
    pub fn aborted_output(&self, error: &anyhow::Error) -> RunOutput {
        let load_spec = self.load_spec(self.plan.rate, self.plan.warmup, self.plan.span());
        let outcome = load_spec.interrupted_outcome();
        let mut measured = Measured::new(&outcome, &load_spec);
        if !matches!(error.downcast_ref(), Some(Failure::Interrupted)) {
            measured.failures.push(format!("{error:#}"));
        }
        measured.status = Status::of(&measured.failures, true);
        RunOutput { measured, totals: outcome.totals }
    }

    /// Runs a measurement without warm-up and without progress.
    pub fn sample(&self, rate: Option<f64>, span: Span, step: u32) -> Measured {
        let mut load_spec = self.load_spec(rate, Duration::ZERO, span);
        // A sample needs only the CPU time, which the process IDs provide without a scrape.
        if !load_spec.pids.is_empty() {
            load_spec.metrics.clear();
        }
        Measured::new(&self.execute(&load_spec, step, &mut LiveLine::new(true, None)), &load_spec)
    }

    fn execute(&self, load_spec: &LoadSpec, step: u32, live: &mut LiveLine) -> Outcome {
        let generators = &self.plan.run_options.generator;
        if generators.is_empty() {
            return load_spec.execute(live, self.workload_factory(step));
        }
        let options = self.plan.worker_options(load_spec);
        let id = self.id.wrapping_add(step);
        load_spec.execute_remote(live, |worker, out, window| {
            let assignment = Assignment::new(options.clone(), id, worker, load_spec.threads);
            generator::relay(&generators[worker % generators.len()], &assignment, load_spec, out, window)
        })
    }

    /// Returns the function that creates the workload of a thread from its number and its connections.
    pub fn workload_factory(&self, step: u32) -> impl Fn(usize, Range<usize>) -> Workload + Sync {
        let Plan { mix, prefix, key_distribution, value_size, .. } = self.plan;
        let (keys, seed, id) = (self.setup.keys, self.seed, self.id.wrapping_add(step));
        move |thread, connections| {
            let nodes = connections.map(|connection| Nodes::new(prefix, id, connection)).collect();
            let random = Random::stream(seed, thread as u64);
            Workload::new(mix, keys.clone(), (*key_distribution, value_size), random, nodes)
        }
    }

    pub fn load_spec(&self, rate: Option<f64>, warmup: Duration, span: Span) -> LoadSpec {
        let plan = self.plan;
        LoadSpec {
            servers: round_robin(self.setup.servers, plan.connections),
            threads: plan.all_threads(),
            options: Options {
                depth: plan.depth,
                connect_options: plan.target.connect_options(self.setup.servers.to_vec()),
            },
            kinds: plan.mix.kinds(),
            rate: rate.map(|rate| (rate, plan.arrival)),
            warmup,
            span,
            catch_up: Some(plan.prefix.clone()),
            seed: self.seed,
            pids: plan.output.server_pid.clone(),
            metrics: plan.run_options.server_metrics.clone(),
            keeps_latency_log: false,
            clock: self.setup.clock,
            stop: self.stop.clone(),
        }
    }
}

pub struct RunOutput {
    pub measured: Measured,
    pub totals: Totals,
}

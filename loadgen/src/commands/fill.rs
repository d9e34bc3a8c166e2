//! `loadgen fill`: creates many znodes, or deletes those that earlier commands left.

use crate::arguments::addresses::{resolve, round_robin};
use crate::arguments::credentials::Variables;
use crate::arguments::output::OutputArgs;
use crate::arguments::target::TargetArgs;
use crate::arguments::values::{connections, depth, positive_count, prefix};
use crate::commands::command::Command;
use crate::measurement::error_codes::{NODE_EXISTS, error_name};
use crate::measurement::load::{LoadSpec, Span};
use crate::measurement::prepare::TreeSetup;
use crate::measurement::progress::LiveLine;
use crate::measurement::seed::seed_from;
use crate::measurement::setup::prepare_resources;
use crate::results::document::Document;
use crate::results::measured::{FillResult, Measured};
use crate::results::publish::publish_load;
use crate::results::status::{Exit, Status};
use crate::results::threshold::Thresholds;
use crate::units::{count, value_size};
use anyhow::Result;
use clap::Args;
use loadgen_driver::engine::{CheckResult, Clock, Job, Next, OpKind, Stop};
use loadgen_driver::keyspace::KeySpace;
use loadgen_driver::random::Random;
use loadgen_driver::workload::{Sizes, Values, check_body, create};
use ringkeeper_protocol::jute::append_request;
use serde::Serialize;
use std::borrow::Cow;
use std::time::{Duration, SystemTime};

impl Command for FillArgs {
    fn resolve_connection(&mut self, variables: Variables) -> Result<(), String> {
        self.target.load(variables)
    }

    fn run(&self, stop: &Stop) -> Result<Exit> {
        fill(self, stop)
    }
}

fn fill(args: &FillArgs, stop: &Stop) -> Result<Exit> {
    let started = SystemTime::now();
    let keys = KeySpace::new(&args.prefix, args.count, args.keys_per_parent)?;
    let servers = resolve(&args.target.servers)?;
    prepare_resources(args.connections, &args.output)?;
    let clock = Clock::start();
    let quiet = args.output.quiet;
    let setup = TreeSetup { target: &args.target, servers: &servers, keys: &keys, clock, quiet };
    if args.remove {
        let removed = setup.prepare(stop, |tree| tree.remove_all())?;
        println!("{} znodes deleted under {}", count(removed as f64), args.prefix);
        return Ok(Exit::Success);
    }
    setup.prepare(stop, |tree| tree.create_parents())?;
    let load_spec = LoadSpec {
        servers: round_robin(&servers, args.connections),
        threads: 1,
        options: args.target.options(args.depth),
        kinds: vec![OpKind::Create],
        rate: None,
        warmup: Duration::ZERO,
        span: Span::Operations(args.count),
        catch_up: None,
        seed: seed_from(started),
        pids: args.output.server_pid.clone(),
        metrics: Vec::new(),
        keeps_latency_log: args.output.files.hdr_log.is_some(),
        clock,
        stop: stop.clone(),
    };
    let mut live = LiveLine::new(quiet, args.output.report_every);
    let outcome = load_spec.execute(&mut live, |_, _| CreateJob::new(keys.clone(), args.value_size, load_spec.seed));
    let mut measured = Measured::new(&outcome, &load_spec);
    let counts = fill_result(&measured);
    // An interrupted fill can be repeated, so `NodeExists` replies do not change the exit status.
    let only_existed = measured.status == Status::Complete && measured.error_replies() == counts.existed;
    measured.fill = Some(counts);
    let title = format!("{} znodes of {} bytes under {}", count(args.count as f64), args.value_size, args.prefix);
    let document = Document::new("fill", started, args, measured);
    Ok(match publish_load(&title, &args.output, &args.limits, &document, &outcome.totals)? {
        Exit::ErrorReplies if only_existed => Exit::Success,
        exit => exit,
    })
}

fn fill_result(measured: &Measured) -> FillResult {
    let existed = measured.all.errors.get(&error_name(NODE_EXISTS)).copied().unwrap_or(0);
    let created = measured.operations - measured.error_replies();
    let growth = measured.server.as_ref().map(|server| server.rss_bytes_after as f64 - server.rss_bytes_before as f64);
    let rss_bytes_per_node = if created > 0 { growth.map(|bytes| bytes / created as f64) } else { None };
    FillResult { created, existed, rss_bytes_per_node }
}

/// Creates every key of the key space once, in order.
struct CreateJob {
    keys: KeySpace,
    values: Values,
    random: Random,
    next_key: u64,
    /// Buffer that is reused for every path.
    path: String,
}

impl CreateJob {
    fn new(keys: KeySpace, value_size: usize, seed: u64) -> CreateJob {
        let mut random = Random::new(seed);
        let values = Values::new(&Sizes::fixed(value_size), &mut random);
        CreateJob { keys, values, random, next_key: 0, path: String::new() }
    }
}

impl Job for CreateJob {
    fn next(&mut self, _: usize, out: &mut Vec<u8>, xid: i32) -> Next {
        if self.next_key == self.keys.keys() {
            return Next::NoMore;
        }
        self.keys.key(self.next_key, &mut self.path);
        self.next_key += 1;
        append_request(out, xid, &create(Cow::Borrowed(&self.path), self.values.draw(&mut self.random)));
        Next::Request(OpKind::Create, 0)
    }

    fn check_reply(&mut self, kind: OpKind, _: u32, err: i32, body: &[u8]) -> CheckResult {
        check_body(kind, err, body)
    }
}

const EXAMPLES: &str = "\
Examples:
  Create a million znodes of 100 bytes, and report the server memory that they use:
      loadgen fill -s 127.0.0.1:2181 --count 1m --value-size 100 \\
          --server-pid $(pgrep -d, ringkeeper)

  Run a benchmark on those znodes:
      loadgen run -s 127.0.0.1:2181 --prefix /fill --keys 1m --keys-per-parent 1000

  Delete them:
      loadgen fill -s 127.0.0.1:2181 --remove

An interrupted fill can be repeated: znodes that already exist are left unchanged.";

/// Creates a large number of znodes quickly
///
/// The znodes are those that `run` uses with the same prefix, keys and keys per parent.
#[derive(Clone, Debug, Args, Serialize)]
#[command(after_long_help = EXAMPLES)]
pub struct FillArgs {
    #[command(flatten)]
    #[serde(flatten)]
    pub target: TargetArgs,
    /// Number of znodes to create; 1m is a million.
    #[arg(short = 'n', long, default_value = "100k", value_parser = positive_count, value_name = "N")]
    pub count: u64,
    /// Size of each value in bytes; 4k is 4096.
    #[arg(short, long, default_value = "100", value_parser = value_size, value_name = "BYTES")]
    pub value_size: usize,
    /// Number of znodes per parent.
    #[arg(long, default_value = "1000", value_parser = positive_count, value_name = "N")]
    pub keys_per_parent: u64,
    /// Path under which all znodes are created.
    #[arg(long, default_value = "/fill", value_parser = prefix, value_name = "PATH")]
    pub prefix: String,
    /// Delete the znodes that earlier fills and runs left under the prefix, and create nothing.
    #[arg(long)]
    pub remove: bool,
    /// Number of sessions, each with its own connection.
    #[arg(short, long, default_value_t = 8, value_parser = connections, value_name = "N")]
    pub connections: usize,
    /// Creates in flight on each connection.
    #[arg(short, long, default_value_t = 64, value_parser = depth, value_name = "N")]
    pub depth: usize,
    #[command(flatten)]
    #[serde(flatten)]
    pub limits: Thresholds<Measured>,
    #[command(flatten)]
    #[serde(flatten)]
    pub output: OutputArgs,
}

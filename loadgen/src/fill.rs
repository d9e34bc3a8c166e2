//! `loadgen fill`.

use crate::cli::{FillArgs, resolve, spread};
use crate::engine::{CheckResult, Clock, Job, Next, Stop};
use crate::keyspace::{KeySpace, Random};
use crate::live::LiveLine;
use crate::prepare::{Bench, NODE_EXISTS};
use crate::results::{Document, FillResult, Measured, OpKind, Status, error_name};
use crate::run::{Exit, check_means, conclude, seed_from};
use crate::units::count;
use crate::workers::{LoadSpec, Span};
use crate::workload::{Sizes, Values, check_body, create};
use anyhow::Result;
use ringkeeper_protocol::jute::append_request;
use std::borrow::Cow;
use std::time::{Duration, SystemTime};

pub fn fill(args: &FillArgs, stop: &Stop) -> Result<Exit> {
    let started = SystemTime::now();
    let keys = KeySpace::new(&args.prefix, args.count, args.keys_per_parent)?;
    let servers = resolve(&args.target.servers)?;
    check_means(args.connections, &args.output)?;
    let (clock, quiet) = (Clock::start(), args.output.quiet);
    let bench = Bench { target: &args.target, servers: &servers, keys: &keys, clock, quiet };
    if args.remove {
        let removed = bench.prepare(stop, |tree| tree.remove_all())?;
        println!("{} znodes deleted under {}", count(removed as f64), args.prefix);
        return Ok(Exit::Fine);
    }
    bench.prepare(stop, |tree| tree.make_parents())?;
    let load_spec = LoadSpec {
        servers: spread(&servers, args.connections),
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
        keeps_log: args.output.files.hdr_log.is_some(),
        clock,
        stop: stop.clone(),
    };
    let mut live = LiveLine::new(quiet, args.output.report_every);
    let outcome = load_spec.execute(&mut live, |_, _| Creation::new(keys.clone(), args.value_size, load_spec.seed));
    let mut measured = Measured::new(&outcome, &load_spec);
    let found = result(&measured);
    let only_existed = measured.status == Status::Complete && measured.error_replies() == found.existed;
    measured.fill = Some(found);
    let title = format!("{} znodes of {} bytes under {}", count(args.count as f64), args.value_size, args.prefix);
    let document = Document::new("fill", started, args, measured);
    Ok(match conclude(&title, &args.output, &args.limits, &document, &outcome.totals)? {
        Exit::ErrorReplies if only_existed => Exit::Fine,
        exit => exit,
    })
}

fn result(measured: &Measured) -> FillResult {
    let existed = measured.all.errors.get(&error_name(NODE_EXISTS)).copied().unwrap_or(0);
    let created = measured.operations - measured.error_replies();
    let growth = measured.server.as_ref().map(|s| s.rss_bytes_after as f64 - s.rss_bytes_before as f64);
    FillResult { created, existed, rss_bytes_per_node: growth.filter(|_| created > 0).map(|b| b / created as f64) }
}

struct Creation {
    keys: KeySpace,
    values: Values,
    random: Random,
    next: u64,
    path: String,
}

impl Creation {
    fn new(keys: KeySpace, value_size: usize, seed: u64) -> Creation {
        let mut random = Random::new(seed);
        let values = Values::new(&Sizes::fixed(value_size), &mut random);
        Creation { keys, values, random, next: 0, path: String::new() }
    }
}

impl Job for Creation {
    fn next(&mut self, _: usize, out: &mut Vec<u8>, xid: i32) -> Next {
        if self.next == self.keys.keys() {
            return Next::NoMore;
        }
        self.keys.key(self.next, &mut self.path);
        self.next += 1;
        append_request(out, xid, &create(Cow::Borrowed(&self.path), self.values.draw(&mut self.random)));
        Next::Request(OpKind::Create, 0)
    }

    fn check_reply(&mut self, kind: OpKind, _: u32, err: i32, body: &[u8]) -> CheckResult {
        check_body(kind, err, body)
    }
}

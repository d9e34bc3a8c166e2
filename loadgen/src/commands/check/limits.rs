//! Compares the results of `check` with their limits, and says what to look at where one fails.

use super::args::CheckArgs;
use super::results::CheckResults;
use crate::measurement::error_codes::{error_name, format_errors};
use crate::results::check::{FSYNC, Line, ROUND_TRIP, ServerRow, Verdict};
use crate::results::failover::{self, LOST_WRITE_ADVICE, downtime_limit_seconds};
use crate::results::measured::Measured;
use crate::results::metric::has_enough_samples;
use crate::results::status::{Exit, Status};
use crate::results::threshold::Threshold;
use crate::servers::durability;
use crate::units::{count, duration_ms, exact};
use itertools::Itertools;
use ringkeeper_protocol::error_code::ErrorCode;

/// Above this many cores, loadgen's one thread may have limited the throughput.
const BUSY_CORES: f64 = 0.9;
/// Above this, a disk outside the fastest quorum gets a note.
const SLOW_FSYNC_US: f64 = 5_000.0;

/// Fills in the lines, notes and conclusion of the screen, and returns the exit status.
pub fn evaluate(args: &CheckArgs, results: &mut CheckResults) -> Exit {
    let mut lines = vec![servers_line(args, results)];
    let serving = results.screen.servers.iter().filter(|row| row.problem.is_none() || row.commit_us.is_some());
    lines.extend(serving.map(|row| commit_line(args, results, row)));
    let is_commit_slow = lines[1..].iter().any(|line| line.verdict == Verdict::Fail);
    lines.extend(load_lines(args, results, is_commit_slow));
    lines.push(errors_line(args, results));
    lines.extend(fault_lines(args, results));

    let with = |verdict| lines.iter().filter(move |line| line.verdict == verdict);
    let (failed, skipped) = (with(Verdict::Fail).count(), with(Verdict::Skip).count());
    let is_slow = with(Verdict::Fail).any(|line| line.metric != "errors" || args.limits.covers_metric("errors"));
    let exit = match Exit::of(results.status, is_slow) {
        Exit::Success if skipped > 0 && results.errors.is_empty() => Exit::of(Status::Failed, false),
        Exit::Success if failed + skipped > 0 => Exit::ErrorReplies,
        exit => exit,
    };
    let total = lines.len();
    let modes = results.screen.voters().filter_map(|row| Some((row.server.clone(), row.durability.clone()?)));
    results.screen.durability_warning = durability::warning(modes);
    let caveat = results.screen.durability_caveat().map_or_else(String::new, |caveat| format!(", but {caveat}"));
    results.screen.conclusion = match exit {
        Exit::Success => format!("PASS: all {total} checks passed{caveat}."),
        _ if failed > 0 => format!("FAIL: {failed} of {total} checks failed."),
        _ if results.status == Status::Failed => "FAIL: the check could not finish.".into(),
        _ if skipped == 0 => "INCOMPLETE: the check was interrupted.".into(),
        _ => format!("INCOMPLETE: {skipped} of {total} checks have no result."),
    };
    results.screen.lines = lines;
    let notes = notes(args, results);
    results.screen.notes.extend(notes);
    exit
}

/// Applies the user's thresholds for the metric that `default` names, or else `default`. Without a `measured` value,
/// the line is skipped. `shown` has the percentiles in that value.
fn line(
    args: &CheckArgs,
    results: &CheckResults,
    name: String,
    default: &str,
    measured: Option<String>,
    shown: &[&str],
) -> Line {
    let default = Threshold::parse::<CheckResults>(default).expect("the default names a metric of the check");
    let metric = default.metric_name();
    let given = args.limits.fail_if.iter().filter(|threshold| threshold.metric_name() == metric).collect_vec();
    let thresholds = if given.is_empty() { vec![&default] } else { given };
    let mut line = Line {
        metric: metric.into(),
        name,
        verdict: Verdict::Skip,
        measured: "not measured".into(),
        fails_if: thresholds.iter().join(" or "),
        advice: None,
    };
    let Some(measured) = measured else { return line };
    (line.verdict, line.measured) = (Verdict::Pass, measured);
    for threshold in &thresholds {
        threshold.warn_of_few_samples(results);
        if threshold.holds(results).unwrap_or(true) {
            line.verdict = Verdict::Fail;
        }
    }
    // The user's threshold may be on a percentile that the line does not show yet.
    for threshold in thresholds.into_iter().unique_by(|threshold| threshold.percentile().map(str::to_owned)) {
        if threshold.percentile().is_some_and(|percentile| !shown.contains(&percentile)) {
            line.measured += &format!(", {}", threshold.describe(results));
        }
    }
    line
}

fn servers_line(args: &CheckArgs, results: &CheckResults) -> Line {
    let servers = &results.screen.servers;
    let problems =
        servers.iter().filter_map(|row| Some(format!("{} {}", row.server, row.problem.as_ref()?))).join("; ");
    let measured = format!("{} of {}", servers.len() - results.down, servers.len());
    line(args, results, "servers that serve clients".into(), "down > 0", Some(measured), &[])
        .advise(&format!("{problems}. Look at the server log there."))
}

fn commit_line(args: &CheckArgs, results: &CheckResults, row: &ServerRow) -> Line {
    let advice = match row.mostly.as_deref() {
        Some(ROUND_TRIP) => "Most of it is the round trip from this machine: look at the network path to that server, \
                             and connect clients to a nearer one."
            .into(),
        Some(FSYNC) => {
            let fsync = row.parts_us.and_then(|parts| parts.fsync);
            // A server's own fsync time is from another window than the quorum's.
            let is_slow = |other: &&ServerRow| !other.is_not_durable() && other.fsync_us >= fsync.map(|us| us / 2.0);
            format!(
                "Most of it is the fsync of a quorum: look at the transaction log disk of {}, with `loadgen probe --dir \
                 DIR` there.",
                results.screen.voters().filter(is_slow).map(|other| &other.server).join(" and ")
            )
        }
        _ if row.parts_us.is_some_and(|parts| parts.fsync.is_none()) => {
            "Most of it is spent in the servers: look at their disks, the network between them, and their CPU load."
                .into()
        }
        _ => "Most of it is neither the fsync nor the way to that server: look at the network between it and the \
              other servers, at their CPU load, and at log.batch.max.delay.us."
            .to_owned(),
    };
    let name = format!("commit latency through {}", row.server);
    let measured = row.commit_us.map(|latency| latency.describe(["p50"]));
    line(args, &results.of_server(row), name, "commit.p50 > 10ms", measured, &["p50"]).advise(&advice)
}

fn load_lines(args: &CheckArgs, results: &CheckResults, is_commit_slow: bool) -> [Line; 2] {
    let advice = if is_commit_slow {
        "Correct the commit latency first."
    } else {
        "Look at the servers' CPU load, and at the IOPS and bandwidth limits of their transaction log disks."
    };
    let successes = |load: &Measured| (load.operations - load.error_replies()) as f64;
    let has_p99 = results.load.as_ref().is_none_or(|load| has_enough_samples("p99", successes(load)));
    let tail = if has_p99 { "p99" } else { "max" };
    let latency = results.load.as_ref().and_then(|load| {
        let achieved = if load.keeps_up() { String::new() } else { format!(", only {}/s", count(load.rate)) };
        Some(load.all.latency_us?.describe(["p50", tail]) + &achieved)
    });
    let saturation = results.saturation.as_ref().filter(|saturation| successes(saturation) > 0.0);
    let throughput = saturation.map(|saturation| format!("{} writes/s", count(saturation.rate)));
    [
        (format!("latency at {} writes/s", exact(args.rate)), format!("load.{tail} > 50ms"), latency),
        ("highest write throughput".into(), format!("throughput < {}", 2.0 * args.rate), throughput),
    ]
    .map(|(name, default, measured)| line(args, results, name, &default, measured, &["p50", tail]).advise(advice))
}

fn errors_line(args: &CheckArgs, results: &CheckResults) -> Line {
    let mut advice = format!("The servers returned {}.", format_errors(&results.errors));
    for (error, fix) in [
        (ErrorCode::QuotaExceeded, format!("A quota covers {}: raise it, or choose another --prefix.", args.prefix)),
        (
            ErrorCode::NoAuth,
            "Pass --login or --auth for a user whom the ACL allows, or choose another --prefix.".into(),
        ),
        (ErrorCode::ThrottledOp, "The servers are short of memory or overloaded: look at `ringkeeper status`.".into()),
    ] {
        // The keys from a failover begin with the operation.
        if results.errors.keys().any(|key| key.ends_with(&error_name(error as i32))) {
            advice += &format!(" {fix}");
        }
    }
    let has_sent = !results.commit.is_empty() || !results.errors.is_empty();
    let measured = has_sent.then(|| count(results.errors.values().sum::<u64>() as f64));
    line(args, results, "rejected requests".into(), "errors > 0", measured, &[]).advise(&advice)
}

fn fault_lines(args: &CheckArgs, results: &CheckResults) -> Vec<Line> {
    let mut lines = Vec::new();
    for (fault, _) in args.failovers() {
        let rounds = results.failovers.get(fault).map_or(&[][..], |failover| &failover.rounds);
        let longest = rounds.iter().max_by(|a, b| a.write_gap_ms.total_cmp(&b.write_gap_ms));
        // Writes that are rejected never resume, however short the failover was.
        let measured = longest.filter(|round| !round.write_gap_open || results.errors.is_empty()).map(|round| {
            let bound = if round.write_gap_open { "over " } else { "" };
            let among = if rounds.len() > 1 { format!(", longest of {}", rounds.len()) } else { String::new() };
            format!("{bound}{}{among}", duration_ms(round.write_gap_ms))
        });
        let default = format!("{fault} > {}s", downtime_limit_seconds(fault == "crash"));
        let advice = failover::downtime_advice(longest.and_then(|round| round.phases_ms.as_ref()));
        let name = format!("write downtime after a leader {fault}");
        lines.push(line(args, results, name, &default, measured, &[]).advise(advice));
    }
    if !lines.is_empty() {
        let verified = || results.failovers.values().filter_map(|failover| failover.verification.as_ref());
        let lost: u64 = verified().map(|verification| verification.most_lost).sum();
        let acknowledged: u64 = verified().map(|verification| verification.acknowledged).sum();
        let has_fault = results.failovers.values().any(|failover| !failover.rounds.is_empty());
        let measured = format!("{} of {}", count(lost as f64), count(acknowledged as f64));
        let (verdict, measured) = match lost {
            0 if acknowledged == 0 || !has_fault => (Verdict::Skip, "not measured".into()),
            0 => (Verdict::Pass, measured),
            _ => (Verdict::Fail, measured),
        };
        let (metric, name, fails_if) = ("lost".into(), "acknowledged writes lost".into(), "any is lost".into());
        lines.push(Line { metric, name, verdict, measured, fails_if, advice: None }.advise(LOST_WRITE_ADVICE));
    }
    lines
}

fn notes(args: &CheckArgs, results: &CheckResults) -> Vec<String> {
    let loads = || results.load.iter().chain(&results.saturation);
    let rows = || results.screen.servers.iter();
    let notes = [
        (
            rows().any(|row| row.commit_us.is_some() && row.durability.is_none() && !row.is_zookeeper()),
            "A server does not report whether its writes are durable: add srvr and conf to its 4lw.commands.whitelist.",
        ),
        (
            rows().any(|row| {
                let slow_us = row.commit_us.map(|commit| SLOW_FSYNC_US.max(2.0 * commit.mean));
                !row.is_not_durable() && row.fsync_us.zip(slow_us).is_some_and(|(fsync, slow)| fsync > slow)
            }),
            "One server's own fsync takes far longer than a commit. Commits wait for it once another server is down.",
        ),
        (
            rows().any(|row| row.is_zookeeper() && row.fsync_us.is_some_and(|us| us < 1e3)),
            "ZooKeeper rounds each fsync time down to milliseconds, so shorter fsyncs count as replication.",
        ),
        (
            loads().any(|load| load.reconnections > 0),
            "Clients lost connections under load, without a fault: look for elections in the server logs.",
        ),
        (
            loads().any(|load| load.loadgen.cores > BUSY_CORES),
            "loadgen used a whole core, so the servers may be faster: see `loadgen run --threads`.",
        ),
        (
            args.failovers().is_empty() && results.screen.servers.len() >= 3,
            "No failover was measured: that needs --failover or --fault-command.",
        ),
    ];
    notes.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| note.to_owned()).collect()
}

//! The results of `probe` as text.

use super::results::ProbeResults;
use crate::machine::description::Machine;
use crate::results::summary::footer;
use crate::units::duration;
use loadgen_driver::times::Times;
use std::fmt::Write as _;
use std::path::Path;

pub fn summary(dir: &Path, results: &ProbeResults) -> String {
    let mut text =
        format!("Baseline latencies of this machine, {}\n\n{}\n", dir.display(), describe_machine(&results.machine));
    let header = ["p50", "p90", "p99", "p99.9", "max"].map(|name| format!("{name:>11}")).concat();
    let _ = writeln!(text, "{:<28}{header}", format!("durable write of {} bytes", results.disk.block_bytes));
    for method in &results.disk.methods {
        let missing = method.unavailable.as_deref().map(|reason| format!("  not available: {reason}"));
        append_row(&mut text, &format!("  {}", method.method), Some(&method.latency_us), missing.as_deref());
    }
    text.push_str("round trips\n");
    append_row(&mut text, "  loopback", Some(&results.loopback.latency_us), None);
    for server in &results.servers {
        append_row(&mut text, &format!("  {} (ping)", server.server), Some(&server.trip.latency_us), None);
    }
    text.push_str("thread wake-up\n");
    let other_core = results.wake.other_core_us.as_ref();
    append_row(&mut text, "  on another core", other_core, other_core.is_none().then_some("  only one core"));
    append_row(&mut text, "  on the same core", results.wake.same_core_us.as_ref(), None);
    append_row(&mut text, "  timer delay", results.wake.timer_us.as_ref(), None);
    text + &footer(results.status, &results.failures)
}

/// Appends the percentiles of `times`. Without samples, the row shows `fallback`, or else a dash.
fn append_row(text: &mut String, name: &str, times: Option<&Times>, fallback: Option<&str>) {
    let cells = times.and_then(Times::percentiles).map(|times| times.cells(["p50", "p90", "p99", "p99.9", "max"]));
    let cells = cells.map(|cells| cells.map(|cell| format!("{cell:>11}")).concat());
    let _ = writeln!(text, "{name:<28}{}", cells.as_deref().or(fallback).unwrap_or("  -"));
}

fn describe_machine(machine: &Machine) -> String {
    let mut facts = vec![match machine.cores {
        1 => "1 core".to_owned(),
        n => format!("{n} cores"),
    }];
    if machine.virtual_machine {
        facts.push("a virtual machine".into());
    }
    let governor = machine.frequency_governor.as_ref();
    facts.extend(governor.map(|governor| format!("CPU frequency governor {governor}")));
    let source = machine.clock_source.as_ref();
    facts.extend(source.map(|source| format!("clock source {source}, {:.0} ns per read", machine.clock_read_ns)));
    let mut text = facts.join(", ") + "\n";
    if let Some(mount) = &machine.mount {
        let _ =
            writeln!(text, "{} on {} ({}), mounted at {}", mount.file_system, mount.source, mount.options, mount.point);
        if mount.file_system == "tmpfs" || mount.file_system == "ramfs" {
            text.push_str("This file system is in memory: the results below say nothing about durable writes.\n");
        }
    }
    text.extend(machine.disk.iter().map(|disk| format!("disk {disk}\n")));
    text
}

/// Describes the baseline latencies in one sentence, for reports of other commands.
pub fn describe_baseline(results: &ProbeResults) -> String {
    let p50 = |times: &Times| times.percentiles().map(|metrics| duration(metrics.p50 * 1e3));
    let writes = results
        .disk
        .methods
        .iter()
        .filter_map(|method| Some(format!("{} {}", method.method, p50(&method.latency_us)?)));
    let writes = writes.collect::<Vec<_>>().join(", ");
    let mut parts = vec![format!("a durable write of {} bytes takes {writes}", results.disk.block_bytes)];
    parts.extend(p50(&results.loopback.latency_us).map(|time| format!("a round trip over loopback {time}")));
    let wake = results.wake.other_core_us.as_ref().and_then(p50);
    parts.extend(wake.map(|time| format!("waking a thread on another core {time}")));
    parts.join("; ") + " (medians)"
}

//! Tests of `loadgen report`, from files to a page.

use crate::support::null_server::{Behaviour, NullServer};
use crate::support::{Ran, loadgen, skipped};
use serde_json::{Map, Value};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Text that ends every context of HTML and SVG, and then adds markup.
const HOSTILE: &str =
    "\"'><img src=x onerror=alert(1)></text></title></desc></style></svg></table><script>alert(1)</script>&";

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/report").join(format!("{name}.json"))
}

fn report(arguments: &[&str], files: &[PathBuf]) -> Ran {
    let files = files.iter().map(|file| file.to_str().unwrap());
    loadgen(&shlex::try_join(["report"].into_iter().chain(arguments.iter().copied()).chain(files)).unwrap())
}

fn page(arguments: &[&str], files: &[PathBuf]) -> String {
    let arguments: Vec<&str> = arguments.iter().copied().chain(["--html", "-"]).collect();
    report(&arguments, files).expect(0).stdout
}

fn loads() -> Vec<PathBuf> {
    ["ringkeeper-writes64x1-1", "ringkeeper-writes64x1-2", "zookeeper-writes64x1-1", "zookeeper-writes64x1-2"]
        .map(fixture)
        .into()
}

/// Returns three repetitions of four rounds for each system.
fn failovers() -> Vec<PathBuf> {
    ["failover-ringkeeper-kill-1", "failover-zookeeper-kill-1"].repeat(3).into_iter().map(fixture).collect()
}

/// Writes a changed copy of a fixture to a file.
fn changed(name: &str, directory: &Path, change: impl Fn(&mut Value)) -> PathBuf {
    let mut document: Value = serde_json::from_slice(&fs::read(fixture(name)).unwrap()).unwrap();
    change(&mut document);
    let file = directory.join("changed.json");
    fs::write(&file, document.to_string()).unwrap();
    file
}

fn count(text: &str, part: &str) -> usize {
    text.matches(part).count()
}

#[test]
fn comparison_becomes_tables_charts_and_findings() {
    let html = page(&["--title", "Writes & more"], &loads());
    assert!(html.starts_with("<!DOCTYPE html>") && html.ends_with("</html>\n"));
    assert!(html.contains("<title>Writes &amp; more</title>") && html.contains("64 × depth 1, set, 100 bytes"));
    assert_eq!(count(&html, "<svg"), 3, "bars, latency by percentile, the course");
    assert_eq!(count(&html, "role=\"img\" aria-labelledby="), 3);
    for row in ["ringkeeper", "zookeeper"] {
        assert_eq!(count(&html, &format!("<th scope=\"row\">{row}</th><td>2</td>")), 1, "two repetitions of {row}");
    }
    assert!(html.contains("zookeeper vs. ringkeeper. Worse: throughput 14,300/s vs. 39,800/s (0.36×, "), "{html}");
    for needed in ["CPU per operation", "server memory", "p99.9", "warm-up", "AMD EPYC", "prefers-color-scheme:dark"] {
        assert!(html.contains(needed), "{needed}");
    }
    for foreign in ["http:", "https:", "<script", "<link", "@import", "url("] {
        assert!(!html.contains(foreign), "the page needs nothing else: {foreign}");
    }
}

#[test]
fn a_failover_page_names_its_servers_and_has_one_p50_units_and_separate_labels() {
    let directory = tempfile::tempdir().unwrap();
    let file = changed("failover-ringkeeper-kill-1", directory.path(), |document| {
        let course = serde_json::json!({"from_ms": -1e3, "step_ms": 1e3, "undone_ms": 99, "writes": [5, 1, 5]});
        let rounds = [60, 70].map(|ms| serde_json::json!({"write_gap_ms": ms, "course": course}));
        document["result"]["rounds"] = rounds.into();
        document["settings"]["servers"] = ["zk1:2281", "zk2:2281"].into();
        document["settings"]["fault"] = "command".into();
    });
    let html = page(&[], &[file]);
    let needed = [
        "on zk1:2281, zk2:2281",
        "fault injected into the leader",
        "<td>65.0 ms",
        "<dd>6 s<",
        "<dd>600/s<",
        "<dd>100 bytes<",
    ];
    assert_eq!(needed.iter().filter(|text| !html.contains(**text)).collect::<Vec<_>>(), [&""; 0]);
    let row = |label: &str| html.split_once(&format!(">{label}</text>"))?.0.rsplit_once(" y=")?.1.split(' ').next();
    assert_ne!(row("fault: writes stop for 60.0 ms").unwrap(), row("fault undone").unwrap());
}

#[test]
fn failovers_become_distributions_of_gaps() {
    let html = page(&[], &failovers()[..2]);
    assert_eq!(count(&html, "<svg"), 1, "four rounds have bars, but no distribution");
    assert!(html.contains("zookeeper vs. ringkeeper. Worse: write downtime"), "{html}");
    let html = page(&[], &failovers());
    assert_eq!(count(&html, "<svg"), 4, "bars, and the gaps of each group of clients");
    assert!(html.contains("Write downtime seen by a client of a surviving server"));
    assert!(html.contains("zookeeper vs. ringkeeper. Worse: write downtime"), "{html}");
    assert!(html.contains("kill of the leader under 600 writes and 300 reads per second, session timeout 6 s"));
}

#[test]
fn failover_phases_get_a_table_if_the_servers_report_them() {
    let directory = tempfile::tempdir().unwrap();
    let file = changed("failover-ringkeeper-kill-1", directory.path(), |document| {
        for (at, round) in document["result"]["rounds"].as_array_mut().unwrap().iter_mut().enumerate() {
            round["phases_ms"] = serde_json::json!({
                "whole": 5, "before": 0.5, "detect": at + 1, "elect": 0.2, "synchronise": null, "first_commit": null, "answer": null, "unexplained": 3
            });
        }
    });
    let html = page(&[], &[file]);
    assert!(html.contains("<td>fault to detection</td><td>"), "{html}");
    assert!(html.contains("<td>election to quorum synced</td><td>–</td><td>–</td><td>–</td>"), "{html}");
    assert!(!page(&[], &failovers()).contains("fault to detection"), "older results have none");
}

#[test]
fn labels_that_are_given_are_used() {
    let [a, b, c, d] = loads().try_into().unwrap();
    let label = |name: &str, files: [&PathBuf; 2]| format!("{name}={},{}", files[0].display(), files[1].display());
    let (before, after) = (label("before", [&a, &c]), label("after", [&b, &d]));
    let html = page(&["--label", &before, "--label", &after], &[]);
    assert!(html.contains("after vs. before."), "{html}");
    assert!(html.contains("Cannot tell: throughput"), "{html}");
}

#[test]
fn compare_result_shows_its_cells_and_findings() {
    let directory = tempfile::tempdir().unwrap();
    let file = changed("zookeeper-writes64x1-1", directory.path(), |document| {
        let result = document["result"].take();
        let mut faster = result.clone();
        faster["rate"] = 99_000.0.into();
        let cell = |label: &str, result: &Value| serde_json::json!({"label": label, "workload": "saturating", "repetitions": [result, result]});
        document["command"] = "compare".into();
        document["result"] = serde_json::json!({
            "cells": [cell("thread", &result), cell("io_uring", &faster)], "findings": ["io_uring is worth it."], "verdicts": ["Yes."]
        });
    });
    let html = page(&[], &[file]);
    assert!(
        html.contains("<li>io_uring is worth it.</li>") && html.contains("<summary>saturating</summary>"),
        "{html}"
    );
    assert!(!html.contains(" vs. ") && !html.contains("confidence interval"), "it has its own, older verdicts");
    assert!(html.contains("<th scope=\"row\">io_uring</th><td>2</td><td>99,000/s</td>"), "{html}");
    assert_eq!(count(&html, "<svg"), 4);
}

#[test]
fn a_variant_whose_runs_all_failed_is_shown_with_its_failure() {
    let directory = tempfile::tempdir().unwrap();
    let file = changed("zookeeper-writes64x1-1", directory.path(), |document| {
        let cell = serde_json::json!({"label": "mute", "workload": "w", "repetitions": [], "failures": ["no leader"]});
        (document["command"], document["result"]) =
            ("compare".into(), serde_json::json!({"status": "failed", "cells": [cell]}));
    });
    let html = page(&[], &[file]);
    assert!(html.contains("Warning: status: failed") && html.contains("mute: failed: no leader"), "{html}");
}

/// Writes a result of `check`, with the fields of release 0.6.0, and one freeze.
fn check(
    directory: &Path,
    name: &str,
    version: &str,
    durability: Option<&str>,
    [rate, freeze_ms]: [f64; 2],
) -> PathBuf {
    let line = |metric: &str, name: &str, verdict: &str| {
        let (measured, fails_if) = ("x", "y");
        serde_json::json!({
            "metric": metric, "name": name, "verdict": verdict, "measured": measured, "fails_if": fails_if
        })
    };
    let file = changed("zookeeper-writes64x1-1", directory, |document| {
        let mut load = document["result"].take();
        load["rate"] = rate.into();
        document["command"] = "check".into();
        document["result"] = serde_json::json!({
            "conclusion": "", "notes": [],
            "servers": [{"server": name, "version": version, "durability": durability, "writes": 9,
                         "commit_us": load["all"]["latency_us"], "parts_us": {"round_trip": 1, "replication": 2}}],
            "lines": [
                line("commit", "commit latency through a", "pass"),
                line("throughput", "throughput", "pass"),
                line("freeze", "freeze", if freeze_ms > 5e3 { "fail" } else { "pass" }),
            ],
            "commit": {"a": load}, "saturation": load,
            "failovers": {"freeze": {"write_gap_ms": {"count": 1, "max": freeze_ms},
                                     "rounds": [{"write_gap_ms": freeze_ms}]}},
        });
    });
    let named = directory.join(format!("{name}.json"));
    fs::rename(file, &named).unwrap();
    named
}

#[test]
fn several_checks_are_one_table_under_a_sentence_that_says_which_is_better() {
    let directory = tempfile::tempdir().unwrap();
    let ours = "3.9.5-ringkeeper-0.6.0-abc, built on 2026-01-01 00:00 UTC";
    let old = check(directory.path(), "old", "3.10.0-abc, built on 2026-01-01", Some("always"), [1e4, 11_000.0]);
    let new = check(directory.path(), "new", ours, Some("always"), [4e4, 200.0]);
    let unknown = check(directory.path(), "unknown", ours, None, [4e4, 200.0]);
    let mixed = check(directory.path(), "mixed", ours, Some("always"), [5e3, 200.0]);
    let first_screen = |files: [&PathBuf; 2]| {
        let html = page(&[], &files.map(PathBuf::clone));
        let (first_screen, rest) = html.split_once("<details>").unwrap();
        assert_eq!((count(first_screen, "<table"), count(first_screen, "<svg")), (1, 0), "{first_screen}");
        assert!(rest.contains("Mean commit latency"), "{rest}");
        first_screen.to_owned()
    };
    let answer = "new (Ringkeeper 0.6.0) is better than old (ZooKeeper 3.10.0) in 2 of 3 results: throughput (4.00×); \
                  freeze (55.0×).<";
    for (files, ratio) in [([&old, &new], ">55.0× better<"), ([&new, &old], ">55.0× worse<")] {
        let html = first_screen(files);
        assert!(html.contains(answer) && html.contains(ratio) && html.contains(">similar<"), "{html}");
        assert_eq!((count(&html, "<td class=\"PASS\">"), count(&html, "<td class=\"FAIL\">")), (5, 1), "{html}");
    }
    let html = first_screen([&old, &unknown]);
    let caveat = "freeze (55.0×). But the durability of writes is unknown.";
    assert!(html.contains("is faster than old") && html.contains(caveat), "{html}");
    for files in [[&old, &mixed], [&mixed, &old]] {
        let html = first_screen(files);
        let leads = ["old (ZooKeeper 3.10.0) leads in: throughput (2.00×).", "0.6.0) leads in: freeze (55.0×)."];
        assert!(html.contains("The results are mixed.") && leads.iter().all(|text| html.contains(text)), "{html}");
    }
}

/// Returns the page of the published fsync comparison.
fn fsync_page() -> String {
    page(&[], &[Path::new(env!("CARGO_MANIFEST_DIR")).join("../bench-results/results/fsync.json")])
}

#[test]
fn a_comparison_shows_its_answer_and_one_chart_and_folds_the_rest() {
    let html = fsync_page();
    let (first_screen, rest) = html.split_once("<details>").unwrap();
    assert!(first_screen.contains("class=\"answer\"") && !first_screen.contains("<table"), "{first_screen}");
    assert_eq!((count(first_screen, "<svg"), count(first_screen, "viewBox=\"0 0 380 ")), (1, 1), "as wide as a phone");
    assert!(!rest.contains("<h2") && !rest.contains("<details open"));
}

#[test]
fn all_disks_of_a_load_share_one_scale() {
    let html = fsync_page();
    // Width and latency of the default's bar with one client, on each disk.
    let bars = html.split("<rect class=\"bar f0\"").skip(1).take(2).map(|bar| {
        let after = |mark: &str| bar.split_once(mark).unwrap().1.split(['"', ' ']);
        let (width, mut time) = (after("width=\"").next().unwrap(), after("<title>default "));
        let us = time.next().unwrap().parse::<f64>().unwrap() * if time.next() == Some("ms") { 1e3 } else { 1.0 };
        (width.parse::<f64>().unwrap(), us)
    });
    let [(fast_width, fast_us), (slow_width, slow_us)] = bars.collect::<Vec<_>>()[..] else { panic!("{html}") };
    assert!(slow_us > 1.5 * fast_us && (slow_width / fast_width / (slow_us / fast_us) - 1.0).abs() < 0.03);
}

#[test]
fn unknown_command_shows_its_metrics() {
    let directory = tempfile::tempdir().unwrap();
    let file = changed("zookeeper-writes64x1-1", directory.path(), |document| document["command"] = "juggle".into());
    let html = page(&[], &[file]);
    assert!(
        html.contains("all latency p99") && html.contains("<td>14,800/s</td>") && html.contains("Settings of juggle"),
        "{html}"
    );
}

#[test]
fn svg_dir_writes_each_chart_as_a_standalone_file() {
    let directory = tempfile::tempdir().unwrap();
    let charts = directory.path().join("new/pictures");
    let ran = report(&["--svg-dir", charts.to_str().unwrap()], &loads()).expect(0);
    assert_eq!(ran.stdout.lines().count(), 3, "no page: {ran:#?}");
    for file in ran.stdout.lines() {
        let svg = fs::read_to_string(file).unwrap();
        assert!(svg.starts_with("<svg xmlns=\"http://www.w3.org/2000/svg\"") && svg.ends_with("</svg>\n"), "{file}");
        assert!(svg.contains("prefers-color-scheme:dark") && svg.contains("<desc"), "{file}");
    }
}

#[test]
fn run_result_has_enough_points_for_a_latency_curve() {
    let server = NullServer::start(Behaviour::default());
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("run.json");
    let run = format!("run -s {} --keys 9 -w 0s -n 20000 --read-ratio 0", server.address);
    let ran = loadgen(&run).expect(0);
    fs::write(&file, ran.json.as_ref().unwrap().to_string()).unwrap();
    let html = page(&[], &[file]);
    let curve = html.split("<polyline class=\"l0 main lone\" points=\"").nth(2).unwrap().split('"').next().unwrap();
    assert!(curve.split(' ').count() >= 30, "eight points for each factor of ten: {curve}");
}

#[test]
fn a_search_is_drawn_as_a_curve_and_not_named_after_its_first_rate() {
    let server = NullServer::start(Behaviour::default());
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("search.json");
    let ran = server.run("--keys 9 -w 0s -t 200ms --rate 640 --until-saturated 'p99 <= 0ms'").expect(4);
    fs::write(&file, ran.json.unwrap().to_string()).unwrap();
    let html = page(&[], &[file]);
    assert!(!html.contains("open loop of 640/s") && html.contains("at the highest rate with p99"), "{html}");
    // On a busy machine a step may get no reply in its short window, and then has no point.
    let is_drawn = |rate: &&str| html.contains(&format!("achieved of {rate}/s offered"));
    let points = ["640", "160", "40", "10", "2.5"].into_iter().filter(is_drawn).count();
    assert!(html.contains("Throughput/latency curve") && points >= 2, "{html}");
}

#[test]
fn a_maximum_is_the_maximum_of_all_repetitions_and_tables_fit_the_page() {
    let directory = tempfile::tempdir().unwrap();
    let file = changed("zookeeper-writes64x1-1", directory.path(), |document| {
        document["result"]["all"]["latency_us"]["max"] = 9e6.into();
    });
    let usual = fixture("zookeeper-writes64x1-1");
    let html = page(&["--label", &format!("z={0},{0},{1}", usual.display(), file.display())], &failovers());
    assert!(html.contains("<td>9.00 s</td>"), "{html}");
    assert!(html.contains("at the same time"), "one run three times overlaps itself");
    let widest =
        html.split("<thead>").skip(1).map(|table| count(table.split("</thead>").next().unwrap(), "<th ")).max();
    assert!(matches!(widest, Some(2..=9)), "{widest:?} columns");
}

#[test]
fn unusable_input_files_are_reported_with_the_reason() {
    let directory = tempfile::tempdir().unwrap();
    let refused = |file: PathBuf, message: &str| {
        let ran = report(&["--html", "-"], std::slice::from_ref(&file)).expect(1);
        assert!(ran.stderr.contains(message) && ran.stderr.contains(file.to_str().unwrap()), "{message}: {ran:#?}");
        assert_eq!(ran.stdout, "");
    };
    refused(directory.path().join("none.json"), "cannot read");
    refused(Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml"), "is not JSON");
    let change = |change: fn(&mut Value)| changed("zookeeper-writes64x1-1", directory.path(), change);
    refused(change(|document| document["schema"] = 2.into()), "has schema 2");
    refused(change(|document| drop(document.as_object_mut().unwrap().remove("schema"))), "was not written by loadgen");
    refused(change(|document| document["result"] = Value::Null), "not in the format that `loadgen run` writes");
    refused(
        change(|document| document["result"]["rate"] = "fast".into()),
        "not in the format that `loadgen run` writes",
    );
    let nothing = |document: &mut Value| {
        document["command"] = "juggle".into();
        document["result"] = serde_json::json!({"status": "complete"});
    };
    refused(change(nothing), "no results to show");
    let ran = report(&["--html", "/nowhere/page.html"], &loads()).expect(1);
    assert!(ran.stderr.contains("cannot write /nowhere/page.html"), "{ran:#?}");
}

/// Appends markup to every text, and to the names of some fields.
fn infect(value: &mut Value) {
    const KEPT: [&str; 2] = ["phase", "command"];
    match value {
        Value::String(text) => text.push_str(HOSTILE),
        Value::Array(values) => values.iter_mut().for_each(infect),
        Value::Object(fields) => {
            let named = |name: &str| ["set", "servers", "seed"].contains(&name);
            let infected = std::mem::take(fields).into_iter().map(|(name, mut value)| {
                if !KEPT.contains(&name.as_str()) {
                    infect(&mut value);
                }
                (if named(&name) { format!("{name}{HOSTILE}") } else { name }, value)
            });
            *fields = infected.collect::<Map<String, Value>>();
        }
        _ => {}
    }
}

/// Makes a page and its charts from malicious files.
fn hostile_page(directory: &Path) -> (PathBuf, String) {
    let harm = |name: &str, command: &str| {
        let file = changed(name, directory, |document| {
            infect(document);
            document["result"]["failures"] = serde_json::json!([HOSTILE]);
            document["result"]["kinds"]["more"] = document["result"]["all"].clone();
            if let Some(rounds) = document["result"].get_mut("rounds").and_then(Value::as_array_mut) {
                *rounds = rounds.iter().cycle().take(12).cloned().collect();
            }
            document["command"] = command.into();
        });
        let named = directory.join(format!("{name}<img src=x>.json"));
        fs::rename(file, &named).unwrap();
        named
    };
    let files = [
        harm("zookeeper-writes64x1-1", "run"),
        harm("ringkeeper-writes64x1-1", "run"),
        harm("failover-zookeeper-kill-1", "failover"),
        harm("zookeeper-writes64x1-2", HOSTILE),
    ];
    let (html, charts) = (directory.join("page.html"), directory.join("pictures"));
    let arguments = ["--title", HOSTILE, "--html", html.to_str().unwrap(), "--svg-dir", charts.to_str().unwrap()];
    report(&arguments, &files).expect(0);
    let texts: Vec<String> =
        fs::read_dir(charts).unwrap().map(|entry| fs::read_to_string(entry.unwrap().path()).unwrap()).collect();
    assert!(texts.len() >= 6, "{}", texts.len());
    let all = texts.concat() + &fs::read_to_string(&html).unwrap();
    (html, all)
}

#[test]
fn hostile_files_inject_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let (_, all) = hostile_page(directory.path());
    for markup in ["<img", "<script", "onerror=alert(1)>", "</style></svg>"] {
        assert!(!all.contains(markup), "{markup}");
    }
    assert!(all.contains("&lt;img src=x"), "it is shown as what it is");
}

#[test]
fn extreme_numbers_produce_no_nan_or_infinity_in_the_page() {
    let directory = tempfile::tempdir().unwrap();
    for strange in ["-1", "0", "1e308", "-1e308", "5e-324", "18446744073709551615"] {
        fn replace(value: &mut Value, by: &Value) {
            match value {
                Value::Number(n) if n.is_f64() => *value = by.clone(),
                Value::Array(values) => values.iter_mut().for_each(|value| replace(value, by)),
                Value::Object(fields) => fields.values_mut().for_each(|value| replace(value, by)),
                _ => {}
            }
        }
        let by: Value = serde_json::from_str(strange).unwrap();
        for name in ["zookeeper-writes64x1-1", "failover-zookeeper-kill-1"] {
            let file = changed(name, directory.path(), |document| replace(&mut document["result"], &by));
            let html = page(&[], &[file, fixture(name)]);
            // In SVG paths, a number directly follows its command letter.
            let is_not_finite = |word: &str| word.ends_with("inf") || word.contains("NaN");
            let found = html.split('<').find(|part| part.split(|c: char| !c.is_ascii_alphabetic()).any(is_not_finite));
            assert_eq!(found, None, "{strange} in {name}");
        }
    }
}

/// Opens a page in Chromium. Returns the document after loading, and Chromium's log; `None`, with the reason printed, if there
/// is no Chromium.
fn browse(page: &Path, profile: &Path) -> Option<(String, String)> {
    let programs = ["chromium", "chromium-browser", "google-chrome"];
    let Some(program) = programs.into_iter().find(|program| Command::new(program).arg("--version").output().is_ok())
    else {
        skipped("the page in a browser", "there is no chromium to open a page with (Debian: chromium)");
        return None;
    };
    let output = Command::new(program)
        .args(["--headless", "--no-sandbox", "--disable-gpu", "--enable-logging=stderr", "--v=0", "--dump-dom"])
        .arg(format!("--user-data-dir={}", profile.display()))
        .arg(format!("file://{}", page.display()))
        .output()
        .unwrap();
    Some((String::from_utf8(output.stdout).unwrap(), String::from_utf8_lossy(&output.stderr).into_owned()))
}

#[test]
fn page_renders_in_a_browser_without_console_errors() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("page.html");
    let all: Vec<PathBuf> = loads().into_iter().chain(failovers()).collect();
    report(&["--html", file.to_str().unwrap()], &all).expect(0);
    let (hostile, _) = hostile_page(directory.path());
    for (page, charts) in [(file, 7), (hostile, 6)] {
        let Some((dom, log)) = browse(&page, &directory.path().join("profile")) else { return };
        let complaints: Vec<&str> = log.lines().filter(|line| line.contains("CONSOLE")).collect();
        assert!(complaints.is_empty(), "{complaints:#?}");
        assert!(count(&dom, "<svg") >= charts, "{} pictures: {dom}", count(&dom, "<svg"));
        assert_eq!(count(&dom, "<svg"), count(&dom, "</svg>"));
        assert_eq!((count(&dom, "<script"), count(&dom, "<img")), (0, 0));
        assert!(dom.trim_end().ends_with("</html>"));
    }
}

//! Tests of `loadgen run` against the null server: counts, latencies, the document.

use crate::support::null_server::{Behaviour, Fault, NullServer};
use crate::support::{finish, intervals_in, loadgen, logged_by, number, signal, start, wait_until};
use serde_json::Value;
use std::sync::atomic::Ordering;
use std::time::Duration;

#[test]
fn as_many_latencies_as_operations_in_a_closed_loop() {
    let server = NullServer::start(Behaviour::default());
    for (connections, depth, threads) in [(1, 1, 1), (8, 16, 1), (7, 3, 3)] {
        let before = server.sets();
        let flags = format!("-c {connections} -d {depth} --threads {threads}");
        let ran = server.run(&format!("{flags} --read-ratio 0 --keys 50 -w 0s --ops 20_001")).expect(0);
        let result = ran.result();
        assert_eq!(number(result, "operations"), 20_001.0, "{ran:#?}");
        assert_eq!(number(result, "kinds/set/operations"), 20_001.0);
        assert_eq!(number(result, "completed"), 20_001.0);
        assert_eq!(server.sets() - before, 20_001, "what the server counted");
        assert!(result["kinds"]["set"]["service_us"].is_null(), "a closed loop has one latency");
    }
    let (sessions, closes) = (&server.counts.sessions, &server.counts.closes);
    wait_until("the close of every session", || sessions.load(Ordering::Relaxed) == closes.load(Ordering::Relaxed));
}

#[test]
fn operations_of_the_warmup_are_sent_but_not_measured() {
    let server = NullServer::start(Behaviour::default());
    // The schedule fixes the number of operations in the warm-up. In a closed loop it would depend on the machine.
    let ran = server.run("-c 2 -d 4 --read-ratio 0 --keys 9 -w 300ms -n 1000 --rate 1000 --arrival fixed").expect(0);
    assert_eq!(number(ran.result(), "operations"), 1_000.0);
    assert_eq!(server.sets(), 1_300, "a warm-up, and what was measured");
}

#[test]
fn open_loop_sends_exactly_its_schedule() {
    let server = NullServer::start(Behaviour::default());
    for threads in [1, 2] {
        let before = server.sets();
        let flags = format!("-c 4 -d 8 --threads {threads} --read-ratio 0 --keys 9 -w 200ms -t 5s");
        let ran = server.run(&format!("{flags} --rate 400 --arrival fixed")).expect(0);
        let result = ran.result();
        assert_eq!(number(result, "operations"), 2_000.0, "{ran:#?}");
        assert_eq!(number(result, "unsent"), 0.0);
        assert_eq!(server.sets() - before, 2_080, "warm-up and window");
        assert_eq!(number(result, "offered_rate"), 400.0);
    }
    let ran = server.run("-c 4 --rate 1000 -w 0s -n 500 --keys 9").expect(0);
    assert_eq!(number(ran.result(), "operations"), 500.0, "Poisson, by number");
}

/// All bounds are lower bounds that hold on any machine: the stall is never shorter than configured, and latency counts from a
/// schedule that the server cannot change.
#[test]
fn a_stall_shows_in_full_because_latency_counts_from_the_intended_time() {
    let stall = Fault::Stall(Duration::from_millis(200));
    let server = NullServer::start(Behaviour { fault: Some((500, stall)), ..Behaviour::default() });
    let ran = server.run("-c 1 -d 1 --read-ratio 0 --keys 9 -w 0s -n 2000 --rate 1000 --arrival fixed").expect(0);
    let set = &ran.result()["kinds"]["set"];
    assert_eq!(number(set, "operations"), 2_000.0);
    assert!(number(set, "latency_us/max") >= 199_000.0, "{set:#}");
    // 50 of 2,000 operations were meant to start in the first 50 ms of the stall.
    assert!(number(set, "latency_us/p99") >= 148_000.0, "{set:#}");
    // Only the operation in service has the stall in its service time; the others' waiting is not part of theirs.
    assert!(number(set, "service_us/max") >= 199_000.0, "{set:#}");
    let waiting = number(set, "latency_us/mean") - number(set, "service_us/mean");
    assert!(waiting >= 8_000.0, "200 operations waited 100 ms on average: {waiting} µs over 2,000\n{set:#}");
}

#[test]
fn server_that_cannot_keep_up_is_reported() {
    // Longer than the time in which overdue operations are still sent.
    let stall = Fault::Stall(Duration::from_secs(5));
    let server = NullServer::start(Behaviour { fault: Some((50, stall)), ..Behaviour::default() });
    let ran = server
        .run("-c 1 -d 1 --read-ratio 0 --keys 9 -w 0s -t 500ms --rate 1000 --arrival fixed --session-timeout 60s")
        .expect(0);
    let (answered, unsent) = (number(ran.result(), "operations"), number(ran.result(), "unsent"));
    assert!(unsent >= 400.0, "{ran:#?}");
    assert_eq!(answered + unsent, 500.0, "nothing is lost between them");
    assert!(ran.stdout.contains("did not keep up"), "{}", ran.stdout);
}

#[test]
fn the_summary_shows_the_achieved_rate_and_warns_if_it_is_below_the_offered_one() {
    // All that is sent from the 100th operation on is answered, but after the window.
    let stall = Fault::Stall(Duration::from_secs(3));
    let server = NullServer::start(Behaviour { fault: Some((100, stall)), ..Behaviour::default() });
    let ran = server.run("-c 1 -d 5000 --read-ratio 0 --keys 9 -w 0s -t 1s --rate 900 --arrival fixed").expect(0);
    let achieved = format!("{:.0}", number(ran.result(), "rate"));
    let row: Vec<&str> = ran.stdout.lines().find(|line| line.starts_with("set ")).unwrap().split_whitespace().collect();
    assert_eq!(row[2], achieved, "{}", ran.stdout);
    assert!(ran.stdout.contains(&format!("offered 900/s, achieved {achieved}/s")), "{}", ran.stdout);
    assert!(ran.stdout.contains("WARNING: the achieved rate") && !ran.stdout.contains("in-flight"), "{}", ran.stdout);
}

#[test]
fn an_open_loop_is_deep_by_default_and_names_the_in_flight_limit_if_it_is_reached() {
    let stall = Fault::Stall(Duration::from_millis(500));
    let load = "-c 1 --read-ratio 0 --keys 9 -w 0s -n 200 --rate 200 --arrival fixed";
    let run = |depth: &str| {
        NullServer::start(Behaviour { fault: Some((20, stall)), ..Behaviour::default() })
            .run(&format!("{load} {depth}"))
    };
    let (deep, shallow) = (run("").expect(0), run("-d 1").expect(0));
    assert!(shallow.stdout.contains("in-flight limit (--connections 1 x --depth 1)"), "{}", shallow.stdout);
    assert!(number(shallow.result(), "held_back") >= 50.0, "{shallow:#?}");
    assert_eq!(number(deep.result(), "held_back"), 0.0, "{deep:#?}");
}

#[test]
fn the_log_of_latencies_has_an_interval_per_second_and_an_untagged_total() {
    let (server, log) = (NullServer::start(Behaviour::default()), tempfile::NamedTempFile::new().unwrap());
    let ran = server.run(&format!("--keys 9 -w 1s -t 3s --rate 200 --hdr-log {}", log.path().display())).expect(0);
    let intervals = intervals_in(&std::fs::read(log.path()).unwrap());
    for tag in ["", "set", "get.service"] {
        let starts: Vec<f64> =
            intervals.iter().filter(|interval| interval.0 == tag).map(|interval| interval.1).collect();
        assert!(starts.starts_with(&[0.0, 1.0, 2.0]), "{tag:?}: {intervals:?}");
    }
    let total: u64 = intervals.iter().filter(|interval| interval.0.is_empty()).map(|interval| interval.2).sum();
    assert_eq!(total as f64, number(ran.result(), "operations"));
}

#[test]
fn generators_share_the_load_and_their_histograms_are_merged() {
    let server = NullServer::start(Behaviour::default());
    // The first line is what a remote shell's startup files may print.
    let generator = format!("--generator 'echo welcome; {}'", env!("CARGO_BIN_EXE_loadgen"));
    let load = "-c 4 --read-ratio 0 --keys 9 -w 500ms -t 2s --rate 400 --arrival fixed";
    let (ran, logged) = logged_by(&format!("run -s {} {load} {generator} {generator}", server.address));
    assert_eq!((number(ran.result(), "operations"), logged[""], server.sets()), (800.0, 800, 1_000), "{ran:#?}");
    assert_eq!(number(ran.result(), "seconds"), 2.0);
    let failed = server.run(&format!("{load} {generator} --generator 'exit 7;'")).expect(1);
    assert!(failed.stdout.contains("load generator \"exit 7;\": it exited early (exit status: 7)"), "{failed:#?}");
    assert_eq!(server.sets(), 1_000, "nothing starts unless all generators are ready");
}

#[test]
fn a_mix_is_counted_by_kind() {
    let server = NullServer::start(Behaviour::default());
    let mix = "set=3,get=3,create=2,delete=2,exists=1,children=1";
    let ran = server.run(&format!("-c 3 -d 5 --mix {mix} --keys 500 -w 0s -n 12000 --seed 5")).expect(0);
    let result = ran.result();
    let kinds = result["kinds"].as_object().unwrap();
    assert_eq!(kinds.len(), 6);
    let sum: f64 = kinds.values().map(|kind| number(kind, "operations")).sum();
    assert_eq!(sum, 12_000.0);
    let count = |counter: &std::sync::atomic::AtomicU64| counter.load(Ordering::Relaxed) as f64;
    assert_eq!(number(result, "kinds/set/operations"), count(&server.counts.sets));
    assert_eq!(number(result, "kinds/get/operations"), count(&server.counts.gets));
    assert_eq!(number(result, "kinds/delete/operations"), count(&server.counts.deletes));
    assert!(number(result, "kinds/create/operations") >= number(result, "kinds/delete/operations"));
    assert!((2_500.0..3_500.0).contains(&number(result, "kinds/get/operations")), "seed 5: {result:#}");
}

#[test]
fn error_replies_are_counted_by_code_and_change_the_exit_status() {
    let server = NullServer::start(Behaviour { fault: Some((10, Fault::Error(-101))), ..Behaviour::default() });
    let ran = server.run("-c 1 -d 4 --read-ratio 0 --keys 9 -w 0s -n 100").expect(3);
    let set = &ran.result()["kinds"]["set"];
    assert_eq!(number(set, "errors/NoNode (-101)"), 1.0);
    assert_eq!(number(set, "operations"), 100.0, "the failed one was answered, too");
    assert!(ran.stdout.contains("NoNode (-101): 1"), "{}", ran.stdout);
}

#[test]
fn interrupt_stops_the_run_and_keeps_partial_results() {
    let server = NullServer::start(Behaviour::default());
    let running = start(&format!("run -s {} -c 2 -d 2 --read-ratio 0 --keys 9 -w 0s -t 1h", server.address));
    wait_until("a thousand sets", || server.sets() > 1_000);
    signal(&running.0, libc::SIGINT);
    let ran = finish(running).expect(130);
    assert_eq!(ran.result()["status"], "interrupted");
    assert!(number(ran.result(), "operations") > 500.0, "{ran:#?}");
    assert!(ran.stdout.contains("Interrupted"), "{}", ran.stdout);
}

#[test]
fn the_log_of_latencies_has_every_operation_under_the_name_of_its_kind() {
    let server = NullServer::start(Behaviour::default());
    let flags = "-c 2 -d 4 --mix set=1,get=1 --keys 9 -w 100ms -n 1000 --rate 5000";
    let (ran, logged) = logged_by(&format!("run -s {} {flags}", server.address));
    for kind in ["set", "get"] {
        let measured = number(ran.result(), &format!("kinds/{kind}/operations"));
        assert_eq!(logged[kind] as f64, measured, "{logged:?}");
        assert_eq!(logged[&format!("{kind}.service")] as f64, measured, "{logged:?}");
    }
    let ran = server.run("--keys 9 -n 10 -w 0s --hdr-log /no/such/place").expect(1);
    assert!(ran.stderr.contains("cannot write /no/such/place"), "{}", ran.stderr);
}

#[test]
fn a_threshold_that_is_passed_has_an_exit_status() {
    let run = |threshold: &str| {
        let server = NullServer::start(Behaviour { fault: Some((10, Fault::Error(-101))), ..Behaviour::default() });
        server.run(&format!("--read-ratio 0 --keys 9 -w 0s -n 100 --quiet --fail-if '{threshold}'"))
    };
    let ran = run("errors > 0").expect(4);
    assert!(ran.stderr.contains("threshold violated: errors > 0: errors is 1\n"), "{}", ran.stderr);
    assert_eq!(ran.json.unwrap()["settings"]["fail_if"][0], "errors > 0");
    run("errors > 1").expect(0);
    run("set.p99 > 0us").expect(4);
    run("rate < 1").expect(3);
    let ran = run("get.p99 > 1s").expect(4);
    assert!(ran.stderr.contains("get.p99 was not measured"), "no gets were asked for: {}", ran.stderr);
}

#[test]
fn cpu_and_memory_of_server_processes_are_measured() {
    let server = NullServer::start(Behaviour::default());
    let me = std::process::id();
    let ran = server.run(&format!("-c 4 -d 16 --read-ratio 0 --keys 9 -w 100ms -t 1s --server-pid {me}")).expect(0);
    let cost = &ran.result()["server"];
    assert_eq!(cost["pids"][0], me);
    assert!(number(cost, "cpu_us_per_op") > 0.0 && number(cost, "rss_bytes_after") > 1e5, "{cost:#}");
    assert!(number(ran.result(), "loadgen/cpu_us_per_op") > 0.0);
}

#[test]
fn progress_goes_to_standard_error_in_plain_lines_where_there_is_no_terminal() {
    let server = NullServer::start(Behaviour::default());
    let ran = server.run("-c 4 --keys 9 -w 3s -t 3s --report-every 1").expect(0);
    let lines: Vec<&str> = ran.stderr.lines().collect();
    let (warm, measured): (Vec<&str>, Vec<&str>) = lines.iter().partition(|line| line.contains("warming up"));
    let is_progress = |line: &&str| line.contains("/s  p50 ") && line.contains("no errors");
    assert!(warm.iter().any(is_progress) && measured.iter().any(is_progress), "{lines:?}");
    assert!(!ran.stderr.contains('\x1b') && !ran.stderr.contains('\r'));
}

#[test]
fn the_document_has_the_fields_that_programs_rely_on() {
    let server = NullServer::start(Behaviour::default());
    let me = std::process::id();
    let ran = server.run(&format!("--keys 9 -w 100ms -t 2100ms --rate 500 --server-pid {me}")).expect(0);
    let document = ran.json.as_ref().unwrap();
    let nullable = |so: fn(&Value) -> bool| move |value: &Value| value.is_null() || so(value);
    let check = |at: &str, names: &str, right: &dyn Fn(&Value) -> bool| {
        for name in names.split(' ') {
            let value = format!("{at}{name}").split('/').fold(document, |value, key| &value[key]).clone();
            assert!(right(&value), "{at}{name} is {value}\n{document:#}");
        }
    };
    check("", "schema started_ms", &Value::is_number);
    check("", "command", &Value::is_string);
    check("settings/", "connections depth value_size seed duration warmup", &Value::is_number);
    check("settings/", "mix key_distribution", &Value::is_string);
    check("settings/", "servers fail_if", &Value::is_array);
    check("settings/", "rate", &nullable(Value::is_number));
    check("environment/", "loadgen kernel cpu", &Value::is_string);
    check("environment/", "cores memory_bytes", &Value::is_number);
    check("environment/", "virtual_machine", &Value::is_boolean);
    check("environment/", "clock_source file_system disk", &nullable(Value::is_string));
    check("result/", "status", &Value::is_string);
    check("result/", "failures course kinds/get/distribution", &Value::is_array);
    check("result/", "seconds operations completed rate unsent unanswered events all/operations", &Value::is_number);
    check("result/", "offered_rate", &nullable(Value::is_number));
    check("result/", "all/errors", &Value::is_object);
    check("result/kinds/set/", "operations", &Value::is_number);
    check("result/kinds/set/latency_us/", "mean min p50 p90 p99 p99_9 p99_99 max", &Value::is_number);
    check("result/server/", "cpu_us_per_op user_us_per_op system_us_per_op cores threads", &Value::is_number);
    check("result/", "server/rss_bytes_before server/rss_bytes_after kinds/get/service_us/p50", &Value::is_number);
    check("result/", "loadgen/cpu_us_per_op loadgen/cores", &Value::is_number);
    check("result/server/", "pids", &Value::is_array);
    let course = ran.result()["course"].as_array().unwrap();
    for key in ["phase", "at_s", "rate", "p50_us", "p90_us", "p99_us", "p99_9_us", "max_us", "errors"] {
        assert!(course.iter().all(|point| point.get(key).is_some()), "{key}: {course:#?}");
    }
    let measured = course.iter().filter(|point| point["phase"] == "measure").count();
    assert!(measured >= 2, "{course:#?}");
}

#[test]
fn every_kind_works_and_events_of_watches_are_counted() {
    let server = NullServer::start(Behaviour::default());
    let mix = "multi:3=1,check-set=1,ephemeral=2,watch=2,get=1";
    let ran = server.run(&format!("-c 3 -d 5 --mix {mix} --keys 500 -w 0s -n 7000 --seed 5")).expect(0);
    let operations = |kind: &str| number(ran.result(), &format!("kinds/{kind}/operations"));
    let count = |counter: &std::sync::atomic::AtomicU64| counter.load(Ordering::Relaxed) as f64;
    assert_eq!(operations("multi") + operations("check-set"), count(&server.counts.multis));
    assert_eq!(operations("release"), count(&server.counts.deletes));
    let open = operations("ephemeral") - operations("release");
    assert!((0.0..=3.0).contains(&open), "at most one on each connection: {open}");
    assert_eq!(operations("watch"), count(&server.counts.watches));
    assert!((1_800.0..2_200.0).contains(&operations("watch")), "seed 5: {}", operations("watch"));
    // The run does not wait for events after the last reply.
    let events = number(ran.result(), "events");
    assert!((operations("watch") - 15.0..=operations("watch")).contains(&events), "{events}");
    assert!(ran.stdout.contains("watch events received"), "{}", ran.stdout);
}

#[test]
fn a_workload_file_is_run_and_flags_override_it() {
    let server = NullServer::start(Behaviour::default());
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("workloads");
    let mut names = Vec::new();
    for file in std::fs::read_dir(folder).unwrap() {
        let path = file.unwrap().path();
        names.push(path.file_name().unwrap().to_str().unwrap().to_owned());
        let ran = server.run(&format!("--workload {} -c 5 -w 0s -n 2000", path.display())).expect(0);
        assert_eq!(number(ran.result(), "operations"), 2_000.0, "{}", path.display());
        let settings = &ran.json.as_ref().unwrap()["settings"];
        assert_eq!(settings["connections"], 5, "as the flag says");
        assert!(number(settings, "keys") < 10_000.0, "as the file says: {settings:#}");
    }
    let help = loadgen("help run").expect(0).stdout;
    assert!(names.iter().all(|name| help.contains(name.as_str())), "{names:?} are named by the help");
}

#[test]
fn until_saturated_finds_the_highest_sustainable_rate() {
    // The first step always has an error.
    let server = NullServer::start(Behaviour { fault: Some((1, Fault::Error(-101))), ..Behaviour::default() });
    let search = |bound: &str| {
        server.run(&format!("--read-ratio 0 --keys 9 -w 0s -t 1s --rate 1000 --until-saturated '{bound}'"))
    };
    let ran = search("p99 <= 10m").expect(0);
    let found = &ran.result()["saturation"];
    let steps = found["steps"].as_array().unwrap();
    assert_eq!((steps[0]["held"].as_bool(), steps[0]["verdict"].as_str()), (Some(false), Some("error replies: 1")));
    assert_eq!(number(&steps[1], "offered_rate"), 250.0, "{found:#}");
    // The rate found depends on the machine. In such a short window even a low rate holds.
    assert!(number(found, "rate") < 1_000.0 && number(found, "broke_at") > number(found, "rate"), "{found:#}");
    assert_eq!(number(ran.result(), "offered_rate"), number(found, "rate"), "the result is the step that was found");
    assert!(ran.stdout.contains("p99 <= 10m holds up to "), "{}", ran.stdout);
    assert!(ran.stderr.contains("step 1: 1,000/s: error replies: 1"), "{}", ran.stderr);
    let ran = search("p99 < 0us").expect(4);
    assert!(ran.stderr.contains("step 3: 62.5/s: ") && ran.stderr.contains("step 5: 3.90625/s: "), "{}", ran.stderr);
    assert!(ran.stdout.contains("does not hold at any rate"), "{}", ran.stdout);
    assert!(ran.result()["saturation"]["rate"].is_null());
}

/// A slow machine can only make a rate fail sooner: the last step may hold or not, and the result is the highest one that did.
#[test]
fn search_result_is_the_highest_step_that_passed() {
    let server = NullServer::start(Behaviour::default());
    // More than 300 per second break the bound, and so the search ends.
    let flags = "--read-ratio 0 --keys 9 -w 0s -t 1s --rate 1000 --arrival fixed --until-saturated 'rate < 300'";
    let ran = server.run(flags).expect(0);
    let found = &ran.result()["saturation"];
    assert!(number(found, "rate") < number(found, "broke_at"), "{found:#}");
    assert_eq!(number(ran.result(), "offered_rate"), number(found, "rate"), "{found:#}");
}

#[test]
fn search_step_fails_if_the_servers_fall_behind() {
    // No operation is completed in the first step's window.
    let stall = Fault::Stall(Duration::from_secs(3));
    let server = NullServer::start(Behaviour { fault: Some((1, stall)), ..Behaviour::default() });
    let flags = "-c 1 -d 1 --read-ratio 0 --keys 9 -w 0s -t 1s --rate 1000 --arrival fixed --session-timeout 60s";
    let ran = server.run(&format!("{flags} --until-saturated 'p99 < 0us'")).expect(4);
    assert!(ran.stderr.contains("step 1: 1,000/s: only 0/s were completed\n"), "{}", ran.stderr);
}

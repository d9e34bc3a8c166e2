//! Tests of `loadgen compare` with servers that it starts.

use crate::support::comparison::Comparison;
use crate::support::{finish, free_port, loadgen, number, ringkeeper, signal, skipped, start, start_with, wait_until};
use ringkeeper_client::four_letter::Fields;
use ringkeeper_test_harness::four_letter::try_query;
use std::fs;
use std::net::TcpListener;
use std::path::Path;

#[test]
fn the_order_of_variants_rotates_and_every_repetition_is_kept() {
    let Some(program) = ringkeeper() else { return };
    let comparison = Comparison::new();
    let definition = format!(
        "title = 'Two <drivers>'\nservers = 1\nrepetitions = 2\n\
         [[variant]]\nname = 'r'\nbinary = '{0}'\n[variant.matrix]\nlog.durability = ['always', 'os']\n\
         [[variant]]\nname = 'by command'\nkind = 'command'\naddresses = ['127.0.0.1:{1}']\n\
         start = 'exec {0} serve --data-dir {{dir}}/x --client-port {1} --set clientPortAddress=127.0.0.1'\n\
         [[workload]]\nname = 'sets'\nrun = '-c 2 --read-ratio 0 --keys 9 -w 0s -n 300'\n\
         [[workload]]\nname = 'gets'\nrun = '-c 2 --read-ratio 1 --keys 9 -w 0s -n 300'\n",
        program.display(),
        free_port()
    );
    let ran = comparison.compare(&definition).expect(0);
    let result = &comparison.document()["result"];
    let cells = result["cells"].as_array().unwrap();
    assert_eq!(cells.len(), 6, "three variants, two workloads");
    for cell in cells {
        let repetitions = cell["repetitions"].as_array().unwrap();
        assert_eq!(repetitions.len(), 2, "{cell:#}");
        assert!(repetitions.iter().all(|one| number(one, "operations") == 300.0));
        for figure in ["rate", "p50_us", "p99_us", "rss_bytes"] {
            let spread = &cell["spread"][figure];
            assert_eq!(number(spread, "count"), 2.0, "{figure}: {cell:#}");
            assert!(number(spread, "min") <= number(&cell["median"], figure), "{figure}: {cell:#}");
        }
    }
    let count = |what: &str| result[what].as_array().unwrap().len();
    assert_eq!(count("findings"), 6, "three pairs under each of two loads");
    assert_eq!(count("best"), 2, "one under each");
    // The order rotates: A B C, B C A.
    let order: Vec<&str> = ran.stderr.lines().filter(|line| line.contains("repetition")).collect();
    assert_eq!(order.len(), 12, "{}", ran.stderr);
    for (line, message) in order.iter().step_by(2).zip(["always", "os", "command", "os", "command", "always"]) {
        assert!(line.contains(message) && line.ends_with(": sets"), "{message}: {line}");
    }
    let page = comparison.page();
    assert!(page.starts_with("# Two &lt;drivers>") && page.contains("| r log.durability=os "), "{page}");
    assert!(ran.stdout.contains(&page));
    assert_eq!(fs::read_dir(comparison.path("out/runs")).unwrap().count(), 36, "a JSON, a log and a text of each");
    assert_eq!(fs::read_dir(comparison.path("out/logs")).unwrap().count(), 6);
    assert!(fs::read_to_string(comparison.path("out/report.html")).unwrap().contains("Two &lt;drivers"));
    assert!(fs::read_dir(comparison.path("out/pictures")).unwrap().count() > 0);
    comparison.assert_clean();
    let again = comparison.compare(&definition).expect(1);
    assert!(again.stderr.contains("already contains results"), "{}", again.stderr);
}

#[test]
fn server_restarted_after_a_leader_kill_is_stopped_too() {
    let Some(program) = ringkeeper() else { return };
    let comparison = Comparison::new();
    let silence = "'ensemble.silence.min.ms' = 5000\n'ensemble.silence.max.ms' = 5000\n";
    let short = "--lead 200ms --downtime 200ms --settle 200ms --clients 1 --session-timeout 9s -n 1";
    let definition = format!(
        "repetitions = 1\n[settings]\ntickTime = 500\n{silence}[[variant]]\nname = 'r'\nbinary = '{}'\n\
         [[workload]]\nname = 'kill'\nfailover = '{short}'\n[[workload]]\nname = 'sets'\nrun = '-c 3 --keys 9 -w 0s -n 90'\n",
        program.display()
    );
    comparison.compare(&definition).expect(0);
    let cells = &comparison.document()["result"]["cells"];
    assert!(number(&cells[0]["median"], "write_gap_p50_ms") > 0.0, "{cells:#}");
    assert_eq!(number(&cells[0]["median"], "lost_writes"), 0.0);
    assert_eq!(cells[1]["repetitions"][0]["server"]["pids"].as_array().unwrap().len(), 3, "those of now");
    comparison.assert_clean();
}

#[test]
fn interrupt_stops_the_servers_and_keeps_finished_results() {
    let Some(program) = ringkeeper() else { return };
    let comparison = Comparison::new();
    let definition = format!(
        "servers = 1\n[[variant]]\nname = 'r'\nbinary = '{}'\n\
         [[workload]]\nname = 'short'\nrun = '--keys 9 -w 0s -n 90'\n[[workload]]\nname = 'endless'\nrun = '--keys 9 -w 0s -t 9h'\n",
        program.display()
    );
    let running = start(&comparison.arguments(&definition));
    // After its sessions are open, the load handles an interrupt.
    wait_until("the second load", || {
        let output = fs::read_to_string(comparison.path("out/runs/r-endless-1.txt")).unwrap_or_default();
        let server = output.split(' ').find(|word| word.starts_with("127.0.0.1:"));
        let count = |server: &str| Fields::from_srvr(&try_query(server.parse().ok()?, "srvr")).number("Connections");
        server.and_then(count).is_some_and(|connections: u32| connections > 10)
    });
    signal(&running.0, libc::SIGINT);
    let ran = finish(running).expect(130);
    assert!(ran.stderr.contains("interrupted"), "{}", ran.stderr);
    let document = comparison.document();
    assert_eq!(document["result"]["status"], "interrupted");
    let kept = |cell: usize| document["result"]["cells"][cell]["repetitions"].as_array().unwrap().len();
    assert_eq!((kept(0), kept(1)), (1, 0));
    // The run itself got the interrupt, and was not killed.
    let output = fs::read_to_string(comparison.path("out/runs/r-endless-1.txt")).unwrap();
    assert!(output.contains("loadgen: interrupted"), "{output}");
    comparison.assert_clean();
}

#[test]
fn variant_that_does_not_start_fails_with_its_last_output() {
    let comparison = Comparison::new();
    let definition = format!(
        "repetitions = 1\n[[variant]]\nname = 'mute'\nkind = 'command'\nstart = 'echo the disk is full; exit 7'\n\
         addresses = ['127.0.0.1:{}']\n[[workload]]\nname = 'w'\nrun = '-n 9'\n",
        free_port()
    );
    let ran = comparison.compare(&definition).expect(1);
    assert!(ran.stderr.contains("mute did not start") && ran.stderr.contains("the disk is full"), "{}", ran.stderr);
    assert!(!comparison.path("out/compare.json").exists(), "nothing was measured");
    comparison.assert_clean();
}

#[test]
fn variant_whose_address_is_already_in_use_is_rejected() {
    let comparison = Comparison::new();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            drop(stream);
        }
    });
    let definition = format!(
        "[[variant]]\nname = 'c'\nkind = 'command'\nstart = 'true'\naddresses = ['{address}']\n\
         [[workload]]\nname = 'w'\nrun = '-n 9'\n"
    );
    let ran = comparison.compare(&definition).expect(1);
    assert!(ran.stderr.contains(&format!("another process is already listening on {address}")), "{}", ran.stderr);
    comparison.assert_clean();
}

#[test]
fn bad_definitions_are_rejected_before_anything_is_started() {
    let comparison = Comparison::new();
    for (definition, message) in [
        ("servers = 'three'\n", "compare.toml: TOML parse error at line 1"),
        (
            "[[variant]]\nname = 'r'\nbinary = '/no/such'\n[[workload]]\nname = 'w'\nrun = '-n 9'\n",
            "cannot find the program /no/such",
        ),
        ("[[variant]]\nname = 'r'\nbinary = '/bin/sh'\n[[workload]]\nname = 'w'\nrun = '-x'\n", "workload \"w\""),
    ] {
        let ran = comparison.compare(definition).expect(1);
        assert!(ran.stderr.contains(message), "{definition}: {}", ran.stderr);
        assert!(!comparison.path("out").exists());
    }
    let ran = loadgen("compare /no/such.toml -o x").expect(1);
    assert!(ran.stderr.contains("cannot read /no/such.toml"), "{}", ran.stderr);
    let variants = "--variant a=ringkeeper:/bin/sh --variant b=ringkeeper:/bin/true";
    let ran = loadgen(&format!("compare -o x {variants} --plan --run '-c 2 -t 60s -w 0s'")).expect(0);
    assert!(
        ran.stdout.contains("3 repetitions of 2 variants with 3 servers each; estimated total time: 6 min"),
        "{}",
        ran.stdout
    );
}

/// A workload that takes no time.
const QUICK: &str = "[[workload]]\nname = 'w'\nrun = '-c 3 --read-ratio 0 --keys 9 -w 0s -n 90'\n";

/// The profile-guided build depends on this: a server that is forced to stop writes no profile.
#[test]
fn every_server_shuts_down_gracefully() {
    let Some(_) = ringkeeper() else { return };
    let comparison = Comparison::new();
    comparison.compare(&format!("servers = 5\nrepetitions = 1\n[[variant]]\nname = 'r'\n{QUICK}")).expect(0);
    let files = fs::read_dir(comparison.path("out/logs")).unwrap();
    let logs: String = files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap()).collect();
    assert_eq!(logs.matches("executor: stopped").count(), 5, "{logs}");
    comparison.assert_clean();
}

#[test]
fn settings_that_are_misspelt_or_have_no_effect_are_rejected_before_the_run() {
    let Some(_) = ringkeeper() else { return };
    let comparison = Comparison::new();
    let variant = |settings: &str| format!("[[variant]]\nname = 'r'\n{settings}\n");
    let zookeeper = "kind = 'zookeeper'\njava = '/bin/sh'\nclass_path = '/'";
    let command = "kind = 'command'\nstart = 'false {settings}'\naddresses = ['127.0.0.1:1']";
    for (definition, message) in [
        (variant("settings = { log.durabilty = 'os' }"), "did you mean log.durability?"),
        (variant("matrix = { flushDelay = [0, 10] }"), "\"flushDelay=10\": flushDelay has no effect"),
        (
            variant("matrix = { log.durability = ['always', 'never'] }"),
            "log.durability=never is not a valid durability mode",
        ),
        (variant("settings = { forceSync = false }"), "forceSync=false is treated as yes"),
        (format!("[settings]\nmaxBatchSize = 1\n{}", variant("")), "[settings]: maxBatchSize has no effect"),
        (format!("servers = 1\n{}", variant("settings = { ensemble.silence.min.ms = 99 }")), "has no effect"),
        (variant("settings = { runtime = 'glommio', executor.busy.poll.us = 50 }"), "no effect with this runtime"),
        (variant("settings = { admin.serverPort = 18080 }"), "cannot share a port"),
        (variant(&format!("{zookeeper}\nsettings = {{ log.durability = 'os' }}")), "not a setting of ZooKeeper"),
        (variant(&format!("{command}\nsettings = {{ log.durabilty = 'os' }}")), "did you mean log.durability?"),
    ] {
        let ran = comparison.compare(&format!("repetitions = 1\n{definition}{QUICK}")).expect(1);
        assert!(ran.stderr.contains(message), "{definition}: {}", ran.stderr);
        assert!(!comparison.path("out").exists(), "{definition}");
    }
    // Risky settings do have an effect, and a common one needs it on one variant only.
    let both = variant("settings = { forceSync = 'no' }") + &variant(zookeeper).replace("'r'", "'z'");
    let ran =
        loadgen(&format!("{} --plan", comparison.arguments(&format!("[settings]\nflushDelay = 1\n{both}{QUICK}"))))
            .expect(0);
    assert!(
        ran.stderr.contains("flushDelay is omitted for r") && ran.stdout.contains("r [not durable]  forceSync=no\n"),
        "{ran:#?}"
    );
    for risky in ["settings = { skipACL = 'yes' }", "settings = { log.sync.delay.us = 100 }"] {
        loadgen(&format!("{} --plan", comparison.arguments(&format!("{}{QUICK}", variant(risky))))).expect(0);
    }
}

#[test]
fn a_start_command_gets_the_settings_of_its_variant_as_flags() {
    let Some(program) = ringkeeper() else { return };
    let (comparison, port) = (Comparison::new(), free_port());
    let logs = comparison.path("it's a {config} disk");
    let definition = format!(
        "repetitions = 1\n[[variant]]\nname = 'c'\nkind = 'command'\naddresses = ['127.0.0.1:{port}']\n\
         start = 'exec {} serve --data-dir {{dir}}/x --client-port {port} {{settings}}'\n\
         settings = {{ clientPortAddress = '127.0.0.1', dataLogDir = \"{}\" }}\n{QUICK}",
        program.display(),
        logs.display()
    );
    comparison.compare(&definition).expect(0);
    assert!(fs::read_dir(&logs).unwrap().count() > 0, "the server wrote its transaction log there");
    comparison.assert_clean();
}

#[test]
fn every_server_gets_a_log_directory_of_its_own_and_the_disk_of_the_data_is_reported() {
    let Some(_) = ringkeeper() else { return };
    let comparison = Comparison::new();
    let logs = comparison.path("other disk");
    fs::create_dir(&logs).unwrap();
    fs::write(logs.join("mine"), "stays").unwrap();
    let variant = format!("[[variant]]\nname = 'r'\nsettings = {{ dataLogDir = '{}' }}\n", logs.display());
    comparison.compare(&format!("repetitions = 2\n{variant}{QUICK}")).expect(0);
    let log = fs::read_to_string(comparison.path("out/logs/r-2-3.log")).unwrap();
    assert!(log.contains(&format!("log in {}/r-2-", logs.display())), "{log}");
    assert_eq!(fs::read_dir(&logs).unwrap().count(), 1, "only the user's file is left");
    comparison.assert_clean();
}

/// Variants on which a comparison gives advice.
const DURABILITY: &str = "servers = 1\nsteady_warmup = false\nbaseline = 'r'\n[settings]\nlog.segment.bytes = 1048576\n\
                          [[variant]]\nname = 'r'\n[[variant]]\nname = 'os'\nsettings = { forceSync = 'no' }\n";

#[test]
fn one_repetition_gives_no_recommendation() {
    let Some(_) = ringkeeper() else { return };
    let ran = Comparison::new().compare(&format!("repetitions = 1\n{DURABILITY}{QUICK}")).expect(0);
    assert!(ran.stdout.contains("No recommendation"), "{}", ran.stdout);
}

#[test]
fn a_quiet_comparison_prints_its_verdicts_and_no_tables() {
    let Some(_) = ringkeeper() else { return };
    let comparison = Comparison::new();
    let arguments = comparison.arguments(&format!("repetitions = 1\n{DURABILITY}{QUICK}"));
    let ran = loadgen(&format!("{arguments} -q")).expect(0);
    let document = comparison.document();
    let lines = ["/result/verdicts/0", "/result/durability_warning"]
        .map(|path| format!("- {}\n", document.pointer(path).unwrap().as_str().unwrap()));
    assert_eq!(ran.stdout, lines.concat());
    assert!(ran.stderr.contains("No recommendation") && comparison.page().contains("|---"), "{ran:#?}");
}

#[test]
fn an_interrupted_comparison_says_so_and_gives_no_recommendation() {
    let Some(_) = ringkeeper() else { return };
    let comparison = Comparison::new();
    let running = start(&comparison.arguments(&format!("repetitions = 1000\n{DURABILITY}{QUICK}")));
    wait_until("the third repetition", || comparison.path("out/runs/r-w-3.txt").exists());
    signal(&running.0, libc::SIGINT);
    let ran = finish(running).expect(130);
    assert!(ran.stdout.contains("status: interrupted") && ran.stdout.contains("No recommendation"), "{}", ran.stdout);
}

#[test]
fn a_hangup_ends_a_comparison_like_an_interrupt() {
    let Some(_) = ringkeeper() else { return };
    let comparison = Comparison::new();
    let running = start(&comparison.arguments(&format!("repetitions = 50\n{DURABILITY}{QUICK}")));
    wait_until("the second repetition", || comparison.path("out/runs/r-w-2.txt").exists());
    [libc::SIGHUP; 2].into_iter().for_each(|hangup| signal(&running.0, hangup));
    finish(running).expect(130);
    assert_eq!(comparison.document()["result"]["status"], "interrupted");
    comparison.assert_clean();
}

#[test]
fn the_servers_have_only_the_settings_of_their_variant_and_its_effective_durability_is_reported() {
    let Some(_) = ringkeeper() else { return };
    let comparison = Comparison::new();
    let definition = "servers = 1\nrepetitions = 1\nsteady_warmup = false\n[settings]\nlog.segment.bytes = 1048576\n\
                      [[variant]]\nname = 'plain'\n[[variant]]\nname = 'tuned'\nsettings = { 'zookeeper.forceSync' = 'no' }\n\
                      [[workload]]\nname = 'w'\nrun = '--keys 9 -w 0s -n 20'\n";
    let own_data = comparison.path("own").display().to_string();
    let variables = [
        ("RINGKEEPER_LOG_DURABILITY", "interval:10"),
        ("RINGKEEPER_DATA_DIR", &own_data),
        ("SERVER_JVMFLAGS", "-Dzookeeper.forceSync=no"),
    ];
    finish(start_with(variables.map(|(name, value)| (name.into(), value.into())), &comparison.arguments(definition)))
        .expect(0);
    let log = fs::read_to_string(comparison.path("out/logs/plain-1-1.log")).unwrap();
    assert!(log.contains("durability always") && !comparison.path("own").exists(), "{log}");
    let page = comparison.page();
    assert!(
        page.contains("can lose acknowledged writes: all that no quorum has fsynced with zookeeper.forceSync=no"),
        "{page}"
    );
    assert!(page.contains("| plain | 1 |") && page.contains("not durable") && !page.contains("p99 latency"), "{page}");
}

#[test]
fn data_on_a_tmpfs_gets_a_warning_above_the_chart_and_no_recommendation() {
    let Some(_) = ringkeeper() else { return };
    let (comparison, memory) = (Comparison::new(), tempfile::tempdir_in("/dev/shm").unwrap());
    let arguments = comparison.arguments(&format!("repetitions = 2\n{DURABILITY}{QUICK}"));
    let (arguments, _) = arguments.split_once(" --dir ").unwrap();
    loadgen(&format!("{arguments} --dir {}", memory.path().display())).expect(0);
    let environment = &comparison.document()["environment"];
    assert!(environment["file_system"].as_str().unwrap().contains("tmpfs"), "{environment:#}");
    let html = fs::read_to_string(comparison.path("out/report.html")).unwrap();
    let order = ["is on a tmpfs", "No recommendation", "<svg"].map(|part| html.find(part).expect(part));
    assert!(order.is_sorted() && comparison.page().contains("is on a tmpfs"), "{order:?}");
}

#[test]
fn until_decided_adds_repetitions_while_the_time_limit_allows() {
    let Some(_) = ringkeeper() else { return };
    // The difference is so large that no noise hides it for long.
    let definition = "servers = 1\nrepetitions = 1\nsteady_warmup = false\n[settings]\nlog.segment.bytes = 1048576\n\
                      [[variant]]\nname = 'r'\nmatrix = { log.batch.max.delay.us = [0, 100000] }\n\
                      [[workload]]\nname = 'w'\nrun = '-c 1 --read-ratio 0 --keys 1 -w 0s -n 3'\n";
    let result = |limit: &str| {
        let comparison = Comparison::new();
        loadgen(&format!("{} --until-decided {limit}", comparison.arguments(definition))).expect(0);
        comparison.document()["result"].take()
    };
    let hurried = result("1ms");
    assert_eq!((number(&hurried, "repetitions"), number(&hurried, "undecided")), (1.0, 1.0));
    let decided = result("1h");
    assert!(
        number(&decided, "repetitions") >= 10.0 && number(&decided, "undecided") == 0.0,
        "{:#}",
        decided["verdicts"]
    );
    let of_p50 = decided["comparisons"].as_array().unwrap().iter().find(|one| one["figure"] == "p50_us").unwrap();
    assert!(of_p50["verdict"] == "better" && number(of_p50, "paired_ratio/high") < 1.0, "{of_p50:#}");
}

#[test]
fn results_are_written_although_standard_output_is_closed() {
    let Some(_) = ringkeeper() else { return };
    let comparison = Comparison::new();
    let arguments = comparison
        .arguments(&format!("servers = 1\nrepetitions = 1\nsteady_warmup = false\n[[variant]]\nname = 'r'\n{QUICK}"));
    let (_, closed) = std::io::pipe().unwrap();
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_loadgen"));
    let ran = command.args(arguments.split(' ')).stdout(closed).output().unwrap();
    assert!(ran.status.success() && comparison.path("out/report.html").exists(), "{ran:#?}");
}

#[test]
fn a_report_that_failed_is_not_offered() {
    let Some(_) = ringkeeper() else { return };
    let comparison = Comparison::new();
    fs::create_dir(comparison.path("out")).unwrap();
    fs::write(comparison.path("out/pictures"), "not a directory").unwrap();
    let definition = format!("servers = 1\nrepetitions = 1\nsteady_warmup = false\n[[variant]]\nname = 'r'\n{QUICK}");
    let ran = comparison.compare(&definition).expect(0);
    assert!(ran.stderr.contains("no report: ") && ran.stderr.contains("results are in "), "{ran:#?}");
    assert!(!ran.stderr.contains("; open "), "{ran:#?}");
}

#[test]
fn only_a_terminal_gets_a_summary_after_the_tables() {
    let Some(_) = ringkeeper() else { return };
    let definition = format!(
        "servers = 1\nrepetitions = 1\nsteady_warmup = false\n[[variant]]\nname = 'a'\n[[variant]]\nname = 'b'\n{QUICK}"
    );
    let piped = Comparison::new();
    let ran = piped.compare(&format!("sync_delays = ['0ms']\n{definition}")).expect(0);
    assert!(ran.stdout.trim_end().ends_with(piped.page().trim_end()) && !ran.stdout.contains("best case"), "{ran:#?}");

    let comparison = Comparison::new();
    let arguments = comparison.arguments(&format!("sync_delays = ['0ms', '2ms']\n{definition}"));
    let line = format!("{} {arguments}", env!("CARGO_BIN_EXE_loadgen"));
    let Ok(ran) = std::process::Command::new("script").args(["-qec", &line, "/dev/null"]).output() else {
        return skipped("the summary in a terminal", "util-linux's script is not installed");
    };
    assert!(ran.status.success(), "{ran:#?}");
    let screen = String::from_utf8_lossy(&ran.stdout);
    let (_, summary) = screen.rsplit_once('|').unwrap();
    assert!(summary.contains("- w, fsync +0 ms: ") && summary.contains("- w, fsync +2 ms: "), "{summary}");
    for text in [summary, &comparison.page(), &fs::read_to_string(comparison.path("out/report.html")).unwrap()] {
        assert!(text.contains("best case for overlapping log writes"), "{text}");
    }
}

#[test]
fn the_published_fsync_comparison_is_valid_and_planned_for_four_minutes_at_most() {
    let Some(_) = ringkeeper() else { return };
    let ran =
        loadgen(concat!("compare -o x --plan ", env!("CARGO_MANIFEST_DIR"), "/../bench-results/fsync.toml")).expect(0);
    assert!(["3", "4"].iter().any(|minutes| ran.stdout.contains(&format!("total time: {minutes} min"))), "{ran:#?}");
}

#[test]
fn a_jvm_is_warmed_up_before_anything_is_measured() {
    if !Path::new("/usr/share/java/zookeeper.jar").exists() {
        return skipped("the JVM warm-up", "Debian's libzookeeper-java is not installed");
    }
    let comparison = Comparison::new();
    let variant = "[[variant]]\nname = 'z'\nkind = 'zookeeper'\njvm = ['-Xmx256m']\n";
    comparison.compare(&format!("servers = 1\nrepetitions = 1\n{variant}{QUICK}")).expect(0);
    let result = &comparison.document()["result"];
    assert!(number(&result["warm_ups"][0], "seconds") >= 30.0, "{:#}", result["warm_ups"]);
    let run = &result["cells"][0]["repetitions"][0];
    assert_eq!(run["warm_up"]["basis"], "cpu");
    assert!(number(run, "warm_up/seconds") >= 5.0, "{run:#}");
    assert!(run["fsync"]["writes_per_fsync"].is_null(), "a standalone ZooKeeper counts reads, too: {run:#}");
}

#[test]
fn slower_disks_are_emulated_and_the_page_opens_with_a_chart_and_a_verdict() {
    let Some(_) = ringkeeper() else { return };
    let comparison = Comparison::new();
    let definition = "servers = 1\nrepetitions = 1\nsync_delays = ['5ms', '20ms']\nsteady_warmup = false\n\
                      [[variant]]\nname = 'r'\nmatrix = { log.driver = ['auto', 'thread'] }\n\
                      [[workload]]\nname = 'w'\nrun = '-c 4 -d 16 --read-ratio 0 --keys 9 -w 0s -n 2000'\n";
    comparison.compare(definition).expect(0);
    let document = comparison.document();
    let cells = document["result"]["cells"].as_array().unwrap();
    assert_eq!(cells.len(), 4);
    for (cell, delay_us) in cells.iter().zip([5e3, 20e3, 5e3, 20e3]) {
        // Lower bounds hold on any machine. A bucket of the histogram is up to a quarter wide.
        assert!(number(cell, "overall/fsync_p99_us") >= 0.8 * delay_us, "{cell:#}");
        assert!(number(cell, "overall/p50_us") >= delay_us, "{cell:#}");
        assert!((1.0..=64.0).contains(&number(cell, "overall/writes_per_fsync")), "{cell:#}");
    }
    assert!(
        comparison.page().contains("| writes per fsync | fsyncs per server | fsync p99 |"),
        "{}",
        comparison.page()
    );
    let html = fs::read_to_string(comparison.path("out/report.html")).unwrap();
    let order = ["<svg", "<h3>Verdict", "w, fsync +5 ms: throughput", "<details>", "<table"]
        .map(|part| html.find(part).unwrap());
    assert!(order.is_sorted(), "{order:?}");
}

#[test]
fn fixed_rates_make_one_curve_with_a_line_for_each_variant() {
    let Some(_) = ringkeeper() else { return };
    let comparison = Comparison::new();
    let at = |rate: u32| format!("[[workload]]\nname = 'at {rate}'\nrun = '-c 2 --keys 9 -w 0s -n 60 --rate {rate}'\n");
    let variants = "servers = 1\nrepetitions = 1\n[[variant]]\nname = 'a'\n[[variant]]\nname = 'b'\n";
    comparison.compare(&format!("{variants}{}{}", at(200), at(400))).expect(0);
    let curve = fs::read_to_string(comparison.path("out/pictures/00-throughput-latency-1.svg")).unwrap();
    for part in
        ["p50 latency", "p99 latency", "achieved operations per second", "<title>a: ", "<title>b: ", "of 400/s offered"]
    {
        assert!(curve.contains(part), "{part}: {curve}");
    }
}

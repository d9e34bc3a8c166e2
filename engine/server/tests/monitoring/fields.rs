//! Compares words and commands with those of Debian's ZooKeeper, field by field. Values differ from run to run, so only
//! names are compared, their order where it matters, and the form of each value.

use super::provider::is_left_out;
use crate::support::client::Client;
use crate::support::ensemble::{Ensemble, Plan, commit_periodically};
use crate::support::http::get;
use crate::support::program::{command, stdout_of};
use crate::support::server::{ADMIN, Server, Target, ringkeeper_binary};
use crate::support::surface::{command_line, must_contain};
use crate::support::wait_until;
use ringkeeper_config::four_letter::Word;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const WORDS: &str = "
    conf cons crst dirs dump envi gtmk isro mntr ruok srst srvr stat wchc wchp wchs";

const COMMANDS: &str = "
    configuration connection_stat_reset connections dirs dump environment get_trace_mask initial_configuration
    is_read_only last_snapshot leader monitor observer_connection_stat_reset observers ruok server_stats
    set_trace_mask set_trace_mask?traceMask=7 set_trace_mask?traceMask=x stat_reset stats voting_view watches
    watches_by_path watch_summary zabstate";

/// One test for all, since an ensemble of Java servers takes long to start.
#[test]
fn words_and_commands_have_zookeepers_fields() {
    if !Target::ZooKeeper.is_available("words_and_commands_have_zookeepers_fields") {
        return;
    }
    let (theirs, ours) = (Scenario::start(Target::ZooKeeper), Scenario::start(Target::Ringkeeper));
    let mut wrong = Vec::new();
    for leads in [true, false] {
        for word in WORDS.split_whitespace() {
            let (theirs, ours) = (theirs.word(leads, word), ours.word(leads, word));
            let (expected, reported) = (shape_of_word(word, &theirs), shape_of_word(word, &ours));
            if !fits(word, &expected, &reported) {
                wrong.push(format!("{word}, leads: {leads}\n--- ZooKeeper\n{theirs}\n--- Ringkeeper\n{ours}"));
            }
        }
        for command in COMMANDS.split_whitespace() {
            let (theirs, ours) = (theirs.command(leads, command), ours.command(leads, command));
            let difference = differences(command, &theirs, &ours);
            if !difference.is_empty() {
                wrong.push(format!("{command}, leads: {leads}: {difference:?}\n{theirs:#}\n{ours:#}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

/// Returns the form of a word's response, without the numbers, dates, addresses and texts that depend on the run.
fn shape_of_word(word: &str, text: &str) -> Vec<String> {
    let lines = text.lines().map(|line| match word {
        "conf" | "envi" => line.split('=').next().unwrap_or_default().to_owned(),
        "mntr" => line.split('\t').next().unwrap_or_default().to_owned(),
        _ => shape(line),
    });
    let mut lines: Vec<String> = lines.collect();
    if matches!(word, "dump" | "wchc" | "wchp" | "cons" | "stat") {
        // The number and the order of sessions that end at the same moment are random.
        lines.dedup();
        let mut seen = BTreeSet::new();
        lines.retain(|line| seen.insert(line.clone()));
    }
    lines
}

/// Replaces numbers by `0`, weekdays and months by `Day` and `Month`, and each maker's version by the form of its date.
fn shape(line: &str) -> String {
    if line.starts_with("Zookeeper version: ") {
        let built = line.contains(", built on ") && line.ends_with(" UTC");
        return format!("Zookeeper version, built on a date: {built}");
    }
    let words = line.split(' ').map(|word| match word {
        "Mon" | "Tue" | "Wed" | "Thu" | "Fri" | "Sat" | "Sun" => "Day".to_owned(),
        "Jan" | "Feb" | "Mar" | "Apr" | "May" | "Jun" | "Jul" | "Aug" | "Sep" | "Oct" | "Nov" | "Dec" => {
            "Month".to_owned()
        }
        word => numbers(word),
    });
    words.collect::<Vec<_>>().join(" ")
}

fn numbers(word: &str) -> String {
    let mut out = String::new();
    let mut rest = word;
    while let Some(first) = rest.chars().next() {
        if let Some(hex) = rest.strip_prefix("0x") {
            rest = hex.trim_start_matches(|c: char| c.is_ascii_hexdigit());
            out.push_str("0x0");
        } else if first.is_ascii_digit() || first == '-' && rest[1..].starts_with(|c: char| c.is_ascii_digit()) {
            rest = rest[1..].trim_start_matches(|c: char| c.is_ascii_digit());
            out.push('0');
        } else {
            out.push(first);
            rest = &rest[first.len_utf8()..];
        }
    }
    // Replaces an operation's name; averages may have a fraction or not.
    let out = out.replace("/0.0/", "/0/");
    match out.split_once("lop=") {
        Some((before, behind)) => {
            format!("{before}lop=OP{}", behind.trim_start_matches(|c: char| c.is_ascii_uppercase() || c == '0'))
        }
        None => out,
    }
}

fn fits(word: &str, expected: &[String], reported: &[String]) -> bool {
    match word {
        // Our own settings follow ZooKeeper's.
        "conf" => reported.starts_with(expected),
        "mntr" => mntr_fits(expected, reported),
        "dump" | "wchc" | "wchp" | "cons" | "stat" => {
            expected.iter().collect::<BTreeSet<_>>() == reported.iter().collect::<BTreeSet<_>>()
        }
        _ => expected == reported,
    }
}

/// Fields of mntr that ZooKeeper lacks: limits that it does not have, memory, the runtime, the last change of leaders.
/// docs/reference/metrics.md names them.
const OWN: &str = "
    zk_clock_difference_ms zk_clock_us zk_connections_rejected_by_rate zk_impossible_requests_closed zk_leader_change_elect_us
    zk_leader_change_first_commit_us zk_leader_change_noticed_us zk_leader_change_synchronise_us zk_long_iterations
    zk_memory_limit zk_memory_rejected_sessions zk_memory_rejected_writes zk_memory_short zk_memory_used
    zk_process_resident_memory_bytes zk_runtime zk_sessions_rejected zk_slow_clients_closed
    zk_tls_certificate_expiry_seconds zk_tls_crl_expiry_seconds zk_watches_rejected zk_epoch";

/// Ends of names that ZooKeeper has since 3.9; Debian's 3.8 lacks them.
const LATER: &str = "
    _restore_time _restore_error_count _restore_rate_limited_count _snapshot_error_count _snapshot_rate_limited_count";

fn is_our_own(name: &str) -> bool {
    OWN.split_whitespace().any(|own| name == own) || LATER.split_whitespace().any(|end| name.ends_with(end))
}

/// Returns true if each of our fields is ZooKeeper's or on our own list, and each missing one is explained.
fn mntr_fits(expected: &[String], reported: &[String]) -> bool {
    let (theirs, ours): (BTreeSet<_>, BTreeSet<_>) = (expected.iter().collect(), reported.iter().collect());
    let unknown: Vec<_> = ours.difference(&theirs).filter(|name| !is_our_own(name)).collect();
    let missing: Vec<_> = theirs.difference(&ours).filter(|name| !is_left_out(name)).collect();
    if !unknown.is_empty() || !missing.is_empty() {
        eprintln!("mntr: ZooKeeper does not have {unknown:?}; without explanation we do not have {missing:?}");
    }
    // ZooKeeper puts the gauges of a leader anywhere among them, in the order of a hash table.
    let (first, _) = reported.split_at(GAUGES.min(reported.len()));
    let in_order = expected.iter().filter(|name| first.contains(name)).eq(first);
    unknown.is_empty() && missing.is_empty() && in_order
}

/// Number of first lines that have the same order: version, state, and the gauges of every server.
const GAUGES: usize = 27;

/// Returns the fields of two responses that differ in name or form.
fn differences(command: &str, theirs: &Value, ours: &Value) -> Vec<String> {
    let (theirs, ours) = (forms(theirs), forms(ours));
    let mut all = Vec::new();
    for (path, form) in &theirs {
        match ours.get(path) {
            _ if is_excused(command, path) => {}
            None => all.push(format!("{path} is missing")),
            Some(other) if other != form => all.push(format!("{path} is {other}, not {form}")),
            Some(_) => {}
        }
    }
    let more = ours.keys().filter(|path| !theirs.contains_key(*path) && !is_excused(command, path));
    all.extend(more.map(|path| format!("{path} is there")));
    all
}

/// Returns true for intended differences: docs/reference/admin-server.md has the reasons.
fn is_excused(command: &str, path: &str) -> bool {
    match command {
        "monitor" => {
            let name = format!("zk_{}", path.trim_start_matches('.'));
            is_left_out(&name) || is_our_own(&name)
        }
        "zabstate" => path.contains("reachable"),
        "initial_configuration" => path == ".initial_configuration",
        _ => false,
    }
}

/// Returns the form of the value at each path. Keys that are ids or paths of nodes become `*`; of a list only the first
/// item counts.
fn forms(value: &Value) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    walk("", value, &mut all);
    all
}

const ANONYMOUS: [&str; 4] = [
    ".expiry_time_to_session_ids",
    ".session_id_to_ephemeral_paths",
    ".session_id_to_watched_paths",
    ".path_to_session_ids",
];

fn walk(path: &str, value: &Value, all: &mut BTreeMap<String, String>) {
    let form = match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                let key = if ANONYMOUS.contains(&path) { "*" } else { key.as_str() };
                walk(&format!("{path}.{key}"), value, all);
            }
            return;
        }
        Value::Array(items) => {
            items.iter().take(1).for_each(|first| walk(&format!("{path}[0]"), first, all));
            "list".to_owned()
        }
        Value::Number(_) => "number".to_owned(),
        Value::String(_) => "text".to_owned(),
        Value::Bool(_) | Value::Null => value.to_string(),
    };
    all.insert(path.to_owned(), form);
}

// Three servers of either kind after the same few requests of clients.

/// A running ensemble with a client at each server, which has made nodes and set watches.
struct Scenario {
    ensemble: Ensemble,
    /// Clients that keep their sessions open while the servers are asked.
    _clients: Vec<Client>,
}

impl Scenario {
    fn start(target: Target) -> Scenario {
        // The sessions last until all is asked, although the clients send no pings.
        let settings = &[ADMIN, ("maxSessionTimeout", "600000")];
        let ensemble = Ensemble::of(&Plan { target, settings, ..Plan::default() });
        let commits = commit_periodically(&ensemble);
        let clients = ensemble.iter().enumerate().map(|(at, server)| {
            let mut client = Client::connect(server.addr());
            client.create(&format!("/node-{at}"), b"data", 0).unwrap();
            client.create(&format!("/ephemeral-{at}"), b"", 1).unwrap();
            client.get(&format!("/node-{at}"), true).unwrap();
            client.set(&format!("/ephemeral-{at}"), b"changed", -1).unwrap();
            client
        });
        let clients = clients.collect();
        drop(commits);
        // ZooKeeper's `srvr` has the last transaction, too.
        let last = |server: &Server| {
            server.try_query("srvr").lines().find(|line| line.starts_with("Zxid: ")).map(str::to_owned)
        };
        wait_until("servers that have applied the same", || {
            let first = last(&ensemble[0]);
            first.is_some() && ensemble.iter().all(|server| last(server) == first)
        });
        Scenario { ensemble, _clients: clients }
    }

    /// Returns the leader, or one of the followers.
    fn server(&self, leads: bool) -> &Server {
        &self.ensemble[(self.ensemble.leader() + usize::from(!leads)) % 3]
    }

    fn word(&self, leads: bool, word: &str) -> String {
        self.server(leads).query(word)
    }

    fn command(&self, leads: bool, command: &str) -> Value {
        get(self.server(leads).admin(), &format!("/commands/{command}")).json()
    }
}

/// Covers commands, flags, exit statuses, configuration keys, four-letter words, routes and metrics.
#[test]
fn released_surface_is_still_present() {
    let mut all = command_line(&ringkeeper_binary());
    let table = stdout_of(&mut command(&[&"config", &"--docs"]));
    // The first column; settings that share a reason share a row.
    let cells = table.lines().filter_map(|line| line.strip_prefix("| ")?.split(" | ").next());
    let keys = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
    all.extend(keys.map(|key| format!("key {key}")));
    all.extend(Word::ALL.map(|word| format!("word {}", word.name())));

    let scenario = Scenario::start(Target::Ringkeeper);
    for leads in [true, false] {
        let admin = scenario.server(leads).admin();
        for path in get(admin, "/").text().lines() {
            assert_eq!(get(admin, path).status, 200, "{path}");
            all.insert(format!("route {path}"));
        }
        let types = get(admin, "/metrics");
        all.extend(types.text().lines().filter_map(|line| Some(format!("metric {}", line.strip_prefix("# TYPE ")?))));
        let monitor = scenario.word(leads, "mntr");
        all.extend(monitor.lines().filter_map(|line| Some(format!("mntr {}", line.split_once('\t')?.0))));
        let commands = get(admin, "/commands");
        let commands =
            commands.text().split("/commands/").skip(1).filter_map(|rest| rest.split(['"', '\'', '<']).next());
        all.extend(commands.map(|command| format!("route /commands/{command}")));
    }
    must_contain(&all, concat!(env!("CARGO_MANIFEST_DIR"), "/tests/monitoring/surface.txt").as_ref());
}

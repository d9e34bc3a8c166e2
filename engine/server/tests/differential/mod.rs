//! The differential test: the same generated sequences of operations go to ZooKeeper and to Ringkeeper, and
//! replies, errors, Stats, events, their order and the trees at the end must be the same, except for the differences
//! that are listed here.
//!
//! `RINGKEEPER_DIFFERENTIAL_OPS` sets the number of operations, `RINGKEEPER_SEED` the first seed. A failure prints the
//! seed of the case and the shortest sequence that still shows it.

mod generate;
mod plan;
mod render;
mod run;

use crate::support::server::{SUPER, Server, Target};
use crate::support::{env_number, seed};
use generate::Generator;
use plan::{Dialect, Op, Step};
use run::{Side, run_case};

/// Largest number of runs for shrinking a failing case.
const SHRINK_TRIES: usize = 400;

/// Intended differences from ZooKeeper 3.8.0 to 3.10.0; `docs/reference/differences-from-zookeeper.md` gives the
/// reasons. For these, values are compared by their meaning.
const MAPPED: &str = "
    session-id failed-write-zxid event-zxid multi-create2-result session-move-zxid close-event-order";

/// For these, the old server gets another request, whose result is that of the newer rule.
const TRANSLATED: &str = "
    exists-needs-read check-outside-multi client-delete-container client-create-session password-first
    watch-kinds-removal multi-null-fields";

/// Generated operations avoid these; separate tests cover Ringkeeper's behaviour.
const APART: &str = "
    moved-session-closed watch-kinds-per-path ttl-record-without-ttl-flag malformed-quota quota-statistics-text
    multi-create-flags check-watches-own set-watches-null-list sync-echo-encoding descendants-of-empty-path
    short-memory reply-limits long-writes ttl-nodes-without-extended-types reaped-only-when-due
    watch-and-session-limits outstanding-limit read-only-alone acl-ipv6
    local-session-multi keeper-extensions set-watches-zxid never-used-containers multi-read-limits";

/// Compares the lists above with the entries "- `name`: ..." of the page.
#[test]
fn the_document_lists_the_same_differences() {
    let document = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/differences-from-zookeeper.md");
    let text = std::fs::read_to_string(document).expect("the document is there");
    let entries = text.lines().filter_map(|line| line.strip_prefix("- `")?.split_once("`: "));
    let mut documented: Vec<&str> = entries.map(|(name, _)| name).collect();
    let mut known: Vec<&str> = [MAPPED, TRANSLATED, APART].into_iter().flat_map(str::split_whitespace).collect();
    documented.sort_unstable();
    known.sort_unstable();
    assert_eq!(documented, known, "docs/reference/differences-from-zookeeper.md and this file's lists");
}

/// `cores` is the number of Ringkeeper's client executors.
fn start(targets: [Target; 2], cores: &str) -> [Server; 2] {
    targets.map(|target| Server::start(target, &[SUPER, ("enforceQuota", "true"), ("client.cores", cores)]))
}

fn sides(servers: &[Server; 2]) -> [Side; 2] {
    servers.each_ref().map(|server| {
        let dialect = match server.target {
            Target::ZooKeeper if server.query("srvr").contains("version: 3.8.") => Dialect::Old,
            Target::ZooKeeper => Dialect::Recent,
            Target::Ringkeeper => Dialect::Current,
        };
        Side::new(server.addr(), dialect)
    })
}

fn ops_in(steps: &[Step]) -> u64 {
    steps.iter().map(|s| if let Step::Burst(_, ops) = s { ops.len() as u64 } else { 1 }).sum()
}

/// Plays cases until `ops` operations are done. Shrinks and reports the first case that fails; with
/// `RINGKEEPER_KEEP_GOING=N` the first N, for an overview.
fn play(targets: [Target; 2], cores: &str, mut case: u64, ops: u64) {
    let servers = start(targets, cores);
    println!("seed {case}, client.cores={cores}");
    let [mut a, mut b] = sides(&servers);
    let (mut done, mut failures) = (0, Vec::new());
    while done < ops && (failures.len() as u64) < env_number("RINGKEEPER_KEEP_GOING", 1) {
        let steps = Generator::case(case);
        done += ops_in(&steps);
        if let Err(mismatch) = run_case(&mut a, &mut b, &format!("{case}"), &steps) {
            failures.push(report(&mut a, &mut b, case, steps, mismatch));
        }
        case += 1;
    }
    assert!(failures.is_empty(), "A is {:?}, B is {:?}\n{}", targets[0], targets[1], failures.join("\n"));
    println!("{done} operations without an unexplained difference: {:?}", a.seen());
}

/// Returns the report on a case that failed.
fn report(a: &mut Side, b: &mut Side, case: u64, steps: Vec<Step>, first: String) -> String {
    let text = |steps: &[Step]| steps.iter().map(|s| format!("  {s:?}\n")).collect::<String>();
    if run_case(a, b, &format!("{case}-again"), &steps).is_ok() {
        return format!("seed {case}, and not in a sequence of another name:\n{}{first}", text(&steps));
    }
    let (small, last) = minimal(a, b, case, steps, first);
    let replay_hint = format!("RINGKEEPER_SEED={case} RINGKEEPER_DIFFERENTIAL_OPS=1 plays it alone");
    format!("seed {case} ({replay_hint})\nshortest sequence:\n{}{last}", text(&small))
}

/// Returns the smallest sequence that still fails, and its mismatch.
fn minimal(a: &mut Side, b: &mut Side, case: u64, steps: Vec<Step>, first: String) -> (Vec<Step>, String) {
    let (mut run, mut last) = (0, first);
    let small = shrink(steps, &mut |candidate| {
        run += 1;
        run <= SHRINK_TRIES && run_case(a, b, &format!("{case}-{run}"), candidate).map_err(|how| last = how).is_err()
    });
    (small, last)
}

#[test]
fn ringkeeper_agrees_with_zookeeper() {
    if Target::ZooKeeper.is_available("ringkeeper_agrees_with_zookeeper") {
        let ops = env_number("RINGKEEPER_DIFFERENTIAL_OPS", 25_000);
        for (cores, seed) in [("0", seed(1)), ("1", seed(1_000_000))] {
            play([Target::ZooKeeper, Target::Ringkeeper], cores, seed, ops / 2);
        }
    }
}

#[test]
fn zookeeper_agrees_with_itself() {
    if Target::ZooKeeper.is_available("zookeeper_agrees_with_itself") {
        play([Target::ZooKeeper, Target::ZooKeeper], "0", seed(1), env_number("RINGKEEPER_SELF_OPS", 3_000));
    }
}

#[test]
fn injected_difference_is_found_and_minimized() {
    let servers = start([Target::Ringkeeper, Target::Ringkeeper], "0");
    let [mut a, mut b] = sides(&servers);
    b.omit = Some(0);
    let found = (1..20).find_map(|case| {
        let steps = Generator::case(case);
        run_case(&mut a, &mut b, &format!("p{case}"), &steps).err().map(|mismatch| (case, steps, mismatch))
    });
    let (case, steps, mismatch) = found.expect("a request that one server never got makes a difference");
    let (small, _) = minimal(&mut a, &mut b, case, steps, mismatch);
    assert!(ops_in(&small) <= 2, "the first request alone shows it: {small:?}");
}

/// Leaves out steps, requests of bursts and operations of multis as long as it still fails.
fn shrink(mut best: Vec<Step>, fails: &mut dyn FnMut(&[Step]) -> bool) -> Vec<Step> {
    loop {
        let before = format!("{best:?}").len();
        best = fewer(best, fails);
        for at in 0..best.len() {
            let Step::Burst(slot, ops) = best[at].clone() else { continue };
            let with = |ops: &[Op]| {
                let mut steps = best.clone();
                steps[at] = Step::Burst(slot, ops.to_vec());
                steps
            };
            let mut ops = fewer(ops, &mut |ops| fails(&with(ops)));
            for index in 0..ops.len() {
                if let Op::Multi { ops: parts, terminated } = ops[index].clone() {
                    let multi = |parts: &[(i32, Op)]| Op::Multi { ops: parts.to_vec(), terminated };
                    let parts = fewer(parts, &mut |parts| {
                        let mut ops = ops.clone();
                        ops[index] = multi(parts);
                        fails(&with(&ops))
                    });
                    ops[index] = multi(&parts);
                }
            }
            best = with(&ops);
        }
        if format!("{best:?}").len() == before {
            return best;
        }
    }
}

/// Leaves out runs of items, long ones first.
fn fewer<T: Clone>(mut best: Vec<T>, fails: &mut dyn FnMut(&[T]) -> bool) -> Vec<T> {
    let mut run = best.len() / 2;
    while run > 0 {
        let mut at = 0;
        while at < best.len() && best.len() > run {
            let mut candidate = best.clone();
            candidate.drain(at..(at + run).min(best.len()));
            if fails(&candidate) { best = candidate } else { at += run }
        }
        run /= 2;
    }
    best
}

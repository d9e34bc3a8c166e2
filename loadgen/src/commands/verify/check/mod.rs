//! Checks whether servers that keep ZooKeeper's guarantees could have produced a history. Pure: a history in,
//! violations out.
//!
//! Zxids and versions give the order, so there is no search: each check goes through the history once, or uses
//! bisection. An operation without a response may have been done or not. It counts as done if a client saw the value
//! that it wrote; otherwise nothing is concluded about its node for as long as it may have taken effect.
//!
//! | Guarantee | Where |
//! |---|---|
//! | zxids of a session never go back, and its writes take effect in the order in which they were sent | [`check_order`] |
//! | a write has a zxid of its own, above all that any client had seen before it was sent | [`check_order`] |
//! | after a sync, no response is older than what any client had seen before | [`check_order`] |
//! | sequence numbers rise | [`check_order`] |
//! | every write fits the state before it, every refusal has a reason | [`states`] |
//! | a read shows the state at some point between what the session has seen and the zxid of the response | [`states`] |
//! | lists of children have all nodes that were created and not deleted | [`states`] |
//! | ephemeral nodes are there until their session ends, and not after | [`states`], [`check_order`] |
//! | a watch fires once, for a reason, and before its session sees a newer state | [`watches`] |
//!
//! Acknowledged writes that are lost are found by the reads of all nodes at the end of a history.

mod case;
mod model;
pub mod report;
mod states;
#[cfg(test)]
mod tests;
mod watches;

use crate::commands::verify::history::{Entry, Op, OpRequest};
use case::{Case, created};
use report::CheckReport;
use std::collections::HashMap;

/// Checks a history. `sync` checks the guarantee that a `sync` shows everything that any client had seen before: not
/// every system makes it.
pub fn check(entries: &[Entry], sync: bool) -> CheckReport {
    let case = Case::new(entries);
    let mut report = CheckReport::default();
    let mut sessions = std::collections::BTreeSet::new();
    for entry in entries {
        match entry {
            Entry::Op(op) if op.is_done() => report.done += 1,
            Entry::Op(op) if op.is_refused() => report.refused += 1,
            Entry::Op(_) => report.unknown += 1,
            Entry::Event { .. } => report.events += 1,
            Entry::Session { session, .. } => drop(sessions.insert(*session)),
            Entry::Lost { .. } | Entry::Expired { .. } => {}
        }
    }
    report.sessions = sessions.len() as u64;
    check_order(&case, sync, &mut report);
    let model = model::Model::new(&case, &mut report);
    states::check(&case, &model, &mut report);
    watches::check(&case, &model, &mut report);
    report
}

// Checks that need only zxids and times.

fn check_order(case: &Case<'_>, sync: bool, report: &mut CheckReport) {
    sessions(case, report);
    real_time(case, sync, report);
    sequences(case, report);
    expiry(case, report);
}

/// Checks that the zxids of a session never go back, and that its writes are in order.
fn sessions(case: &Case<'_>, report: &mut CheckReport) {
    let mut newest: HashMap<i64, usize> = HashMap::new();
    let mut last_write: HashMap<i64, usize> = HashMap::new();
    let mut closed: HashMap<i64, usize> = HashMap::new();
    for (at, op) in case.ops.iter().enumerate().filter(|(_, op)| op.returned.is_some()) {
        if let Some(&before) = newest.get(&op.session)
            && case.ops[before].zxid > op.zxid
        {
            report.broken("a session's zxids never go back", || format!("{op} came after {}", case.ops[before]));
        }
        newest.insert(op.session, at);
        if let Some(&close) = closed.get(&op.session) {
            report.broken("a session that has ended does nothing more", || {
                format!("{op} received a response after {}", case.ops[close])
            });
        }
        if op.is_done() && op.request.is_write() {
            if let Some(&before) = last_write.get(&op.session)
                && case.ops[before].zxid >= op.zxid
            {
                report.broken("a session's writes take effect in order", || {
                    format!("{op} was sent after {}", case.ops[before])
                });
            }
            last_write.insert(op.session, at);
            if op.request == OpRequest::Close {
                closed.insert(op.session, at);
            }
        }
    }
}

/// Checks that each write has a zxid of its own, above all that any client had seen before the write was sent. Syncs and
/// refusals must not be older than that either, but share the zxid of the transaction before them.
fn real_time(case: &Case<'_>, sync: bool, report: &mut CheckReport) {
    let mut taken: HashMap<i64, usize> = HashMap::new();
    for (at, op) in case.ops.iter().enumerate().filter(|(_, op)| op.returned.is_some()) {
        let (floor, whose) = case.floor[at];
        let before = || format!("{op} was sent after {} had completed", case.ops[whose]);
        if op.is_done() && op.request.is_write() {
            if op.zxid <= floor {
                report.broken("writes are in real-time order", before);
            }
            if let Some(other) = taken.insert(op.zxid, at) {
                report.broken("each write has a zxid of its own", || format!("{op} and {}", case.ops[other]));
            }
        } else if sync && matches!(op.request, OpRequest::Sync { .. }) && op.is_done() && op.zxid < floor {
            report.broken("after a sync nothing is older than what was seen before it", before);
        } else if op.request.is_write() && op.zxid < floor {
            report.broken("refusals are as current as writes", before);
        }
    }
}

/// Checks that the numbers of sequential nodes rise under each parent.
fn sequences(case: &Case<'_>, report: &mut CheckReport) {
    let mut made: HashMap<&str, Vec<(i64, i64, &Op)>> = HashMap::new();
    for op in case.ops.iter().filter(|op| op.is_done()) {
        for (request, path) in created(op) {
            if let OpRequest::Create { path: prefix, sequential: true, .. } = request {
                let parent = prefix.rsplit_once('/').map_or("", |(parent, _)| parent);
                match path.strip_prefix(prefix.as_str()).filter(|digits| digits.len() == 10).map(str::parse) {
                    Some(Ok(number)) => made.entry(parent).or_default().push((op.zxid, number, op)),
                    _ => report.broken("sequence numbers rise", || format!("{op} created {path}")),
                }
            }
        }
    }
    for nodes in made.values_mut() {
        nodes.sort_by_key(|(zxid, ..)| *zxid);
        for pair in nodes.windows(2) {
            if pair[1].1 <= pair[0].1 {
                report.broken("sequence numbers rise", || {
                    format!("{} got number {} and {} number {}", pair[0].2, pair[0].1, pair[1].2, pair[1].1)
                });
            }
        }
    }
}

/// Checks that no session expires while its client is heard.
fn expiry(case: &Case<'_>, report: &mut CheckReport) {
    let mut timeout: HashMap<i64, u64> = HashMap::new();
    let mut heard: HashMap<i64, &Op> = HashMap::new();
    for entry in case.entries {
        match entry {
            Entry::Session { session, timeout_ms, .. } => drop(timeout.insert(*session, *timeout_ms)),
            Entry::Op(op) if op.returned.is_some() => drop(heard.insert(op.session, op)),
            Entry::Expired { session, at, client } => {
                // The server heard of the session when it received this operation, which was not before it was sent.
                if let (Some(op), Some(limit)) = (heard.get(session), timeout.get(session))
                    && at.saturating_sub(op.called) < limit * 1_000_000
                {
                    report.broken("a session lives as long as it is heard", || {
                        format!(
                            "session 0x{session:x} of client {client} had expired at {:.6} s, less than its \
                             timeout of {limit} ms after {op}",
                            *at as f64 / 1e9
                        )
                    });
                }
            }
            _ => {}
        }
    }
}

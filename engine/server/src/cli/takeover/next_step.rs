//! Derives the operator's next step from the takeover status of the new servers.

use super::new_server::{NewServer, ids_field, replication_lag, zxid_field};
use super::output::format_ids;
use super::survey::Survey;
use ringkeeper_core::takeover::committed;
use ringkeeper_monitoring::TakeoverStage;
use serde_json::Value;
use std::collections::BTreeSet;

/// Acceptable lag of a copy, in transactions, when ZooKeeper is stopped. The rest is read from ZooKeeper's logs.
const MAX_LAG: i64 = 1000;
/// A newly elected ZooKeeper leader may have followers whose logs lack committed transactions (ZOOKEEPER-4785).
const MIN_LEADER_AGE_SECONDS: u64 = 30;
const START_HINT: &str = "start a majority of the new servers, and list them in --to";
const FENCE_HINT: &str = "run `ringkeeper takeover fence ZOO_CFG --to ...`";
const UNDO_HINT: &str = "run `ringkeeper takeover fence ZOO_CFG --undo` on each fenced machine, and start ZooKeeper";
const DERIVED_PASSWORDS_NOTE: &str = "Session passwords can be computed from session IDs, so that a rollback keeps \
                       every session; `ringkeeper members finalize` makes them random";
const RANDOM_PASSWORDS_NOTE: &str = "Session passwords are random, so sessions would expire in a rollback";

/// Returns what the operator should do next, or what there is to wait for.
pub(super) fn next_step(survey: &Survey) -> String {
    let any = |predicate: &dyn Fn(&NewServer) -> bool| survey.servers.iter().any(predicate);
    if any(&|server| server.is_rolled_back()) {
        return "run `ringkeeper takeover back ZOO_CFG` on each machine that is still fenced, and start ZooKeeper"
            .into();
    }
    if survey.successors().any(NewServer::is_serving)
        || any(&|server| server.is_in_stage(TakeoverStage::Over) && server.is_serving())
    {
        let passwords = if any(&|server| server.is_serving() && !server.derives_passwords()) {
            RANDOM_PASSWORDS_NOTE
        } else {
            DERIVED_PASSWORDS_NOTE
        };
        return format!("nothing: Ringkeeper has taken over. If takeover.from is still set, remove it. {passwords}");
    }
    let has_majority = survey.is_majority(|_| true);
    if committed(&survey.replies()).is_some() {
        let prefix = if has_majority { String::new() } else { format!("{START_HINT}; then ") };
        return format!("{prefix}{FENCE_HINT} again on each ZooKeeper machine: the takeover cannot be undone any more");
    }
    if any(&|server| server.is_in_stage(TakeoverStage::OwnData) && server.status["session_passwords"] == "derived") {
        return "these servers copy nothing, but takeover.from keeps their session passwords computable from session \
                IDs. After a takeover by release 0.1, keep it for as long as a rollback must keep every session; \
                otherwise remove it. Only if their data can be discarded, restart them with empty data directories"
            .into();
    }
    if any(&|server| server.is_in_stage(TakeoverStage::OwnData)) {
        return "these servers copy nothing. If their data is in use, as after a takeover by release 0.1, remove \
                takeover.from. Only if it can be discarded, restart them with empty data directories"
            .into();
    }
    if survey.decision_states().next().is_none() {
        return "set takeover.from on the new servers, and run them and this command from the same release".into();
    }
    let has_fences = any(&|server| server.status["fenced"].as_array().is_some_and(|fenced| !fenced.is_empty()));
    let is_leader_unknown = !any(&|server| server.status["leader"].is_string());
    match (has_majority, has_fences) {
        (false, false) => START_HINT.into(),
        (false, true) => {
            format!("{START_HINT}. If they will never serve, stop them all, and {UNDO_HINT}, with --force")
        }
        (true, true) => next_step_after_fence(survey),
        (true, false) if any(&NewServer::has_unusable_source) => {
            "renumber that ZooKeeper server, or upgrade it if it is 3.4.5 or older. Restart a new server that has \
             copied anything with an empty data directory"
                .into()
        }
        (true, false) if is_leader_unknown => format!(
            "make ZooKeeper reachable at takeover.from. If you have stopped it for the cutover, {FENCE_HINT} on each \
             of its machines; if you want it back, {UNDO_HINT}"
        ),
        (true, false) => next_step_before_cutover(survey),
    }
}

fn next_step_after_fence(survey: &Survey) -> String {
    if !survey.is_majority(|server| server.has_copy() && server.status["contradiction"].is_null()) {
        return format!("too few copies can be completed: {UNDO_HINT}");
    }
    let missing: BTreeSet<i64> =
        survey.servers.iter().flat_map(|server| ids_field(&server.status, "missing")).collect();
    match missing.into_iter().collect::<Vec<_>>()[..] {
        [] => format!("{FENCE_HINT} again on any ZooKeeper machine. To go back instead, {UNDO_HINT}"),
        ref missing => {
            format!(
                "{FENCE_HINT} on ZooKeeper server {}, after it has stopped. To go back instead, {UNDO_HINT}",
                format_ids(missing)
            )
        }
    }
}

fn next_step_before_cutover(survey: &Survey) -> String {
    let any = |predicate: &dyn Fn(&Value) -> bool| survey.servers.iter().any(|server| predicate(&server.status));
    if any(&|status| status["digests_differ_since"].is_string()) {
        return "write to any znode. If the digests still differ, restart those servers with empty directories, and \
                report this as a bug"
            .into();
    }
    if let Err(error) = survey.check_lost_acls() {
        return error.to_string();
    }
    if any(&|status| status["cannot_store"] == true) {
        return "give each server enough disk space for its copy".into();
    }
    let is_following = |server: &NewServer| server.has_copy() && server.status["following_seconds"].is_u64();
    if any(&|status| zxid_field(status, "last_zxid") == 0) || !survey.is_majority(is_following) {
        return "wait until every server has its copy, and follows the ZooKeeper leader".into();
    }
    if any(&|status| replication_lag(status) > MAX_LAG) {
        return format!("wait until every server is less than {MAX_LAG} transactions behind");
    }
    let leader_age_seconds =
        survey.servers.iter().filter_map(|server| server.status["following_seconds"].as_u64()).max().unwrap_or(0);
    if leader_age_seconds < MIN_LEADER_AGE_SECONDS {
        return format!(
            "wait {} s: the leader may have been elected only recently",
            MIN_LEADER_AGE_SECONDS - leader_age_seconds
        );
    }
    let old_servers = match &ids_field(&survey.servers[0].status, "voters")[..] {
        [] => "all ZooKeeper servers".to_owned(),
        voters => format!("ZooKeeper servers {}", format_ids(voters)),
    };
    format!("stop {old_servers}, and run `ringkeeper takeover fence ZOO_CFG` on each, at the same time")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::admin_client::Address;
    use ringkeeper_daemon::takeover::decision::{DecisionState, Progress};
    use ringkeeper_daemon::takeover::ids::ensemble_id;
    use ringkeeper_daemon::takeover::record::Record;
    use serde_json::json;

    fn copying(server: u8) -> Value {
        let decision =
            DecisionState { server, voters: [1, 2, 3].into(), progress: Progress::default(), record: Record::new() };
        json!({
            "state": "copying", "leader": "zk3:2888:3888", "last_zxid": "0x700000005", "proposed_zxid": "0x700000005",
            "digests_agree": 7, "voters": [1, 2, 3], "missing": [], "fenced": [], "following_seconds": 60,
            "decision": decision,
        })
    }

    /// Returns the advice if this many of three copying servers respond, with `change` applied to each status.
    fn advice(servers: u8, change: impl Fn(&mut Value)) -> String {
        let server = |id| {
            let mut status = copying(id);
            change(&mut status);
            NewServer::new(Address::parse("server", &Default::default()).unwrap(), status)
        };
        next_step(&Survey::from_servers((1..=servers).map(server).collect()))
    }

    #[test]
    fn the_cutover_needs_a_majority_of_current_copies() {
        assert!(advice(2, |_| {}).starts_with("stop ZooKeeper servers 1 2 3, and run"));
        assert!(advice(1, |_| {}).starts_with("start a majority"));
        for (name, value, expected) in [
            ("proposed_zxid", json!("0x700001005"), "wait until every server is less than"),
            ("last_zxid", json!("0x0"), "wait until every server has its copy"),
            ("following_seconds", json!(4), "wait 26 s"),
            ("digests_differ_since", json!("0x700000004"), "write to any znode"),
            ("cannot_store", json!(true), "give each server enough disk space"),
            ("state", json!("own_data"), "these servers copy nothing"),
        ] {
            assert!(advice(3, |status| status[name] = value.clone()).starts_with(expected), "{name}");
        }
    }

    #[test]
    fn copies_must_lack_the_same_acls() {
        assert!(advice(3, |status| status["decision"]["record"]["lost_acls"] = 7.into()).starts_with("stop ZooKeeper"));
        let differing =
            advice(3, |status| status["decision"]["record"]["lost_acls"] = status["decision"]["server"].clone());
        assert!(differing.starts_with("the copies differ"), "{differing}");
    }

    #[test]
    fn the_advice_keeps_takeover_from_while_a_rollback_depends_on_it() {
        let with = |passwords: &str| {
            advice(3, |status| (status["state"], status["session_passwords"]) = (json!("own_data"), json!(passwords)))
        };
        assert!(with("derived").contains("keep it for as long as a rollback must keep every session"));
        assert!(with("random").contains("remove takeover.from"));
    }

    #[test]
    fn every_state_after_a_fence_has_a_way_out() {
        let fenced =
            |status: &mut Value| (status["fenced"], status["missing"]) = (json!([{"server": 1}]), json!([2, 3]));
        assert!(advice(3, fenced).contains("server 2 3, after it has stopped"));
        assert!(advice(1, fenced).contains("--force"));
        let with = |change: fn(&mut Value)| {
            advice(3, |status| {
                fenced(status);
                change(status);
            })
        };
        assert!(with(|status| status["contradiction"] = "a gap".into()).starts_with("too few copies"));
        let accepted = with(|status| status["decision"]["record"]["votes"]["completion"] = json!([1, [7]]));
        assert!(accepted.contains("cannot be undone"), "{accepted}");
        let serving = with(|status| {
            status["decision"]["record"]["votes"]["decided"] = json!([7]);
            (status["ensemble_id"], status["serving"]) = (ensemble_id(&[7].into()).into(), true.into());
        });
        assert!(serving.starts_with("nothing:"), "{serving}");
        assert!(with(|status| status["has_ended"] = true.into()).contains("takeover back"));
    }
}

//! `ringkeeper takeover status`: tells how far each server is, and what the operator does next.

use super::{facts, list, numbers, servers, zxid};
use clap::ArgMatches;
use serde_json::{Value, json};
use std::process::ExitCode;

/// Transactions by which a copy may be behind when the old servers are ended: the rest comes from their logs.
const MOST_BEHIND: i64 = 1000;
/// A leader of ZooKeeper that has led for less may have followers whose logs lack what was committed before (ZOOKEEPER-4785).
const SETTLED_SECONDS: u64 = 30;

pub(super) fn run(arguments: &ArgMatches) -> anyhow::Result<ExitCode> {
    let servers = servers(arguments)?;
    let told: Vec<(String, anyhow::Result<Value>)> =
        servers.iter().map(|server| (server.authority.clone(), facts(server))).collect();
    if arguments.get_flag("json") {
        for (server, facts) in told {
            let facts = facts.unwrap_or_else(|error| json!({"error": format!("{error:#}")}));
            println!("{}", json!({"server": server, "takeover": facts}));
        }
        return Ok(ExitCode::SUCCESS);
    }
    let width = told.iter().map(|(server, _)| server.len()).max().unwrap_or(0);
    for (server, facts) in &told {
        println!("{server:width$}   {}", facts.as_ref().map_or_else(|error| format!("{error:#}"), line));
    }
    let answers: Vec<&Value> = told.iter().filter_map(|(_, facts)| facts.as_ref().ok()).collect();
    if let Some(first) = answers.first() {
        println!("{:width$}   {}", "next", next(first, &answers));
    }
    Ok(ExitCode::from(u8::from(answers.is_empty())))
}

/// Describes one server.
fn line(facts: &Value) -> String {
    match facts["state"].as_str() {
        Some("none") => return "no takeover is configured (takeover.from)".to_owned(),
        Some("over") if facts["serving"] == true => return "has taken over, and is serving".to_owned(),
        Some("over") => return "has taken over, and is waiting for a leader".to_owned(),
        Some("completing") => return "is taking over".to_owned(),
        _ => {}
    }
    let (last, behind) = (facts["last_zxid"].as_str().unwrap_or("0x0"), behind(facts));
    let source = match (facts["leader"].as_str(), facts["trouble"].as_str()) {
        (Some(leader), _) => format!("follows {leader}, {behind} transactions behind"),
        (None, Some(trouble)) => trouble.to_owned(),
        (None, None) => "looking for the leader".to_owned(),
    };
    let differs = facts["digests_differ_since"].as_str().map(|zxid| format!("; digests differ since {zxid}"));
    let agree = facts["digests_agree"].as_u64().unwrap_or(0);
    format!("at {last}: {source}; {agree} digests match{}", differs.unwrap_or_default())
}

fn behind(facts: &Value) -> i64 {
    let (last, proposed) = (zxid(facts, "last_zxid"), zxid(facts, "proposed_zxid"));
    // Zxids of different epochs cannot be counted.
    if last >> 32 == proposed >> 32 { proposed - last } else { i64::from(proposed > last) }
}

/// Says what the operator does next, or what there is to wait for.
fn next(first: &Value, all: &[&Value]) -> String {
    let any = |is: fn(&Value) -> bool| all.iter().any(|facts| is(facts));
    if any(|facts| facts["state"] == "over") {
        return "nothing: Ringkeeper has taken over. Remove takeover.from from the configuration".to_owned();
    }
    if any(|facts| facts["digests_differ_since"].is_string()) {
        return "restart each server whose copy differs with an empty directory, and report this as a bug".to_owned();
    }
    if any(|facts| zxid(facts, "last_zxid") == 0) {
        return "wait until every server has its copy".to_owned();
    }
    if all.iter().any(|facts| behind(facts) > MOST_BEHIND) {
        return format!("wait until every server is less than {MOST_BEHIND} transactions behind");
    }
    let (fenced, voters) = (first["fenced"].as_array().map_or(0, Vec::len), numbers(first, "voters"));
    let missing = numbers(first, "missing");
    if fenced > 0 {
        return format!("run `ringkeeper takeover fence` on ZooKeeper server {}, after it has stopped", list(&missing));
    }
    let age = first["following_seconds"].as_u64().unwrap_or(0);
    if age < SETTLED_SECONDS && first["leader"].is_string() {
        return format!("wait {} s: the leader may have been elected only recently", SETTLED_SECONDS - age);
    }
    let which = if voters.is_empty() {
        "all ZooKeeper servers".to_owned()
    } else {
        format!("ZooKeeper servers {}", list(&voters))
    };
    format!("stop {which}, and run `ringkeeper takeover fence ZOO_CFG` on each, at the same time")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copying(last: &str, proposed: &str) -> Value {
        json!({
            "state": "copying", "leader": "zk3:2888:3888", "last_zxid": last, "proposed_zxid": proposed, "digests_agree": 7,
            "voters": [1, 2, 3], "missing": [], "fenced": [], "following_seconds": 60,
        })
    }

    #[test]
    fn the_next_step_follows_from_the_facts() {
        let ready = copying("0x700000005", "0x700000005");
        let said = |facts: &Value| next(facts, &[facts]);
        assert_eq!(line(&ready), "at 0x700000005: follows zk3:2888:3888, 0 transactions behind; 7 digests match");
        assert!(said(&ready).starts_with("stop ZooKeeper servers 1 2 3, and run"));
        assert!(said(&copying("0x700000005", "0x700001005")).starts_with("wait until every server is less than"));
        assert!(said(&copying("0x0", "0x700000005")).contains("has its copy"));
        let with = |name: &str, value: Value| {
            let mut facts = ready.clone();
            facts[name] = value;
            facts
        };
        assert!(said(&with("following_seconds", 4.into())).starts_with("wait 26 s"));
        let mut fenced = with("fenced", json!([{"server": 1}]));
        fenced["missing"] = json!([2, 3]);
        assert!(said(&fenced).contains("server 2 3, after it has stopped"));
        assert!(said(&with("digests_differ_since", "0x700000004".into())).starts_with("restart each server"));
        assert!(said(&with("state", "over".into())).starts_with("nothing:"));
    }
}

//! Advises the operator on what to do about an unhealthy server or ensemble.

use super::summary::{
    count_running, has_no_leader, is_bootstrapping, is_quorum_lost, names_with_role, reaches_all_voters,
};
use crate::discovery::is_same_address;
use crate::model::PollResult;
use crate::sample::Sample;
use ringkeeper_client::ProbeError;
use ringkeeper_protocol::text::{Cause, DIVERGENCE_ADVICE, NotServing};
use std::collections::HashSet;

/// A larger difference from the clocks of most servers is reported.
const MAX_CLOCK_SKEW_MS: i64 = 1_000;

/// Returns the next steps for an ensemble. Those for a possible split brain come first.
pub(super) fn next_steps(servers: &[(String, PollResult)]) -> Vec<String> {
    let mut steps = split_brain_steps(servers);
    steps.extend(if is_quorum_lost(servers) { quorum_recovery_steps(servers) } else { per_server_steps(servers) });
    // Several servers often give the same advice.
    let mut seen = HashSet::new();
    steps.retain(|step| seen.insert(step.clone()));
    steps
}

/// Returns steps for servers that accept writes independently of each other.
fn split_brain_steps(servers: &[(String, PollResult)]) -> Vec<String> {
    let mut steps = Vec::new();
    let has_several_addresses = servers.iter().any(|(name, _)| !is_same_address(name, &servers[0].0));
    if has_several_addresses {
        for name in names_with_role(servers, "standalone") {
            steps.push(format!("{name} runs standalone, with other data: check its server.N entries"));
        }
    }
    let leaders: Vec<&str> = names_with_role(servers, "leader").collect();
    if leaders.len() > 1 {
        let hint = "unless an election has just finished, they belong to different ensembles";
        steps.push(format!("multiple leaders ({}): {hint}", leaders.join(", ")));
    }
    steps
}

fn per_server_steps(servers: &[(String, PollResult)]) -> Vec<String> {
    // If the leader counts all servers as its learners, an unreachable one may have moved to another address.
    let mut learner_counts = servers.iter().filter_map(|(_, result)| Some(result.sample()?.followers?.learners));
    let all_follow = learner_counts.any(|learners| learners + 1 >= servers.len() as u64);
    let mut steps = Vec::new();
    for (name, result) in servers {
        let Some(step) = next_step(name, result) else { continue };
        if all_follow && matches!(result, PollResult::Unreachable(_)) {
            steps.push(format!("if {name} has moved, edit its server.N entry on the others; otherwise {step}"));
        } else {
            steps.push(step);
        }
    }
    steps
}

/// Returns the next steps after quorum loss. A server without a leader does not report which members vote, so the
/// number of servers to start assumes that the listed servers are the voters.
fn quorum_recovery_steps(servers: &[(String, PollResult)]) -> Vec<String> {
    const CHECK_NETWORK: &str = "check the network between the quorum ports (server.N in zoo.cfg)";
    let (mut steps, mut stopped) = (Vec::new(), Vec::new());
    for (name, result) in servers {
        match (result, result.cause()) {
            (PollResult::Unreachable(_), _) => stopped.push(name.as_str()),
            (_, Some(cause)) if has_no_leader(result) && !cause.suggests_leaving() => {
                steps.extend(cause.non_quorum_advice().map(str::to_owned));
            }
            _ => steps.extend(next_step(name, result)),
        }
    }
    // If all servers run and one reaches all voters, advice about the network would mislead.
    if stopped.is_empty() && servers.iter().any(|(_, result)| reaches_all_voters(result)) && !steps.is_empty() {
        return steps;
    }
    let needs_all = is_bootstrapping(servers);
    if stopped.is_empty() {
        let voters = if needs_all { "all voters" } else { "a majority of the voters" };
        steps.push(format!("check that {voters} are running; if they are, {CHECK_NETWORK}"));
        return steps;
    }
    let needed = (servers.len() / 2 + 1).saturating_sub(count_running(servers)).clamp(1, stopped.len());
    let needed = if needs_all { stopped.len() } else { needed };
    let servers_to_start = match needed {
        _ if needs_all => stopped.join(" and "),
        1 => stopped.join(" or "),
        _ => format!("{needed} of {}", stopped.join(", ")),
    };
    // A list of more than three servers may well include observers.
    let caveat = if servers.len() > 3 { " (observers do not count toward the quorum)" } else { "" };
    let subject = if needed == 1 { "it" } else { "one" };
    steps.push(format!("start {servers_to_start}{caveat}; if {subject} exits, check its log"));
    steps.push(format!("if {} running, {CHECK_NETWORK}", if stopped.len() == 1 { "it is" } else { "they are" }));
    steps
}

/// Returns what is wrong with a server that is serving, with advice.
pub(crate) fn warning(name: &str, sample: &Sample) -> Option<String> {
    if !sample.warnings.is_empty() {
        return Some(format!("{name}: {}", sample.warnings.join("; ")));
    }
    let ms = sample.clock_ms.filter(|ms| ms.abs() > MAX_CLOCK_SKEW_MS)?;
    Some(format!("synchronize the clock of {name}: it differs from most other servers by {ms} ms"))
}

/// Returns the next step for one server, if anything is wrong with it.
pub fn next_step(name: &str, result: &PollResult) -> Option<String> {
    Some(match result {
        PollResult::Serving(sample) => warning(name, sample)?,
        PollResult::Unavailable(ProbeError::NotServing(reason)) => match NotServing::parse(reason) {
            NotServing::DiskFull => format!("free up disk space on {name}; the server then resumes automatically"),
            NotServing::Diverged(_) => format!("{name} has diverged: {DIVERGENCE_ADVICE}"),
            NotServing::CatchingUp(_) | NotServing::Starting(_) => {
                format!("wait for {name}: it serves when it has its data, and a restart would only delay that")
            }
            NotServing::NoLeader(cause) if cause.suggests_leaving() => {
                format!(
                    "{name} suggests a recovery command above; see docs/guides/backup-and-recovery.md before you run it"
                )
            }
            NotServing::NoLeader(cause) if cause.lags() => {
                format!("check the disk (dataLogDir) and the CPU of {name}: it has a leader, but does not keep up")
            }
            NotServing::NoLeader(Cause::Copying) => {
                "run `ringkeeper takeover status` for the progress of the takeover (takeover.from)".to_owned()
            }
            NotServing::NoLeader(Cause::HandedBack) => format!("stop {name}: its data was handed back to ZooKeeper"),
            NotServing::NoLeader(cause) if let Some(advice) = cause.non_quorum_advice() => format!("{name}: {advice}"),
            NotServing::NoLeader(_) | NotServing::Unknown(_) => format!(
                "check that {name} can reach a majority of the voters (counting itself) on the quorum ports \
                 (server.N in zoo.cfg); its log lists the unreachable servers"
            ),
        },
        PollResult::Unavailable(ProbeError::TooManyConnections) => {
            format!("close connections to {name}, or raise maxClientCnxns")
        }
        PollResult::Unavailable(ProbeError::Tls) => {
            format!("pass --tls-ca FILE to connect to {name}, or set RINGKEEPER_TLS_CA")
        }
        PollResult::Rejected(failure, _) => failure.advice().to_owned(),
        PollResult::Unavailable(ProbeError::NotAllowed) => format!("add srvr to 4lw.commands.whitelist on {name}"),
        PollResult::Unavailable(ProbeError::Foreign) => format!("check that {name} is the client port"),
        PollResult::Unreachable(_) => format!("start {name}; if it exits, check its log"),
    })
}

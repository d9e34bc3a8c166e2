//! Checks the health of an ensemble: a status, a summary in one sentence, and the next steps if something is wrong.

use crate::discovery::{Credentials, Discovery, is_same_address};
use crate::membership::{self, Surveyed};
use crate::model::PollResult;
use crate::parallel::in_parallel;
use crate::sample::{self, Sample};
use ringkeeper_client::{HostList, ProbeError};
use ringkeeper_protocol::text::{
    AwaitingRestart, Cause, DIVERGENCE_ADVICE, MemberIds, NotServing, escape_controls_in_lines,
};
use serde_json::{Value, json};
use std::collections::HashSet;
use std::fmt::Write;
use std::time::Duration;

/// A larger difference from the clocks of most servers is reported.
const MAX_CLOCK_SKEW_MS: i64 = 1_000;

/// Health of an ensemble.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HealthStatus {
    /// All checked servers are serving, and there is no next step. There may still be notes.
    Healthy,
    /// The ensemble serves, but something is wrong.
    Impaired,
    /// No server is known to be serving. This includes running servers that reject this caller.
    Down,
}

/// An ensemble at one moment.
#[derive(Clone, Debug)]
pub struct Health {
    pub status: HealthStatus,
    /// The state in a sentence.
    pub summary: String,
    /// Each server with its state.
    pub servers: Vec<(String, PollResult)>,
    /// Next steps for the operator. Those for a possible split brain come first.
    pub next: Vec<String>,
    /// Says which members could not be checked, if any.
    unchecked_note: Option<String>,
}

const LIST_ALL_SERVERS_STEP: &str = "specify the other servers too: the configuration does not list their client ports";
const AUTHENTICATE_STEP: &str = "specify the other servers too, or pass valid credentials with --login FILE \
    (RINGKEEPER_LOGIN) or --auth: the list of members requires authentication";

const UNKNOWN_MEMBERS_NOTE: &str =
    "only the listed servers were checked: reading the members needs valid credentials (--login FILE or --auth)";

/// The servers to check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// Only the listed servers.
    Listed,
    /// The listed servers, and the other members that they report.
    AllMembers,
    /// All members. The listed addresses are inferred from a configuration file, and some may be wrong.
    AllMembersByInference,
}

/// Polls the servers, and evaluates the results. `timeout` applies to each four-letter word of a poll. Discovering the
/// members has its own timeouts, and may open sessions.
pub fn check(servers: &HostList, scope: Scope, credentials: &Credentials, timeout: Duration) -> Health {
    let tls = credentials.tls.as_ref();
    if scope == Scope::Listed {
        let poll = |name: String| (name.clone(), sample::poll(&name, tls, timeout));
        return Health::from_results(in_parallel(servers.names(), poll));
    }
    let discovery = Discovery::run(servers, credentials);
    let servers = membership::poll_all(&discovery, scope == Scope::AllMembersByInference, credentials, timeout);
    Health::from_membership(&servers, &discovery)
}

impl Health {
    /// Evaluates the poll results of these servers, without knowing the membership.
    pub fn from_results(servers: Vec<(String, PollResult)>) -> Health {
        Health::evaluate(servers, Some(LIST_ALL_SERVERS_STEP))
    }

    /// `incomplete_list_step` is the advice to give if the results suggest that the ensemble has more servers.
    fn evaluate(servers: Vec<(String, PollResult)>, incomplete_list_step: Option<&str>) -> Health {
        let mut next = next_steps(&servers);
        if has_unlisted_leader(&servers) || is_single_leader(&servers) {
            next.extend(incomplete_list_step.map(str::to_owned));
        }
        let has_leader = leader_name(&servers).is_some() || has_unlisted_leader(&servers);
        let status = if count_serving(&servers) == 0 {
            HealthStatus::Down
        } else if has_leader && next.is_empty() {
            HealthStatus::Healthy
        } else {
            HealthStatus::Impaired
        };
        Health { status, summary: summarize(&servers), next, servers, unchecked_note: None }
    }

    /// As [`Health::from_results`], but the summary counts only members, and missing voters are reported.
    pub(crate) fn from_membership(surveyed: &[Surveyed], discovery: &Discovery) -> Health {
        let row = |server: &Surveyed| (server.name.clone(), server.result.clone());
        let (outsiders, members): (Vec<&Surveyed>, Vec<&Surveyed>) =
            surveyed.iter().partition(|server| server.is_outsider(surveyed, &discovery.ids));
        let servers: Vec<_> = surveyed.iter().map(row).collect();
        let mut members: Vec<_> = members.into_iter().map(row).collect();
        // If only non-members were polled, the summary describes those.
        if members.is_empty() {
            members.clone_from(&servers);
        }
        let step = incomplete_list_step(&members, discovery);
        let mut health = Health::evaluate(members, step);
        for Surveyed { name, result, .. } in outsiders {
            health.next.push(if result.sample().is_some() {
                format!("{name} follows without being a member: run `ringkeeper members add`, or stop it")
            } else {
                format!("{name} is not a member: remove it from your list, or add it with `ringkeeper members add`")
            });
        }
        // A leader that runs ZooKeeper or an earlier release does not name absent members, but counts its followers.
        let synced_voters = health.samples().find_map(|sample| Some(sample.followers?.synced + 1));
        if let Some(synced) = synced_voters
            && let Some(voters) = discovery.voters
            && synced < voters as u64
            && health.next.is_empty()
        {
            health.next.push(format!("only {synced} of {voters} voters are in the quorum: start the others"));
        }
        if !health.next.is_empty() && names_with_role(&health.servers, "leader").next().is_some() {
            health.status = HealthStatus::Impaired;
        }
        let has_leaders_view = synced_voters.is_some() || health.samples().any(|sample| sample.member_ids.is_some());
        if health.status == HealthStatus::Healthy && !has_leaders_view {
            health.unchecked_note = unchecked_note(servers.len(), discovery);
        }
        Health { servers, ..health }
    }

    fn samples(&self) -> impl Iterator<Item = &Sample> {
        self.servers.iter().filter_map(|(_, result)| result.sample())
    }

    /// Returns what needs attention soon, but does not affect the health.
    pub fn notes(&self) -> Vec<String> {
        let serving = self.servers.iter().filter_map(|(name, result)| Some((name, result.sample()?)));
        let server_notes =
            serving.flat_map(|(name, sample)| sample.notes.iter().map(move |note| format!("{name}: {note}")));
        server_notes.chain(self.unchecked_note.clone()).collect()
    }

    /// Formats the health for the terminal.
    pub fn text(&self) -> String {
        let label = match self.status {
            HealthStatus::Healthy => "healthy",
            HealthStatus::Impaired => "impaired",
            HealthStatus::Down if self.servers.iter().any(|(_, result)| result.is_rejected()) => "unknown",
            HealthStatus::Down => "down",
        };
        let width = self.servers.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        let mut text = format!("{label}: {}\n", self.summary);
        for (name, result) in &self.servers {
            let _ = writeln!(text, "  {name:width$}  {}", state(result));
        }
        if self.samples().any(|sample| sample.is_takeover_pending) {
            text += "takeover: not finalized, so a rollback keeps every session; `ringkeeper members finalize` \
                     ends that, and makes session passwords random\n";
        } else if self.samples().any(|sample| sample.is_upgrade_pending) {
            text += "upgrade: not finalized; the leader raises the format level once all members are connected\n";
        }
        text += &self.advice();
        escape_controls_in_lines(&text).into_owned()
    }

    /// Returns a line for each note and each next step. Control characters are not escaped.
    pub fn advice(&self) -> String {
        let notes = self.notes().into_iter().map(|note| format!("note: {note}\n"));
        notes.chain(self.next.iter().map(|step| format!("next: {step}\n"))).collect()
    }

    /// Formats the health for scripts. `well` means healthy.
    pub fn json(&self) -> Value {
        let server_json = |(name, result): &(String, PollResult)| {
            let sample = result.sample();
            let zxid = sample.and_then(|sample| sample.zxid).map(|zxid| format!("{zxid:#x}"));
            let awaiting_restart = sample.filter(|sample| !sample.is_leaders_view).map(|sample| {
                sample.notes.iter().find_map(|note| AwaitingRestart::parse(note)).map_or(Vec::new(), |names| names.0)
            });
            json!({
                "server": name, "serves": sample.is_some(), "state": state(result), "zxid": zxid,
                "rejected": result.is_rejected(), "awaitingRestart": awaiting_restart,
            })
        };
        json!({
            "health": match self.status {
                HealthStatus::Healthy => "well",
                HealthStatus::Impaired => "impaired",
                HealthStatus::Down => "down",
            },
            "summary": self.summary,
            "servers": self.servers.iter().map(server_json).collect::<Vec<_>>(),
            "next": self.next,
            "notes": self.notes(),
            "upgradePending": self.samples().any(|sample| sample.is_upgrade_pending),
            "takeoverPending": self.samples().any(|sample| sample.is_takeover_pending),
        })
    }
}

fn member_ids(result: &PollResult) -> Option<&MemberIds> {
    result.sample()?.member_ids.as_ref()
}

/// Returns true if the list consists of a leader and nothing else.
fn is_single_leader(servers: &[(String, PollResult)]) -> bool {
    matches!(servers, [(_, result)] if result.role() == Some("leader"))
}

/// Returns the advice for a list that seems to lack servers; `None` if its only server is the only voter.
fn incomplete_list_step(servers: &[(String, PollResult)], discovery: &Discovery) -> Option<&'static str> {
    let has_one_member = servers.iter().filter_map(|(_, result)| member_ids(result)).any(|ids| ids.members.len() == 1);
    if is_single_leader(servers) && (discovery.voters == Some(1) || has_one_member) {
        None
    } else if discovery.is_denied {
        Some(AUTHENTICATE_STEP)
    } else {
        Some(LIST_ALL_SERVERS_STEP)
    }
}

/// Returns a note if the ensemble may have more voters than the number of servers that were `checked`.
fn unchecked_note(checked: usize, discovery: &Discovery) -> Option<String> {
    if let Some(voters) = discovery.voters
        && checked < voters
    {
        Some(format!("only {checked} of {voters} voters were checked: specify the others too"))
    } else if checked > 1 && discovery.is_denied {
        Some(UNKNOWN_MEMBERS_NOTE.to_owned())
    } else {
        None
    }
}

/// Describes the ensemble. Each server is given by its name and its poll result.
fn summarize(servers: &[(String, PollResult)]) -> String {
    if is_quorum_lost(servers) {
        return describe_quorum_loss(servers);
    }
    let serving = count_serving(servers);
    if serving == 0 {
        return describe_outage(servers);
    }
    let counts = format!("{serving} of {} servers serving", servers.len());
    match leader_name(servers) {
        Some(only_server) if servers.len() == 1 => format!("{only_server} is serving"),
        Some(leader) => format!("{counts}; leader is {leader}"),
        None if has_unlisted_leader(servers) => format!("{counts}; the leader is not listed"),
        None => format!("{counts}, in read-only mode: there is no leader"),
    }
}

fn describe_quorum_loss(servers: &[(String, PollResult)]) -> String {
    if let [(name, _)] = servers {
        return format!("{name} is running but has no leader");
    }
    let awaits_disk = |result: &PollResult| result.cause().is_some_and(Cause::awaits_disk);
    let cause = if is_bootstrapping(servers) {
        "a new ensemble needs all its voters"
    } else if servers.iter().any(|(_, result)| reaches_all_voters(result) || awaits_disk(result)) {
        "no leader"
    } else {
        "quorum lost"
    };
    format!("{cause}, {} of {} servers running", count_running(servers), servers.len())
}

/// Describes an ensemble in which no server is serving, although none reports a missing leader.
fn describe_outage(servers: &[(String, PollResult)]) -> String {
    let listed = servers.len();
    let copying = servers.iter().filter(|(_, result)| result.cause() == Some(Cause::Copying)).count();
    let rejecting = servers.iter().filter(|(_, result)| result.is_rejected()).count();
    if copying > 0 {
        format!("takeover in progress, {copying} of {listed} servers copying ZooKeeper")
    } else if rejecting > 0 {
        format!("{rejecting} of {listed} servers are running, but cannot be queried")
    } else {
        "no server is serving".to_owned()
    }
}

fn names_with_role<'a>(servers: &'a [(String, PollResult)], role: &str) -> impl Iterator<Item = &'a str> {
    servers.iter().filter(move |(_, result)| result.role() == Some(role)).map(|(name, _)| name.as_str())
}

/// Returns the name of the first leader, or else of the first standalone server.
fn leader_name(servers: &[(String, PollResult)]) -> Option<&str> {
    names_with_role(servers, "leader").chain(names_with_role(servers, "standalone")).next()
}

/// Returns true if a server follows a leader, but none of these servers leads.
fn has_unlisted_leader(servers: &[(String, PollResult)]) -> bool {
    leader_name(servers).is_none()
        && servers.iter().any(|(_, result)| matches!(result.role(), Some("follower" | "observer")))
}

/// Returns true if no server is serving, and at least one is running without a leader.
fn is_quorum_lost(servers: &[(String, PollResult)]) -> bool {
    count_serving(servers) == 0 && servers.iter().any(|(_, result)| has_no_leader(result))
}

fn count_serving(servers: &[(String, PollResult)]) -> usize {
    servers.iter().filter_map(|(_, result)| result.sample()).count()
}

/// Returns true if a server is running without a leader. That excludes servers that do not serve for another
/// reason, such as `leaderServes=no` or a takeover.
fn has_no_leader(result: &PollResult) -> bool {
    matches!(result.cause(), Some(Cause::Election { .. } | Cause::Moved(_) | Cause::Other(_)))
}

/// Returns true if a server reports that the ensemble is new. Its first leader needs all voters, not only a majority.
fn is_bootstrapping(servers: &[(String, PollResult)]) -> bool {
    servers.iter().any(|(_, result)| result.cause().is_some_and(Cause::is_bootstrapping))
}

/// Counts the servers that are running, whether or not they are serving.
fn count_running(servers: &[(String, PollResult)]) -> usize {
    let is_running = |result: &PollResult| {
        !matches!(result, PollResult::Unreachable(_) | PollResult::Unavailable(ProbeError::Foreign))
    };
    servers.iter().filter(|(_, result)| is_running(result)).count()
}

/// Returns true if a server without a leader reaches all voters, which rules out the network as the cause.
fn reaches_all_voters(result: &PollResult) -> bool {
    matches!(result.cause(), Some(Cause::Election { unreachable: None, .. }))
}

/// Returns the next steps for an ensemble. Those for a possible split brain come first.
fn next_steps(servers: &[(String, PollResult)]) -> Vec<String> {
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

/// Returns the role of a server, "serving" if its role is unknown, or the reason why it gave no sample.
pub fn state(result: &PollResult) -> String {
    match result {
        PollResult::Serving(sample) if sample.is_leaders_view => "serving, according to the leader".to_owned(),
        PollResult::Rejected(_, reason) => format!("running, but the connection is rejected: {reason}"),
        PollResult::Serving(sample) => sample.role.clone().unwrap_or_else(|| "serving".to_owned()),
        PollResult::Unavailable(reason) => reason.to_string(),
        PollResult::Unreachable(reason) => format!("unreachable: {reason}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn serving_as(role: &str) -> PollResult {
        PollResult::Serving(Box::new(Sample { role: Some(role.to_owned()), zxid: Some(0x10), ..Sample::default() }))
    }

    fn health_of(results: &[PollResult]) -> Health {
        Health::from_results(
            results.iter().enumerate().map(|(at, result)| (format!("zk{at}:2181"), result.clone())).collect(),
        )
    }

    fn surveyed(results: &[PollResult]) -> Vec<Surveyed> {
        health_of(results).servers.into_iter().map(|(name, result)| Surveyed::new(name, None, result)).collect()
    }

    fn not_serving(reason: &str) -> PollResult {
        PollResult::Unavailable(ProbeError::NotServing(reason.to_owned()))
    }

    fn stopped() -> PollResult {
        PollResult::Unreachable("Connection refused".to_owned())
    }

    #[test]
    fn advice_suggests_a_moved_server_if_the_leader_has_all_followers() {
        let advice = |learners| {
            let followers = Some(sample::Followers { learners, synced: learners });
            let leader = Sample { role: Some("leader".to_owned()), followers, ..Sample::default() };
            let old_address = PollResult::Unreachable("Connection refused".to_owned());
            health_of(&[PollResult::Serving(Box::new(leader)), serving_as("follower"), old_address]).next.remove(0)
        };
        assert!(advice(2).starts_with("if zk2:2181 has moved, edit"), "{}", advice(2));
        assert!(advice(1).starts_with("start zk2:2181"), "{}", advice(1));
    }

    #[test]
    fn members_that_could_not_be_checked_get_a_note() {
        for (voters, is_denied, note) in
            [(Some(2), false, None), (Some(3), false, Some("only 2 of 3")), (None, true, Some("--login"))]
        {
            let mut discovery = Discovery::default();
            (discovery.voters, discovery.is_denied) = (voters, is_denied);
            let servers = surveyed(&[serving_as("leader"), serving_as("follower")]);
            let notes = Health::from_membership(&servers, &discovery).notes().concat();
            assert!(note.map_or(notes.is_empty(), |note| notes.contains(note)), "{notes}");
        }
    }

    #[test]
    fn a_leader_that_only_counts_its_followers_reveals_missing_voters() {
        let followers = Some(sample::Followers { learners: 1, synced: 1 });
        let leader =
            PollResult::Serving(Box::new(Sample { role: Some("leader".to_owned()), followers, ..Sample::default() }));
        for (voters, status) in [(2, HealthStatus::Healthy), (3, HealthStatus::Impaired)] {
            let mut discovery = Discovery::default();
            discovery.voters = Some(voters);
            let servers = surveyed(&[leader.clone(), serving_as("follower")]);
            assert_eq!(Health::from_membership(&servers, &discovery).status, status);
        }
    }

    #[test]
    fn ensemble_health_follows_from_its_servers() {
        let down = || PollResult::Unreachable("Connection refused".to_owned());
        let full = || PollResult::Unavailable(ProbeError::NotServing("disk full: no room".to_owned()));
        let short = PollResult::Serving(Box::new(Sample {
            role: Some("leader".to_owned()),
            warnings: vec!["memory pressure".to_owned()],
            ..Sample::default()
        }));
        for (results, status, summary, next) in [
            (
                vec![serving_as("follower"), serving_as("leader")],
                HealthStatus::Healthy,
                "2 of 2 servers serving; leader is zk1:2181",
                "",
            ),
            (
                vec![serving_as("leader"), serving_as("leader")],
                HealthStatus::Impaired,
                "2 of 2 servers serving",
                "different ensembles",
            ),
            (vec![serving_as("standalone")], HealthStatus::Healthy, "zk0:2181 is serving", ""),
            (
                vec![serving_as("leader"), down()],
                HealthStatus::Impaired,
                "1 of 2 servers serving; leader is zk0:2181",
                "start zk1:2181;",
            ),
            (
                vec![serving_as("leader"), full()],
                HealthStatus::Impaired,
                "1 of 2 servers serving; leader is zk0:2181",
                "free up disk space",
            ),
            (
                vec![serving_as("standalone"), serving_as("leader")],
                HealthStatus::Impaired,
                "2 of 2 servers serving; leader is zk1:2181",
                "zk0:2181 runs standalone",
            ),
            (
                vec![serving_as("standalone"), serving_as("read-only")],
                HealthStatus::Impaired,
                "2 of 2 servers serving",
                "zk0:2181 runs standalone",
            ),
            (vec![short], HealthStatus::Impaired, "zk0:2181 is serving", "memory pressure"),
            (vec![down(), full()], HealthStatus::Down, "no server is serving", "start zk0:2181;"),
            (vec![serving_as("read-only")], HealthStatus::Impaired, "1 of 1 servers serving, in read-only mode", ""),
            (
                vec![serving_as("follower")],
                HealthStatus::Impaired,
                "1 of 1 servers serving; the leader is not listed",
                "specify the other",
            ),
            (vec![serving_as("leader")], HealthStatus::Impaired, "zk0:2181 is serving", "specify the other"),
        ] {
            let health = health_of(&results);
            assert!(health.status == status && health.summary.starts_with(summary), "{health:?}");
            assert!(health.next.first().map_or(next.is_empty(), |step| step.contains(next)), "{health:?}");
        }
        let text = health_of(&[serving_as("leader"), full()]).text();
        assert!(
            text.starts_with("impaired: ") && text.contains("  zk1:2181  server is running but not serving: disk full"),
            "{text}"
        );
    }

    #[test]
    fn healthy_in_text_is_well_in_json() {
        let health = health_of(&[serving_as("standalone")]);
        assert!(health.text().starts_with("healthy: zk0:2181 is serving\n"), "{health:?}");
        assert_eq!(health.json()["health"], "well");
    }

    #[test]
    fn one_more_server_restores_the_quorum_of_three() {
        // ZooKeeper gives no reason.
        for reason in ["", "no leader: no quorum"] {
            let health = health_of(&[not_serving(reason), stopped(), stopped()]);
            assert!(health.text().starts_with("down: quorum lost, 1 of 3 servers running\n"), "{health:?}");
            assert_eq!(
                health.next,
                [
                    "start zk1:2181 or zk2:2181; if it exits, check its log",
                    "if they are running, check the network between the quorum ports (server.N in zoo.cfg)",
                ]
            );
        }
    }

    #[test]
    fn the_first_step_after_quorum_loss_depends_on_the_running_servers() {
        let up = || not_serving("");
        for (results, step) in [
            (
                vec![up(), stopped(), stopped(), stopped(), stopped()],
                "start 2 of zk1:2181, zk2:2181, zk3:2181, zk4:2181 (",
            ),
            (vec![up(), up(), stopped(), stopped(), stopped()], "start zk2:2181 or zk3:2181 or zk4:2181 ("),
            (vec![up(), up(), stopped()], "start zk2:2181;"),
            (vec![up(), up(), up()], "check that a majority of the voters are running"),
            (vec![up(), not_serving("disk full"), stopped()], "free up disk space on zk1:2181"),
            (vec![not_serving("no leader: restart with --leave 1"), stopped()], "zk0:2181 suggests a recovery command"),
        ] {
            let health = health_of(&results);
            assert!(health.summary.starts_with("quorum lost") && health.next[0].starts_with(step), "{health:?}");
        }
    }

    #[test]
    fn next_step_is_the_reason_that_the_servers_report() {
        let reason = |unreachable: &str, why: &str| {
            not_serving(&format!(
                "no leader: reachable voters: 2 of 3 (servers 1, 2); unreachable: {unreachable}; {why}"
            ))
        };
        let conflict = || reason("none", "keep the data of one server");
        assert_eq!(health_of(&[conflict(), conflict(), conflict()]).next, ["keep the data of one server"]);
        assert_eq!(health_of(&[serving_as("leader"), conflict()]).next, ["zk1:2181: keep the data of one server"]);
        let only_server =
            || reason("server 3", "no quorum: a majority of the voters must be running and able to reach each other");
        assert!(health_of(&[only_server(), only_server(), stopped()]).next[0].starts_with("start zk2:2181"));
    }

    #[test]
    fn a_missing_leader_is_not_always_quorum_loss() {
        let new =
            || not_serving("no leader: bootstrapping a new ensemble requires all of its voters: start the others");
        let copying = || not_serving("no leader: this server is copying a ZooKeeper ensemble (takeover.from)");
        for (results, summary, step) in [
            (vec![not_serving("")], "zk0:2181 is running but has no leader", "check that a majority of the voters"),
            (vec![new(), stopped(), stopped()], "a new ensemble needs all", "start zk1:2181 and zk2:2181; if one"),
            (vec![new(), new(), new()], "a new ensemble needs all", "check that all voters are running"),
            (vec![copying(), copying()], "takeover in progress, 2 of 2", "run `ringkeeper takeover status`"),
            (vec![not_serving("no leader: (takeover back)")], "no server is serving", "stop zk0:2181"),
        ] {
            let health = health_of(&results);
            assert!(health.summary.starts_with(summary) && health.next[0].starts_with(step), "{health:?}");
        }
    }

    #[test]
    fn quorum_loss_is_reported_only_if_a_server_has_no_leader() {
        for result in [stopped(), not_serving("disk full"), not_serving("no leader: leaderServes=no")] {
            assert_eq!(health_of(&[result]).summary, "no server is serving");
        }
    }

    #[test]
    fn a_slow_disk_is_not_reported_as_a_lost_quorum_or_a_network_fault() {
        let not_serving = |why: &str| PollResult::Unavailable(ProbeError::NotServing(format!("no leader: {why}")));
        let electing =
            not_serving("reachable voters: 2 of 3; unreachable: server 3; waiting for a slow disk on server 1");
        let health =
            Health::from_results(vec![("a:1".into(), electing), ("c:1".into(), PollResult::Unreachable("x".into()))]);
        assert_eq!(
            [&health.summary, &health.next[0]],
            ["no leader, 1 of 2 servers running", "waiting for a slow disk on server 1"]
        );
        let step =
            next_step("a:1", &not_serving("this server lags behind the committed transactions: its disk is slow"));
        assert!(step.is_some_and(|step| step.starts_with("check the disk")));
    }

    #[test]
    fn the_same_advice_is_given_once() {
        let rejected = || PollResult::Rejected(ringkeeper_certificates::HandshakeFailure::Plaintext, String::new());
        let next = health_of(&[rejected(), PollResult::Unreachable(String::new()), rejected()]).next;
        assert_eq!(next.len(), 2, "{next:?}");
    }
}

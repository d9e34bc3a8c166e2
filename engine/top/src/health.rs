//! The state of an ensemble in a sentence, and the next steps if something is wrong.

use crate::discovery::{Credentials, Discovery, in_parallel, is_same_address};
use crate::membership;
use crate::model::PollResult;
use crate::sample::{self, Sample};
use ringkeeper_client::{HostList, ProbeError};
use ringkeeper_protocol::text::{CHOOSE_A_SIDE, Cause, MemberIds, NotServing};
use serde_json::{Value, json};
use std::fmt::Write;
use std::time::Duration;

/// Health of an ensemble.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HealthStatus {
    /// All servers are serving, and none needs attention.
    Healthy,
    /// The ensemble serves, but something is wrong.
    Impaired,
    /// No server is serving.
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
    /// Next steps, the most urgent first.
    pub next: Vec<String>,
    /// The part of the membership that could not be checked.
    unchecked: Option<String>,
}

const LIST_ALL_SERVERS: &str = "specify the other servers too: the configuration does not list their client ports";
const AUTHENTICATE: &str = "specify the other servers too, or pass valid credentials with --login FILE \
    (RINGKEEPER_LOGIN) or --auth: the list of members requires authentication";

const UNKNOWN_MEMBERS: &str =
    "only the listed servers were checked: reading the members needs valid credentials (--login FILE or --auth)";

/// The servers to check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    Listed,
    AllMembers,
    /// All members. The listed addresses are inferred from a configuration file, and some may be wrong.
    AllMembersByInference,
}

pub fn check(servers: &HostList, scope: Scope, credentials: &Credentials, timeout: Duration) -> Health {
    let tls = credentials.tls.as_ref();
    if scope == Scope::Listed {
        let poll = |name: String| (name.clone(), sample::poll(&name, tls, timeout));
        return Health::from_results(in_parallel(servers.names(), poll));
    }
    let discovery = Discovery::run(servers, credentials);
    Health::from_membership(
        membership::poll_all(&discovery, scope == Scope::AllMembersByInference, tls, timeout),
        &discovery,
    )
}

impl Health {
    /// As [`Health::from_results`], but only members count, and all of them.
    fn from_membership(servers: Vec<(String, PollResult)>, discovery: &Discovery) -> Health {
        let is_member = |(_, result): &(String, PollResult)| {
            result.sample().and_then(|sample| sample.member_ids.as_ref()).is_none_or(MemberIds::is_member)
        };
        let has_members = servers.iter().any(is_member);
        let counted = servers.iter().filter(|server| is_member(server) || !has_members);
        let mut health = Health::from_results(counted.cloned().collect());
        let is_complete = discovery.voters == 1
            || health.samples().filter_map(|it| it.member_ids.as_ref()).any(|ids| ids.members.len() == 1);
        if let Some(at) = health.next.iter().position(|step| step == LIST_ALL_SERVERS) {
            match health.servers.as_slice() {
                [(_, result)] if is_complete && result.role() == Some("leader") => drop(health.next.remove(at)),
                _ if discovery.is_denied => AUTHENTICATE.clone_into(&mut health.next[at]),
                _ => {}
            }
        }
        for (name, _) in servers.iter().filter(|server| !is_member(server)) {
            health
                .next
                .push(format!("{name} follows without being a member: run `ringkeeper members add`, or stop it"));
        }
        // ZooKeeper's leader, and one of an earlier release, only counts its followers.
        let synced = health.samples().find_map(|sample| Some(sample.followers?.synced + 1));
        if let Some(synced) = synced.filter(|synced| *synced < discovery.voters as u64 && health.next.is_empty()) {
            health
                .next
                .push(format!("only {synced} of {} voters are in the quorum: start the others", discovery.voters));
        }
        if health.servers.iter().any(|(_, result)| result.role() == Some("leader")) {
            health.status = if health.next.is_empty() { HealthStatus::Healthy } else { HealthStatus::Impaired };
        }
        let has_leaders_view = synced.is_some() || health.samples().any(|sample| sample.member_ids.is_some());
        let unchecked = match servers.len() {
            _ if has_leaders_view || health.status != HealthStatus::Healthy => None,
            listed if listed < discovery.voters => {
                Some(format!("only {listed} of {} voters were checked: specify the others too", discovery.voters))
            }
            2.. if discovery.is_denied => Some(UNKNOWN_MEMBERS.to_owned()),
            _ => None,
        };
        Health { servers, unchecked, ..health }
    }

    pub fn from_results(servers: Vec<(String, PollResult)>) -> Health {
        let serving: Vec<(&str, &Sample)> =
            servers.iter().filter_map(|(name, result)| Some((name.as_str(), result.sample()?))).collect();
        let role = |wanted: &[&str]| {
            let has = |sample: &Sample| sample.role.as_deref().is_some_and(|role| wanted.contains(&role));
            serving.iter().find(|(_, sample)| has(sample)).map(|(name, _)| *name)
        };
        let leader = role(&["leader"]).or_else(|| role(&["standalone"]));
        let is_quorum_lost = serving.is_empty() && servers.iter().any(|(_, result)| has_no_leader(result));
        let mut next: Vec<String> = if is_quorum_lost {
            quorum_recovery_steps(&servers)
        } else {
            // If the leader misses no server, one that is unreachable may follow from another address.
            let mut learners = serving.iter().filter_map(|(_, sample)| Some(sample.followers?.learners));
            let all_follow = learners.any(|learners| learners + 1 >= servers.len() as u64);
            let step = |(name, result): &(String, PollResult)| match next_step(name, result)? {
                step if all_follow && matches!(result, PollResult::Unreachable(_)) => {
                    Some(format!("if {name} has moved, edit its server.N entry on the others; otherwise {step}"))
                }
                step => Some(step),
            };
            servers.iter().filter_map(step).collect()
        };
        let has_unlisted_leader = leader.is_none() && role(&["follower", "observer"]).is_some();
        if has_unlisted_leader || servers.len() == 1 && role(&["leader"]).is_some() {
            next.push(LIST_ALL_SERVERS.to_owned());
        }
        let leaders = serving.iter().filter(|(_, sample)| sample.role.as_deref() == Some("leader"));
        let leaders: Vec<&str> = leaders.map(|(name, _)| *name).collect();
        if leaders.len() > 1 {
            let hint = "unless an election has just finished, they belong to different ensembles";
            next.insert(0, format!("multiple leaders ({}): {hint}", leaders.join(", ")));
        }
        let has_several = servers.iter().any(|(name, _)| !is_same_address(name, &servers[0].0));
        let standalone = servers.iter().filter(|(_, result)| result.role() == Some("standalone") && has_several);
        let standalone =
            standalone.map(|(name, _)| format!("{name} runs standalone, with other data: check its server.N entries"));
        next.splice(..0, standalone);
        next.dedup();
        let copying = servers.iter().filter(|(_, result)| result.cause() == Some(Cause::Copying)).count();
        let rejecting = servers.iter().filter(|(_, result)| result.is_rejected()).count();
        let serving_count = format!("{} of {} servers serving", serving.len(), servers.len());
        let (status, summary) = match (leader, servers.len()) {
            (_, 1) if is_quorum_lost => (HealthStatus::Down, format!("{} is running but has no leader", servers[0].0)),
            (_, listed) if is_quorum_lost => {
                let what = match servers
                    .iter()
                    .any(|(_, result)| reaches_all_voters(result) || result.cause().is_some_and(Cause::awaits_disk))
                {
                    _ if is_bootstrapping(&servers) => "a new ensemble needs all its voters",
                    true => "no leader",
                    false => "quorum lost",
                };
                (HealthStatus::Down, format!("{what}, {} of {listed} servers running", count_running(&servers)))
            }
            (_, listed) if serving.is_empty() && copying > 0 => {
                (HealthStatus::Down, format!("takeover in progress, {copying} of {listed} servers copying ZooKeeper"))
            }
            (_, listed) if serving.is_empty() && rejecting > 0 => {
                (HealthStatus::Down, format!("{rejecting} of {listed} servers are running, but cannot be queried"))
            }
            _ if serving.is_empty() => (HealthStatus::Down, "no server is serving".to_owned()),
            (Some(only_server), 1) => (HealthStatus::Healthy, format!("{only_server} is serving")),
            (Some(leader), _) => (HealthStatus::Healthy, format!("{serving_count}; leader is {leader}")),
            (None, _) if has_unlisted_leader => {
                (HealthStatus::Healthy, format!("{serving_count}; the leader is not listed"))
            }
            (None, _) => (HealthStatus::Impaired, format!("{serving_count}, in read-only mode: there is no leader")),
        };
        let status = if status == HealthStatus::Healthy && !next.is_empty() { HealthStatus::Impaired } else { status };
        Health { status, summary, next, servers, unchecked: None }
    }

    fn samples(&self) -> impl Iterator<Item = &Sample> {
        self.servers.iter().filter_map(|(_, result)| result.sample())
    }

    /// Returns what needs attention soon, but does not affect the health.
    fn notes(&self) -> Vec<String> {
        let serving = self.servers.iter().filter_map(|(name, result)| Some((name, result.sample()?)));
        let server_notes =
            serving.flat_map(|(name, sample)| sample.notes.iter().map(move |note| format!("{name}: {note}")));
        server_notes.chain(self.unchecked.clone()).collect()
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
            text += "takeover: not finalized, so a rollback keeps every session; `ringkeeper members finalize` ends that, and \
                     makes session passwords random\n";
        } else if self.samples().any(|sample| sample.is_upgrade_pending) {
            text += "upgrade: not finalized, so a downgrade is possible; `ringkeeper members finalize`, as the \
                     super user, enables the new formats\n";
        }
        for note in self.notes() {
            let _ = writeln!(text, "note: {note}");
        }
        for step in &self.next {
            let _ = writeln!(text, "next: {step}");
        }
        text
    }

    pub fn json(&self) -> Value {
        let server = |(name, result): &(String, PollResult)| {
            let sample = result.sample();
            let zxid = sample.and_then(|sample| sample.zxid).map(|zxid| format!("{zxid:#x}"));
            // The JSON value of a server without a known role differs from the displayed one.
            let has_no_role = sample.is_some_and(|sample| sample.role.is_none());
            let state = if has_no_role { "serves".to_owned() } else { state(result) };
            json!({"server": name, "serves": sample.is_some(), "state": state, "zxid": zxid, "rejected": result.is_rejected()})
        };
        json!({
            "health": match self.status {
                HealthStatus::Healthy => "well",
                HealthStatus::Impaired => "impaired",
                HealthStatus::Down => "down",
            },
            "summary": self.summary,
            "servers": self.servers.iter().map(server).collect::<Vec<_>>(),
            "next": self.next,
            "notes": self.notes(),
            "upgradePending": self.samples().any(|sample| sample.is_upgrade_pending),
            "takeoverPending": self.samples().any(|sample| sample.is_takeover_pending),
        })
    }
}

/// Returns the role of a server, or the reason why it does not serve.
pub fn state(result: &PollResult) -> String {
    match result {
        PollResult::Serving(sample) if sample.is_leaders_view => "serving, according to the leader".to_owned(),
        PollResult::Rejected(_, why) => format!("running, but the connection is rejected: {why}"),
        PollResult::Serving(sample) => sample.role.clone().unwrap_or_else(|| "serving".to_owned()),
        PollResult::Unavailable(reason) => reason.to_string(),
        PollResult::Unreachable(why) => format!("unreachable: {why}"),
    }
}

/// Returns true if a server is running without a leader. With `leaderServes=no`, the leader does not serve either, nor
/// does a server during a takeover.
fn has_no_leader(result: &PollResult) -> bool {
    matches!(result.cause(), Some(Cause::Election { .. } | Cause::Moved(_) | Cause::Other(_)))
}

/// Returns true if the servers have never had a leader. Their first one needs all voters, not only a majority.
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

/// Returns the next steps after quorum loss. A server without a leader does not report which members vote, so the
/// number of servers to start assumes that the listed servers are the voters.
fn quorum_recovery_steps(servers: &[(String, PollResult)]) -> Vec<String> {
    const NETWORK: &str = "check the network between the quorum ports (server.N in zoo.cfg)";
    let (mut steps, mut stopped) = (Vec::new(), Vec::new());
    for (name, result) in servers {
        match (result, result.cause()) {
            (PollResult::Unreachable(_), _) => stopped.push(name.as_str()),
            (_, Some(cause)) if has_no_leader(result) && !cause.suggests_leaving() => {
                // Several servers often give the same advice.
                steps.extend(cause.special_advice().map(str::to_owned).filter(|advice| !steps.contains(advice)));
            }
            _ => steps.extend(next_step(name, result)),
        }
    }
    if stopped.is_empty() && servers.iter().any(|(_, result)| reaches_all_voters(result)) && !steps.is_empty() {
        return steps;
    }
    let needs_all = is_bootstrapping(servers);
    if stopped.is_empty() {
        let voters = if needs_all { "all voters" } else { "a majority of the voters" };
        steps.push(format!("check that {voters} are running; if they are, {NETWORK}"));
        return steps;
    }
    let needed = (servers.len() / 2 + 1).saturating_sub(count_running(servers)).clamp(1, stopped.len());
    let needed = if needs_all { stopped.len() } else { needed };
    let which = match needed {
        _ if needs_all => stopped.join(" and "),
        1 => stopped.join(" or "),
        _ => format!("{needed} of {}", stopped.join(", ")),
    };
    let caveat = if servers.len() > 3 { " (observers do not count toward the quorum)" } else { "" };
    let subject = if needed == 1 { "it" } else { "one" };
    steps.push(format!("start {which}{caveat}; if {subject} exits, check its log"));
    steps.push(format!("if {} running, {NETWORK}", if stopped.len() == 1 { "it is" } else { "they are" }));
    steps
}

/// Returns true if a server without a leader shows that the network is not the cause.
fn reaches_all_voters(result: &PollResult) -> bool {
    matches!(result.cause(), Some(Cause::Election { unreachable: None, .. }))
}

/// Returns the next step for one server, if anything is wrong with it.
pub fn next_step(name: &str, result: &PollResult) -> Option<String> {
    Some(match result {
        PollResult::Serving(sample) if !sample.warnings.is_empty() => format!("{name}: {}", sample.warnings.join("; ")),
        // Earlier releases report only the metrics, without warnings.
        PollResult::Serving(sample) if sample.memory_usage.is_some_and(|memory_usage| memory_usage.short) => {
            format!("{name} is under memory pressure: delete znodes, or give it more memory (memory.limit.bytes)")
        }
        PollResult::Serving(sample) => {
            let ms = sample.clock_ms.filter(|ms| ms.abs() > 1_000)?;
            format!("synchronize the clock of {name}: it differs from most other servers by {ms} ms")
        }
        PollResult::Unavailable(ProbeError::NotServing(reason)) => match NotServing::parse(reason) {
            NotServing::DiskFull => format!("free up disk space on {name}; the server then resumes automatically"),
            NotServing::Diverged(_) => format!("{name} has diverged: {CHOOSE_A_SIDE}"),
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
            NotServing::NoLeader(cause) if let Some(advice) = cause.special_advice() => format!("{name}: {advice}"),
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample::MemoryUsage;

    fn serving_as(role: &str) -> PollResult {
        PollResult::Serving(Box::new(Sample { role: Some(role.to_owned()), zxid: Some(0x10), ..Sample::default() }))
    }

    fn health_of(results: &[PollResult]) -> Health {
        Health::from_results(
            results.iter().enumerate().map(|(at, result)| (format!("zk{at}:2181"), result.clone())).collect(),
        )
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
        for (voters, is_denied, note) in [(2, false, None), (3, false, Some("only 2 of 3")), (0, true, Some("--login"))]
        {
            let mut discovery = Discovery::default();
            (discovery.voters, discovery.is_denied) = (voters, is_denied);
            let servers = health_of(&[serving_as("leader"), serving_as("follower")]).servers;
            let notes = Health::from_membership(servers, &discovery).notes().concat();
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
            discovery.voters = voters;
            let servers = health_of(&[leader.clone(), serving_as("follower")]).servers;
            assert_eq!(Health::from_membership(servers, &discovery).status, status);
        }
    }

    #[test]
    fn ensemble_health_follows_from_its_servers() {
        let down = || PollResult::Unreachable("Connection refused".to_owned());
        let full = || PollResult::Unavailable(ProbeError::NotServing("disk full: no room".to_owned()));
        let short = Some(MemoryUsage { used: 9, limit: 10, short: true });
        let short = PollResult::Serving(Box::new(Sample {
            role: Some("leader".to_owned()),
            memory_usage: short,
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
            let found = health_of(&results);
            assert!(found.status == status && found.summary.starts_with(summary), "{found:?}");
            assert!(found.next.first().map_or(next.is_empty(), |step| step.contains(next)), "{found:?}");
        }
        let text = health_of(&[serving_as("leader"), full()]).text();
        assert!(
            text.starts_with("impaired: ") && text.contains("  zk1:2181  server is running but not serving: disk full"),
            "{text}"
        );
    }

    #[test]
    fn healthy_in_text_is_well_in_json() {
        let found = health_of(&[serving_as("standalone")]);
        assert!(found.text().starts_with("healthy: zk0:2181 is serving\n"), "{found:?}");
        assert_eq!(found.json()["health"], "well");
    }

    fn not_serving(reason: &str) -> PollResult {
        PollResult::Unavailable(ProbeError::NotServing(reason.to_owned()))
    }

    fn stopped() -> PollResult {
        PollResult::Unreachable("Connection refused".to_owned())
    }

    #[test]
    fn one_more_server_restores_the_quorum_of_three() {
        // ZooKeeper gives no reason.
        for reason in ["", "no leader: no quorum"] {
            let found = health_of(&[not_serving(reason), stopped(), stopped()]);
            assert!(found.text().starts_with("down: quorum lost, 1 of 3 servers running\n"), "{found:?}");
            assert_eq!(
                found.next,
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
            let found = health_of(&results);
            assert!(found.summary.starts_with("quorum lost") && found.next[0].starts_with(step), "{found:?}");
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
            let found = health_of(&results);
            assert!(found.summary.starts_with(summary) && found.next[0].starts_with(step), "{found:?}");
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
}

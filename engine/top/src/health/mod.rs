//! Checks the health of an ensemble: a status, a summary in one sentence, and the next steps if something is wrong.

mod advice;
mod format;
mod summary;

pub use advice::next_step;
pub(crate) use advice::warning;
pub use format::state;

use crate::discovery::{Credentials, Discovery};
use crate::membership::{self, Surveyed};
use crate::model::PollResult;
use crate::parallel::in_parallel;
use crate::sample::{self, Sample};
use ringkeeper_client::HostList;
use ringkeeper_protocol::text::MemberIds;
use std::time::Duration;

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
        let mut next = advice::next_steps(&servers);
        if summary::has_unlisted_leader(&servers) || is_single_leader(&servers) {
            next.extend(incomplete_list_step.map(str::to_owned));
        }
        let has_leader = summary::leader(&servers).is_some() || summary::has_unlisted_leader(&servers);
        let status = if summary::count_serving(&servers) == 0 {
            HealthStatus::Down
        } else if has_leader && next.is_empty() {
            HealthStatus::Healthy
        } else {
            HealthStatus::Impaired
        };
        Health { status, summary: summary::describe(&servers), next, servers, unchecked_note: None }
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
        if !health.next.is_empty() && summary::names_with_role(&health.servers, "leader").next().is_some() {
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

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_client::ProbeError;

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

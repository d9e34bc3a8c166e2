//! The console's overview of the ensemble, as this server sees it.

use super::server_state::{Server, State};
use super::{ConsoleRequest, JsonResult, problems, quorum};
use crate::executor::hooks::LinkState;
use crate::monitoring::visibility::Viewer;
use crate::reports::{Problems, Report, STALE_AFTER};
use ringkeeper_config::Member;
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::membership::{Membership, address};
use ringkeeper_core::voters::VoterSet;
use ringkeeper_monitoring::{Members, Mode, Needs};
use serde_json::json;
use std::net::IpAddr;
use std::time::Duration;

/// Returns the servers, the quorum headroom and the problems, as this server sees them.
pub(super) fn overview(call: &ConsoleRequest<'_>) -> JsonResult {
    let mut latest_reports = call.context.reports.latest();
    let status = call.context.query(Needs::default(), None);
    let local_id = call.server_id();
    let configured = call.context.server.ensemble.as_deref();
    let members = match &status {
        Ok(status) => status.consensus.members.clone(),
        // The error is listed among the problems below.
        Err(_) => configured.map(|ensemble| Members::effective(ensemble, None)),
    };
    let voters = members.as_ref().map_or_else(|| [ServerId(local_id)].into_iter().collect(), voter_set);
    let members = members.map(|members| members.all).unwrap_or_default();
    let is_serving = status.as_ref().is_ok_and(|status| status.serving);
    let role_duration = if is_serving { None } else { role_duration(call) };
    let servers = describe_servers(call, &members, role_duration, |id| latest_reports.remove(&id));
    let not_serving = match &status {
        Ok(status) if status.serving => None,
        Ok(status) => Some(status.why_not_serving().unwrap_or_else(|| "it has no leader yet".to_owned())),
        Err(error) => Some(error.to_string()),
    };
    let local = problems::Local {
        id: local_id,
        not_serving,
        is_outsider: status.as_ref().is_ok_and(|status| !status.is_member(ServerId(local_id))),
        problems: status.as_ref().map(Problems::of).unwrap_or_default(),
    };
    let problems = problems::list(&local, &servers, || if status.is_ok() { visible_leak(call) } else { None });
    let mode = status.as_ref().ok().filter(|status| status.serving).map(|status| status.mode);
    let up = servers_up(local_id, mode, &servers);
    let has_oracle = configured.is_some_and(|ensemble| ensemble.oracle.is_some()) && voters.len() == 2;
    // Static members need a majority as well as their groups.
    let majority = if configured.is_some_and(|ensemble| ensemble.reconfig.enabled) { voters } else { (*voters).into() };
    let headroom_of = |voters| quorum::headroom(&voters, |id| up.contains(&id.0));
    let headroom = headroom_of(voters).min(headroom_of(majority));
    let quorum = json!({
        "voters": voters.len(),
        "up": voters.iter().filter(|id| up.contains(&id.0)).count(),
        // A server that serves is in touch with a quorum, even before the others' reports have arrived.
        "hasQuorum": headroom.is_some() || mode.is_some(),
        // With an oracle, one of two voters can serve without a majority, but tolerates no further failure.
        "tolerates": headroom.or((has_oracle && mode.is_some()).then_some(0)),
        "weighted": voters.is_weighted(),
        "oracle": has_oracle,
    });
    let servers = servers.iter().map(|server| {
        let member = members.iter().find(|member| member.id == server.id);
        let share = voters.shares().find(|(id, ..)| id.0 == server.id && voters.is_weighted());
        json!({
            "id": server.id,
            "name": server.name,
            "votes": server.votes,
            "weight": share.map(|(_, _, weight)| weight),
            "clientAddress": member.and_then(|member| client_address(member, server.report.as_ref())),
            "console": member.zip(server.report.as_ref()).and_then(|(member, report)| console_url(member, report)),
            "state": server.state,
            "ageSeconds": server.age.as_ref().map(Duration::as_secs),
            "report": server.report,
        })
    });
    Ok(json!({
        "own": local_id,
        "name": configured.map(|ensemble| &ensemble.name),
        "serving": mode.is_some(),
        "hasSession": call.browser_session.is_some(),
        "quorum": quorum,
        "problems": problems,
        "servers": servers.collect::<Vec<_>>(),
    }))
}

/// Returns how long this server has had its role, or has been without a leader.
fn role_duration(call: &ConsoleRequest<'_>) -> Option<Duration> {
    let status = call.context.query(Needs { metrics: true, ..Needs::default() }, None).ok()?;
    Some(Duration::from_millis(status.consensus.role_duration_ms))
}

/// Returns the path that fills the memory, if the user may see it. The later paths of the list may be victims, so none
/// of them takes its place. All servers have the same znodes, so this holds for any of them.
fn visible_leak(call: &ConsoleRequest<'_>) -> Option<String> {
    let leak = call.context.server.live.growing_paths().into_iter().next()?;
    let sees = |viewer: &Viewer, tree: &_, path: &String, budget: &mut _| viewer.sees_znode(tree, path, budget);
    call.viewer().filter(call.reader("console: leak"), vec![leak], sees)?.pop()
}

/// Describes each member, or only this server if it is standalone. `last_report` returns a report with its age.
/// `role_duration` is given while this server does not serve: the roles of older reports may have ended with its own.
fn describe_servers(
    call: &ConsoleRequest<'_>,
    members: &[Member],
    role_duration: Option<Duration>,
    mut last_report: impl FnMut(u8) -> Option<(Duration, Report)>,
) -> Vec<Server> {
    let local_id = call.server_id();
    let mut server = |id: u8, name: String, votes: bool| {
        let (age, report) = last_report(id).unzip();
        let is_fresh = age.is_some_and(|age| age < STALE_AFTER);
        let link = call.context.reports.link(id);
        let state = match link {
            _ if id == local_id => State::Reporting,
            Some(LinkState::Down) => State::Unreachable,
            _ if is_fresh => State::Reporting,
            _ => State::Unresponsive,
        };
        let is_outdated = age.zip(role_duration).is_some_and(|(age, duration)| age > duration);
        let is_current = |report: &Report| is_fresh && (report.role.is_empty() || !is_outdated);
        let report = report.filter(|report| state == State::Reporting && is_current(report));
        Server { id, name, votes, state, age, report }
    };
    if members.is_empty() {
        return vec![server(local_id, "this server".to_owned(), true)];
    }
    members.iter().map(|member| server(member.id, member.peer_text(), member.votes)).collect()
}

/// Returns the voters with their groups and weights.
fn voter_set(members: &Members) -> VoterSet {
    let weighted = Membership::read(&members.text()).and_then(|(membership, _)| membership.voter_list());
    weighted.unwrap_or_else(|| members.voters().map(|member| ServerId(member.id)).collect())
}

/// Returns the servers that count as up. They may include observers, which the caller ignores. `mode` is the role of
/// this server while it serves.
fn servers_up(local_id: u8, mode: Option<Mode>, servers: &[Server]) -> Vec<u8> {
    let reports = || servers.iter().filter_map(|server| server.report.as_ref());
    let leader = reports().filter(|report| report.role == "leader").max_by_key(|report| report.leader_rank());
    let is_up = |server: &&Server| match (&server.report, server.state, leader) {
        _ if server.id == local_id => mode.is_some_and(|mode| mode != Mode::ReadOnly),
        (Some(report), ..) => matches!(&*report.role, "leader" | "follower"),
        // The leader may reach a server that this one does not. If this server leads, its link state is
        // more recent than its last report.
        (None, State::Unreachable, Some(leader)) => {
            leader.followers.contains_key(&server.id) && leader.server != local_id
        }
        _ => false,
    };
    servers.iter().filter(is_up).map(|server| server.id).collect()
}

/// Returns the address for clients. For a server that listens on all addresses, that is the host which its peers use.
fn client_address(member: &Member, report: Option<&Report>) -> Option<String> {
    let configured = member.client.as_ref();
    let reported = report.and_then(|report| report.client_port.or(report.secure_client_port));
    let port = reported.or(configured.map(|client| client.port))?;
    let hosts =
        [report.and_then(|report| report.client_host.as_deref()), configured.and_then(|client| client.host.as_deref())];
    let mut hosts = hosts.into_iter().flatten().filter(|host| !is_wildcard(host));
    Some(address(hosts.next().or(member.peer.first().map(|(host, _)| &**host))?, port))
}

/// Returns the URL of a member's console; `None` if it has none, or only on the loopback address of another machine.
fn console_url(member: &Member, report: &Report) -> Option<String> {
    let console = report.console.as_ref()?;
    let peer_host: &str = &member.peer.first()?.0;
    let host = console.host.as_deref().filter(|host| !is_wildcard(host)).unwrap_or(peer_host);
    let is_loopback = |host: &str| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let scheme = if console.tls { "https" } else { "http" };
    (is_loopback(peer_host) || !is_loopback(host))
        .then(|| format!("{scheme}://{}/console/", address(host, console.port)))
}

fn is_wildcard(host: &str) -> bool {
    host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::{ConsoleAddress, Lag};
    use ringkeeper_config::{Config, Inputs};

    fn members(lines: &str) -> Members {
        let voters = "server.1=a:1:2;2181\nserver.2=b:1:2\nserver.3=c:1:2\nserver.4=d:1:2:observer\n";
        let file = format!("dataDir=/nowhere\nserver.id=1\n{voters}{lines}");
        let inputs = Inputs { file: Some(("zoo.cfg".into(), file.into())), ..Inputs::default() };
        Members::effective(&Config::load(&inputs, 2).unwrap().0.ensemble.unwrap(), None)
    }

    #[test]
    fn headroom_ignores_observers_and_respects_weights() {
        let headroom = |lines, down| quorum::headroom(&voter_set(&members(lines)), |id| id.0 != down);
        assert_eq!([4, 3].map(|down| headroom("", down)), [Some(1), Some(0)]);
        let weighted = "reconfigEnabled=true\ngroup.1=1:2:3\nweight.1=3\n";
        assert_eq!([4, 3, 1].map(|down| headroom(weighted, down)), [Some(0), Some(0), None]);
    }

    #[test]
    fn a_voter_is_up_if_it_serves_or_if_the_leader_reaches_it() {
        let followers = [1, 3, 4].map(|id| (id, Lag::default())).into();
        let leader = Report { server: 2, role: "leader".to_owned(), followers, ..Report::default() };
        let read_only = Report { role: "read-only".to_owned(), ..Report::default() };
        let servers = [
            (1, State::Reporting, None),
            (2, State::Reporting, Some(leader)),
            (3, State::Unreachable, None),
            (4, State::Unresponsive, None),
            (5, State::Unreachable, None),
            (6, State::Reporting, Some(read_only)),
        ]
        .map(|(id, state, report)| Server { id, name: String::new(), votes: true, state, age: None, report });
        assert_eq!(servers_up(1, Some(Mode::Follower), &servers), [1, 2, 3]);
        assert_eq!(servers_up(1, None, &servers), [2, 3]);
    }

    #[test]
    fn a_console_is_linked_unless_only_its_own_machine_reaches_it() {
        let url = |host: &str, tls| {
            let console = Some(ConsoleAddress { host: Some(host.to_owned()), port: 8080, tls });
            console_url(&members("").all[0], &Report { console, ..Report::default() }).unwrap_or_default()
        };
        let urls = [url("0.0.0.0", false), url("fd00::1", true), url("127.0.0.1", false)];
        assert_eq!(urls, ["http://a:8080/console/", "https://[fd00::1]:8080/console/", ""]);
    }

    #[test]
    fn a_wildcard_client_address_has_the_host_of_the_quorum_address() {
        let all = members("").all;
        let report = Report { client_port: Some(7), client_host: Some("::1".to_owned()), ..Report::default() };
        let addresses = [(0, None), (1, None), (1, Some(&report))].map(|(at, report)| client_address(&all[at], report));
        assert_eq!(addresses, [Some("a:2181".to_owned()), None, Some("[::1]:7".to_owned())]);
    }
}

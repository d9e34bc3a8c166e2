//! Derives the state of a whole ensemble from the poll results of its servers, and describes it in one sentence.

use crate::model::PollResult;
use ringkeeper_client::ProbeError;
use ringkeeper_protocol::text::Cause;

/// Describes the ensemble. Each server is given by its name and its poll result.
pub(super) fn describe(servers: &[(String, PollResult)]) -> String {
    if is_quorum_lost(servers) {
        return describe_quorum_loss(servers);
    }
    let serving = count_serving(servers);
    if serving == 0 {
        return describe_outage(servers);
    }
    let counts = format!("{serving} of {} servers serving", servers.len());
    match leader(servers) {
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

pub(super) fn names_with_role<'a>(servers: &'a [(String, PollResult)], role: &str) -> impl Iterator<Item = &'a str> {
    servers.iter().filter(move |(_, result)| result.role() == Some(role)).map(|(name, _)| name.as_str())
}

/// Returns the name of the first leader, or else of the first standalone server.
pub(super) fn leader(servers: &[(String, PollResult)]) -> Option<&str> {
    names_with_role(servers, "leader").chain(names_with_role(servers, "standalone")).next()
}

/// Returns true if a server follows a leader, but none of these servers leads.
pub(super) fn has_unlisted_leader(servers: &[(String, PollResult)]) -> bool {
    leader(servers).is_none()
        && servers.iter().any(|(_, result)| matches!(result.role(), Some("follower" | "observer")))
}

/// Returns true if no server is serving, and at least one is running without a leader.
pub(super) fn is_quorum_lost(servers: &[(String, PollResult)]) -> bool {
    count_serving(servers) == 0 && servers.iter().any(|(_, result)| has_no_leader(result))
}

pub(super) fn count_serving(servers: &[(String, PollResult)]) -> usize {
    servers.iter().filter_map(|(_, result)| result.sample()).count()
}

/// Returns true if a server is running without a leader. That excludes servers that do not serve for another
/// reason, such as `leaderServes=no` or a takeover.
pub(super) fn has_no_leader(result: &PollResult) -> bool {
    matches!(result.cause(), Some(Cause::Election { .. } | Cause::Moved(_) | Cause::Other(_)))
}

/// Returns true if a server reports that the ensemble is new. Its first leader needs all voters, not only a majority.
pub(super) fn is_bootstrapping(servers: &[(String, PollResult)]) -> bool {
    servers.iter().any(|(_, result)| result.cause().is_some_and(Cause::is_bootstrapping))
}

/// Counts the servers that are running, whether or not they are serving.
pub(super) fn count_running(servers: &[(String, PollResult)]) -> usize {
    let is_running = |result: &PollResult| {
        !matches!(result, PollResult::Unreachable(_) | PollResult::Unavailable(ProbeError::Foreign))
    };
    servers.iter().filter(|(_, result)| is_running(result)).count()
}

/// Returns true if a server without a leader reaches all voters, which rules out the network as the cause.
pub(super) fn reaches_all_voters(result: &PollResult) -> bool {
    matches!(result.cause(), Some(Cause::Election { unreachable: None, .. }))
}

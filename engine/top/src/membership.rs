//! Polls every member of an ensemble, whichever servers were named. For a member without a usable address, the state
//! comes from the leader's report.

use crate::discovery::{Discovery, Target, fetch_server_id};
use crate::model::PollResult;
use crate::parallel::in_parallel;
use crate::sample::{self, Sample};
use ringkeeper_certificates::HandshakeFailure::{Plaintext, WrongHostName};
use ringkeeper_client::{ProbeError, Tls};
use ringkeeper_protocol::text::MemberIds;
use std::time::Duration;

/// Returns each server's name and state. With `are_inferred`, the named addresses come from a configuration file, and
/// may be as wrong as discovered ones.
pub(crate) fn poll_all(
    discovery: &Discovery,
    are_inferred: bool,
    tls: Option<&Tls>,
    timeout: Duration,
) -> Vec<(String, PollResult)> {
    let mut polled = in_parallel(discovery.servers(), |target| {
        let result = poll(&target, tls, timeout);
        // From here on, an inferred address counts as a discovered one.
        (Target { is_named: target.is_named && !are_inferred, ..target }, result)
    });
    // The leader may have responded before it noticed that a member hangs, so it is polled again.
    if polled.iter().any(|(target, result)| is_unusable(target, result))
        && let Some((leader, result)) = polled.iter_mut().find(|(_, result)| leaders_view(result).is_some())
    {
        *result = poll(leader, tls, timeout);
    }
    match polled.iter().find_map(|(_, result)| leaders_view(result)).cloned() {
        Some(view) => complete_from_member_ids(polled, view),
        None => complete_from_follower_counts(polled, discovery),
    }
}

/// Polls a server. For a discovered address, also checks that the expected server responds there.
fn poll(target: &Target, mut tls: Option<&Tls>, timeout: Duration) -> PollResult {
    let mut result = sample::poll(&target.address, tls, timeout);
    if target.is_named {
        return result;
    }
    let Some(id) = target.id else { return result };
    // An entry may have the plaintext port of a server that also has a TLS port. A poll sends no credentials.
    if matches!(result, PollResult::Rejected(Plaintext, _)) {
        tls = None;
        result = sample::poll(&target.address, tls, timeout);
    }
    let responding_id = result
        .sample()
        .and_then(|sample| reported_id(sample).or_else(|| fetch_server_id(&target.address, tls, timeout)));
    match responding_id {
        Some(other) if other != id && result.role() != Some("standalone") => {
            PollResult::Unreachable(format!("this address belongs to server {other}, not server {id}"))
        }
        _ => result,
    }
}

fn reported_id(sample: &Sample) -> Option<u64> {
    sample.member_ids.as_ref().map(|ids| ids.server_id.into())
}

/// Returns the lists of members and absent members, if the result is from a leader that reports them.
fn leaders_view(result: &PollResult) -> Option<&MemberIds> {
    if result.role() == Some("leader") { result.sample()?.member_ids.as_ref() } else { None }
}

/// Returns true if an address from the configuration may not lead to its server from here.
fn is_unusable(target: &Target, result: &PollResult) -> bool {
    use PollResult::{Rejected, Unavailable, Unreachable};
    let is_wrong_port = matches!(result, Unavailable(ProbeError::Foreign | ProbeError::Tls));
    !target.is_named && (is_wrong_port || matches!(result, Unreachable(_) | Rejected(WrongHostName, _)))
}

/// Returns the state of a member that only the leader reports as serving. `attempt` is the result of polling it.
fn serving_per_leader(attempt: Option<&PollResult>) -> PollResult {
    let reason = match attempt {
        Some(PollResult::Unreachable(reason) | PollResult::Rejected(_, reason)) => reason.clone(),
        Some(PollResult::Unavailable(error)) => error.to_string(),
        _ => "its address is unknown".to_owned(),
    };
    let notes = vec![format!("its client port, certificates and warnings were not checked: {reason}")];
    PollResult::Serving(Box::new(Sample { is_leaders_view: true, notes, ..Sample::default() }))
}

/// Adds the members without an address if the leader's `mntr` counts all members as its followers.
fn complete_from_follower_counts(
    polled: Vec<(Target, PollResult)>,
    discovery: &Discovery,
) -> Vec<(String, PollResult)> {
    let mut counts = polled.iter().filter_map(|(_, result)| result.sample()?.followers);
    // The counts exclude the leader itself.
    let all_follow = counts.any(|count| {
        discovery.voters == Some(count.synced as usize + 1) && count.learners + 1 == discovery.ids.len() as u64
    });
    let listed: Option<Vec<u64>> = polled.iter().map(|(target, _)| target.id).collect();
    let mut servers: Vec<_> = polled.into_iter().map(|(target, result)| (target.address, result)).collect();
    // A polled server with an unknown ID could be any member, so none is added then.
    if all_follow && let Some(listed) = listed {
        let unlisted = discovery.ids.iter().filter(|id| !listed.contains(id));
        servers.extend(unlisted.map(|id| (format!("server {id}"), serving_per_leader(None))));
    }
    servers
}

/// Completes the results with the leader's lists of members and absent members.
fn complete_from_member_ids(polled: Vec<(Target, PollResult)>, view: MemberIds) -> Vec<(String, PollResult)> {
    let MemberIds { members, absent, .. } = view;
    let mut servers = Vec::new();
    // Members that no polled address has been matched to.
    let mut unlisted = members;
    // Named servers whose IDs are unknown count as members.
    let (mut unknown, mut unknown_down) = (0, 0);
    for (target, mut result) in polled {
        match result.sample().and_then(reported_id).or(target.id).and_then(|id| u8::try_from(id).ok()) {
            Some(id) => {
                if is_unusable(&target, &result) && unlisted.contains(&id) && !absent.contains(&id) {
                    result = serving_per_leader(Some(&result));
                }
                unlisted.retain(|other| *other != id);
            }
            // All members follow the leader, so this address is merely wrong.
            None if is_unusable(&target, &result) && absent.is_empty() => continue,
            None => {
                unknown += 1;
                unknown_down += usize::from(!matches!(result.role(), Some("follower" | "observer")));
            }
        }
        servers.push((target.address, result));
    }
    // Each server with an unknown ID accounts for one unlisted member, and the remaining members get a row each.
    let (down, up): (Vec<u8>, Vec<u8>) = unlisted.iter().partition(|id| absent.contains(id));
    let matched_down = unknown_down.min(down.len());
    let matched_up = unknown - matched_down;
    for name in unmatched_names(&up, matched_up) {
        servers.push((name, serving_per_leader(None)));
    }
    for name in unmatched_names(&down, matched_down) {
        servers.push((name, PollResult::Unreachable("it does not follow the leader, or has not caught up".to_owned())));
    }
    servers
}

/// Returns a row name for each member in `ids` that has no row yet. If `matched` of them already have one, it is
/// unknown which, so each name lists all candidates.
fn unmatched_names(ids: &[u8], matched: usize) -> Vec<String> {
    if matched == 0 {
        return ids.iter().map(|id| format!("server {id}")).collect();
    }
    let candidates: Vec<String> = ids.iter().map(u8::to_string).collect();
    vec![format!("one of servers {}", candidates.join(" ")); ids.len().saturating_sub(matched)]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the servers other than the leader, which is server 1 of 5. Those that are down have a `!`.
    fn others(absent: &[u8], unreachable: &[(Option<u64>, bool)]) -> String {
        let view = MemberIds { server_id: 1, members: vec![1, 2, 3, 4, 5], absent: absent.to_vec() };
        let leader = Sample { role: Some("leader".to_owned()), member_ids: Some(view.clone()), ..Sample::default() };
        let target = |(id, is_named)| Target { address: "zk".to_owned(), id, is_named };
        let mut polled = vec![(target((None, true)), PollResult::Serving(Box::new(leader)))];
        polled.extend(unreachable.iter().map(|server| (target(*server), PollResult::Unreachable(String::new()))));
        let shown = |(name, result): (String, PollResult)| name + if result.sample().is_some() { "" } else { "!" };
        complete_from_member_ids(polled, view).into_iter().skip(1).map(shown).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn every_member_is_listed_once_and_only_discovered_addresses_are_excused() {
        assert_eq!(others(&[], &[(None, false)]), "server 2, server 3, server 4, server 5");
        assert_eq!(others(&[2], &[]), "server 3, server 4, server 5, server 2!");
        assert_eq!(others(&[2], &[(Some(2), false), (Some(3), false), (Some(4), true)]), "zk!, zk, zk!, server 5");
        assert_eq!(others(&[2], &[(None, true)]), "zk!, server 3, server 4, server 5");
        assert_eq!(others(&[2, 3], &[(None, true)]), "zk!, server 4, server 5, one of servers 2 3!");
    }
}

//! Polls every member of an ensemble, whichever servers were named. For a member without a usable address, the state
//! comes from the leader's report.

use crate::discovery::{Credentials, Discovery, Target};
use crate::health::Health;
use crate::model::PollResult;
use crate::parallel::in_parallel;
use crate::sample::{self, Sample};
use ringkeeper_certificates::HandshakeFailure::{Plaintext, WrongHostName};
use ringkeeper_client::{HostList, ProbeError};
use ringkeeper_protocol::text::MemberIds;
use std::time::Duration;

/// A server and its state.
#[derive(Clone, Debug)]
pub struct Surveyed {
    /// Its client address, or a name such as `server 3` if that is unknown.
    pub name: String,
    pub id: Option<u64>,
    pub result: PollResult,
    /// True if another server has responded at its address.
    pub is_misrouted: bool,
    /// False if the address comes from the configuration.
    is_named: bool,
}

impl Surveyed {
    /// Returns a server whose address was not named.
    pub(crate) fn new(name: String, id: Option<u64>, result: PollResult) -> Surveyed {
        Surveyed { name, id, result, is_misrouted: false, is_named: false }
    }

    /// Returns the client address, unless it is unknown or leads to another server.
    pub fn address(&self) -> Option<&str> {
        (self.name.contains(':') && !self.is_misrouted).then_some(&*self.name)
    }

    /// Returns true if the server itself has reported that it is serving.
    fn has_sample(&self) -> bool {
        self.result.sample().is_some_and(|sample| !sample.is_leaders_view)
    }

    /// Returns the named server with the ID that it has reported.
    pub(crate) fn named(name: String, result: PollResult) -> Surveyed {
        let id = result.sample().and_then(|sample| Some(sample.member_ids.as_ref()?.server_id.into()));
        Surveyed { is_named: true, ..Surveyed::new(name, id, result) }
    }

    /// Returns true if the server is known to be no member. `configured` is empty if no configuration was read; the
    /// members are then those that the leader reports.
    pub(crate) fn is_outsider(&self, all: &[Surveyed], configured: &[u64]) -> bool {
        let reported = all.iter().find_map(|server| leaders_view(&server.result)).filter(|_| configured.is_empty());
        let reported = reported.into_iter().flat_map(|view| &view.members).map(|id| u64::from(*id));
        let members: Vec<u64> = configured.iter().copied().chain(reported).collect();
        let serves = |id: &u64| all.iter().any(|server| server.id == Some(*id) && server.has_sample());
        match (&self.result, self.id) {
            (PollResult::Serving(sample), _) => sample.member_ids.as_ref().is_some_and(|ids| !ids.is_member()),
            _ if !self.is_named || members.is_empty() => false,
            (_, Some(id)) => !members.contains(&id),
            (PollResult::Unreachable(_), None) => members.iter().all(serves),
            (_, None) => false,
        }
    }

    /// Returns true if an address from the configuration may not lead to its server from here.
    fn is_unusable(&self) -> bool {
        use PollResult::{Rejected, Unavailable, Unreachable};
        let is_wrong_port = matches!(self.result, Unavailable(ProbeError::Foreign | ProbeError::Tls));
        !self.is_named && (is_wrong_port || matches!(self.result, Unreachable(_) | Rejected(WrongHostName, _)))
    }
}

/// Polls the members of a configuration and the other `known` servers, and evaluates them as `status` does.
pub fn survey(config: &str, known: &HostList, credentials: &Credentials, timeout: Duration) -> (Vec<Surveyed>, Health) {
    let discovery = Discovery::from_config(config, known, credentials);
    let mut servers: Vec<Surveyed> = Vec::new();
    for server in poll_all(&discovery, false, credentials, timeout) {
        // A named address replaces that of the entry, unless the member serves at the latter.
        match servers.iter().position(|earlier| earlier.id.is_some() && earlier.id == server.id) {
            Some(at) if servers[at].has_sample() => {}
            Some(at) => servers[at] = server,
            None => servers.push(server),
        }
    }
    let health = Health::from_membership(&servers, &discovery);
    (servers, health)
}

/// Returns each server's state. With `are_inferred`, the named addresses come from a configuration file, and may be as
/// wrong as discovered ones.
pub(crate) fn poll_all(
    discovery: &Discovery,
    are_inferred: bool,
    credentials: &Credentials,
    timeout: Duration,
) -> Vec<Surveyed> {
    let mut polled = in_parallel(discovery.servers(), |target| {
        let server = poll(target, discovery, credentials, timeout);
        // From here on, an inferred address counts as a discovered one.
        Surveyed { is_named: server.is_named && !are_inferred, ..server }
    });
    // The leader may have responded before it noticed that a member hangs, so it is polled again.
    if polled.iter().any(Surveyed::is_unusable)
        && let Some(leader) = polled.iter_mut().find(|server| leaders_view(&server.result).is_some())
    {
        let target = Target { address: leader.name.clone(), id: leader.id, is_named: leader.is_named };
        *leader = poll(target, discovery, credentials, timeout);
    }
    match polled.iter().find_map(|server| leaders_view(&server.result)).cloned() {
        Some(view) => complete_from_member_ids(polled, view),
        None => complete_from_follower_counts(polled, discovery),
    }
}

/// Polls a server. For a discovered address, also checks that the expected server responds there.
fn poll(target: Target, discovery: &Discovery, credentials: &Credentials, timeout: Duration) -> Surveyed {
    let Target { address: name, id, is_named } = target;
    let result = sample::poll(&name, credentials.tls.as_ref(), timeout);
    let mut server = Surveyed { name, id, result, is_misrouted: false, is_named };
    let Some(id) = id.filter(|_| !is_named) else { return server };
    // An entry may have the plaintext port of a server that also has a TLS port. No credentials are sent there.
    let (anonymous, is_plaintext) =
        (Credentials::default(), matches!(server.result, PollResult::Rejected(Plaintext, _)));
    if is_plaintext {
        server.result = sample::poll(&server.name, None, timeout);
    }
    let identify = || discovery.identify(&server.name, if is_plaintext { &anonymous } else { credentials }, timeout);
    let responding_id = server.result.sample().and_then(|sample| reported_id(sample).or_else(identify));
    if let Some(other) = responding_id.filter(|other| *other != id && server.result.role() != Some("standalone")) {
        server.result = PollResult::Unreachable(format!("this address belongs to server {other}, not server {id}"));
        server.is_misrouted = true;
    }
    server
}

fn reported_id(sample: &Sample) -> Option<u64> {
    sample.member_ids.as_ref().map(|ids| ids.server_id.into())
}

/// Returns the lists of members and absent members, if the result is from a leader that reports them.
fn leaders_view(result: &PollResult) -> Option<&MemberIds> {
    if result.role() == Some("leader") { result.sample()?.member_ids.as_ref() } else { None }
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
fn complete_from_follower_counts(mut servers: Vec<Surveyed>, discovery: &Discovery) -> Vec<Surveyed> {
    let mut counts = servers.iter().filter_map(|server| server.result.sample()?.followers);
    // The counts exclude the leader itself.
    let all_follow = counts.any(|count| {
        discovery.voters == Some(count.synced as usize + 1) && count.learners + 1 == discovery.ids.len() as u64
    });
    let listed: Option<Vec<u64>> = servers.iter().map(|server| server.id).collect();
    // A polled server with an unknown ID could be any member, so none is added then.
    if all_follow && let Some(listed) = listed {
        let unlisted = discovery.ids.iter().filter(|id| !listed.contains(id));
        servers.extend(unlisted.map(|id| Surveyed::new(format!("server {id}"), Some(*id), serving_per_leader(None))));
    }
    servers
}

/// Completes the results with the leader's lists of members and absent members.
fn complete_from_member_ids(polled: Vec<Surveyed>, view: MemberIds) -> Vec<Surveyed> {
    let MemberIds { members, absent, .. } = view;
    let mut servers = Vec::new();
    // Members that no polled address has been matched to.
    let mut unlisted = members;
    // Named servers whose IDs are unknown count as members.
    let (mut unknown, mut unknown_down) = (0, 0);
    for mut server in polled {
        server.id = server.result.sample().and_then(reported_id).or(server.id);
        match server.id.and_then(|id| u8::try_from(id).ok()) {
            Some(id) => {
                if server.is_unusable() && unlisted.contains(&id) && !absent.contains(&id) {
                    server.result = serving_per_leader(Some(&server.result));
                }
                unlisted.retain(|other| *other != id);
            }
            // All members follow the leader, so this address is merely wrong.
            None if server.is_unusable() && absent.is_empty() => continue,
            None => {
                unknown += 1;
                unknown_down += usize::from(!matches!(server.result.role(), Some("follower" | "observer")));
            }
        }
        servers.push(server);
    }
    // Each server with an unknown ID accounts for one unlisted member, and the remaining members get a row each.
    let (down, up): (Vec<u8>, Vec<u8>) = unlisted.iter().partition(|id| absent.contains(id));
    let matched_down = unknown_down.min(down.len());
    let matched_up = unknown - matched_down;
    let missing = PollResult::Unreachable("it does not follow the leader, or has not caught up".to_owned());
    servers.extend(unmatched(&up, matched_up, &serving_per_leader(None)));
    servers.extend(unmatched(&down, matched_down, &missing));
    servers
}

/// Returns a row for each member in `ids` that has none yet. If `matched` of them already have one, it is unknown
/// which, so each name lists all candidates.
fn unmatched(ids: &[u8], matched: usize, result: &PollResult) -> Vec<Surveyed> {
    let row = |name, id| Surveyed::new(name, id, result.clone());
    if matched == 0 {
        return ids.iter().map(|id| row(format!("server {id}"), Some(u64::from(*id)))).collect();
    }
    let candidates: Vec<String> = ids.iter().map(u8::to_string).collect();
    vec![row(format!("one of servers {}", candidates.join(" ")), None); ids.len().saturating_sub(matched)]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server((id, is_named): (Option<u64>, bool), result: PollResult) -> Surveyed {
        Surveyed { is_named, ..Surveyed::new("zk".to_owned(), id, result) }
    }

    #[test]
    fn a_named_address_is_an_outsider_only_if_it_can_be_no_member() {
        let all = [server((Some(1), true), PollResult::Serving(Box::default()))];
        let is_outsider =
            |target, members: &[u64]| server(target, PollResult::Unreachable(String::new())).is_outsider(&all, members);
        assert!(is_outsider((None, true), &[1]) && is_outsider((Some(3), true), &[1, 2]));
        assert!(!is_outsider((None, true), &[1, 2]) && !is_outsider((Some(2), true), &[1, 2]));
        assert!(!is_outsider((None, true), &[]) && !is_outsider((None, false), &[1]));
    }

    /// Returns the servers other than the leader, which is server 1 of 5. Those that are down have a `!`.
    fn others(absent: &[u8], unreachable: &[(Option<u64>, bool)]) -> String {
        let view = MemberIds { server_id: 1, members: vec![1, 2, 3, 4, 5], absent: absent.to_vec() };
        let leader = Sample { role: Some("leader".to_owned()), member_ids: Some(view.clone()), ..Sample::default() };
        let mut polled = vec![server((None, true), PollResult::Serving(Box::new(leader)))];
        polled.extend(unreachable.iter().map(|target| server(*target, PollResult::Unreachable(String::new()))));
        let shown = |Surveyed { name, result, .. }| name + if result.sample().is_some() { "" } else { "!" };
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

//! The ensemble's configuration, as one of its servers sees it.

use super::membership::Member;
use super::peer_sasl::PeerSasl;
use super::reconfig::Reconfig;
use super::tls::PeerTls;
use crate::address::{address, wildcard_addresses};
use crate::exit::Status;
use crate::settings::key_type::{Key, parse_int};
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Setting, Settings, keys, reading};
use crate::typed::client_address::apply_client_address;
use crate::typed::entries::{self, ServerEntry};
use crate::typed::{groups, peer_sasl, reconfig, server_id, tls};
use std::collections::BTreeSet;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A server looks for a leader for at least this long before it becomes read-only; elections take less.
const READ_ONLY_GRACE: Duration = Duration::from_secs(2);

/// An ensemble, seen from one of its servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ensemble {
    /// This server; one of `members`.
    pub id: u8,
    /// Servers of ensembles with different names reject each other.
    pub name: String,
    /// The configured servers, this one included, sorted by ID; at least one of them votes. With dynamic
    /// reconfiguration, the current members may differ.
    pub members: Vec<Member>,
    /// The initial `group.N` and `weight.N` entries; empty if a quorum is a simple majority.
    pub groups: String,
    /// Time for which a server without a leader keeps its clients connected.
    pub hold_clients: Duration,
    /// After this time without a leader the server admits clients that only read; `None`: never.
    pub read_only_after: Option<Duration>,
    /// Maximum time between two messages to a peer.
    pub heartbeat: Duration,
    /// Lower bound of the failure-detection timeout; at least two heartbeats.
    pub silence_min: Duration,
    /// Upper bound of the failure-detection timeout; at least `silence_min`.
    pub silence_max: Duration,
    /// A new leader steps down if the catch-up of its quorum makes no progress for this long.
    pub catch_up: Duration,
    /// Bytes of recent transactions kept in memory for servers that must catch up.
    pub history_bytes: u64,
    /// This server may start a new ensemble with only a majority of the voters (`ensemble.bootstrap`).
    pub bootstrap: bool,
    /// Corrupt data is discarded and fetched again from the other voters; false: the server does not start with it.
    pub repair: bool,
    /// TLS with the other servers; `None`: connections are not encrypted.
    pub tls: Option<PeerTls>,
    /// SASL authentication between servers; `None` if it is disabled.
    pub sasl: Option<PeerSasl>,
    /// This server accepts clients while it leads.
    pub leader_serves: bool,
    /// As an observer, this server replicates from a follower instead of the leader.
    pub uses_observer_master: bool,
    /// Tie-breaker file that lets one of two voters continue without the other.
    pub oracle: Option<PathBuf>,
    /// New sessions are known only to this server.
    pub local_sessions: bool,
    /// A local session becomes global when it creates its first ephemeral znode.
    pub upgrade_sessions: bool,
    /// Settings of dynamic reconfiguration.
    pub reconfig: Reconfig,
    /// The server listens for peers on all local addresses. That is so with `quorumListenOnAllIPs`, and if its entry
    /// has several addresses, since some of them may be down or unresolvable.
    pub listen_on_all: bool,
}

impl Ensemble {
    /// Returns true if this server needs a link to `other`. Observers that replicate from followers need no links to
    /// each other, which avoids a quadratic number of connections.
    pub fn is_linked_to(&self, other: &Member) -> bool {
        other.votes || self.me().votes || !self.uses_observer_master
    }

    /// Returns this server's entry.
    pub fn me(&self) -> &Member {
        self.members.iter().find(|member| member.id == self.id).expect("validation ensures a local entry")
    }

    /// Lists the members in ZooKeeper's format, one per line.
    pub fn zookeeper_text(&self) -> String {
        // The version is the zxid of the last reconfiguration, so it is 0 for the configured members.
        let lines: String = self.members.iter().map(|member| member.zookeeper_line() + "\n").collect();
        format!("{lines}{}version=0", self.groups)
    }

    /// Returns the IDs of the voters, in ascending order.
    pub fn voter_ids(&self) -> impl Iterator<Item = u8> {
        self.members.iter().filter(|member| member.votes).map(|member| member.id)
    }

    /// Returns the IDs of the observers, in ascending order.
    pub fn observer_ids(&self) -> impl Iterator<Item = u8> {
        self.members.iter().filter(|member| !member.votes).map(|member| member.id)
    }

    /// Resolves the addresses to listen on for peers. Returns one list for each listener, with the socket addresses to
    /// try in order.
    pub fn resolve(&self) -> io::Result<Vec<Vec<SocketAddr>>> {
        let local = &self.me().peer;
        if self.listen_on_all {
            let ports: BTreeSet<u16> = local.iter().map(|(_, port)| *port).collect();
            return Ok(ports.into_iter().map(wildcard_addresses).collect());
        }
        local.iter().map(|(host, port)| Ok((host.as_str(), *port).to_socket_addrs()?.collect())).collect()
    }

    /// Describes this server's role in the ensemble, for the startup log message.
    pub fn describe(&self) -> String {
        let local = self
            .me()
            .peer
            .iter()
            .map(|(host, port)| if self.listen_on_all { format!("*:{port}") } else { address(host, *port) });
        let local: BTreeSet<String> = local.collect();
        format!(
            "server {} of ensemble {} (voters {}, observers {}), peers on {}{}",
            self.id,
            self.name,
            format_ids(self.voter_ids()),
            format_ids(self.observer_ids()),
            local.into_iter().collect::<Vec<_>>().join(" and "),
            self.tls.as_ref().map_or("", PeerTls::describe),
        )
    }
}

fn format_ids(ids: impl Iterator<Item = u8>) -> String {
    let ids: Vec<String> = ids.map(|id| id.to_string()).collect();
    if ids.is_empty() { "none".to_owned() } else { ids.join(" ") }
}

/// Reads the `server.N` entries and the settings that depend on them. A client address in this server's entry becomes
/// a setting. Returns `None` for a standalone server, or after reporting that this server's entry is unknown.
pub(super) fn build(settings: &mut Settings, data: Option<&Path>, problems: &mut Problems) -> Option<Ensemble> {
    let reconfig = Reconfig::from_settings(settings);
    let given = collect_entries(settings, data, reconfig, problems);
    let servers = entries::parse(&given, reconfig, problems);
    // With `standaloneEnabled=false`, a single entry is an ensemble of one server.
    if given.len() < 2 && (reconfig.standalone || given.is_empty()) {
        configure_standalone(settings, servers.first(), data, reconfig, problems);
        return None;
    }
    entries::check_ids(&servers, problems);
    entries::check_addresses(&servers, problems);
    let groups = build_quorum_rule(settings, &servers, reconfig, problems);
    let id = server_id::resolve_server_id(settings, data, problems);
    let local = id.and_then(|id| find_local_entry(settings, id, &servers, reconfig, problems));
    if let Some((line, member)) = local {
        check_peer_type(settings, line, member, problems);
        apply_client_address(settings, line, member.client.as_ref(), reconfig.enabled, problems);
    }
    adjust_default_failure_timeout(settings);
    check_timeouts(settings, problems);
    let tls = tls::build_for_peers(settings, problems);
    let (id, has_several_addresses) = local.map(|(_, member)| (member.id, member.peer.len() > 1))?;
    Some(Ensemble {
        id,
        name: settings.text(&keys::ENSEMBLE_NAME).unwrap_or_default().to_owned(),
        groups,
        members: servers.into_iter().map(|(_, member)| member).collect(),
        hold_clients: settings.millis(&keys::HOLD_CLIENTS),
        read_only_after: settings
            .is_on(&keys::READ_ONLY)
            .then(|| settings.millis(&keys::TICK_TIME).max(READ_ONLY_GRACE)),
        heartbeat: settings.millis(&keys::HEARTBEAT),
        silence_min: settings.millis(&keys::SILENCE_MIN),
        silence_max: settings.millis(&keys::SILENCE_MAX),
        catch_up: settings.millis(&keys::TICK_TIME) * settings.count(&keys::INIT_LIMIT),
        history_bytes: settings.size(&keys::HISTORY_BYTES),
        bootstrap: settings.is_on(&keys::BOOTSTRAP),
        repair: settings.is(&keys::REPAIR, "auto"),
        tls,
        sasl: peer_sasl::build(settings, problems),
        leader_serves: settings.is(&keys::LEADER_SERVES, "yes"),
        uses_observer_master: settings.count(&keys::OBSERVER_MASTER_PORT) != 0,
        oracle: settings.text(&keys::ORACLE).map(PathBuf::from),
        local_sessions: settings.is_on(&keys::LOCAL_SESSIONS),
        upgrade_sessions: settings.is_on(&keys::LOCAL_SESSIONS_UPGRADING),
        reconfig,
        listen_on_all: settings.is_on(&keys::QUORUM_LISTEN_ON_ALL) || has_several_addresses,
    })
}

/// Returns the configured `server.N` entries, and this server's former one if it was removed from the ensemble.
fn collect_entries(
    settings: &Settings,
    data: Option<&Path>,
    reconfig: Reconfig,
    problems: &mut Problems,
) -> Vec<Setting> {
    let mut given: Vec<Setting> = settings.members(&keys::SERVER).cloned().collect();
    if reconfig.enabled {
        reconfig::check_unfinished_reconfig(settings, problems);
        let former = data.and_then(|data| reconfig::read_entry_of_removed_server(settings, data, &given, problems));
        given.extend(former);
    }
    if given.is_empty() && !reconfig.standalone && settings.given(&keys::DYNAMIC_CONFIG_FILE).is_some() {
        let reason = "has no server entries, and standaloneEnabled=false";
        let hint = "add the server.N entries to it, as `ringkeeper cli config` shows them on another server";
        problems.reject(settings.problem(&keys::DYNAMIC_CONFIG_FILE, reason, hint));
    }
    given
}

/// Checks the number of voters, and returns the `group.N` and `weight.N` entries that apply.
fn build_quorum_rule(
    settings: &Settings,
    servers: &[ServerEntry],
    reconfig: Reconfig,
    problems: &mut Problems,
) -> String {
    let voters = servers.iter().filter(|(_, member)| member.votes).count();
    // With reconfiguration the count may be off: a joining server lists itself before it is a member.
    if !reconfig.enabled || voters == 0 {
        entries::check_voter_count(settings, servers, voters, problems);
    }
    groups::entries(settings, servers.iter().map(|(_, member)| member), problems)
}

fn find_local_entry<'a>(
    settings: &Settings,
    id: u8,
    servers: &'a [ServerEntry],
    reconfig: Reconfig,
    problems: &mut Problems,
) -> Option<&'a ServerEntry> {
    let local = servers.iter().find(|(_, member)| member.id == id);
    if local.is_none() {
        let members = format_ids(servers.iter().map(|(_, member)| member.id));
        let reason = format!("is not among the configured server IDs ({members})");
        let problem = settings.problem(&keys::SERVER_ID, reason, reconfig.missing_entry_hint(id));
        problems.reject(problem.map(|problem| problem.with_status(Status::Identity)));
    }
    local
}

/// Warns if `peerType` differs from the role in the server's entry. The entry wins, since all servers read it.
fn check_peer_type(settings: &Settings, line: &Setting, member: &Member, problems: &mut Problems) {
    let (role, description) = if member.votes { ("participant", "a participant") } else { ("observer", "an observer") };
    if !settings.is(&keys::PEER_TYPE, role) {
        let reason = format!(
            "has no effect: {} ({}) makes this server {description}, and takes precedence",
            line.name, line.source
        );
        let hint = "set the role at the end of that entry on every server, and remove peerType";
        problems.warn(settings.problem(&keys::PEER_TYPE, reason, hint));
    }
}

/// Raises the default of `ensemble.silence.min.ms` to two heartbeats if the configured heartbeat is too long for it,
/// unless that would exceed `ensemble.silence.max.ms`.
fn adjust_default_failure_timeout(settings: &mut Settings) {
    let two_heartbeats = settings.size(&keys::HEARTBEAT).saturating_mul(2);
    let is_min_too_low = two_heartbeats > settings.size(&keys::SILENCE_MIN);
    let is_within_max = two_heartbeats <= settings.size(&keys::SILENCE_MAX);
    if settings.given(&keys::SILENCE_MIN).is_none() && is_min_too_low && is_within_max {
        settings.derive(&keys::SILENCE_MIN, two_heartbeats.to_string(), "ensemble.heartbeat.ms");
    }
}

/// Checks heartbeat × 2 ≤ silence.min ≤ silence.max, so that one late message does not cost the connection to a peer.
fn check_timeouts(settings: &Settings, problems: &mut Problems) {
    let mut check = |smaller: &'static Key, factor: u64, larger: &'static Key, reason: &str| {
        let (smaller_ms, larger_ms) = (settings.size(smaller), settings.size(larger));
        if smaller_ms.saturating_mul(factor) <= larger_ms {
            return;
        }
        // The defaults pass this check, so one of the two was given.
        if let Some(given) = [larger, smaller].into_iter().find_map(|key| settings.given(key)) {
            let reason = format!("{reason} ({}={smaller_ms}, {}={larger_ms})", smaller.name, larger.name);
            problems.reject(Problem::new(given, reason, "adjust one of the two settings"));
        }
    };
    check(
        &keys::HEARTBEAT,
        2,
        &keys::SILENCE_MIN,
        "makes the minimum failure-detection timeout shorter than two heartbeat intervals",
    );
    check(
        &keys::SILENCE_MIN,
        1,
        &keys::SILENCE_MAX,
        "makes the minimum failure-detection timeout greater than the maximum",
    );
}

/// Checks the only `server.N` entry, if there is one, and applies its client address. As in ZooKeeper, such a server is
/// standalone even if other settings describe an ensemble.
fn configure_standalone(
    settings: &mut Settings,
    entry: Option<&ServerEntry>,
    data: Option<&Path>,
    reconfig: Reconfig,
    problems: &mut Problems,
) {
    if let Some((line, member)) = entry {
        if !member.votes {
            let hint = "make it a participant, or remove the line";
            problems.reject(Problem::new(line, "is an observer without an ensemble", hint));
        }
        let conflicts =
            |id: &&Setting| parse_int(&id.value) != Some(i64::from(member.id)) && !server_id::is_from_image(id);
        if let Some(id) = settings.given(&keys::SERVER_ID).filter(conflicts) {
            let reason = format!("does not match the only server entry, server.{}", member.id);
            let hint = match server_id::parse_server_id(&id.value) {
                Some(id) if reconfig.enabled => reconfig.missing_entry_hint(id),
                _ => "correct whichever is wrong".to_owned(),
            };
            problems.reject(Problem::new(id, reason, hint).with_status(Status::Identity));
        } else if reconfig.enabled
            && let Some(id) = data.and_then(server_id::try_read_myid).filter(|id| *id != member.id)
        {
            // A joining server would otherwise serve clients as a standalone server, without data. An unusable `myid`
            // escapes this check: a standalone server does not need the file, so it is no reason to reject one.
            let reason = format!("is the only server entry, but myid identifies this server as {id}");
            problems.reject(Problem::new(line, reason, reconfig.missing_entry_hint(id)).with_status(Status::Identity));
        }
        apply_client_address(settings, line, member.client.as_ref(), false, problems);
    }
    warn_of_unused_settings(settings, problems);
}

fn warn_of_unused_settings(settings: &Settings, problems: &mut Problems) {
    if !settings.is(&keys::PEER_TYPE, "participant") {
        let reason = "has no effect: a standalone server cannot be an observer";
        let hint = "add the server.N entries of all members, or remove peerType";
        problems.warn(settings.problem(&keys::PEER_TYPE, reason, hint));
    }
    let ensemble_only_keys: [&Key; 11] = [
        &keys::SSL_QUORUM,
        &keys::PORT_UNIFICATION,
        &keys::INIT_LIMIT,
        &keys::QUORUM_LISTEN_ON_ALL,
        &keys::ENSEMBLE_NAME,
        &keys::HEARTBEAT,
        &keys::SILENCE_MIN,
        &keys::SILENCE_MAX,
        &keys::HOLD_CLIENTS,
        &keys::READ_ONLY,
        &keys::HISTORY_BYTES,
    ];
    for key in ensemble_only_keys {
        if let Some(given) = settings.given(key).filter(|given| !reading::is_default(given, key)) {
            problems.warn(Problem::new(given, "has no effect on a standalone server", ""));
        }
    }
}

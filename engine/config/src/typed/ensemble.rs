//! Builds and validates the ensemble's configuration: its members, the ID of this server, and its timeouts.

use super::client_address::apply_client_address;
use super::entries::{self, ServerEntry};
use super::membership::Member;
use super::peer_sasl::{self, PeerSasl};
use super::reconfig::{self, Reconfig};
use super::tls::{self, PeerTls};
use super::{groups, server_id};
use crate::address::{address, wildcard_addresses};
use crate::exit::Status;
use crate::settings::key_type::{Key, parse_int};
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Setting, Settings, keys, reading};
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
    /// All servers, this one included, by rising id; at least one of them votes.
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
    /// New sessions are known to this server alone.
    pub local_sessions: bool,
    /// A local session becomes global when it creates its first ephemeral znode.
    pub upgrade_sessions: bool,
    /// Changes of the members while the servers run.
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
        self.members.iter().find(|member| member.id == self.id).expect("the configuration was checked for it")
    }

    /// Lists the members in the form in which ZooKeeper shows them, one a line.
    pub fn zookeeper_text(&self) -> String {
        // The version is the zxid of the last reconfiguration, so it is 0 for the configured members.
        let lines: String = self.members.iter().map(|member| member.zookeeper_line() + "\n").collect();
        format!("{lines}{}version=0", self.groups)
    }

    /// Returns the ids of the voters, or of the observers, in rising order.
    pub fn ids(&self, voters: bool) -> impl Iterator<Item = u8> {
        self.members.iter().filter(move |member| member.votes == voters).map(|member| member.id)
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
    pub fn role(&self) -> String {
        let local = self.me().peer.iter().map(|(host, port)| match self.listen_on_all {
            true => format!("*:{port}"),
            false => address(host, *port),
        });
        let local: BTreeSet<String> = local.collect();
        format!(
            "server {} of ensemble {} (voters {}, observers {}), peers on {}{}",
            self.id,
            self.name,
            format_ids(self.ids(true)),
            format_ids(self.ids(false)),
            local.into_iter().collect::<Vec<_>>().join(" and "),
            self.tls.as_ref().map_or("", PeerTls::role),
        )
    }
}

pub fn format_ids(ids: impl Iterator<Item = u8>) -> String {
    let ids: Vec<String> = ids.map(|id| id.to_string()).collect();
    if ids.is_empty() { "none".to_owned() } else { ids.join(" ") }
}

/// Reads the `server.N` lines and the settings that depend on them; `None` for a standalone server. A client address in
/// this server's entry becomes a setting.
pub fn build(settings: &mut Settings, data: Option<&Path>, problems: &mut Problems) -> Option<Ensemble> {
    let mut given: Vec<Setting> = settings.members(&keys::SERVER).cloned().collect();
    let reconfig = Reconfig::from_settings(settings);
    if reconfig.enabled {
        reconfig::check_unfinished_reconfig(settings, problems);
        let former = data.and_then(|data| reconfig::entry_of_removed_server(settings, data, &given));
        given.extend(former);
    }
    if given.is_empty() && !reconfig.standalone && settings.given(&keys::DYNAMIC_CONFIG_FILE).is_some() {
        let reason = "has no server entries, and standaloneEnabled=false";
        let hint = "add the server.N entries to it, as `ringkeeper cli config` shows them on another server";
        problems.reject(settings.problem(&keys::DYNAMIC_CONFIG_FILE, reason, hint));
    }
    let lines = entries::parse(&given, reconfig, problems);
    if given.len() < 2 && (reconfig.standalone || given.is_empty()) {
        configure_standalone(settings, lines.first(), data, reconfig, problems);
        return None;
    }
    entries::check_ids(&lines, problems);
    entries::check_addresses(&lines, problems);
    let voters: Vec<u8> = lines.iter().filter(|(_, member)| member.votes).map(|(_, member)| member.id).collect();
    // A joining server has more lines than the ensemble has members.
    if !reconfig.enabled || voters.is_empty() {
        entries::check_voter_count(settings, &lines, voters.len(), problems);
    }
    let groups = reconfig.enabled.then(|| groups::entries(settings, lines.iter().map(|(_, member)| member))).flatten();
    if groups.is_none() {
        groups::warn_if_ignored(settings, &voters, problems);
    }
    let id = server_id::resolve_server_id(settings, data, problems);
    let local = id.and_then(|id| find_local_entry(settings, id, &lines, reconfig, problems));
    if let Some((line, member)) = local {
        check_peer_type(settings, line, member, problems);
        apply_client_address(settings, line, member.client.as_ref(), reconfig.enabled, problems);
    }
    adjust_default_failure_timeout(settings);
    check_timeouts(settings, problems);
    let tls = tls::for_servers(settings, problems);
    let (id, has_alternatives) = local.map(|(_, member)| (member.id, member.peer.len() > 1))?;
    Some(Ensemble {
        id,
        name: settings.text(&keys::ENSEMBLE_NAME).unwrap_or_default().to_owned(),
        groups: groups.unwrap_or_default(),
        members: lines.into_iter().map(|(_, member)| member).collect(),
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
        listen_on_all: settings.is_on(&keys::QUORUM_LISTEN_ON_ALL) || has_alternatives,
    })
}

/// Checks a server with at most one line. As in ZooKeeper it is standalone, even if other settings describe an
/// ensemble.
fn configure_standalone(
    settings: &mut Settings,
    line: Option<&ServerEntry>,
    data: Option<&Path>,
    reconfig: Reconfig,
    problems: &mut Problems,
) {
    if let Some((line, member)) = line {
        if !member.votes {
            let hint = "make it a participant, or remove the line";
            problems.reject(Problem::new(line, "is an observer without an ensemble", hint));
        }
        let other = |id: &&Setting| parse_int(&id.value) != Some(i64::from(member.id)) && !server_id::is_from_image(id);
        if let Some(id) = settings.given(&keys::SERVER_ID).filter(other) {
            let reason = format!("does not match the only server entry, server.{}", member.id);
            let hint = match parse_int(&id.value).and_then(|id| u8::try_from(id).ok()) {
                Some(id) if reconfig.enabled => reconfig.missing_entry_hint(id),
                _ => "correct whichever is wrong".to_owned(),
            };
            problems.reject(Problem::new(id, reason, hint).with_status(Status::Identity));
        } else if reconfig.enabled
            && let Some(id) = data.and_then(server_id::id_in_myid).filter(|id| *id != member.id)
        {
            // A server that is to join would otherwise serve clients alone, without data.
            let reason = format!("is the only server entry, but myid identifies this server as {id}");
            problems.reject(Problem::new(line, reason, reconfig.missing_entry_hint(id)).with_status(Status::Identity));
        }
        apply_client_address(settings, line, member.client.as_ref(), false, problems);
    }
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

fn find_local_entry<'a>(
    settings: &Settings,
    id: u8,
    lines: &'a [ServerEntry],
    reconfig: Reconfig,
    problems: &mut Problems,
) -> Option<&'a ServerEntry> {
    let local = lines.iter().find(|(_, member)| member.id == id);
    if local.is_none() {
        let members = format_ids(lines.iter().map(|(_, member)| member.id));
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

/// Raises the default of `ensemble.silence.min.ms` to two heartbeats if the configured heartbeat is too long for it.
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
        if settings.size(smaller).saturating_mul(factor) <= settings.size(larger) {
            return;
        }
        // The defaults fit, so one of the two was given.
        if let Some(given) = [larger, smaller].into_iter().find_map(|key| settings.given(key)) {
            let (a, b) = (settings.size(smaller), settings.size(larger));
            let reason = format!("{reason} ({}={a}, {}={b})", smaller.name, larger.name);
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

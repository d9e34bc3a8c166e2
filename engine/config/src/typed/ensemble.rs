//! Builds and validates the ensemble's configuration: its members, the ID of this server, and its timeouts.

use super::client_address::apply_client_address;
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
use ringkeeper_core::text::Risk;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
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

/// A `server.N` entry as it was given, and as parsed.
type ServerEntry = (Setting, Member);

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
        let remedy = "add the server.N entries to it, as `ringkeeper cli config` shows them on another server";
        problems.reject(settings.problem(&keys::DYNAMIC_CONFIG_FILE, reason, remedy));
    }
    let mut lines = Vec::new();
    for line in &given {
        match Member::parse(&line.name, &line.value) {
            Ok(member) => {
                if reconfig.enabled {
                    reconfig::check_line(line, &member, problems);
                }
                lines.push((line.clone(), member));
            }
            Err(reason) => {
                let is_large = server_id::is_large_id(line.name.trim_start_matches(keys::SERVER.name));
                let remedy =
                    if is_large { server_id::RENUMBER_REMEDY } else { "for example server.1=localhost:2888:3888;2181" };
                let example = (reason.as_str(), remedy);
                let (reason, remedy) = reading::find_comment_or_quotes(line).unwrap_or(example);
                problems.reject(Problem::new(line, reason, remedy));
            }
        }
    }
    lines.sort_by_key(|(_, member)| member.id);
    if given.len() < 2 && (reconfig.standalone || given.is_empty()) {
        configure_standalone(settings, lines.first(), data, reconfig, problems);
        return None;
    }
    check_ids(&lines, problems);
    check_addresses(&lines, problems);
    let voters: Vec<u8> = lines.iter().filter(|(_, member)| member.votes).map(|(_, member)| member.id).collect();
    // A joining server has more lines than the ensemble has members.
    if !reconfig.enabled || voters.is_empty() {
        check_voter_count(settings, &lines, voters.len(), problems);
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
            let remedy = "make it a participant, or remove the line";
            problems.reject(Problem::new(line, "is an observer without an ensemble", remedy));
        }
        let other = |id: &&Setting| parse_int(&id.value) != Some(i64::from(member.id)) && !server_id::is_from_image(id);
        if let Some(id) = settings.given(&keys::SERVER_ID).filter(other) {
            let reason = format!("does not match the only server entry, server.{}", member.id);
            let remedy = match parse_int(&id.value).and_then(|id| u8::try_from(id).ok()) {
                Some(id) if reconfig.enabled => reconfig.missing_entry_remedy(id),
                _ => "correct whichever is wrong".to_owned(),
            };
            problems.reject(Problem::new(id, reason, remedy).with_status(Status::Identity));
        } else if reconfig.enabled
            && let Some(id) = data.and_then(server_id::id_in_myid).filter(|id| *id != member.id)
        {
            // A server that is to join would otherwise serve clients alone, without data.
            let reason = format!("is the only server entry, but myid identifies this server as {id}");
            problems
                .reject(Problem::new(line, reason, reconfig.missing_entry_remedy(id)).with_status(Status::Identity));
        }
        apply_client_address(settings, line, member.client.as_ref(), false, problems);
    }
    if !settings.is(&keys::PEER_TYPE, "participant") {
        let reason = "has no effect: a standalone server cannot be an observer";
        let remedy = "add the server.N entries of all members, or remove peerType";
        problems.warn(settings.problem(&keys::PEER_TYPE, reason, remedy));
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

fn check_ids(lines: &[ServerEntry], problems: &mut Problems) {
    for ((first, a), (second, b)) in lines.iter().zip(lines.iter().skip(1)) {
        if a.id == b.id {
            let reason = format!("has the same server ID as {} ({})", first.name, first.source);
            problems.reject(Problem::new(second, reason, "give each server a unique ID"));
        }
    }
    // The server ID is the top byte of its session IDs. There 255 marks TTL znodes, so server 255 uses the same byte as
    // server 0.
    if let (Some((_, first)), Some((line, last))) = (lines.first(), lines.last())
        && (first.id, last.id) == (0, 255)
    {
        let reason = "cannot be in the same ensemble as server.0: their session IDs would collide";
        let remedy =
            "change the ID of one of them to a value from 1 to 254, in every configuration file and in its myid file";
        problems.reject(Problem::new(line, reason, remedy));
    }
}

/// Address that a member listens on.
struct Endpoint {
    host: String,
    port: u16,
    /// False for a loopback or wildcard address, which each machine has.
    is_unique: bool,
}

/// Rejects port 0, and addresses that only one member can have. `reconfig` has the same rule, so the server can start
/// with every list that an ensemble has accepted. Warns about members that could not run on one machine.
fn check_addresses(lines: &[ServerEntry], problems: &mut Problems) {
    let mut used: Vec<(Endpoint, &Setting)> = Vec::new();
    for (line, member) in lines {
        if member.peer.iter().any(|(_, port)| *port == 0) {
            let reason = "has port 0, which other servers cannot connect to";
            problems.reject(Problem::new(line, reason, "specify the port that it listens on"));
        }
        // One message for each line: an error if there is one, otherwise a warning.
        let mut clash: Option<(bool, String)> = None;
        for local in endpoints(member) {
            for (used, other) in used.iter().filter(|(other, _)| (&other.host, other.port) == (&local.host, local.port))
            {
                let shown = address(&local.host, local.port);
                let (is_error, reason) = match other.name == line.name {
                    true => (false, format!("uses {shown} twice")),
                    false => {
                        let reason = format!("uses {shown}, which {} ({}) also uses", other.name, other.source);
                        (local.is_unique && used.is_unique, reason)
                    }
                };
                if clash.as_ref().is_none_or(|(before, _)| is_error && !before) {
                    clash = Some((is_error, reason));
                }
            }
            used.push((local, line));
        }
        if let Some((is_error, reason)) = clash {
            let problem = Problem::new(line, reason, "use different ports for each server on a machine");
            if is_error { problems.reject(problem) } else { problems.warn(problem) }
        }
    }
}

/// Returns the addresses in a member's line that it listens on.
fn endpoints(member: &Member) -> Vec<Endpoint> {
    let is_machine_local = |address: IpAddr| address.is_loopback() || address.is_unspecified();
    let endpoint_at = |host: &str, port: u16| match host.to_ascii_lowercase().as_str() {
        "localhost" | "::1" => Endpoint { host: "127.0.0.1".to_owned(), port, is_unique: false },
        host => Endpoint { host: host.to_owned(), port, is_unique: !host.parse().is_ok_and(is_machine_local) },
    };
    let mut all: Vec<Endpoint> = member.peer.iter().map(|(host, port)| endpoint_at(host, *port)).collect();
    if let Some(client) = &member.client {
        let exact = client.host.as_deref().map(|host| endpoint_at(host, client.port)).filter(|client| client.is_unique);
        let hosts: BTreeSet<&String> = member.peer.iter().map(|(host, _)| host).collect();
        match exact {
            Some(exact) => all.push(exact),
            // The client port is then open at the hosts for other servers, too.
            None => all
                .extend(hosts.into_iter().map(|host| Endpoint { is_unique: false, ..endpoint_at(host, client.port) })),
        }
    }
    all.retain(|endpoint| endpoint.port != 0);
    all
}

fn check_voter_count(settings: &Settings, lines: &[ServerEntry], voters: usize, problems: &mut Problems) {
    let has_oracle = settings.given(&keys::ORACLE).is_some();
    if has_oracle && voters != 2 {
        let reason =
            format!("has no effect: an oracle applies only to an ensemble of 2 voters, and this one has {voters}");
        problems.warn(settings.problem(&keys::ORACLE, reason, "remove it, since a quorum is a majority of the voters"));
    }
    let Some((last, _)) = lines.last() else { return };
    let ensemble_problem = |reason: &str, remedy| Problem::at(last.source.clone(), "the ensemble", reason, remedy);
    match voters {
        0 => problems
            .reject(ensemble_problem("has only observers and no voters", "make at least one server a participant")),
        2 if has_oracle => {}
        2 => problems.warn(ensemble_problem(&Risk::TwoVoters.to_string(), "use 3 voters to tolerate one failure")),
        n if n % 2 == 0 => {
            let reason = Risk::EvenVoters(n).to_string();
            problems.warn(ensemble_problem(&reason, "make one of them an observer, or add a voter"));
        }
        _ => {}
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
        let problem = settings.problem(&keys::SERVER_ID, reason, reconfig.missing_entry_remedy(id));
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
        let remedy = "set the role at the end of that entry on every server, and remove peerType";
        problems.warn(settings.problem(&keys::PEER_TYPE, reason, remedy));
    }
}

/// Raises the default of `ensemble.silence.min.ms` to two heartbeats if the configured heartbeat is too long for it.
fn adjust_default_failure_timeout(settings: &mut Settings) {
    let two_heartbeats = settings.size(&keys::HEARTBEAT).saturating_mul(2);
    let fits =
        two_heartbeats <= settings.size(&keys::SILENCE_MIN) || two_heartbeats > settings.size(&keys::SILENCE_MAX);
    if settings.given(&keys::SILENCE_MIN).is_none() && !fits {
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

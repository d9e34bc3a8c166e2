//! Builds [`Ensemble`] from the settings.

use super::standalone::configure_standalone;
use super::timeouts::{adjust_default_failure_timeout, check_timeouts};
use super::{Ensemble, format_ids};
use crate::exit::Status;
use crate::settings::problem::Problems;
use crate::settings::{Setting, Settings, keys};
use crate::typed::client_address::apply_client_address;
use crate::typed::entries::{self, ServerEntry};
use crate::typed::membership::Member;
use crate::typed::reconfig::{self, Reconfig};
use crate::typed::{groups, peer_sasl, server_id, tls};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A server looks for a leader for at least this long before it becomes read-only; elections take less.
const READ_ONLY_GRACE: Duration = Duration::from_secs(2);

/// Reads the `server.N` entries and the settings that depend on them. A client address in this server's entry becomes
/// a setting. Returns `None` for a standalone server, or after reporting that this server's entry is unknown.
pub fn build(settings: &mut Settings, data: Option<&Path>, problems: &mut Problems) -> Option<Ensemble> {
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

//! Handles the ensemble settings of a standalone server.

use crate::exit::Status;
use crate::settings::key_type::{Key, parse_int};
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Setting, Settings, keys, reading};
use crate::typed::client_address::apply_client_address;
use crate::typed::entries::ServerEntry;
use crate::typed::reconfig::Reconfig;
use crate::typed::server_id;
use std::path::Path;

/// Checks the only `server.N` entry, if there is one, and applies its client address. As in ZooKeeper, such a server is
/// standalone even if other settings describe an ensemble.
pub(super) fn configure_standalone(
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

//! The four-letter words conf and dirs: the configuration, and the sizes of the data directories.

use crate::model::{Members, ServerStatus};
use ringkeeper_config::key_type::Key;
use ringkeeper_config::keys;
use ringkeeper_core::text::{escape_controls, escape_controls_in_lines};

/// Ringkeeper's settings, which conf lists after ZooKeeper's.
const RINGKEEPER_KEYS: [&Key; 10] = [
    &keys::PROFILE,
    &keys::CLIENT_CORES,
    &keys::LOG_DRIVER,
    &keys::LOG_DURABILITY,
    &keys::LOG_BATCH_MAX_BYTES,
    &keys::LOG_BATCH_MAX_DELAY,
    &keys::LOG_SEGMENT_BYTES,
    &keys::SNAP_COUNT,
    &keys::ADMIN_ENABLE,
    &keys::ADMIN_PORT,
];

/// conf: ZooKeeper's lines in their order, then Ringkeeper's.
pub(super) fn conf(server: &ServerStatus, out: &mut String) {
    let directories = &server.storage.directories;
    // As in ZooKeeper, -1 stands for a port that is not open.
    line!(out, "{}={}", keys::CLIENT_PORT.name, server.clients.client_port.map_or(-1, i32::from));
    line!(out, "{}={}", keys::SECURE_CLIENT_PORT.name, server.clients.secure_client_port.map_or(-1, i32::from));
    line!(out, "{}={}", keys::DATA_DIR.name, escape_controls(&directories.data.to_string_lossy()));
    line!(out, "dataDirSize={}", directories.data_bytes);
    line!(out, "{}={}", keys::DATA_LOG_DIR.name, escape_controls(&directories.log.to_string_lossy()));
    line!(out, "dataLogSize={}", directories.log_bytes);
    for key in [
        &keys::TICK_TIME,
        &keys::MAX_CLIENT_CNXNS,
        &keys::MIN_SESSION_TIMEOUT,
        &keys::MAX_SESSION_TIMEOUT,
        &keys::CLIENT_PORT_LISTEN_BACKLOG,
    ] {
        write_setting(key, server, out);
    }
    line!(out, "serverId={}", server.consensus.server_id);
    if let Some(members) = &server.consensus.members {
        write_members(members, server, out);
    }
    for key in RINGKEEPER_KEYS {
        write_setting(key, server, out);
    }
}

fn write_setting(key: &Key, server: &ServerStatus, out: &mut String) {
    line!(out, "{}={}", key.name, server.settings.text(key).unwrap_or_default());
}

/// Adds the lines of an ensemble's member: its limits and ports, and the list of all members.
fn write_members(members: &Members, server: &ServerStatus, out: &mut String) {
    let me = &members.me;
    for key in [&keys::INIT_LIMIT, &keys::SYNC_LIMIT] {
        write_setting(key, server, out);
    }
    // Tools expect this line. 3 is ZooKeeper's fast leader election.
    line!(out, "electionAlg=3");
    line!(out, "electionPort={}", me.elections[0]);
    line!(out, "quorumPort={}", me.peer.first().map_or(0, |(_, port)| *port));
    line!(out, "peerType={}", u8::from(!me.votes));
    line!(out, "membership: ");
    line!(out, "{}", escape_controls_in_lines(&members.text()));
}

pub(super) fn dirs(server: &ServerStatus, out: &mut String) {
    line!(out, "datadir_size: {}", server.storage.directories.data_bytes);
    line!(out, "logdir_size: {}", server.storage.directories.log_bytes);
}

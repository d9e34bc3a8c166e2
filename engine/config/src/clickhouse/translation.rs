//! Translates Keeper's settings, and writes out Keeper's defaults where Ringkeeper's are different.
//!
//! Sources: `Keeper.cpp`, `CoordinationSettings.cpp` and `KeeperContext.cpp` in ClickHouse.

use super::output::{self, Output};
use super::source::Source;
use super::tracked::Node;
use super::{Loss, listeners, members, scalar, storage};
use crate::four_letter::Word;
use crate::settings::{keys, values};
use ringkeeper_core::frame;

/// The words of Keeper's default list that Ringkeeper has.
const DEFAULT_WORDS: &str = "conf,cons,crst,envi,ruok,srst,srvr,stat,wchs,dirs,mntr,isro,apiv,csnp,lgif,rqld,ydld,ftfl";
/// Keeper's default bounds of the session timeout.
const DEFAULT_MIN_SESSION_MS: u64 = 10_000;
const DEFAULT_MAX_SESSION_MS: u64 = 100_000;
const MAX_WRITE_BYTES: u64 = frame::MAX_LEN as u64 / 2;
/// Lower bound of `jute.maxbuffer`.
const MIN_REQUEST_LIMIT: u64 = 4096;
/// Lower bound of `snapCount`.
const MIN_SNAP_COUNT: u64 = 2;
/// Upper bound of `autopurge.snapRetainCount`.
const MAX_RETAINED_SNAPSHOTS: u64 = 1_000_000;
const I32_MAX: u64 = i32::MAX as u64;

pub(super) fn translate(source: &Source<'_>, output: &mut Output) {
    output.set(&keys::CLICKHOUSE_COMPATIBILITY, true);
    storage::translate(source, output);
    let secure_peers = members::translate(source, output);
    listeners::translate(source, secure_peers, output);
    translate_session_timeouts(source.keeper_server, output);
    translate_request_size(source.keeper_server, output);
    translate_limits(source, output);
    translate_persistence(source.keeper_server, output);
    translate_whitelist(source.keeper_server, output);
    translate_availability_zone(source, output);
    translate_super_user(source.keeper_server, output);
    report_client_passwords(source.root, output);
}

fn translate_session_timeouts(keeper_server: &Node<'_>, output: &mut Output) {
    let min = output.take_integer(keeper_server, "coordination_settings.min_session_timeout_ms", 0..=I32_MAX);
    let max = output.take_integer(keeper_server, "coordination_settings.session_timeout_ms", 1..=I32_MAX);
    let max = max.unwrap_or(DEFAULT_MAX_SESSION_MS);
    if min.is_some_and(|min| min > max) {
        let message = "is above session_timeout_ms, and is lowered to it";
        output.warn_difference("keeper_server.coordination_settings.min_session_timeout_ms", message);
    }
    output.set(&keys::MIN_SESSION_TIMEOUT, min.unwrap_or(DEFAULT_MIN_SESSION_MS).clamp(1, max));
    output.set(&keys::MAX_SESSION_TIMEOUT, max);
}

fn translate_request_size(keeper_server: &Node<'_>, output: &mut Output) {
    const PATH: &str = "keeper_server.coordination_settings.max_request_size";
    let given = output.take_integer(keeper_server, "coordination_settings.max_request_size", 0..=u64::MAX);
    // In Keeper, 0 is the default and means no limit.
    let limit = given.filter(|bytes| *bytes != 0).unwrap_or(u64::MAX);
    if limit > MAX_WRITE_BYTES {
        output
            .warn_difference(PATH, "is unlimited or above 32 MiB, which is the largest write that Ringkeeper accepts");
    } else if limit < MIN_REQUEST_LIMIT {
        output.warn_difference(PATH, "is raised to 4096 bytes, the lowest value of jute.maxbuffer");
    }
    output.set(&keys::MAX_BUFFER, limit.clamp(MIN_REQUEST_LIMIT, MAX_WRITE_BYTES));
}

fn translate_limits(source: &Source<'_>, output: &mut Output) {
    // Keeper has no limit per client address.
    output.set(&keys::MAX_CLIENT_CNXNS, 0);
    if !source.is_embedded
        && let Some(connections) = output.take_integer(source.root, "max_connections", 0..=I32_MAX)
    {
        output.set(&keys::MAX_CNXNS, connections);
    }
    let bytes = output.take_integer(source.keeper_server, "max_memory_usage_soft_limit", 0..=i64::MAX as u64);
    if let Some(bytes) = bytes.filter(|bytes| *bytes != 0) {
        output.set(&keys::MEMORY_LIMIT, bytes);
        let message = "becomes memory.limit.bytes; writes are rejected from 90% of it (memory.refuse.percent)";
        output.warn_difference("keeper_server.max_memory_usage_soft_limit", message);
    } else if let Some(node) = source.keeper_server.find("max_memory_usage_soft_limit_ratio")
        && let Some(ratio) = node.take()
    {
        match ratio.parse::<f64>() {
            // As in Keeper, 0 disables the limit.
            Ok(0.0) => output.set(&keys::MEMORY_REFUSE, 0),
            Ok(ratio) if ratio > 0.0 => output.set(&keys::MEMORY_REFUSE, (ratio * 100.0).round().clamp(1.0, 100.0)),
            _ => output.reject(&node.path, "is not a number from 0 to 1"),
        }
    }
}

fn translate_persistence(keeper_server: &Node<'_>, output: &mut Output) {
    if let Some(is_synced) = output.take_boolean(keeper_server, "coordination_settings.force_sync") {
        output.set(&keys::FORCE_SYNC, if is_synced { "yes" } else { "no" });
    }
    match output.take_integer(keeper_server, "coordination_settings.snapshot_distance", 0..=u64::MAX) {
        None => {}
        Some(0) => {
            output.warn_omitted("keeper_server.coordination_settings.snapshot_distance", "snapshots are always on")
        }
        Some(distance) => output.set(&keys::SNAP_COUNT, distance.clamp(MIN_SNAP_COUNT, I32_MAX)),
    }
    if let Some(count) =
        output.take_integer(keeper_server, "coordination_settings.snapshots_to_keep", 0..=MAX_RETAINED_SNAPSHOTS)
    {
        output.set(&keys::SNAP_RETAIN_COUNT, count);
    }
    // Reads are local by default in both servers.
    keeper_server.take_if("coordination_settings.quorum_reads", |text| scalar::parse_boolean(text) == Some(false));
}

fn translate_whitelist(keeper_server: &Node<'_>, output: &mut Output) {
    let names = ["four_letter_word_allow_list", "four_letter_word_white_list"];
    let Some(node) = names.into_iter().find_map(|name| keeper_server.find(name)) else {
        return output.set(&keys::WORDS_WHITELIST, DEFAULT_WORDS);
    };
    let mut allowed = Vec::new();
    for word in values::list(node.take().unwrap_or_default()) {
        match Word::named(word) {
            Some(word) => allowed.push(word.name()),
            None if word == "*" => {
                // Keeper's `*` includes the words with side effects.
                allowed.push("*");
                allowed.extend(Word::ALL.into_iter().filter(|word| word.is_excluded_from_wildcard()).map(Word::name));
            }
            None => {
                // Any other text could be a misplaced secret, so it is not printed.
                let is_word = word.len() == 4 && word.bytes().all(|byte| byte.is_ascii_alphabetic());
                let entry = format!("{} entry {}", node.path, if is_word { word } else { "of another length" });
                output.warn_omitted(&entry, "there is no such four-letter word");
            }
        }
    }
    if !allowed.contains(&"*") && !allowed.contains(&"srvr") {
        output.warn_difference(&node.path, "does not include srvr, which Ringkeeper always allows");
        allowed.push("srvr");
    }
    output.set(&keys::WORDS_WHITELIST, output::distinct(allowed).join(","));
}

fn translate_availability_zone(source: &Source<'_>, output: &mut Output) {
    let paths =
        ["placement.availability_zone", "keeper_server.availability_zone.value", "keeper_server.availability_zone"];
    if let Some(zone) = paths.into_iter().find_map(|path| source.root.take_at(path)) {
        output.set(&keys::CLICKHOUSE_ZONE, zone);
    }
}

fn translate_super_user(keeper_server: &Node<'_>, output: &mut Output) {
    // Both servers hash `user:password` with SHA-1.
    if let Some(digest) = keeper_server.take_if("superdigest", |digest| keys::SUPER_DIGEST.check(digest).is_ok()) {
        output.set(&keys::SUPER_DIGEST, digest);
    }
}

/// Finds `client_password` and its hashed variants. Keeper reads them below the root and below `keeper_server`, but one
/// in another place also shows that a password was intended.
fn report_client_passwords(parent: &Node<'_>, output: &mut Output) {
    for node in &parent.children {
        let is_empty = !node.peek().has_content() && node.peek().unresolved.is_none();
        // In YAML, a missing space after the colon makes the password a part of the name.
        if node.name().starts_with("client_password") && (!is_empty || node.name().contains(':')) {
            node.take();
            let message = "has no equivalent, so clients could connect without a password: restrict them with TLS \
                       client certificates (ssl.clientAuth=need), ACLs or a firewall";
            output.record_loss(Loss::ClientPassword, &node.path, message);
        }
        report_client_passwords(node, output);
    }
}

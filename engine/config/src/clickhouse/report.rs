//! Reports everything in the merged document that the translation has not used.

use super::Loss;
use super::element::printable;
use super::output::{Output, distinct};
use super::source::Source;
use super::tracked::Node;
use std::collections::HashSet;

/// Settings that need no warning: they only control how Keeper loads its files or starts, or tune OpenSSL.
pub(super) const WITHOUT_EFFECT: [&str; 8] = [
    "include_from",
    "listen_try",
    "keeper_server.hostname_checks_enabled",
    "openSSL.server.cacheSessions",
    "openSSL.server.dhParamsFile",
    "openSSL.server.preferServerCiphers",
    "openSSL.client.cacheSessions",
    "openSSL.client.preferServerCiphers",
];
/// Attributes that only control how the files are merged and saved.
pub(super) const MERGE_ATTRIBUTES: [&str; 4] = ["replace", "optional", "merge", "hide_in_preprocessed"];
/// Prefixes of the paths that affect the membership or security.
const CRITICAL_PREFIXES: [&str; 7] = [
    "keeper_server.raft_configuration",
    "keeper_server.tcp_port_secure",
    "keeper_server.four_letter_word",
    "keeper_server.http_control.secure_port",
    "interserver_listen_host",
    "openSSL",
    "storage_configuration",
];
const REPEATED: &str = "it is repeated, and Keeper reads only the first";

pub(super) fn report_untranslated(source: &Source<'_>, output: &mut Output) {
    report_unresolved(source.root, source.root, output);
    let mut server_sections = Vec::new();
    let mut seen_names = HashSet::new();
    for node in &source.root.children {
        let is_first_occurrence = seen_names.insert(node.name());
        let is_reported_in_detail = node.name() == "keeper_server" || WITHOUT_EFFECT.contains(&node.name());
        if is_reported_in_detail || node.is_any_taken() {
            report_unused(node, is_first_occurrence, output);
        } else if source.is_embedded {
            server_sections.push(node.path.as_str());
        } else {
            output.warn_omitted(&node.path, if is_first_occurrence { advice_for(&node.path) } else { REPEATED });
        }
    }
    report_attributes_and_text(source.root, output);
    // `clickhouse-server` has dozens of sections, and a warning for each would hide the other warnings.
    if !server_sections.is_empty() {
        let rest = format!("the rest of the file ({})", distinct(server_sections).join(", "));
        output.warn_omitted(&rest, "it configures clickhouse-server");
    }
}

/// Reports the failed substitutions that can affect Keeper. One is a loss if it has no fallback and the translation
/// looked for a critical setting there; otherwise it is a warning.
fn report_unresolved(node: &Node<'_>, parent: &Node<'_>, output: &mut Output) {
    let is_placeholder = node.name() == "include";
    // A placeholder can stand for any child of its parent.
    let affected = if is_placeholder { parent } else { node };
    if let Some(missing) = node.peek().unresolved {
        if is_critical(&affected.path) && affected.is_visited() && !missing.has_fallback {
            output.record_loss(Loss::Unresolved, display_path(node), missing.reason);
        } else if affected.is_visited() || parent.path.starts_with("keeper_server") || node.path == "include_from" {
            output.warn_difference(display_path(node), missing.reason);
        }
    }
    node.children.iter().for_each(|child| report_unresolved(child, node, output));
}

/// Returns true if the element at `path` can hold settings that affect the membership or security.
fn is_critical(path: &str) -> bool {
    let is_root = path.is_empty();
    is_root
        || path == "keeper_server"
        || path.contains("_storage_disk")
        || CRITICAL_PREFIXES.iter().any(|prefix| path.starts_with(prefix))
}

/// Reports the unused leaves and attributes of an element.
fn report_unused(node: &Node<'_>, is_first_occurrence: bool, output: &mut Output) {
    if !node.is_any_taken() && !is_first_occurrence && !node.is_visited() {
        return output.warn_omitted(&node.path, REPEATED);
    }
    if WITHOUT_EFFECT.contains(&node.path.as_str()) {
        node.take();
    }
    if node.children.is_empty() && !node.is_taken() {
        // An empty section that the translation has searched contains nothing to report.
        if node.peek().has_content() || !node.is_visited() {
            output.warn_omitted(&node.path, advice_for(&node.path));
        }
        // Otherwise its text would be reported again below.
        node.take();
    }
    report_attributes_and_text(node, output);
    let mut seen_names = HashSet::new();
    node.children.iter().for_each(|child| report_unused(child, seen_names.insert(child.name()), output));
}

/// Reports the attributes of an element, and any text between its children.
fn report_attributes_and_text(node: &Node<'_>, output: &mut Output) {
    for name in node.peek().attributes.keys().filter(|name| !MERGE_ATTRIBUTES.contains(&name.as_str())) {
        let reason = match name.as_str() {
            "remove" => "it applies only in a file that overrides another, so Keeper uses the element",
            _ => "the attribute is unknown",
        };
        output.warn_omitted(&format!("{}[@{}]", display_path(node), printable(name)), reason);
    }
    if !node.is_taken() && !node.peek().text.trim().is_empty() {
        output.warn_omitted(&format!("the text in {}", display_path(node)), "only elements are expected there");
    }
}

fn display_path<'a>(node: &'a Node<'_>) -> &'a str {
    if node.path.is_empty() { "the root element" } else { &node.path }
}

/// Returns what to do about a setting that was not translated.
fn advice_for(path: &str) -> &'static str {
    let name = path.rsplit('.').next().unwrap_or(path);
    let is_below = |prefix: &str| path.starts_with(prefix);
    match name {
        "superdigest" => "it is not of the form super:BASE64(SHA1(super:password))",
        "quorum_reads" => {
            "a read may miss the latest writes of other clients; call `sync` before it, as with ZooKeeper"
        }
        "logger" | "raft_logs_level" => "the server logs to standard error, and logging.level sets the level",
        "path" | "storage_path" if !is_below("storage_configuration") => {
            "other settings determine the data directories"
        }
        "four_letter_word_white_list" => "four_letter_word_allow_list takes precedence",
        "priority" | "start_as_follower" => "any voter can become the leader; use rqld or ydld to move the leadership",
        "secure" | "interserver_listen_host" => "a standalone server has no connections to other servers",
        "enable_ipv6" => "quorumListenOnAllIPs includes IPv6; without it, the host in server.N determines the address",
        "openSSL" => "no port uses TLS",
        "caConfig" => "it is a directory, or certificates are not verified; a trust store must be one file",
        "loadDefaultCAFile" => "only the CAs in the trust store are trusted",
        "heart_beat_interval_ms" | "election_timeout_lower_bound_ms" | "election_timeout_upper_bound_ms" => {
            "failure detection adapts to the network; see ensemble.heartbeat.ms and ensemble.silence.min.ms"
        }
        _ if is_below("openSSL.client") => "connections to other servers use the ssl.quorum.* settings",
        _ if is_below("prometheus") => "all metrics are served at /metrics, on prometheus.port and on the admin server",
        _ if is_below("keeper_server.http_control") => "the admin server reports readiness at /ready",
        _ if is_below("keeper_server.feature_flags.create_ttl") => "extendedTypesEnabled enables TTL znodes",
        _ if is_below("keeper_server.feature_flags") => "keeper.extensions enables or disables all extensions together",
        _ if is_below("placement") || is_below("keeper_server.availability_zone") => "set keeper.availabilityZone",
        _ if is_below("keeper_server.s3_snapshot") => "use `ringkeeper backup` to copy the data to another location",
        _ if is_below("storage_configuration") || name.contains("_storage_disk") => {
            "data is stored only in dataDir and dataLogDir, on local disks"
        }
        _ => "there is no equivalent setting",
    }
}

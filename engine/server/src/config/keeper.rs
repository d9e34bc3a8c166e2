//! Translates the configuration of ClickHouse Keeper into `zoo.cfg`, and names what has no counterpart.

use super::properties;
use crate::four_letter::Word;
use roxmltree::{Document, Node};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use thiserror::Error;

/// Elements around the settings of Keeper: alone, or as a part of ClickHouse's own file.
const ROOTS: [&str; 2] = ["clickhouse", "yandex"];
/// Words that Keeper answers unless it is told otherwise.
const WORDS: &str = "conf,cons,crst,envi,ruok,srst,srvr,stat,wchs,dirs,mntr,isro,rcvr,apiv,csnp,lgif,rqld,ydld";
/// Port for other servers unless a member has one.
const RAFT_PORT: u16 = 9234;

#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum NotKeeper {
    #[error("{file}: not a text file: {why}")]
    Text { file: String, why: String },
    #[error("{file}: not valid XML: {why}; convert a YAML configuration to XML first")]
    Xml { file: String, why: String },
    #[error("{0}: no <keeper_server> element found")]
    NoKeeper(String),
}

/// A configuration for Ringkeeper, and the settings that could not be taken over.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Translated {
    pub text: String,
    /// Path of each setting, and what to do instead.
    pub left_out: Vec<(String, &'static str)>,
}

/// Translates Keeper's files. As ClickHouse merges them, a later one overrules those before.
pub fn translate(files: &[(String, Vec<u8>)]) -> Result<Translated, NotKeeper> {
    let mut merged = Merged::default();
    for (file, bytes) in files {
        let text = properties::decode(bytes)
            .map_err(|error| NotKeeper::Text { file: file.clone(), why: error.to_string() })?;
        let xml = Document::parse(&text.text)
            .map_err(|error| NotKeeper::Xml { file: file.clone(), why: error.to_string() })?;
        merged.add(xml.root_element());
    }
    if !merged.has_keeper {
        return Err(NotKeeper::NoKeeper(files.iter().map(|(file, _)| file.as_str()).collect::<Vec<_>>().join(", ")));
    }
    Ok(merged.translated())
}

/// Settings by their path below the root.
#[derive(Default)]
struct Merged {
    settings: BTreeMap<String, String>,
    members: Vec<BTreeMap<String, String>>,
    has_keeper: bool,
    left_out: Vec<(String, &'static str)>,
}

impl Merged {
    fn add(&mut self, root: Node<'_, '_>) {
        let is_root = ROOTS.contains(&root.tag_name().name());
        let tops: Vec<Node<'_, '_>> = if is_root { root.children().collect() } else { vec![root] };
        for top in tops.into_iter().filter(Node::is_element) {
            let name = top.tag_name().name();
            self.has_keeper |= name == "keeper_server";
            // The rest of such a file is ClickHouse's own.
            if ["keeper_server", "listen_host", "max_connections", "prometheus"].contains(&name) {
                self.flatten(name, top);
            }
        }
    }

    fn flatten(&mut self, path: &str, node: Node<'_, '_>) {
        if path == "keeper_server.raft_configuration" {
            let servers = node.children().filter(|child| child.has_tag_name("server"));
            self.members = servers.map(|server| self.fields(server)).collect();
            return;
        }
        let children: Vec<Node<'_, '_>> = node.children().filter(Node::is_element).collect();
        if children.is_empty() {
            if let Some(value) = self.value(path, node) {
                self.settings.insert(path.to_owned(), value);
            }
            return;
        }
        for child in children {
            self.flatten(&format!("{path}.{}", child.tag_name().name()), child);
        }
    }

    fn fields(&mut self, server: Node<'_, '_>) -> BTreeMap<String, String> {
        let children: Vec<Node<'_, '_>> = server.children().filter(Node::is_element).collect();
        let field = |child: Node<'_, '_>| {
            let name = child.tag_name().name();
            let value = self.value(&format!("keeper_server.raft_configuration.server.{name}"), child)?;
            Some((name.to_owned(), value))
        };
        children.into_iter().filter_map(field).collect()
    }

    /// Returns the text of an element. It may stand in a variable of the environment or in another file.
    fn value(&mut self, path: &str, node: Node<'_, '_>) -> Option<String> {
        if let Some(variable) = node.attribute("from_env") {
            let value = std::env::var(variable).ok();
            if value.is_none() {
                self.left_out.push((path.to_owned(), "its environment variable is not set; add the value manually"));
            }
            return value;
        }
        if node.has_attribute("incl") || node.has_attribute("from_zk") {
            self.left_out.push((path.to_owned(), "its value comes from incl or from_zk; add the value manually"));
            return None;
        }
        Some(node.text().unwrap_or_default().trim().to_owned())
    }

    fn take(&mut self, path: &str) -> Option<String> {
        self.settings.remove(path).filter(|value| !value.is_empty())
    }

    fn translated(mut self) -> Translated {
        let mut text =
            "# Converted from a ClickHouse Keeper configuration. Each server needs its own server.id.\n".to_owned();
        let mut line = |name: &str, value: &str| writeln!(text, "{name}={value}").expect("a string takes it");
        for (path, name, default) in DIRECTORIES {
            // Keeper's own files stay where they are, beside the new ones.
            let at = self.take(path).unwrap_or_else(|| default.to_owned());
            line(name, &format!("{}/ringkeeper", at.trim_end_matches('/')));
        }
        for (path, name) in SAME {
            if let Some(value) = self.take(path) {
                line(name, &value);
            }
        }
        for (path, name, yes, no) in SWITCHES {
            if let Some(value) = self.take(path) {
                line(name, if matches!(&*value.to_ascii_lowercase(), "false" | "0" | "no") { no } else { yes });
            }
        }
        if let Some(bytes) = self.take(MAX_REQUEST).filter(|value| value != "0") {
            line("jute.maxbuffer", &bytes);
        }
        let words = self.take(WHITELIST).unwrap_or_else(|| WORDS.to_owned());
        let known = words.split(',').map(str::trim).filter(|word| *word == "*" || Word::named(word).is_some());
        line("4lw.commands.whitelist", &known.collect::<Vec<_>>().join(","));
        let members = std::mem::take(&mut self.members);
        for member in members.iter().filter(|_| members.len() > 1) {
            let field = |name: &str| member.get(name).map(String::as_str).filter(|value| !value.is_empty());
            let (Some(id), Some(host)) = (field("id"), field("hostname")) else {
                self.left_out
                    .push(("keeper_server.raft_configuration.server".to_owned(), "it has no id or no hostname"));
                continue;
            };
            let port: u16 = field("port").and_then(|port| port.parse().ok()).unwrap_or(RAFT_PORT);
            let role = if field("can_become_leader") == Some("false") { ":observer" } else { "" };
            let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
            line(&format!("server.{id}"), &format!("{host}:{port}:{}{role}", port.saturating_add(1)));
        }
        let rest = self.settings.keys().map(|path| (path.clone(), instead(path)));
        Translated { left_out: self.left_out.into_iter().chain(rest).collect(), text }
    }
}

/// Returns the names of Keeper's settings and their counterparts.
pub(super) fn names() -> impl Iterator<Item = (&'static str, &'static str)> {
    let directories = DIRECTORIES.iter().map(|(theirs, ours, _)| (*theirs, *ours));
    let switches = SWITCHES.iter().map(|(theirs, ours, ..)| (*theirs, *ours));
    let shorter = |path: &'static str| path.strip_prefix("keeper_server.").unwrap_or(path);
    let all = directories.chain(SAME).chain(switches).chain(OTHERS);
    all.map(move |(theirs, ours)| (shorter(theirs), ours))
}

/// Settings whose values are translated, too.
const OTHERS: [(&str, &str); 4] = [
    (MAX_REQUEST, "jute.maxbuffer"),
    (WHITELIST, "4lw.commands.whitelist"),
    ("keeper_server.raft_configuration", "server.N"),
    ("keeper_server.raft_configuration.server.can_become_leader", "server.N=…:observer"),
];
const MAX_REQUEST: &str = "keeper_server.coordination_settings.max_request_size";
const WHITELIST: &str = "keeper_server.four_letter_word_white_list";

const DIRECTORIES: [(&str, &str, &str); 2] = [
    ("keeper_server.snapshot_storage_path", "dataDir", "/var/lib/clickhouse/coordination/snapshots"),
    ("keeper_server.log_storage_path", "dataLogDir", "/var/lib/clickhouse/coordination/log"),
];

const SAME: [(&str, &str); 12] = [
    ("keeper_server.server_id", "server.id"),
    ("keeper_server.tcp_port", "clientPort"),
    ("keeper_server.tcp_port_secure", "secureClientPort"),
    ("listen_host", "clientPortAddress"),
    ("max_connections", "maxCnxns"),
    ("keeper_server.max_memory_usage_soft_limit", "memory.limit.bytes"),
    ("keeper_server.coordination_settings.session_timeout_ms", "maxSessionTimeout"),
    ("keeper_server.coordination_settings.min_session_timeout_ms", "minSessionTimeout"),
    ("keeper_server.coordination_settings.snapshot_distance", "snapCount"),
    ("keeper_server.coordination_settings.snapshots_to_keep", "autopurge.snapRetainCount"),
    ("keeper_server.http_control.port", "admin.serverPort"),
    ("prometheus.port", "metricsProvider.httpPort"),
];

/// Path, name, and the values for yes and no.
const SWITCHES: [(&str, &str, &str, &str); 2] = [
    ("keeper_server.coordination_settings.force_sync", "forceSync", "yes", "no"),
    ("keeper_server.enable_reconfiguration", "reconfigEnabled", "true", "false"),
];

/// Returns what to do about a setting without a counterpart.
fn instead(path: &str) -> &'static str {
    let name = path.rsplit('.').next().unwrap_or(path);
    match name {
        "superdigest" => "set it as DigestAuthenticationProvider.superDigest, if its user is super",
        "quorum_reads" => {
            "a read may miss the latest writes of other clients; call `sync` before it, as with ZooKeeper"
        }
        "readiness" | "endpoint" => "no action needed: /ready and /metrics are always available",
        "raft_logs_level" | "log_storage_disk" | "snapshot_storage_disk" | "latest_log_storage_disk" => {
            "there is no equivalent: data is stored on local disks, and logging.level controls the server log"
        }
        _ if path.contains("s3_snapshot") => "use `ringkeeper backup` to copy the data to another location",
        _ => "there is no equivalent setting",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, Inputs};

    const FILE: &str = r#"<?xml version="1.0"?>
<clickhouse>
    <logger><level>information</level></logger>
    <max_connections>4096</max_connections>
    <listen_host>0.0.0.0</listen_host>
    <keeper_server>
        <tcp_port>9181</tcp_port>
        <server_id> 2 </server_id> <!-- of three -->
        <log_storage_path>/fast/log/</log_storage_path>
        <snapshot_storage_path>/var/lib/clickhouse-keeper/snapshots</snapshot_storage_path>
        <coordination_settings>
            <operation_timeout_ms>10000</operation_timeout_ms>
            <session_timeout_ms>100000</session_timeout_ms>
            <force_sync>false</force_sync>
            <quorum_reads>true</quorum_reads>
        </coordination_settings>
        <raft_configuration>
            <server><id>1</id><hostname>one</hostname><port>9234</port></server>
            <server><id>2</id><hostname>two</hostname><port>9234</port></server>
            <server><id>3</id><hostname>fd00::3</hostname><port>9300</port><can_become_leader>false</can_become_leader></server>
        </raft_configuration>
    </keeper_server>
</clickhouse>"#;

    fn translated(files: &[&str]) -> Translated {
        let files: Vec<_> = files.iter().map(|text| ("keeper.xml".to_owned(), text.as_bytes().to_vec())).collect();
        translate(&files).unwrap()
    }

    #[test]
    fn the_file_of_an_ensemble_becomes_one_that_a_server_takes() {
        let Translated { text, left_out } = translated(&[FILE]);
        let lines: Vec<&str> = text.lines().skip(1).collect();
        assert_eq!(
            lines,
            [
                "dataDir=/var/lib/clickhouse-keeper/snapshots/ringkeeper",
                "dataLogDir=/fast/log/ringkeeper",
                "server.id=2",
                "clientPort=9181",
                "clientPortAddress=0.0.0.0",
                "maxCnxns=4096",
                "maxSessionTimeout=100000",
                "forceSync=no",
                "4lw.commands.whitelist=conf,cons,crst,envi,ruok,srst,srvr,stat,wchs,dirs,mntr,isro,apiv,csnp,lgif,rqld,ydld",
                "server.1=one:9234:9235",
                "server.2=two:9234:9235",
                "server.3=[fd00::3]:9300:9301:observer",
            ]
        );
        let left: Vec<&str> = left_out.iter().map(|(path, _)| path.rsplit('.').next().unwrap()).collect();
        assert_eq!(left, ["operation_timeout_ms", "quorum_reads"]);
        let inputs = Inputs { file: Some(("zoo.cfg".into(), text.into())), ..Inputs::default() };
        let (config, problems) = Config::load(&inputs, 2).unwrap();
        assert_eq!((config.clients.address.port, config.ensemble.unwrap().members.len()), (9181, 3));
        // Two voters, and writes that are not synced: both are in the file.
        assert_eq!(problems.warnings.len(), 2, "{problems}");
    }

    #[test]
    fn later_files_overrule_earlier_ones() {
        let more = "<yandex><keeper_server><server_id>3</server_id><tcp_port from_env=\"NOT_SET_ANYWHERE\"/></keeper_server></yandex>";
        let Translated { text, left_out } = translated(&[FILE, more]);
        assert!(text.contains("server.id=3\nclientPort=9181\n") && text.contains("server.1=one"), "{text}");
        assert!(left_out.contains(&(
            "keeper_server.tcp_port".to_owned(),
            "its environment variable is not set; add the value manually"
        )));
    }

    #[test]
    fn one_server_stands_alone_and_files_come_as_people_save_them() {
        let alone = "<clickhouse><keeper_server><server_id>1</server_id><raft_configuration><server><id>1</id>\
            <hostname>localhost</hostname></server></raft_configuration></keeper_server></clickhouse>";
        let plain = translated(&[alone]);
        assert!(!plain.text.contains("server.1="), "{}", plain.text);
        let utf16: Vec<u8> = [0xFEFF].into_iter().chain(alone.encode_utf16()).flat_map(u16::to_le_bytes).collect();
        for bytes in [format!("\u{feff}{}", alone.replace('>', ">\r\n")).into_bytes(), utf16] {
            assert_eq!(translate(&[("k.xml".to_owned(), bytes)]).unwrap(), plain);
        }
    }

    #[test]
    fn other_files_are_refused_with_their_names() {
        let refusal = |text: &str| translate(&[("k.yaml".to_owned(), text.into())]).unwrap_err().to_string();
        assert!(refusal("keeper_server:\n  tcp_port: 9181\n").contains("k.yaml: not valid XML"));
        assert_eq!(
            refusal("<clickhouse><tcp_port>9000</tcp_port></clickhouse>"),
            "k.yaml: no <keeper_server> element found"
        );
    }
}

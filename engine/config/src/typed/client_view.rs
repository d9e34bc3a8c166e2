//! What a command needs from a server's configuration in order to connect. The configuration need not be valid: it may
//! be ZooKeeper's, or that of another machine.

use super::client_address::{apply_client_address, tls_address};
use super::server_id::{parse_server_id, resolve_server_id};
use super::store::{self, Store};
use crate::address::{Address, address, bare_host, is_wildcard};
use crate::settings::problem::{Problem, Problems};
use crate::settings::reading::find_comment_or_quotes;
use crate::settings::{Inputs, Setting, Settings, Source, keys};
use crate::{properties, user_file};
use ringkeeper_core::server_line::{RawLine, id_from_key};
use ringkeeper_core::zookeeper_settings::{self, SettingLocation};
use std::path::PathBuf;

/// The client addresses and TLS stores in a server's configuration.
#[derive(Debug)]
pub struct ClientView {
    /// `host:port` of each plaintext port.
    plaintext: Vec<String>,
    /// `host:port` of each TLS port; `None` without `secureClientPort`.
    secure: Option<Vec<String>>,
    /// Set if `plaintext` has the default port although the file does not mean it: the reason.
    guess_reason: Option<String>,
    /// Invalid and misspelled settings that the addresses would otherwise depend on.
    pub address_warnings: Vec<String>,
    /// `None` if no client port accepts TLS, or no key store is configured.
    pub client_stores: Option<PortStores>,
    /// `None` if HTTPS is not enabled for the admin server, or no key store is configured.
    pub admin_stores: Option<PortStores>,
}

/// The server's files for a port with TLS.
#[derive(Debug)]
pub struct PortStores {
    pub key_store: Store,
    /// The store to present as a client: the one for that role, or else `key_store`.
    pub client_key_store: Store,
    /// Both trust stores: the CA of the servers' certificates may be in either.
    pub trust_stores: Vec<Store>,
    pub is_tls_only: bool,
    pub needs_client_certificate: bool,
}

impl ClientView {
    /// Reads the configuration, and skips invalid settings.
    ///
    /// # Errors
    /// The ports are in a dynamic file that cannot be read.
    pub fn read(inputs: &Inputs) -> Result<ClientView, String> {
        let mut problems = Problems::default();
        let mut settings = Settings::resolve(inputs, &mut problems);
        let has_port = settings.given(&keys::CLIENT_PORT).or(settings.given(&keys::SECURE_CLIENT_PORT)).is_some();
        // With a known port the dynamic file is not needed: the local server can report the other members.
        if !has_port && let Some(path) = settings.text(&keys::DYNAMIC_CONFIG_FILE) {
            user_file::read(path).map_err(|error| format!("dynamicConfigFile={path}: {error}"))?;
        }
        let entries = Entries::read_and_apply(&mut settings);
        let mut errors: Vec<Problem> = problems.errors.into_iter().filter(may_hide_port).collect();
        errors.extend(entries.all.iter().filter_map(Entry::port_problem));
        // The server starts despite a misspelled key, and then has the default port too.
        let misspelled = problems.warnings.iter().filter(|warning| is_misspelled_port(warning));
        let stores = |prefix: &str, is_tls_only: bool, needs_client_certificate: bool| {
            let store_named = |name: &str| store::build(&settings, name, &mut Problems::default());
            let trust_stores =
                ["ssl.trustStore", "ssl.quorum.trustStore"].into_iter().filter_map(store_named).collect();
            let key_store = store_named(&format!("{prefix}keyStore"))?;
            let client_key_store =
                store_named(&format!("{prefix}client.keyStore")).unwrap_or_else(|| key_store.clone());
            Some(PortStores { key_store, client_key_store, trust_stores, is_tls_only, needs_client_certificate })
        };
        let secure = settings.given(&keys::SECURE_CLIENT_PORT).map(|_| entries.secure_addresses(&settings));
        let needs_certificate = settings.is(&keys::SSL_CLIENT_AUTH, "need");
        let is_https_only = settings.is_on(&keys::ADMIN_FORCE_HTTPS);
        let clients_use_tls = secure.is_some() || settings.is_on(&keys::CLIENT_PORT_UNIFICATION);
        let admin_uses_tls = is_https_only || settings.is_on(&keys::ADMIN_PORT_UNIFICATION);
        Ok(ClientView {
            client_stores: if clients_use_tls {
                stores("ssl.", settings.is_tls_only(), needs_certificate)
            } else {
                None
            },
            admin_stores: if admin_uses_tls {
                stores("ssl.quorum.", is_https_only, settings.is_on(&keys::ADMIN_NEED_CLIENT_AUTH))
            } else {
                None
            },
            plaintext: entries.plaintext_addresses(&settings),
            secure,
            guess_reason: entries.guess_reason(&settings, &errors),
            address_warnings: errors.iter().chain(misspelled).map(Problem::to_string).collect(),
        })
    }

    /// Returns `host:port` of each server whose address follows from the file; at least one. Without
    /// `secureClientPort`, these are the plaintext ports even with `uses_tls`.
    ///
    /// # Errors
    /// The port would be a guess, at which another ensemble may listen.
    pub fn addresses(&self, uses_tls: bool) -> Result<&[String], &str> {
        match (&self.secure, &self.guess_reason) {
            (Some(secure), _) if uses_tls => Ok(secure),
            (_, Some(reason)) => Err(reason),
            (_, None) => Ok(&self.plaintext),
        }
    }
}

/// Returns the names of the settings that have a client port, or lead to one.
fn port_settings() -> [&'static str; 3] {
    [keys::CLIENT_PORT.name, keys::SECURE_CLIENT_PORT.name, keys::DYNAMIC_CONFIG_FILE.name]
}

fn may_hide_port(error: &Problem) -> bool {
    match &error.setting_name {
        // If line breaks were lost, the port is in the value of another setting.
        _ if port_settings().iter().any(|name| error.subject.contains(&format!("{name}="))) => true,
        Some(name) => keys::find(name).is_some_and(|key| port_settings().contains(&key.name)),
        // A syntax error discards the whole file.
        None => error.subject.is_empty() && matches!(error.source, Source::File { .. }),
    }
}

fn is_misspelled_port(warning: &Problem) -> bool {
    warning.hint.split([' ', '?']).any(|word| port_settings().contains(&word))
}

/// Returns true if the file has one of ZooKeeper's basic settings, or else mostly known ones. One known name proves
/// nothing: Kafka has `log.segment.bytes` too, Spring has `server.port`, and clients have `ssl.*`.
///
/// If a variable supplies `dataDir`, a server needs nothing from its file, which may then have only comments.
fn is_server_file(bytes: &[u8], has_data_dir: bool) -> bool {
    let entries = properties::parse(&user_file::decode(bytes));
    let (mut known, mut unknown) = (0, 0);
    for entry in entries.unwrap_or_default() {
        let Some(key) = keys::find(&entry.key).filter(|key| !key.family) else {
            unknown += 1;
            continue;
        };
        if matches!(zookeeper_settings::find(key.name), Some((SettingLocation::File, _))) {
            return true;
        }
        known += usize::from(!key.name.starts_with("ssl."));
    }
    known + usize::from(has_data_dir) > unknown
}

/// The `server.N` entries, ordered by ID.
struct Entries {
    all: Vec<Entry>,
}

struct Entry {
    line: Setting,
    /// Host of the quorum address.
    host: String,
    client: Option<Address>,
    /// True for the entry of the server that the configuration belongs to.
    is_local: bool,
}

impl Entries {
    /// Reads the `server.N` entries, and derives the port settings from this server's. If its ID is unknown, another
    /// entry is used instead.
    fn read_and_apply(settings: &mut Settings) -> Entries {
        let ignored = &mut Problems::default();
        let data = settings.text(&keys::DATA_DIR).map(PathBuf::from);
        let local_id = resolve_server_id(settings, data.as_deref(), ignored);
        let entry = |line: &Setting| {
            // Not `Member::parse`, which rejects some IDs and entries that ZooKeeper accepts.
            let raw = RawLine::split(&line.value);
            let host = |text: &str| Some(bare_host(text).to_owned()).filter(|host| !host.is_empty());
            let client = raw.client_address().map(|(text, port)| Address { host: host(text), port });
            let id = line.name.strip_prefix(keys::SERVER.name).and_then(parse_server_id);
            Some(Entry {
                is_local: id.is_some() && id == local_id,
                line: line.clone(),
                host: host(raw.host())?,
                client,
            })
        };
        let is_numbered = |line: &&Setting| id_from_key::<i64>(&line.name).is_some();
        let mut all: Vec<Entry> = settings.members(&keys::SERVER).filter(is_numbered).filter_map(entry).collect();
        // The names are in alphabetical order, so a stable sort by length puts them in numerical order.
        all.sort_by_key(|entry| entry.line.name.len());
        let is_secure = |entry: &&Entry| entry.port().is_none() || entry.port() == settings.tls_entry_port();
        if let Some(entry) = all.iter().find(|entry| entry.is_local).or(all.iter().find(is_secure)).or(all.first()) {
            apply_client_address(settings, &entry.line, entry.client.as_ref(), false, ignored);
        }
        Entries { all }
    }

    /// Returns why the plaintext port is unknown; `None` if it is given, or if the default is the server's port too.
    fn guess_reason(&self, settings: &Settings, port_errors: &[Problem]) -> Option<String> {
        let (path, bytes) = settings.inputs().file.as_ref()?;
        let has_plaintext_port = |entry: &Entry| entry.port().is_some() && entry.port() != settings.tls_entry_port();
        if settings.given(&keys::CLIENT_PORT).is_some() || self.all.iter().any(has_plaintext_port) {
            return None;
        }
        if let Some(error) = port_errors.first() {
            return Some(error.to_string());
        }
        if settings.is_tls_only() {
            return Some(format!("{} has only a TLS port, and no key store; pass --tls-ca FILE", path.display()));
        }
        let has_host = !self.all.is_empty() || settings.given(&keys::CLIENT_PORT_ADDRESS).is_some();
        (!has_host && !is_server_file(bytes, settings.given(&keys::DATA_DIR).is_some()))
            .then(|| format!("{} has no clientPort, dataDir or server.N; pass a server's zoo.cfg", path.display()))
    }

    /// Returns the plaintext addresses. If no entry has a client port and all hosts differ, they share `clientPort`.
    fn plaintext_addresses(&self, settings: &Settings) -> Vec<String> {
        let local = settings.address(&keys::CLIENT_PORT_ADDRESS, &keys::CLIENT_PORT);
        let has_common_port = self.all.iter().all(|entry| entry.port().is_none() && !self.shares_host(entry));
        self.addresses_or_local(&local, |entry| match &entry.client {
            Some(client) if Some(client.port) != settings.tls_entry_port() => Some(entry.connect_address(client)),
            Some(_) => Some(entry.address_with_port(local.port)),
            None => has_common_port.then(|| entry.address_with_port(local.port)),
        })
    }

    /// Returns the TLS addresses. An entry's port is not always one: it may be a plaintext port, even a closed one.
    fn secure_addresses(&self, settings: &Settings) -> Vec<String> {
        let local = settings.address(&keys::SECURE_CLIENT_PORT_ADDRESS, &keys::SECURE_CLIENT_PORT);
        let lists_tls_ports = self.all.iter().any(|entry| entry.port() == Some(local.port));
        self.addresses_or_local(&local, |entry| match (tls_address(&entry.line), &entry.client) {
            _ if entry.is_local && exact_host(&local).is_some() => Some(entry.connect_address(&local)),
            (Some(tls), _) => Some(entry.connect_address(&tls)),
            // The entries list TLS ports if one of them has the local TLS port. Servers that share a host cannot
            // share that port, so their entries are the only source.
            (None, Some(client)) if settings.is_tls_only() => {
                (lists_tls_ports || self.shares_host(entry)).then(|| entry.connect_address(client))
            }
            _ => (entry.is_local || !self.shares_host(entry)).then(|| entry.address_with_port(local.port)),
        })
    }

    fn addresses_or_local(&self, local: &Address, address_of: impl Fn(&Entry) -> Option<String>) -> Vec<String> {
        let found: Vec<String> = self.all.iter().filter_map(address_of).collect();
        if found.is_empty() { vec![address(exact_host(local).unwrap_or("localhost"), local.port)] } else { found }
    }

    fn shares_host(&self, entry: &Entry) -> bool {
        self.all.iter().filter(|other| other.host == entry.host).count() > 1
    }
}

impl Entry {
    fn port(&self) -> Option<u16> {
        self.client.as_ref().map(|client| client.port)
    }

    fn port_problem(&self) -> Option<Problem> {
        let has_client_part = RawLine::split(&self.line.value).client.is_some_and(|text| !text.is_empty());
        // A colon instead of the semicolon makes the client port a third port of the last address.
        let last_address = self.line.value.rsplit([']', '|']).next().unwrap_or_default();
        let has_client_part =
            has_client_part || last_address.split(':').skip(3).any(|field| field.parse::<u16>().is_ok());
        let (reason, hint) = find_comment_or_quotes(&self.line)
            .unwrap_or(("has an invalid client port", "write [host:]port after the semicolon"));
        (has_client_part && self.client.is_none()).then(|| Problem::new(&self.line, reason, hint))
    }

    fn address_with_port(&self, port: u16) -> String {
        address(&self.host, port)
    }

    fn connect_address(&self, client: &Address) -> String {
        address(exact_host(client).unwrap_or(&self.host), client.port)
    }
}

/// Returns the host, unless it is a wildcard address.
fn exact_host(address: &Address) -> Option<&str> {
    address.host.as_deref().filter(|host| !is_wildcard(host))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(lines: &str) -> Result<ClientView, String> {
        let text = format!("ssl.keyStore.location=/k\n{}", lines.replace(' ', "\n"));
        ClientView::read(&Inputs { file: Some(("zoo.cfg".into(), text.into())), ..Inputs::default() })
    }

    #[test]
    fn addresses_and_tls_follow_from_ports_and_entries() {
        for (lines, is_tls_only, plaintext, secure) in [
            ("dataDir=/d", false, "localhost:2181", "localhost:2181"),
            ("clientPort=7 server.1=a:1:2 server.300=b:1:2", false, "a:7 b:7", "a:7 b:7"),
            ("clientPort=7 server.1=a:1:2 server.2=a:3:4", false, "localhost:7", "localhost:7"),
            ("secureClientPort=9 server.1=a:1:2;7 server.2=b:1:2;7", false, "a:7 b:7", "a:9 b:9"),
            ("secureClientPort=9 clientPort=7 server.1=a:1:2;9 server.2=b:1:2;9", false, "a:7 b:7", "a:9 b:9"),
            ("server.1=a:1:2;7;8 server.2=b:1:2;7;9", false, "a:7 b:7", "a:8 b:9"),
            ("secureClientPort=9 secureClientPortAddress=::1", true, "", "[::1]:9"),
            ("secureClientPort=9 server.1=a:1:2 server.2=b:1:2", true, "", "a:9 b:9"),
            ("secureClientPort=9 server.1=a:1:2;8 server.2=b:1:2;c:9", true, "", "a:8 c:9"),
            ("server.1=a:1;7 server.2=b:1;8", false, "a:7 b:8", "a:7 b:8"),
            ("secureClientPort=9 secureClientPortAddress=c server.id=1 server.1=a:1:2", true, "", "c:9"),
            ("server.1=a:1:2;;9 server.2=b:1:2;;9", true, "", "a:9 b:9"),
            ("secureClientPort=9 server.id=1 server.1=a:1:2 server.2=b:1:2;7", true, "", "a:9"),
            ("secureClientPort=9 server.id=1 server.1=a:1:2 server.2=a:3:4;8", true, "", "a:9 a:8"),
        ] {
            let view = view(lines).unwrap();
            assert_eq!(view.client_stores.as_ref().is_some_and(|stores| stores.is_tls_only), is_tls_only, "{lines}");
            assert!(is_tls_only || view.addresses(false).unwrap().join(" ") == plaintext, "{lines}: {view:?}");
            assert_eq!(view.addresses(true).unwrap().join(" "), secure, "{lines}");
        }
    }

    #[test]
    fn the_default_port_is_never_a_guess() {
        for (lines, reason) in [
            ("dataDir=/d clientPort=${PORT}", "clientPort=${PORT}"),
            ("dataDir=/d clientPort=", "is empty"),
            ("dataDir=/d secureClientPort=x", "secureClientPort=x"),
            ("dataDir=C:\\users clientPort=7", "hexadecimal"),
            ("server.1=a:1:2;x server.2=b:1:2;x", "invalid client port"),
            ("server.1=a:1:2:7", "invalid client port"),
            ("secureClientPort=9", "only a TLS port"),
            ("", "has no clientPort"),
            ("server.port=8080", "has no clientPort"),
            ("zookeeper.connect=a:7 log.segment.bytes=1073741824", "has no clientPort"),
        ] {
            let view = view(lines).unwrap();
            assert!(view.addresses(false).is_err_and(|error| error.contains(reason)), "{lines}: {view:?}");
        }
        for (lines, address, warnings) in [
            ("dataDir=/d tickTime=x a=1 b=2 c=3", "localhost:2181", 0),
            ("4lw.commands.whitelist=*", "localhost:2181", 0),
            ("dataDir=/d clientport=7", "localhost:2181", 1),
            ("server.1=a:1:2;x server.2=b:1:2;7", "b:7", 1),
        ] {
            let view = view(lines).unwrap();
            assert_eq!(view.addresses(false).unwrap(), [address], "{lines}");
            assert_eq!(view.address_warnings.len(), warnings, "{lines}");
        }
    }

    #[test]
    fn the_servers_of_a_dynamic_configuration_file_are_found() {
        let directory = tempfile::tempdir().unwrap();
        let dynamic = directory.path().join("zoo.cfg.dynamic");
        let found = || view(&format!("dynamicConfigFile={}", dynamic.display()));
        assert!(found().is_err_and(|error| error.starts_with("dynamicConfigFile=")));
        std::fs::write(&dynamic, "server.1=a:1:2:participant;0.0.0.0:7001\nserver.2=b:1:2:participant;7002\n").unwrap();
        assert_eq!(found().unwrap().addresses(false).unwrap(), ["a:7001", "b:7002"]);
    }

    #[test]
    fn an_entry_with_a_leading_zero_is_local() {
        let (mut config, _) = crate::tests::valid("dataDir=/d\nserver.id=2\nserver.01=a:1:2\nserver.02=b:1:2");
        let entries = super::Entries::read_and_apply(&mut config.settings);
        assert_eq!(entries.all.iter().map(|entry| entry.is_local).collect::<Vec<_>>(), [false, true]);
    }
}

//! Turns the client address in a server's own `server.N` entry into settings. A port that equals `secureClientPort`
//! means TLS.

use crate::address::{Address, bare_host, is_wildcard};
use crate::settings::key_type::{Key, parse_int};
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Setting, Settings, keys};
use ringkeeper_core::server_line::ServerLine;
use std::net::IpAddr;

/// The two settings that make up a listen address.
#[derive(Clone, Copy)]
struct PortKeys {
    host_key: &'static Key,
    port_key: &'static Key,
}

static PLAINTEXT: PortKeys = PortKeys { host_key: &keys::CLIENT_PORT_ADDRESS, port_key: &keys::CLIENT_PORT };
static SECURE: PortKeys = PortKeys { host_key: &keys::SECURE_CLIENT_PORT_ADDRESS, port_key: &keys::SECURE_CLIENT_PORT };

impl Settings {
    /// Returns true if the server has no port for plaintext clients.
    pub fn is_tls_only(&self) -> bool {
        self.given(&keys::SECURE_CLIENT_PORT).is_some()
            && self.given(&keys::CLIENT_PORT).is_none()
            && !self.is_on(&keys::CLIENT_PORT_UNIFICATION)
    }

    /// Returns the port that means TLS in this server's entry.
    pub fn tls_entry_port(&self) -> Option<u16> {
        let port = |key| u16::try_from(parse_int(&self.given(key)?.value)?).ok();
        port(&keys::SECURE_CLIENT_PORT).filter(|secure| *secure != 0 && port(&keys::CLIENT_PORT) != Some(*secure))
    }
}

/// Returns the address after an entry's second semicolon; `None` also for an invalid entry.
pub(super) fn tls_address(entry: &Setting) -> Option<Address> {
    let (host, port) = ServerLine::parse(&entry.value).ok()?.tls_client?;
    Some(Address { host: host.map(str::to_owned), port })
}

/// Derives the plaintext and TLS port settings from this server's `entry`, whose client address is `client`.
pub(super) fn apply_client_address(
    settings: &mut Settings,
    entry: &Setting,
    client: Option<&Address>,
    reconfig: bool,
    problems: &mut Problems,
) {
    let Some(client) = client else { return };
    let tls = tls_address(entry).or_else(|| is_tls_address(settings, client).then(|| client.clone()));
    if tls.as_ref() != Some(client) {
        derive_address(settings, entry, client, PLAINTEXT, reconfig, problems);
    }
    if let Some(Address { host, port }) = tls {
        // The entry has the address that clients use. `secureClientPortAddress` still decides where to listen.
        let host = host.filter(|host| !is_wildcard(host) && settings.given(SECURE.host_key).is_none());
        derive_address(settings, entry, &Address { host, port }, SECURE, false, problems);
    }
}

/// Returns true if the entry's client address is the TLS port. The plaintext port may have the same number on another
/// address of the machine.
fn is_tls_address(settings: &Settings, client: &Address) -> bool {
    let parse_ip = |host: &str| bare_host(host).replace("localhost", "127.0.0.1").parse::<IpAddr>().ok();
    let specific_ip = |host: Option<&str>| parse_ip(host?).filter(|ip| !ip.is_unspecified());
    let plaintext = specific_ip(client.host.as_deref().or(settings.text(PLAINTEXT.host_key)));
    let is_elsewhere =
        plaintext.zip(specific_ip(settings.text(SECURE.host_key))).is_some_and(|(one, other)| one != other);
    settings.tls_entry_port() == Some(client.port) && !is_elsewhere
}

/// Derives the host and port settings from an entry's address, and reports conflicts with given ones. With `reconfig`,
/// the entry may be in ZooKeeper's form, where 0.0.0.0 stands for a port without a host.
fn derive_address(
    settings: &mut Settings,
    entry: &Setting,
    address: &Address,
    PortKeys { host_key, port_key }: PortKeys,
    reconfig: bool,
    problems: &mut Problems,
) {
    const WILDCARD: &str = "0.0.0.0";
    let from = entry.source.to_string();
    match settings.given(port_key) {
        Some(given) if parse_int(&given.value) != Some(i64::from(address.port)) => {
            return problems.reject(Problem::new(
                entry,
                format!("contradicts {}", port_key.name),
                "set the client port in only one place",
            ));
        }
        Some(_) => {}
        None => settings.derive(port_key, address.port.to_string(), &from),
    }
    let Some(host) = address.host.as_deref().or(reconfig.then_some(WILDCARD)) else { return };
    if let Some(given) = settings.given(host_key) {
        let given_host = bare_host(&given.value);
        let is_ip = |host: &str| host.parse::<IpAddr>().is_ok();
        // An address for all interfaces includes the one in the entry, which is more specific.
        if !given_host.eq_ignore_ascii_case(host) && !is_wildcard(given_host) {
            let hint = "set the client address in only one place";
            // A host name may resolve to the other address, so a difference in names causes only a warning.
            if is_wildcard(host) || (is_ip(host) && is_ip(given_host)) {
                return problems.reject(Problem::new(entry, format!("contradicts {}", host_key.name), hint));
            }
            let reason = format!("is ignored: {} ({from}) specifies {host}", entry.name);
            problems.warn(Problem::new(given, reason, hint));
        }
    }
    if !(reconfig && host == WILDCARD) {
        settings.derive(host_key, host.to_owned(), &from);
    }
}

//! Checks whether a server could start on this machine, without starting it.

use super::listeners::resolve_and_bind_quorum_ports;
use crate::error::ServerFailed;
use crate::executor;
use ringkeeper_config::Config;
use std::io;
use std::net::{SocketAddr, UdpSocket};

/// Checks that this machine has at least one of the resolved addresses of each listener. It opens none of their ports,
/// so it does not detect a port that is in use.
///
/// # Errors
/// The error with which the startup would fail.
pub fn check_addresses(config: &Config) -> Result<(), ServerFailed> {
    let try_bind = |address: &SocketAddr| UdpSocket::bind((address.ip(), 0)).map(drop);
    let check_any_local = |addresses: Vec<SocketAddr>| {
        match addresses.iter().map(try_bind).reduce(Result::or) {
            Some(Err(error)) if error.kind() == io::ErrorKind::AddrNotAvailable => Err(error),
            // Other errors say nothing about the address.
            _ => Ok(()),
        }
    };
    for (key, audience, address) in config.listeners() {
        let setting = || config.settings.named(key);
        let resolved = address.resolve().map_err(|source| ServerFailed::Resolve { setting: setting(), source })?;
        let listen_error =
            |source| ServerFailed::Listen { setting: setting(), audience, address: address.to_string(), source };
        check_any_local(resolved).map_err(listen_error)?;
    }
    config
        .ensemble
        .iter()
        .try_for_each(|ensemble| resolve_and_bind_quorum_ports(config, ensemble, check_any_local).map(drop))
}

/// Checks that this machine has the configured runtime and log driver.
///
/// # Errors
/// The error with which the startup would fail.
pub fn check_runtime(config: &Config) -> Result<(), ServerFailed> {
    Ok(executor::choose(config).map(drop)?)
}

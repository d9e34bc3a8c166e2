//! Chooses free loopback ports for the servers.

use anyhow::bail;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, TcpListener};

/// First port of the range that is searched for free ones. The range lies below Linux's default ephemeral ports.
const FIRST_PORT: u16 = 10_000;
/// Number of ports in that range.
const PORT_COUNT: u16 = 22_000;
/// A prime that spreads consecutive seeds (process IDs) over the range, so that concurrent runs rarely collide.
const SEED_STRIDE: u32 = 7919;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ports {
    pub(super) client: u16,
    pub(super) peer: u16,
    pub(super) admin: u16,
}

/// First port of each kind, if the user has chosen it.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct BasePorts {
    pub(super) client: Option<u16>,
    pub(super) admin: Option<u16>,
}

/// Selects the ports of all servers: client and admin ports from their bases on, otherwise free ones. `seed` determines
/// where the search for free ports begins. Fails if a port of the user's choice cannot be bound. No port is reserved,
/// so another process may still take one.
pub(super) fn allocate_ports(
    servers: u8,
    bases: BasePorts,
    seed: u32,
    try_bind: &dyn Fn(u16) -> io::Result<()>,
) -> anyhow::Result<Vec<Ports>> {
    let clients = consecutive_ports(servers, "--client-port", bases.client, try_bind)?;
    let admins = consecutive_ports(servers, "--admin-port", bases.admin, try_bind)?;
    if let Some(port) = clients.iter().find(|port| admins.contains(port)) {
        bail!("port {port} would be both a client port and an admin port; choose base ports at least {servers} apart");
    }
    let start = seed.wrapping_mul(SEED_STRIDE) % u32::from(PORT_COUNT);
    let candidates = (0..PORT_COUNT).map(|n| FIRST_PORT + ((start + u32::from(n)) % u32::from(PORT_COUNT)) as u16);
    let mut free =
        candidates.filter(|port| !clients.contains(port) && !admins.contains(port) && try_bind(*port).is_ok());
    let mut ports = Vec::new();
    for n in 0..usize::from(servers) {
        let client = clients.get(n).copied().or_else(|| free.next());
        let peer = free.next();
        let admin = admins.get(n).copied().or_else(|| free.next());
        let (Some(client), Some(peer), Some(admin)) = (client, peer, admin) else {
            bail!("no free ports on 127.0.0.1")
        };
        ports.push(Ports { client, peer, admin });
    }
    Ok(ports)
}

/// Returns one port per server, starting at `base`. Without a base, the list is empty.
fn consecutive_ports(
    servers: u8,
    flag: &str,
    base: Option<u16>,
    try_bind: &dyn Fn(u16) -> io::Result<()>,
) -> anyhow::Result<Vec<u16>> {
    let Some(base) = base else { return Ok(Vec::new()) };
    let Some(last) = base.checked_add(u16::from(servers) - 1) else {
        bail!("{flag} {base} is too high: {servers} consecutive ports would exceed 65535");
    };
    for port in base..=last {
        let problem = match try_bind(port) {
            Ok(()) => continue,
            Err(error) if error.kind() == ErrorKind::AddrInUse => "is in use".to_owned(),
            Err(error) => format!("cannot be bound: {error}"),
        };
        bail!("port {port} on 127.0.0.1 {problem}; choose another {flag}, or omit the flag");
    }
    Ok((base..=last).collect())
}

/// Binds the port on loopback, and releases it at once.
pub(super) fn try_bind(port: u16) -> io::Result<()> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map(drop)
}

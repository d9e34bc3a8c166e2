//! Chooses the ports, directories and command lines of the servers.

use anyhow::bail;
use std::ffi::OsString;
use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;

/// First port of the range that is searched for free ones. The range lies below the ports that the system uses for
/// outgoing connections.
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

/// Settings that do not change while the servers run.
#[derive(Debug)]
pub(super) struct Plan {
    /// The `ringkeeper` executable.
    pub(super) program: PathBuf,
    /// Directory that holds the data directory and the server log of each server.
    pub(super) dir: PathBuf,
    /// Ports of server 1, 2, …
    pub(super) ports: Vec<Ports>,
    /// True if a server that exits is started again.
    pub(super) restart: bool,
    /// True if the server logs are also copied to standard error.
    pub(super) show_logs: bool,
    /// Additional arguments of every server.
    pub(super) arguments: Vec<OsString>,
}

impl Plan {
    pub(super) fn log_path(&self, id: u8) -> PathBuf {
        self.dir.join(format!("server-{id}.log"))
    }

    /// Returns the addresses of all servers, for clients.
    pub(super) fn connection_string(&self) -> String {
        let addresses: Vec<String> = self.ports.iter().map(|ports| format!("127.0.0.1:{}", ports.client)).collect();
        addresses.join(",")
    }

    /// Returns the arguments that start a server. Settings that the additional arguments may change are given by
    /// `--set`, which can be repeated.
    pub(super) fn command_line(&self, id: u8) -> Vec<OsString> {
        let ports = self.ports[usize::from(id) - 1];
        let mut line: Vec<OsString> = vec!["serve".into(), "--data-dir".into()];
        line.push(self.dir.join(format!("server-{id}")).into());
        let port = ports.client.to_string();
        line.extend(["--client-port-address", "127.0.0.1", "--client-port", &port].map(OsString::from));
        // All clients share one address here.
        line.extend(["--set", "maxClientCnxns=0", "--set", "4lw.commands.whitelist=*"].map(OsString::from));
        let admin = format!("admin.serverPort={}", ports.admin);
        line.extend(["--set", "admin.serverAddress=127.0.0.1", "--set", &admin].map(OsString::from));
        if self.ports.len() > 1 {
            line.extend(["--id".into(), id.to_string().into()]);
            for (n, Ports { client, peer, .. }) in (1..).zip(&self.ports) {
                // The syntax requires an election port, which is not used.
                let member = format!("server.{n}=127.0.0.1:{peer}:{};127.0.0.1:{client}", peer + 1);
                line.extend(["--set".into(), member.into()]);
            }
        }
        line.extend(self.arguments.iter().cloned());
        line
    }
}

/// First port of each kind, if the user has chosen it.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct BasePorts {
    pub(super) client: Option<u16>,
    pub(super) admin: Option<u16>,
}

/// Selects the ports of all servers: client and admin ports from their bases on, otherwise free ones. `seed` determines
/// where the search for free ports begins. Fails if a port of the user's choice is in use.
pub(super) fn allocate_ports(
    servers: u8,
    bases: BasePorts,
    seed: u32,
    is_free: &dyn Fn(u16) -> bool,
) -> anyhow::Result<Vec<Ports>> {
    let clients = consecutive_ports(servers, "--client-port", bases.client, is_free)?;
    let admins = consecutive_ports(servers, "--admin-port", bases.admin, is_free)?;
    if let Some(port) = clients.iter().find(|port| admins.contains(port)) {
        bail!("port {port} would be both a client port and an admin port; choose base ports at least {servers} apart");
    }
    let start = seed.wrapping_mul(SEED_STRIDE) % u32::from(PORT_COUNT);
    let candidates = (0..PORT_COUNT).map(|n| FIRST_PORT + ((start + u32::from(n)) % u32::from(PORT_COUNT)) as u16);
    let mut free = candidates.filter(|port| !clients.contains(port) && !admins.contains(port) && is_free(*port));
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
    is_free: &dyn Fn(u16) -> bool,
) -> anyhow::Result<Vec<u16>> {
    let Some(base) = base else { return Ok(Vec::new()) };
    let Some(last) = base.checked_add(u16::from(servers) - 1) else {
        bail!("{flag} {base} is too high: {servers} consecutive ports would exceed 65535");
    };
    match (base..=last).find(|port| !is_free(*port)) {
        Some(port) => bail!("port {port} on 127.0.0.1 is in use; choose another {flag}, or omit the flag"),
        None => Ok((base..=last).collect()),
    }
}

/// Returns true if the port can be bound on loopback.
pub(super) fn is_free(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
}

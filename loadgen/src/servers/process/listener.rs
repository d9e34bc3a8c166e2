//! Finds the process that listens on a TCP address.

use anyhow::{Context, Result, anyhow, bail};
use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// Returns the process that listens on `server`.
pub fn listening_on(server: SocketAddr) -> Result<u32> {
    // Only addresses of this machine can be bound. Without this check, a local process that listens on the same port of
    // all addresses would be taken for the server of another machine.
    match UdpSocket::bind((server.ip(), 0)) {
        Ok(_) => {}
        Err(error) if error.kind() == ErrorKind::AddrNotAvailable => bail!("{server} is not on this machine"),
        Err(error) => bail!("cannot bind a socket to check that {server} is on this machine: {error}"),
    }
    let mut inodes = BTreeSet::new();
    let mut read_error = None;
    for table in ["tcp", "tcp6"] {
        let path = format!("/proc/net/{table}");
        match fs::read_to_string(&path) {
            Ok(text) => inodes.extend(text.lines().filter_map(|line| listening_inode(line, server))),
            // A kernel without IPv6 has no `tcp6` table.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            // This matters only if the socket is not in the other table.
            Err(error) => read_error = Some(anyhow!(error).context(format!("cannot read {path}"))),
        }
    }
    if inodes.is_empty() {
        if let Some(error) = read_error {
            return Err(error);
        }
        bail!("nothing is listening on {server} in this network namespace");
    }
    let listens = |pid: &u32| socket_inodes(*pid).any(|inode| inodes.contains(&inode));
    let found = processes()?.into_iter().find(listens);
    found.with_context(|| format!("the process that listens on {server} is not visible to this user"))
}

/// Returns the inode from a line of `/proc/net/tcp`, if it is a socket that listens on this address or on all.
fn listening_inode(line: &str, server: SocketAddr) -> Option<u64> {
    const LISTEN: &str = "0A";
    let fields: Vec<&str> = line.split_ascii_whitespace().collect();
    let (local, state, inode) = (fields.get(1)?, fields.get(3)?, fields.get(9)?);
    let (ip, port) = local.split_once(':')?;
    let ip = parse_address(ip)?;
    let matches_ip = ip == server.ip().to_canonical() || ip.is_unspecified();
    let is_match = *state == LISTEN && matches_ip && u16::from_str_radix(port, 16).ok()? == server.port();
    if is_match { inode.parse().ok() } else { None }
}

/// Reads an address as `/proc/net` prints it: words of four bytes, each in the byte order of the machine.
fn parse_address(hex: &str) -> Option<IpAddr> {
    let word = |at: usize| Some(u32::from_str_radix(hex.get(at * 8..at * 8 + 8)?, 16).ok()?.to_ne_bytes());
    match hex.len() {
        8 => Some(Ipv4Addr::from(word(0)?).into()),
        32 => {
            let bytes: [u8; 16] = [word(0)?, word(1)?, word(2)?, word(3)?].concat().try_into().ok()?;
            Some(Ipv6Addr::from(bytes).to_canonical())
        }
        _ => None,
    }
}

fn processes() -> Result<Vec<u32>> {
    let entries = fs::read_dir("/proc").context("cannot list /proc")?;
    Ok(entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()).collect())
}

/// Returns the inodes of a process's sockets; none if it is gone, or another user's.
fn socket_inodes(pid: u32) -> impl Iterator<Item = u64> {
    let links = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten();
    links.filter_map(|entry| {
        let link = fs::read_link(entry.ok()?.path()).ok()?;
        link.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn a_listening_socket_leads_to_its_process() {
        let ours = std::process::id();
        for (bound, asked) in [("127.0.0.1:0", "127.0.0.1"), ("0.0.0.0:0", "127.0.0.1"), ("[::]:0", "127.0.0.1")] {
            let Ok(listener) = TcpListener::bind(bound) else { continue };
            let port = listener.local_addr().unwrap().port();
            assert_eq!(listening_on(SocketAddr::new(asked.parse().unwrap(), port)).unwrap(), ours, "{bound}");
        }
    }

    #[test]
    fn unused_port_and_remote_address_get_distinct_errors() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        drop(listener);
        assert!(listening_on(address).unwrap_err().to_string().contains("nothing is listening"));
        // An address for documentation: no machine has it (RFC 5737).
        let elsewhere = listening_on("192.0.2.1:2181".parse().unwrap()).unwrap_err();
        assert!(elsewhere.to_string().contains("not on this machine"), "{elsewhere}");
    }

    #[test]
    fn only_sockets_listening_on_the_address_match() {
        let line = |local: &str, state: &str| format!("  1: {local} 00000000:0000 {state} 0:0 0:0 00 0 0 4711 1");
        let loopback = u32::from_ne_bytes([127, 0, 0, 1]);
        let server: SocketAddr = "127.0.0.1:2181".parse().unwrap();
        let local = |ip: u32, port: u16| format!("{ip:08X}:{port:04X}");
        assert_eq!(listening_inode(&line(&local(loopback, 2181), "0A"), server), Some(4711));
        assert_eq!(listening_inode(&line(&local(0, 2181), "0A"), server), Some(4711));
        assert_eq!(listening_inode(&line(&local(loopback, 2182), "0A"), server), None, "another port");
        assert_eq!(listening_inode(&line(&local(loopback, 2181), "01"), server), None, "a connection");
        let other = u32::from_ne_bytes([10, 0, 0, 1]);
        assert_eq!(listening_inode(&line(&local(other, 2181), "0A"), server), None, "another address");
        assert_eq!(listening_inode("  sl  local_address rem_address   st", server), None, "the heading");
    }
}

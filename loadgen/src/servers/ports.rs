//! Finds free TCP ports on loopback.

use anyhow::{Result, bail};
use std::net::TcpListener;
use std::sync::atomic::{AtomicU32, Ordering};

/// Returns ports that are free now, without reserving them. They are below Linux's default ephemeral range, so that
/// no outgoing connection takes one before the server listens.
pub(super) fn free_ports(count: usize) -> Result<Vec<u16>> {
    static ATTEMPTS: AtomicU32 = AtomicU32::new(0);
    const FIRST_PORT: u32 = 10_000;
    const PORT_COUNT: u32 = 22_000;
    const PID_STRIDE: u32 = 7919;
    let mut listeners = Vec::new();
    for _ in 0..PORT_COUNT {
        // The prime stride makes processes with close IDs search far apart. The counter only has to yield distinct
        // values, so relaxed ordering is enough.
        let n = std::process::id().wrapping_mul(PID_STRIDE).wrapping_add(ATTEMPTS.fetch_add(1, Ordering::Relaxed));
        // All listeners are held until the last port is found, so the ports differ.
        if let Ok(port) = u16::try_from(FIRST_PORT + n % PORT_COUNT)
            && let Ok(listener) = TcpListener::bind(("127.0.0.1", port))
        {
            listeners.push((port, listener));
        }
        if listeners.len() == count {
            return Ok(listeners.into_iter().map(|(port, _)| port).collect());
        }
    }
    bail!("cannot find {count} free ports on loopback")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_differ_and_are_free() {
        let mut ports = free_ports(9).unwrap();
        assert!(ports.iter().all(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()));
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 9);
    }
}

//! Tracks which server is the leader.

use crate::servers::role::{Role, query_role};
use loadgen_driver::security::Security;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Current leader, if it is known.
pub(super) type Leader = Arc<Mutex<Option<SocketAddr>>>;

/// Polls the servers for the leader once a second, in a background thread that exits when `leader` is dropped or
/// `query_roles` returns `None`. If the thread cannot be started, the leader stays unknown.
pub(super) fn track_leader(servers: &[SocketAddr], security: &Security, leader: &Leader) {
    let servers = BTreeSet::from_iter(servers.iter().copied());
    let leader = Arc::downgrade(leader);
    let security = security.clone();
    let _ = std::thread::Builder::new().name("lookout".into()).spawn(move || {
        while let Some(roles) = query_roles(&servers, &security) {
            let Some(leader) = leader.upgrade() else { return };
            let current = servers.iter().zip(roles).find(|(_, role)| *role == Role::Leader);
            *leader.lock().unwrap_or_else(PoisonError::into_inner) = current.map(|(server, _)| *server);
            drop(leader);
            std::thread::sleep(Duration::from_secs(1));
        }
    });
}

/// Returns the roles of the servers; `None` if no leader can be found, because each server is standalone or does not
/// allow `srvr`.
fn query_roles(servers: &BTreeSet<SocketAddr>, security: &Security) -> Option<Vec<Role>> {
    let roles: Vec<Role> = servers.iter().map(|server| query_role(*server, security)).collect();
    (!roles.iter().all(|role| matches!(role, Role::Forbidden | Role::Standalone))).then_some(roles)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::TcpListener;
    use std::time::Instant;

    /// Starts a server that sends this response to every four-letter command.
    fn server_replying(response: &'static str) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = stream.unwrap();
                let _ = stream.read_exact(&mut [0; 4]);
                let _ = stream.write_all(response.as_bytes());
            }
        });
        address
    }

    #[test]
    fn leader_is_tracked_and_polling_stops_if_srvr_is_not_whitelisted() {
        let (follower, leader) = (server_replying("Mode: follower\n"), server_replying("Mode: leader\n"));
        let (found, started_at) = (Leader::default(), Instant::now());
        track_leader(&[follower, leader, leader], &Security::default(), &found);
        while found.lock().unwrap().is_none() {
            assert!(started_at.elapsed() < Duration::from_secs(60), "no leader was found");
            std::thread::sleep(Duration::from_millis(5));
        }
        assert_eq!(*found.lock().unwrap(), Some(leader));
        let forbidden = server_replying("srvr is not executed because it is not in the whitelist.\n");
        while query_roles(&[forbidden].into(), &Security::default()).is_some() {
            assert!(started_at.elapsed() < Duration::from_secs(60), "polling would never stop");
        }
        assert!(query_roles(&[forbidden, follower].into(), &Security::default()).is_some());
    }
}

//! Checks that a fault had an effect. A fault command that does nothing would otherwise look like an excellent result.

use crate::arguments::server_list::Server;
use crate::servers::four_letter::send_command;
use crate::servers::role::Role;
use anyhow::{Result, bail};
use ringkeeper_client::four_letter::Fields;
use std::net::SocketAddr;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// Pause between two checks of the target.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Queries of each server in the search for a new leader. A busy server may miss the timeout of one.
const QUERY_ATTEMPTS: usize = 3;

/// A server's state, as `srvr` reports it.
#[derive(Clone, PartialEq, Eq, Debug)]
struct ServerState {
    role: Role,
    zxid: Option<u64>,
    /// Packets received since the process started.
    received: Option<u64>,
}

impl ServerState {
    /// Sends `srvr`. A failed query counts as an empty response, which means that the server is not serving.
    fn query(server: &Server) -> ServerState {
        ServerState::parse(&send_command(server.address, &server.security, "srvr").unwrap_or_default())
    }

    fn parse(srvr: &str) -> ServerState {
        let fields = Fields::from_srvr(srvr);
        ServerState { role: Role::parse(srvr), zxid: fields.zxid(), received: fields.number("Received") }
    }

    /// Returns the epoch, which is the upper half of the zxid.
    fn epoch(&self) -> Option<u64> {
        self.zxid.map(|zxid| zxid >> 32)
    }
}

/// The ensemble before a fault.
#[derive(Clone, Debug)]
pub struct StateBeforeFault {
    servers: Vec<Server>,
    leader: usize,
    target: usize,
    states: Vec<ServerState>,
    /// End of the messages about a fault without an effect.
    hint: &'static str,
}

impl StateBeforeFault {
    /// Queries all servers. `leader` and `target` are indices into `servers`.
    pub fn query(servers: &[Server], leader: usize, target: usize, hint: &'static str) -> StateBeforeFault {
        let servers = servers.to_vec();
        let states = servers.iter().map(ServerState::query).collect();
        StateBeforeFault { servers, leader, target, states, hint }
    }

    /// Fails unless another server leads now, or the epoch has risen. The former leader is skipped: it may be paused.
    pub fn require_new_leader(&self) -> Result<()> {
        let others = self.servers.iter().enumerate().filter(|(index, _)| *index != self.leader);
        let mut queries = others.cycle().take(QUERY_ATTEMPTS * (self.servers.len() - 1));
        if queries.any(|(_, server)| self.indicates_election(&ServerState::query(server))) {
            return Ok(());
        }
        bail!(
            "no failover happened: {} is still the leader, in the same epoch; check the fault command{}",
            self.servers[self.leader],
            self.hint
        )
    }

    fn newest_epoch(&self) -> Option<u64> {
        self.states.iter().filter_map(ServerState::epoch).max()
    }

    /// Returns true if a former follower leads now, or is in a newer epoch than any server was before the fault.
    fn indicates_election(&self, other: &ServerState) -> bool {
        let epoch_before = self.newest_epoch();
        other.role == Role::Leader || epoch_before.is_some() && other.epoch() > epoch_before
    }

    /// Returns true if the target is not serving, has restarted, has a new role or epoch, or lacks what the leader had
    /// one poll ago.
    fn indicates_effect(&self, target: &ServerState, leader_zxid: Option<u64>) -> bool {
        let before = &self.states[self.target];
        let is_known_less = |a: Option<u64>, b: Option<u64>| a.zip(b).is_some_and(|(a, b)| a < b);
        // The target was serving before the fault, so any other role means that the query failed.
        let has_new_role = before.role.serves() && target.role != before.role;
        let has_new_epoch = is_known_less(self.newest_epoch(), target.epoch());
        let is_lagging = is_known_less(target.zxid, leader_zxid);
        !target.role.serves()
            || has_new_role
            || is_known_less(target.received, before.received)
            || has_new_epoch
            || is_lagging
    }

    /// Starts to watch the target for any effect.
    pub fn watch(self) -> EffectWatch {
        let (stop_sender, stop_receiver) = channel::<()>();
        let (target, hint) = (self.servers[self.target].address, self.hint);
        let thread = std::thread::spawn(move || {
            let mut leader_zxid = None;
            loop {
                let is_last_poll = stop_receiver.recv_timeout(POLL_INTERVAL) != Err(RecvTimeoutError::Timeout);
                if is_last_poll {
                    // The last poll may follow the previous one at once, so lag is no sign of an effect.
                    leader_zxid = None;
                }
                let affected = self.indicates_effect(&ServerState::query(&self.servers[self.target]), leader_zxid);
                if affected || is_last_poll {
                    return affected || self.require_new_leader().is_ok();
                }
                leader_zxid = ServerState::query(&self.servers[self.leader]).zxid;
            }
        });
        EffectWatch { target, hint, stop_sender, thread }
    }
}

/// Polls the target of a fault command in a thread.
#[derive(Debug)]
pub struct EffectWatch {
    target: SocketAddr,
    hint: &'static str,
    /// Dropping this makes the thread poll once more and exit.
    stop_sender: Sender<()>,
    /// Returns true if it saw an effect.
    thread: JoinHandle<bool>,
}

impl EffectWatch {
    /// Waits for one last poll. Fails unless an effect on the target, or an election, was seen.
    pub fn finish(self) -> Result<()> {
        drop(self.stop_sender);
        let Ok(saw_effect) = self.thread.join() else {
            bail!("the effect of the fault is unknown: the thread that polled {} panicked", self.target);
        };
        if saw_effect {
            return Ok(());
        }
        bail!(
            "the fault had no effect: {} kept serving and stayed in sync with the ensemble throughout; \
             check the fault command{}",
            self.target,
            self.hint
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(mode: &str, zxid: &str, received: u32) -> ServerState {
        ServerState::parse(&format!("Received: {received}\nZxid: 0x{zxid}\nMode: {mode}\n"))
    }

    fn before() -> StateBeforeFault {
        let states = vec![state("leader", "200000005", 50), state("follower", "100000009", 50)];
        StateBeforeFault { servers: Vec::new(), leader: 0, target: 1, states, hint: "" }
    }

    #[test]
    fn an_election_shows_as_a_new_leader_or_a_new_epoch() {
        assert!(before().indicates_election(&state("leader", "200000005", 60)), "ClickHouse Keeper has no epochs");
        assert!(before().indicates_election(&state("follower", "300000001", 60)), "the same server may win again");
        assert!(!before().indicates_election(&state("follower", "200000099", 60)));
        assert!(!before().indicates_election(&ServerState::parse("")));
    }

    #[test]
    fn a_failed_query_before_the_fault_is_not_an_effect() {
        let mut before = before();
        before.states[before.target] = ServerState::parse("");
        assert!(!before.indicates_effect(&state("follower", "200000030", 60), None));
        assert!(before.indicates_effect(&ServerState::parse(""), None));
    }

    #[test]
    fn a_follower_is_affected_if_it_is_down_restarted_or_stalled() {
        let affected = |target: ServerState| before().indicates_effect(&target, Some(0x2_0000_0020));
        assert!(!affected(state("follower", "200000030", 60)));
        assert!(affected(ServerState::parse("")));
        assert!(affected(state("follower", "200000030", 3)));
        assert!(affected(state("follower", "200000010", 60)));
    }
}

//! The ZooKeeper ensemble that is taken over: its servers, and who leads them.

use super::dial::{Dialler, Stream};
use anyhow::Context as _;
use ringkeeper_config::Origin;
use ringkeeper_zookeeper::observer::{Vote, find_leader, request_vote};
use std::io;
use std::net::TcpStream;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

/// Read timeout while joining, during which the leader may serialize a snapshot and wait for its quorum.
const JOIN_TIMEOUT: Duration = Duration::from_secs(120);
/// Read timeout for a server's vote.
const VOTE_TIMEOUT: Duration = Duration::from_secs(5);
/// On the election port, ZooKeeper accepts connections only from servers with a higher ID than its own.
const OBSERVER_ID_BASE: i64 = 1 << 40;
/// Number of server IDs through which the vote requests of one observer rotate.
const CALLER_IDS: i64 = 16;
/// Gap between those IDs. It exceeds every observer number, so two observers never share an ID.
const CALLER_ID_STRIDE: i64 = 1 << 16;

#[derive(Clone, Debug)]
pub struct OldEnsemble {
    pub servers: Vec<Origin>,
    /// The server ID under which this process joins as an observer.
    pub observer_id: i64,
    dialler: Dialler,
}

impl OldEnsemble {
    /// `observer` distinguishes the observers of one ensemble.
    pub fn new(servers: Vec<Origin>, observer: u16, dialler: Dialler) -> OldEnsemble {
        OldEnsemble { servers, observer_id: OBSERVER_ID_BASE + i64::from(observer), dialler }
    }

    /// Requests every server's vote, in parallel.
    pub fn request_votes(&self) -> Vec<io::Result<Vote>> {
        // ZooKeeper keeps one connection for each server ID, and several threads may ask at once.
        static ROUNDS: AtomicI64 = AtomicI64::new(0);
        let caller_id = self.observer_id + (ROUNDS.fetch_add(1, Ordering::Relaxed) % CALLER_IDS) * CALLER_ID_STRIDE;
        let request_from = |origin: &Origin| {
            let (stream, socket) = self.dialler.connect(&origin.host, origin.election)?;
            socket.set_read_timeout(Some(VOTE_TIMEOUT))?;
            let mut initiator = self.dialler.initiator(&origin.host);
            request_vote(stream, caller_id, initiator.as_deref_mut().map(|initiator| initiator as _))
        };
        std::thread::scope(|scope| {
            let threads: Vec<_> = self.servers.iter().map(|origin| scope.spawn(move || request_from(origin))).collect();
            // Joining fails only after a panic, which the thread has already printed.
            let no_response = |_| Err(io::Error::other("no response"));
            threads.into_iter().map(|thread| thread.join().unwrap_or_else(no_response)).collect()
        })
    }

    /// Returns the servers that reply, reject this server, or accept a connection and stay silent, like a paused one.
    /// A proxy in front of a stopped server closes the connection instead. A running server that is unreachable is not
    /// found.
    pub fn probe_running(&self) -> Vec<&Origin> {
        use io::ErrorKind::{ConnectionReset, InvalidData, PermissionDenied, UnexpectedEof, WouldBlock};
        let failed_with = |vote: &io::Result<Vote>, kinds: &[io::ErrorKind]| {
            vote.as_ref().is_err_and(|error| kinds.contains(&error.kind()))
        };
        let is_running =
            |vote: &io::Result<Vote>| vote.is_ok() || failed_with(vote, &[WouldBlock, InvalidData, PermissionDenied]);
        let first = self.request_votes();
        // A running server closes a connection, too, if another one comes under the same server ID.
        let is_unclear = first.iter().any(|vote| failed_with(vote, &[UnexpectedEof, ConnectionReset]));
        let second = if is_unclear { self.request_votes() } else { Vec::new() };
        let found =
            (0..first.len()).filter(|index| is_running(&first[*index]) || second.get(*index).is_some_and(is_running));
        found.map(|index| &self.servers[index]).collect()
    }

    /// Connects to the leader as a learner does. Also returns a handle to the socket, for setting timeouts and shutting
    /// it down.
    pub fn connect_to_leader(&self) -> anyhow::Result<(&Origin, Box<dyn Stream>, TcpStream)> {
        let votes = self.request_votes();
        let errors = self.servers.iter().zip(&votes);
        let errors = errors.filter_map(|(origin, vote)| Some(format!("{origin}: {}", vote.as_ref().err()?)));
        let errors: Vec<String> = errors.collect();
        let votes: Vec<Option<Vote>> = votes.into_iter().map(Result::ok).collect();
        let leader = find_leader(&votes).map(|index| &self.servers[index]).with_context(|| {
            let errors = if errors.is_empty() { String::new() } else { format!(" ({})", errors.join("; ")) };
            format!("no leader is recognized by a majority of the ZooKeeper servers{errors}")
        })?;
        let (stream, socket) = self.dialler.connect_to_leader(leader).with_context(|| leader.to_string())?;
        socket.set_read_timeout(Some(JOIN_TIMEOUT))?;
        Ok((leader, stream, socket))
    }
}

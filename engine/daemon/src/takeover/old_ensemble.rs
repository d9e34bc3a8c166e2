//! The ZooKeeper ensemble that is taken over: its servers, and who leads them.

use super::dial::{Dialler, Stream};
use anyhow::Context as _;
use ringkeeper_config::Origin;
use ringkeeper_zookeeper_observer::{Vote, find_leader, request_vote};
use std::io;
use std::net::TcpStream;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

/// Time that a leader has for its state and its quorum.
const JOINS_WITHIN: Duration = Duration::from_secs(120);
/// Time that a server has for its vote.
const VOTES_WITHIN: Duration = Duration::from_secs(5);
/// ZooKeeper compares the numbers of servers, and lets only the higher one ask.
const ABOVE_ALL: i64 = 1 << 40;

#[derive(Clone, Debug)]
pub struct OldEnsemble {
    pub servers: Vec<Origin>,
    /// Number of the observer that this process is.
    pub own: i64,
    dialler: Dialler,
}

impl OldEnsemble {
    /// `observer` distinguishes the observers of one ensemble.
    pub fn new(servers: Vec<Origin>, observer: u16, dialler: Dialler) -> OldEnsemble {
        OldEnsemble { servers, own: ABOVE_ALL + i64::from(observer), dialler }
    }

    /// Asks all servers for the leader.
    pub fn votes(&self) -> Vec<io::Result<Vote>> {
        // ZooKeeper keeps one connection for each number, and several threads may ask at once.
        static ASKED: AtomicI64 = AtomicI64::new(0);
        let own = self.own + (ASKED.fetch_add(1, Ordering::Relaxed) % 16) * (1 << 16);
        let vote = |origin: &Origin| {
            let (stream, socket) = self.dialler.connect(&origin.host, origin.election)?;
            socket.set_read_timeout(Some(VOTES_WITHIN))?;
            let mut login = self.dialler.login(&origin.host);
            request_vote(stream, own, login.as_deref_mut().map(|login| login as _))
        };
        std::thread::scope(|scope| {
            let asked: Vec<_> = self.servers.iter().map(|origin| scope.spawn(move || vote(origin))).collect();
            let no_answer = |_| Err(io::Error::other("no response"));
            asked.into_iter().map(|vote| vote.join().unwrap_or_else(no_answer)).collect()
        })
    }

    /// Returns the servers that vote, reject this server, or accept a connection and stay silent, as a paused one does. A proxy in
    /// front of a stopped server closes the connection instead.
    pub fn running(&self) -> Vec<&Origin> {
        use io::ErrorKind::{ConnectionReset, InvalidData, PermissionDenied, UnexpectedEof, WouldBlock};
        let has = |vote: &io::Result<Vote>, kinds: &[io::ErrorKind]| {
            vote.as_ref().is_err_and(|error| kinds.contains(&error.kind()))
        };
        let runs = |vote: &io::Result<Vote>| vote.is_ok() || has(vote, &[WouldBlock, InvalidData, PermissionDenied]);
        let first = self.votes();
        // A running server closes a connection, too, if another one comes under the same number.
        let is_unclear = first.iter().any(|vote| has(vote, &[UnexpectedEof, ConnectionReset]));
        let second = if is_unclear { self.votes() } else { Vec::new() };
        let found = (0..first.len()).filter(|at| runs(&first[*at]) || second.get(*at).is_some_and(runs));
        found.map(|at| &self.servers[at]).collect()
    }

    /// Connects to the leader as a learner does. The second connection is the same one, for its timeouts and its end.
    pub fn connect_to_leader(&self) -> anyhow::Result<(&Origin, Box<dyn Stream>, TcpStream)> {
        let votes = self.votes();
        let silent = self.servers.iter().zip(&votes);
        let silent = silent.filter_map(|(origin, vote)| Some(format!("{origin}: {}", vote.as_ref().err()?)));
        let silent: Vec<String> = silent.collect();
        let votes: Vec<Option<Vote>> = votes.into_iter().map(Result::ok).collect();
        let leader = find_leader(&votes).map(|at| &self.servers[at]).with_context(|| {
            let silent = if silent.is_empty() { String::new() } else { format!(" ({})", silent.join("; ")) };
            format!("no leader is recognized by a majority of the ZooKeeper servers{silent}")
        })?;
        let (stream, socket) = self.dialler.leader(leader).with_context(|| leader.to_string())?;
        socket.set_read_timeout(Some(JOINS_WITHIN))?;
        Ok((leader, stream, socket))
    }
}

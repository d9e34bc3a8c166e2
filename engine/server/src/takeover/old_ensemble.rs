//! The ZooKeeper ensemble that is taken over: its servers, and who leads them.

use super::dial::{Dialler, Stream};
use crate::config::Origin;
use anyhow::Context as _;
use ringkeeper_zookeeper_observer::{Vote, ask, elected};
use std::collections::BTreeSet;
use std::io;
use std::net::TcpStream;
use std::time::Duration;

/// Time that a leader has for its state and its quorum.
const JOINS_WITHIN: Duration = Duration::from_secs(120);
/// ZooKeeper compares the numbers of servers, and lets only the higher one ask.
const ABOVE_ALL: i64 = 1 << 40;

#[derive(Clone, Debug)]
pub(crate) struct OldEnsemble {
    pub(crate) servers: Vec<Origin>,
    /// Number of the observer that this process is.
    pub(crate) own: i64,
    dialler: Dialler,
}

impl OldEnsemble {
    /// `observer` distinguishes the observers of one ensemble.
    pub(crate) fn new(servers: Vec<Origin>, observer: u16, dialler: Dialler) -> OldEnsemble {
        OldEnsemble { servers, own: ABOVE_ALL + i64::from(observer), dialler }
    }

    /// Asks all servers for the leader.
    pub(crate) fn votes(&self) -> Vec<io::Result<Vote>> {
        let vote = |origin: &Origin| {
            let (stream, _) = self.dialler.connect(&origin.host, origin.election)?;
            let mut login = self.dialler.login(&origin.host);
            ask(stream, self.own, login.as_deref_mut().map(|login| login as _))
        };
        std::thread::scope(|scope| {
            let asked: Vec<_> = self.servers.iter().map(|origin| scope.spawn(move || vote(origin))).collect();
            let no_answer = |_| Err(io::Error::other("no response"));
            asked.into_iter().map(|vote| vote.join().unwrap_or_else(no_answer)).collect()
        })
    }

    /// Connects to the leader as a learner does. The second connection is the same one, for its timeouts and its end.
    pub(crate) fn connect_to_leader(&self) -> anyhow::Result<(&Origin, Box<dyn Stream>, TcpStream)> {
        let votes = self.votes();
        let silent = self.servers.iter().zip(&votes);
        let silent = silent.filter_map(|(origin, vote)| Some(format!("{origin}: {}", vote.as_ref().err()?)));
        let silent: Vec<String> = silent.collect();
        let votes: Vec<Option<Vote>> = votes.into_iter().map(Result::ok).collect();
        let leader = elected(&votes).map(|at| &self.servers[at]).with_context(|| {
            let silent = if silent.is_empty() { String::new() } else { format!(" ({})", silent.join("; ")) };
            format!("no leader is recognized by a majority of the ZooKeeper servers{silent}")
        })?;
        let (stream, socket) = self.dialler.leader(leader).with_context(|| leader.to_string())?;
        socket.set_read_timeout(Some(JOINS_WITHIN))?;
        Ok((leader, stream, socket))
    }
}

/// Returns the numbers of the voters in a membership, as the servers of 3.5 and later send it.
pub(super) fn voters(membership: &str) -> BTreeSet<i64> {
    let voter = |line: &str| {
        let (number, address) = line.trim().strip_prefix("server.")?.split_once('=')?;
        let observes = address.split(';').next().is_some_and(|address| address.trim_end().ends_with(":observer"));
        if observes { None } else { number.parse().ok() }
    };
    membership.lines().filter_map(voter).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_are_those_that_do_not_observe() {
        let membership = "server.1=a:2888:3888:participant;0.0.0.0:2181\nserver.2=b:2888:3888;2181\n\
                          server.5=c:2888:3888:observer;0.0.0.0:2181\nversion=100000000";
        assert_eq!(voters(membership), BTreeSet::from([1, 2]));
        assert_eq!(voters(""), BTreeSet::new());
    }
}

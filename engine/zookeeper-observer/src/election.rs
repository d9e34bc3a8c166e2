//! A server's vote. Servers tell it to anybody at their election port, if the asker's number is above their own; otherwise they
//! hang up and dial back.
//!
//! Source: `FastLeaderElection`, `QuorumCnxManager`.

use crate::login::log_in;
use crate::packet::{buffer, int, long};
use ringkeeper_core::sasl::Initiator;
use std::io::{self, Read, Write};

/// Version of the greeting: the sender's address follows its number.
const GREETING: i64 = -65536;
/// Bytes of a vote in all versions; newer ones add their membership.
const VOTE: i32 = 40;

/// State of a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    Looking,
    Following,
    Leading,
    Observing,
}

/// Answer of a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Vote {
    pub state: State,
    /// Number of the leader, or of the server that this one would elect.
    pub leader: i64,
    pub zxid: i64,
    pub epoch: i64,
    /// Members of the ensemble, as in `zoo.cfg`; `None` before 3.5.
    pub membership: Option<String>,
}

/// Asks a server for its vote. `own` is the asker's number, and must be above those of the ensemble. `login` is for servers that want
/// one.
pub fn request_vote(mut stream: impl Read + Write, own: i64, login: Option<&mut dyn Initiator>) -> io::Result<Vote> {
    // Nobody dials this address: it only has to have the right form.
    let address = b"127.0.0.1:1";
    let mut bytes = Vec::new();
    bytes.extend_from_slice(&GREETING.to_be_bytes());
    bytes.extend_from_slice(&own.to_be_bytes());
    bytes.extend_from_slice(&(address.len() as i32).to_be_bytes());
    bytes.extend_from_slice(address);
    if let Some(login) = login {
        stream.write_all(&bytes)?;
        log_in(&mut stream, login)?;
        bytes.clear();
    }
    bytes.extend_from_slice(&VOTE.to_be_bytes());
    bytes.extend_from_slice(&0_i32.to_be_bytes());
    for field in [own, 0, 0, 0] {
        bytes.extend_from_slice(&field.to_be_bytes());
    }
    bytes.extend_from_slice(&0_i32.to_be_bytes());
    stream.write_all(&bytes)?;
    stream.flush()?;
    let bytes = buffer(&mut stream)?.unwrap_or_default();
    let from = &mut &bytes[..];
    let state = match int(from)? {
        0 => State::Looking,
        1 => State::Following,
        2 => State::Leading,
        3 => State::Observing,
        other => return Err(io::Error::new(io::ErrorKind::InvalidData, format!("unknown election state {other}"))),
    };
    let (leader, zxid) = (long(from)?, long(from)?);
    let (_round, epoch) = (long(from)?, long(from)?);
    let version = if from.is_empty() { 0 } else { int(from)? };
    let membership = if version > 1 { buffer(from)? } else { None };
    let membership = membership.map(|text| String::from_utf8_lossy(&text).into_owned());
    Ok(Vote { state, leader, zxid, epoch, membership })
}

/// Returns the place of the leader among the servers that were asked, if a majority of them names it. A server that did not
/// answer has no vote.
pub fn find_leader(votes: &[Option<Vote>]) -> Option<usize> {
    let has_leader = |vote: &&Vote| matches!(vote.state, State::Following | State::Leading);
    votes.iter().position(|vote| {
        let Some(leading) = vote.as_ref().filter(|vote| vote.state == State::Leading) else { return false };
        let named = votes.iter().flatten().filter(has_leader).filter(|vote| vote.leader == leading.leader);
        named.count() * 2 > votes.len()
    })
}

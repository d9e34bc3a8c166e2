//! Finds the leader by requesting the servers' votes. A server responds on its election port to any peer with a higher
//! ID than its own. It disconnects a peer with a lower ID, and dials back.
//!
//! Source: `FastLeaderElection`, `QuorumCnxManager`.

use super::jute::{read_buffer, read_int, read_long};
use super::login::log_in;
use ringkeeper_core::sasl::Initiator;
use std::io::{self, Read, Write};

/// Protocol version of the handshake in which the sender's address follows its ID.
const PROTOCOL_VERSION: i64 = -65536;
/// Length of the part of a vote that all versions have; newer ones append their membership.
const VOTE_LEN: i32 = 40;
/// Format version of a vote without optional fields.
const BASIC_VOTE_VERSION: i32 = 0;
/// First format version in which a vote has the membership.
const MEMBERSHIP_VOTE_VERSION: i32 = 2;

// States on the wire, from `QuorumPeer.ServerState`.
const LOOKING: i32 = 0;
const FOLLOWING: i32 = 1;
const LEADING: i32 = 2;
const OBSERVING: i32 = 3;

/// State of a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    Looking,
    Following,
    Leading,
    Observing,
}

/// A server's response in an election.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Vote {
    pub state: State,
    /// ID of the leader, or of the candidate that this server votes for.
    pub leader: i64,
    pub zxid: i64,
    pub epoch: i64,
    /// Members of the ensemble, as in `zoo.cfg`; `None` before 3.5.
    pub membership: Option<String>,
}

/// Requests a server's vote. `observer_id` must be higher than all IDs in the ensemble. `initiator` is needed if the
/// server requires SASL.
pub fn request_vote(
    mut stream: impl Read + Write,
    observer_id: i64,
    initiator: Option<&mut dyn Initiator>,
) -> io::Result<Vote> {
    // Nobody dials this address: it only has to have the right form.
    let address = b"127.0.0.1:1";
    let mut bytes = Vec::new();
    bytes.extend_from_slice(&PROTOCOL_VERSION.to_be_bytes());
    bytes.extend_from_slice(&observer_id.to_be_bytes());
    bytes.extend_from_slice(&(address.len() as i32).to_be_bytes());
    bytes.extend_from_slice(address);
    if let Some(initiator) = initiator {
        stream.write_all(&bytes)?;
        log_in(&mut stream, initiator)?;
        bytes.clear();
    }
    // A vote for itself: the state LOOKING; candidate, zxid, round and epoch; and the format version.
    bytes.extend_from_slice(&VOTE_LEN.to_be_bytes());
    bytes.extend_from_slice(&LOOKING.to_be_bytes());
    for field in [observer_id, 0, 0, 0] {
        bytes.extend_from_slice(&field.to_be_bytes());
    }
    bytes.extend_from_slice(&BASIC_VOTE_VERSION.to_be_bytes());
    stream.write_all(&bytes)?;
    stream.flush()?;
    // A null buffer is decoded as an empty one, and fails as truncated.
    decode_vote(&read_buffer(&mut stream)?.unwrap_or_default())
}

fn decode_vote(mut bytes: &[u8]) -> io::Result<Vote> {
    let from = &mut bytes;
    let state = match read_int(from)? {
        LOOKING => State::Looking,
        FOLLOWING => State::Following,
        LEADING => State::Leading,
        OBSERVING => State::Observing,
        other => return Err(io::Error::new(io::ErrorKind::InvalidData, format!("unknown election state {other}"))),
    };
    let (leader, zxid) = (read_long(from)?, read_long(from)?);
    let (_round, epoch) = (read_long(from)?, read_long(from)?);
    let version = if from.is_empty() { BASIC_VOTE_VERSION } else { read_int(from)? };
    let membership = if version >= MEMBERSHIP_VOTE_VERSION { read_buffer(from)? } else { None };
    let membership = membership.map(|text| String::from_utf8_lossy(&text).into_owned());
    Ok(Vote { state, leader, zxid, epoch, membership })
}

/// Returns the index of the leader in `votes`, if more than half of all entries, its own included, support it. Weights
/// and groups are ignored. Servers that did not respond are `None`.
pub fn find_leader(votes: &[Option<Vote>]) -> Option<usize> {
    let has_leader = |vote: &&Vote| matches!(vote.state, State::Following | State::Leading);
    votes.iter().position(|vote| {
        let Some(leading) = vote.as_ref().filter(|vote| vote.state == State::Leading) else { return false };
        let supporters = votes.iter().flatten().filter(has_leader).filter(|vote| vote.leader == leading.leader);
        supporters.count() * 2 > votes.len()
    })
}

//! Encodes and decodes messages between servers: a small head, archived with rkyv, and for some a tail of bytes that is
//! not encoded again: the frames of a proposal, a piece of a snapshot, a message of a replica.
//!
//! The layout of heads is part of the protocol between servers; its version is agreed on when a link comes up. Received
//! messages are checked: a server that sends an invalid one loses its link, and does no other harm.
//!
//! Clock readings and the console's messages share the link with consensus. They have no tail, and their heads have an
//! odd length, which no head of consensus has: see [`Traffic`].

use crate::frame::{Fingerprint, FrameBatch, FrameBuf};
use crate::histogram::nanos;
use crate::ids::{Epoch, ServerId, SnapshotVersion, Zxid};
use crate::shared_bytes::{Payload, SharedBytes};
use crate::voters::{ServerSet, VoterSet, VoterSets};
use crate::zab::{
    Candidacy, HistoryProof, Message, RoleStatus, SnapshotChunk, StandaloneHistory, StateHead, Status, SyncStart,
    Voters, VotingRights,
};
use core::time::Duration;
use rkyv::rancor::Error as RkyvError;
use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Serialize};
use std::sync::Arc;
use thiserror::Error;

pub use ringkeeper_protocol::link_rules::RELEASE_TOO_OLD;

/// Bytes that follow a head.
#[derive(Clone, Debug)]
pub enum Tail {
    None,
    Batch(Arc<FrameBatch>),
    Bytes(Arc<[u8]>),
    Payload(Payload),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum BadMessage {
    #[error("cannot decode the message header")]
    Head,
    #[error("the message payload does not match its header")]
    Tail,
    #[error("the frames of a proposal are corrupt")]
    Frames,
}

/// Length of a head that has a server's clock reading.
pub const CLOCK_BYTES: usize = 17;

/// What a received message is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Traffic<'a> {
    /// It is for [`decode`], which rejects anything unknown.
    Consensus,
    /// Its first byte is 0 or 1, so it never begins like a message of the console.
    Clock(&'a [u8; CLOCK_BYTES]),
    /// With its JSON, which may be followed by a space.
    Console(ConsoleMessage, &'a [u8]),
}

impl Traffic<'_> {
    pub fn of(head: &[u8], has_tail: bool) -> Traffic<'_> {
        if has_tail || head.len().is_multiple_of(2) {
            return Traffic::Consensus;
        }
        let kinds = [ConsoleMessage::Report, ConsoleMessage::Query, ConsoleMessage::Response];
        let console =
            kinds.into_iter().find_map(|kind| Some(Traffic::Console(kind, head.strip_prefix(kind.prefix())?)));
        console.unwrap_or_else(|| head.try_into().map_or(Traffic::Consensus, Traffic::Clock))
    }
}

/// Kind of a message by which the console of one server shows the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConsoleMessage {
    Report,
    Query,
    Response,
}

impl ConsoleMessage {
    const fn prefix(self) -> &'static [u8] {
        match self {
            ConsoleMessage::Report => b"report:1",
            ConsoleMessage::Query => b"asking:1",
            ConsoleMessage::Response => b"answer:1",
        }
    }

    /// Returns the head of a message: the prefix, the JSON, and a space if that is needed for an odd length.
    pub fn head(self, json: &[u8]) -> Vec<u8> {
        let is_even = (self.prefix().len() + json.len()).is_multiple_of(2);
        [self.prefix(), json, if is_even { b" " } else { b"" }].concat()
    }
}

/// No variant may be larger than `Sync`, for that would move the others' bytes. `StatusWithVoters` has the voter sets
/// of voters, the configured one first. `StatusWithGroups` stands in for it if voters have groups or weights.
/// `SnapChunk` is retired, and only keeps the numbers of the others.
#[derive(Archive, Serialize, Deserialize)]
enum Head {
    Status { role: u8, of: u8, current: Epoch, last: Zxid, ensemble: u64, membership: u8, reaches: Vec<u8> },
    FollowerInfo { accepted: Epoch },
    LeaderInfo { epoch: Epoch },
    AckEpoch { epoch: Epoch, fresh: bool, current: Epoch, last: Zxid },
    Sync { epoch: Epoch, ensemble: u64, start: u8, zxid: Zxid, state: (u64, u64, u64) },
    SnapChunk { epoch: Epoch, last: bool },
    SnapTaken { epoch: Epoch, bytes: u64 },
    NewLeader { epoch: Epoch, through: Zxid },
    AckNewLeader { epoch: Epoch },
    UpToDate { epoch: Epoch, committed: Zxid, proposed: Zxid },
    Propose { epoch: Epoch, committed: Zxid },
    Ack { epoch: Epoch, through: Zxid },
    Commit { epoch: Epoch, through: Zxid, with_yours: Zxid },
    Ping,
    Confirm { epoch: Epoch, round: u64 },
    Confirmed { epoch: Epoch, round: u64 },
    Payload { epoch: Epoch },
    StatusWithVoters { status: StatusFields, voters: Vec<[u8; ServerSet::BYTES]> },
    StatusWithGroups { status: StatusFields, voters: Vec<VoterBytes> },
    FedBy { epoch: Epoch, source: u8, attempt: u64 },
    UpToDateFor { to: u8, attempt: u64, epoch: Epoch, committed: Zxid, proposed: Zxid },
    PayloadFor { to: u8, attempt: u64, epoch: Epoch },
    SnapFileChunk { epoch: Epoch, last: bool, file_bytes: u64 },
    Proof { epoch: Epoch, is_established: bool, common: Option<Zxid>, fingerprints: Vec<FingerprintFields> },
    Standalone { current: Epoch, ensemble: u64, last: Zxid, fingerprints: Vec<FingerprintFields> },
    Quarantined,
    HistoryConflict,
    SnapshotWanted,
    Unheard { silence_ns: u64 },
}

type FingerprintFields = (Zxid, Zxid, u64);

fn encode_fingerprints(fingerprints: &[Fingerprint]) -> Vec<FingerprintFields> {
    fingerprints.iter().map(|one| (one.prev, one.zxid, one.origin)).collect()
}

fn decode_fingerprints(fields: Vec<FingerprintFields>) -> Vec<Fingerprint> {
    fields.into_iter().map(|(prev, zxid, origin)| Fingerprint { prev, zxid, origin }).collect()
}

/// A voter set, then its groups and weights.
type VoterBytes = ([u8; ServerSet::BYTES], [u8; VoterSet::RULE_BYTES]);

#[derive(Archive, Serialize, Deserialize)]
struct StatusFields {
    role: u8,
    of: u8,
    current: Epoch,
    last: Zxid,
    ensemble: u64,
    membership: u8,
    reaches: Vec<u8>,
}

pub fn encode(message: &Message) -> (AlignedVec<16>, Tail) {
    let tail = match message {
        Message::Propose { batch, .. } => Tail::Batch(Arc::clone(batch)),
        Message::SnapChunk { chunk, .. } => Tail::Bytes(Arc::clone(&chunk.bytes)),
        Message::Payload { bytes, .. } | Message::PayloadFor { bytes, .. } => Tail::Payload(bytes.clone()),
        _ => Tail::None,
    };
    let head = archive(&head(message));
    // A head ends with its enum, which rkyv aligns to 8 bytes.
    assert!(head.len().is_multiple_of(2), "a head of odd length could be taken for other traffic");
    (head, tail)
}

fn archive(head: &Head) -> AlignedVec<16> {
    let buf = AlignedVec::<16>::with_capacity(size_of::<ArchivedHead>());
    rkyv::api::high::to_bytes_in::<_, RkyvError>(head, buf).expect("archiving into memory cannot fail")
}

fn head(message: &Message) -> Head {
    match *message {
        Message::Status(ref status) => status_head(status),
        Message::Standalone(ref history) => {
            let StandaloneHistory { ensemble, current, last, ref fingerprints } = **history;
            Head::Standalone { current, ensemble, last, fingerprints: encode_fingerprints(fingerprints) }
        }
        Message::Quarantined => Head::Quarantined,
        Message::HistoryConflict => Head::HistoryConflict,
        Message::SnapshotWanted => Head::SnapshotWanted,
        Message::Unheard { silence } => Head::Unheard { silence_ns: nanos(silence) },
        Message::Proof { epoch, ref proof } => {
            let HistoryProof { is_established, common, ref fingerprints } = **proof;
            Head::Proof { epoch, is_established, common, fingerprints: encode_fingerprints(fingerprints) }
        }
        Message::FollowerInfo { accepted } => Head::FollowerInfo { accepted },
        Message::LeaderInfo { epoch } => Head::LeaderInfo { epoch },
        Message::AckEpoch { epoch, fresh, current, last } => Head::AckEpoch { epoch, fresh, current, last },
        Message::Sync { epoch, ensemble, start } => {
            let (start, zxid, state) = match start {
                SyncStart::Diff => (0, Zxid::ZERO, (0, 0, 0)),
                SyncStart::Trunc(to) => (1, to, (0, 0, 0)),
                SyncStart::Snap(StateHead { zxid, digest, nodes, sessions, version }) => {
                    (1 + version as u8, zxid, (digest, nodes, sessions))
                }
            };
            Head::Sync { epoch, ensemble, start, zxid, state }
        }
        Message::SnapChunk { epoch, chunk: SnapshotChunk { last, file_bytes, .. } } => {
            Head::SnapFileChunk { epoch, last, file_bytes: file_bytes.expect("a snapshot is sent as its file") }
        }
        Message::SnapTaken { epoch, bytes } => Head::SnapTaken { epoch, bytes },
        Message::NewLeader { epoch, through } => Head::NewLeader { epoch, through },
        Message::AckNewLeader { epoch } => Head::AckNewLeader { epoch },
        Message::UpToDate { epoch, committed, proposed } => Head::UpToDate { epoch, committed, proposed },
        Message::Propose { epoch, committed, .. } => Head::Propose { epoch, committed },
        Message::Ack { epoch, through } => Head::Ack { epoch, through },
        Message::Commit { epoch, through, with_yours } => Head::Commit { epoch, through, with_yours },
        Message::Ping | Message::HeartbeatSent { .. } => Head::Ping,
        Message::Confirm { epoch, round } => Head::Confirm { epoch, round },
        Message::Confirmed { epoch, round } => Head::Confirmed { epoch, round },
        Message::Payload { epoch, .. } => Head::Payload { epoch },
        Message::FedBy { epoch, source, attempt } => Head::FedBy { epoch, source: source.0, attempt },
        Message::UpToDateFor { to, attempt, epoch, committed, proposed } => {
            Head::UpToDateFor { to: to.0, attempt, epoch, committed, proposed }
        }
        Message::PayloadFor { to, attempt, epoch, .. } => Head::PayloadFor { to: to.0, attempt, epoch },
    }
}

fn status_head(status: &Status) -> Head {
    let (role, of) = match status.role {
        RoleStatus::Looking { vote: None } => (0, 0),
        RoleStatus::Looking { vote: Some(vote) } => (1, vote.0),
        RoleStatus::Following { leader } => (2, leader.0),
        RoleStatus::Leading => (3, LEADER_FEATURES),
    };
    let (current, last, ensemble) = (status.current, status.last, status.rights.ensemble());
    let membership = rights_bits(status.rights) | u8::from(status.full) << FULL | FEATURES;
    let reaches = status.candidacy.reached_voters().iter().map(|id| id.0).collect();
    match status.voters {
        Voters::Pending => Head::Status { role, of, current, last, ensemble, membership, reaches },
        Voters::Known { configured, active } => {
            let status = StatusFields { role, of, current, last, ensemble, membership, reaches };
            let voter_sets = core::iter::once(configured).chain(active.iter());
            if configured.is_weighted() || active.are_weighted() {
                let voters = voter_sets.map(|voter_set| (voter_set.to_bytes(), voter_set.rule_to_bytes())).collect();
                return Head::StatusWithGroups { status, voters };
            }
            Head::StatusWithVoters { status, voters: voter_sets.map(|voter_set| voter_set.to_bytes()).collect() }
        }
    }
}

fn status(fields: StatusFields, voters: Voters) -> Result<Message, BadMessage> {
    let StatusFields { role, of, current, last, ensemble, membership, reaches } = fields;
    let role = match role {
        0 => RoleStatus::Looking { vote: None },
        1 => RoleStatus::Looking { vote: Some(ServerId(of)) },
        2 => RoleStatus::Following { leader: ServerId(of) },
        3 => RoleStatus::Leading,
        _ => return Err(BadMessage::Head),
    };
    Ok(Message::Status(Box::new(Status {
        role,
        current,
        last,
        rights: rights(ensemble, membership),
        candidacy: Candidacy::reaching(reaches.into_iter().map(ServerId).collect()),
        full: membership >> FULL & 1 != 0,
        voters,
    })))
}

/// Decodes the configured voter set, then the active ones; `None` if the voter sets are impossible.
fn decode_voters(voter_sets: impl Iterator<Item = VoterBytes>) -> Option<Voters> {
    let decoded = voter_sets.map(|(set, rule)| VoterSet::with_rule(ServerSet::from_bytes(set), rule));
    let mut voter_sets = decoded.map(|voter_set| voter_set.filter(|voter_set| !voter_set.is_empty()));
    let configured = voter_sets.next().flatten()?;
    let active = voter_sets.try_fold(VoterSets::default(), |active, voter_set| active.and(voter_set?))?;
    Some(Voters::Known { configured, active })
}

// Bits of a status's field `membership`. Releases that do not know one ignore it.

const MEMBER: u8 = 0;
/// The server may lack transactions that it has acknowledged.
const LOST_DATA: u8 = 1;
const SEED: u8 = 2;
/// The server's disk is full.
const FULL: u8 = 3;
/// Set with [`LOST_DATA`] if the server lacks only the end of its history.
const LOST_TAIL: u8 = 5;
/// Bits for voter sets (4), changes of the members (6) and groups (7). Release 0.5.0 misreads a status without them,
/// and cannot be rejected while 0.6.0 is accepted: both speak version 10 of the link protocol.
const FEATURES: u8 = 0b1101_0000;
/// The same holds for these, in a leader's field `of`, for local sessions and ClickHouse Keeper's dialect.
const LEADER_FEATURES: u8 = 0b11;

fn rights_bits(rights: VotingRights) -> u8 {
    match rights {
        VotingRights::Joining { .. } => 0,
        VotingRights::Member { .. } => 1 << MEMBER,
        VotingRights::Seed { .. } => 1 << MEMBER | 1 << SEED,
        VotingRights::LostTail { .. } => 1 << LOST_DATA | 1 << LOST_TAIL,
        VotingRights::LostData { .. } => 1 << LOST_DATA,
    }
}

/// No server sends contradictory bits. If they arrive, those that take a right away count.
fn rights(ensemble: u64, bits: u8) -> VotingRights {
    match [LOST_DATA, LOST_TAIL, MEMBER, SEED].map(|bit| bits >> bit & 1 != 0) {
        [true, true, _, _] => VotingRights::LostTail { ensemble },
        [true, false, _, _] => VotingRights::LostData { ensemble },
        [false, _, true, true] => VotingRights::Seed { ensemble },
        [false, _, true, false] => VotingRights::Member { ensemble },
        [false, _, false, _] => VotingRights::Joining { ensemble },
    }
}

pub fn decode(head: &[u8], tail: Option<FrameBuf>) -> Result<Message, BadMessage> {
    let mut aligned = AlignedVec::<16>::with_capacity(head.len());
    aligned.extend_from_slice(head);
    let head = rkyv::from_bytes::<Head, RkyvError>(&aligned).map_err(|_| BadMessage::Head)?;
    let bulk = matches!(
        head,
        Head::Propose { .. } | Head::SnapFileChunk { .. } | Head::Payload { .. } | Head::PayloadFor { .. }
    );
    if tail.is_some() && !bulk {
        return Err(BadMessage::Tail);
    }
    let tail = tail.unwrap_or_default();
    Ok(match head {
        Head::Status { role, of, current, last, ensemble, membership, reaches } => {
            status(StatusFields { role, of, current, last, ensemble, membership, reaches }, Voters::Pending)?
        }
        Head::StatusWithVoters { status: fields, voters } => {
            let voters = voters.into_iter().map(|set| (set, [0; VoterSet::RULE_BYTES]));
            status(fields, decode_voters(voters).ok_or(BadMessage::Head)?)?
        }
        Head::StatusWithGroups { status: fields, voters } => {
            status(fields, decode_voters(voters.into_iter()).ok_or(BadMessage::Head)?)?
        }
        Head::Standalone { current, ensemble, last, fingerprints } => {
            let fingerprints = decode_fingerprints(fingerprints);
            Message::Standalone(Box::new(StandaloneHistory { ensemble, current, last, fingerprints }))
        }
        Head::Quarantined => Message::Quarantined,
        Head::HistoryConflict => Message::HistoryConflict,
        Head::SnapshotWanted => Message::SnapshotWanted,
        Head::Unheard { silence_ns } => Message::Unheard { silence: Duration::from_nanos(silence_ns) },
        Head::Proof { epoch, is_established, common, fingerprints } => {
            let fingerprints = decode_fingerprints(fingerprints);
            Message::Proof { epoch, proof: Box::new(HistoryProof { is_established, common, fingerprints }) }
        }
        Head::FollowerInfo { accepted } => Message::FollowerInfo { accepted },
        Head::LeaderInfo { epoch } => Message::LeaderInfo { epoch },
        Head::AckEpoch { epoch, fresh, current, last } => Message::AckEpoch { epoch, fresh, current, last },
        Head::Sync { epoch, ensemble, start, zxid, state: (digest, nodes, sessions) } => {
            let start = match start {
                0 => SyncStart::Diff,
                1 => SyncStart::Trunc(zxid),
                2 => SyncStart::Snap(StateHead { zxid, digest, nodes, sessions, version: SnapshotVersion::V1 }),
                3 => SyncStart::Snap(StateHead { zxid, digest, nodes, sessions, version: SnapshotVersion::V2 }),
                _ => return Err(BadMessage::Head),
            };
            Message::Sync { epoch, ensemble, start }
        }
        Head::SnapChunk { .. } => return Err(BadMessage::Head),
        Head::SnapFileChunk { epoch, last, file_bytes } => Message::SnapChunk {
            epoch,
            chunk: SnapshotChunk { bytes: tail.as_slice().into(), last, file_bytes: Some(file_bytes) },
        },
        Head::SnapTaken { epoch, bytes } => Message::SnapTaken { epoch, bytes },
        Head::NewLeader { epoch, through } => Message::NewLeader { epoch, through },
        Head::AckNewLeader { epoch } => Message::AckNewLeader { epoch },
        Head::UpToDate { epoch, committed, proposed } => Message::UpToDate { epoch, committed, proposed },
        Head::Propose { epoch, committed } => {
            let batch = FrameBatch::verified(tail).map_err(|_| BadMessage::Frames)?;
            Message::Propose { epoch, committed, batch: Arc::new(batch) }
        }
        Head::Ack { epoch, through } => Message::Ack { epoch, through },
        Head::Commit { epoch, through, with_yours } => Message::Commit { epoch, through, with_yours },
        Head::Ping => Message::Ping,
        Head::Confirm { epoch, round } => Message::Confirm { epoch, round },
        Head::Confirmed { epoch, round } => Message::Confirmed { epoch, round },
        Head::Payload { epoch } => Message::Payload { epoch, bytes: SharedBytes::from(tail).into() },
        Head::FedBy { epoch, source, attempt } => Message::FedBy { epoch, source: ServerId(source), attempt },
        Head::UpToDateFor { to, attempt, epoch, committed, proposed } => {
            Message::UpToDateFor { to: ServerId(to), attempt, epoch, committed, proposed }
        }
        Head::PayloadFor { to, attempt, epoch } => {
            Message::PayloadFor { to: ServerId(to), attempt, epoch, bytes: SharedBytes::from(tail).into() }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::{FrameHeader, encode as encode_frame};
    use crate::ids::{SessionId, Tag, WallMs};
    use crate::testing::header;

    fn batch() -> Arc<FrameBatch> {
        let mut bytes = FrameBuf::new();
        for n in 1..=3 {
            let (session, wall, tag) = (SessionId(1), WallMs(2), Tag(6));
            let header = FrameHeader { session, wall, cxid: 3, tag, ..header(Zxid(n - 1), Zxid(n)) };
            encode_frame(&mut bytes, &header, |out| out.extend_from_slice(b"body"));
        }
        Arc::new(FrameBatch::new(bytes))
    }

    fn all() -> Vec<Message> {
        let (epoch, through, committed) = (Epoch(7), Zxid(8), Zxid(9));
        let told = |role, voters| {
            let rights = VotingRights::LostData { ensemble: 5 };
            let (current, last) = (Epoch(1), Zxid(2));
            let candidacy = Candidacy::reaching([ServerId(3)].into_iter().collect());
            Message::Status(Box::new(Status { role, current, last, rights, candidacy, full: true, voters }))
        };
        let status = |role| told(role, Voters::Pending);
        let voter_set = |ids: &[u8]| ids.iter().copied().map(ServerId).collect::<VoterSet>();
        let grouped = VoterSet::weighted(*voter_set(&[1, 2, 3, 4]), |id| (i64::from(id.0) / 3, id.0.into())).unwrap();
        let sync = |start| Message::Sync { epoch, ensemble: 4, start };
        let fingerprints = || vec![Fingerprint { prev: through, zxid: committed, origin: 11 }];
        vec![
            status(RoleStatus::Looking { vote: None }),
            status(RoleStatus::Looking { vote: Some(ServerId(9)) }),
            status(RoleStatus::Following { leader: ServerId(2) }),
            status(RoleStatus::Leading),
            Message::FollowerInfo { accepted: epoch },
            Message::LeaderInfo { epoch },
            Message::AckEpoch { epoch, fresh: true, current: Epoch(6), last: through },
            sync(SyncStart::Diff),
            sync(SyncStart::Trunc(through)),
            sync(SyncStart::Snap(StateHead {
                zxid: through,
                digest: 1,
                nodes: 2,
                sessions: 3,
                version: SnapshotVersion::V1,
            })),
            Message::SnapChunk { epoch, chunk: SnapshotChunk { bytes: [4].into(), last: false, file_bytes: Some(9) } },
            Message::SnapTaken { epoch, bytes: 5 },
            Message::NewLeader { epoch, through },
            Message::AckNewLeader { epoch },
            Message::UpToDate { epoch, committed, proposed: through },
            Message::Propose { epoch, committed, batch: batch() },
            Message::Ack { epoch, through },
            Message::Commit { epoch, through, with_yours: committed },
            Message::Ping,
            Message::Confirm { epoch, round: 3 },
            Message::Confirmed { epoch, round: 3 },
            Message::Payload { epoch, bytes: [7; 40][..].into() },
            told(
                RoleStatus::Leading,
                Voters::Known {
                    configured: voter_set(&[1, 2, 3, 4, 5]),
                    active: VoterSets::only(voter_set(&[1, 2, 3])),
                },
            ),
            told(
                RoleStatus::Leading,
                Voters::Known {
                    configured: grouped,
                    active: VoterSets::only(voter_set(&[1, 2])).and(grouped).unwrap(),
                },
            ),
            Message::FedBy { epoch, source: ServerId(2), attempt: 6 },
            Message::UpToDateFor { to: ServerId(4), attempt: 6, epoch, committed, proposed: through },
            Message::PayloadFor { to: ServerId(4), attempt: 6, epoch, bytes: [7; 40][..].into() },
            Message::Proof {
                epoch,
                proof: Box::new(HistoryProof {
                    is_established: true,
                    common: Some(through),
                    fingerprints: fingerprints(),
                }),
            },
            Message::Standalone(Box::new(StandaloneHistory {
                ensemble: 5,
                current: epoch,
                last: committed,
                fingerprints: fingerprints(),
            })),
            Message::Quarantined,
            Message::HistoryConflict,
            Message::SnapshotWanted,
            Message::Unheard { silence: Duration::from_nanos(0x102) },
        ]
    }

    fn received(tail: &Tail) -> Option<FrameBuf> {
        let bytes: &[u8] = match tail {
            Tail::None => return None,
            Tail::Batch(batch) => batch.as_bytes(),
            Tail::Bytes(bytes) => bytes,
            Tail::Payload(payload) => &payload.joined(),
        };
        let mut buf = FrameBuf::new();
        buf.extend_from_slice(bytes);
        Some(buf)
    }

    #[test]
    fn messages_arrive_as_they_were_sent() {
        for message in all() {
            let (head, tail) = encode(&message);
            let read = decode(&head, received(&tail)).unwrap();
            assert_eq!(format!("{read:?}"), format!("{message:?}"));
        }
    }

    #[test]
    fn no_consensus_message_is_classified_as_other_traffic() {
        let mut kinds = Vec::new();
        for message in all() {
            let kind = core::mem::discriminant(&head(&message));
            if !kinds.contains(&kind) {
                kinds.push(kind);
            }
            let (head, _) = encode(&message);
            assert_eq!(Traffic::of(&head, false), Traffic::Consensus, "{message:?}");
        }
        assert_eq!(kinds.len(), 28, "each variant of Head that is not retired needs a sample");
    }

    #[test]
    fn console_messages_are_prefixed_and_padded_to_an_odd_length() {
        for (kind, json, bytes) in [
            (ConsoleMessage::Report, "{}", "report:1{} "),
            (ConsoleMessage::Query, "[1]", "asking:1[1]"),
            (ConsoleMessage::Response, "12345678", "answer:112345678 "),
        ] {
            let head = kind.head(json.as_bytes());
            assert_eq!(head, bytes.as_bytes());
            assert_eq!(Traffic::of(&head, false), Traffic::Console(kind, &head[8..]));
            assert_eq!(Traffic::of(&head, true), Traffic::Consensus);
        }
        assert_eq!(Traffic::of(b"report:1{}", false), Traffic::Consensus);
    }

    #[test]
    fn only_a_head_of_17_bytes_without_a_tail_is_a_clock_reading() {
        assert_eq!(Traffic::of(&[0; 17], false), Traffic::Clock(&[0; 17]));
        for (len, has_tail) in [(15, false), (16, false), (17, true), (18, false), (19, false)] {
            assert_eq!(Traffic::of(&vec![0; len], has_tail), Traffic::Consensus, "{len} bytes");
        }
    }

    /// A change here is another protocol: servers of the previous release could not be in one ensemble with those of
    /// this one.
    #[test]
    fn the_bytes_of_messages_are_frozen() {
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        let lines = all().into_iter().map(|message| {
            // The recorded statuses also have the seed bit, which no server sends together with lost data.
            let mut recorded = head(&message);
            match &mut recorded {
                Head::Status { membership, .. }
                | Head::StatusWithVoters { status: StatusFields { membership, .. }, .. }
                | Head::StatusWithGroups { status: StatusFields { membership, .. }, .. } => *membership |= 0b100,
                _ => {}
            }
            let (head, (_, tail)) = (archive(&recorded), encode(&message));
            let name = format!("{message:?}").split([' ', '(']).next().unwrap_or_default().to_owned();
            format!("{name} {} {}", hex(&head), received(&tail).map_or(String::new(), |tail| hex(&tail)))
                .trim_end()
                .to_owned()
        });
        let now = lines.collect::<Vec<_>>().join("\n") + "\n";
        assert_eq!(now, include_str!("../tests/golden_messages.txt"), "the bytes of a message have changed:\n{now}");
    }

    #[test]
    fn the_bits_of_voting_rights_are_frozen() {
        for (bits, expected) in [
            (0b00_0000, VotingRights::Joining { ensemble: 5 }),
            (0b00_0001, VotingRights::Member { ensemble: 5 }),
            (0b00_0101, VotingRights::Seed { ensemble: 5 }),
            (0b10_0010, VotingRights::LostTail { ensemble: 5 }),
            (0b00_0010, VotingRights::LostData { ensemble: 5 }),
        ] {
            assert_eq!((rights(5, bits), rights_bits(expected)), (expected, bits));
        }
        assert_eq!(rights(5, 0b111), VotingRights::LostData { ensemble: 5 }, "a contradiction gives no vote");
    }

    #[test]
    fn decoding_truncated_or_corrupt_messages_never_panics() {
        for message in all() {
            let (head, tail) = encode(&message);
            for cut in 0..head.len() {
                let _ = decode(&head[..cut], received(&tail));
            }
            for bit in 0..head.len() * 8 {
                let mut bad = head.to_vec();
                bad[bit / 8] ^= 1 << (bit % 8);
                let _ = decode(&bad, received(&tail));
                let _ = decode(&bad, None);
            }
        }
    }

    #[test]
    fn corrupt_or_truncated_frames_are_rejected() {
        let (head, tail) = encode(&Message::Propose { epoch: Epoch(1), committed: Zxid(1), batch: batch() });
        let whole = received(&tail).unwrap();
        for at in 0..whole.len() {
            let mut bad = FrameBuf::new();
            bad.extend_from_slice(&whole);
            bad[at] ^= 4;
            assert_eq!(decode(&head, Some(bad)).unwrap_err(), BadMessage::Frames, "byte {at}");
        }
        for cut in 0..whole.len() {
            let mut bad = FrameBuf::new();
            bad.extend_from_slice(&whole[..cut]);
            let whole_frames = cut > 0 && cut % (whole.len() / 3) == 0;
            assert_eq!(decode(&head, Some(bad)).is_ok(), whole_frames, "{cut} bytes");
        }
    }
}

//! Messages between replicas, in addition to those of ZAB: requests for the leader, its decisions, and the sessions that were
//! heard from.

use super::submitted::{Decision, RequestKind, Submitted, SubmittedRequest};
use crate::acl::Id;
use crate::error_code::ErrorCode;
use crate::exchange::{Outcome, Request};
use crate::ids::{SessionId, Tag, Zxid};
use crate::jute::Refusal;
use rkyv::api::high::to_bytes_in;
use rkyv::rancor::Error as RkyvError;
use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Serialize};
use std::sync::Arc;

/// Bytes of request bodies and identities at which a message to the leader is full.
const MESSAGE_BYTES: usize = 1 << 20;

#[derive(Archive, Serialize, Deserialize, Default, Debug)]
pub(super) struct ReplicaMessage {
    /// Identities that connections had proved; requests refer to them by index.
    pub(super) identities: Vec<Vec<(String, String)>>,
    /// Requests in the order in which clients sent them.
    pub(super) requests: Vec<ForwardedRequest>,
    /// Bodies and passwords of the requests, one after the other, so that a message of a hundred requests does not take a hundred
    /// allocations.
    pub(super) bodies: Vec<u8>,
    pub(super) decisions: Vec<ForwardedDecision>,
    /// Newest round of the leader that a quorum has confirmed.
    pub(super) confirmed: u64,
    pub(super) touched: Vec<i64>,
}

#[derive(Archive, Serialize, Deserialize, Debug)]
pub(super) struct ForwardedRequest {
    pub(super) tag: u64,
    pub(super) session: i64,
    pub(super) kind: ForwardedKind,
}

/// Kind of a forwarded request. Password and body are lengths within the message's `bodies`.
#[derive(Archive, Serialize, Deserialize, Debug)]
pub(super) enum ForwardedKind {
    Open { timeout_ms: i32 },
    Resume { passwd: u32, timeout_ms: i32 },
    Request { attached: u64, cxid: i32, op: i32, identity: u32, body: u32 },
}

/// A decision on one of the receiver's requests.
#[derive(Archive, Serialize, Deserialize, Debug)]
pub(super) struct ForwardedDecision {
    pub(super) tag: u64,
    pub(super) released_by: u64,
    pub(super) round: u64,
    pub(super) kind: OutcomeKind,
}

#[derive(Archive, Serialize, Deserialize, Debug)]
pub(super) enum OutcomeKind {
    Refused(i32),
    Malformed { error: Option<i32>, multi_end: bool, close: bool },
    MultiRefused { steps: u32, failed: u32, error: i32 },
    Synced,
    ConnectRefused,
    Moved,
}

impl ReplicaMessage {
    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty() && self.decisions.is_empty() && self.confirmed == 0 && self.touched.is_empty()
    }

    /// Hands requests over to the leader, until the message is full.
    pub(super) fn add_requests(&mut self, submitted: &mut Submitted) {
        let mut last_auth: Option<Arc<[Id]>> = None;
        self.bodies.reserve(submitted.bytes_to_hand_over().min(MESSAGE_BYTES));
        let mut identity_bytes = 0;
        while self.bodies.len() + identity_bytes < MESSAGE_BYTES
            && let Some(SubmittedRequest { tag, session, kind }) = submitted.hand_over()
        {
            let bytes = kind.bytes().copied().unwrap_or_default();
            self.bodies.extend_from_slice(bytes);
            let len = bytes.len() as u32;
            let kind = match kind {
                RequestKind::Open { timeout_ms, .. } => ForwardedKind::Open { timeout_ms },
                RequestKind::Resume { timeout_ms, .. } => ForwardedKind::Resume { passwd: len, timeout_ms },
                RequestKind::Request(Request { attached, cxid, op, auth, .. }) => {
                    if last_auth.as_ref() != Some(&auth) {
                        let plain = |id: &Id| (id.scheme.to_string(), id.id.to_string());
                        self.identities.push(auth.iter().map(plain).collect());
                        identity_bytes += auth.iter().map(|id| 16 + id.scheme.len() + id.id.len()).sum::<usize>();
                        last_auth = Some(auth);
                    }
                    let identity = self.identities.len() as u32 - 1;
                    ForwardedKind::Request { attached: attached.0, cxid, op, identity, body: len }
                }
            };
            self.requests.push(ForwardedRequest { tag: tag.0, session: session.0, kind });
        }
    }

    pub(super) fn encode(&self) -> Arc<[u8]> {
        let rest = 64 * (1 + self.requests.len() + self.decisions.len());
        let room = AlignedVec::<16>::with_capacity(self.bodies.len() + rest);
        let bytes = to_bytes_in::<_, RkyvError>(self, room).expect("archiving into memory cannot fail");
        Arc::from(bytes.as_slice())
    }

    /// Returns `None` if the bytes are no message.
    pub(super) fn decode(bytes: &[u8]) -> Option<ReplicaMessage> {
        let mut aligned = AlignedVec::<16>::with_capacity(bytes.len());
        aligned.extend_from_slice(bytes);
        rkyv::from_bytes::<ReplicaMessage, RkyvError>(&aligned).ok()
    }
}

impl ForwardedRequest {
    /// Returns the number of the request's bytes in the message's `bodies`.
    pub(super) fn byte_count(&self) -> usize {
        match self.kind {
            ForwardedKind::Open { .. } => 0,
            ForwardedKind::Resume { passwd: len, .. } | ForwardedKind::Request { body: len, .. } => len as usize,
        }
    }

    /// Returns the request with its bytes; `None` if the message lacks its identities.
    pub(super) fn request<'a>(&self, bytes: &'a [u8], auth: &[Arc<[Id]>]) -> Option<SubmittedRequest<&'a [u8]>> {
        let kind = match self.kind {
            ForwardedKind::Open { timeout_ms } => RequestKind::Open { timeout_ms, upgrade: false },
            ForwardedKind::Resume { timeout_ms, .. } => RequestKind::Resume { passwd: bytes, timeout_ms },
            ForwardedKind::Request { attached, cxid, op, identity, .. } => {
                let auth = Arc::clone(auth.get(identity as usize)?);
                RequestKind::Request(Request { attached: Tag(attached), cxid, op, auth, body: bytes })
            }
        };
        Some(SubmittedRequest { tag: Tag(self.tag), session: SessionId(self.session), kind })
    }
}

impl ForwardedDecision {
    pub(super) fn new(tag: u64, decision: &Decision) -> ForwardedDecision {
        let kind = match decision.outcome {
            Outcome::Refused(error) => OutcomeKind::Refused(error.wire()),
            // Releases that do not know this outcome send the client the code alone.
            Outcome::Fulfilled => OutcomeKind::Refused(ErrorCode::Ok.wire()),
            Outcome::Malformed(Refusal { error, multi_end, close }) => {
                OutcomeKind::Malformed { error: error.map(ErrorCode::wire), multi_end, close }
            }
            Outcome::MultiRefused { steps, failed, error } => {
                OutcomeKind::MultiRefused { steps, failed, error: error.wire() }
            }
            Outcome::Synced => OutcomeKind::Synced,
            Outcome::ConnectRefused => OutcomeKind::ConnectRefused,
            Outcome::Moved => OutcomeKind::Moved,
        };
        ForwardedDecision { tag, released_by: decision.released_by.0, round: decision.round, kind }
    }

    /// Returns `None` if the decision has an unknown error code.
    pub(super) fn decision(&self) -> Option<Decision> {
        let outcome = match self.kind {
            OutcomeKind::Refused(error) => match ErrorCode::from_wire(error)? {
                ErrorCode::Ok => Outcome::Fulfilled,
                error => Outcome::Refused(error),
            },
            OutcomeKind::Malformed { error, multi_end, close } => {
                let error = match error {
                    Some(error) => Some(ErrorCode::from_wire(error)?),
                    None => None,
                };
                Outcome::Malformed(Refusal { error, multi_end, close })
            }
            OutcomeKind::MultiRefused { steps, failed, error } => {
                Outcome::MultiRefused { steps, failed, error: ErrorCode::from_wire(error)? }
            }
            OutcomeKind::Synced => Outcome::Synced,
            OutcomeKind::ConnectRefused => Outcome::ConnectRefused,
            OutcomeKind::Moved => Outcome::Moved,
        };
        Some(Decision { outcome, released_by: Zxid(self.released_by), round: self.round })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_arrive_as_they_were_written() {
        let refusal = Refusal { error: None, multi_end: true, close: false };
        let decisions = [
            Outcome::Refused(ErrorCode::NoNode),
            Outcome::Malformed(refusal),
            Outcome::MultiRefused { steps: 3, failed: 1, error: ErrorCode::BadVersion },
            Outcome::Synced,
            Outcome::ConnectRefused,
            Outcome::Moved,
        ];
        let decision = decisions.map(|outcome| Decision { outcome, released_by: Zxid(8), round: 5 });
        let kind = ForwardedKind::Request { attached: 3, cxid: -4, op: 5, identity: 0, body: 3 };
        let message = ReplicaMessage {
            identities: vec![vec![("ip".into(), "127.0.0.1".into())]],
            requests: vec![ForwardedRequest { tag: 9, session: -1, kind }],
            bodies: vec![1, 2, 3],
            decisions: decision.iter().map(|decision| ForwardedDecision::new(7, decision)).collect(),
            confirmed: 4,
            touched: vec![1, -2],
        };
        let bytes = message.encode();
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        // Servers of the previous release read the same bytes.
        assert_eq!(hex, include_str!("../../tests/golden_forwarded.txt").trim_end(), "the bytes have changed:\n{hex}");
        let read = ReplicaMessage::decode(&bytes).unwrap();
        assert_eq!(format!("{read:?}"), format!("{message:?}"));
        assert_eq!(read.decisions.iter().map(|v| v.decision().unwrap()).collect::<Vec<_>>(), decision);
        for cut in 0..bytes.len() {
            // No input may cause a panic.
            let _ = ReplicaMessage::decode(&bytes[..cut]);
        }
        let fulfilled = Decision { outcome: Outcome::Fulfilled, released_by: Zxid(8), round: 5 };
        assert_eq!(ForwardedDecision::new(7, &fulfilled).decision(), Some(fulfilled));
    }
}

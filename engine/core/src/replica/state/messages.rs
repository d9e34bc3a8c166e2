//! Messages between replicas, in addition to those of ZAB: requests for the leader, its decisions, and the sessions
//! that were heard from.

use super::submitted::{Decision, Entry, RequestKind, RequestedPassword, Submitted, SubmittedRequest};
use crate::acl::Id;
use crate::error_code::ErrorCode;
use crate::exchange::{Outcome, Request, hash_of_path};
use crate::frame::FrameBuf;
use crate::ids::{SessionId, Tag, Zxid};
use crate::jute::Refusal;
use crate::session::Password;
use crate::shared_bytes::{Payload, SharedBytes};
use crate::tree::path::PathHashes;
use rkyv::api::high::to_bytes_in;
use rkyv::rancor::Error as RkyvError;
use rkyv::ser::{Positional, Writer};
use rkyv::{Archive, Deserialize, Serialize, deserialize};
use std::sync::Arc;

/// Bytes of request bodies and identities at which a message to the leader is full.
const MESSAGE_BYTES: usize = 1 << 20;
/// Bodies up to this length are copied into the message: a part of their own costs more.
const COPIED_BYTES: usize = 512;

#[derive(Archive, Serialize, Default, Debug)]
pub(crate) struct ReplicaMessage {
    /// Identities that connections had proved; requests refer to them by index.
    pub identities: Vec<Vec<(String, String)>>,
    /// Requests in the order in which clients sent them.
    pub requests: Vec<ForwardedRequest>,
    /// Bodies and passwords of the requests, one after the other, where the follower's clients or its link have left
    /// them.
    pub bodies: Payload,
    pub decisions: Vec<ForwardedDecision>,
    /// Newest round of the leader that a quorum has confirmed.
    pub confirmed: u64,
    pub touched: Vec<i64>,
}

#[derive(Archive, Serialize, Deserialize, Debug)]
pub(crate) struct ForwardedRequest {
    pub tag: u64,
    pub session: i64,
    pub kind: ForwardedKind,
}

/// Kind of a forwarded request. Password and body are lengths within the message's `bodies`.
#[derive(Archive, Serialize, Deserialize, Debug)]
pub(crate) enum ForwardedKind {
    Open { timeout_ms: i32, password: ForwardedPassword },
    Resume { passwd: u32, timeout_ms: i32 },
    Request { attached: u64, cxid: i32, op: i32, identity: u32, body: u32 },
}

/// A [`RequestedPassword`] in a message.
#[derive(Archive, Serialize, Deserialize, Clone, Copy)]
pub(crate) enum ForwardedPassword {
    /// Never sent. It keeps the numbers of the other variants.
    Reserved,
    Any,
    Given([u8; 16]),
}

impl From<RequestedPassword> for ForwardedPassword {
    fn from(wanted: RequestedPassword) -> ForwardedPassword {
        match wanted {
            RequestedPassword::Any => ForwardedPassword::Any,
            RequestedPassword::Given(password) => ForwardedPassword::Given(password.0),
        }
    }
}

impl From<ForwardedPassword> for RequestedPassword {
    fn from(forwarded: ForwardedPassword) -> RequestedPassword {
        match forwarded {
            ForwardedPassword::Reserved | ForwardedPassword::Any => RequestedPassword::Any,
            ForwardedPassword::Given(bytes) => RequestedPassword::Given(Password(bytes)),
        }
    }
}

impl core::fmt::Debug for ForwardedPassword {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        RequestedPassword::from(*self).fmt(f)
    }
}

/// A decision on one of the receiver's requests.
#[derive(Archive, Serialize, Deserialize, Debug)]
pub(crate) struct ForwardedDecision {
    pub tag: u64,
    pub released_by: u64,
    pub round: u64,
    pub kind: OutcomeKind,
}

#[derive(Archive, Serialize, Deserialize, Debug)]
pub(crate) enum OutcomeKind {
    Refused(i32),
    Malformed { error: Option<i32>, multi_end: bool, close: bool },
    MultiRefused { steps: u32, failed: u32, error: i32 },
    Synced,
    ConnectRefused,
    Moved,
}

impl ReplicaMessage {
    pub fn is_empty(&self) -> bool {
        self.requests.is_empty() && self.decisions.is_empty() && self.confirmed == 0 && self.touched.is_empty()
    }

    /// Hands requests over to the leader, until the message is full.
    pub fn add_requests(&mut self, submitted: &mut Submitted) {
        let (mut last_auth, mut bytes): (Option<Arc<[Id]>>, usize) = (None, 0);
        while bytes < MESSAGE_BYTES
            && let Some(Entry { tag, session, kind, .. }) = submitted.hand_over_entry()
        {
            let len = kind.bytes().inspect(|body| self.bodies.push(body)).map_or(0, |body| body.len() as u32);
            bytes += len as usize;
            let kind = match *kind {
                RequestKind::Open { timeout_ms, password } => {
                    ForwardedKind::Open { timeout_ms, password: password.into() }
                }
                RequestKind::Resume { timeout_ms, .. } => ForwardedKind::Resume { passwd: len, timeout_ms },
                RequestKind::Request(Request { attached, cxid, op, ref auth, .. }) => {
                    if !last_auth.as_ref().is_some_and(|last| Arc::ptr_eq(last, auth)) {
                        if last_auth.as_ref() != Some(auth) {
                            let plain = |id: &Id| (id.scheme.to_string(), id.id.to_string());
                            self.identities.push(auth.iter().map(plain).collect());
                            bytes += auth.iter().map(|id| 16 + id.scheme.len() + id.id.len()).sum::<usize>();
                        }
                        last_auth = Some(Arc::clone(auth));
                    }
                    let identity = self.identities.len() as u32 - 1;
                    ForwardedKind::Request { attached: attached.0, cxid, op, identity, body: len }
                }
            };
            self.requests.push(ForwardedRequest { tag: tag.0, session: session.0, kind });
        }
    }

    /// Archives the message. The bodies are not copied: they become parts of the result.
    pub fn encode(&self) -> Payload {
        let own = FrameBuf::with_capacity(64 * (4 + self.requests.len() + self.decisions.len()));
        let writer = Splicer { own, bodies: self.bodies.parts(), spliced: Vec::new(), spliced_bytes: 0 };
        let writer = to_bytes_in::<_, RkyvError>(self, writer).expect("archiving into memory cannot fail");
        let (own, mut payload, mut start) = (SharedBytes::from(writer.own), Payload::default(), 0);
        for (end, body) in writer.spliced {
            payload.push(&own.slice(start..end));
            payload.push(body);
            start = end;
        }
        payload.push(&own.slice(start..own.len()));
        payload
    }

    /// Reads a message, and leaves its bodies in place. Returns `None` if the bytes are no message.
    pub fn decode(bytes: &SharedBytes) -> Option<ReplicaMessage> {
        let archived = rkyv::access::<ArchivedReplicaMessage, RkyvError>(bytes).ok()?;
        let start = archived.bodies.as_ptr().addr() - bytes.as_ptr().addr();
        Some(ReplicaMessage {
            identities: deserialize::<_, RkyvError>(&archived.identities).ok()?,
            requests: deserialize::<_, RkyvError>(&archived.requests).ok()?,
            bodies: bytes.slice(start..start + archived.bodies.len()).into(),
            decisions: deserialize::<_, RkyvError>(&archived.decisions).ok()?,
            confirmed: archived.confirmed.to_native(),
            touched: deserialize::<_, RkyvError>(&archived.touched).ok()?,
        })
    }
}

/// Output of the archiver that leaves gaps for the bodies, which it recognizes by their addresses.
struct Splicer<'a> {
    own: FrameBuf,
    /// Parts that have not been written yet.
    bodies: &'a [SharedBytes],
    /// Parts that were left out, each with its offset in `own`.
    spliced: Vec<(usize, &'a SharedBytes)>,
    spliced_bytes: usize,
}

impl Positional for Splicer<'_> {
    fn pos(&self) -> usize {
        self.own.len() + self.spliced_bytes
    }
}

impl<E> Writer<E> for Splicer<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), E> {
        if let [next, rest @ ..] = self.bodies
            && core::ptr::eq(&**next, bytes)
        {
            self.bodies = rest;
            if bytes.len() > COPIED_BYTES {
                self.spliced.push((self.own.len(), next));
                self.spliced_bytes += bytes.len();
                return Ok(());
            }
        }
        self.own.extend_from_slice(bytes);
        Ok(())
    }
}

impl ForwardedRequest {
    /// Returns the number of the request's bytes in the message's `bodies`.
    pub fn byte_count(&self) -> usize {
        match self.kind {
            ForwardedKind::Open { .. } => 0,
            ForwardedKind::Resume { passwd: len, .. } | ForwardedKind::Request { body: len, .. } => len as usize,
        }
    }

    /// Returns the [`hash_of_path`] of the request with these bytes.
    pub fn path_hash(&self, bytes: &[u8]) -> Option<PathHashes> {
        if let ForwardedKind::Request { op, .. } = self.kind { hash_of_path(op, bytes) } else { None }
    }

    /// Returns the request with its bytes; `None` if the message lacks its identities.
    pub fn request<'a>(
        &self,
        bytes: &'a [u8],
        auth: &[Arc<[Id]>],
        path_hash: Option<PathHashes>,
    ) -> Option<SubmittedRequest<&'a [u8]>> {
        let kind = match self.kind {
            ForwardedKind::Open { timeout_ms, password } => RequestKind::Open { timeout_ms, password: password.into() },
            ForwardedKind::Resume { timeout_ms, .. } => RequestKind::Resume { passwd: bytes, timeout_ms },
            ForwardedKind::Request { attached, cxid, op, identity, .. } => {
                let auth = Arc::clone(auth.get(identity as usize)?);
                RequestKind::Request(Request { attached: Tag(attached), cxid, op, auth, path_hash, body: bytes })
            }
        };
        Some(SubmittedRequest { tag: Tag(self.tag), session: SessionId(self.session), kind })
    }
}

impl ForwardedDecision {
    pub fn new(tag: u64, decision: &Decision) -> ForwardedDecision {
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
    pub fn decision(&self) -> Option<Decision> {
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
    fn replica_messages_round_trip() {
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
            bodies: [1, 2, 3][..].into(),
            decisions: decision.iter().map(|decision| ForwardedDecision::new(7, decision)).collect(),
            confirmed: 4,
            touched: vec![1, -2],
        };
        let bytes = message.encode().joined();
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        // Servers of the previous release read the same bytes.
        assert_eq!(
            hex,
            include_str!("../../../tests/golden_forwarded.txt").trim_end(),
            "the bytes have changed:\n{hex}"
        );
        let read = ReplicaMessage::decode(&bytes).unwrap();
        assert_eq!(format!("{read:?}"), format!("{message:?}"));
        assert_eq!(read.bodies, message.bodies);
        assert_eq!(read.decisions.iter().map(|v| v.decision().unwrap()).collect::<Vec<_>>(), decision);
        for cut in 0..bytes.len() {
            // No input may cause a panic.
            let _ = ReplicaMessage::decode(&bytes.slice(0..cut));
        }
        let fulfilled = Decision { outcome: Outcome::Fulfilled, released_by: Zxid(8), round: 5 };
        assert_eq!(ForwardedDecision::new(7, &fulfilled).decision(), Some(fulfilled));
    }

    #[test]
    fn long_bodies_are_sent_and_read_without_a_copy() {
        let parts = [vec![1; 3 * COPIED_BYTES + 1], vec![2; 7], vec![3; COPIED_BYTES + 2]].map(|part| part[..].into());
        let mut message = ReplicaMessage { touched: vec![5], ..ReplicaMessage::default() };
        parts.iter().for_each(|part| message.bodies.push(part));
        let payload = message.encode();
        let is_shared = |body: &SharedBytes| payload.parts().iter().any(|part| part.as_ptr() == body.as_ptr());
        assert_eq!(parts.each_ref().map(is_shared), [true, false, true]);
        let received = payload.joined();
        let read = ReplicaMessage::decode(&received).unwrap();
        assert_eq!((&read.bodies, &read.touched), (&message.bodies, &message.touched));
        assert!(received.as_ptr_range().contains(&read.bodies.joined().as_ptr()));
    }
}

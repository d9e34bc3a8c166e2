//! The state of one SASL exchange with a peer.

use super::frame::{FrameReader, STATUS_ADMITTED, SaslFrame, encode_frame};
use super::threads::{SaslThreads, StepResult};
use crate::links::handshake_error::HandshakeError;
use crate::links::identity::AcceptedPeer;
use ringkeeper_protocol::sasl::{Exchange, Initiator};
use std::sync::Arc;

/// State of the SASL exchange on one connection.
pub(crate) struct SaslSession {
    /// The identity that the peer has claimed in its hello.
    peer: AcceptedPeer,
    role: Role,
    reader: FrameReader,
    /// The acceptor's last token. It is withheld until the authenticated peer has also passed the admission checks.
    final_token: Vec<u8>,
}

/// This server's role in the exchange, with the mechanism's state. That is `None` while a thread is running a step.
pub(crate) enum Role {
    Acceptor(Option<Box<dyn Exchange>>),
    Initiator(Option<Box<dyn Initiator>>),
}

impl SaslSession {
    pub(crate) fn new(peer: AcceptedPeer, role: Role) -> SaslSession {
        SaslSession { peer, role, reader: FrameReader::default(), final_token: Vec::new() }
    }

    pub(crate) fn peer(&self) -> AcceptedPeer {
        self.peer
    }

    pub(crate) fn role_mut(&mut self) -> &mut Role {
        &mut self.role
    }

    pub(crate) fn set_final_token(&mut self, token: Vec<u8>) {
        self.final_token = token;
    }

    /// Returns the frame with which the acceptor completes a successful exchange.
    pub(crate) fn success_frame(&self) -> Vec<u8> {
        encode_frame(STATUS_ADMITTED, &self.final_token)
    }

    /// Starts a thread that evaluates the peer's token, which is empty in the initiator's first step.
    ///
    /// # Errors
    /// The previous step is still running, or the thread cannot be started.
    pub(crate) fn start_step(
        &mut self,
        threads: &Arc<SaslThreads>,
        connection_id: u64,
        peer_token: Vec<u8>,
    ) -> Result<(), String> {
        const STEP_IN_PROGRESS: &str = "the peer sent another token before this server had responded";
        let spawned = match &mut self.role {
            Role::Initiator(slot) => {
                let mut initiator = slot.take().ok_or(STEP_IN_PROGRESS)?;
                threads.spawn(connection_id, move || {
                    let result = initiator.answer(&peer_token);
                    StepResult::Initiator { initiator, result }
                })
            }
            Role::Acceptor(slot) => {
                let mut exchange = slot.take().ok_or(STEP_IN_PROGRESS)?;
                threads.spawn(connection_id, move || {
                    let result = exchange.step(&peer_token);
                    StepResult::Acceptor { exchange, result }
                })
            }
        };
        spawned.map_err(|error| format!("cannot start a thread: {error}"))
    }

    /// Consumes bytes of the chunk, and returns the next frame once it is complete.
    pub(crate) fn next_frame(&mut self, chunk: &mut &[u8]) -> Result<Option<SaslFrame>, HandshakeError> {
        self.reader.next_frame(chunk)
    }
}

//! The frame that carries one SASL token between servers.
//!
//! ```text
//! off size field
//!   0   1  status    0: the exchange continues; 1: the initiator is admitted; 2: it is rejected
//!   1   3  reserved  0
//!   4   4  length    of the token, little-endian
//!   8  ..  token
//! ```

use crate::links::handshake_error::HandshakeError;

pub(crate) const FRAME_HEADER_BYTES: usize = 8;
/// Longest token. It bounds the memory that an unauthenticated peer can make this server allocate.
pub(crate) const MAX_TOKEN_BYTES: usize = 64 << 10;
pub(crate) const STATUS_CONTINUE: u8 = 0;
pub(crate) const STATUS_ADMITTED: u8 = 1;
pub(crate) const STATUS_REJECTED: u8 = 2;

/// A received frame.
pub(crate) struct SaslFrame {
    /// One of the `STATUS_` constants. Only the acceptor decides the outcome, so it ignores the initiator's status.
    pub(crate) status: u8,
    pub(crate) token: Vec<u8>,
}

pub(crate) fn encode_frame(status: u8, token: &[u8]) -> Vec<u8> {
    let len = u32::try_from(token.len()).expect("tokens are short").to_le_bytes();
    [&[status, 0, 0, 0], &len[..], token].concat()
}

#[derive(Default)]
pub(super) struct FrameReader {
    /// Received part of an incomplete frame.
    received: Vec<u8>,
}

impl FrameReader {
    /// Consumes bytes of the chunk, and returns the next frame once it is complete.
    pub(super) fn next_frame(&mut self, chunk: &mut &[u8]) -> Result<Option<SaslFrame>, HandshakeError> {
        self.fill(FRAME_HEADER_BYTES, chunk);
        let Some([status, _, _, _, len @ ..]) = self.received.first_chunk::<FRAME_HEADER_BYTES>().copied() else {
            return Ok(None);
        };
        let len = u32::from_le_bytes(len) as usize;
        if len > MAX_TOKEN_BYTES {
            return Err(HandshakeError::Sasl("the peer sent an invalid SASL message".to_owned()));
        }
        self.fill(FRAME_HEADER_BYTES + len, chunk);
        if self.received.len() < FRAME_HEADER_BYTES + len {
            return Ok(None);
        }
        let token = self.received.split_off(FRAME_HEADER_BYTES);
        self.received.clear();
        Ok(Some(SaslFrame { status, token }))
    }

    /// Moves bytes from the chunk until `len` bytes of the frame are buffered, or the chunk is empty.
    fn fill(&mut self, len: usize, chunk: &mut &[u8]) {
        let take = len.saturating_sub(self.received.len()).min(chunk.len());
        let (front, rest) = chunk.split_at(take);
        self.received.extend_from_slice(front);
        *chunk = rest;
    }
}

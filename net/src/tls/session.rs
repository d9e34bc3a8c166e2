//! The TLS session of one connection. The caller moves the bytes between it and the socket.

use super::config::TlsConfig;
use super::error::TlsError;
use super::permit::HandshakePermit;
use ringkeeper_certificates::verify_server_names;
use rustls::Connection;
use rustls::pki_types::{CertificateDer, ServerName};
use std::fmt;
use std::io::{self, IoSlice, Read, Write};
use std::net::IpAddr;
use std::time::Duration;

/// Extra capacity that a plaintext buffer needs beyond the length of the received bytes, which may complete a record
/// whose first part is buffered.
pub(crate) const RECORD_BYTES: usize = 18 << 10;

/// TLS session of one connection.
pub(crate) struct Session {
    conn: Connection,
    /// `None` once the completion of the handshake has been reported.
    handshake_permit: Option<HandshakePermit>,
    config: TlsConfig,
    position: MessagePosition,
}

/// Position in a stream of length-prefixed messages, which may be cut anywhere. The response to a four-letter word is
/// text, and counts as one long message.
#[derive(Default)]
struct MessagePosition {
    /// Bytes of the current message's length prefix that have passed.
    prefix_len: u8,
    /// Bytes that are left of its body, once the prefix is complete.
    remaining: u32,
}

impl MessagePosition {
    /// Advances to the end of the current message, or of `bytes`. Returns the number of bytes passed.
    fn advance(&mut self, bytes: &[u8]) -> usize {
        let prefix = &bytes[..bytes.len().min(usize::from(4 - self.prefix_len))];
        for byte in prefix {
            self.remaining = self.remaining << 8 | u32::from(*byte);
            self.prefix_len += 1;
        }
        let body_len = (bytes.len() - prefix.len()).min(self.remaining as usize);
        self.remaining -= body_len as u32;
        if self.prefix_len == 4 && self.remaining == 0 {
            self.prefix_len = 0;
        }
        prefix.len() + body_len
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("handshaking", &self.is_handshaking()).finish_non_exhaustive()
    }
}

/// Result of decrypting received bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Plaintext {
    /// Number of plain bytes.
    pub(crate) len: usize,
    /// The other side will send no more.
    pub(crate) is_eof: bool,
}

/// Outcome of a handshake that rustls has completed.
pub(crate) enum HandshakeOutcome {
    /// `certificate` is the peer's, in DER, if it has sent one.
    Accepted { certificate: Option<Vec<u8>> },
    /// Host name verification is on, and the peer's certificate is not for its IP address.
    AddressMismatch,
}

impl HandshakeOutcome {
    pub(crate) fn into_certificate(self) -> Option<Vec<u8>> {
        match self {
            HandshakeOutcome::Accepted { certificate } => certificate,
            HandshakeOutcome::AddressMismatch => None,
        }
    }
}

impl Session {
    pub(super) fn new(mut conn: Connection, permit: HandshakePermit, config: TlsConfig) -> Session {
        // Unsent output is counted and limited where it waits for the socket.
        conn.set_buffer_limit(None);
        Session { conn, handshake_permit: Some(permit), config, position: MessagePosition::default() }
    }

    /// Decrypts `wire`, the bytes received from the socket, into `plain`, which must be [`RECORD_BYTES`]
    /// longer. There may be output to send afterwards, also after an error.
    ///
    /// # Errors
    /// [`TlsError`]: the connection must end.
    pub(crate) fn decrypt(&mut self, mut wire: &[u8], plain: &mut [u8]) -> Result<Plaintext, TlsError> {
        assert!(plain.len() >= wire.len() + RECORD_BYTES, "the buffer can hold all decrypted bytes");
        let mut plaintext = Plaintext { len: 0, is_eof: false };
        while !wire.is_empty() && !plaintext.is_eof {
            // Each round drains the plaintext, so this fails only if an incomplete message fills the input buffer.
            let taken = self.conn.read_tls(&mut wire).map_err(TlsError::MessageTooLong)?;
            let state = self.conn.process_new_packets()?;
            let readable = state.plaintext_bytes_to_read();
            plaintext.is_eof = state.peer_has_closed() || (taken == 0 && readable == 0);
            let destination = &mut plain[plaintext.len..plaintext.len + readable];
            self.conn.reader().read_exact(destination).expect("rustls has reported these bytes as readable");
            plaintext.len += readable;
        }
        Ok(plaintext)
    }

    /// Encrypts the next bytes for a client, and appends them to `wire`. Returns the number of messages that they
    /// belong to.
    ///
    /// Each message begins a record, as in ZooKeeper. kazoo and the C client poll their socket before each message, so
    /// they would not notice one that their TLS library has already decrypted with the previous one.
    pub(crate) fn encrypt(&mut self, mut plain: &[u8], wire: &mut Vec<u8>) -> u64 {
        let mut messages = 0;
        while !plain.is_empty() {
            let (message, rest) = plain.split_at(self.position.advance(plain));
            self.conn.writer().write_all(message).expect("the session has no buffer limit");
            self.take_output(wire);
            (plain, messages) = (rest, messages + 1);
        }
        messages
    }

    /// Encrypts these bytes, in as few records as possible. [`Session::send`] sends them.
    pub(crate) fn encrypt_slices(&mut self, plain: &[IoSlice<'_>]) {
        let len: usize = plain.iter().map(|slice| slice.len()).sum();
        let taken = self.conn.writer().write_vectored(plain);
        assert_eq!(taken.ok(), Some(len), "the session has no buffer limit");
    }

    /// Returns true if there is encrypted output to send.
    pub(crate) fn has_output(&self) -> bool {
        self.conn.wants_write()
    }

    /// Writes encrypted output with one call of the socket. Returns the number of bytes taken; 0 if the socket is full.
    pub(crate) fn send(&mut self, socket: &mut impl Write) -> io::Result<usize> {
        self.conn.write_tls(socket)
    }

    /// Appends the session's pending output to `wire`, including handshake messages and alerts.
    pub(crate) fn take_output(&mut self, wire: &mut Vec<u8>) {
        while self.conn.wants_write() {
            let written: io::Result<usize> = self.conn.write_tls(wire);
            written.expect("writing to a Vec cannot fail");
        }
    }

    /// Appends the notice that no more output follows (`close_notify`) to `wire`.
    pub(crate) fn send_close_notify(&mut self, wire: &mut Vec<u8>) {
        self.conn.send_close_notify();
        self.take_output(wire);
    }

    /// Returns true until [`Session::take_completion`] has returned the outcome of the handshake.
    pub(crate) fn is_handshaking(&self) -> bool {
        self.handshake_permit.is_some()
    }

    /// Returns the time limit of the handshake.
    pub(crate) fn handshake_timeout(&self) -> Duration {
        self.config.handshake_timeout
    }

    /// Returns the outcome of the handshake at the first call after it has completed, and releases its permit.
    pub(crate) fn take_completion(&mut self, peer: IpAddr) -> Option<HandshakeOutcome> {
        if self.conn.is_handshaking() {
            return None;
        }
        self.handshake_permit.take()?;
        Some(match self.verify_names(&[ServerName::from(peer.to_canonical())]) {
            Ok(()) => HandshakeOutcome::Accepted { certificate: self.certificate().map(|der| der.to_vec()) },
            Err(_) => HandshakeOutcome::AddressMismatch,
        })
    }

    /// Checks that the other side's certificate is for one of these names, if host name verification is on. A peer
    /// without a certificate passes.
    ///
    /// # Errors
    /// The names in the certificate, as text for the operator.
    pub(crate) fn verify_names(&self, names: &[ServerName<'_>]) -> Result<(), String> {
        let must_verify = match self.conn {
            Connection::Client(_) => self.config.verify_connected,
            Connection::Server(_) => self.config.verify_accepted,
        };
        match self.certificate() {
            Some(certificate) if must_verify => verify_server_names(certificate, names),
            _ => Ok(()),
        }
    }

    fn certificate(&self) -> Option<&CertificateDer<'static>> {
        self.conn.peer_certificates().and_then(|chain| chain.first())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ends_of_messages_are_found_wherever_the_stream_is_cut() {
        let frame = |len: u32| [&len.to_be_bytes()[..], &vec![1; len as usize]].concat();
        let stream = [3, 0, 260, 1].map(frame).concat();
        for step in 1..=stream.len() {
            let (mut position, mut ends) = (MessagePosition::default(), vec![0]);
            for mut chunk in stream.chunks(step) {
                while !chunk.is_empty() {
                    let len = position.advance(chunk);
                    ends.push(ends[ends.len() - 1] + len);
                    chunk = &chunk[len..];
                }
            }
            let expected = (0..=stream.len()).filter(|at| at % step == 0 || [7, 11, 275, 280].contains(at));
            assert_eq!(ends, Vec::from_iter(expected), "chunks of {step}");
        }
    }
}

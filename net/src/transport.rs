//! The transport layer of client connections, which hides from the event loop whether a connection uses TLS.
//!
//! Without TLS this layer copies nothing: a connection receives into its framer's buffer or the shared one. With TLS,
//! bytes pass through a buffer of ciphertext in each direction.

use crate::accept::EarlyTls;
use crate::connection::{Connection, Phase, Transport};
use crate::nonblocking;
use crate::sockets::{Scratch, Sockets};
use crate::tls::{HandshakeOutcome, Plaintext, TlsError, begins_tls};
use std::io;
use std::rc::Rc;
use std::time::Instant;

/// Result of one receive.
pub(crate) enum Received {
    Bytes {
        /// Bytes of plaintext in the scratch buffer; 0 if the input went directly into the connection's framer.
        plain_len: usize,
        /// Bytes read from the socket.
        wire_len: usize,
        /// The peer has closed its TLS session.
        is_eof: bool,
    },
    WouldBlock,
    /// The connection is lost.
    Lost,
    /// The connection is being closed, and must not be read now.
    Closing,
}

impl Sockets {
    /// Receives once from the socket, at most `wanted` bytes. `peer_closed`: the peer will send no more. `WouldBlock`
    /// is also the result if a handshake step is deferred, or if the stream ends while a last response is due.
    pub(crate) fn receive(
        &self,
        conn: &Rc<Connection>,
        scratch: &mut Scratch,
        wanted: usize,
        peer_closed: bool,
    ) -> Received {
        // Decided before anything is read, so that the first step of a handshake is limited like the others.
        if matches!(&*conn.transport.borrow(), Transport::Undecided) && conn.phase() == Phase::Open {
            match nonblocking::peek(conn.fd()) {
                Some(first) if !begins_tls(first) => {
                    conn.transport.replace(Transport::Plain);
                    self.count_plain(conn);
                }
                Some(_) if self.begin_tls(conn) => {}
                Some(_) => return Received::Closing,
                None if peer_closed => return Received::Lost,
                None => return Received::WouldBlock,
            }
        }
        let must_decrypt = match &*conn.transport.borrow() {
            Transport::Plain | Transport::Undecided => false,
            Transport::Tls(session) => {
                if conn.phase() == Phase::Open && session.is_handshaking() && !self.handshakes.try_step() {
                    self.rearm(conn);
                    return Received::WouldBlock;
                }
                // Ignored input is not decrypted.
                conn.phase() == Phase::Open
            }
        };
        let is_direct = !must_decrypt && conn.phase() == Phase::Open && conn.framer.borrow().receives_directly();
        let received = if must_decrypt {
            scratch.wire.resize(scratch.wire.len().max(wanted), 0);
            nonblocking::receive(conn.fd(), &mut scratch.wire[..wanted])
        } else if is_direct {
            conn.framer.borrow_mut().receive(conn.fd(), wanted)
        } else {
            nonblocking::receive(conn.fd(), &mut scratch.plain[..wanted])
        };
        let wire_len = match received {
            Ok(None) => return Received::WouldBlock,
            // The client has sent its request and shut its sending side; it still reads the response.
            Ok(Some(0)) if matches!(conn.phase(), Phase::InputClosed | Phase::Flushing) => return Received::WouldBlock,
            // A reset is an ordinary way for a client to disconnect, so the error is not logged.
            Ok(Some(0)) | Err(_) => return Received::Lost,
            Ok(Some(wire_len)) => wire_len,
        };
        if must_decrypt {
            return self.decrypt_input(conn, scratch, wire_len);
        }
        Received::Bytes { plain_len: if is_direct { 0 } else { wire_len }, wire_len, is_eof: false }
    }

    /// Begins a handshake. If that is not possible, closes the connection and returns false.
    pub(crate) fn begin_tls(&self, conn: &Rc<Connection>) -> bool {
        let endpoint = self.config.tls.as_ref().expect("a TLS port has a TLS endpoint");
        match endpoint.accept() {
            Ok(session) => {
                let deadline = Instant::now() + session.handshake_timeout();
                self.handshakes.add_deadline(deadline, conn);
                conn.transport.replace(Transport::Tls(Box::new(session)));
                true
            }
            Err(error) => {
                match error {
                    TlsError::TooManyHandshakes(_) => self.update_stats(|stats| stats.handshakes_exceeded += 1),
                    _ => self.update_stats(|stats| stats.handshakes_failed += 1),
                }
                self.log_rejection(conn, &error);
                self.close(conn);
                false
            }
        }
    }

    /// Takes over a TLS session that has begun while the server was starting.
    pub(crate) fn continue_tls(&self, conn: &Rc<Connection>, EarlyTls { session, certificate, input }: EarlyTls) {
        self.handshakes.add_deadline(Instant::now() + session.handshake_timeout(), conn);
        conn.transport.replace(Transport::Tls(session));
        if !is_handshaking(conn) {
            self.service.on_tls_established(conn.id, certificate.as_deref());
            self.deliver_frames(conn, &input);
            self.continue_reading(conn);
        }
    }

    /// Decrypts the `wire_len` received bytes in the scratch buffer. Reports a completed handshake to the service. A
    /// TLS error closes the connection.
    fn decrypt_input(&self, conn: &Rc<Connection>, scratch: &mut Scratch, wire_len: usize) -> Received {
        // The service may send from within its callback, and closing sends too: nothing may be borrowed from here on.
        let Ok(Decrypted { input, handshake }) = self.process_records(conn, scratch, wire_len) else {
            return Received::Lost;
        };
        let ends_handshake = handshake.is_some();
        let error = match (input, handshake) {
            (Err(error), _) => error,
            (Ok(_), Some(HandshakeOutcome::AddressMismatch)) => TlsError::AddressMismatch,
            (Ok(Plaintext { len, is_eof }), handshake) => {
                if let Some(HandshakeOutcome::Accepted { certificate }) = handshake {
                    self.service.on_tls_established(conn.id, certificate.as_deref());
                }
                return Received::Bytes { plain_len: len, wire_len, is_eof };
            }
        };
        // The handshake has failed unless an earlier read has reported it to the service.
        if ends_handshake || is_handshaking(conn) {
            self.update_stats(|stats| stats.handshakes_failed += 1);
        }
        self.log_rejection(conn, &error);
        self.close(conn);
        Received::Closing
    }

    /// Passes the received bytes to the TLS session, and sends its handshake messages or alerts. Only socket errors are
    /// returned as `Err`.
    fn process_records(&self, conn: &Connection, scratch: &mut Scratch, wire_len: usize) -> io::Result<Decrypted> {
        let mut transport = conn.transport.borrow_mut();
        let Transport::Tls(session) = &mut *transport else { unreachable!("only TLS input is decrypted") };
        let input = session.decrypt(&scratch.wire[..wire_len], &mut scratch.plain);
        let wire = &mut *self.wire.borrow_mut();
        session.take_output(wire);
        self.send_records(conn, wire)?;
        Ok(Decrypted { input, handshake: session.take_completion(conn.peer.ip()) })
    }

    /// Counts a connection without TLS, if the server has TLS.
    pub(crate) fn count_plain(&self, conn: &Connection) {
        if self.config.tls.is_some() {
            self.update_stats(|stats| match conn.peer.ip().to_canonical().is_loopback() {
                true => stats.plain_local += 1,
                false => stats.plain_remote += 1,
            });
        }
    }

    /// Closes the connections whose handshake has timed out.
    pub(crate) fn expire_handshakes(&self, now: Instant) {
        for conn in self.handshakes.take_expired(now) {
            if conn.phase() == Phase::Open && is_handshaking(&conn) {
                self.update_stats(|stats| stats.handshakes_failed += 1);
                self.log_rejection(&conn, &"the handshake timed out (ssl.handshake.timeout.ms)");
                self.close(&conn);
            }
        }
    }

    /// Encrypts and sends output of a TLS connection that has nothing unsent; queues what the socket does not take.
    pub(crate) fn encrypt_and_send(&self, conn: &Connection, bytes: &[u8]) -> io::Result<()> {
        let Transport::Tls(session) = &mut *conn.transport.borrow_mut() else {
            unreachable!("only TLS output is encrypted")
        };
        let wire = &mut *self.wire.borrow_mut();
        session.encrypt(bytes, wire);
        self.send_records(conn, wire)
    }

    /// Notifies the client that no more output follows (`close_notify`), if the connection speaks TLS.
    pub(crate) fn send_close_notify(&self, conn: &Connection) {
        if let Transport::Tls(session) = &mut *conn.transport.borrow_mut() {
            let wire = &mut *self.wire.borrow_mut();
            session.send_close_notify(wire);
            // On an error the client is gone, and needs no notice.
            let _ = self.send_records(conn, wire);
        }
    }

    /// Counts a failed handshake, if the connection was lost in the middle of one.
    pub(crate) fn record_lost_handshake(&self, conn: &Connection) {
        if conn.phase() < Phase::Flushing && is_handshaking(conn) {
            self.update_stats(|stats| stats.handshakes_failed += 1);
            tracing::debug!(peer = %conn.peer, "client disconnected during the TLS handshake");
        }
    }

    /// Logs a rejected TLS connection. A misconfigured client keeps retrying, so the warnings are rate-limited.
    fn log_rejection(&self, conn: &Connection, reason: &dyn std::fmt::Display) {
        let peer = conn.peer;
        tracing::debug!(%peer, why = %reason, "TLS connection rejected");
        let warn = || tracing::warn!(%peer, why = %reason, "TLS connection rejected (logged at most once every 10 s)");
        self.tls_warnings.borrow_mut().warn(warn);
    }
}

/// Result of passing received bytes to a TLS session.
struct Decrypted {
    input: Result<Plaintext, TlsError>,
    /// Set if these bytes have completed the handshake.
    handshake: Option<HandshakeOutcome>,
}

fn is_handshaking(conn: &Connection) -> bool {
    matches!(&*conn.transport.borrow(), Transport::Tls(session) if session.is_handshaking())
}

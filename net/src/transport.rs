//! Transport layer between sockets and framers: plain or TLS.
//!
//! Without TLS nothing is copied: a connection receives straight into the buffer from which its frames are cut, and
//! sends from the buffer of the iteration. Its only cost is one check of its transport per system call.

use crate::connection::{Connection, Phase};
use crate::nonblocking;
use crate::sockets::{SCRATCH_BYTES, Sockets};
use crate::tls::{HandshakeOutcome, HandshakeSteps, Opened, RECORD_BYTES, Session, TlsError, begins_tls};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::rc::{Rc, Weak};
use std::time::Instant;

/// Transport of one connection.
#[derive(Debug)]
pub(crate) enum Transport {
    Plain,
    /// TLS or plain; the first byte will decide.
    Undecided,
    Tls(Box<Session>),
}

/// Buffers that all connections of an executor share.
pub(crate) struct Scratch {
    /// Received bytes, decrypted.
    pub(crate) plain: Box<[u8]>,
    /// Received bytes, still encrypted. Empty without TLS.
    wire: Vec<u8>,
}

impl Scratch {
    pub(crate) fn new() -> Scratch {
        Scratch { plain: vec![0; SCRATCH_BYTES + RECORD_BYTES].into_boxed_slice(), wire: Vec::new() }
    }
}

/// Result of one receive.
pub(crate) enum Received {
    /// The scratch has `bytes` of plain input, made from `taken` bytes of the socket; none if the connection's framer
    /// has received them itself. `ended`: the peer will send no more.
    Bytes {
        bytes: usize,
        taken: usize,
        ended: bool,
    },
    Nothing,
    /// The connection is lost.
    Lost,
    /// The connection is being closed, and must not be read now.
    Closing,
}

/// TLS handshakes of an executor's connections.
#[derive(Default)]
pub(crate) struct Handshakes {
    /// Deadlines of handshakes. Completed ones stay until their deadline.
    deadlines: RefCell<VecDeque<(Instant, Weak<Connection>)>>,
    steps: HandshakeSteps,
}

impl Handshakes {
    /// Begins another pass over the events, with its own number of handshake steps.
    pub(crate) fn begin_pass(&self) {
        self.steps.begin_pass();
    }

    /// Removes and returns the connections whose handshake deadline has passed, completed handshakes among them.
    fn late(&self, now: Instant) -> Vec<Rc<Connection>> {
        let mut deadlines = self.deadlines.borrow_mut();
        let due = deadlines.iter().take_while(|(deadline, _)| *deadline <= now).count();
        deadlines.drain(..due).filter_map(|(_, conn)| conn.upgrade()).collect()
    }
}

impl Sockets {
    /// Receives once from the socket, at most `wanted` bytes. `ended`: the peer will send no more.
    pub(crate) fn receive(&self, conn: &Rc<Connection>, scratch: &mut Scratch, wanted: usize, ended: bool) -> Received {
        // Decided before anything is read, so that the first step of a handshake is limited like the others.
        if matches!(&*conn.transport.borrow(), Transport::Undecided) && conn.phase() == Phase::Open {
            match nonblocking::peek(conn.fd()) {
                Some(first) if !begins_tls(first) => {
                    conn.transport.replace(Transport::Plain);
                    self.count_plain(conn);
                }
                Some(_) if self.begin_tls(conn) => {}
                Some(_) => return Received::Closing,
                None if ended => return Received::Lost,
                None => return Received::Nothing,
            }
        }
        let is_tls = match &*conn.transport.borrow() {
            Transport::Plain | Transport::Undecided => false,
            Transport::Tls(session) => {
                if conn.phase() == Phase::Open && session.is_handshaking() && !self.handshakes.steps.try_take() {
                    self.rearm(conn);
                    return Received::Nothing;
                }
                // Ignored input is not decrypted.
                conn.phase() == Phase::Open
            }
        };
        let is_direct = !is_tls && conn.phase() == Phase::Open && conn.framer.borrow().receives_directly();
        let received = if is_tls {
            scratch.wire.resize(scratch.wire.len().max(wanted), 0);
            nonblocking::receive(conn.fd(), &mut scratch.wire[..wanted])
        } else if is_direct {
            conn.framer.borrow_mut().receive(conn.fd(), wanted)
        } else {
            nonblocking::receive(conn.fd(), &mut scratch.plain[..wanted])
        };
        let taken = match received {
            Ok(None) => return Received::Nothing,
            // The client has sent its request and shut its sending side; it still reads the answer.
            Ok(Some(0)) if matches!(conn.phase(), Phase::Deaf | Phase::Flushing) => return Received::Nothing,
            Ok(Some(0)) | Err(_) => return Received::Lost,
            Ok(Some(taken)) => taken,
        };
        if is_tls {
            return self.open(conn, scratch, taken);
        }
        Received::Bytes { bytes: if is_direct { 0 } else { taken }, taken, ended: false }
    }

    /// Begins a handshake. Returns false if the connection gets none; it is then closed.
    pub(crate) fn begin_tls(&self, conn: &Rc<Connection>) -> bool {
        let acceptor = self.config.tls.as_ref().expect("connections speak TLS only where there are terms for it");
        match acceptor.accept() {
            Ok(session) => {
                let deadline = Instant::now() + session.handshake_timeout();
                self.handshakes.deadlines.borrow_mut().push_back((deadline, Rc::downgrade(conn)));
                conn.transport.replace(Transport::Tls(Box::new(session)));
                true
            }
            Err(refusal) => {
                match refusal {
                    TlsError::TooMany(_) => self.count(|stats| stats.handshakes_exceeded += 1),
                    _ => self.count(|stats| stats.handshakes_failed += 1),
                }
                self.complain(conn, &refusal);
                self.close(conn);
                false
            }
        }
    }

    /// Decrypts the `taken` bytes of the socket that are in the scratch.
    fn open(&self, conn: &Rc<Connection>, scratch: &mut Scratch, taken: usize) -> Received {
        // The service may send from within its callback, and closing sends too: nothing may be borrowed from here on.
        let Ok(Decrypted { input, handshake }) = self.exchange(conn, scratch, taken) else { return Received::Lost };
        let error = match (input, handshake) {
            (Err(error), _) => error,
            (Ok(_), Some(HandshakeOutcome::AddressMismatch)) => TlsError::Address,
            (Ok(Opened { bytes, ended }), handshake) => {
                if let Some(HandshakeOutcome::Accepted { certificate }) = handshake {
                    self.service.secured(conn.id, certificate.as_deref());
                }
                return Received::Bytes { bytes, taken, ended };
            }
        };
        self.count(|stats| stats.handshakes_failed += 1);
        self.complain(conn, &error);
        self.close(conn);
        Received::Closing
    }

    /// Passes the received bytes to TLS, and sends its answer to them. An error is the socket's.
    fn exchange(&self, conn: &Connection, scratch: &mut Scratch, taken: usize) -> io::Result<Decrypted> {
        let mut transport = conn.transport.borrow_mut();
        let Transport::Tls(session) = &mut *transport else { unreachable!("only what speaks TLS is opened") };
        let input = session.open(&scratch.wire[..taken], &mut scratch.plain);
        let wire = &mut *self.wire.borrow_mut();
        session.take_output(wire);
        self.send_records(conn, wire)?;
        Ok(Decrypted { input, handshake: session.take_completion(conn.peer.ip()) })
    }

    /// Counts a connection without TLS, if the server has TLS.
    pub(crate) fn count_plain(&self, conn: &Connection) {
        if self.config.tls.is_some() {
            self.count(|stats| match conn.peer.ip().to_canonical().is_loopback() {
                true => stats.plain_local += 1,
                false => stats.plain_remote += 1,
            });
        }
    }

    /// Ends handshakes that take too long.
    pub(crate) fn end_late_handshakes(&self, now: Instant) {
        for conn in self.handshakes.late(now) {
            if conn.phase() == Phase::Open && is_handshaking(&conn) {
                self.count(|stats| stats.handshakes_failed += 1);
                self.complain(&conn, &"the handshake timed out (ssl.handshake.timeout.ms)");
                self.close(&conn);
            }
        }
    }

    /// Encrypts and sends output of a TLS connection that has nothing unsent; queues what the socket does not take.
    pub(crate) fn encrypt_and_send(&self, conn: &Connection, bytes: &[u8]) -> io::Result<()> {
        let Transport::Tls(session) = &mut *conn.transport.borrow_mut() else { unreachable!("the caller has checked") };
        let wire = &mut *self.wire.borrow_mut();
        session.seal(bytes, wire);
        self.send_records(conn, wire)
    }

    /// Tells the client that no more output follows (`close_notify`), if the connection speaks TLS.
    pub(crate) fn say_goodbye(&self, conn: &Connection) {
        if let Transport::Tls(session) = &mut *conn.transport.borrow_mut() {
            let wire = &mut *self.wire.borrow_mut();
            session.say_goodbye(wire);
            // On an error the client is gone, and needs no notice.
            let _ = self.send_records(conn, wire);
        }
    }

    /// Counts a failed handshake, if the connection was lost in the middle of one.
    pub(crate) fn note_lost_handshake(&self, conn: &Connection) {
        if conn.phase() < Phase::Flushing && is_handshaking(conn) {
            self.count(|stats| stats.handshakes_failed += 1);
            tracing::debug!(peer = %conn.peer, "client disconnected during the TLS handshake");
        }
    }

    /// Logs a refused TLS connection. A misconfigured client tries again and again, so the warnings are limited.
    fn complain(&self, conn: &Connection, why: &dyn std::fmt::Display) {
        let peer = conn.peer;
        tracing::debug!(%peer, %why, "TLS connection rejected");
        let warn = || tracing::warn!(%peer, %why, "TLS connection rejected (logged at most once every 10 s)");
        self.tls_complaints.borrow_mut().warn(warn);
    }
}

/// Result of passing received bytes to a TLS session.
struct Decrypted {
    input: Result<Opened, TlsError>,
    /// Set if these bytes have completed the handshake.
    handshake: Option<HandshakeOutcome>,
}

fn is_handshaking(conn: &Connection) -> bool {
    matches!(&*conn.transport.borrow(), Transport::Tls(session) if session.is_handshaking())
}

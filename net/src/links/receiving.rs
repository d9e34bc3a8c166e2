//! Reads links: greetings first, then messages.

use crate::accept::ListenerProtocol;
use crate::links::Links;
use crate::links::config::{Peer, UpLink};
use crate::links::credentials::PeerCertificate;
use crate::links::greeting::{GREETING_BYTES, LinkDown, begins_well};
use crate::links::identity::{AcceptedPeer, Mismatch, Origin, stranger};
use crate::links::link::{End, Link, Stage};
use crate::nonblocking;
use crate::sockets::SCRATCH_BYTES;
use crate::tls::{RECORD_BYTES, Session, TlsEndpoint, TlsError, begins_tls};
use ringkeeper_certificates::rejection_advice;
use ringkeeper_protocol::ids::ServerId;
use rustls::pki_types::ServerName;
use std::io;
use std::rc::Rc;
use std::time::Instant;

/// Maximum number of reads of one link before the other links have their turn.
const READS: usize = 8;

impl Links {
    /// Reads every link that is up, without waiting for the task. Unlike other calls, this one calls the service: use it when
    /// the executor has been busy, before peers are declared silent.
    pub fn receive_now(&self) {
        let links: Vec<Rc<Link>> = self.table.borrow().values().cloned().collect();
        links.iter().filter(|link| link.stage() == Stage::Up).for_each(|link| self.read(link, false));
    }

    /// Reads the bytes that have arrived. If the peer has `ended` the connection, it is read to its end.
    pub(crate) fn read(&self, link: &Rc<Link>, ended: bool) {
        for _ in 0..READS {
            if link.stage() == Stage::Securing && !self.handshakes.try_take() {
                break;
            }
            let (received, wanted) = self.receive(link);
            match received {
                Ok(Some(0)) => return self.lost(link, LinkDown::Closed),
                Ok(Some(n)) => {
                    link.silent_looks.set(0);
                    link.heard.set(Instant::now());
                    if n < wanted && !ended {
                        return;
                    }
                }
                Ok(None) => return,
                Err(error) => return self.lost(link, error.into()),
            }
            if link.stage() == Stage::Ended {
                return;
            }
        }
        self.rearm(link);
    }

    /// Ends a lost connection. If this server has made it and the other side has not greeted yet, the reason names the
    /// step at which the other side hung up.
    fn lost(&self, link: &Rc<Link>, down: LinkDown) {
        let is_unheard = link.greeting.borrow().len == 0;
        self.end(
            link,
            match link.stage() {
                _ if link.origin == Origin::Accepted => End::Down(down),
                Stage::Securing => End::Refused(Mismatch::HandshakeCut),
                Stage::Greeting if is_unheard => End::Refused(Mismatch::Mute),
                _ => End::Down(down),
            },
        );
    }

    /// Receives once, and hands complete messages over. Returns the result of the system call, and the size of its
    /// buffer.
    fn receive(&self, link: &Rc<Link>) -> (io::Result<Option<usize>>, usize) {
        if !link.is_plain() {
            return self.receive_secured(link);
        }
        if let Some(direct) = self.receive_tail(link) {
            return direct;
        }
        let mut scratch = self.scratch.borrow_mut();
        let wanted = link.inbound.borrow().wanted(scratch.len());
        let received = nonblocking::receive(link.as_fd(), &mut scratch[..wanted]);
        if let Ok(Some(n)) = received {
            self.take(link, &scratch[..n]);
        }
        (received, wanted)
    }

    /// Handles received bytes: greeting, login, messages.
    pub(crate) fn take(&self, link: &Rc<Link>, mut chunk: &[u8]) {
        if link.stage() == Stage::Greeting {
            self.greet(link, &mut chunk);
        }
        if link.stage() == Stage::LoggingIn {
            self.take_login(link, &mut chunk);
        }
        if link.stage() == Stage::Resolving && !chunk.is_empty() {
            self.end(link, End::Refused(Mismatch::EarlyMessage));
        }
        if link.stage() == Stage::Up {
            self.hand_over(link, chunk, chunk.len());
        }
    }

    /// Receives right into the tail of a long message; `None` if none is arriving.
    fn receive_tail(&self, link: &Rc<Link>) -> Option<(io::Result<Option<usize>>, usize)> {
        let (received, wanted) = {
            let mut inbound = link.inbound.borrow_mut();
            let spare = inbound.spare()?;
            let wanted = spare.len();
            let received = nonblocking::receive(link.as_fd(), spare);
            if let Ok(Some(n)) = received {
                // SAFETY: the kernel has filled the first `n` bytes.
                unsafe { inbound.filled(n) };
            }
            (received, wanted)
        };
        if let Ok(Some(n)) = received {
            // The message may be complete now.
            self.hand_over(link, &[], n);
        }
        Some((received, wanted))
    }

    fn hand_over(&self, link: &Rc<Link>, mut chunk: &[u8], received: usize) {
        let Some(peer) = self.peer_of(link) else {
            return;
        };
        let mut messages = 0;
        let mut inbound = link.inbound.borrow_mut();
        let fault = loop {
            match inbound.next(&mut chunk) {
                Ok(Some(message)) if message.has_hints => {
                    messages += 1;
                    if let Err(fault) = self.receive_hints(&peer, link, &message) {
                        break Some(fault);
                    }
                }
                Ok(Some(message)) => {
                    messages += 1;
                    self.called.set(true);
                    self.service.message(peer.id, message.head, message.tail);
                }
                Ok(None) => break None,
                Err(fault) => break Some(fault),
            }
            if link.stage() == Stage::Ended {
                break None;
            }
        };
        if messages == 0 && received > 0 && fault.is_none() {
            self.called.set(true);
            self.service.partial_message(peer.id);
        }
        if let Some(fault) = fault {
            tracing::warn!(server = peer.id.0, remote = %link.remote, %fault, "a peer sent an invalid message");
            self.end(link, End::Down(fault.into()));
        }
    }

    /// Takes the greeting's bytes from the chunk, and checks the greeting when it is complete.
    fn greet(&self, link: &Rc<Link>, chunk: &mut &[u8]) {
        let bytes = {
            let mut greeting = link.greeting.borrow_mut();
            let so_far = greeting.complete(chunk);
            if !begins_well(so_far) {
                let speaks_tls = link.origin == Origin::Accepted && begins_tls(so_far[0]);
                let mismatch = if speaks_tls { Mismatch::UnexpectedTls } else { stranger(so_far) };
                return self.end(link, End::Refused(mismatch));
            }
            if so_far.len() < GREETING_BYTES {
                return;
            }
            greeting.bytes
        };
        let judged = self.identity.judge(&bytes, link.origin, |id, incarnation| self.may_connect(id, incarnation));
        let judged = judged.and_then(|greeted| {
            let checked = self.authenticate(link, greeted.peer).and_then(|()| self.check_duplicate_id(link, &greeted));
            let checked = checked.and_then(|()| self.must_log_in(link.origin, greeted.logs_in));
            checked.map(|logs_in| (greeted, logs_in)).map_err(|mismatch| (mismatch, Some(greeted.peer)))
        });
        match judged.map_err(|(mismatch, sender)| (self.located(link, mismatch), sender)) {
            Ok((greeted, true)) => self.begin_login(link, greeted),
            Ok((greeted, false)) => self.admit(link, greeted),
            Err((mismatch, Some(sender))) if link.origin == Origin::Accepted && mismatch.code() != 0 => {
                self.refuse(link, sender, mismatch);
            }
            Err((mismatch, _)) => self.end(link, End::Refused(mismatch)),
        }
    }

    /// Refuses a server, and sends it the reason: a courtesy, so that the operator finds it in that server's log too.
    pub(crate) fn refuse(&self, link: &Rc<Link>, server: ServerId, mismatch: Mismatch) {
        let greeting = self.identity.greeting_to(link.hinted.get(), server, mismatch.code(), false);
        link.stream.lock().outbound.push_raw(&greeting);
        let _ = link.send_queued(GREETING_BYTES);
        self.end(link, End::Refused(mismatch));
    }

    /// Adds this server's address to a mismatch of ids, to help the operator find the two servers with the same id.
    fn located(&self, link: &Link, mismatch: Mismatch) -> Mismatch {
        match mismatch {
            Mismatch::SameId { own, listed, accepted, .. } => {
                Mismatch::SameId { own, listed, accepted, here: self.here(link) }
            }
            other => other,
        }
    }

    /// Makes the connection the link to its peer, in place of an older one.
    pub(crate) fn come_up(&self, link: &Rc<Link>, greeted: AcceptedPeer) {
        // The list, or the state of this server's own attempt, may have changed during the login.
        if link.origin == Origin::Accepted
            && let Err(mismatch) = self
                .may_connect(greeted.peer, greeted.incarnation)
                .and_then(|()| self.check_duplicate_id(link, &greeted))
        {
            return self.end(link, End::Refused(mismatch));
        }
        self.replace_older(link, &greeted);
        self.reap();
        if link.stage() == Stage::Ended {
            return;
        }
        let peer = {
            let mut peers = self.peers.borrow_mut();
            Rc::clone(peers.entry(greeted.peer).or_insert_with(|| Rc::new(Peer::guest(greeted.peer))))
        };
        if link.origin == Origin::Accepted {
            link.peer.set(Some(peer.id));
            // A login begins with this server's greeting.
            if link.login.borrow().is_none() {
                link.stream.lock().outbound.push_raw(&self.identity.greeting(peer.id, 0, false));
            }
            self.flush_link(link);
            if link.stage() == Stage::Ended {
                return;
            }
        }
        if let Some(entry) = peer.entry() {
            entry.dialler.borrow_mut().up(Instant::now());
        }
        peer.stays_away.set(false);
        self.contradictions.borrow_mut().settled(peer.id);
        let AcceptedPeer { incarnation, version, port, .. } = greeted;
        link.peer_port.set(port);
        peer.up.set(Some(UpLink { remote: link.remote, incarnation, version }));
        peer.connects.set(peer.connects.get() + 1);
        link.advance(Stage::Up);
        link.was_up.set(true);
        self.heartbeats.add(link.token, &link.stream);
        *peer.link.borrow_mut() = Some(Rc::clone(link));
        self.abandon_attempts(peer.id);
        self.invalidate_hints();
        tracing::info!(server = peer.id.0, remote = %link.remote, tls = !link.is_plain(), "link is up");
        self.called.set(true);
        self.service.up(peer.id, incarnation);
        self.service.handshake(
            peer.id,
            version,
            peer.is_at_listed_address(link, port),
            link.origin == Origin::Accepted,
        );
    }

    /// Ends the present link of a peer that has made a new connection.
    fn replace_older(&self, link: &Link, greeted: &AcceptedPeer) {
        let Some(peer) = self.peer(greeted.peer) else { return };
        let older = peer.link.borrow().clone();
        let Some(older) = older else { return };
        if let Some(up) = peer.up.get().filter(|up| up.incarnation != greeted.incarnation) {
            peer.oust(up.incarnation);
            peer.mismatched.borrow_mut().warn(|| {
                tracing::warn!(server = peer.id.0, older = %older.remote, newer = %link.remote,
                    "another process connected with this peer's server ID: the peer has restarted, or two servers \
                     have the same id");
            });
        }
        self.end(&older, End::Down(LinkDown::Replaced));
    }
}

// TLS of links: handshakes, decryption, and the check of the other side's certificate.
//
// A link without TLS pays only for one check of its transport per system call. A handshake is a stage before the
// greeting, with a time limit of its own; while many are under way, each pass takes only some of their steps.

/// Maximum number of encrypted bytes per receive: their plain bytes must fit into the shared buffer.
const WIRE_BYTES: usize = SCRATCH_BYTES - RECORD_BYTES;

/// TLS settings of links.
#[derive(Clone, Debug)]
pub struct LinkTls {
    /// Makes the TLS sessions of both directions; its terms must include those for connections to other servers.
    pub endpoint: TlsEndpoint,
    /// This server speaks TLS on the connections that it makes.
    pub dial: bool,
    /// Protocol of the connections that other servers make to this one.
    pub accept: ListenerProtocol,
}

/// Transport of one connection.
pub(crate) enum Transport {
    Plain,
    /// TLS or plain; the first byte will decide.
    Undecided,
    Tls(Box<Session>),
}

impl Links {
    /// Returns the protocol of the connections that other servers make to this one.
    pub(crate) fn accepts(&self) -> ListenerProtocol {
        self.tls.as_ref().map_or(ListenerProtocol::Plain, |tls| tls.accept)
    }

    /// Begins TLS on a connection that this server has made. Returns false if such connections have none.
    pub(crate) fn begin_tls(&self, link: &Rc<Link>, peer: ServerId) -> bool {
        let Some(tls) = self.tls.as_ref().filter(|tls| tls.dial) else {
            return false;
        };
        let known_as = self.peer(peer).and_then(|peer| peer.entry()?.names.first().cloned());
        let name = known_as.unwrap_or_else(|| ServerName::from(link.remote.ip()));
        link.advance(Stage::Securing);
        self.shake_hands(link, self.session_endpoint(&tls.endpoint).connect(name));
        if let Err(error) = link.send_tls() {
            self.end(link, End::Down(error.into()));
        }
        true
    }

    /// Receives once from a connection that speaks TLS, or may turn out to. Returns the result of the system call, and
    /// the size of its buffer.
    pub(crate) fn receive_secured(&self, link: &Rc<Link>) -> (io::Result<Option<usize>>, usize) {
        let mut wire = self.wire.borrow_mut();
        wire.resize(WIRE_BYTES, 0);
        let received = nonblocking::receive(link.as_fd(), &mut wire[..]);
        if let Ok(Some(n @ 1..)) = received {
            self.take_secured(link, &wire[..n]);
        }
        (received, WIRE_BYTES)
    }

    /// Checks that the other side may claim to be server `id`: its certificate must name that server. A connection
    /// without TLS is accepted, unless this server insists on TLS. The host of a guest is checked at the end of the
    /// handshake.
    pub(crate) fn authenticate(&self, link: &Link, id: ServerId) -> Result<(), Mismatch> {
        self.check_certificate(link, id)?;
        match &link.stream.lock().transport {
            Transport::Tls(session) => {
                let Some(entry) = self.peer(id).and_then(|peer| peer.entry()) else { return Ok(()) };
                let verified = session.verify_names(&entry.known_as());
                verified.map_err(|is_for| Mismatch::certificate(id, &entry, is_for, link.origin))
            }
            _ if link.origin == Origin::Accepted && self.accepts() == ListenerProtocol::Tls => {
                Err(Mismatch::WithoutTls)
            }
            _ => Ok(()),
        }
    }

    fn shake_hands(&self, link: &Rc<Link>, session: Result<Session, TlsError>) {
        match session {
            Ok(session) => {
                link.deadline.set(Instant::now() + session.handshake_timeout());
                link.set_transport(Transport::Tls(Box::new(session)));
            }
            Err(refusal) => self.end(link, End::Refused(Mismatch::Tls(explain(&refusal)))),
        }
    }

    fn take_secured(&self, link: &Rc<Link>, wire: &[u8]) {
        let is_undecided = link.stage() == Stage::Securing && !link.speaks_tls();
        if is_undecided && !begins_tls(wire[0]) {
            link.set_transport(Transport::Plain);
            self.await_greeting(link);
            return self.take(link, wire);
        }
        if is_undecided && let Some(tls) = &self.tls {
            self.shake_hands(link, self.session_endpoint(&tls.endpoint).accept());
        }
        if link.stage() < Stage::Ended {
            self.open(link, wire);
        }
    }

    /// Decrypts received bytes, and handles them.
    fn open(&self, link: &Rc<Link>, wire: &[u8]) {
        let mut scratch = self.scratch.borrow_mut();
        let mut state = link.stream.lock();
        let (opened, completed) = match &mut state.transport {
            Transport::Tls(session) => (session.open(wire, &mut scratch), session.take_completion(link.remote.ip())),
            _ => unreachable!("only what speaks TLS is opened"),
        };
        state.failed |= opened.is_err();
        drop(state);
        // The output is sent after a failure too: an alert tells the other side the reason.
        let sent = link.send_tls();
        let opened = match opened {
            Ok(opened) => opened,
            Err(refusal) if link.stage() == Stage::Up => {
                return self.end(link, End::Down(LinkDown::Tls(explain(&refusal))));
            }
            Err(refusal) => return self.end(link, End::Refused(Mismatch::Tls(explain(&refusal)))),
        };
        if let Err(error) = sent {
            return self.end(link, End::Down(error.into()));
        }
        if let Some(outcome) = completed {
            // The session compares the names with the source address, and fails, only if there are no admission rules.
            link.credentials.borrow_mut().certificate = outcome.into_certificate().map(PeerCertificate::parse);
            self.secured(link);
        }
        if link.stage() < Stage::Ended {
            self.take(link, &scratch[..opened.bytes]);
        }
        if opened.ended {
            self.end(link, End::Down(LinkDown::Closed));
        }
    }

    /// Continues after the handshake. If this server has made the connection, it greets, provided that the certificate
    /// is that of the expected peer.
    fn secured(&self, link: &Rc<Link>) {
        self.await_greeting(link);
        if let Origin::Dialled(peer) = link.origin {
            match self.authenticate(link, peer) {
                Ok(()) => self.greet_first(link, peer),
                Err(mismatch) => self.refuse(link, peer, mismatch),
            }
        }
    }
}

/// Returns the text of a refusal, with advice for the operator.
fn explain(refusal: &TlsError) -> String {
    use rustls::{AlertDescription as Alert, CertificateError as Bad, Error, InvalidMessage};
    let TlsError::Tls(error) = refusal else {
        return refusal.to_string();
    };
    let hint = match error {
        Error::InvalidMessage(InvalidMessage::InvalidContentType | InvalidMessage::MessageTooLarge) => {
            "the peer does not use TLS: check that it has sslQuorum=true"
        }
        Error::NoCertificatesPresented => {
            "the peer presented no certificate, and ssl.quorum.clientAuth=need requires one: set \
             ssl.quorum.keyStore.location on the peer"
        }
        // Another authority of the same name makes it a bad signature.
        Error::InvalidCertificate(Bad::UnknownIssuer | Bad::BadSignature) => {
            "the peer's certificate was issued by an untrusted CA: add the CA to ssl.quorum.trustStore.location, or \
             give the peer another certificate"
        }
        Error::InvalidCertificate(Bad::InvalidPurpose | Bad::InvalidPurposeContext { .. }) => {
            "the peer's certificate must be valid for both server and client use (extended key usage serverAuth and \
             clientAuth)"
        }
        Error::InvalidCertificate(bad) => rejection_advice(bad).unwrap_or("the peer's certificate was rejected"),
        Error::AlertReceived(Alert::CertificateExpired) => {
            "the peer rejected this server's certificate: renew it or its intermediate CA certificate (`ringkeeper \
             doctor` names the one that has expired), or correct the clocks"
        }
        Error::AlertReceived(
            Alert::UnknownCA
            | Alert::CertificateUnknown
            | Alert::BadCertificate
            | Alert::UnsupportedCertificate
            | Alert::CertificateRequired
            | Alert::DecryptError,
        ) => {
            "the peer rejected this server's certificate: check that the CA is in the peer's \
             ssl.quorum.trustStore.location, and see its log"
        }
        Error::PeerIncompatible(_) | Error::AlertReceived(Alert::HandshakeFailure | Alert::ProtocolVersion) => {
            "no protocol or cipher suite in common with the peer: compare ssl.quorum.enabledProtocols and \
             ssl.quorum.ciphersuites"
        }
        _ => return error.to_string(),
    };
    format!("{error}: {hint}")
}

//! Reads from connections, and passes the bytes to the handshake or, as messages, to the service.

use super::links::Links;
use crate::links::close_reason::{CloseReason, LinkDown};
use crate::links::envelope::{ADDRESS_HINTS, FORMER_ENSEMBLE, KEY, LinkFault, NONCE, VOUCHER};
use crate::links::handshake_error::HandshakeError;
use crate::links::identity::Origin;
use crate::links::link::{Link, Stage};
use crate::nonblocking;
use std::io;
use std::rc::Rc;

/// Maximum number of reads of one link before the other links are served.
const MAX_READS_PER_EVENT: usize = 8;

/// Outcome of one `recv` call.
pub(super) struct ReadAttempt {
    /// Number of bytes: 0 at the end of the stream, `None` if the call would block.
    pub(super) received: io::Result<Option<usize>>,
    /// Size of the buffer. A read that does not fill it has drained the socket.
    pub(super) wanted: usize,
}

impl Links {
    /// Reads every link that is up, without waiting for the task. Unlike other calls, this one calls the service: use
    /// it when the executor has been busy, before peers are declared failed. Each link gets at most
    /// `MAX_READS_PER_EVENT` reads, so input may remain.
    pub fn receive_now(&self) {
        for link in self.connections.all() {
            if link.stage() == Stage::Up {
                self.read(&link, false);
            }
        }
    }

    /// Reads the bytes that have arrived. With `peer_closed`, a short read does not stop it, because no further event
    /// will report the end of the stream.
    pub(super) fn read(&self, link: &Rc<Link>, peer_closed: bool) {
        for _ in 0..MAX_READS_PER_EVENT {
            if link.stage() == Stage::TlsHandshake && !self.handshakes.try_take() {
                break;
            }
            let ReadAttempt { received, wanted } = self.receive(link);
            match received {
                Ok(Some(0)) => return self.close_lost(link, LinkDown::Closed),
                Ok(Some(n)) => {
                    link.record_input();
                    if n < wanted && !peer_closed {
                        return;
                    }
                }
                Ok(None) => return,
                Err(error) => return self.close_lost(link, error.into()),
            }
            if link.stage() == Stage::Closed {
                return;
            }
        }
        self.rearm(link);
    }

    /// Closes a lost connection. If this server has made it and the other side has hung up before its hello, the reason
    /// names the step of the handshake.
    fn close_lost(&self, link: &Rc<Link>, down: LinkDown) {
        let has_sent_nothing = link.hello.borrow().len == 0;
        let reason = match link.stage() {
            _ if link.origin == Origin::Accepted || !down.is_closed_by_peer() => CloseReason::Down(down),
            Stage::TlsHandshake => CloseReason::Handshake(HandshakeError::ClosedDuringTls),
            Stage::Hello if has_sent_nothing => CloseReason::Handshake(HandshakeError::ClosedWithoutHello),
            _ => CloseReason::Down(down),
        };
        self.close(link, reason);
    }

    /// Receives once, and hands complete messages over.
    fn receive(&self, link: &Rc<Link>) -> ReadAttempt {
        if !link.is_plain() {
            return self.receive_tls(link);
        }
        if link.stage() == Stage::Up
            && let Some(direct) = self.receive_tail(link)
        {
            return direct;
        }
        let mut scratch = self.scratch.borrow_mut();
        let wanted = link.inbound.borrow().read_size(scratch.len());
        let received = nonblocking::receive(link.as_fd(), &mut scratch[..wanted]);
        if let Ok(Some(n)) = received {
            self.handle_bytes(link, &scratch[..n]);
        }
        ReadAttempt { received, wanted }
    }

    /// Handles received bytes: hello, SASL exchange, proofs, messages.
    pub(super) fn handle_bytes(&self, link: &Rc<Link>, mut chunk: &[u8]) {
        if link.stage() == Stage::Hello {
            self.receive_hello(link, &mut chunk);
        }
        if link.stage() == Stage::Authenticating {
            self.receive_sasl(link, &mut chunk);
        }
        if link.stage() == Stage::Resolving && !chunk.is_empty() {
            self.close(link, CloseReason::Handshake(HandshakeError::EarlyMessage));
        }
        if link.stage() == Stage::Verifying {
            self.receive_proofs(link, &mut chunk);
        }
        if link.stage() == Stage::Up {
            self.deliver(link, chunk, chunk.len());
        }
    }

    /// Receives directly into the tail of a long message; `None` if none is arriving, or too little of it is missing.
    fn receive_tail(&self, link: &Rc<Link>) -> Option<ReadAttempt> {
        let mut inbound = link.inbound.borrow_mut();
        let spare = inbound.reserve_spare()?;
        let wanted = spare.len();
        let received = nonblocking::receive(link.as_fd(), spare);
        if let Ok(Some(n)) = received {
            // SAFETY: the kernel has filled the first `n` bytes.
            unsafe { inbound.mark_filled(n) };
            drop(inbound);
            // The message may be complete now.
            self.deliver(link, &[], n);
        }
        Some(ReadAttempt { received, wanted })
    }

    /// Passes complete messages to the service, except those for the links themselves. An invalid message closes the
    /// link. `received_len` also counts bytes that went straight into a tail.
    fn deliver(&self, link: &Rc<Link>, mut chunk: &[u8], received_len: usize) {
        let Some(peer) = self.peers.for_link(link) else {
            return;
        };
        let mut message_count = 0;
        let mut inbound = link.inbound.borrow_mut();
        let fault = loop {
            match inbound.next(&mut chunk) {
                Ok(Some(message)) if let Some(flag) = message.control => {
                    message_count += 1;
                    let received = match flag {
                        ADDRESS_HINTS => self.receive_hints(&peer, link, &message),
                        FORMER_ENSEMBLE => self.receive_former_ensemble(link, message.head),
                        // A peer without a key says so before its verdict, which may have overtaken that message.
                        KEY if message.head.is_empty() => Ok(()),
                        KEY | VOUCHER => self.receive_trust(link, flag, message.head),
                        NONCE => {
                            self.receive_nonce(link, message.head);
                            Ok(())
                        }
                        _ => Err(LinkFault::Flags(flag)),
                    };
                    if let Err(fault) = received {
                        break Some(fault);
                    }
                }
                Ok(Some(message)) => {
                    message_count += 1;
                    self.service.notify().message(peer.id(), message.head, message.tail);
                }
                Ok(None) => break None,
                Err(fault) => break Some(fault),
            }
            if link.stage() == Stage::Closed {
                break None;
            }
        };
        if message_count == 0 && received_len > 0 && fault.is_none() {
            self.service.notify().partial_message(peer.id());
        }
        if let Some(fault) = fault {
            tracing::warn!(server = peer.id().0, remote = %link.remote, %fault, "a peer sent an invalid message");
            self.close(link, CloseReason::Down(fault.into()));
        }
    }
}

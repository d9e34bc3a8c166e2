//! The receiving side of the links to the other servers: turns their events into the replica's input.

use super::hooks::PeerReports;
use super::peer_clocks::PeerClocks;
use crate::directory::ensemble_key::KeyWriter;
use ringkeeper_core::frame::{FORMAT_LEVEL, FrameBuf};
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::link_rules::EnsembleKey;
use ringkeeper_core::peer::{self, Traffic};
use ringkeeper_core::replica::Input;
use ringkeeper_core::zab::{LinkTraits, Message};
use ringkeeper_host::clock;
use ringkeeper_net::Signal;
use ringkeeper_net::links::{Handshake, LinkDown, LinkService};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

const _: () =
    assert!(FORMAT_LEVEL == 2, "a new level needs a new version of the link protocol, and a test for it here");

/// Events of the links that the next iteration takes.
pub(super) struct LinkEvents {
    pub(super) inputs: RefCell<Vec<Input>>,
    /// Servers that sent an invalid message: their links must be closed.
    pub(super) faulty_peers: RefCell<Vec<ServerId>>,
    pub(super) clocks: RefCell<PeerClocks>,
    pub(super) reports: Arc<dyn PeerReports>,
    /// Milliseconds to add to this server's time.
    pub(super) clock_correction_ms: Cell<i64>,
    /// True if there is a new link: the other servers get a clock reading at once.
    pub(super) has_new_link: Cell<bool>,
    due: Rc<Signal>,
    key_writer: KeyWriter,
}

impl LinkEvents {
    /// `due` is raised when events have arrived.
    pub(super) fn new(due: Rc<Signal>, reports: Arc<dyn PeerReports>, key_writer: KeyWriter) -> LinkEvents {
        LinkEvents {
            due,
            key_writer,
            reports,
            inputs: RefCell::default(),
            faulty_peers: RefCell::default(),
            clocks: RefCell::default(),
            clock_correction_ms: Cell::default(),
            has_new_link: Cell::default(),
        }
    }

    fn queue_round_trip(&self, peer: ServerId, clocks: &PeerClocks) {
        let input = clocks.round_trip(peer).map(|round_trip| Input::RoundTrip(peer, round_trip));
        self.inputs.borrow_mut().extend(input);
    }
}

impl LinkService for LinkEvents {
    fn up(&self, peer: ServerId, handshake: Handshake) {
        let Handshake { is_at_listed_address, is_inbound, may_vote, .. } = handshake;
        let traits = LinkTraits { format_level: FORMAT_LEVEL, is_at_listed_address, is_inbound, may_vote };
        self.has_new_link.set(true);
        self.inputs.borrow_mut().push(Input::LinkUp(peer, traits));
        self.queue_round_trip(peer, &self.clocks.borrow());
    }

    fn message(&self, peer: ServerId, head: &[u8], tail: Option<FrameBuf>) {
        // The replica must not see the messages that follow a corrupt one.
        if self.faulty_peers.borrow().contains(&peer) {
            return;
        }
        match Traffic::of(head, tail.is_some()) {
            Traffic::Console(kind, json) => return self.reports.receive(peer, kind, json),
            Traffic::Clock(reading) => {
                let mut clocks = self.clocks.borrow_mut();
                clocks.record_reading(peer, reading, clock::wall().0);
                self.queue_round_trip(peer, &clocks);
                return self.clock_correction_ms.set(clocks.correction());
            }
            Traffic::Consensus => {}
        }
        match peer::decode(head, tail) {
            Ok(message) => self.inputs.borrow_mut().push(Input::Message(peer, message)),
            Err(error) => {
                tracing::error!(peer = peer.0, %error, "disconnecting a peer after a malformed or corrupted message");
                self.faulty_peers.borrow_mut().push(peer);
            }
        }
    }

    fn partial_message(&self, peer: ServerId) {
        // A long message delays the heartbeats after it, so its progress counts as one.
        self.inputs.borrow_mut().push(Input::Message(peer, Message::Ping));
    }

    fn down(&self, peer: ServerId, _reason: &LinkDown) {
        self.inputs.borrow_mut().push(Input::LinkDown(peer));
    }

    fn address_answered(&self, peer: ServerId, former_ensemble: Option<u64>) {
        self.inputs.borrow_mut().push(Input::AddressAnswered { peer, former_ensemble });
    }

    fn may_vote(&self, peer: ServerId, may_vote: bool) {
        self.inputs.borrow_mut().push(Input::MayVote(peer, may_vote));
    }

    fn key_changed(&self, key: EnsembleKey) {
        self.key_writer.store(key);
    }

    fn received(&self) {
        self.due.raise();
    }
}

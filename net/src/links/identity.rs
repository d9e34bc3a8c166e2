//! Builds this server's hello messages, and checks that the other side's hello is from the expected peer.

use crate::links::handshake_error::{HandshakeError, identify_protocol};
use crate::links::hello::{Ensemble, HELLO_BYTES, Hello, HelloError, NO_REJECTION, VERSIONS};
use crate::links::rejection::{self, rejection_reason};
use ringkeeper_protocol::ids::ServerId;

/// Identity of this server in its hello messages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Identity {
    pub(crate) id: ServerId,
    /// First port on which this server listens for others.
    pub(crate) port: u16,
    pub(crate) incarnation: u64,
    pub(crate) ensemble: Ensemble,
}

/// Side that has made a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    /// The other side.
    Accepted,
    /// This server, to reach this peer.
    Dialled(ServerId),
}

/// Peer whose hello was accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct AcceptedPeer {
    pub(crate) peer: ServerId,
    /// Port on which it listens; `None` before protocol version 4.
    pub(crate) port: Option<u16>,
    pub(crate) incarnation: u64,
    /// The version of the link protocol that both speak.
    pub(crate) version: u16,
    /// The peer authenticates with SASL.
    pub(crate) uses_sasl: bool,
    /// The peer wants a proof of who this server is, and then sends a verdict.
    pub(crate) verifies: bool,
}

/// A nonce for one process, on its way to that server's listed address.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Probe {
    pub(crate) incarnation: u64,
    pub(crate) nonce: u64,
}

/// A hello that was not accepted.
pub(crate) struct RejectedHello {
    pub(crate) error: HandshakeError,
    /// `None` if the hello could not be decoded.
    pub(crate) sender: Option<ServerId>,
}

impl Identity {
    /// Returns this server's hello for `receiver`. `rejection` is a [`HandshakeError::code`], or [`NO_REJECTION`].
    pub(crate) fn hello(&self, receiver: ServerId, rejection: u8, uses_sasl: bool) -> [u8; HELLO_BYTES] {
        self.hello_with_hint(None, receiver, rejection, uses_sasl)
    }

    /// As [`Identity::hello`]. If an address hint has named an incarnation, no other process accepts the hello.
    pub(crate) fn hello_with_hint(
        &self,
        hinted_incarnation: Option<u64>,
        receiver: ServerId,
        rejection: u8,
        uses_sasl: bool,
    ) -> [u8; HELLO_BYTES] {
        let hinted = hinted_incarnation.is_some();
        let ensemble = hinted_incarnation.map_or(self.ensemble, |incarnation| self.ensemble.for_process(incarnation));
        Hello { uses_sasl, hinted, ensemble, ..self.plain_hello(receiver, rejection) }.encode()
    }

    /// Returns a rejection that names the ensemble which this server's own has replaced. No link follows, so the
    /// receiver does not need the incarnation.
    pub(crate) fn rejection_by_successor(
        &self,
        receiver: ServerId,
        rejection: u8,
        former_ensemble: u64,
    ) -> [u8; HELLO_BYTES] {
        Hello { names_former_ensemble: true, incarnation: former_ensemble, ..self.plain_hello(receiver, rejection) }
            .encode()
    }

    /// Returns the response to a peer that must prove who it is.
    pub(crate) fn hello_to_verify(&self, receiver: ServerId) -> [u8; HELLO_BYTES] {
        Hello { verifies: true, ..self.plain_hello(receiver, NO_REJECTION) }.encode()
    }

    /// Returns the hello of a probe. Every other process, of any release, takes it for a wrong hint.
    pub(crate) fn probe(&self, receiver: ServerId, Probe { incarnation, nonce }: Probe) -> [u8; HELLO_BYTES] {
        let (ensemble, plain) = (self.ensemble.for_process(incarnation), self.plain_hello(receiver, NO_REJECTION));
        Hello { is_probe: true, hinted: true, incarnation: nonce, ensemble, ..plain }.encode()
    }

    /// Returns the sender and the nonce, if these bytes are a probe for this process.
    pub(crate) fn read_probe(&self, bytes: &[u8; HELLO_BYTES]) -> Option<(ServerId, u64)> {
        let hello = Hello::decode(bytes).ok().filter(|hello| hello.is_probe && hello.receiver == self.id)?;
        (hello.ensemble == self.ensemble.for_process(self.incarnation)).then_some((hello.sender, hello.incarnation))
    }

    fn plain_hello(&self, receiver: ServerId, rejection: u8) -> Hello {
        let Identity { id: sender, port, incarnation, ensemble } = *self;
        let (version_min, version_max) = (*VERSIONS.start(), *VERSIONS.end());
        Hello {
            rejection,
            uses_sasl: false,
            hinted: false,
            names_former_ensemble: false,
            verifies: false,
            is_probe: false,
            version_min,
            version_max,
            sender,
            receiver,
            port,
            incarnation,
            ensemble,
        }
    }

    /// Checks the other side's hello. `check_membership` decides whether a server with this id and incarnation may
    /// connect to this one.
    pub(crate) fn validate(
        &self,
        bytes: &[u8; HELLO_BYTES],
        origin: Origin,
        check_membership: impl Fn(ServerId, u64) -> Result<(), HandshakeError>,
    ) -> Result<AcceptedPeer, RejectedHello> {
        let hello = Hello::decode(bytes).map_err(|error| match error {
            HelloError::Magic => RejectedHello { error: identify_protocol(bytes), sender: None },
            HelloError::Checksum => RejectedHello { error: HandshakeError::Checksum, sender: None },
        })?;
        let version = self
            .check(&hello, origin, check_membership)
            .map_err(|error| RejectedHello { error, sender: Some(hello.sender) })?;
        let Hello { sender: peer, port, incarnation, uses_sasl, verifies, .. } = hello;
        Ok(AcceptedPeer { peer, port: (port != 0).then_some(port), incarnation, version, uses_sasl, verifies })
    }

    /// Returns the protocol version to use. The most helpful error comes first: a wrong ensemble explains a wrong ID,
    /// but not the reverse.
    fn check(
        &self,
        hello: &Hello,
        origin: Origin,
        check_membership: impl Fn(ServerId, u64) -> Result<(), HandshakeError>,
    ) -> Result<u16, HandshakeError> {
        let sender = hello.sender;
        let local_id = self.id;
        if hello.is_probe || hello.hinted && hello.ensemble != self.ensemble.for_process(self.incarnation) {
            return Err(HandshakeError::WrongHint);
        }
        let version = hello.version_max.min(*VERSIONS.end());
        if version < *VERSIONS.start() {
            return Err(HandshakeError::ReleaseTooOld { server: sender.0, version });
        }
        if version < hello.version_min {
            return Err(HandshakeError::Versions { min: hello.version_min, max: hello.version_max });
        }
        if !hello.hinted && hello.ensemble != self.ensemble {
            return Err(HandshakeError::Ensemble {
                theirs: hello.ensemble.escaped_name(),
                ours: self.ensemble.escaped_name(),
            });
        }
        if sender == local_id && hello.incarnation == self.incarnation {
            return Err(HandshakeError::SelfConnection);
        }
        if sender == local_id {
            let (dialled_id, is_inbound) = match origin {
                Origin::Dialled(expected) => (expected.0, false),
                Origin::Accepted => (hello.receiver.0, true),
            };
            return Err(HandshakeError::SameId { local_id: local_id.0, dialled_id, is_inbound, local_address: None });
        }
        match origin {
            Origin::Dialled(expected) if sender != expected => {
                return Err(HandshakeError::WrongSender { sender: sender.0, expected: expected.0 });
            }
            Origin::Dialled(_) => {}
            Origin::Accepted => match check_membership(sender, hello.incarnation) {
                // For a member that has dialled the wrong server, the errors below are more helpful.
                Err(error) if hello.receiver == local_id || matches!(error, HandshakeError::NotAMember(_)) => {
                    return Err(error);
                }
                _ => {}
            },
        }
        if hello.rejection == rejection::REDUNDANT && sender > local_id {
            return Err(HandshakeError::PeerShouldDial);
        }
        if hello.rejection != NO_REJECTION {
            return Err(HandshakeError::RejectedByPeer(rejection_reason(hello.rejection)));
        }
        if hello.receiver != local_id {
            return Err(HandshakeError::WrongReceiver { expected: hello.receiver.0, local_id: local_id.0 });
        }
        Ok(version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(local_id: u8, ensemble: &str) -> Identity {
        Identity {
            id: ServerId(local_id),
            port: 2888,
            incarnation: u64::from(local_id) * 11,
            ensemble: Ensemble::new(ensemble),
        }
    }

    fn validate(bytes: &[u8; HELLO_BYTES], origin: Origin) -> Result<AcceptedPeer, HandshakeError> {
        let check_membership = |id: ServerId, _| match id.0 {
            9 => Err(HandshakeError::NotAMember(9)),
            1 => Err(HandshakeError::Redundant(1)),
            _ => Ok(()),
        };
        identity(2, "a").validate(bytes, origin, check_membership).map_err(|rejected| rejected.error)
    }

    fn hello_from(local_id: u8, ensemble: &str, receiver: u8, rejection: u8) -> [u8; HELLO_BYTES] {
        identity(local_id, ensemble).hello(ServerId(receiver), rejection, false)
    }

    #[test]
    fn valid_peer_handshake_is_accepted() {
        let three = AcceptedPeer {
            peer: ServerId(3),
            port: Some(2888),
            incarnation: 33,
            version: 11,
            uses_sasl: false,
            verifies: false,
        };
        assert_eq!(validate(&hello_from(3, "a", 2, 0), Origin::Accepted), Ok(three));
        let one = AcceptedPeer { peer: ServerId(1), incarnation: 11, ..three };
        assert_eq!(validate(&hello_from(1, "a", 2, 0), Origin::Dialled(ServerId(1))), Ok(one));
    }

    #[test]
    fn invalid_handshakes_are_rejected_with_the_reason() {
        let accepted = |bytes: [u8; HELLO_BYTES]| validate(&bytes, Origin::Accepted).unwrap_err();
        let (theirs, ours) = ("b".to_owned(), "a".to_owned());
        assert_eq!(accepted([0; HELLO_BYTES]), identify_protocol(b""));
        assert_eq!(accepted(hello_from(3, "b", 7, 0)), HandshakeError::Ensemble { theirs, ours });
        assert_eq!(accepted(hello_from(3, "a", 7, 0)), HandshakeError::WrongReceiver { expected: 7, local_id: 2 });
        assert_eq!(accepted(hello_from(2, "a", 2, 0)), HandshakeError::SelfConnection);
        let twin = Identity { incarnation: 1, ..identity(2, "a") };
        let same_id = |dialled_id, is_inbound| HandshakeError::SameId {
            local_id: 2,
            dialled_id,
            is_inbound,
            local_address: None,
        };
        assert_eq!(accepted(twin.hello(ServerId(3), 0, false)), same_id(3, true));
        assert_eq!(accepted(hello_from(9, "a", 2, 0)), HandshakeError::NotAMember(9));
        assert_eq!(accepted(hello_from(1, "a", 2, 0)), HandshakeError::Redundant(1));
        assert_eq!(accepted(hello_from(1, "a", 3, 0)), HandshakeError::WrongReceiver { expected: 3, local_id: 2 });
        let dialled = |bytes: [u8; HELLO_BYTES]| validate(&bytes, Origin::Dialled(ServerId(1))).unwrap_err();
        assert_eq!(dialled(hello_from(3, "a", 2, 0)), HandshakeError::WrongSender { sender: 3, expected: 1 });
        assert_eq!(dialled(twin.hello(ServerId(2), 3, false)), same_id(1, false));
        assert_eq!(dialled(hello_from(1, "a", 2, 5)), HandshakeError::RejectedByPeer(rejection_reason(5)));
        let probe = validate(&hello_from(3, "a", 2, 6), Origin::Dialled(ServerId(3)));
        assert_eq!(probe, Err(HandshakeError::PeerShouldDial));
        let mut corrupt = hello_from(1, "a", 2, 0);
        corrupt[20] ^= 1;
        assert_eq!(dialled(corrupt), HandshakeError::Checksum);
    }

    #[test]
    fn the_highest_common_version_is_used() {
        let negotiate = |min, max| {
            let mut hello = Hello::decode(&hello_from(3, "a", 2, 0)).unwrap();
            (hello.version_min, hello.version_max) = (min, max);
            validate(&hello.encode(), Origin::Accepted).map(|peer_info| peer_info.version)
        };
        assert_eq!([negotiate(9, 10), negotiate(11, 12)], [Ok(10), Ok(11)]);
        assert_eq!(negotiate(12, 13), Err(HandshakeError::Versions { min: 12, max: 13 }));
        assert_eq!(negotiate(1, 9), Err(HandshakeError::ReleaseTooOld { server: 3, version: 9 }));
    }
}

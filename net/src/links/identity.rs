//! Builds this server's greetings, and checks that the other side's greeting is from the expected peer.

use crate::links::greeting::{Ensemble, GREETING_BYTES, Greeting, GreetingError, VERSIONS};
use crate::links::handshake_error::{HandshakeError, identify_protocol, rejection_reason};
use ringkeeper_protocol::ids::ServerId;

/// Identity of this server in its greetings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Identity {
    pub(crate) own: ServerId,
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

/// Peer whose greeting was accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct AcceptedPeer {
    pub(crate) peer: ServerId,
    /// Port on which it listens; 0 before protocol version 4.
    pub(crate) port: u16,
    pub(crate) incarnation: u64,
    /// The version of the link protocol that both speak.
    pub(crate) version: u16,
    /// The peer takes part in a login by SASL.
    pub(crate) logs_in: bool,
}

/// A greeting that was not accepted.
pub(crate) struct RejectedGreeting {
    pub(crate) error: HandshakeError,
    /// `None` if the greeting could not be decoded.
    pub(crate) sender: Option<ServerId>,
}

impl Identity {
    /// Returns this server's greeting for `receiver`. `logs_in`: there is a login by SASL before the link is up.
    pub(crate) fn greeting(&self, receiver: ServerId, refusal: u8, logs_in: bool) -> [u8; GREETING_BYTES] {
        self.greeting_to(None, receiver, refusal, logs_in)
    }

    /// As [`Identity::greeting`]. If an address hint has named a `process`, no other one accepts the greeting.
    pub(crate) fn greeting_to(
        &self,
        process: Option<u64>,
        receiver: ServerId,
        refusal: u8,
        logs_in: bool,
    ) -> [u8; GREETING_BYTES] {
        let Identity { own: sender, port, incarnation, ensemble } = *self;
        let (hinted, ensemble) = (process.is_some(), process.map_or(ensemble, |process| ensemble.for_process(process)));
        let (version_min, version_max) = (*VERSIONS.start(), *VERSIONS.end());
        Greeting { refusal, logs_in, hinted, version_min, version_max, sender, receiver, port, incarnation, ensemble }
            .encode()
    }

    /// Checks the other side's greeting. `may_connect` decides whether a server with this id and incarnation may
    /// connect to this one.
    pub(crate) fn validate(
        &self,
        bytes: &[u8; GREETING_BYTES],
        origin: Origin,
        may_connect: impl Fn(ServerId, u64) -> Result<(), HandshakeError>,
    ) -> Result<AcceptedPeer, RejectedGreeting> {
        let greeting = Greeting::decode(bytes).map_err(|error| match error {
            GreetingError::Magic => RejectedGreeting { error: identify_protocol(bytes), sender: None },
            GreetingError::Checksum => RejectedGreeting { error: HandshakeError::Checksum, sender: None },
        })?;
        let version = self
            .check(&greeting, origin, may_connect)
            .map_err(|error| RejectedGreeting { error, sender: Some(greeting.sender) })?;
        let Greeting { sender: peer, port, incarnation, logs_in, .. } = greeting;
        Ok(AcceptedPeer { peer, port, incarnation, version, logs_in })
    }

    /// Returns the protocol version to use. The most helpful error comes first: a wrong ensemble explains a wrong ID,
    /// but not the reverse.
    fn check(
        &self,
        greeting: &Greeting,
        origin: Origin,
        may_connect: impl Fn(ServerId, u64) -> Result<(), HandshakeError>,
    ) -> Result<u16, HandshakeError> {
        let (sender, own) = (greeting.sender, self.own);
        if greeting.hinted && greeting.ensemble != self.ensemble.for_process(self.incarnation) {
            return Err(HandshakeError::WrongHint);
        }
        let version = greeting.version_max.min(*VERSIONS.end());
        if version < greeting.version_min.max(*VERSIONS.start()) {
            return Err(HandshakeError::Versions { min: greeting.version_min, max: greeting.version_max });
        }
        if !greeting.hinted && greeting.ensemble != self.ensemble {
            return Err(HandshakeError::Ensemble {
                theirs: greeting.ensemble.escaped_name(),
                ours: self.ensemble.escaped_name(),
            });
        }
        if sender == own && greeting.incarnation == self.incarnation {
            return Err(HandshakeError::SelfConnection);
        }
        if sender == own {
            let (listed, accepted) = match origin {
                Origin::Dialled(expected) => (expected.0, false),
                Origin::Accepted => (greeting.receiver.0, true),
            };
            return Err(HandshakeError::SameId { own: own.0, listed, accepted, here: None });
        }
        match origin {
            Origin::Dialled(expected) if sender != expected => {
                return Err(HandshakeError::WrongSender { sender: sender.0, expected: expected.0 });
            }
            Origin::Dialled(_) => {}
            Origin::Accepted => match may_connect(sender, greeting.incarnation) {
                // For a member that has dialled the wrong server, the errors below are more helpful.
                Err(mismatch) if greeting.receiver == own || matches!(mismatch, HandshakeError::Unknown(_)) => {
                    return Err(mismatch);
                }
                _ => {}
            },
        }
        if greeting.refusal == HandshakeError::Redundant(own.0).code() && sender > own {
            return Err(HandshakeError::PeerShouldDial);
        }
        if greeting.refusal != 0 {
            return Err(HandshakeError::RejectedByPeer(rejection_reason(greeting.refusal)));
        }
        if greeting.receiver != own {
            return Err(HandshakeError::WrongReceiver { expected: greeting.receiver.0, own: own.0 });
        }
        Ok(version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(own: u8, ensemble: &str) -> Identity {
        Identity { own: ServerId(own), port: 2888, incarnation: u64::from(own) * 11, ensemble: Ensemble::new(ensemble) }
    }

    fn validate(bytes: &[u8; GREETING_BYTES], origin: Origin) -> Result<AcceptedPeer, HandshakeError> {
        let may_connect = |id: ServerId, _| match id.0 {
            9 => Err(HandshakeError::Unknown(9)),
            1 => Err(HandshakeError::Redundant(1)),
            _ => Ok(()),
        };
        identity(2, "a").validate(bytes, origin, may_connect).map_err(|rejected| rejected.error)
    }

    fn from(own: u8, ensemble: &str, receiver: u8, refusal: u8) -> [u8; GREETING_BYTES] {
        identity(own, ensemble).greeting(ServerId(receiver), refusal, false)
    }

    #[test]
    fn valid_peer_handshake_is_accepted() {
        let three = AcceptedPeer { peer: ServerId(3), port: 2888, incarnation: 33, version: 8, logs_in: false };
        assert_eq!(validate(&from(3, "a", 2, 0), Origin::Accepted), Ok(three));
        let one = AcceptedPeer { peer: ServerId(1), port: 2888, incarnation: 11, version: 8, logs_in: false };
        assert_eq!(validate(&from(1, "a", 2, 0), Origin::Dialled(ServerId(1))), Ok(one));
    }

    #[test]
    fn invalid_handshakes_are_rejected_with_the_reason() {
        let accepted = |bytes: [u8; GREETING_BYTES]| validate(&bytes, Origin::Accepted).unwrap_err();
        let (theirs, ours) = ("b".to_owned(), "a".to_owned());
        assert_eq!(accepted([0; GREETING_BYTES]), identify_protocol(b""));
        assert_eq!(accepted(from(3, "b", 7, 0)), HandshakeError::Ensemble { theirs, ours });
        assert_eq!(accepted(from(3, "a", 7, 0)), HandshakeError::WrongReceiver { expected: 7, own: 2 });
        assert_eq!(accepted(from(2, "a", 2, 0)), HandshakeError::SelfConnection);
        let twin = Identity { incarnation: 1, ..identity(2, "a") };
        let same_id = |listed, accepted| HandshakeError::SameId { own: 2, listed, accepted, here: None };
        assert_eq!(accepted(twin.greeting(ServerId(3), 0, false)), same_id(3, true));
        assert_eq!(accepted(from(9, "a", 2, 0)), HandshakeError::Unknown(9));
        assert_eq!(accepted(from(1, "a", 2, 0)), HandshakeError::Redundant(1));
        assert_eq!(accepted(from(1, "a", 3, 0)), HandshakeError::WrongReceiver { expected: 3, own: 2 });
        let dialled = |bytes: [u8; GREETING_BYTES]| validate(&bytes, Origin::Dialled(ServerId(1))).unwrap_err();
        assert_eq!(dialled(from(3, "a", 2, 0)), HandshakeError::WrongSender { sender: 3, expected: 1 });
        assert_eq!(dialled(twin.greeting(ServerId(2), 3, false)), same_id(1, false));
        assert_eq!(dialled(from(1, "a", 2, 5)), HandshakeError::RejectedByPeer(rejection_reason(5)));
        let asked = validate(&from(3, "a", 2, 6), Origin::Dialled(ServerId(3)));
        assert_eq!(asked, Err(HandshakeError::PeerShouldDial));
        let mut damaged = from(1, "a", 2, 0);
        damaged[20] ^= 1;
        assert_eq!(dialled(damaged), HandshakeError::Checksum);
    }

    #[test]
    fn the_highest_common_version_is_used() {
        let with = |min, max| {
            let mut greeting = Greeting::decode(&from(3, "a", 2, 0)).unwrap();
            (greeting.version_min, greeting.version_max) = (min, max);
            validate(&greeting.encode(), Origin::Accepted).map(|greeted| greeted.version)
        };
        assert_eq!(with(1, 1), Ok(1));
        assert_eq!(with(1, 2), Ok(2));
        assert_eq!(with(0, 9), Ok(8));
        assert_eq!(with(1, 3), Ok(3));
        assert_eq!(with(9, 10), Err(HandshakeError::Versions { min: 9, max: 10 }));
        assert_eq!(with(0, 0), Err(HandshakeError::Versions { min: 0, max: 0 }));
        assert_eq!(with(2, 1), Err(HandshakeError::Versions { min: 2, max: 1 }));
    }
}

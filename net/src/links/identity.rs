//! Checks greetings: the other side must be the peer that this server expects. Keeps the contradictions between
//! servers, for operators.

use crate::links::Links;
use crate::links::config::Entry;
use crate::links::greeting::{Ensemble, GREETING_BYTES, Greeting, GreetingError, VERSIONS};
use crate::links::link::Link;
use ringkeeper_protocol::ids::ServerId;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};
use thiserror::Error;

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
    /// Port on which it listens; 0 if it does not say.
    pub(crate) port: u16,
    pub(crate) incarnation: u64,
    /// The version of the link protocol that both speak.
    pub(crate) version: u16,
    /// The peer takes part in a login by SASL.
    pub(crate) logs_in: bool,
}

/// Reason why a connection does not become a link. The text tells the operator what is wrong, and what to check.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub(crate) enum Mismatch {
    #[error("the peer does not use Ringkeeper's peer protocol: {0}")]
    Magic(&'static str),
    #[error(
        "the peer closed the connection without a handshake: check whether something else, such as a ZooKeeper \
         server, listens on that port"
    )]
    Mute,
    #[error("the peer's handshake is corrupt: check whether something on the network path modifies the traffic")]
    Checksum,
    #[error("the peer supports versions {min} to {max} of the peer protocol, this server {} to {}: upgrade the older \
             of the two", VERSIONS.start(), VERSIONS.end())]
    Versions { min: u16, max: u16 },
    #[error(
        "the peer belongs to ensemble \"{theirs}\", this server to \"{ours}\": check the ensemble name and the server \
         addresses on both"
    )]
    Ensemble { theirs: String, ours: String },
    #[error(
        "the peer claims to be server {own}, as does this server{}: two servers have the same id; {}: correct \
         server.id, or the file myid in dataDir, on one of them", at(.here), known_as(*.own, *.listed, *.accepted)
    )]
    SameId { own: u8, listed: u8, accepted: bool, here: Option<SocketAddr> },
    #[error("the peer is this server itself: its server.N entries also list its own address for another server")]
    Itself,
    #[error(
        "another process that claims to be server {server} is already connected from {linked}: two servers have the \
         same id: correct server.id, or the file myid in dataDir, on one of them"
    )]
    Twice { server: u8, linked: SocketAddr },
    #[error("the peer has a superseded disk of server {0}, and is not at that server's address: stop it")]
    Superseded(u8),
    #[error(
        "the peer expects server {meant} at this address, but this is server {own}: check the IDs and addresses in \
         its server.N entries"
    )]
    Receiver { meant: u8, own: u8 },
    #[error("server {0} is not in this server's member list: add it, or stop it")]
    Unknown(u8),
    #[error(
        "the server at this address is {sender}, not {expected}: check the IDs and addresses in the server.N entries"
    )]
    Unexpected { sender: u8, expected: u8 },
    #[error("server {0} has a lower ID and is only probing this server: this server opens the connection")]
    Asks(u8),
    #[error(
        "the peer is running and has the higher ID, so it should connect to this server, but does not: check that its \
         server.N entries have the right address for this server, and that it can reach that address"
    )]
    StaysAway,
    #[error("the peer rejected this server because {0}: see its log")]
    Refused(&'static str),
    #[error("timed out waiting for the peer's handshake")]
    Silent,
    #[error(
        "the peer does not use TLS, which this server requires: set sslQuorum=true on the peer, or \
         portUnification=true on this server during the migration to TLS"
    )]
    WithoutTls,
    #[error(
        "the peer uses TLS, but this server does not: set portUnification=true and configure the certificates on this \
         server before setting sslQuorum=true on any other"
    )]
    UnexpectedTls,
    #[error("TLS with the peer failed: {0}")]
    Tls(String),
    #[error(
        "the peer closed the connection during the TLS handshake: check that it has sslQuorum=true or \
         portUnification=true, and see its log"
    )]
    HandshakeCut,
    #[error("the TLS handshake with the peer timed out (ssl.quorum.handshakeDetectionTimeoutMillis)")]
    HandshakeSlow,
    #[error(
        "the peer's certificate is for {is_for}, but server {server} is at {address}: give it a certificate with that \
         host as subjectAltName, correct its server.N entry, or see {setting}"
    )]
    Certificate { server: u8, address: String, is_for: String, setting: &'static str },
    #[error(
        "the peer does not authenticate with SASL, which this server requires (quorum.auth.serverRequireSasl): set \
         quorum.auth.learnerRequireSasl=true on the peer"
    )]
    WithoutLogin,
    #[error(
        "the peer tried to authenticate with SASL, which is not enabled on this server: set \
         quorum.auth.enableSasl=true on this server before setting quorum.auth.learnerRequireSasl=true on any other"
    )]
    UnexpectedLogin,
    #[error(
        "the peer does not have SASL authentication enabled, which this server requires \
         (quorum.auth.learnerRequireSasl): set quorum.auth.enableSasl=true on the peer"
    )]
    NoLoginThere,
    #[error("SASL authentication failed: {0}")]
    Login(String),
    #[error("the peer rejected this server's SASL authentication: see its log")]
    KeptOut,
    #[error("SASL authentication timed out")]
    LoginSlow,
    #[error("the peer is not accepted as a server: {0}")]
    NotAServer(String),
    #[error("the peer is not a member, and its host names could not be resolved in time: check DNS")]
    Unresolved,
    #[error("the peer sent a message before the handshake was complete")]
    EarlyMessage,
    #[error("the peer follows an address hint for another process")]
    WrongHint,
}

impl Mismatch {
    /// Returns the mismatch of a certificate that is for other hosts than those in the server's entry.
    pub(crate) fn certificate(server: ServerId, entry: &Entry, is_for: String, origin: Origin) -> Mismatch {
        let setting = match origin {
            Origin::Dialled(_) => "ssl.quorum.hostnameVerification",
            Origin::Accepted => "ssl.quorum.clientHostnameVerification",
        };
        Mismatch::Certificate { server: server.0, address: entry.address.to_string(), is_for, setting }
    }

    /// Returns the code of the refusal that the other side is sent; 0 if it is sent none, for example because it is no
    /// server.
    pub(crate) fn code(&self) -> u8 {
        match self {
            Mismatch::Magic(_) | Mismatch::Mute | Mismatch::Checksum | Mismatch::Silent => 0,
            Mismatch::Refused(_) | Mismatch::StaysAway | Mismatch::EarlyMessage | Mismatch::WrongHint => 0,
            Mismatch::UnexpectedTls | Mismatch::Tls(_) | Mismatch::HandshakeCut | Mismatch::HandshakeSlow => 0,
            Mismatch::NoLoginThere | Mismatch::Login(_) | Mismatch::KeptOut | Mismatch::LoginSlow => 0,
            Mismatch::Versions { .. } => 1,
            Mismatch::Ensemble { .. } => 2,
            Mismatch::SameId { .. } | Mismatch::Itself | Mismatch::Twice { .. } => 3,
            Mismatch::Receiver { .. } | Mismatch::Unexpected { .. } => 4,
            Mismatch::Unknown(_) => 5,
            Mismatch::Asks(_) => 6,
            Mismatch::Certificate { .. } => 7,
            Mismatch::WithoutTls => 8,
            Mismatch::WithoutLogin => 9,
            Mismatch::UnexpectedLogin => 10,
            Mismatch::Superseded(_) => 11,
            Mismatch::NotAServer(_) => 12,
            Mismatch::Unresolved => 13,
        }
    }

    /// Returns true if the mismatch is with a server, and not with a client or scanner that uses the wrong port.
    pub(crate) fn is_of_a_server(&self) -> bool {
        let of_zookeeper = matches!(self, Mismatch::Magic(hint) if *hint == ZOOKEEPER);
        let of_login = matches!(self, Mismatch::NoLoginThere | Mismatch::Login(_) | Mismatch::KeptOut);
        of_zookeeper || of_login || self.code() != 0 || matches!(self, Mismatch::UnexpectedTls | Mismatch::Tls(_))
    }
}

const ZOOKEEPER: &str =
    "it is a ZooKeeper server, which cannot be in the same ensemble as this server; migrate its data, or stop it";

/// Identifies the sender of bytes that are no greeting.
pub(crate) fn stranger(begins_with: &[u8]) -> Mismatch {
    // Type and version numbers as ZooKeeper's servers send them first, to follow and to vote.
    const LEARNERS: [&[u8]; 2] = [&[0, 0, 0, 11], &[0, 0, 0, 16]];
    const VOTERS: [&[u8]; 2] =
        [&[0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0, 0], &[0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0, 1]];
    const HTTP: [&[u8]; 5] = [b"GET ", b"HEAD", b"POST", b"PUT ", b"HTTP"];
    // Lengths of the first request of a session.
    const CLIENTS: [&[u8]; 2] = [&[0, 0, 0, 44], &[0, 0, 0, 45]];
    let is_one = |known: &[&[u8]]| known.iter().any(|known| begins_with.starts_with(known));
    Mismatch::Magic(if is_one(&LEARNERS) || is_one(&VOTERS) {
        ZOOKEEPER
    } else if is_one(&HTTP) {
        "it sent HTTP; use admin.serverPort or metricsProvider.httpPort for that"
    } else if is_one(&CLIENTS) {
        "it is a client; clients must connect to clientPort"
    } else {
        "check whether a client, a port scanner or a ZooKeeper server is using the peer port"
    })
}

fn at(here: &Option<SocketAddr>) -> String {
    here.map_or_else(String::new, |here| format!(" ({here})"))
}

/// Says which of two servers with the same id probably has the wrong one.
fn known_as(own: u8, listed: u8, accepted: bool) -> String {
    match (listed == own, accepted) {
        (true, _) => "one of them needs a different ID".to_owned(),
        (false, true) => format!("the peer's configuration lists this server as server {listed}"),
        (false, false) => format!("this server's configuration lists the peer as server {listed}"),
    }
}

fn refusal(code: u8) -> &'static str {
    match code {
        1 => "the two have no peer protocol version in common",
        2 => "it belongs to another ensemble",
        3 => "two servers have the same id",
        4 => "it is not the server that this one expected",
        5 => "this server is not in its member list",
        6 => "the server with the higher ID must open the connection",
        7 => "this server's certificate does not match the host that the peer has configured for it",
        8 => "it requires TLS (sslQuorum=true on the peer), and this server connected without TLS",
        9 => {
            "it requires SASL authentication (quorum.auth.serverRequireSasl=true on the peer): set \
             quorum.auth.learnerRequireSasl=true on this server"
        }
        10 => "it does not have SASL authentication enabled: set quorum.auth.enableSasl=true on the peer",
        11 => {
            "another disk has replaced this one under its server ID: stop this server, or give it another ID and an empty data directory"
        }
        12 => "it does not accept this server's credentials as those of a server",
        13 => "it could not resolve this server's host names in time",
        _ => "of a reason unknown to this version",
    }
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

    /// Checks the other side's greeting. A mismatch comes with the id of the sender, if it has one: that server can be
    /// told. `may_connect` tells whether a server with this id and incarnation may connect to this one.
    pub(crate) fn judge(
        &self,
        bytes: &[u8; GREETING_BYTES],
        origin: Origin,
        may_connect: impl Fn(ServerId, u64) -> Result<(), Mismatch>,
    ) -> Result<AcceptedPeer, (Mismatch, Option<ServerId>)> {
        let greeting = Greeting::decode(bytes).map_err(|none| match none {
            GreetingError::Magic => (stranger(bytes), None),
            GreetingError::Checksum => (Mismatch::Checksum, None),
        })?;
        let version = self.check(&greeting, origin, may_connect).map_err(|why| (why, Some(greeting.sender)))?;
        let Greeting { sender: peer, port, incarnation, logs_in, .. } = greeting;
        Ok(AcceptedPeer { peer, port, incarnation, version, logs_in })
    }

    /// The checks are in the order of their use to the operator: another ensemble explains a wrong id, and not the
    /// reverse.
    fn check(
        &self,
        greeting: &Greeting,
        origin: Origin,
        may_connect: impl Fn(ServerId, u64) -> Result<(), Mismatch>,
    ) -> Result<u16, Mismatch> {
        let (sender, own) = (greeting.sender, self.own);
        if greeting.hinted && greeting.ensemble != self.ensemble.for_process(self.incarnation) {
            return Err(Mismatch::WrongHint);
        }
        let version = greeting.version_max.min(*VERSIONS.end());
        if version < greeting.version_min.max(*VERSIONS.start()) {
            return Err(Mismatch::Versions { min: greeting.version_min, max: greeting.version_max });
        }
        if !greeting.hinted && greeting.ensemble != self.ensemble {
            return Err(Mismatch::Ensemble { theirs: greeting.ensemble.shown(), ours: self.ensemble.shown() });
        }
        if sender == own && greeting.incarnation == self.incarnation {
            return Err(Mismatch::Itself);
        }
        if sender == own {
            let (listed, accepted) = match origin {
                Origin::Dialled(expected) => (expected.0, false),
                Origin::Accepted => (greeting.receiver.0, true),
            };
            return Err(Mismatch::SameId { own: own.0, listed, accepted, here: None });
        }
        match origin {
            Origin::Dialled(expected) if sender != expected => {
                return Err(Mismatch::Unexpected { sender: sender.0, expected: expected.0 });
            }
            Origin::Dialled(_) => {}
            Origin::Accepted => match may_connect(sender, greeting.incarnation) {
                // A server that wants another one is told that first, unless it is unknown.
                Err(mismatch) if greeting.receiver == own || matches!(mismatch, Mismatch::Unknown(_)) => {
                    return Err(mismatch);
                }
                _ => {}
            },
        }
        if greeting.refusal == Mismatch::Asks(own.0).code() && sender > own {
            return Err(Mismatch::StaysAway);
        }
        if greeting.refusal != 0 {
            return Err(Mismatch::Refused(refusal(greeting.refusal)));
        }
        if greeting.receiver != own {
            return Err(Mismatch::Receiver { meant: greeting.receiver.0, own: own.0 });
        }
        Ok(version)
    }
}

/// Time after which a contradiction is over if it has not happened again. Servers retry more often than that.
const LASTS: Duration = Duration::from_secs(20);
/// Maximum number of addresses outside the list of servers with a contradiction: connections may come from anywhere.
const MAX_STRANGERS: usize = 8;

/// Contradictions that prevent links: a server's greeting or settings do not fit those of this one. A server that is
/// merely away is no contradiction. An operator who asks why there is no leader is shown them, for as long as they
/// occur.
#[derive(Default)]
pub(crate) struct Contradictions(BTreeMap<ContradictionSource, (Instant, String)>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum ContradictionSource {
    /// A server of the list.
    Peer(ServerId),
    /// Connections from this address.
    Stranger(IpAddr),
}

impl Contradictions {
    fn note(&mut self, with: ContradictionSource, what: String, now: Instant) {
        self.0.retain(|_, (since, _)| now.saturating_duration_since(*since) < LASTS);
        let is_stranger = |with: &ContradictionSource| matches!(with, ContradictionSource::Stranger(_));
        if is_stranger(&with)
            && !self.0.contains_key(&with)
            && self.0.keys().filter(|w| is_stranger(w)).count() >= MAX_STRANGERS
        {
            return;
        }
        self.0.insert(with, (now, what));
    }

    /// Removes the contradiction with a peer that has a link now, or another entry in the list.
    pub(crate) fn settled(&mut self, peer: ServerId) {
        self.0.remove(&ContradictionSource::Peer(peer));
    }
}

impl Links {
    /// Returns the contradictions that prevent links, for the operator. If there are none, servers without a link are
    /// away, or cannot be reached.
    pub fn contradictions(&self) -> Vec<String> {
        let now = Instant::now();
        let known = self.contradictions.borrow();
        let known = known.0.values().filter(|(since, _)| now.saturating_duration_since(*since) < LASTS);
        let mut all: Vec<String> = known.map(|(_, what)| what.clone()).collect();
        all.dedup();
        all
    }

    /// Remembers why a connection was refused.
    pub(crate) fn note(&self, link: &Link, mismatch: &Mismatch) {
        let remote = link.remote;
        let (with, what) = match link.origin {
            Origin::Dialled(server) => {
                (ContradictionSource::Peer(server), format!("server {} at {remote}: {mismatch}", server.0))
            }
            _ if mismatch.is_of_a_server() => {
                (ContradictionSource::Stranger(remote.ip()), format!("connection from {}: {mismatch}", remote.ip()))
            }
            _ => return,
        };
        self.contradictions.borrow_mut().note(with, what, Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(own: u8, ensemble: &str) -> Identity {
        Identity { own: ServerId(own), port: 2888, incarnation: u64::from(own) * 11, ensemble: Ensemble::new(ensemble) }
    }

    fn judge(bytes: &[u8; GREETING_BYTES], origin: Origin) -> Result<AcceptedPeer, Mismatch> {
        let may_connect = |id: ServerId, _| match id.0 {
            9 => Err(Mismatch::Unknown(9)),
            1 => Err(Mismatch::Asks(1)),
            _ => Ok(()),
        };
        identity(2, "a").judge(bytes, origin, may_connect).map_err(|(why, _)| why)
    }

    fn from(own: u8, ensemble: &str, receiver: u8, refusal: u8) -> [u8; GREETING_BYTES] {
        identity(own, ensemble).greeting(ServerId(receiver), refusal, false)
    }

    #[test]
    fn valid_peer_handshake_is_accepted() {
        let three = AcceptedPeer { peer: ServerId(3), port: 2888, incarnation: 33, version: 8, logs_in: false };
        assert_eq!(judge(&from(3, "a", 2, 0), Origin::Accepted), Ok(three));
        let one = AcceptedPeer { peer: ServerId(1), port: 2888, incarnation: 11, version: 8, logs_in: false };
        assert_eq!(judge(&from(1, "a", 2, 0), Origin::Dialled(ServerId(1))), Ok(one));
    }

    #[test]
    fn invalid_handshakes_are_rejected_with_the_reason() {
        let accepted = |bytes: [u8; GREETING_BYTES]| judge(&bytes, Origin::Accepted).unwrap_err();
        let (theirs, ours) = ("b".to_owned(), "a".to_owned());
        assert_eq!(accepted([0; GREETING_BYTES]), stranger(b""));
        assert_eq!(accepted(from(3, "b", 7, 0)), Mismatch::Ensemble { theirs, ours });
        assert_eq!(accepted(from(3, "a", 7, 0)), Mismatch::Receiver { meant: 7, own: 2 });
        assert_eq!(accepted(from(2, "a", 2, 0)), Mismatch::Itself);
        let twin = Identity { incarnation: 1, ..identity(2, "a") };
        let same_id = |listed, accepted| Mismatch::SameId { own: 2, listed, accepted, here: None };
        assert_eq!(accepted(twin.greeting(ServerId(3), 0, false)), same_id(3, true));
        assert_eq!(accepted(from(9, "a", 2, 0)), Mismatch::Unknown(9));
        assert_eq!(accepted(from(1, "a", 2, 0)), Mismatch::Asks(1));
        assert_eq!(accepted(from(1, "a", 3, 0)), Mismatch::Receiver { meant: 3, own: 2 });
        let dialled = |bytes: [u8; GREETING_BYTES]| judge(&bytes, Origin::Dialled(ServerId(1))).unwrap_err();
        assert_eq!(dialled(from(3, "a", 2, 0)), Mismatch::Unexpected { sender: 3, expected: 1 });
        assert_eq!(dialled(twin.greeting(ServerId(2), 3, false)), same_id(1, false));
        assert_eq!(dialled(from(1, "a", 2, 5)), Mismatch::Refused(refusal(5)));
        let asked = judge(&from(3, "a", 2, 6), Origin::Dialled(ServerId(3)));
        assert_eq!(asked, Err(Mismatch::StaysAway));
        let mut damaged = from(1, "a", 2, 0);
        damaged[20] ^= 1;
        assert_eq!(dialled(damaged), Mismatch::Checksum);
    }

    #[test]
    fn foreign_protocols_on_the_peer_port_are_identified() {
        let said = |bytes: &[u8]| (stranger(bytes).to_string(), stranger(bytes).is_of_a_server());
        for (bytes, what, is_of_a_server) in [
            (&b"GET / HTTP/1.1"[..], "sent HTTP", false),
            (&[0, 0, 0, 44, 0, 0, 0, 0], "is a client", false),
            (&[0, 0, 0, 11, 0, 0], "it is a ZooKeeper server", true),
            (&[0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0, 1, 0], "it is a ZooKeeper server", true),
            (b"nonsense", "whether a client, a port scanner", false),
        ] {
            let (text, of_a_server) = said(bytes);
            assert!(text.contains(what) && of_a_server == is_of_a_server, "{text}");
        }
    }

    #[test]
    fn the_highest_common_version_is_used() {
        let with = |min, max| {
            let mut greeting = Greeting::decode(&from(3, "a", 2, 0)).unwrap();
            (greeting.version_min, greeting.version_max) = (min, max);
            judge(&greeting.encode(), Origin::Accepted).map(|greeted| greeted.version)
        };
        assert_eq!(with(1, 1), Ok(1));
        assert_eq!(with(1, 2), Ok(2));
        assert_eq!(with(0, 9), Ok(8));
        assert_eq!(with(1, 3), Ok(3));
        assert_eq!(with(9, 10), Err(Mismatch::Versions { min: 9, max: 10 }));
        assert_eq!(with(0, 0), Err(Mismatch::Versions { min: 0, max: 0 }));
        assert_eq!(with(2, 1), Err(Mismatch::Versions { min: 2, max: 1 }));
    }

    #[test]
    fn contradictions_expire_and_those_from_unknown_hosts_are_capped() {
        let (mut all, now) = (Contradictions::default(), Instant::now());
        let stranger = |n: u8| ContradictionSource::Stranger(IpAddr::from([10, 0, 0, n]));
        (0..20).for_each(|n| all.note(stranger(n), "strange".to_owned(), now));
        all.note(ContradictionSource::Peer(ServerId(3)), "odd".to_owned(), now);
        assert_eq!(all.0.len(), MAX_STRANGERS + 1);
        all.note(stranger(0), "stranger".to_owned(), now);
        assert_eq!(all.0[&stranger(0)].1, "stranger", "the newest counts");
        all.settled(ServerId(3));
        assert_eq!(all.0.len(), MAX_STRANGERS);
        all.note(ContradictionSource::Peer(ServerId(1)), "odd".to_owned(), now + LASTS);
        assert_eq!(all.0.keys().copied().collect::<Vec<_>>(), [ContradictionSource::Peer(ServerId(1))]);
    }
}

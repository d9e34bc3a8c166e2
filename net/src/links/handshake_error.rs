//! Reasons why a handshake between servers fails.

use crate::links::foreign_protocol::ForeignProtocol;
use crate::links::hello::{NO_REJECTION, VERSIONS};
use crate::links::rejection;
use ringkeeper_protocol::link_rules::RELEASE_TOO_OLD;
use std::net::SocketAddr;
use thiserror::Error;

/// Reason why a connection does not become a link. The text tells the operator what is wrong, and what to check.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub(crate) enum HandshakeError {
    #[error("the peer does not use Ringkeeper's peer protocol: {0}")]
    ForeignProtocol(ForeignProtocol),
    #[error(
        "the peer closed the connection without a handshake: check whether something else, such as a ZooKeeper \
         server, listens on that port"
    )]
    ClosedWithoutHello,
    #[error("the peer's handshake is corrupt: check whether something on the network path modifies the traffic")]
    Checksum,
    #[error("the peer supports versions {min} to {max} of the peer protocol, this server {} to {}: upgrade the older \
             of the two", VERSIONS.start(), VERSIONS.end())]
    Versions { min: u16, max: u16 },
    #[error("server {server} {RELEASE_TOO_OLD} (peer protocol version {version}; this server needs {}, which release 0.6.0 \
             has): upgrade that server, unless the ensemble needs it for a quorum. In that case downgrade this server \
             and upgrade through 0.6.0, or upgrade with all servers stopped", VERSIONS.start())]
    ReleaseTooOld { server: u8, version: u16 },
    #[error(
        "the peer belongs to ensemble \"{theirs}\", this server to \"{ours}\": check the ensemble name and the server \
         addresses on both"
    )]
    Ensemble { theirs: String, ours: String },
    /// `dialled_id` is the ID that the connecting side expected to reach.
    #[error(
        "the peer claims to be server {local_id}, as does this server{}: two servers have the same id; {}: correct \
         server.id, or the file myid in dataDir, on one of them",
        address_suffix(.local_address), same_id_hint(*.local_id, *.dialled_id, *.is_inbound)
    )]
    SameId { local_id: u8, dialled_id: u8, is_inbound: bool, local_address: Option<SocketAddr> },
    #[error("the peer is this server itself: its server.N entries also list its own address for another server")]
    SelfConnection,
    #[error(
        "another process that claims to be server {server} is already connected from {linked}: two servers have the \
         same id: correct server.id, or the file myid in dataDir, on one of them"
    )]
    IdInUse { server: u8, linked: SocketAddr },
    #[error("the peer has a superseded disk of server {0}, and is not at that server's address: stop it")]
    Superseded(u8),
    #[error(
        "the peer expects server {expected} at this address, but this is server {local_id}: check the IDs and \
         addresses in its server.N entries"
    )]
    WrongReceiver { expected: u8, local_id: u8 },
    #[error("server {0} is not in this server's member list: add it, or stop it")]
    NotAMember(u8),
    #[error(
        "the server at this address is {sender}, not {expected}: check the IDs and addresses in the server.N entries"
    )]
    WrongSender { sender: u8, expected: u8 },
    #[error("server {0} has a lower ID and is only probing this server: this server opens the connection")]
    Redundant(u8),
    #[error(
        "the peer is running and has the higher ID, so it should connect to this server, but does not: check that its \
         server.N entries have the right address for this server, and that it can reach that address"
    )]
    PeerShouldDial,
    #[error("the peer rejected this server because {0}: see its log")]
    RejectedByPeer(&'static str),
    #[error("timed out waiting for the peer's handshake")]
    HelloTimeout,
    #[error("too many handshakes are in progress, and this one was the oldest")]
    Evicted,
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
    ClosedDuringTls,
    #[error("the TLS handshake with the peer timed out (ssl.quorum.handshakeDetectionTimeoutMillis)")]
    TlsTimeout,
    #[error(
        "the peer's certificate is for {presented_names}, but server {server} is at {address}: give it a \
         certificate with that host as subjectAltName, correct its server.N entry, or set {setting}=false"
    )]
    Certificate { server: u8, address: String, presented_names: String, setting: &'static str },
    #[error(
        "the peer does not authenticate with SASL, which this server requires (quorum.auth.serverRequireSasl): set \
         quorum.auth.learnerRequireSasl=true on the peer"
    )]
    WithoutSasl,
    #[error(
        "the peer tried to authenticate with SASL, which is not enabled on this server: set \
         quorum.auth.enableSasl=true on this server before setting quorum.auth.learnerRequireSasl=true on any other"
    )]
    UnexpectedSasl,
    #[error(
        "the peer does not have SASL authentication enabled, which this server requires \
         (quorum.auth.learnerRequireSasl): set quorum.auth.enableSasl=true on the peer"
    )]
    SaslUnsupported,
    #[error("SASL authentication failed: {0}")]
    Sasl(String),
    #[error("the peer rejected this server's SASL authentication: see its log")]
    SaslRejected,
    #[error("SASL authentication timed out")]
    SaslTimeout,
    #[error("the peer is not accepted as a server: {0}")]
    NotAServer(String),
    #[error("the peer is not a member, and its host names could not be resolved in time: check DNS")]
    Unresolved,
    #[error(
        "the peer claims to be server {server}, but was not found at that server's address, {address}, and lacks the \
         ensemble's key: if it is that server, check DNS, its server.N entry and the firewall"
    )]
    Unverified { server: u8, address: String },
    #[error("the peer sent a message before the handshake was complete")]
    EarlyMessage,
    #[error("the peer follows an address hint for another process")]
    WrongHint,
}

impl HandshakeError {
    /// Returns the code for a hello that rejects the other side, or [`NO_REJECTION`] if the error has none.
    pub(crate) fn code(&self) -> u8 {
        match self {
            HandshakeError::ForeignProtocol(_)
            | HandshakeError::ClosedWithoutHello
            | HandshakeError::Checksum
            | HandshakeError::HelloTimeout
            | HandshakeError::Evicted => NO_REJECTION,
            HandshakeError::RejectedByPeer(_)
            | HandshakeError::PeerShouldDial
            | HandshakeError::EarlyMessage
            | HandshakeError::WrongHint => NO_REJECTION,
            HandshakeError::UnexpectedTls
            | HandshakeError::Tls(_)
            | HandshakeError::ClosedDuringTls
            | HandshakeError::TlsTimeout => NO_REJECTION,
            HandshakeError::SaslUnsupported
            | HandshakeError::Sasl(_)
            | HandshakeError::SaslRejected
            | HandshakeError::SaslTimeout => NO_REJECTION,
            HandshakeError::Versions { .. } | HandshakeError::ReleaseTooOld { .. } => rejection::VERSIONS,
            HandshakeError::Ensemble { .. } => rejection::ENSEMBLE,
            HandshakeError::SameId { .. } | HandshakeError::SelfConnection | HandshakeError::IdInUse { .. } => {
                rejection::DUPLICATE_ID
            }
            HandshakeError::WrongReceiver { .. } | HandshakeError::WrongSender { .. } => rejection::WRONG_SERVER,
            HandshakeError::NotAMember(_) => rejection::NOT_A_MEMBER,
            HandshakeError::Redundant(_) => rejection::REDUNDANT,
            HandshakeError::Certificate { .. } => rejection::CERTIFICATE,
            HandshakeError::WithoutTls => rejection::WITHOUT_TLS,
            HandshakeError::WithoutSasl => rejection::WITHOUT_SASL,
            HandshakeError::UnexpectedSasl => rejection::UNEXPECTED_SASL,
            HandshakeError::Superseded(_) => rejection::SUPERSEDED,
            HandshakeError::NotAServer(_) => rejection::NOT_A_SERVER,
            HandshakeError::Unresolved => rejection::UNRESOLVED,
            HandshakeError::Unverified { .. } => rejection::UNVERIFIED,
        }
    }

    /// Returns true if the other side is probably a server, and not a client or scanner that uses the wrong port.
    pub(crate) fn is_from_server(&self) -> bool {
        // On an inbound connection, a rejection code implies a valid hello. TLS errors precede the hello, so they may
        // come from a server too.
        let is_zookeeper = matches!(self, HandshakeError::ForeignProtocol(ForeignProtocol::ZooKeeper));
        let is_sasl_error =
            matches!(self, HandshakeError::SaslUnsupported | HandshakeError::Sasl(_) | HandshakeError::SaslRejected);
        let is_tls_error = matches!(self, HandshakeError::UnexpectedTls | HandshakeError::Tls(_));
        is_zookeeper || is_sasl_error || self.code() != NO_REJECTION || is_tls_error
    }
}

/// Returns the error for bytes that are not a hello, which names their likely sender.
pub(crate) fn identify_protocol(prefix: &[u8]) -> HandshakeError {
    HandshakeError::ForeignProtocol(ForeignProtocol::detect(prefix))
}

fn address_suffix(local_address: &Option<SocketAddr>) -> String {
    local_address.map_or_else(String::new, |address| format!(" ({address})"))
}

/// Returns a hint on which of two servers with the same ID is misconfigured.
fn same_id_hint(local_id: u8, dialled_id: u8, is_inbound: bool) -> String {
    match (dialled_id == local_id, is_inbound) {
        (true, _) => "one of them needs a different ID".to_owned(),
        (false, true) => format!("the peer's configuration lists this server as server {dialled_id}"),
        (false, false) => format!("this server's configuration lists the peer as server {dialled_id}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_protocols_on_the_peer_port_are_identified() {
        let identify = |bytes: &[u8]| (identify_protocol(bytes).to_string(), identify_protocol(bytes).is_from_server());
        for (bytes, expected_text, expected_from_server) in [
            (&b"GET / HTTP/1.1"[..], "sent HTTP", false),
            (&[0, 0, 0, 44, 0, 0, 0, 0], "is a client", false),
            (&[0, 0, 0, 11, 0, 0], "it is a ZooKeeper server", true),
            (&[0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0, 1, 0], "it is a ZooKeeper server", true),
            (b"nonsense", "whether a client, a port scanner", false),
        ] {
            let (text, is_from_server) = identify(bytes);
            assert!(text.contains(expected_text) && is_from_server == expected_from_server, "{text}");
        }
    }
}

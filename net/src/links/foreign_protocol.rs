//! Recognises the protocol of a program that has connected to the peer port by mistake, so that the log can name the
//! fix.

use thiserror::Error;

/// The kind of program that has connected instead of a Ringkeeper server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub(crate) enum ForeignProtocol {
    #[error(
        "it is a ZooKeeper server, which cannot be in the same ensemble as this server; migrate its data, or stop it"
    )]
    ZooKeeper,
    #[error("it sent HTTP; use admin.serverPort or metricsProvider.httpPort for that")]
    Http,
    #[error("it is a client; clients must connect to clientPort")]
    Client,
    #[error("check whether a client, a port scanner or a ZooKeeper server is using the peer port")]
    Unknown,
}

impl ForeignProtocol {
    /// Identifies the protocol by the first bytes of a connection.
    pub(crate) fn detect(prefix: &[u8]) -> ForeignProtocol {
        // ZooKeeper's learners begin with the packet type FOLLOWERINFO (11) or OBSERVERINFO (16). Its election
        // connections begin with the protocol version, -65536 or -65535.
        const LEARNERS: [&[u8]; 2] = [&[0, 0, 0, 11], &[0, 0, 0, 16]];
        const ELECTION: [&[u8]; 2] =
            [&[0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0, 0], &[0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0, 1]];
        const HTTP: [&[u8]; 5] = [b"GET ", b"HEAD", b"POST", b"PUT ", b"HTTP"];
        // Lengths of a connect request, without and with the read-only flag.
        const CLIENTS: [&[u8]; 2] = [&[0, 0, 0, 44], &[0, 0, 0, 45]];
        let starts_with_any = |patterns: &[&[u8]]| patterns.iter().any(|pattern| prefix.starts_with(pattern));
        if starts_with_any(&LEARNERS) || starts_with_any(&ELECTION) {
            ForeignProtocol::ZooKeeper
        } else if starts_with_any(&HTTP) {
            ForeignProtocol::Http
        } else if starts_with_any(&CLIENTS) {
            ForeignProtocol::Client
        } else {
            ForeignProtocol::Unknown
        }
    }
}

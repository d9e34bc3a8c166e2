//! Recognises the protocol of a program that has connected to the client port by mistake, so that the log can name the
//! right port or setting.

use thiserror::Error;

/// Bytes by which a protocol is recognised: those that would be the length of the first frame.
const PREFIX_LEN: usize = size_of::<i32>();
/// First bytes of HTTP requests; the last entry is that of HTTP/2.
const HTTP_PREFIXES: [&[u8; PREFIX_LEN]; 10] =
    [b"GET ", b"HEAD", b"POST", b"PUT ", b"DELE", b"OPTI", b"PATC", b"CONN", b"TRAC", b"PRI "];
/// First bytes of both versions of the PROXY protocol, by which load balancers announce the client's address.
const PROXY_PREFIXES: [&[u8; PREFIX_LEN]; 2] = [b"PROX", b"\r\n\r\n"];

/// Protocols other than ZooKeeper's, recognised by the first four bytes of a connection. As lengths these would stand
/// for hundreds of megabytes, which no client begins with.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum ForeignProtocol {
    /// A browser, a health check, a scraper of metrics.
    #[error(
        "the client sent HTTP to the ZooKeeper client port: HTTP is served on admin.serverPort, and metrics also on \
         metricsProvider.httpPort"
    )]
    Http,
    /// A client with TLS, on a port without.
    #[error(
        "the client sent a TLS handshake to a plaintext port: connect TLS clients to secureClientPort, or set \
         client.portUnification=true"
    )]
    Tls,
    /// A load balancer that sends the client's address ahead.
    #[error("the client sent a PROXY protocol header, which is not supported: disable it at the load balancer")]
    Proxy,
    /// Printable text, probably typed by a user.
    #[error("the client sent the text {:?}, which is not a four-letter command", String::from_utf8_lossy(.0))]
    Text([u8; PREFIX_LEN]),
}

impl ForeignProtocol {
    pub(crate) fn detect(prefix: [u8; PREFIX_LEN]) -> Option<ForeignProtocol> {
        match prefix {
            // A handshake record of any version of TLS.
            [0x16, 3, ..] => Some(ForeignProtocol::Tls),
            _ if HTTP_PREFIXES.contains(&&prefix) => Some(ForeignProtocol::Http),
            _ if PROXY_PREFIXES.contains(&&prefix) => Some(ForeignProtocol::Proxy),
            _ if prefix.iter().all(|byte| matches!(byte, b' '..=b'~' | b'\r' | b'\n')) => {
                Some(ForeignProtocol::Text(prefix))
            }
            _ => None,
        }
    }
}

//! The list of connections in the four-letter words cons and stat.

use crate::model::{Connection, ConnectionSession, ServerStatus};
use ringkeeper_core::acl::host_address;
use std::fmt::Write;
use std::net::SocketAddr;

/// Whether the line of a connection describes its session, as in cons, or not, as in stat.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    Brief,
    WithSession,
}

/// Writes a line for each connection.
pub(super) fn write_connections(server: &ServerStatus, detail: Detail, out: &mut String) {
    for Connection { peer, interest, queued, received, sent, session, .. } in &server.listings.connections {
        let _ = write!(out, " {}[{interest:x}](queued={queued},recved={received},sent={sent}", java_address(*peer));
        if detail == Detail::WithSession
            && let Some(session) = session
        {
            write_session(session, out);
        }
        out.push_str(")\n");
    }
    out.push('\n');
}

fn write_session(session: &ConnectionSession, out: &mut String) {
    let ConnectionSession { id, last_operation, established, timeout_ms, .. } = session;
    let _ = write!(out, ",sid={id},lop={last_operation},est={},to={timeout_ms}", established.0);
    if session.last_cxid >= 0 {
        let _ = write!(out, ",lcxid=0x{:x}", session.last_cxid);
    }
    let latency = &session.latency;
    let _ = write!(
        out,
        ",lzxid={},lresp={},llat={},minlat={},avglat={:.0},maxlat={}",
        session.last_zxid,
        session.last_response_ms,
        session.last_latency_us / 1000,
        latency.min_us / 1000,
        (latency.avg_us / 1000.0).floor(),
        latency.max_us / 1000,
    );
}

/// Formats an address as Java does: `/127.0.0.1:2181`, `/[0:0:0:0:0:0:0:1]:2181`. An IPv4 client of an IPv6 socket is
/// shown as IPv4.
pub fn java_address(address: SocketAddr) -> String {
    let host = host_address(address);
    let port = address.port();
    if host.contains(':') { format!("/[{host}]:{port}") } else { format!("/{host}:{port}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_written_as_java_does() {
        for (address, text) in [
            ("127.0.0.1:2181", "/127.0.0.1:2181"),
            ("[::ffff:10.0.0.1]:7", "/10.0.0.1:7"),
            ("[::1]:2181", "/[0:0:0:0:0:0:0:1]:2181"),
            ("[fe80::12:ab]:1", "/[fe80:0:0:0:0:0:12:ab]:1"),
            ("[fe80::1%2]:7", "/[fe80:0:0:0:0:0:0:1%2]:7"),
        ] {
            assert_eq!(java_address(address.parse().unwrap()), text);
        }
    }
}

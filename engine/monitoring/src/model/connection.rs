//! An entry in the list of client connections.

use super::{Clocks, Latency};
use ringkeeper_core::frontend::ConnInfo;
use ringkeeper_core::ids::{SessionId, WallMs, Zxid};
use ringkeeper_core::jute::OpCode;
use std::net::SocketAddr;

/// A client connection.
#[derive(Debug, Clone, PartialEq)]
pub struct Connection {
    pub peer: SocketAddr,
    /// True if the connection uses TLS.
    pub secure: bool,
    /// Java's `interestOps` of the socket: 1 (`OP_READ`) while the server reads requests from it, otherwise 0.
    pub interest: u8,
    /// Requests of this connection in progress.
    pub queued: u64,
    /// Packets from the client.
    pub received: u64,
    /// Packets to the client.
    pub sent: u64,
    /// Milliseconds since the last reply, or since the connection was made.
    pub idle_ms: u64,
    /// Session of the connection, once there is one.
    pub session: Option<ConnectionSession>,
}

/// The session of a connection, and the statistics of its requests.
#[derive(Debug, Clone, PartialEq)]
pub struct ConnectionSession {
    pub id: SessionId,
    /// Last operation, in ZooKeeper's four letters: `GETD`, `PING`; `NA` before the first.
    pub last_operation: &'static str,
    /// Time at which the connection was made.
    pub established: WallMs,
    pub timeout_ms: u32,
    /// Xid of the last request. `cons` omits a negative one, such as that of a ping.
    pub last_cxid: i32,
    /// Zxid of the last reply.
    pub last_zxid: Zxid,
    /// Time of the last reply, in milliseconds of the monotonic clock.
    pub last_response_ms: u64,
    /// Latency of the last request, microseconds.
    pub last_latency_us: u64,
    /// Latency of all requests of this connection.
    pub latency: Latency,
}

impl Connection {
    /// Converts the frontend's record of a connection. `reading` is true if the server takes more requests from it at
    /// the moment.
    pub fn from_info(info: &ConnInfo, reading: bool, clocks: Clocks) -> Connection {
        let session = ConnectionSession {
            id: info.session,
            last_operation: OpCode::from_wire(info.last_op).map_or("NA", OpCode::short_name),
            established: clocks.wall_at(info.established),
            timeout_ms: u32::try_from(info.timeout_ms).unwrap_or(0),
            last_cxid: info.last_cxid,
            last_zxid: Zxid(info.last_zxid.cast_unsigned()),
            last_response_ms: info.last_response.millis(),
            last_latency_us: info.last_latency_ns / 1000,
            latency: Latency::from(&info.latency),
        };
        Connection {
            peer: info.peer,
            secure: info.secure,
            interest: u8::from(reading),
            queued: info.outstanding as u64,
            received: info.received,
            sent: info.sent,
            idle_ms: clocks.now.since(info.last_response.max(info.established)).as_millis() as u64,
            session: (info.session != SessionId::NONE).then_some(session),
        }
    }
}

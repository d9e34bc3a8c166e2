//! Messages between a leader and its learners: type, zxid, data, and identities that only requests have.
//!
//! Source: `QuorumPacket`, `Leader`, `LearnerHandler`.

use super::jute::{read_buffer, read_int, read_long};
use std::io::{self, BufRead, BufReader, Read, Write};

// Packet types, from `Leader`.
pub const PROPOSAL: i32 = 2;
pub const ACK: i32 = 3;
pub const COMMIT: i32 = 4;
pub const PING: i32 = 5;
pub const SYNC: i32 = 7;
pub const INFORM: i32 = 8;
pub const NEW_LEADER: i32 = 10;
pub const UP_TO_DATE: i32 = 12;
pub const DIFF: i32 = 13;
pub const TRUNC: i32 = 14;
pub const SNAP: i32 = 15;
pub const OBSERVER_INFO: i32 = 16;
pub const LEADER_INFO: i32 = 17;
pub const ACK_EPOCH: i32 = 18;
pub const INFORM_AND_ACTIVATE: i32 = 19;

/// Length that encodes a null buffer or list.
const NULL_LEN: i32 = -1;
const BUFFER_BYTES: usize = 256 << 10;
/// Largest number of identities in a packet that is accepted.
const MAX_IDENTITIES: i32 = 1024;

#[derive(Debug)]
pub struct Packet {
    pub kind: i32,
    pub zxid: i64,
    pub data: Option<Vec<u8>>,
}

/// A connection to a leader.
pub struct Packets<S>(BufReader<S>);

impl<S: Read + Write> Packets<S> {
    pub fn new(stream: S) -> Packets<S> {
        Packets(BufReader::with_capacity(BUFFER_BYTES, stream))
    }

    /// Returns the underlying stream, to read a snapshot that follows a packet.
    pub fn reader(&mut self) -> &mut impl BufRead {
        &mut self.0
    }

    /// Returns true if the beginning of the next packet is buffered. The stream is not polled.
    pub fn has_buffered_input(&self) -> bool {
        !self.0.buffer().is_empty()
    }

    pub fn receive(&mut self) -> io::Result<Packet> {
        let (kind, zxid) = (read_int(&mut self.0)?, read_long(&mut self.0)?);
        let data = read_buffer(&mut self.0)?;
        let identities = read_int(&mut self.0)?;
        if identities > MAX_IDENTITIES {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("too many identities in a packet: {identities}"),
            ));
        }
        // Each identity is a scheme and an ID, which an observer does not need. A null list has the count -1.
        for _ in 0..2 * identities.max(0) {
            read_buffer(&mut self.0)?;
        }
        Ok(Packet { kind, zxid, data })
    }

    pub fn send(&mut self, kind: i32, zxid: i64, data: Option<&[u8]>) -> io::Result<()> {
        let mut bytes = Vec::new();
        bytes.extend_from_slice(&kind.to_be_bytes());
        bytes.extend_from_slice(&zxid.to_be_bytes());
        bytes.extend_from_slice(&data.map_or(NULL_LEN, |data| data.len() as i32).to_be_bytes());
        bytes.extend_from_slice(data.unwrap_or_default());
        // The list of identities.
        bytes.extend_from_slice(&NULL_LEN.to_be_bytes());
        let stream = self.0.get_mut();
        stream.write_all(&bytes)?;
        stream.flush()
    }
}

//! The connection options that ClickHouse's client adds to its connect request.

use crate::jute::primitive::{ReadError, Reader};

/// Options of the connection in a client's handshake. Its version decides which of them it contains.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Handshake {
    /// Xids have 64 bits.
    pub wide_xids: bool,
    /// A trace may follow each request.
    pub traces: bool,
    /// Everything after the handshake is compressed.
    pub compressed: bool,
}

/// Version of a handshake that requests only compression.
const COMPRESSION_VERSION: i32 = 10;
/// Protocol version that is followed by one flag, for compression.
const WIDE_XIDS_VERSION: i32 = 11;
/// Protocol version that is followed by two flags, for 64-bit xids and for compression.
const TRACING_VERSION: i32 = 12;

/// Returns the number of flag bytes after a handshake's version. The frame's length prefix does not cover them.
pub const fn handshake_flag_bytes(version: i32) -> usize {
    match version {
        WIDE_XIDS_VERSION => 1,
        TRACING_VERSION => 2,
        _ => 0,
    }
}

/// Returns true if a byte follows each request of a connection with this version, and a trace if that byte is not 0.
pub const fn has_traces(version: i32) -> bool {
    version == TRACING_VERSION
}

impl Handshake {
    /// Reads the bytes after the version.
    pub fn read(version: i32, r: &mut Reader<'_>) -> Result<Handshake, ReadError> {
        Ok(match version {
            COMPRESSION_VERSION => Handshake { compressed: true, ..Handshake::default() },
            WIDE_XIDS_VERSION => Handshake { wide_xids: true, traces: false, compressed: r.bool()? },
            TRACING_VERSION => Handshake { wide_xids: r.bool()?, traces: true, compressed: r.bool()? },
            _ => Handshake::default(),
        })
    }
}

//! The receive buffers of an executor. Sharing them means that an idle connection needs none.

use crate::tls::RECORD_BYTES;

/// Maximum number of bytes that one read takes from a socket.
pub(crate) const SCRATCH_BYTES: usize = 256 << 10;

/// Buffers that all connections of an executor share.
pub(crate) struct Scratch {
    /// Received bytes, decrypted. It has space for one more TLS record, which an earlier read may have begun.
    pub(crate) plain: Box<[u8]>,
    /// Received bytes, still encrypted. Empty without TLS.
    pub(crate) wire: Vec<u8>,
}

impl Scratch {
    pub(crate) fn new() -> Scratch {
        Scratch { plain: vec![0; SCRATCH_BYTES + RECORD_BYTES].into_boxed_slice(), wire: Vec::new() }
    }
}

//! SASL authentication to a ZooKeeper server. Each packet has a magic number, a status and a token.
//!
//! Source: `SaslQuorumAuthLearner`, `QuorumAuth`.

use super::jute::{read_buffer, read_int, read_long};
use ringkeeper_core::sasl::Initiator;
use std::io::{self, Read, Write};

const MAGIC: i64 = 0x5F24_3501_3501_EDCC;
const STATUS_IN_PROGRESS: i32 = 0;
const STATUS_SUCCESS: i32 = 1;

/// Authenticates on a new connection. On an election port, the handshake must have been sent before.
///
/// # Errors
/// The connection fails, or either side rejects the other.
pub fn log_in(stream: &mut (impl Read + Write), initiator: &mut dyn Initiator) -> io::Result<()> {
    let auth_error = |reason: String| {
        io::Error::new(io::ErrorKind::PermissionDenied, format!("SASL authentication failed: {reason}"))
    };
    let mut token = initiator.answer(&[]).map_err(auth_error)?;
    loop {
        let (status, length) = (STATUS_IN_PROGRESS.to_be_bytes(), (token.len() as i32).to_be_bytes());
        stream.write_all(&[&MAGIC.to_be_bytes()[..], &status, &length, &token].concat())?;
        stream.flush()?;
        if read_long(stream)? != MAGIC {
            return Err(auth_error("the server does not use SASL".to_owned()));
        }
        let (status, challenge) = (read_int(stream)?, read_buffer(stream)?.unwrap_or_default());
        match status {
            STATUS_SUCCESS => return initiator.finish(&challenge).map_err(auth_error),
            STATUS_IN_PROGRESS => token = initiator.answer(&challenge).map_err(auth_error)?,
            _ => return Err(auth_error("the server rejected this user".to_owned())),
        }
    }
}

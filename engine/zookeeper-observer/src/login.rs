//! SASL login at a server of ZooKeeper: packets of a magic number, a status and a token.
//!
//! Source: `SaslQuorumAuthLearner`, `QuorumAuth`.

use crate::packet::{buffer, int, long};
use ringkeeper_core::sasl::Initiator;
use std::io::{self, Read, Write};

const MAGIC: i64 = 0x5F24_3501_3501_EDCC;
const GOES_ON: i32 = 0;
const IS_DONE: i32 = 1;

/// Logs in on a new connection. On an election port the greeting comes first.
///
/// # Errors
/// The connection fails, or either side refuses the other.
pub fn log_in(stream: &mut (impl Read + Write), login: &mut dyn Initiator) -> io::Result<()> {
    let refused =
        |why: String| io::Error::new(io::ErrorKind::PermissionDenied, format!("SASL authentication failed: {why}"));
    let mut token = login.answer(&[]).map_err(refused)?;
    loop {
        let (status, length) = (GOES_ON.to_be_bytes(), (token.len() as i32).to_be_bytes());
        stream.write_all(&[&MAGIC.to_be_bytes()[..], &status, &length, &token].concat())?;
        stream.flush()?;
        if long(stream)? != MAGIC {
            return Err(refused("the server does not use SASL".to_owned()));
        }
        let (status, answer) = (int(stream)?, buffer(stream)?.unwrap_or_default());
        match status {
            IS_DONE => return login.finish(&answer).map_err(refused),
            GOES_ON => token = login.answer(&answer).map_err(refused)?,
            _ => return Err(refused("the server rejected this user".to_owned())),
        }
    }
}

//! Sends four-letter words to a server.

use loadgen_driver::security::Security;
use ringkeeper_client::Tls;
use ringkeeper_client::four_letter;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Detects a paused server, which accepts connections but does not respond. See `send_command` for what it covers.
const COMMAND_TIMEOUT: Duration = Duration::from_millis(1000);
/// A longer plaintext response is silently truncated. This does not apply to TLS.
const MAX_RESPONSE_BYTES: u64 = 64 << 10;

/// Sends a four-letter word, and reads the response until the server closes the connection.
///
/// The limits depend on the transport:
///
/// - Plaintext: `COMMAND_TIMEOUT` applies to connecting and to each read separately, so there is no overall deadline.
///   The response is silently truncated to `MAX_RESPONSE_BYTES`.
/// - TLS: the call fails unless the response is complete `COMMAND_TIMEOUT` after its start. A stalled handshake has its
///   own timeout, and can delay that failure. A response above the client library's limit of 64 MiB is an error.
pub fn send_command(server: SocketAddr, security: &Security, command: &str) -> io::Result<String> {
    if let Some(tls) = security.tls.clone().map(Tls::new) {
        return four_letter::send_command_tls(Some(&tls), (&security.host(server), server), command, COMMAND_TIMEOUT);
    }
    let stream = TcpStream::connect_timeout(&server, COMMAND_TIMEOUT)?;
    stream.set_read_timeout(Some(COMMAND_TIMEOUT))?;
    four_letter::send_command_on(stream, command, MAX_RESPONSE_BYTES)
}

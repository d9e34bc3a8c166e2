//! Sends four-letter words to a server.

use loadgen_driver::security::Security;
use ringkeeper_client::Tls;
use ringkeeper_client::four_letter;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Detects a paused server, which accepts connections but does not respond. See `send_command` for what it covers.
const COMMAND_TIMEOUT: Duration = Duration::from_millis(1000);
/// Limit of a plaintext response. The client library has the same limit for TLS.
const MAX_RESPONSE_BYTES: u64 = 64 << 20;

/// Sends a four-letter word, and reads the response until the server closes the connection.
///
/// A response above 64 MiB is an error. The timeouts depend on the transport:
///
/// - Plaintext: `COMMAND_TIMEOUT` applies to connecting and to each read separately, so there is no overall deadline.
/// - TLS: the call fails unless the response is complete `COMMAND_TIMEOUT` after its start. A stalled handshake has its
///   own timeout, and can delay that failure.
pub fn send_command(server: SocketAddr, security: &Security, command: &str) -> io::Result<String> {
    if let Some(tls) = security.tls.clone().map(Tls::new) {
        return four_letter::send_command_tls(Some(&tls), (&security.host(server), server), command, COMMAND_TIMEOUT);
    }
    let stream = TcpStream::connect_timeout(&server, COMMAND_TIMEOUT)?;
    stream.set_read_timeout(Some(COMMAND_TIMEOUT))?;
    let response = four_letter::send_command_on(stream, command, MAX_RESPONSE_BYTES + 1)?;
    if response.len() as u64 > MAX_RESPONSE_BYTES {
        let message = format!("the response to {command} exceeds {MAX_RESPONSE_BYTES} bytes");
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    Ok(response)
}

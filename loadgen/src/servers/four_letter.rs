//! Sends four-letter words to a server.

use loadgen_driver::security::Security;
use ringkeeper_client::Tls;
use ringkeeper_client::four_letter;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Time for a server to respond. A paused one accepts connections and does not respond.
const COMMAND_TIMEOUT: Duration = Duration::from_millis(1000);
/// Maximum length of a response.
const MAX_RESPONSE_BYTES: u64 = 64 << 10;

/// Sends a four-letter word, with loadgen's limits on the time and the length of the response.
pub fn send_command(server: SocketAddr, security: &Security, command: &str) -> io::Result<String> {
    if let Some(tls) = security.tls.clone().map(Tls::new) {
        // This limit is for connecting, the handshake and the response together.
        return four_letter::send_command_tls(Some(&tls), (&security.host(server), server), command, COMMAND_TIMEOUT);
    }
    let stream = TcpStream::connect_timeout(&server, COMMAND_TIMEOUT)?;
    stream.set_read_timeout(Some(COMMAND_TIMEOUT))?;
    four_letter::send_command_on(stream, command, MAX_RESPONSE_BYTES)
}

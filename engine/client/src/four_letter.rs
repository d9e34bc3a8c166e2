//! Four-letter words (`srvr`, `mntr`, `ruok`, …): one command and one response per connection, without a session.
//!
//! ```no_run
//! use ringkeeper_client::four_letter::{Fields, send_command};
//! use std::time::Duration;
//!
//! let response = send_command("127.0.0.1:2181".parse()?, "srvr", Duration::from_secs(1))?;
//! let fields = Fields::from_srvr(&response);
//! println!("mode {:?}, {:?} znodes", fields.mode(), fields.number::<u64>("Node count"));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

use crate::stream::{Stream, Tls};
use ringkeeper_protocol::text::{NOT_SERVING, NOT_WHITELISTED};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::str::FromStr;
use std::time::{Duration, Instant};

/// Longest response that is accepted, in bytes. It is enough for a server with very many connections or watches.
const MAX_RESPONSE_BYTES: u64 = 64 << 20;

/// Sends a four-letter word to a server and returns its response. A connection reset after the first byte counts as the
/// end of the response, which may then be incomplete.
///
/// # Errors
/// Those of the connection; [`ErrorKind::TimedOut`] if the response is not complete within `timeout`;
/// [`ErrorKind::InvalidData`] if it exceeds 64 MiB.
pub fn send_command(server: SocketAddr, command: &str, timeout: Duration) -> io::Result<String> {
    // Only TLS uses the host name.
    send_command_tls(None, ("", server), command, timeout)
}

/// Like [`send_command`], but over TLS if `tls` is given. The server's certificate must be valid for `host`. `timeout`
/// includes the TLS handshake.
///
/// # Errors
/// Those of [`send_command`] and of the TLS handshake.
pub fn send_command_tls(
    tls: Option<&Tls>,
    (host, server): (&str, SocketAddr),
    command: &str,
    timeout: Duration,
) -> io::Result<String> {
    let deadline = Instant::now() + timeout;
    let tcp = TcpStream::connect_timeout(&server, timeout)?;
    tcp.set_write_timeout(Some(timeout))?;
    let mut stream = DeadlineStream { stream: Stream::establish(tcp, tls, host, deadline)?, deadline, received: 0 };
    // `DeadlineStream` enforces the size limit, with an error instead of truncation.
    send_command_on(&mut stream, command, u64::MAX)
}

/// Sends a four-letter word on a stream that the caller has connected, and reads until the server closes it. A response
/// is truncated to `max_bytes`.
///
/// # Errors
/// Those of the stream, unchanged. Only the stream's own timeouts apply.
pub fn send_command_on(mut stream: impl Read + Write, command: &str, max_bytes: u64) -> io::Result<String> {
    stream.write_all(command.as_bytes())?;
    stream.flush()?;
    let mut response = Vec::new();
    stream.take(max_bytes).read_to_end(&mut response)?;
    Ok(String::from_utf8_lossy(&response).into_owned())
}

/// Returns true if the response says that the command is not in the server's `4lw.commands.whitelist`.
pub fn is_not_allowed(response: &str) -> bool {
    response.contains(NOT_WHITELISTED)
}

/// Returns true if the response says that the server is running but serves no clients, for example without a quorum.
pub fn is_not_serving(response: &str) -> bool {
    response.contains(NOT_SERVING)
}

/// A stream with one deadline for all reads, so that a server cannot hold the caller by responding slowly or endlessly.
struct DeadlineStream {
    stream: Stream,
    deadline: Instant,
    received: u64,
}

impl Read for DeadlineStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let remaining = self.deadline.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                return Err(io::Error::new(ErrorKind::TimedOut, "timed out waiting for a complete response"));
            }
            self.stream.set_read_timeout(remaining)?;
            match self.stream.read(buffer) {
                Ok(n) if self.received + n as u64 > MAX_RESPONSE_BYTES => {
                    return Err(io::Error::new(ErrorKind::InvalidData, "the response exceeds 64 MiB"));
                }
                Ok(n) => {
                    self.received += n as u64;
                    return Ok(n);
                }
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                // Some servers reset the connection after their response.
                Err(error) if error.kind() == ErrorKind::ConnectionReset && self.received > 0 => return Ok(0),
                Err(error) => return Err(error),
            }
        }
    }
}

impl Write for DeadlineStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The names and values in a response to `srvr`, `mntr` or `envi`, without surrounding whitespace. Lines without the
/// separator are skipped.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Fields<'a>(Vec<(&'a str, &'a str)>);

impl<'a> Fields<'a> {
    /// Parses a response to `srvr`, with lines such as `Mode: leader`.
    pub fn from_srvr(response: &'a str) -> Fields<'a> {
        Fields::parse(response, ':')
    }

    /// Parses a response to `mntr`, with a tab between name and value. Names keep their prefix `zk_`.
    pub fn from_mntr(response: &'a str) -> Fields<'a> {
        Fields::parse(response, '\t')
    }

    /// Parses a response to `envi`, with lines such as `os.name=Linux`.
    pub fn from_envi(response: &'a str) -> Fields<'a> {
        Fields::parse(response, '=')
    }

    fn parse(response: &'a str, separator: char) -> Fields<'a> {
        let fields = response.lines().filter_map(|line| line.split_once(separator));
        Fields(fields.map(|(name, value)| (name.trim(), value.trim())).collect())
    }

    /// Returns all names and values, in the order of the response.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&'a str, &'a str)> {
        self.0.iter().copied()
    }

    /// Returns the value of a field; the last one if the name is repeated.
    pub fn get(&self, name: &str) -> Option<&'a str> {
        self.iter().rfind(|(field, _)| *field == name).map(|(_, value)| value)
    }

    /// Returns the value of a field as a number; `None` if it is missing or does not parse as a `T`.
    pub fn number<T: FromStr>(&self, name: &str) -> Option<T> {
        self.get(name)?.parse().ok()
    }

    /// Returns `leader`, `follower`, `observer`, `standalone` or `read-only`; `None` if the server is not serving.
    pub fn mode(&self) -> Option<&'a str> {
        self.get("Mode").or_else(|| self.get("zk_server_state"))
    }

    /// Returns the server's last zxid, which only `srvr` reports.
    pub fn zxid(&self) -> Option<u64> {
        u64::from_str_radix(self.get("Zxid")?.trim_start_matches("0x"), 16).ok()
    }

    /// Returns the server's version with its build information. The name of this field differs between products.
    pub fn version(&self) -> Option<&'a str> {
        self.iter().find(|(name, _)| name.ends_with("version")).map(|(_, value)| value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, TcpListener};
    use std::thread;

    const TIMEOUT: Duration = Duration::from_secs(60);

    /// Starts a server for one connection. It reads the command and then calls `respond`.
    fn server(respond: impl FnOnce(TcpStream, [u8; 4]) + Send + 'static) -> SocketAddr {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = listener.local_addr().unwrap();
        thread::spawn(move || {
            let (mut stream, mut command) = (listener.accept().unwrap().0, [0; 4]);
            stream.read_exact(&mut command).unwrap();
            respond(stream, command);
        });
        address
    }

    #[test]
    fn a_response_is_read_to_its_end_or_truncated() {
        let echo = || server(|mut stream, command| stream.write_all(&command.repeat(2)).unwrap());
        assert_eq!(send_command(echo(), "ruok", TIMEOUT).unwrap(), "ruokruok");
        assert_eq!(send_command_on(TcpStream::connect(echo()).unwrap(), "srvr", 6).unwrap(), "srvrsr");
    }

    #[test]
    fn an_endless_response_is_an_error() {
        let slow = server(|mut stream, _| {
            while stream.write_all(b"x").is_ok() {
                thread::sleep(Duration::from_millis(5));
            }
        });
        assert_eq!(send_command(slow, "cons", Duration::from_millis(200)).unwrap_err().kind(), ErrorKind::TimedOut);
        let fast = server(|mut stream, _| while stream.write_all(&[b'x'; 1 << 16]).is_ok() {});
        assert_eq!(send_command(fast, "cons", TIMEOUT).unwrap_err().kind(), ErrorKind::InvalidData);
    }

    #[test]
    fn error_messages_are_recognized() {
        let not_serving = "This ZooKeeper instance is not currently serving requests\n";
        let not_allowed = "mntr is not executed because it is not in the whitelist.\n";
        assert!(is_not_serving(not_serving) && !is_not_serving(not_allowed));
        assert!(is_not_allowed(not_allowed) && !is_not_allowed(not_serving));
        assert_eq!(Fields::from_srvr(not_serving).mode(), None);
        assert_eq!(Fields::from_mntr(not_allowed), Fields::default());
    }

    #[test]
    fn srvr_and_mntr_are_parsed() {
        let version = "3.8.0-x, built on 2024-12-29 17:54 UTC";
        let srvr = format!("Zookeeper version: {version}\nZxid: 0x50000000a\nMode: leader\r\nNode count: 9\n");
        let fields = Fields::from_srvr(&srvr);
        assert_eq!((fields.version(), fields.mode()), (Some(version), Some("leader")));
        assert_eq!((fields.zxid(), fields.number("Node count")), (Some(0x5_0000_000a), Some(9)));
        assert_eq!(Fields::from_srvr("ClickHouse Keeper version: v25.3\n").version(), Some("v25.3"));

        let mntr = format!("zk_version\t{version}\nzk_server_state\tfollower\nzk_avg_latency\t1.5\n");
        let fields = Fields::from_mntr(&mntr);
        assert_eq!((fields.version(), fields.mode(), fields.zxid()), (Some(version), Some("follower"), None));
        assert_eq!((fields.number("zk_avg_latency"), fields.number::<u64>("zk_avg_latency")), (Some(1.5), None));
    }
}

//! Connections to the ZooKeeper servers. They use this server's TLS and SASL settings for peers, which both ensembles
//! must have in common.

use crate::sasl;
use ringkeeper_config::{Config, Origin, OwnCredentials};
use ringkeeper_core::sasl::Initiator;
use ringkeeper_net::{TlsEndpoint, verify_hosts};
use ringkeeper_zookeeper::observer::log_in;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for each read and write.
const IO_TIMEOUT: Duration = Duration::from_secs(20);

/// A connection, with TLS or without.
pub trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

/// Connects to servers of the old ensemble.
#[derive(Clone, Debug)]
pub struct Dialler {
    tls: Option<TlsEndpoint>,
    credentials: Option<OwnCredentials>,
}

impl Dialler {
    /// `tls` is the endpoint for peers. It is used only if the configuration enables TLS for outgoing connections.
    pub fn new(config: &Config, tls: Option<TlsEndpoint>) -> Dialler {
        let ensemble = config.ensemble.as_ref();
        let dials_with_tls = ensemble.and_then(|ensemble| ensemble.tls.as_ref()).is_some_and(|tls| tls.dial);
        let tls = if dials_with_tls { tls } else { None };
        let credentials = ensemble
            .and_then(|ensemble| ensemble.sasl.as_ref())
            .filter(|sasl| sasl.required_outgoing)
            .map(|sasl| sasl.presented.clone());
        Dialler { tls, credentials }
    }

    /// Returns a dialler that uses neither TLS nor SASL.
    pub fn plain() -> Dialler {
        Dialler { tls: None, credentials: None }
    }

    /// Returns the SASL initiator for this host; `None` if outgoing peer connections do not use SASL.
    pub fn initiator(&self, host: &str) -> Option<Box<dyn Initiator>> {
        self.credentials.as_ref().map(|credentials| sasl::zookeeper_initiator(credentials, host))
    }

    /// Connects to the leader's quorum port, and authenticates. Returns the same as [`Dialler::connect`].
    pub fn connect_to_leader(&self, leader: &Origin) -> io::Result<(Box<dyn Stream>, TcpStream)> {
        let (mut stream, socket) = self.connect(&leader.host, leader.quorum)?;
        if let Some(mut initiator) = self.initiator(&leader.host) {
            log_in(&mut stream, &mut *initiator)?;
        }
        Ok((stream, socket))
    }

    /// Returns the stream, and a handle to its socket for setting timeouts and shutting it down.
    pub fn connect(&self, host: &str, port: u16) -> io::Result<(Box<dyn Stream>, TcpStream)> {
        let socket = connect(host, port)?;
        socket.set_read_timeout(Some(IO_TIMEOUT))?;
        let handle = socket.try_clone()?;
        let Some((config, verifies_host)) = self.tls.as_ref().and_then(TlsEndpoint::client_config) else {
            return Ok((Box::new(socket), handle));
        };
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let mut stream = StreamOwned::new(ClientConnection::new(config, name).map_err(io::Error::other)?, socket);
        while stream.conn.is_handshaking() {
            stream.conn.complete_io(&mut stream.sock)?;
        }
        let certificate = stream.conn.peer_certificates().and_then(<[_]>::first);
        if verifies_host && let Some(certificate) = certificate {
            let name_mismatch = |names| {
                let hint = "reissue it, or set ssl.quorum.hostnameVerification=false";
                io::Error::other(format!("its certificate is for {names}: {hint}"))
            };
            verify_hosts(certificate, &[host.to_owned()]).map_err(name_mismatch)?;
        }
        Ok((Box::new(stream), handle))
    }
}

/// Connects without TLS, allowing `CONNECT_TIMEOUT` for each address. Sets a write timeout, but no read timeout.
pub fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let mut failure = io::Error::other("the host name resolves to no address");
    for address in (host, port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
            Ok(stream) => {
                stream.set_nodelay(true)?;
                stream.set_write_timeout(Some(IO_TIMEOUT))?;
                return Ok(stream);
            }
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

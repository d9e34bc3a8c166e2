//! Connections to servers of the old ensemble. They get the TLS and the login that this server uses at the servers of its own
//! ensemble: both ensembles have the same settings for that.

use crate::sasl;
use ringkeeper_config::{Config, Origin, OwnCredentials};
use ringkeeper_core::sasl::Initiator;
use ringkeeper_net::{TlsEndpoint, verify_hosts};
use ringkeeper_zookeeper_observer::log_in;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::Duration;

/// Time limit for connecting.
const CONNECTS_WITHIN: Duration = Duration::from_secs(2);
/// Time in which a server must read what it is sent.
const READS_WITHIN: Duration = Duration::from_secs(20);

/// A connection, with TLS or without.
pub trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

/// Connects to servers of the old ensemble.
#[derive(Clone, Debug)]
pub struct Dialler {
    tls: Option<TlsEndpoint>,
    login: Option<OwnCredentials>,
}

impl Dialler {
    /// `tls` is for connections to other servers, if there is any.
    pub fn new(config: &Config, tls: Option<TlsEndpoint>) -> Dialler {
        let ensemble = config.ensemble.as_ref();
        let tls = tls.filter(|_| ensemble.and_then(|own| own.tls.as_ref()).is_some_and(|tls| tls.dial));
        let login = ensemble.and_then(|own| own.sasl.as_ref()).filter(|sasl| sasl.dial).map(|sasl| sasl.own.clone());
        Dialler { tls, login }
    }

    /// Connections without TLS and login.
    pub fn plain() -> Dialler {
        Dialler { tls: None, login: None }
    }

    /// Returns a login at a server, if it wants one.
    pub fn login(&self, host: &str) -> Option<Box<dyn Initiator>> {
        self.login.as_ref().map(|own| sasl::at_zookeeper(own, host))
    }

    /// Connects to the port at which a leader takes learners, and logs in. The second connection is the same one, for its timeouts
    /// and its end.
    pub fn leader(&self, leader: &Origin) -> io::Result<(Box<dyn Stream>, TcpStream)> {
        let (mut stream, socket) = self.connect(&leader.host, leader.quorum)?;
        if let Some(mut login) = self.login(&leader.host) {
            log_in(&mut stream, &mut *login)?;
        }
        Ok((stream, socket))
    }

    pub fn connect(&self, host: &str, port: u16) -> io::Result<(Box<dyn Stream>, TcpStream)> {
        let socket = connect(host, port)?;
        socket.set_read_timeout(Some(READS_WITHIN))?;
        let shared = socket.try_clone()?;
        let Some((config, is_verified)) = self.tls.as_ref().and_then(TlsEndpoint::client_config) else {
            return Ok((Box::new(socket), shared));
        };
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let mut stream = StreamOwned::new(ClientConnection::new(config, name).map_err(io::Error::other)?, socket);
        while stream.conn.is_handshaking() {
            stream.conn.complete_io(&mut stream.sock)?;
        }
        let certificate = stream.conn.peer_certificates().and_then(<[_]>::first);
        if let Some(certificate) = certificate.filter(|_| is_verified) {
            let wrong =
                |names| io::Error::other(format!("its certificate is for {names} (ssl.quorum.hostnameVerification)"));
            verify_hosts(certificate, &[host.to_owned()]).map_err(wrong)?;
        }
        Ok((Box::new(stream), shared))
    }
}

/// Connects without TLS.
pub fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let mut failure = io::Error::other("the host name resolves to no address");
    for address in (host, port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, CONNECTS_WITHIN) {
            Ok(stream) => {
                stream.set_nodelay(true)?;
                stream.set_write_timeout(Some(READS_WITHIN))?;
                return Ok(stream);
            }
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

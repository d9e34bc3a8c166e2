//! TLS for the connections of both clients and other servers. This module owns no sockets.

use ringkeeper_certificates::{rejection_advice, verify_server_names};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConnection, Connection, ServerConnection};
use std::cell::Cell;
use std::fmt;
use std::io::{self, IoSlice, Read, Write};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use thiserror::Error;

/// Content type of the record with which TLS begins. As the first byte of a length it would announce 369 MB or more,
/// and no four-letter word begins with it.
const HANDSHAKE_CONTENT_TYPE: u8 = 0x16;

/// Maximum number of handshake steps per pass over the events.
const STEPS_PER_PASS: u32 = 4;

/// Extra capacity that a plaintext buffer needs beyond the length of the received bytes, which may complete a record
/// whose first part is buffered.
pub(crate) const RECORD_BYTES: usize = 18 << 10;

/// Returns true if a connection that begins with this byte speaks TLS.
pub fn begins_tls(first: u8) -> bool {
    first == HANDSHAKE_CONTENT_TYPE
}

/// Configuration of new TLS connections.
#[derive(Clone, Debug)]
pub struct TlsConfig {
    /// Settings of accepted connections: certificate, key, trust, protocols, cipher suites.
    pub accept: Arc<rustls::ServerConfig>,
    /// Settings of connections to other servers; `None` if there are only clients.
    pub connect: Option<Arc<rustls::ClientConfig>>,
    /// A handshake that takes longer is aborted.
    pub handshake_timeout: Duration,
    /// Maximum number of handshakes in progress; further accepted connections are closed. 0 means no limit. Links with
    /// admission rules ignore this limit, `verify_accepted` and `verify_connected`.
    pub max_handshakes: u32,
    /// The certificate of an accepted connection, if it has one, must name the other side: a client by the address that
    /// it connects from, a server by the host at which it is known.
    pub verify_accepted: bool,
    /// On an outbound connection, the peer's certificate must name the host at which the peer is known.
    pub verify_connected: bool,
}

/// Reason why a TLS connection is rejected or fails. The texts advise on client connections; `links/tls_advice.rs` has
/// those for other servers.
#[derive(Debug, Error)]
pub(crate) enum TlsError {
    /// Too many handshakes are in progress.
    #[error("{0} handshakes are already in progress (netty.server.outstandingHandshake.limit)")]
    TooManyHandshakes(u32),
    /// The client's certificate is not for its IP address.
    #[error("the client's certificate does not match its source address (ssl.clientHostnameVerification)")]
    AddressMismatch,
    /// A message does not fit into the buffer of rustls, which takes 64 KiB during the handshake.
    #[error("a TLS message is too long: {0}")]
    MessageTooLong(std::io::Error),
    #[error("{}", explain(.0))]
    Tls(#[from] rustls::Error),
}

/// Returns the text of an error, with a hint for the operator if the cause is a common misconfiguration.
fn explain(error: &rustls::Error) -> String {
    use rustls::{AlertDescription, Error, InvalidMessage};
    let hint = match error {
        Error::InvalidMessage(InvalidMessage::InvalidContentType | InvalidMessage::MessageTooLarge) => {
            "the client does not use TLS; plaintext clients must connect to clientPort"
        }
        Error::NoCertificatesPresented => {
            "the client presented no certificate, and ssl.clientAuth=need requires one; a key of type RSASSA-PSS works \
             only with TLS 1.3"
        }
        Error::InvalidCertificate(bad) => rejection_advice(bad).unwrap_or(
            "the client's certificate was rejected; check that it, or its CA, is in ssl.trustStore.location, or in \
             ssl.server.trustStore.location if that is set",
        ),
        Error::AlertReceived(AlertDescription::UnknownCA | AlertDescription::CertificateUnknown) => {
            "the client rejected this server's certificate; check that the CA is in the client's trust store"
        }
        Error::AlertReceived(AlertDescription::BadCertificate) => "the client rejected this server's certificate",
        Error::PeerIncompatible(_) => {
            "the client has no protocol or cipher suite in common with ssl.enabledProtocols and ssl.ciphersuites"
        }
        _ => return error.to_string(),
    };
    format!("{error}: {hint}")
}

/// Creates TLS sessions. Clones share the configuration and the count of handshakes. The configuration may be replaced
/// at run time: new connections get the new certificate, and existing ones keep what they have negotiated.
#[derive(Clone)]
pub struct TlsEndpoint(Arc<Shared>);

struct Shared {
    config: Mutex<TlsConfig>,
    in_progress: HandshakeCounter,
}

impl fmt::Debug for TlsEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsEndpoint").field("under_way", &self.handshakes_in_progress()).finish_non_exhaustive()
    }
}

impl TlsEndpoint {
    pub fn new(config: TlsConfig) -> TlsEndpoint {
        TlsEndpoint(Arc::new(Shared { config: Mutex::new(config), in_progress: HandshakeCounter::default() }))
    }

    /// Replaces the configuration of connections that are made from now on.
    pub fn replace(&self, config: TlsConfig) {
        *self.lock_config() = config;
    }

    /// Returns the number of handshakes in progress, over all executors. Those of links with admission rules are not
    /// counted.
    pub fn handshakes_in_progress(&self) -> u32 {
        self.0.in_progress.get()
    }

    /// Returns the time limit of a handshake.
    pub(crate) fn handshake_timeout(&self) -> Duration {
        self.lock_config().handshake_timeout
    }

    fn lock_config(&self) -> MutexGuard<'_, TlsConfig> {
        self.0.config.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn config(&self) -> TlsConfig {
        self.lock_config().clone()
    }

    /// Returns the rustls configuration and the handshake timeout, for a thread that accepts connections by itself. Its
    /// handshakes do not count towards the limit.
    pub fn server_config(&self) -> (Arc<rustls::ServerConfig>, Duration) {
        let config = self.config();
        (config.accept, config.handshake_timeout)
    }

    /// Returns the rustls configuration for a thread that connects by itself, and whether it must verify the server's
    /// host name; `None` if the endpoint only accepts connections.
    pub fn client_config(&self) -> Option<(Arc<rustls::ClientConfig>, bool)> {
        let config = self.config();
        Some((config.connect?, config.verify_connected))
    }

    /// Begins the server's side of a new connection.
    pub(crate) fn accept(&self) -> Result<Session, TlsError> {
        let config = self.config();
        let permit = self.0.in_progress.acquire();
        // The permit is taken before the check, so that two executors cannot both get the last one.
        if config.max_handshakes != 0 && self.handshakes_in_progress() > config.max_handshakes {
            return Err(TlsError::TooManyHandshakes(config.max_handshakes));
        }
        let conn = ServerConnection::new(Arc::clone(&config.accept))?.into();
        Ok(Session::new(conn, permit, config))
    }

    /// Begins the client's side of a new connection to the server of this name.
    ///
    /// # Panics
    /// If [`TlsConfig::connect`] is `None`.
    pub(crate) fn connect(&self, name: ServerName<'static>) -> Result<Session, TlsError> {
        let config = self.config();
        let client_config = config.connect.clone().expect("peer TLS has a client config");
        let conn = ClientConnection::new(client_config, name)?.into();
        Ok(Session::new(conn, self.0.in_progress.acquire(), config))
    }
}

/// The number of permits that exist. It guards no other data, so relaxed ordering is enough.
#[derive(Default)]
struct HandshakeCounter(Arc<AtomicU32>);

impl HandshakeCounter {
    fn get(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }

    fn acquire(&self) -> HandshakePermit {
        self.0.fetch_add(1, Ordering::Relaxed);
        HandshakePermit(Arc::clone(&self.0))
    }
}

/// Counts as one handshake in progress until it is dropped.
struct HandshakePermit(Arc<AtomicU32>);

impl Drop for HandshakePermit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Number of handshake steps that are left in this pass. The limit leaves time for the other connections and the
/// iteration: each step costs about half a millisecond.
#[derive(Default)]
pub(crate) struct HandshakeSteps(Cell<u32>);

impl HandshakeSteps {
    /// Begins another pass over the events, with [`STEPS_PER_PASS`] steps.
    pub(crate) fn begin_pass(&self) {
        self.0.set(STEPS_PER_PASS);
    }

    /// Takes one step. Returns false if none is left.
    pub(crate) fn try_take(&self) -> bool {
        let left = self.0.get();
        self.0.set(left.saturating_sub(1));
        left > 0
    }
}

/// TLS session of one connection. The caller moves the bytes between it and the socket.
pub(crate) struct Session {
    conn: Connection,
    /// `None` once the completion of the handshake has been reported.
    handshake_permit: Option<HandshakePermit>,
    config: TlsConfig,
    position: MessagePosition,
}

/// Position in a stream of length-prefixed messages, which may be cut anywhere. The response to a four-letter word is
/// text, and counts as one long message.
#[derive(Default)]
struct MessagePosition {
    /// Bytes of the current message's length prefix that have passed.
    prefix_len: u8,
    /// Bytes that are left of its body, once the prefix is complete.
    remaining: u32,
}

impl MessagePosition {
    /// Advances to the end of the current message, or of `bytes`. Returns the number of bytes passed.
    fn advance(&mut self, bytes: &[u8]) -> usize {
        let prefix = &bytes[..bytes.len().min(usize::from(4 - self.prefix_len))];
        for byte in prefix {
            self.remaining = self.remaining << 8 | u32::from(*byte);
            self.prefix_len += 1;
        }
        let body_len = (bytes.len() - prefix.len()).min(self.remaining as usize);
        self.remaining -= body_len as u32;
        if self.prefix_len == 4 && self.remaining == 0 {
            self.prefix_len = 0;
        }
        prefix.len() + body_len
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("handshaking", &self.is_handshaking()).finish_non_exhaustive()
    }
}

/// Result of decrypting received bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Plaintext {
    /// Number of plain bytes.
    pub(crate) len: usize,
    /// The other side will send no more.
    pub(crate) is_eof: bool,
}

/// Outcome of a handshake that rustls has completed.
pub(crate) enum HandshakeOutcome {
    /// `certificate` is the peer's, in DER, if it has sent one.
    Accepted { certificate: Option<Vec<u8>> },
    /// Host name verification is on, and the peer's certificate is not for its IP address.
    AddressMismatch,
}

impl HandshakeOutcome {
    pub(crate) fn into_certificate(self) -> Option<Vec<u8>> {
        match self {
            HandshakeOutcome::Accepted { certificate } => certificate,
            HandshakeOutcome::AddressMismatch => None,
        }
    }
}

impl Session {
    fn new(mut conn: Connection, permit: HandshakePermit, config: TlsConfig) -> Session {
        // Unsent output is counted and limited where it waits for the socket.
        conn.set_buffer_limit(None);
        Session { conn, handshake_permit: Some(permit), config, position: MessagePosition::default() }
    }

    /// Decrypts `wire`, the bytes received from the socket, into `plain`, which must be [`RECORD_BYTES`]
    /// longer. There may be output to send afterwards, also after an error.
    ///
    /// # Errors
    /// [`TlsError`]: the connection must end.
    pub(crate) fn decrypt(&mut self, mut wire: &[u8], plain: &mut [u8]) -> Result<Plaintext, TlsError> {
        assert!(plain.len() >= wire.len() + RECORD_BYTES, "the buffer can hold all decrypted bytes");
        let mut plaintext = Plaintext { len: 0, is_eof: false };
        while !wire.is_empty() && !plaintext.is_eof {
            // Each round drains the plaintext, so this fails only if an incomplete message fills the input buffer.
            let taken = self.conn.read_tls(&mut wire).map_err(TlsError::MessageTooLong)?;
            let state = self.conn.process_new_packets()?;
            let readable = state.plaintext_bytes_to_read();
            plaintext.is_eof = state.peer_has_closed() || (taken == 0 && readable == 0);
            let destination = &mut plain[plaintext.len..plaintext.len + readable];
            self.conn.reader().read_exact(destination).expect("rustls has reported these bytes as readable");
            plaintext.len += readable;
        }
        Ok(plaintext)
    }

    /// Encrypts the next bytes for a client, and appends them to `wire`. Returns the number of messages that they
    /// belong to.
    ///
    /// Each message begins a record, as in ZooKeeper. kazoo and the C client poll their socket before each message, so
    /// they would not notice one that their TLS library has already decrypted with the previous one.
    pub(crate) fn encrypt(&mut self, mut plain: &[u8], wire: &mut Vec<u8>) -> u64 {
        let mut messages = 0;
        while !plain.is_empty() {
            let (message, rest) = plain.split_at(self.position.advance(plain));
            self.conn.writer().write_all(message).expect("the session has no buffer limit");
            self.take_output(wire);
            (plain, messages) = (rest, messages + 1);
        }
        messages
    }

    /// Encrypts these bytes, in as few records as possible. [`Session::send`] sends them.
    pub(crate) fn encrypt_slices(&mut self, plain: &[IoSlice<'_>]) {
        let len: usize = plain.iter().map(|slice| slice.len()).sum();
        let taken = self.conn.writer().write_vectored(plain);
        assert_eq!(taken.ok(), Some(len), "the session has no buffer limit");
    }

    /// Returns true if there is encrypted output to send.
    pub(crate) fn has_output(&self) -> bool {
        self.conn.wants_write()
    }

    /// Writes encrypted output with one call of the socket. Returns the number of bytes taken; 0 if the socket is full.
    pub(crate) fn send(&mut self, socket: &mut impl Write) -> io::Result<usize> {
        self.conn.write_tls(socket)
    }

    /// Appends the session's pending output to `wire`, including handshake messages and alerts.
    pub(crate) fn take_output(&mut self, wire: &mut Vec<u8>) {
        while self.conn.wants_write() {
            let written: io::Result<usize> = self.conn.write_tls(wire);
            written.expect("writing to a Vec cannot fail");
        }
    }

    /// Appends the notice that no more output follows (`close_notify`) to `wire`.
    pub(crate) fn send_close_notify(&mut self, wire: &mut Vec<u8>) {
        self.conn.send_close_notify();
        self.take_output(wire);
    }

    /// Returns true until [`Session::take_completion`] has returned the outcome of the handshake.
    pub(crate) fn is_handshaking(&self) -> bool {
        self.handshake_permit.is_some()
    }

    /// Returns the time limit of the handshake.
    pub(crate) fn handshake_timeout(&self) -> Duration {
        self.config.handshake_timeout
    }

    /// Returns the outcome of the handshake at the first call after it has completed, and releases its permit.
    pub(crate) fn take_completion(&mut self, peer: IpAddr) -> Option<HandshakeOutcome> {
        if self.conn.is_handshaking() {
            return None;
        }
        self.handshake_permit.take()?;
        Some(match self.verify_names(&[ServerName::from(peer.to_canonical())]) {
            Ok(()) => HandshakeOutcome::Accepted { certificate: self.certificate().map(|der| der.to_vec()) },
            Err(_) => HandshakeOutcome::AddressMismatch,
        })
    }

    /// Checks that the other side's certificate is for one of these names, if host name verification is on. A peer
    /// without a certificate passes.
    ///
    /// # Errors
    /// The names in the certificate, as text for the operator.
    pub(crate) fn verify_names(&self, names: &[ServerName<'_>]) -> Result<(), String> {
        let must_verify = match self.conn {
            Connection::Client(_) => self.config.verify_connected,
            Connection::Server(_) => self.config.verify_accepted,
        };
        match self.certificate() {
            Some(certificate) if must_verify => verify_server_names(certificate, names),
            _ => Ok(()),
        }
    }

    fn certificate(&self) -> Option<&CertificateDer<'static>> {
        self.conn.peer_certificates().and_then(|chain| chain.first())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
    use rustls::pki_types::PrivateKeyDer;
    use rustls::server::WebPkiClientVerifier;
    use rustls::{ClientConfig, RootCertStore, ServerConfig};

    const LOCALHOST: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    /// An authority that issues the certificates of a server and its clients.
    struct Pki {
        issuer: CertifiedIssuer<'static, KeyPair>,
    }

    impl Pki {
        fn new() -> Pki {
            let mut params = CertificateParams::default();
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            Pki {
                issuer: CertifiedIssuer::self_signed(
                    params,
                    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
                )
                .unwrap(),
            }
        }

        fn identity(&self, name: &str) -> (Vec<rustls::pki_types::CertificateDer<'static>>, PrivateKeyDer<'static>) {
            let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
            let certificate = CertificateParams::new([name.to_owned()]).unwrap().signed_by(&key, &self.issuer).unwrap();
            (vec![certificate.der().clone()], PrivateKeyDer::try_from(key.serialize_der()).unwrap())
        }

        fn roots(&self) -> Arc<RootCertStore> {
            let mut roots = RootCertStore::empty();
            roots.add(self.issuer.der().clone()).unwrap();
            Arc::new(roots)
        }

        fn config(&self) -> TlsConfig {
            let provider = Arc::new(ringkeeper_certificates::crypto_provider());
            let verifier = WebPkiClientVerifier::builder_with_provider(self.roots(), Arc::clone(&provider));
            let (chain, key) = self.identity("localhost");
            let config = ServerConfig::builder_with_provider(provider)
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_client_cert_verifier(verifier.build().unwrap())
                .with_single_cert(chain, key)
                .unwrap();
            let handshake_timeout = Duration::from_secs(10);
            TlsConfig {
                accept: Arc::new(config),
                handshake_timeout,
                max_handshakes: 0,
                connect: None,
                verify_accepted: false,
                verify_connected: false,
            }
        }

        fn client(&self, name: &str) -> ClientConnection {
            let (chain, key) = self.identity(name);
            let config = ClientConfig::builder_with_provider(Arc::new(ringkeeper_certificates::crypto_provider()))
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_root_certificates(self.roots())
                .with_client_auth_cert(chain, key)
                .unwrap();
            ClientConnection::new(Arc::new(config), ServerName::try_from("localhost").unwrap()).unwrap()
        }
    }

    /// Returns the client's pending output.
    fn drain_output(client: &mut ClientConnection) -> Vec<u8> {
        let mut wire = Vec::new();
        while client.wants_write() {
            client.write_tls(&mut wire).unwrap();
        }
        wire
    }

    /// Passes the client's bytes to the server in pieces of `step`, and the answers back. Returns the bytes that the
    /// server has received.
    fn exchange(server: &mut Session, client: &mut ClientConnection, step: usize) -> Result<Vec<u8>, TlsError> {
        let (mut received, mut plain) = (Vec::new(), vec![0; step + RECORD_BYTES]);
        loop {
            let wire = drain_output(client);
            if wire.is_empty() {
                return Ok(received);
            }
            let mut back = Vec::new();
            for chunk in wire.chunks(step) {
                let plaintext = server.decrypt(chunk, &mut plain)?;
                received.extend_from_slice(&plain[..plaintext.len]);
                server.take_output(&mut back);
            }
            let mut back = &back[..];
            while !back.is_empty() {
                client.read_tls(&mut back).unwrap();
                client.process_new_packets().unwrap();
            }
        }
    }

    #[test]
    fn data_passes_at_any_chunk_size() {
        let pki = Pki::new();
        let acceptor = TlsEndpoint::new(pki.config());
        for step in [1, 7, 1000, 100_000] {
            let (mut server, mut client) = (acceptor.accept().unwrap(), pki.client("somebody"));
            assert!(server.take_completion(LOCALHOST).is_none());
            assert_eq!(exchange(&mut server, &mut client, step).unwrap(), b"");
            let certificate = server.take_completion(LOCALHOST).unwrap().into_certificate();
            assert!(
                certificate.is_some() && server.take_completion(LOCALHOST).is_none(),
                "the outcome is returned once"
            );

            let sent: Vec<u8> = (0..40_000u32).map(|n| n as u8).collect();
            client.writer().write_all(&sent).unwrap();
            assert_eq!(exchange(&mut server, &mut client, step).unwrap(), sent, "pieces of {step}");

            let (mut wire, mut got) = (Vec::new(), Vec::new());
            server.encrypt(&vec![7; 1 << 20], &mut wire);
            let mut wire = &wire[..];
            while !wire.is_empty() {
                client.read_tls(&mut wire).unwrap();
                let readable = client.process_new_packets().unwrap().plaintext_bytes_to_read();
                let at = got.len();
                got.resize(at + readable, 0);
                client.reader().read_exact(&mut got[at..]).unwrap();
            }
            assert_eq!(got, vec![7; 1 << 20]);
        }
    }

    #[test]
    fn close_notify_is_reported_after_the_preceding_data() {
        let pki = Pki::new();
        let (mut server, mut client) = (TlsEndpoint::new(pki.config()).accept().unwrap(), pki.client("somebody"));
        exchange(&mut server, &mut client, 1000).unwrap();
        client.writer().write_all(b"last words").unwrap();
        client.send_close_notify();
        let mut plain = vec![0; 64 << 10];
        let plaintext = server.decrypt(&drain_output(&mut client), &mut plain).unwrap();
        assert_eq!((&plain[..plaintext.len], plaintext.is_eof), (&b"last words"[..], true));
    }

    #[test]
    fn handshake_slots_are_released() {
        let pki = Pki::new();
        let acceptor = TlsEndpoint::new(TlsConfig { max_handshakes: 1, ..pki.config() });
        let mut one = acceptor.accept().unwrap();
        assert!(matches!(acceptor.accept(), Err(TlsError::TooManyHandshakes(1))));
        assert_eq!(acceptor.handshakes_in_progress(), 1, "a rejected connection holds no permit");
        exchange(&mut one, &mut pki.client("somebody"), 1000).unwrap();
        assert!(one.take_completion(LOCALHOST).is_some());
        assert_eq!(acceptor.handshakes_in_progress(), 0);
        drop(acceptor.accept().unwrap());
        assert_eq!(acceptor.handshakes_in_progress(), 0, "a connection that is lost gives it back too");
    }

    #[test]
    fn client_certificate_must_match_the_address_if_verified() {
        let pki = Pki::new();
        let acceptor = TlsEndpoint::new(TlsConfig { verify_accepted: true, ..pki.config() });
        let outcome = |name| {
            let mut server = acceptor.accept().unwrap();
            exchange(&mut server, &mut pki.client(name), 1000).unwrap();
            server.take_completion(LOCALHOST).unwrap()
        };
        assert!(matches!(outcome("127.0.0.1"), HandshakeOutcome::Accepted { .. }));
        assert!(matches!(outcome("127.0.0.2"), HandshakeOutcome::AddressMismatch));
        assert!(matches!(outcome("localhost"), HandshakeOutcome::AddressMismatch), "names are not looked up");
    }

    #[test]
    fn certificate_may_match_any_of_several_names() {
        let (chain, _) = Pki::new().identity("zk2.example.com");
        let names = |names: &[&str]| -> Vec<ServerName<'static>> {
            names.iter().map(|name| ServerName::try_from((*name).to_owned()).unwrap()).collect()
        };
        let verify = |all: &[&str]| verify_server_names(&chain[0], &names(all));
        assert_eq!(verify(&["zk1.example.com", "zk2.example.com"]), Ok(()));
        assert_eq!(verify(&["10.0.0.1", "zk1.example.com"]), Err("DnsName(\"zk2.example.com\")".to_owned()));
        assert!(verify(&[]).is_err());
    }

    #[test]
    fn plaintext_and_untrusted_clients_are_rejected_with_a_reason() {
        let pki = Pki::new();
        let acceptor = TlsEndpoint::new(pki.config());
        let mut plain = vec![0; 64 << 10];
        let connect = [0, 0, 0, 44, 0, 0, 0, 0, 0, 0];
        let error = acceptor.accept().unwrap().decrypt(&connect, &mut plain).unwrap_err();
        assert!(error.to_string().contains("must connect to clientPort"), "{error}");

        // A client whose certificate is of another authority, and which trusts this server's certificate.
        let mut server = acceptor.accept().unwrap();
        let (chain, key) = Pki::new().identity("somebody");
        let config = ClientConfig::builder_with_provider(Arc::new(ringkeeper_certificates::crypto_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(pki.roots())
            .with_client_auth_cert(chain, key)
            .unwrap();
        let mut client = ClientConnection::new(Arc::new(config), ServerName::try_from("localhost").unwrap()).unwrap();
        let error = exchange(&mut server, &mut client, 1000).unwrap_err();
        assert!(error.to_string().contains("ssl.trustStore.location"), "{error}");
        assert!(server.take_completion(LOCALHOST).is_none());
        let mut alert = Vec::new();
        server.take_output(&mut alert);
        assert!(!alert.is_empty(), "the client is told");
    }

    #[test]
    fn an_overlong_handshake_message_is_an_error() {
        // A ClientHello of 65,535 bytes, in four records of 16 KiB.
        let mut wire = [&[0x16, 3, 1, 0x40, 0][..], &[0; 16 << 10]].concat().repeat(4);
        wire[5..9].copy_from_slice(&[1, 0, 0xFF, 0xFF]);
        let mut server = TlsEndpoint::new(Pki::new().config()).accept().unwrap();
        let result = server.decrypt(&wire, &mut vec![0; wire.len() + RECORD_BYTES]);
        assert!(result.is_err(), "{result:?}");
    }

    #[test]
    fn garbage_of_any_length_never_panics() {
        let pki = Pki::new();
        let acceptor = TlsEndpoint::new(pki.config());
        let mut plain = vec![0; 64 << 10];
        let mut state = 1u64;
        for length in 0..600 {
            let mut server = acceptor.accept().unwrap();
            let mut garbage = vec![0x16, 3, 1, 0, 200];
            garbage.extend((0..length).map(|_| {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                (state >> 56) as u8
            }));
            let _ = server.decrypt(&garbage, &mut plain);
        }
    }

    #[test]
    fn ends_of_messages_are_found_wherever_the_stream_is_cut() {
        let frame = |len: u32| [&len.to_be_bytes()[..], &vec![1; len as usize]].concat();
        let stream = [3, 0, 260, 1].map(frame).concat();
        for step in 1..=stream.len() {
            let (mut position, mut ends) = (MessagePosition::default(), vec![0]);
            for mut chunk in stream.chunks(step) {
                while !chunk.is_empty() {
                    let len = position.advance(chunk);
                    ends.push(ends[ends.len() - 1] + len);
                    chunk = &chunk[len..];
                }
            }
            let expected = (0..=stream.len()).filter(|at| at % step == 0 || [7, 11, 275, 280].contains(at));
            assert_eq!(ends, Vec::from_iter(expected), "chunks of {step}");
        }
    }
}

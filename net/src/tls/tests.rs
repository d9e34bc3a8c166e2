use super::*;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use ringkeeper_certificates::verify_server_names;
use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConfig};
use std::io::{Read, Write};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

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

const LOCALHOST: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

#[test]
fn data_passes_at_any_chunk_size() {
    let pki = Pki::new();
    let acceptor = TlsEndpoint::new(pki.config());
    for step in [1, 7, 1000, 100_000] {
        let (mut server, mut client) = (acceptor.accept().unwrap(), pki.client("somebody"));
        assert!(server.take_completion(LOCALHOST).is_none());
        assert_eq!(exchange(&mut server, &mut client, step).unwrap(), b"");
        let certificate = server.take_completion(LOCALHOST).unwrap().into_certificate();
        assert!(certificate.is_some() && server.take_completion(LOCALHOST).is_none(), "the outcome is returned once");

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

//! Tests the admin server with TLS: for programs, for our own commands, and while certificates are renewed.

use crate::support::client::Client;
use crate::support::http::{Response, get, read_response};
use crate::support::pki::{CertificateAuthority, Identity, TlsFiles};
use crate::support::ports::free_port;
use crate::support::program::{command, run};
use crate::support::server::{ADMIN, Server, Settings, Target};
use crate::support::{Rng, TIMEOUT, wait_until};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};

/// A server whose admin server has TLS, with its keys and certificates.
struct TlsServer {
    server: Server,
    tls_files: TlsFiles,
}

impl TlsServer {
    fn start(more: Settings<'_>) -> TlsServer {
        let tls_files = TlsFiles::new();
        let [key, trust] = ["server.pem", "ca.pem"].map(|name| tls_files.path(name));
        let own = [
            ADMIN,
            ("ssl.quorum.keyStore.location", &*key),
            ("ssl.quorum.trustStore.location", &*trust),
            ("X509AuthenticationProvider.superUser", "CN=admin,O=Example"),
            ("admin.rateLimiterIntervalInMS", "0"),
            // A handshake on a busy machine may be slow.
            ("ssl.quorum.handshakeDetectionTimeoutMillis", "60000"),
        ];
        TlsServer { server: Server::start(Target::Ringkeeper, &[&own, more].concat()), tls_files }
    }

    /// Sends a request with this client certificate. Returns the response.
    fn request(&self, identity: Option<&Identity>, path: &str, authorization: &str) -> io::Result<Response> {
        let mut stream = self.tls_files.ca.connect(self.server.admin(), identity)?;
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\n{authorization}\r\n")?;
        stream.flush()?;
        read_response(stream)
    }
}

#[test]
fn admin_port_serves_https_only_or_both_as_configured() {
    let secure = TlsServer::start(&[
        ("admin.forceHttps", "true"),
        ("admin.portUnification", "true"),
        ("ssl.quorum.handshakeDetectionTimeoutMillis", "2000"),
    ]);
    let addr = secure.server.admin();
    wait_until("the metrics", || {
        secure.request(None, "/metrics", "").is_ok_and(|response| response.text().contains("\nznode_count "))
    });
    let plain = get(addr, "/health/live");
    assert_eq!((plain.status, plain.text()), (400, "this port requires TLS: use https://\n"));
    secure.server.assert_logged(&["speaks=\"HTTPS\""]);
    // The server drops a client that does not continue the handshake, and logs it. The client gets only the alert that ends TLS.
    let mut silent = TcpStream::connect(addr).unwrap();
    silent.set_read_timeout(Some(TIMEOUT)).unwrap();
    silent.write_all(&[0x16]).unwrap();
    assert!(silent.read_to_end(&mut Vec::new()).unwrap() < 10);
    secure.server.assert_logged(&["the TLS handshake timed out"]);

    for (settings, speaks_tls) in [(&[("admin.portUnification", "true")][..], true), (&[], false)] {
        let secure = TlsServer::start(settings);
        assert_eq!(secure.request(None, "/health/live", "").is_ok_and(|response| response.status == 200), speaks_tls);
        assert_eq!(get(secure.server.admin(), "/health/live").status, 200);
        let metrics = get(secure.server.admin(), "/metrics");
        // Plain requests count as insecure only if the port speaks TLS, too.
        assert_eq!(metrics.text().contains("\ninsecure_admin_count 2\n"), speaks_tls, "{}", metrics.text());
    }
}

#[test]
fn client_certificate_authenticates_admin_requests() {
    let secure = TlsServer::start(&[("admin.forceHttps", "true"), ("admin.needClientAuth", "true")]);
    let mut client = Client::connect(secure.server.addr());
    // Random data, which a snapshot cannot compress.
    let data = Rng::new(1).bytes(900_000);
    for path in ["/a", "/b", "/c"] {
        client.create(path, &data, 0).unwrap();
    }
    let [admin, me] = ["admin", "me"].map(|name| secure.tls_files.ca.issue(name));
    let untrusted = CertificateAuthority::new("stranger").issue("admin");
    let request =
        |identity, header| secure.request(identity, "/commands/snapshot", header).map(|response| response.status);
    let header = "Authorization: x509\r\n";
    assert!(request(None, header).is_err() && request(Some(&untrusted), header).is_err(), "who they are is not known");
    assert_eq!(request(Some(&me), header).unwrap(), 403);
    assert_eq!(request(Some(&admin), "").unwrap(), 401);
    let response = secure.request(Some(&admin), "/commands/snapshot", header).unwrap();
    assert_eq!(response.header("content-length").unwrap(), response.body.len().to_string());
    assert!(response.status == 200 && response.body.len() > 2_700_000, "{}", response.head);
}

#[test]
fn backup_and_restore_commands_work_over_https() {
    let secure = TlsServer::start(&[("admin.forceHttps", "true"), ("admin.needClientAuth", "true")]);
    let tls_files = &secure.tls_files;
    tls_files.write("admin.pem", &tls_files.ca.issue("admin").pem);
    tls_files.write("foreign.pem", &CertificateAuthority::new("foreign").pem());
    let mut client = Client::connect(secure.server.addr());
    client.create("/a", &vec![b'x'; 900_000], 0).unwrap();
    client.create("/b", b"", 0).unwrap();
    let url = format!("https://localhost:{}", secure.server.admin().port());
    let runs = |name: &str, trusted: &str, more: &[&str]| {
        let mut command = command(&[&name, &"--server", &url]);
        command.args(["--tls-ca", trusted, "--tls-cert", "admin.pem", "--auth", "x509"]);
        let output = run(command.args(more).current_dir(tls_files.dir.path()));
        if output.status == Some(0) { Ok(()) } else { Err(output.err) }
    };
    assert_eq!(runs("backup", "ca.pem", &["--into", "backup"]), Ok(()));
    assert_eq!(runs("backup", "ca.pem", &["--to", "now.snap"]), Ok(()));
    let refused = runs("backup", "foreign.pem", &["--to", "never"]).unwrap_err();
    assert!(refused.contains("UnknownIssuer") && !tls_files.dir.path().join("never").exists(), "{refused}");

    client.delete("/b", -1).unwrap();
    client.create("/c", b"", 0).unwrap();
    assert_eq!(runs("restore", "ca.pem", &["--from", "now.snap", "--yes"]), Ok(()));
    assert!(client.exists("/b", false).is_ok() && client.exists("/c", false).is_err(), "it is as it was");
}

#[test]
fn certificates_are_renewed() {
    let secure = TlsServer::start(&[("admin.portUnification", "true"), ("sslQuorumReloadCertFiles", "true")]);
    let next = secure.tls_files.ca.issue("server");
    secure.tls_files.write("server.pem", &next.pem);
    let served = || secure.tls_files.ca.certificate_of(secure.server.admin());
    wait_until("the new certificate is served", || served() == next.certificate);
}

#[test]
fn metrics_are_served_over_https() {
    let (tls_files, port) = (TlsFiles::new(), free_port());
    let [key, trust] = ["server.pem", "ca.pem"].map(|name| tls_files.path(name));
    let settings = [
        ("metricsProvider.className", "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"),
        ("metricsProvider.httpsPort", &*port.to_string()),
        ("metricsProvider.httpHost", "127.0.0.1"),
        ("metricsProvider.ssl.keyStore.location", &key),
        ("metricsProvider.ssl.trustStore.location", &trust),
    ];
    let mut server = Server::start(Target::Ringkeeper, &settings);
    let response_to = |identity: Option<&Identity>| {
        let mut stream = tls_files.ca.connect((Ipv4Addr::LOCALHOST, port).into(), identity)?;
        write!(stream, "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n")?;
        stream.flush()?;
        read_response(stream)
    };
    let prometheus = tls_files.ca.issue("prometheus");
    assert!(response_to(Some(&prometheus)).unwrap().text().contains("\nznode_count "));
    assert!(response_to(None).is_err(), "who asks must show a certificate");
    assert!(!server.has_logged(&["metrics listening", "speaks=\"HTTP\""]), "there is no port without TLS");
    server.stop();
    let nobody = ["need", "want"].map(|how| format!("metricsProvider.ssl.{how}.client.auth"));
    server.configure(&[(&nobody[0], "false"), (&nobody[1], "false")]);
    server.restart();
    assert_eq!(response_to(None).unwrap().status, 200);
}

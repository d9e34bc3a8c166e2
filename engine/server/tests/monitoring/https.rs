//! Tests the admin server with TLS: for programs, for our own commands, and while certificates are renewed.

use crate::support::client::Client;
use crate::support::http::{Answer, get, read_answer};
use crate::support::pki::{Authority, Identity, Material};
use crate::support::ports::free_port;
use crate::support::program::{command, run};
use crate::support::server::{ADMIN, Server, Settings, Target};
use crate::support::{Rng, TIMEOUT, wait_until};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};

/// A server whose admin server has TLS, with its keys and certificates.
struct Secure {
    server: Server,
    material: Material,
}

impl Secure {
    fn start(more: Settings<'_>) -> Secure {
        let material = Material::new();
        let [key, trust] = ["server.pem", "ca.pem"].map(|name| material.path(name));
        let own = [
            ADMIN,
            ("ssl.quorum.keyStore.location", &*key),
            ("ssl.quorum.trustStore.location", &*trust),
            ("X509AuthenticationProvider.superUser", "CN=admin,O=Example"),
            ("admin.rateLimiterIntervalInMS", "0"),
            // A handshake on a busy machine may be slow.
            ("ssl.quorum.handshakeDetectionTimeoutMillis", "60000"),
        ];
        Secure { server: Server::start(Target::Ringkeeper, &[&own, more].concat()), material }
    }

    /// Sends a request with this client certificate. Returns the answer.
    fn ask(&self, identity: Option<&Identity>, path: &str, authorization: &str) -> io::Result<Answer> {
        let mut stream = self.material.authority.connect(self.server.admin(), identity)?;
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\n{authorization}\r\n")?;
        stream.flush()?;
        read_answer(stream)
    }
}

#[test]
fn it_speaks_tls_alone_or_both_as_it_is_asked_to() {
    let secure = Secure::start(&[
        ("admin.forceHttps", "true"),
        ("admin.portUnification", "true"),
        ("ssl.quorum.handshakeDetectionTimeoutMillis", "2000"),
    ]);
    let addr = secure.server.admin();
    wait_until("the metrics", || {
        secure.ask(None, "/metrics", "").is_ok_and(|answer| answer.text().contains("\nznode_count "))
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
        let secure = Secure::start(settings);
        assert_eq!(secure.ask(None, "/health/live", "").is_ok_and(|answer| answer.status == 200), speaks_tls);
        assert_eq!(get(secure.server.admin(), "/health/live").status, 200);
        let metrics = get(secure.server.admin(), "/metrics");
        // Plain requests count as insecure only if the port speaks TLS, too.
        assert_eq!(metrics.text().contains("\ninsecure_admin_count 2\n"), speaks_tls, "{}", metrics.text());
    }
}

#[test]
fn a_certificate_says_who_asks() {
    let secure = Secure::start(&[("admin.forceHttps", "true"), ("admin.needClientAuth", "true")]);
    let mut client = Client::connect(secure.server.addr());
    // Random data, which a snapshot cannot compress.
    let data = Rng::new(1).bytes(900_000);
    for path in ["/a", "/b", "/c"] {
        client.create(path, &data, 0).unwrap();
    }
    let [admin, me] = ["admin", "me"].map(|name| secure.material.authority.issue(name));
    let stranger = Authority::new("stranger").issue("admin");
    let ask = |identity, header| secure.ask(identity, "/commands/snapshot", header).map(|answer| answer.status);
    let header = "Authorization: x509\r\n";
    assert!(ask(None, header).is_err() && ask(Some(&stranger), header).is_err(), "who they are is not known");
    assert_eq!(ask(Some(&me), header).unwrap(), 403);
    assert_eq!(ask(Some(&admin), "").unwrap(), 401);
    let answer = secure.ask(Some(&admin), "/commands/snapshot", header).unwrap();
    assert_eq!(answer.header("content-length").unwrap(), answer.body.len().to_string());
    assert!(answer.status == 200 && answer.body.len() > 2_700_000, "{}", answer.head);
}

#[test]
fn our_own_commands_speak_it() {
    let secure = Secure::start(&[("admin.forceHttps", "true"), ("admin.needClientAuth", "true")]);
    let material = &secure.material;
    material.write("admin.pem", &material.authority.issue("admin").pem);
    material.write("foreign.pem", &Authority::new("foreign").pem());
    let mut client = Client::connect(secure.server.addr());
    client.create("/a", &vec![b'x'; 900_000], 0).unwrap();
    client.create("/b", b"", 0).unwrap();
    let url = format!("https://localhost:{}", secure.server.admin().port());
    let runs = |name: &str, trusted: &str, more: &[&str]| {
        let mut command = command(&[&name, &"--server", &url]);
        command.args(["--tls-ca", trusted, "--tls-cert", "admin.pem", "--auth", "x509"]);
        let said = run(command.args(more).current_dir(material.dir.path()));
        if said.status == Some(0) { Ok(()) } else { Err(said.err) }
    };
    assert_eq!(runs("backup", "ca.pem", &["--into", "backup"]), Ok(()));
    assert_eq!(runs("backup", "ca.pem", &["--to", "now.snap"]), Ok(()));
    let refused = runs("backup", "foreign.pem", &["--to", "never"]).unwrap_err();
    assert!(refused.contains("UnknownIssuer") && !material.dir.path().join("never").exists(), "{refused}");

    client.delete("/b", -1).unwrap();
    client.create("/c", b"", 0).unwrap();
    assert_eq!(runs("restore", "ca.pem", &["--from", "now.snap"]), Ok(()));
    assert!(client.exists("/b", false).is_ok() && client.exists("/c", false).is_err(), "it is as it was");
}

#[test]
fn certificates_are_renewed() {
    let secure = Secure::start(&[("admin.portUnification", "true"), ("sslQuorumReloadCertFiles", "true")]);
    let next = secure.material.authority.issue("server");
    secure.material.write("server.pem", &next.pem);
    let served = || secure.material.authority.shown_by(secure.server.admin());
    wait_until("the new certificate is served", || served() == next.certificate);
}

#[test]
fn metrics_have_a_port_with_tls() {
    let (material, port) = (Material::new(), free_port());
    let [key, trust] = ["server.pem", "ca.pem"].map(|name| material.path(name));
    let settings = [
        ("metricsProvider.className", "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"),
        ("metricsProvider.httpsPort", &*port.to_string()),
        ("metricsProvider.httpHost", "127.0.0.1"),
        ("metricsProvider.ssl.keyStore.location", &key),
        ("metricsProvider.ssl.trustStore.location", &trust),
    ];
    let mut server = Server::start(Target::Ringkeeper, &settings);
    let asked = |identity: Option<&Identity>| {
        let mut stream = material.authority.connect((Ipv4Addr::LOCALHOST, port).into(), identity)?;
        write!(stream, "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n")?;
        stream.flush()?;
        read_answer(stream)
    };
    let prometheus = material.authority.issue("prometheus");
    assert!(asked(Some(&prometheus)).unwrap().text().contains("\nznode_count "));
    assert!(asked(None).is_err(), "who asks must show a certificate");
    assert!(!server.has_logged(&["metrics listening", "speaks=\"HTTP\""]), "there is no port without TLS");
    server.stop();
    let nobody = ["need", "want"].map(|how| format!("metricsProvider.ssl.{how}.client.auth"));
    server.configure(&[(&nobody[0], "false"), (&nobody[1], "false")]);
    server.restart();
    assert_eq!(asked(None).unwrap().status, 200);
}

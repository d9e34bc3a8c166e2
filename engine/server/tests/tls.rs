//! Tests TLS for clients: accepted certificates and their identities, messages about refused clients, and certificates
//! that change while the server runs.

use crate::support::client::{Client, Conn, ConnectError, Fault, get_body, set_body};
use crate::support::pki::{CertificateAuthority, Identity, TlsFiles};
use crate::support::ports::free_port;
use crate::support::program::{ProgramOutput, command, run, run_with};
use crate::support::server::{
    Server, Settings, Target, ZOOKEEPER_CLASS_PATH, java, kill_with_parent, ringkeeper_binary,
};
use crate::support::wire::{Acl, ConnectRequest, Enc, op, request};
use crate::support::{TIMEOUT, wait_for, wait_until};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};

const NO_AUTH: Fault = Fault::Code(-102);
const INVALID_ACL: Fault = Fault::Code(-114);

/// A server with TLS, its keys and certificates, and its port for clients with TLS.
struct TlsServer {
    server: Server,
    tls_files: TlsFiles,
    addr: SocketAddr,
}

impl TlsServer {
    fn start(settings: Settings<'_>) -> TlsServer {
        let (tls_files, port) = (TlsFiles::new(), free_port());
        let [key, trust] = ["server.pem", "ca.pem"].map(|name| tls_files.path(name));
        let own = [
            ("secureClientPort", &*port.to_string()),
            ("secureClientPortAddress", "127.0.0.1"),
            ("X509AuthenticationProvider.superUser", "CN=admin,O=Example"),
            ("ssl.keyStore.location", &key),
            ("ssl.trustStore.location", &trust),
        ];
        let server = Server::start(Target::Ringkeeper, &[&own, settings].concat());
        TlsServer { server, tls_files, addr: (Ipv4Addr::LOCALHOST, port).into() }
    }

    /// Restarts the server with variables that name a proxy for all hosts. Its responses are empty.
    fn with_proxy_variables(mut self) -> TlsServer {
        let proxy = serve(Vec::new()).replace("/authority.crl", "");
        self.server.environment.extend(["ALL_PROXY", "HTTPS_PROXY", "HTTP_PROXY"].map(|name| (name, (&proxy).into())));
        self.server.environment.extend(["NO_PROXY", "no_proxy"].map(|name| (name, "other.example".into())));
        self.server.stop();
        self.server.restart();
        self
    }

    /// Opens a session as a client that trusts this CA.
    fn try_connect(&self, trusted: &CertificateAuthority, identity: Option<&Identity>) -> Result<Client, ConnectError> {
        let stream = trusted.connect(self.addr, identity).map_err(|_| ConnectError::NoResponse)?;
        let socket = stream.sock.try_clone().unwrap();
        Client::over(Conn::over(Box::new(stream), socket), &ConnectRequest::default())
    }

    fn client(&self, name: &str) -> Client {
        let ca = &self.tls_files.ca;
        self.try_connect(ca, Some(&ca.issue(name))).unwrap()
    }
}

/// Creates a node with permissions for one identity alone.
fn create_for(client: &mut Client, path: &str, scheme: &str, id: &str) -> Result<String, Fault> {
    client.create_acl(path, b"", &[Acl::new(31, scheme, id)], 0)
}

#[test]
fn clients_with_certificates_work_as_any_others() {
    for cores in ["0", "2"] {
        let secure = TlsServer::start(&[("client.cores", cores)]);
        let mut client = secure.client("app");
        let large = vec![7; 1_000_000];
        client.create("/large", &large, 0).unwrap();
        assert!(client.get("/large", false).unwrap().0.as_ref() == Some(&large));
        // Many requests in flight, whose responses wait for each other.
        (0..40).for_each(|_| _ = client.send(op::GET_DATA, &get_body("/large").0));
        (0..40).for_each(|_| assert!(client.reply().unwrap().1.len() > large.len()));
        let mut plain = Client::connect(secure.server.addr());
        assert!(plain.get("/large", false).unwrap().0 == Some(large), "the plain port is there too");
        assert!(secure.server.metric("tls_certificate_expiry_seconds") > 0);
        assert_eq!(secure.server.metric("outstanding_tls_handshake"), 0);
        assert!(secure.server.metric("non_mtls_local_conn_count") > 0, "the words themselves come without TLS");
        // Connections that end leave nothing behind.
        drop((client, plain));
        let identity = secure.tls_files.ca.issue("app");
        (0..20).for_each(|_| drop(secure.tls_files.ca.connect(secure.addr, Some(&identity)).unwrap()));
        wait_until("nobody is left but who asks", || secure.server.metric("num_alive_connections") == 1);
    }
}

/// kazoo and the C client poll their socket before each message, so they would miss a second one in a record.
#[test]
fn no_record_has_bytes_of_two_messages() {
    for (cores, is_unified) in [("0", false), ("2", true)] {
        let secure = TlsServer::start(&[("client.cores", cores), ("client.portUnification", "true")]);
        let (ca, addr) = (&secure.tls_files.ca, if is_unified { secure.server.addr() } else { secure.addr });
        let mut owner = secure.client("app");
        for (path, len) in [("/small", 1), ("/medium", 16_350), ("/large", 700_000)] {
            owner.create(path, &vec![7; len], 0).unwrap();
        }
        let mut stream = ca.connect(addr, Some(&ca.issue("app"))).unwrap();
        // The replies are too long for the socket, so most of them are queued.
        let paths = ["/small", "/small", "/medium", "/small", "/large"].repeat(30);
        let mut requests = ConnectRequest::default().framed();
        requests.extend(request(1, op::GET_DATA, &Enc::new().str("/small").bool(true).0));
        requests.extend(request(2, op::SET_DATA, &set_body("/small", b"x").0));
        requests.extend(paths.iter().zip(3..).flat_map(|(path, xid)| request(xid, op::GET_DATA, &get_body(path).0)));
        stream.write_all(&requests).unwrap();

        // The handshake, two replies and an event come first.
        let (mut message, mut missing) = (Vec::new(), 4 + paths.len());
        while missing > 0 {
            let mut record = vec![0; 5];
            stream.sock.read_exact(&mut record).unwrap();
            record.resize(5 + usize::from(u16::from_be_bytes([record[3], record[4]])), 0);
            stream.sock.read_exact(&mut record[5..]).unwrap();
            let (mut rest, at) = (&record[..], message.len());
            while !rest.is_empty() {
                stream.conn.read_tls(&mut rest).unwrap();
            }
            message.resize(at + stream.conn.process_new_packets().unwrap().plaintext_bytes_to_read(), 0);
            stream.conn.reader().read_exact(&mut message[at..]).unwrap();
            let Some(len) = message.first_chunk().map(|prefix| 4 + u32::from_be_bytes(*prefix) as usize) else {
                continue;
            };
            assert!(message.len() <= len, "a record continues into the next message, with {missing} to come");
            if message.len() == len {
                (message, missing) = (Vec::new(), missing - 1);
            }
        }
    }
}

#[test]
fn subjects_of_certificates_are_identities() {
    let secure = TlsServer::start(&[]);
    let [mut app, mut other, mut admin] = ["app", "other", "admin"].map(|name| secure.client(name));
    create_for(&mut app, "/app", "x509", "CN=app,O=Example").unwrap();
    create_for(&mut app, "/auth", "auth", "").unwrap();
    for path in ["/app", "/auth"] {
        assert!(app.get(path, false).is_ok());
        assert_eq!(other.get(path, false), Err(NO_AUTH));
        assert_eq!(Client::connect(secure.server.addr()).get(path, false), Err(NO_AUTH));
        assert!(admin.get(path, false).is_ok(), "the super user");
    }
    assert_eq!(create_for(&mut app, "/bad", "x509", "app"), Err(INVALID_ACL), "not a subject");
}

#[test]
fn stores_for_one_role_replace_the_shared_ones_in_the_server_and_in_commands() {
    let clients = TlsFiles::new();
    let app = clients.ca.issue_client_only("app", &[]);
    let (client_store, clients_ca) = (clients.path("client.pem"), clients.path("ca.pem"));
    let secure = TlsServer::start(&[
        ("ssl.server.trustStore.location", &clients_ca),
        ("ssl.client.keyStore.location", &client_store),
        ("client.certReload", "true"),
    ]);
    secure.server.assert_logged(&["WARN", "ssl.client.keyStore.location"]);
    let servers = &secure.tls_files.ca;
    assert!(secure.try_connect(servers, Some(&app)).is_ok());
    assert!(secure.try_connect(servers, Some(&servers.issue("app"))).is_err());

    clients.write("client.pem", &app.pem);
    secure.server.wait_for("client certificate of CN=app");
    let [key, ca] = ["server.pem", "ca.pem"].map(|name| secure.tls_files.path(name));
    let stores = format!(
        "zookeeper.ssl.keyStore.location={key}\nzookeeper.ssl.trustStore.location={ca}\n\
         zookeeper.ssl.client.keyStore.location={client_store}\n"
    );
    let port = secure.addr.port();
    clients.write("zoo.cfg", &format!("{stores}secureClientPort={port}\nsecureClientPortAddress=127.0.0.1"));
    clients.write("client.cfg", &format!("{stores}zookeeper.client.secure=true"));
    let (address, properties) = (secure.addr.to_string(), clients.path("client.cfg"));
    for mut cli in [
        command(&[&"cli", &"-s", &clients.path("zoo.cfg")]),
        command(&[&"cli", &"-s", &address, &"--client-configuration", &properties]),
    ] {
        let output = run(cli.arg("whoami"));
        assert!(output.out.contains("CN=app"), "{}{}", output.out, output.err);
    }

    clients.write("ca.pem", &servers.pem());
    wait_until("the trust store is reloaded", || secure.try_connect(servers, Some(&servers.issue("app"))).is_ok());
    assert!(secure.try_connect(servers, Some(&app)).is_err());
}

#[test]
fn unknown_tls_settings_only_warn_and_typos_get_a_suggestion() {
    let files = TlsFiles::new();
    let unset = "ssl.client.keyStore.location=\nssl.quorum.server.trustStore.type=";
    files.write("zoo.cfg", &format!("dataDir={}\n{unset}", files.path("data")));
    for (name, message) in [
        ("ssl.truststore.location", "did you mean ssl.trustStore.location?"),
        ("ssl.quorum.clientauth", "did you mean ssl.quorum.clientAuth?"),
        ("ssl.server.keyStore.password", "did you mean ssl.keyStore.password?"),
        ("metricsProvider.ssl.keystore.type", "did you mean metricsProvider.ssl.keyStore.type?"),
        ("admin.forcehttps", "did you mean admin.forceHttps?"),
        ("ssl.anything", "is not a known setting"),
        ("ssl.sslProvider", "Java's TLS provider"),
        ("ssl.client.keyStore.password", "is a secret"),
        ("ssl.server.trustStore.password", "is a secret"),
        ("ssl.quorum.client.keyStore.password", "is a secret"),
        ("ssl.quorum.server.trustStore.password", "is a secret"),
    ] {
        let output = run(&mut command(&[&"config", &files.path("zoo.cfg"), &"--set", &format!("{name}=hunter2")]));
        let text = output.out + &output.err;
        assert!(output.status == Some(0) && text.contains(message) && !text.contains("hunter2"), "{name}: {text}");
    }
}

#[test]
fn subject_alternative_names_are_identities_if_configured() {
    let secure = TlsServer::start(&[
        ("ssl.x509.clientCertIdType", "SAN"),
        ("ssl.x509.clientCertIdSanMatchType", "2"),
        ("ssl.x509.clientCertIdSanMatchRegex", r"\.apps\.example\.com$"),
        ("ssl.x509.clientCertIdSanExtractRegex", "^[^.]+"),
    ]);
    let ca = &secure.tls_files.ca;
    // All have the same subject, which many CAs do not check.
    let client = |host| secure.try_connect(ca, Some(&ca.issue_for("app", &[host]))).unwrap();
    let [mut cart, mut other, mut none] = ["cart.apps.example.com", "mail.apps.example.com", "example.com"].map(client);
    create_for(&mut cart, "/cart", "x509", "cart").unwrap();
    create_for(&mut cart, "/subject", "x509", "CN=app,O=Example").unwrap();
    assert!(cart.get("/cart", false).is_ok());
    for client in [&mut other, &mut none] {
        assert_eq!(client.get("/cart", false), Err(NO_AUTH));
        assert_eq!(client.get("/subject", false), Err(NO_AUTH));
    }
    assert_eq!(create_for(&mut none, "/auth", "auth", ""), Err(INVALID_ACL), "nobody");
}

#[test]
fn rejected_tls_connections_are_logged_with_the_reason() {
    let secure = TlsServer::start(&[("ssl.handshake.timeout.ms", "1000")]);
    let (ours, untrusted) = (&secure.tls_files.ca, CertificateAuthority::new("stranger"));
    // Without TLS.
    let mut plain = TcpStream::connect(secure.addr).unwrap();
    plain.write_all(&[&b"ruok"[..], &[0; 40]].concat()).unwrap();
    let line = secure.server.wait_for("TLS connection rejected");
    assert!(line.contains("plaintext clients must connect to clientPort"), "{line}");
    // Without a certificate, with one of another CA, and without trust in the server.
    assert!(secure.try_connect(ours, None).is_err());
    assert!(secure.try_connect(ours, Some(&untrusted.issue("app"))).is_err());
    assert!(secure.try_connect(&untrusted, Some(&ours.issue("app"))).is_err());
    // A silent client gets only the alert that ends TLS.
    let mut silent = TcpStream::connect(secure.addr).unwrap();
    silent.set_read_timeout(Some(TIMEOUT)).unwrap();
    assert!(silent.read_to_end(&mut Vec::new()).unwrap() < 10);
    assert_eq!(secure.server.metric("unsuccessful_handshake"), 5);
    // A second may be too short for an accepted client, too.
    let app = ours.issue("app");
    wait_for("a session", || secure.try_connect(ours, Some(&app)).ok()).create("/works", b"", 0).unwrap();
}

#[test]
fn client_certificates_are_optional_with_client_auth_want_or_none() {
    for mode in ["want", "none"] {
        let secure = TlsServer::start(&[("ssl.clientAuth", mode)]);
        let ours = &secure.tls_files.ca;
        let mut nobody = secure.try_connect(ours, None).unwrap();
        assert_eq!(create_for(&mut nobody, "/a", "auth", ""), Err(INVALID_ACL), "nobody is nobody");
        let known = create_for(&mut secure.client("app"), "/a", "auth", "").is_ok();
        assert_eq!(known, mode == "want", "who is not asked for a certificate shows none");
        let untrusted = secure.try_connect(ours, Some(&CertificateAuthority::new("stranger").issue("app")));
        assert_eq!(untrusted.is_err(), mode == "want");
    }
}

#[test]
fn unified_port_serves_tls_and_plaintext() {
    // The port for TLS alone is any free one; `conf` shows it.
    let mut secure = TlsServer::start(&[("client.portUnification", "true"), ("secureClientPort", "0")]);
    let conf = secure.server.query("conf");
    let port = conf.lines().find_map(|line| line.strip_prefix("secureClientPort=")).unwrap();
    secure.addr.set_port(port.parse().unwrap());
    secure.client("app").create("/a", b"secret", 0).unwrap();
    secure.addr = secure.server.addr();
    secure.client("app").sync("/").unwrap();
    assert_eq!(Client::connect(secure.addr).get("/a", false).unwrap().0.as_deref(), Some(&b"secret"[..]));
}

#[test]
fn certificates_are_renewed_and_connections_live_on() {
    let mut secure = TlsServer::start(&[]);
    let mut old = secure.client("app");
    let served = |secure: &TlsServer| secure.tls_files.ca.certificate_of(secure.addr);
    let before = served(&secure);
    secure.tls_files.write("server.pem", "nonsense");
    secure.server.signal(libc::SIGHUP);
    secure.server.wait_for("is neither PEM nor PKCS12");
    secure.server.wait_for("reload failed; keeping the current configuration");
    assert_eq!(served(&secure), before, "what cannot be used is not put into force");

    let renewed = secure.tls_files.ca.issue("server");
    secure.tls_files.write("server.pem", &renewed.pem);
    assert_eq!(served(&secure), before, "nobody has asked for it yet");
    secure.server.signal(libc::SIGHUP);
    secure.server.wait_for("new connections get the certificate of CN=server,O=Example");
    assert_eq!(served(&secure), renewed.certificate);
    old.create("/old", b"", 0).unwrap();

    // With another CA, only clients with its certificates are accepted.
    let next = CertificateAuthority::new("next");
    secure.tls_files.write("ca.pem", &next.pem());
    secure.server.signal(libc::SIGHUP);
    secure.server.wait_for("trusted CAs for clients: CN=next");
    let ours = &secure.tls_files.ca;
    assert!(secure.try_connect(ours, Some(&ours.issue("app"))).is_err());
    secure.try_connect(ours, Some(&next.issue("app"))).unwrap();
    old.create("/old/one", b"", 0).unwrap();

    // The server notices changed files if `client.certReload` is set.
    secure.tls_files.write("ca.pem", &ours.pem());
    secure.server.configure(&[("client.certReload", "true")]);
    secure.server.stop();
    secure.server.restart();
    let renewed = secure.tls_files.ca.issue("server");
    secure.tls_files.write("server.pem", &renewed.pem);
    wait_until("the file is noticed", || served(&secure) == renewed.certificate);
}

/// Answers every HTTP request with these bytes. Returns the address.
fn serve(bytes: Vec<u8>) -> String {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let url = format!("http://{}/authority.crl", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let _ = stream.read(&mut [0; 4096]);
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", bytes.len());
            let _ = stream.write_all(&[head.as_bytes(), &bytes].concat());
        }
    });
    url
}

#[test]
fn certificates_revoked_by_a_crl_are_rejected() {
    let mut secure = TlsServer::start(&[]).with_proxy_variables();
    let ca = CertificateAuthority::new("lists");
    let url = serve(ca.revoked(&[3]).0);
    let [good, bad] = [2, 3].map(|number| ca.issue_numbered("app", number, &url));
    secure.tls_files.write("ca.pem", &[ca.pem(), secure.tls_files.ca.pem()].concat());
    // The server fetches the list when a client first needs it; that client has to connect again.
    let try_connect = |secure: &TlsServer, who: &Identity| secure.try_connect(&secure.tls_files.ca, Some(who)).is_ok();
    secure.server.reconfigure(&[("ssl.crl", "true")]);
    secure.server.wait_for("ssl.crl changed from false to true");
    wait_until("the list is there", || try_connect(&secure, &good));
    assert!(!try_connect(&secure, &bad));
    // There is no list of the other CA, and no address to get one from.
    assert!(!try_connect(&secure, &secure.tls_files.ca.issue("app")));
    secure.server.assert_logged(&["the revocation status of its certificate is not known yet"]);

    // A newer list, in a file.
    let lists = [ca.revoked(&[2, 3]).1, secure.tls_files.ca.revoked(&[]).1].concat();
    secure.tls_files.write("lists.pem", &lists);
    secure.server.reconfigure(&[("ssl.crl.location", &secure.tls_files.path("lists.pem"))]);
    secure.server.wait_for("ssl.crl.location changed from");
    assert!(try_connect(&secure, &secure.tls_files.ca.issue("app")));
    assert!(!try_connect(&secure, &good));
}

/// Asks openssl's responder, with certificates that openssl has made.
#[test]
fn certificates_revoked_by_ocsp_are_rejected() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let script = format!(
        r#"
        key="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        openssl req -x509 $key -days 30 -subj /CN=ca -keyout ca.key -out ca.pem
        echo "authorityInfoAccess=OCSP;URI:http://127.0.0.1:{port}" > extensions
        for one in "good 02" "bad 03"; do
            set -- $one
            openssl req $key -subj /CN=$1 -keyout $1.key -out $1.csr
            openssl x509 -req -in $1.csr -CA ca.pem -CAkey ca.key -days 30 -set_serial 0x$2 -extfile extensions -out $1.crt
            cat $1.crt $1.key > $1.pem
        done
        printf 'V\t400101000000Z\t\t02\tunknown\t/CN=good\n' > index.txt
        printf 'R\t400101000000Z\t240101000000Z\t03\tunknown\t/CN=bad\n' >> index.txt
        "#
    );
    if Command::new("openssl").arg("version").output().is_err() {
        return crate::support::skipped("OCSP with OpenSSL's responder", "openssl is not installed");
    }
    let made = Command::new("sh").args(["-ec", &script]).current_dir(dir.path()).output().unwrap();
    assert!(made.status.success(), "{made:?}");
    let mut responder = Command::new("openssl");
    responder.args(["ocsp", "-port", &port.to_string(), "-index", "index.txt", "-CA", "ca.pem"]);
    responder.args(["-rsigner", "ca.pem", "-rkey", "ca.key", "-nmin", "60"]).current_dir(dir.path());
    kill_with_parent(&mut responder);
    let mut responder = responder.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();

    let trust = dir.path().join("ca.pem");
    let secure = TlsServer::start(&[("ssl.ocsp", "true"), ("ssl.trustStore.location", trust.to_str().unwrap())])
        .with_proxy_variables();
    let (server, ca) = (format!("localhost:{}", secure.addr.port()), secure.tls_files.path("ca.pem"));
    let is_let_in = |name: &str| {
        let own = dir.path().join(name);
        run(&mut command(&[&"cli", &"-s", &server, &"--tls-ca", &ca, &"--tls-cert", &own, &"ls", &"/"])).status
            == Some(0)
    };
    wait_until("the responder was asked", || is_let_in("good.pem"));
    // Until the responder has answered, the revoked certificate is refused, too, for another reason.
    wait_until("it is known to be revoked", || {
        assert!(!is_let_in("bad.pem"));
        secure.server.has_logged(&["its certificate was revoked by the CA"])
    });
    responder.kill().unwrap();
    responder.wait().unwrap();
    assert!(is_let_in("good.pem"), "an answer counts for a while");
}

/// Runs a shell script in the directory of the server's TLS files, and returns what it prints.
fn script(secure: &TlsServer, text: &str) -> String {
    let output = Command::new("sh").args(["-ec", text]).current_dir(secure.tls_files.dir.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn a_cross_certificate_in_the_key_store_is_sent_in_any_order() {
    let secure = TlsServer::start(&[("ssl.clientAuth", "none")]);
    let certificates = r#"
        key="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        for root in old new; do openssl req -x509 $key -subj /CN=$root -keyout $root.key -out $root.crt; done
        openssl req -x509 -key new.key -subj /CN=new -CA old.crt -CAkey old.key -out cross.crt
        for n in 1 2; do
            openssl req -x509 $key -subj /CN=own$n -CA new.crt -CAkey new.key -keyout $n.key -out $n.crt
        done
        "#;
    script(&secure, certificates);
    for (n, order) in [(1, "new.crt cross.crt"), (2, "cross.crt new.crt")] {
        script(&secure, &format!("cat {order} {n}.crt {n}.key > server.pem"));
        secure.server.signal(libc::SIGHUP);
        secure.server.wait_for(&format!("new connections get the certificate of CN=own{n}"));
        for root in ["old", "new"] {
            let connect = format!("openssl s_client -connect {} -verify_return_error", secure.addr);
            script(&secure, &format!("{connect} -CAfile {root}.crt < /dev/null"));
        }
    }
}

#[test]
fn a_client_may_have_a_key_of_type_rsassa_pss() {
    let secure = TlsServer::start(&[("4lw.commands.whitelist", "ruok")]);
    script(&secure, "openssl req -x509 -newkey rsa-pss -nodes -subj /CN=pss -keyout pss.key -out ca.pem");
    secure.server.signal(libc::SIGHUP);
    secure.server.wait_for("trusted CAs for clients: CN=pss");
    let ruok = |version: &str| {
        let connect = format!("openssl s_client -quiet -connect {} {version} -cert ca.pem -key pss.key", secure.addr);
        script(&secure, &format!("printf ruok | {connect} || true"))
    };
    assert_eq!([ruok("-tls1_3"), ruok("-tls1_2")], ["imok", ""]);
    secure.server.wait_for("a key of type RSASSA-PSS works only with TLS 1.3");
}

#[test]
fn shell_works_over_tls() {
    let secure = TlsServer::start(&[]);
    let (tls_files, server) = (&secure.tls_files, format!("localhost:{}", secure.addr.port()));
    tls_files.write("me.pem", &tls_files.ca.issue("me").pem);
    tls_files.write("stranger.pem", &CertificateAuthority::new("stranger").pem());
    let properties = "zookeeper.client.secure=true\nzookeeper.ssl.trustStore.location=ca.pem\n\
                      zookeeper.ssl.keyStore.location=me.pem\n";
    tls_files.write("client.cfg", properties);
    let cli = |words: &[&str], input: &str| {
        let mut command = command(&[&"cli", &"-s", &server]);
        run_with(command.args(words).current_dir(tls_files.dir.path()), input)
    };
    let large = "x".repeat(900_000);
    let script = format!("create /large {large}\nget /large\nwhoami\n");
    let output = cli(&["--tls-ca", "ca.pem", "--tls-cert", "me.pem", "--stop"], &script);
    assert!(output.status == Some(0) && output.out.contains(&large), "{}", output.err);
    assert!(output.out.contains("x509: CN=me,O=Example"));
    let output = cli(&["-client-configuration", "client.cfg"], "create /mine x auth::r\ngetAcl /mine\n");
    assert_eq!(output.out, "Created /mine\n'x509,'CN=me%2CO=Example\n: r\n", "{}", output.err);

    // The settings of zkCli.sh work, too.
    let flags: Vec<String> = properties.lines().map(|line| format!("-D{line}")).collect();
    let mut zkcli = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/bin/zkCli.sh"));
    zkcli.env("RINGKEEPER", ringkeeper_binary()).env("CLIENT_JVMFLAGS", flags.join(" "));
    let output = run_with(zkcli.args(["-server", &server, "whoami"]).current_dir(tls_files.dir.path()), "");
    assert!(output.out.ends_with("\nAuth scheme: User\nip: 127.0.0.1\nx509: CN=me,O=Example\n"), "{output:?}");

    // The shell reports a server that it does not trust, and a required certificate that it lacks.
    for (trusted, why) in [
        ("stranger.pem", "unknownissuer"),
        ("ca.pem", "certificate"),
        ("nowhere.pem", "--tls-ca nowhere.pem cannot be read"),
    ] {
        let ProgramOutput { status, err, .. } = cli(&["--tls-ca", trusted, "ls", "/"], "");
        assert!(status != Some(0) && err.to_lowercase().contains(why), "{why}: {err}");
    }
}

#[test]
fn the_status_script_asks_a_server_that_has_only_a_tls_port() {
    let mut secure = TlsServer::start(&[]);
    let (files, port) = (&secure.tls_files, secure.addr.port());
    files.write("me.pem", &files.ca.issue("me").pem);
    files.write(
        "zoo.cfg",
        &format!("dataDir=/d\nsecureClientPort={port}\nssl.keyStore.location=/k\nssl.clientAuth=none\n"),
    );
    files.write(
        "java.env",
        "CLIENT_JVMFLAGS='-Dzookeeper.ssl.trustStore.location=ca.pem -Dzookeeper.ssl.keyStore.location=me.pem'",
    );
    let status = || {
        let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/bin/zkServer.sh"));
        run(script
            .env("RINGKEEPER", ringkeeper_binary())
            .args(["--config", ".", "status"])
            .current_dir(files.dir.path()))
    };
    let found = format!("Client port found: {port}. Client address: localhost. Client SSL: true.\nMode: standalone\n");
    let serving = status();
    assert!(serving.status == Some(0) && serving.out.ends_with(&found), "{serving:?}");
    secure.server.kill();
    assert_eq!(status().status, Some(1));
}

#[test]
fn top_works_over_tls() {
    let secure = TlsServer::start(&[("ssl.clientAuth", "none"), ("4lw.commands.whitelist", "srvr,mntr")]);
    let (server, ca) = (format!("localhost:{}", secure.addr.port()), secure.tls_files.path("ca.pem"));
    let view = run(&mut command(&[&"top", &"--once", &"--tls-ca", &ca, &server]));
    assert!(view.status == Some(0) && view.out.contains("standalone"), "{view:?}");
    let without = run(&mut command(&[&"top", &"--once", &"--only", &server]));
    assert_eq!(without.status, Some(3), "{without:?}");
}

/// Debian's ZooKeeper client over TLS, which speaks through Netty and Java's TLS.
#[test]
fn debians_zkcli_works_over_tls() {
    if !Target::ZooKeeper.is_available("debians_zkcli_works_over_tls") {
        return;
    }
    let secure = TlsServer::start(&[]);
    secure.tls_files.write("client.pem", &secure.tls_files.ca.issue("java").pem);
    let store = |what: &str, name| format!("-Dzookeeper.ssl.{what}.location={}", secure.tls_files.path(name));
    let mut shell = java(ZOOKEEPER_CLASS_PATH);
    shell
        .arg("-Dzookeeper.client.secure=true")
        .arg("-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty")
        .args([store("keyStore", "client.pem"), store("trustStore", "ca.pem")])
        .args(["org.apache.zookeeper.ZooKeeperMain", "-server", &format!("localhost:{}", secure.addr.port())]);
    let output = run_with(&mut shell, "create /java hello auth::cdrwa\ngetAcl /java\nget /java\nwhoami\n");
    for expected in ["'x509,'CN=java%2CO=Example\n: cdrwa", "\nhello\n", "x509: CN=java,O=Example"] {
        assert!(output.out.contains(expected), "{expected:?} is missing in\n{output:?}");
    }
}

//! Tests that a reload changes the SASL users, the super users and the required logins, also for open connections.

use crate::sasl::{USERS, log_in, response, token};
use crate::support::client::{Client, Conn, Fault};
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::http::{Response, read_response};
use crate::support::pki::TlsFiles;
use crate::support::ports::free_port;
use crate::support::program::{json_object, ringkeeper};
use crate::support::server::{ADMIN, SUPER, Server, Settings, Target};
use crate::support::wait_until;
use crate::support::wire::{Acl, ConnectRequest};
use serde_json::json;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};

const NO_AUTH: Fault = Fault::Code(-102);
const JAAS: &str = "java.security.auth.login.config";
const REQUIRE: (&str, &str) = ("sessionRequireClientSASLAuth", "true");
const X509_SUPER: &str = "X509AuthenticationProvider.superUser";
const SUPER_PASSWORD: &str = "SASLAuthenticationProvider.superPassword";

/// A server with a client port and an admin port that accept TLS, and a JAAS file that it does not use yet.
struct Fixture {
    server: Server,
    files: TlsFiles,
    secure_addr: SocketAddr,
    reloads: u32,
}

impl Fixture {
    fn start(settings: Settings<'_>) -> Fixture {
        let (files, port) = (TlsFiles::new(), free_port());
        files.write("jaas.conf", USERS);
        let [key, trust] = ["server.pem", "ca.pem"].map(|name| files.path(name));
        let own = [
            ADMIN,
            ("admin.portUnification", "true"),
            ("admin.needClientAuth", "true"),
            ("admin.rateLimiterIntervalInMS", "0"),
            ("secureClientPort", &*port.to_string()),
            ("ssl.keyStore.location", &key),
            ("ssl.trustStore.location", &trust),
            ("ssl.quorum.keyStore.location", &key),
            ("ssl.quorum.trustStore.location", &trust),
        ];
        let server = Server::start(Target::Ringkeeper, &[&own, settings].concat());
        Fixture { server, files, secure_addr: (Ipv4Addr::LOCALHOST, port).into(), reloads: 0 }
    }

    /// Reloads with these settings, and waits until they are in effect. A new limit marks that in the log.
    fn reload(&mut self, settings: Settings<'_>) {
        self.reloads += 1;
        let limit = (7_000 + self.reloads).to_string();
        self.server.reconfigure(&[&[("maxCnxns", &*limit)], settings].concat());
        self.server.wait_for(&format!(" to {limit}"));
    }

    fn enable_sasl(&mut self, settings: Settings<'_>) {
        let jaas = self.files.path("jaas.conf");
        self.reload(&[&[(JAAS, &*jaas)], settings].concat());
    }

    fn client(&self) -> Client {
        Client::connect(self.server.addr())
    }

    fn logged_in(&self, user: &str, password: &str) -> Client {
        let mut client = self.client();
        log_in(&mut client, user, password).unwrap();
        client
    }

    fn with_certificate(&self, name: &str) -> Client {
        let stream = self.files.ca.connect(self.secure_addr, Some(&self.files.ca.issue(name))).unwrap();
        let socket = stream.sock.try_clone().unwrap();
        Client::over(Conn::over(Box::new(stream), socket), &ConnectRequest::default()).unwrap()
    }

    /// Sends a request to the admin port, with the certificate of `name`.
    fn request(&self, name: &str, line: &str, headers: &str, body: &str) -> Response {
        let mut stream = self.files.ca.connect(self.server.admin(), Some(&self.files.ca.issue(name))).unwrap();
        let length = body.len();
        let head = format!("{line} HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n");
        stream.write_all(format!("{head}{headers}\r\n{body}").as_bytes()).unwrap();
        read_response(stream).unwrap()
    }

    fn may_download(&self, authorization: &str) -> bool {
        let header = format!("Authorization: {authorization}\r\n");
        let status = self.request("admin", "GET /commands/snapshot?streaming=true", &header, "").status;
        assert!([200, 403].contains(&status), "{status}");
        status == 200
    }

    /// Logs in to the console. Returns the headers of its session.
    fn console_login(&self, scheme: &str, user: &str, password: &str) -> String {
        let post = |name: &str, headers: &str, body: &str| {
            let response = self.request("nobody", &format!("POST /console/api/{name}"), headers, body);
            let cookie = response.header("set-cookie").unwrap().split(';').next().unwrap();
            format!("Cookie: {cookie}\r\nX-Console-Token: {}\r\n", response.json()["token"].as_str().unwrap())
        };
        let visit = post("visit", "X-Console-Token: none\r\n", "{}");
        post("login", &visit, &json!({"scheme": scheme, "user": user, "password": password}).to_string())
    }

    fn console_reads(&self, session: &str, path: &str) -> bool {
        self.request("nobody", &format!("GET /console/api/node?path={path}"), session, "").status == 200
    }
}

#[test]
fn removed_super_users_of_every_kind_are_denied_on_their_open_connections() {
    for cores in ["0", "2"] {
        let mut fixture = Fixture::start(&[("client.cores", cores)]);
        let super_users = [SUPER, ("superUser", "boss"), ("superUser.2", "app"), (X509_SUPER, "CN=admin,O=Example")];
        fixture.enable_sasl(&super_users);
        let mut digest = fixture.client();
        digest.auth("digest", b"super:admin").unwrap();
        digest.create_acl("/closed", b"", &[Acl::new(31, "sasl", "nobody")], 0).unwrap();
        let (boss, app) = (fixture.logged_in("boss", "rules"), fixture.logged_in("app", "secret"));
        let mut clients = [digest, boss, app, fixture.with_certificate("admin")];
        let consoles =
            [fixture.console_login("digest", "super", "admin"), fixture.console_login("sasl", "boss", "rules")];
        let mut read = || clients.each_mut().map(|client| client.get("/closed", false).map(drop));
        let downloads = ["digest super:admin", "sasl boss:rules", "sasl app:secret", "x509"];

        // Each removal leaves the others their rights.
        for removed in 0..=super_users.len() {
            if let Some((key, _)) = removed.checked_sub(1).map(|at| super_users[at]) {
                fixture.server.unset(&[key]);
                fixture.reload(&[]);
            }
            let remains = [0, 1, 2, 3].map(|at| at >= removed);
            assert_eq!(read(), remains.map(|remains| if remains { Ok(()) } else { Err(NO_AUTH) }));
            assert_eq!(downloads.map(|header| fixture.may_download(header)), remains);
            assert_eq!(consoles.each_ref().map(|session| fixture.console_reads(session, "/closed")), remains[..2]);
        }

        fixture.reload(&super_users);
        assert_eq!(read(), [const { Err(NO_AUTH) }; 4], "a right that was taken away needs a new login");
        assert!(!fixture.console_reads(&consoles[1], "/closed"));
        let mut boss = fixture.logged_in("boss", "rules");
        boss.get("/closed", false).unwrap();
        fixture.files.write("jaas.conf", &USERS.replace("user_boss", "user_other"));
        fixture.reload(&[]);
        assert_eq!(boss.get("/closed", false), Err(NO_AUTH), "it is no longer in the JAAS file");
    }
}

#[test]
fn a_replaced_super_password_loses_its_rights() {
    let mut fixture = Fixture::start(&[]);
    fixture.enable_sasl(&[(SUPER_PASSWORD, "first")]);
    let mut old = fixture.logged_in("super", "first");
    old.create_acl("/app", b"", &[Acl::new(31, "sasl", "app")], 0).unwrap();
    fixture.reload(&[]);
    old.get("/app", false).unwrap();
    fixture.enable_sasl(&[(SUPER_PASSWORD, "second")]);
    assert_eq!(old.get("/app", false), Err(NO_AUTH));
    fixture.logged_in("super", "second").get("/app", false).unwrap();
}

#[test]
fn enforcement_closes_only_unauthenticated_connections_and_keeps_their_sessions() {
    for cores in ["0", "2"] {
        let mut fixture = Fixture::start(&[("client.cores", cores)]);
        let mut anonymous = fixture.client();
        anonymous.create("/lock", b"", 1).unwrap();
        let console = fixture.console_login("digest", "any", "one");
        fixture.enable_sasl(&[REQUIRE, ("enforce.auth.dryRun", "true")]);
        anonymous.get("/lock", false).unwrap();
        assert!(fixture.console_reads(&console, "/lock"));
        let mut app = fixture.logged_in("app", "secret");
        let mut logging_in = fixture.client();
        let challenge = token(&mut logging_in, b"").unwrap().unwrap();

        fixture.files.write("jaas.conf", &USERS.replace("secret", "other"));
        fixture.enable_sasl(&[("enforce.auth.dryRun", "false")]);
        assert_eq!(anonymous.conn.frame(), None);
        assert!(!anonymous.conn.has_timed_out(), "the server closes it, without waiting for a request");
        assert!(!fixture.console_reads(&console, "/lock"));
        token(&mut logging_in, response(&challenge, "boss", "rules").as_bytes()).unwrap();
        let mut resumed = anonymous.reattach(fixture.server.addr()).unwrap();
        log_in(&mut resumed, "app", "other").unwrap();
        for client in [&mut app, &mut logging_in, &mut resumed] {
            client.get("/lock", false).unwrap();
        }
        assert_eq!(fixture.client().get("/lock", false), Err(Fault::Code(-124)));

        fixture.server.unset(&[JAAS, REQUIRE.0]);
        fixture.reload(&[]);
        fixture.client().get("/lock", false).unwrap();
    }
}

#[test]
fn an_unusable_file_changes_nothing() {
    let mut fixture = Fixture::start(&[SUPER]);
    fixture.enable_sasl(&[]);
    let mut anonymous = fixture.client();
    anonymous.ping().unwrap();
    fixture.server.unset(&[SUPER.0]);
    let [jaas, key] = ["jaas.conf", "server.pem"].map(|name| fixture.files.path(name));
    for (text, jaas, key, is_required) in [
        ("Server {", &*jaas, &*key, "true"),
        ("", &jaas, &key, "false"),
        (USERS, "/nowhere", &key, "true"),
        (&USERS.replace("secret", "other"), &jaas, "/nowhere", "true"),
    ] {
        fixture.files.write("jaas.conf", text);
        fixture.server.reconfigure(&[(JAAS, jaas), ("ssl.keyStore.location", key), (REQUIRE.0, is_required)]);
        fixture.server.wait_for("reload failed");
        anonymous.get("/", false).unwrap();
        fixture.logged_in("app", "secret");
        assert!(fixture.may_download("digest super:admin"));
    }
}

#[test]
fn authentication_waits_for_the_restart_that_it_relies_on() {
    let files = TlsFiles::new();
    let [key, trust] = ["server.pem", "ca.pem"].map(|name| files.path(name));
    let tls =
        [("client.portUnification", "true"), ("ssl.keyStore.location", &*key), ("ssl.trustStore.location", &*trust)];
    let digest = "DigestAuthenticationProvider.enabled";
    for (scheme, needed) in [("x509", &tls[..]), ("digest", &[(digest, "true")])] {
        let mut server = Server::start(Target::Ringkeeper, &[(digest, "false")]);
        server.reconfigure(&[needed, &[("enforce.auth.enabled", "true"), ("enforce.auth.schemes", scheme)]].concat());
        server.wait_for("enforce.auth.enabled=true needs a restart");
        Client::connect(server.addr()).get("/", false).unwrap();
    }
}

#[test]
fn what_has_begun_before_a_reload_does_not_get_the_old_rights() {
    let mut fixture = Fixture::start(&[(X509_SUPER, "CN=admin,O=Example")]);
    fixture.enable_sasl(&[("superUser", "boss")]);
    fixture.client().create_acl("/closed", b"", &[Acl::new(31, "sasl", "nobody")], 0).unwrap();
    let mut client = fixture.client();
    let challenge = token(&mut client, b"").unwrap().unwrap();
    let ca = &fixture.files.ca;
    let mut admin = ca.connect(fixture.server.admin(), Some(&ca.issue("admin"))).unwrap();
    admin.write_all(b"GET /commands/snapshot HTTP/1.0\r\n").unwrap();

    fixture.files.write("jaas.conf", &USERS.replace("rules", "other"));
    fixture.server.unset(&["superUser", X509_SUPER]);
    fixture.reload(&[]);
    admin.write_all(b"Authorization: x509\r\n\r\n").unwrap();
    assert_eq!(read_response(admin).unwrap().status, 403);
    fixture.reload(&[("superUser", "boss")]);
    token(&mut client, response(&challenge, "boss", "rules").as_bytes()).unwrap();
    assert_eq!(client.get("/closed", false), Err(NO_AUTH));
}

#[test]
fn a_dry_run_serves_failed_logins_that_are_allowed() {
    let mut fixture = Fixture::start(&[]);
    fixture.enable_sasl(&[REQUIRE, ("enforce.auth.dryRun", "true"), ("allowSaslFailedClients", "true")]);
    fixture.logged_in("app", "wrong").get("/", false).unwrap();
}

#[test]
fn a_file_with_only_the_sections_for_servers_turns_sasl_off_for_clients() {
    let files = TlsFiles::new();
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let servers =
        format!("QuorumServer {{ {module} user_zk=pw; }}; QuorumLearner {{ {module} username=zk password=pw; }};");
    files.write("jaas.conf", &format!("{USERS}{servers}"));
    let settings = [(JAAS, &*files.path("jaas.conf")), ("quorum.auth.enableSasl", "true")];
    let mut ensemble = Ensemble::of(&Plan { settings: &settings, ..Plan::default() });
    files.write("jaas.conf", &servers);
    ensemble[0].reconfigure(&[]);
    ensemble[0].wait_for("SASL authentication is disabled for clients");
}

#[test]
fn a_new_memory_limit_and_a_new_quorum_port_await_a_restart() {
    let mut ensemble = Ensemble::of(&Plan { settings: &[("reconfigEnabled", "true")], ..Plan::default() });
    let server = &mut ensemble[0];
    wait_until_rewritten(server);
    server.members = server.members.replace(&format!("{}:", server.peer_addr()), "127.0.0.1:1:");
    server.reconfigure(&[("memory.limit.bytes", "8000000000")]);
    server.wait_for("memory.limit.bytes changed");
    let srvr = server.query("srvr");
    assert!(srvr.contains("await a restart: memory.limit.bytes, server.1\n"), "{srvr}");
}

#[test]
fn status_names_the_settings_that_await_a_restart_and_succeeds() {
    let mut server = Server::start(Target::Ringkeeper, &[]);
    let address = server.addr().to_string();
    let awaiting = || json_object(&[&"status", &address])["servers"][0]["awaitingRestart"].clone();
    assert_eq!(awaiting(), json!([]));
    server.reconfigure(&[("snapCount", "77"), ("audit.enable", "true"), ("maxCnxns", "100")]);
    server.wait_for("needs a restart");
    let mut names: Vec<String> = serde_json::from_value(awaiting()).unwrap();
    names.sort();
    assert_eq!(names, ["audit.enable", "snapCount"]);
    let status = ringkeeper(&[&"status", &address]);
    assert!(status.status == Some(0) && status.out.contains("await a restart: "), "{status:?}");
    server.unset(&["snapCount", "audit.enable"]);
    server.reconfigure(&[]);
    server.wait_for("nothing in the configuration has changed");
    assert_eq!(awaiting(), json!([]));
}

#[test]
fn closing_the_plaintext_port_in_the_own_entry_awaits_a_restart() {
    let (files, port) = (TlsFiles::new(), free_port().to_string());
    let key = files.path("server.pem");
    let settings = [
        ("reconfigEnabled", "true"),
        ("standaloneEnabled", "false"),
        ("secureClientPort", &*port),
        ("ssl.keyStore.location", &key),
        ("ssl.clientAuth", "none"),
    ];
    let mut ensemble =
        Ensemble::prepare(&Plan { voters: 1, client_ports: true, settings: &settings, ..Plan::default() });
    ensemble[0].unset(&["clientPort", "clientPortAddress"]);
    ensemble.launch_all();
    let server = &mut ensemble[0];
    wait_until_rewritten(server);
    server.members = server.members.replace(&format!(":{}", server.addr().port()), &format!(":{port}"));
    server.reconfigure(&[("maxCnxns", "100")]);
    server.wait_for("maxCnxns changed");
    let srvr = server.query("srvr");
    assert!(srvr.lines().any(|line| line.contains("await a restart: clientPort")), "{srvr}");
}

/// With dynamic reconfiguration, a server moves the entries to a file of their own. That would overwrite an edit.
fn wait_until_rewritten(server: &Server) {
    let is_rewritten = || std::fs::read_to_string(server.config_file()).unwrap().contains("dynamicConfigFile");
    wait_until("the server has rewritten its configuration", is_rewritten);
}

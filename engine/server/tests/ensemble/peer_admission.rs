//! Tests that only servers join as servers, listed or not, where applications have credentials of the same CA, JAAS file
//! or Kerberos realm.

use crate::support::client::{Client, Reconfig};
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::kerberos::{REALM, Realm};
use crate::support::pki::{CertificateAuthority, Identity, TlsFiles};
use crate::support::program::ringkeeper;
use crate::support::server::{SUPER, Server, Settings};
use crate::support::wait_until;
use std::fs;

const KEY_STORE: &str = "ssl.quorum.keyStore.location";
const JAAS: &str = "java.security.auth.login.config";
const PATTERN: &str = "quorum.auth.serverNameRegex";
const SASL: Settings<'static> = &[
    ("quorum.auth.enableSasl", "true"),
    ("quorum.auth.learnerRequireSasl", "true"),
    ("quorum.auth.serverRequireSasl", "true"),
];
/// Index of the server that no member lists.
const UNLISTED: usize = 3;

/// Starts three members, and prepares a fourth server that only has an entry in its own configuration.
fn start(settings: Settings<'_>, realm: Option<&Realm>) -> Ensemble {
    let settings = [&[("reconfigEnabled", "true"), SUPER], settings].concat();
    let mut ensemble =
        Ensemble::prepare(&Plan { observers: 1, client_ports: true, settings: &settings, ..Plan::default() });
    let unlisted = ensemble.line(UNLISTED);
    for server in ensemble.iter_mut() {
        server.environment.extend(realm.map(|realm| ("KRB5_CONFIG", realm.path().join("krb5.conf"))));
    }
    for member in &mut ensemble[..UNLISTED] {
        member.members = member.members.replace(&unlisted, "");
        member.launch();
    }
    ensemble[..UNLISTED].iter().for_each(Server::wait_until_serving);
    ensemble
}

fn start_with_tls(tls_files: &TlsFiles, settings: Settings<'_>) -> Ensemble {
    let (key, trust) = (tls_files.path("server.pem"), tls_files.path("ca.pem"));
    let tls = [("sslQuorum", "true"), (KEY_STORE, &key), ("ssl.quorum.trustStore.location", &trust)];
    start(&[&tls, settings].concat(), None)
}

/// Restarts a server with these settings. Returns true if it joins, and false if the others reject it.
fn joins(server: &mut Server, settings: Settings<'_>) -> bool {
    if server.is_running() {
        server.kill();
    }
    server.configure(settings);
    let before = server.output().len();
    server.launch();
    // Only its own connections count: members also probe it, and then always require serverAuth.
    let is_rejection = |line: &str| line.contains("at this address failed: the peer rejected this server");
    let is_rejected = || server.output()[before..].lines().any(is_rejection);
    wait_until("the server joins or is rejected", || server.mode().is_some() || is_rejected());
    server.mode().is_some()
}

fn joins_with(server: &mut Server, tls_files: &TlsFiles, identity: &Identity) -> bool {
    tls_files.write("other.pem", &identity.pem);
    joins(server, &[(KEY_STORE, &tls_files.path("other.pem"))])
}

fn set_pattern(ensemble: &mut Ensemble, pattern: &str) {
    for member in &mut ensemble[..UNLISTED] {
        // A server that has just started rewrites its configuration file, and may overwrite the change.
        while !member.has_logged(&[PATTERN, "changed from"]) {
            let before = member.output().len();
            member.reconfigure(&[(PATTERN, pattern)]);
            wait_until("the configuration is reloaded", || member.output()[before..].contains(" changed"));
        }
    }
}

/// Makes server 4 a member with this entry.
fn add(ensemble: &Ensemble, line: &str) {
    let mut client = Client::connect(ensemble[0].addr());
    client.auth("digest", b"super:admin").unwrap();
    let change = Reconfig { joining: Some(line), ..Reconfig::default() };
    wait_until("the server is added", || client.reconfig(&change).is_ok());
}

#[test]
fn an_unlisted_server_needs_a_server_certificate_for_its_address() {
    let tls_files = TlsFiles::new();
    let (ca, mut ensemble) = (&tls_files.ca, start_with_tls(&tls_files, &[]));
    for (what, identity) in [
        ("no serverAuth", ca.issue_client_only("app", &["localhost", "127.0.0.1"])),
        ("no host", ca.issue_for("an application", &[])),
        ("another address", ca.issue_for("app", &["127.0.0.2"])),
        ("a wildcard that covers no member", ca.issue_for("app", &["*.apps.test"])),
    ] {
        assert!(!joins_with(&mut ensemble[UNLISTED], &tls_files, &identity), "{what}");
    }
    for host in ["localhost", "127.0.0.1"] {
        assert!(joins_with(&mut ensemble[UNLISTED], &tls_files, &ca.issue_for("zk4", &[host])), "{host}");
    }
    let leader = &ensemble[ensemble.leader()];
    leader.assert_logged(&["WARN", "a server that is not a member has connected", "CN=zk4"]);
}

#[test]
fn without_host_name_verification_a_client_certificate_is_still_no_server() {
    let tls_files = TlsFiles::new();
    let mut ensemble = start_with_tls(&tls_files, &[("ssl.quorum.hostnameVerification", "false")]);
    for at in [UNLISTED, 2] {
        let ca = &tls_files.ca;
        assert!(!joins_with(&mut ensemble[at], &tls_files, &ca.issue_client_only("an application", &[])), "{at}");
        assert!(joins_with(&mut ensemble[at], &tls_files, &ca.issue_for("a server", &[])), "{at}");
    }
}

#[test]
fn the_pattern_decides_for_members_and_unlisted_servers() {
    let tls_files = TlsFiles::new();
    tls_files.write("server.pem", &tls_files.ca.issue_for("zk", &["127.0.0.1", "zk1.test"]).pem);
    let (ca, mut ensemble) = (&tls_files.ca, start_with_tls(&tls_files, &[]));
    let client_only = ca.issue_client_only("zk3", &["127.0.0.1", "zk3.test"]);
    assert!(joins_with(&mut ensemble[2], &tls_files, &client_only), "a member that earlier releases admit");
    ensemble[0].wait_for("lacks the extended key usage serverAuth: replace it");

    set_pattern(&mut ensemble, r"zk[0-9][.]test");
    assert!(!joins_with(&mut ensemble[2], &tls_files, &client_only));
    for at in [2, UNLISTED] {
        let application = ca.issue_for("zk3.test", &["127.0.0.1", "zk3.test.apps.test"]);
        assert!(!joins_with(&mut ensemble[at], &tls_files, &application), "{at}");
    }
    assert!(joins_with(&mut ensemble[UNLISTED], &tls_files, &ca.issue_for("zk4", &["ZK4.test"])), "any address");
}

#[test]
fn servers_with_a_certificate_for_each_role_are_admitted_by_name() {
    const CLIENT_STORE: &str = "ssl.quorum.client.keyStore.location";
    let (files, clients) = (TlsFiles::new(), CertificateAuthority::new("clients"));
    files.write("server.pem", &files.ca.issue_server_only("zk").pem);
    files.write("client.pem", &clients.issue_client_only("zk", &["127.0.0.1"]).pem);
    files.write("clients-ca.pem", &clients.pem());
    let [client, clients_ca, other] = ["client.pem", "clients-ca.pem", "other.pem"].map(|name| files.path(name));
    let settings = [
        (CLIENT_STORE, &*client),
        ("ssl.quorum.server.trustStore.location", &clients_ca),
        ("sslQuorumReloadCertFiles", "true"),
    ];
    let mut ensemble = start_with_tls(&files, &settings);
    assert!(!ensemble[0].has_logged(&["serverAuth"]), "{}", ensemble[0].output());

    assert!(!joins(&mut ensemble[UNLISTED], &[]), "it could be an application");
    files.write("other.pem", &clients.issue_client_only("app", &["app.test"]).pem);
    assert!(!joins(&mut ensemble[2], &[(CLIENT_STORE, &other)]), "another host");
    ensemble[2].assert_logged(&[CLIENT_STORE, "ssl.quorum.clientHostnameVerification=false"]);
    files.write("other.pem", &files.ca.issue("zk").pem);
    ensemble[2].wait_for("issued by a CA in ssl.quorum.server.trustStore.location");
    assert!(joins(&mut ensemble[2], &[(CLIENT_STORE, &client)]));

    set_pattern(&mut ensemble, "127[.]0[.]0[.]1");
    assert!(joins(&mut ensemble[UNLISTED], &[]));

    let expired = clients.intermediate("issuing", -1);
    files.write("client.pem", &(expired.issue_client_only("zk", &["127.0.0.1"]).pem + &expired.pem()));
    let expiry = "(CN=issuing,O=Example) for TLS with servers expired";
    assert!(ensemble[0].wait_for(expiry).contains(CLIENT_STORE));
    wait_until("srvr warns", || ringkeeper(&[&"status", &ensemble.hosts()]).out.contains("could not rejoin"));
    assert!(ringkeeper(&[&"doctor", &"--json", &"--writes", &"0", &ensemble[0].config_file()]).out.contains(expiry));
}

#[test]
fn link_is_closed_when_its_id_is_reassigned_to_another_host() {
    let tls_files = TlsFiles::new();
    let mut ensemble = start_with_tls(&tls_files, &[]);
    assert!(joins(&mut ensemble[UNLISTED], &[]));
    add(&ensemble, &ensemble.line(UNLISTED).replace("127.0.0.1", "127.0.0.2"));
    ensemble[UNLISTED].wait_until_without_leader();
    ensemble[ensemble.leader()].wait_for("disconnecting a peer that does not match its new entry");
}

#[test]
fn only_members_may_use_plaintext_during_a_migration() {
    let tls_files = TlsFiles::new();
    let mut ensemble = start_with_tls(&tls_files, &[("portUnification", "true")]);
    assert!(!joins(&mut ensemble[UNLISTED], &[("sslQuorum", "false")]));
    assert!(joins(&mut ensemble[2], &[("sslQuorum", "false")]));
}

#[test]
fn client_password_does_not_authenticate_a_peer() {
    const MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let files = tempfile::tempdir().unwrap();
    let jaas = |user: &str| {
        let text = format!(
            "Server {{ {MODULE} user_app=\"app\" user_both=\"both\"; }};\n\
             QuorumServer {{ {MODULE} user_zk=\"zk\" user_zk4=\"zk4\" user_both=\"both\"; }};\n\
             QuorumLearner {{ {MODULE} username=\"{user}\" password=\"{user}\"; }};\n"
        );
        fs::write(files.path().join(user), text).unwrap();
        files.path().join(user).display().to_string()
    };
    // The second step of a migration: members need not authenticate yet.
    let mut ensemble = start(&[&SASL[..2], &[(JAAS, &*jaas("zk"))]].concat(), None);
    for user in ["app", "both"] {
        assert!(!joins(&mut ensemble[UNLISTED], &[(JAAS, &jaas(user))]), "{user}");
    }
    assert!(joins(&mut ensemble[UNLISTED], &[(JAAS, &jaas("zk4"))]));
    assert!(!joins(&mut ensemble[UNLISTED], &[("quorum.auth.learnerRequireSasl", "false")]));
    assert!(!joins(&mut ensemble[2], &[(JAAS, &jaas("both"))]));
}

#[test]
fn a_new_server_catches_up_with_its_own_kerberos_principal() {
    let principals = [
        "zkquorum/127.0.0.1",
        "learner/127.0.0.1",
        "learner/localhost",
        "learner/127.0.0.2",
        "HTTP/localhost",
        "learner",
    ];
    let Some(realm) = Realm::start(&principals) else { return };
    let jaas = |principal: &str| {
        let (server, learner) = (realm.module(principals[0]), realm.module(principal));
        let text = format!("QuorumServer {{ {server} }};\nQuorumLearner {{ {learner} }};\n");
        // Server 1 relies on the default realm.
        [text.replace(&format!("@{REALM}"), ""), text].map(|text| {
            let path = realm.path().join(format!("{}-{}.conf", principal.replace('/', "-"), text.len()));
            fs::write(&path, text).unwrap();
            path.display().to_string()
        })
    };
    let [without_realm, member] = jaas(principals[1]);
    let settings = [(JAAS, &*member), ("quorum.auth.kerberos.servicePrincipal", "zkquorum/_HOST")];
    let mut ensemble = start(&[SASL, &settings].concat(), Some(&realm));
    let joins_as = |ensemble: &mut Ensemble, principal| joins(&mut ensemble[UNLISTED], &[(JAAS, &jaas(principal)[1])]);
    for other in ["learner/127.0.0.2", "HTTP/localhost", "learner"] {
        assert!(!joins_as(&mut ensemble, other), "{other}");
    }
    assert!(joins_as(&mut ensemble, "learner/localhost"));
    assert!(joins(&mut ensemble[0], &[(JAAS, &without_realm)]));

    set_pattern(&mut ensemble, r"127[.]0[.]0[.][12]");
    assert!(!joins_as(&mut ensemble, "learner/localhost"));
    assert!(joins_as(&mut ensemble, "learner/127.0.0.2"));
    add(&ensemble, &ensemble.line(UNLISTED));
    ensemble[ensemble.leader()].wait_for("does not match its new entry");
    assert!(joins_as(&mut ensemble, principals[1]));
}

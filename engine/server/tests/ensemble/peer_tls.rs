//! Tests TLS between servers: switching an ensemble to it under load, servers that the others refuse, and renewed certificates.

use crate::support::ensemble::{Ensemble, Plan};
use crate::support::load::{Load, check};
use crate::support::pki::{CertificateAuthority, TlsFiles};
use crate::support::wait_until;

#[test]
fn rolling_migration_to_quorum_tls_works_under_load() {
    let tls_files = TlsFiles::new();
    let (key, trust) = (tls_files.path("server.pem"), tls_files.path("ca.pem"));
    let mut ensemble = Ensemble::start();
    let settled = Load::moving(&ensemble.addrs(), 3, "", 0);
    let files = [("ssl.quorum.keyStore.location", &*key), ("ssl.quorum.trustStore.location", &*trust)];
    let both = [&files[..], &[("portUnification", "true")]].concat();
    for step in [&both[..], &[("sslQuorum", "true")], &[("portUnification", "false")]] {
        for at in 0..3 {
            settled.progress(200);
            ensemble[at].stop();
            ensemble[at].configure(step);
            settled.progress(200);
            ensemble[at].restart();
        }
    }
    settled.progress(200);
    assert!(check(&ensemble, [settled]) > 0, "a server that stops ends its connections");
    for server in ensemble.iter() {
        let output = server.output();
        let links: Vec<&str> = output.lines().filter(|line| line.contains("link is up")).collect();
        assert!(links[0].contains("tls=false"), "{}", links[0]);
        // The links of its last start are among the last ones, and there are two.
        assert!(links[links.len() - 2..].iter().all(|line| line.contains("tls=true")), "{links:#?}");
    }
}

/// Restarts server `odd` with these settings. It must log `own_message`, and server `other` must log `message`.
fn assert_rejected(
    ensemble: &mut Ensemble,
    odd: usize,
    settings: &[(&str, &str)],
    own_message: &str,
    (other, message): (usize, &str),
) {
    ensemble[odd].stop();
    ensemble[odd].configure(settings);
    // A server repeats a complaint only after a while: a restart of `other` makes it log this one at once.
    ensemble[other].stop();
    ensemble[other].restart();
    let before = [odd, other].map(|at| ensemble[at].output().len());
    ensemble[odd].launch();
    for (at, what, before) in [(odd, own_message, before[0]), (other, message, before[1])] {
        wait_until(what, || ensemble[at].output()[before..].contains(what));
    }
    assert_eq!(ensemble[odd].mode(), None, "it has no leader");
}

#[test]
fn rejected_peer_certificates_are_logged_on_both_sides_until_replaced() {
    let tls_files = TlsFiles::new();
    let [good, trust, foreign, elsewhere] =
        ["server.pem", "ca.pem", "foreign.pem", "elsewhere.pem"].map(|name| tls_files.path(name));
    let settings = [
        ("sslQuorum", "true"),
        ("ssl.quorum.keyStore.location", &*good),
        ("ssl.quorum.trustStore.location", &*trust),
        ("sslQuorumReloadCertFiles", "true"),
        // An empty value must not turn the check off.
        ("ssl.quorum.hostnameVerification", ""),
    ];
    let mut ensemble = Ensemble::of(&Plan { settings: &settings, ..Plan::default() });

    tls_files.write("foreign.pem", &CertificateAuthority::new("foreign").issue("server").pem);
    let own_message = "rejected this server's certificate";
    let message = (0, "UnknownIssuer: the peer's certificate was issued by an untrusted CA");
    assert_rejected(&mut ensemble, 2, &[("ssl.quorum.keyStore.location", &foreign)], own_message, message);
    // Another file, by SIGHUP.
    ensemble[2].reconfigure(&[("ssl.quorum.keyStore.location", &good)]);
    ensemble[2].wait_until_serving();

    tls_files.write("elsewhere.pem", &tls_files.ca.issue_for("server", &["zk9.example.com"]).pem);
    let own_message = "does not match the host";
    let message = (0, "for DnsName(\"zk9.example.com\"), but server 3 is at 127.0.0.1:");
    assert_rejected(&mut ensemble, 2, &[("ssl.quorum.keyStore.location", &elsewhere)], own_message, message);
    ensemble[0].assert_logged(&["but server 3 is at", "ostnameVerification=false"]);
    // The same file with new contents: the server notices the change.
    tls_files.write("elsewhere.pem", &tls_files.ca.issue("server").pem);
    ensemble[2].wait_until_serving();

    let both = [("sslQuorum", "false"), ("portUnification", "true")];
    let message = (0, "the peer does not use TLS, which this server requires");
    assert_rejected(&mut ensemble, 2, &both, "it requires TLS", message);
    ensemble[2].stop();
    ensemble[2].configure(&[("sslQuorum", "true"), ("portUnification", "false")]);
    ensemble[2].restart();

    let message = (1, "closed the connection during the TLS handshake");
    let own_message = "the peer uses TLS, but this server does not";
    assert_rejected(&mut ensemble, 0, &[("sslQuorum", "false")], own_message, message);
    ensemble[0].stop();
    ensemble[0].configure(&[("sslQuorum", "true")]);
    ensemble[0].restart();
    ensemble.wait_until_equal();

    ensemble[1].reconfigure(&[("sslQuorum", "false"), ("ssl.quorum.keyStore.location", "/nowhere")]);
    for output in [
        "TLS between servers cannot be enabled or disabled without a restart",
        "ssl.quorum.keyStore.location=/nowhere needs a restart",
    ] {
        wait_until(output, || ensemble[1].has_logged(&[output]));
    }
}

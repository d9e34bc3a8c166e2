//! Tests a rolling restart while the servers resolve each other's names to outdated addresses, as pods do behind a DNS
//! cache. Each server has a network namespace and a hosts file of its own.

use crate::support::client::Client;
use crate::support::ensemble::{Ensemble, HOLD, Plan};
use crate::support::network::Network;
use crate::support::pki::TlsFiles;
use crate::support::server::{Settings, checked};
use crate::support::{skipped, wait_until};
use std::ffi::CString;
use std::fs;
use std::ptr::null;

const JAAS: &str = r#"
QuorumServer { org.apache.zookeeper.server.auth.DigestLoginModule required user_zk="secret"; };
QuorumLearner { org.apache.zookeeper.server.auth.DigestLoginModule required username="zk" password="secret"; };
"#;

/// Makes this file `/etc/hosts` for the processes that this thread starts from now on.
fn use_hosts_file(path: &str) {
    let path = CString::new(path).unwrap();
    ringkeeper_test_harness::volume::isolate_mounts().unwrap();
    // SAFETY: the strings outlive the call.
    unsafe {
        checked(libc::mount(path.as_ptr(), c"/etc/hosts".as_ptr(), null(), libc::MS_BIND, null())).unwrap();
    }
}

fn rolling_restart(test: &str, settings: Settings<'_>) {
    let Ok(network) = Network::new(3).inspect_err(|why| skipped(test, why)) else { return };
    let settings = [HOLD, settings].concat();
    let mut ensemble = Ensemble::prepare(&Plan { settings: &settings, network: Some(&network), ..Plan::default() });
    let files = tempfile::tempdir().unwrap();
    let hosts_file = |at: usize| files.path().join(at.to_string()).display().to_string();
    let name = |at: usize| format!("zk{}.zk.test", at + 1);
    let ip = |at: usize| network.addresses(at).1.ip().to_string();
    let current = |at: usize| format!("{} {}\n", ip(at), name(at));
    // No interface has these addresses, so attempts to connect time out.
    let outdated = |at: usize| format!("10.78.2.{} {}\n", 100 + at, name(at));
    for at in 0..3 {
        ensemble[at].members = (0..3).fold(ensemble[at].members.clone(), |all, at| all.replace(&ip(at), &name(at)));
        fs::write(hosts_file(at), [current(0), current(1), current(2)].concat()).unwrap();
        use_hosts_file(&hosts_file(at));
        ensemble[at].launch();
    }
    ensemble.wait_until_serving();

    // From now on, only servers 2 and 3 themselves know their addresses. For server 3, the name of 2 does not exist.
    fs::write(hosts_file(0), [current(0), outdated(1), outdated(2)].concat()).unwrap();
    fs::write(hosts_file(1), [current(0), current(1), outdated(2)].concat()).unwrap();
    fs::write(hosts_file(2), [current(0), current(2)].concat()).unwrap();
    let mut restarted_at = 0;
    for at in [2, 1] {
        ensemble[at].stop();
        restarted_at = ensemble[at].output().len();
        use_hosts_file(&hosts_file(at));
        ensemble[at].restart();
    }
    wait_until("servers 2 and 3 have a link", || {
        ensemble[1].output()[restarted_at..]
            .lines()
            .any(|line| line.contains("link is up") && line.contains("server=3"))
    });
    ensemble[0].stop();
    let leader = ensemble.leader();
    Client::connect(ensemble[leader].addr()).create("/written", b"", 0).unwrap();
}

#[test]
fn restarted_servers_find_each_other_before_dns_does() {
    rolling_restart("restarted_servers_find_each_other_before_dns_does", &[]);
}

#[test]
fn a_wildcard_certificate_and_sasl_need_no_current_dns() {
    let tls_files = TlsFiles::new();
    tls_files.write("server.pem", &tls_files.ca.issue_for("zk", &["*.zk.test"]).pem);
    tls_files.write("jaas.conf", JAAS);
    let [key, trust, jaas] = ["server.pem", "ca.pem", "jaas.conf"].map(|name| tls_files.path(name));
    let settings = [
        ("reconfigEnabled", "true"),
        ("quorumListenOnAllIPs", "true"),
        ("sslQuorum", "true"),
        ("ssl.quorum.keyStore.location", &key),
        ("ssl.quorum.trustStore.location", &trust),
        ("java.security.auth.login.config", &jaas),
        ("quorum.auth.enableSasl", "true"),
        ("quorum.auth.learnerRequireSasl", "true"),
        ("quorum.auth.serverRequireSasl", "true"),
    ];
    rolling_restart("a_wildcard_certificate_and_sasl_need_no_current_dns", &settings);
}

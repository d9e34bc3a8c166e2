//! Tests identities of clients by other means than SASL and certificates, on both kinds of server.

use crate::support::client::Client;
use crate::support::server::{Server, Settings, Target};
use crate::support::wire::{Acl, Dec, Enc, op};

/// Runs `what` on each kind of server that is installed; the results must be the same.
fn on_both(test: &str, settings: Settings<'_>, what: impl Fn(&Server) -> Vec<String>) {
    let own = what(&Server::start(Target::Ringkeeper, settings));
    if Target::ZooKeeper.is_available(test) {
        assert_eq!(own, what(&Server::start(Target::ZooKeeper, settings)));
    }
}

/// Returns the identity in the only entry of a node's ACL.
fn owner(client: &mut Client, path: &str) -> String {
    let body = client.call(op::GET_ACL, Enc::new().str(path)).unwrap();
    let mut fields = Dec(&body);
    let (entries, _perms) = (fields.i32().unwrap(), fields.i32().unwrap());
    assert_eq!(entries, 1);
    format!("{}:{}", fields.str().unwrap(), fields.str().unwrap())
}

#[test]
fn passwords_are_hashed_with_the_configured_digest_algorithm() {
    for algorithm in ["SHA-256", "sha-512", "MD5"] {
        on_both("passwords_are_hashed", &[("DigestAuthenticationProvider.digestAlg", algorithm)], |server| {
            let mut client = Client::connect(server.addr());
            client.auth("digest", b"app:p\xc3\xa4ssword").unwrap();
            client.create_acl("/mine", b"", &[Acl::new(31, "auth", "")], 0).unwrap();
            let other = Client::connect(server.addr()).get("/mine", false).map(drop);
            vec![owner(&mut client, "/mine"), format!("{other:?}")]
        });
    }
}

#[test]
fn digest_authentication_can_be_disabled() {
    on_both("digest_authentication_can_be_disabled", &[("DigestAuthenticationProvider.enabled", "false")], |server| {
        let mut client = Client::connect(server.addr());
        let by_name = client.create_acl("/mine", b"", &[Acl::new(31, "digest", "app:aGFzaA==")], 0);
        vec![format!("{by_name:?}"), format!("{:?}", client.auth("digest", b"app:password"))]
    });
}

#[test]
fn ensemble_auth_scheme_checks_the_ensemble_name() {
    let provider = ("authProvider.ensemble", "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider");
    on_both("ensemble_auth_scheme", &[provider, ("ensembleAuthName", "orders, orders-eu")], |server| {
        let output = |name: &[u8]| {
            let mut client = Client::connect(server.addr());
            format!("{:?}, then {:?}", client.auth("ensemble", name), client.exists("/", false).map(drop))
        };
        [&b"orders"[..], b"orders-eu", b"", b"billing"].into_iter().map(output).collect()
    });
    let server = Server::start(Target::Ringkeeper, &[("ensembleAuthName", "orders")]);
    assert!(Client::connect(server.addr()).auth("ensemble", b"billing").is_err());
    server.wait_for("client authentication failed (ensemble): the client asked for another ensemble: \"billing\"");
}

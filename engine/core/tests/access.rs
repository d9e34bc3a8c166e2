//! ACLs and required logins: clients learn nothing about data that they may not read.

use crate::support::{Read, Server, auth, connect_request, create, get, list, reads_of, set};
use ringkeeper_core::acl::Id;
use ringkeeper_core::authentication::Authentication;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::ids::ConnId;
use ringkeeper_core::jute::{AclItem, List, Request, SetWatches, append_request};
use ringkeeper_core::memory::Pressure;
use ringkeeper_core::replica::ReplicaConfig;
use ringkeeper_core::sasl::{Answer, Exchange, Mechanism, NameRules, Sasl};
use std::borrow::Cow;
use std::sync::Arc;

const NO_AUTH: i32 = ErrorCode::NoAuth.wire();

fn login() -> Request<'static> {
    auth("digest", b"u:pw")
}

/// Creates a node that only its creator may read, or change.
fn create_closed(server: &mut Server, owner: ConnId, path: &str, data: &[u8]) {
    server.call(owner, &login()).unwrap();
    let Request::Create(mut new) = create(path, data, 0) else { unreachable!("it creates") };
    let own = [AclItem { perms: 31, scheme: Some("auth".into()), id: Some("".into()) }];
    new.acl = Some(list(&own));
    server.call(owner, &Request::Create(new)).unwrap();
}

#[test]
fn set_watches_sends_no_events_for_znodes_the_client_may_not_read() {
    let mut server = Server::start();
    let (owner, other) = (server.client(), server.client());
    create_closed(&mut server, owner, "/closed", b"1");
    let (path, nothing) = ([Cow::Borrowed("/closed")], List::new(&[]));
    let none = SetWatches {
        relative_zxid: 0,
        data: nothing,
        exist: nothing,
        child: nothing,
        persistent: nothing,
        persistent_recursive: nothing,
    };
    for watches in [
        SetWatches { data: list(&path), ..none.clone() },
        SetWatches { exist: list(&path), ..none.clone() },
        SetWatches { child: list(&path), ..none },
    ] {
        let events = |server: &mut Server, client| {
            server.send(client, -8, &Request::SetWatches(watches.clone()));
            server.iterate();
            server.reads(client).iter().filter(|read| matches!(read, Read::Event { .. })).count()
        };
        assert_eq!((events(&mut server, owner), events(&mut server, other)), (1, 0), "{watches:?}");
    }
}

#[test]
fn requests_pipelined_before_required_authentication_are_rejected() {
    let authentication = Authentication { required_schemes: vec!["digest".to_owned()], ..Authentication::default() };
    let frontend = FrontendConfig { authentication, ..FrontendConfig::default() };
    let mut server = Server::start_with(ReplicaConfig::default(), frontend);
    for early in [get("/zookeeper", false), Request::AddWatch { path: "/".into(), mode: 1 }] {
        let conn = server.open();
        let mut bytes = connect_request(0, 0, &[0; 16], None);
        append_request(&mut bytes, 1, &early);
        server.receive(conn, &bytes);
        server.sync();
        let sent = server.sent.remove(&conn).unwrap();
        let refused = ErrorCode::SessionClosedRequireSaslAuth.wire();
        assert!(matches!(reads_of(&sent[40..])[..], [Read::Reply { xid: 1, err, .. }] if err == refused), "{early:?}");
        assert!(server.closed.contains(&conn));
    }
    let conn = server.open();
    let mut bytes = connect_request(0, 0, &[0; 16], None);
    append_request(&mut bytes, -4, &login());
    append_request(&mut bytes, 1, &get("/zookeeper", false));
    server.receive(conn, &bytes);
    server.sync();
    let sent = server.sent.remove(&conn).unwrap();
    assert!(matches!(reads_of(&sent[40..])[..], [Read::Reply { err: 0, .. }, Read::Reply { xid: 1, err: 0, .. }]));
}

#[test]
fn memory_pressure_errors_do_not_leak_the_length_of_protected_data() {
    let mut server = Server::start();
    let (owner, other) = (server.client(), server.client());
    create_closed(&mut server, owner, "/closed", b"123");
    server.limit_memory(|limits| limits.pressure = Pressure::Severe);
    for data in [&b"12"[..], b"123", b"1234"] {
        assert_eq!(server.call(other, &set("/closed", data, -1)), Err(NO_AUTH));
    }
    assert_eq!(server.call(owner, &set("/closed", b"1234", -1)), Err(ErrorCode::ThrottledOp.wire()));
}

#[test]
fn schemes_without_a_provider_prove_nothing() {
    let mut server = Server::start();
    for scheme in ["world", "super", "auth", "sasl", "x509", "", "Digest"] {
        let client = server.client();
        assert_eq!(server.call(client, &auth(scheme, b"a:b")), Err(ErrorCode::AuthFailed.wire()), "{scheme}");
    }
    let client = server.client();
    server.call(client, &auth("ip", b"")).unwrap();
}

#[test]
fn enforcement_lets_a_new_connection_log_in() {
    let mut server = Server::start();
    let (used, new) = (server.client(), server.client());
    server.call(used, &get("/", false)).unwrap();
    let required_schemes = vec!["digest".to_owned()];
    server.frontend.set_authentication(Authentication { required_schemes, ..Authentication::default() });
    server.call(new, &login()).unwrap();
    server.call(new, &get("/", false)).unwrap();
    assert_eq!(server.closed, [used]);
}

#[test]
fn unchanged_enforcement_does_not_close_a_login_of_several_steps() {
    let rules = Authentication { required_schemes: vec!["digest".to_owned()], ..Authentication::default() };
    let mut server = Server::start();
    server.frontend.set_authentication(rules.clone());
    let client = server.client();
    server.call(client, &auth("ip", b"")).unwrap();
    server.frontend.set_authentication(rules);
    server.call(client, &login()).unwrap();
    assert_eq!(server.closed, []);
}

/// Some clients log in again and again until the server refuses.
#[test]
fn repeated_sasl_attempts_without_configured_users_close_the_connection() {
    let mut server = Server::start();
    let client = server.client();
    let token = Request::Sasl { token: Some(b"") };
    let answered = (1..100).take_while(|_| server.call(client, &token).is_ok()).count();
    assert_eq!(answered, 8);
    assert_eq!(server.closed, [client]);
    assert!(server.frontend.take_auth_failures()[0].why.contains("has no users"));
}

/// A mechanism whose first token is the user's name, and which must not run on the event loop.
#[derive(Debug)]
struct Blocking;

impl Mechanism for Blocking {
    fn begin(&self, _: String) -> Box<dyn Exchange> {
        Box::new(Blocking)
    }
}

impl Exchange for Blocking {
    fn step(&mut self, token: &[u8]) -> Result<Answer, String> {
        Ok(Answer { token: None, principal: Some(String::from_utf8_lossy(token).into_owned()) })
    }

    fn may_block(&self) -> bool {
        true
    }
}

#[test]
fn requests_wait_for_a_login_that_the_driver_checks() {
    let mut server = Server::start();
    let (mechanism, names) = (Box::new(Blocking), NameRules::default());
    let sasl = Sasl { mechanism, names, any_user: None, allow_failed: false, secret: [0; 32] };
    let (sasl, super_users) = (Some(Arc::new(sasl)), vec![(Id::new("sasl", "boss"), 0)]);
    server.frontend.set_authentication(Authentication { sasl, super_users, ..Authentication::default() });
    let (owner, client) = (server.client(), server.client());
    create_closed(&mut server, owner, "/closed", b"x");
    server.send(client, 1, &Request::Sasl { token: Some(b"boss") });
    server.send(client, 2, &get("/closed", false));
    server.call(owner, &get("/closed", false)).unwrap();
    assert!(server.reads(client).is_empty());
    for step in server.frontend.take_sasl_steps() {
        server.frontend.finish_sasl_step(step.run());
    }
    server.sync();
    let replies = server.reads(client);
    assert!(
        matches!(replies[..], [Read::Reply { xid: 1, err: 0, .. }, Read::Reply { xid: 2, err: 0, .. }]),
        "{replies:?}"
    );
}

//! Visitors of the server's own pages: they see and change what a client with their identities could.

use crate::support::{Read, Server, auth, create, get, list, reads_of, set};
use ringkeeper_core::acl::{DigestAlgorithm, Id};
use ringkeeper_core::authentication::Authentication;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::ids::ConnId;
use ringkeeper_core::jute::{AclItem, Request, append_act_for_request, append_end_request};
use ringkeeper_core::replica::ReplicaConfig;

const NO_AUTH: i32 = ErrorCode::NoAuth.wire();

fn anna() -> Id {
    Id::new("digest", &DigestAlgorithm::Sha1.id(b"anna:secret"))
}

fn somebody() -> Id {
    Id::new("ip", "10.0.0.7")
}

/// Creates /anna, which she alone may change and others may read, and /closed, which is hers alone.
fn nodes(server: &mut Server) -> ConnId {
    let owner = server.client();
    server.call(owner, &auth("digest", b"anna:secret")).unwrap();
    let entry = |perms, scheme: &'static str, id: &'static str| AclItem {
        perms,
        scheme: Some(scheme.into()),
        id: Some(id.into()),
    };
    for (path, others) in [("/anna", 1), ("/closed", 0)] {
        let Request::Create(mut new) = create(path, b"1", 0) else { unreachable!("it creates") };
        let entries = [entry(31, "auth", ""), entry(others, "world", "anyone")];
        new.acl = Some(list(&entries));
        server.call(owner, &Request::Create(new)).unwrap();
    }
    owner
}

#[test]
fn console_user_sees_what_a_client_would() {
    let mut server = Server::start();
    let owner = nodes(&mut server);
    server.call(owner, &get("/anna", true)).unwrap();
    let seen = |path: &str, who: Id| server.frontend.visible(&server.tree, path, &[who]);
    for (path, refusal) in [("/closed", ErrorCode::NoAuth), ("/nothing", ErrorCode::NoNode)] {
        assert_eq!(seen(path, somebody()).map(drop), Err(refusal));
    }
    let name = |who| seen("/anna", who).unwrap().acl[0].id.clone().unwrap().into_owned();
    assert_eq!((name(somebody()), name(anna())), ("anna:x".to_owned(), DigestAlgorithm::Sha1.id(b"anna:secret")));
    let node = seen("/closed", anna()).unwrap();
    assert_eq!((node.data, node.stat.data_length), (Some(&b"1"[..]), 1));
    assert_eq!(["/anna", "/closed"].map(|path| server.frontend.some_watchers(path, 9).len()), [1, 0]);
}

#[test]
fn console_user_without_required_authentication_sees_nothing() {
    let authentication = Authentication { required_schemes: vec!["digest".to_owned()], ..Authentication::default() };
    let frontend = FrontendConfig { authentication, ..FrontendConfig::default() };
    let server = Server::start_with(ReplicaConfig::default(), frontend);
    let seen = |who| server.frontend.visible(&server.tree, "/zookeeper", &[who]).map(|node| node.stat.version);
    assert_eq!((seen(somebody()), seen(anna())), (Err(ErrorCode::SessionClosedRequireSaslAuth), Ok(0)));
}

#[test]
fn connection_acting_for_a_console_user_has_only_that_users_permissions() {
    let mut server = Server::start();
    nodes(&mut server);
    for (who, outcome) in [(somebody(), Err(NO_AUTH)), (anna(), Ok(()))] {
        let conn = server.frontend.open_own(server.now);
        server.connect(conn, 0, &[0; 16]);
        server.sync();
        server.connected(conn);
        let mut bytes = Vec::new();
        append_act_for_request(&mut bytes, 1, "10.0.0.7:80".parse().unwrap(), &[who]);
        server.receive(conn, &bytes);
        server.iterate();
        assert!(matches!(server.reads(conn)[..], [Read::Reply { xid: 1, err: 0, .. }]));
        assert_eq!(server.call(conn, &set("/anna", b"2", -1)).map(drop), outcome);
        let mut bytes = Vec::new();
        append_end_request(&mut bytes, 2);
        server.receive(conn, &bytes);
        server.iterate();
        let sent = server.sent.remove(&conn).unwrap();
        let unknown = ErrorCode::Unimplemented.wire();
        assert!(matches!(reads_of(&sent)[..], [Read::Reply { err, .. }] if err == unknown), "{:?}", reads_of(&sent));
    }
}

#[test]
fn ordinary_client_cannot_impersonate_a_user() {
    let mut server = Server::start();
    let owner = nodes(&mut server);
    let client = server.client();
    let mut bytes = Vec::new();
    append_act_for_request(&mut bytes, 1, "10.0.0.7:80".parse().unwrap(), &[anna(), Id::new("super", "")]);
    server.receive(client, &bytes);
    server.iterate();
    let told = server.reads(client);
    assert!(matches!(told[..], [Read::Reply { xid: 1, err, .. }] if err != 0), "{told:?}");
    assert!(server.closed.contains(&client) || server.call(client, &set("/anna", b"2", -1)) == Err(NO_AUTH));
    assert!(server.call(owner, &set("/anna", b"3", -1)).is_ok());
}

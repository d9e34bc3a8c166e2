//! A session ID is not enough to resume a session, and sessions survive an upgrade and a downgrade.

use super::upgrade::old_program;
use crate::support::client::{Client, ConnectError};
use crate::support::ensemble::{Ensemble, HOLD, Plan};
use crate::support::http::send_request;
use crate::support::program::ringkeeper;
use crate::support::server::{ADMIN, SUPER, Server, Target, ringkeeper_binary};
use crate::support::wire::ConnectRequest;
use crate::support::{TIMEOUT, wait_for};
use ringkeeper_core::ids::SessionId;
use ringkeeper_core::session::password;
use serde_json::json;

const EPHEMERAL: i32 = 1;
const SEQUENTIAL: i32 = 2;

fn plan_settings(local: &'static str) -> Vec<(&'static str, &'static str)> {
    // The owners send no pings.
    let timeout = ("maxSessionTimeout", "600000");
    [HOLD, &[timeout, ("localSessionsEnabled", local), ("localSessionsUpgradingEnabled", local)]].concat()
}

/// Opens a session with an ephemeral znode, which makes it global.
fn owner(server: &Server) -> Client {
    let request = ConnectRequest { timeout_ms: 600_000, ..ConnectRequest::default() };
    let mut client = Client::connect_with(server.addr(), &request).unwrap();
    client.create("/lock-", b"", EPHEMERAL | SEQUENTIAL).unwrap();
    client
}

#[test]
fn the_id_resumes_no_session_at_any_server_and_the_password_survives_a_restart() {
    for local in ["false", "true"] {
        let mut ensemble = Ensemble::of(&Plan { settings: &plan_settings(local), ..Plan::default() });
        let mut owners: Vec<Client> = ensemble.iter().map(owner).collect();
        for owner in &mut owners {
            let passwd = Some(password(SessionId(owner.session)).to_vec());
            let guess = ConnectRequest { passwd, ..owner.reattach_request() };
            assert!(ensemble.iter().all(|server| Client::connect_with(server.addr(), &guess).is_none()), "{local}");
            owner.create("/still-", b"", SEQUENTIAL).unwrap();
        }
        ensemble.kill_all();
        ensemble.launch_all();
        for (at, owner) in owners.iter().enumerate() {
            assert!(owner.reattach(ensemble[(at + 1) % 3].addr()).is_some(), "{local}");
        }
    }
}

#[test]
fn sessions_of_both_releases_are_resumed_at_both_during_an_upgrade_and_a_downgrade() {
    let Some(old) = old_program() else { return };
    for local in ["false", "true"] {
        let mut ensemble = Ensemble::prepare(&Plan { settings: &plan_settings(local), ..Plan::default() });
        ensemble.iter_mut().for_each(|server| server.program.clone_from(&old));
        ensemble.launch_all();
        let mut owners: Vec<Client> = ensemble.iter().map(owner).collect();
        for program in [&ringkeeper_binary(), &old] {
            for at in 0..3 {
                ensemble[at].stop();
                ensemble[at].program.clone_from(program);
                ensemble[at].restart();
                // Servers of both releases lead while both run.
                let mut wanted = vec![at, (at + 1) % 3];
                while !wanted.is_empty() {
                    ensemble.wait_until_serving();
                    let leader = ensemble.leader();
                    if wanted.contains(&leader) {
                        owners.extend(ensemble.iter().map(owner));
                        for (owner, server) in
                            owners.iter().flat_map(|owner| ensemble.iter().map(move |at| (owner, at)))
                        {
                            assert!(resumes(owner, server), "local: {local}, leader: {leader}, {}", server.addr());
                        }
                        wanted.retain(|at| *at != leader);
                    } else {
                        elect(&mut ensemble, wanted[0]);
                    }
                }
            }
            if *program != old {
                assert!(owners.iter().rev().take(3).all(|owner| !owner.has_derived_password()), "local: {local}");
            }
        }
    }
}

/// Returns false if the server rejects the session. Like a client library, it retries a connection that is only closed.
fn resumes(owner: &Client, server: &Server) -> bool {
    wait_for("a connect response", || match Client::try_connect(server.addr(), &owner.reattach_request(), TIMEOUT) {
        Err(ConnectError::NoResponse) => None,
        result => Some(result.is_ok()),
    })
}

/// Makes a follower the leader: it alone has the newest write when the leader is killed.
fn elect(ensemble: &mut Ensemble, at: usize) {
    let leader = ensemble.leader();
    let third = 3 - leader - at;
    ensemble[third].kill();
    Client::connect(ensemble[at].addr()).create("/newest-", b"", SEQUENTIAL).unwrap();
    ensemble[leader].kill();
    ensemble[third].launch();
    assert_eq!(ensemble.leader(), at);
    ensemble[leader].restart();
}

#[test]
fn the_console_closes_local_and_global_sessions_without_showing_their_passwords() {
    let settings = [&plan_settings("true")[..], &[ADMIN, SUPER, ("admin.console.write", "true")]].concat();
    let ensemble = Ensemble::of(&Plan { settings: &settings, ..Plan::default() });
    let (admin, mut cookie, mut token) = (ensemble[0].admin(), String::new(), "none".to_owned());
    let mut post = |route: &str, body: serde_json::Value| {
        let body = body.to_string();
        let head =
            format!("Host: {admin}\r\nCookie: {cookie}\r\nX-Console-Token: {token}\r\nContent-Type: application/json");
        let response = send_request(
            admin,
            format!("POST /console/api/{route} HTTP/1.0\r\n{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()),
        );
        if let Some(new) = response.header("Set-Cookie") {
            cookie = new.split(';').next().unwrap().to_owned();
            token = response.json()["token"].as_str().unwrap().to_owned();
        }
        response.json()
    };
    post("visit", json!({}));
    post("login", json!({"scheme": "digest", "user": "super", "password": "admin"}));
    for client in [Client::connect(ensemble[0].addr()), owner(&ensemble[0])] {
        assert!(!client.has_derived_password());
        assert_eq!(post("end-session", json!({"id": SessionId(client.session).to_string()})), json!({}));
        assert!(client.reattach(ensemble[0].addr()).is_none());
    }
}

#[test]
fn finalize_fails_on_a_standalone_server_without_permission() {
    let server = Server::start(Target::Ringkeeper, &[]);
    let output = ringkeeper(&[&"members", &"-s", &server.addr().to_string(), &"finalize"]);
    assert!(output.status == Some(1) && output.err.contains("super user"), "{output:?}");
}

#[test]
fn an_export_counts_the_sessions_that_expire_and_no_tool_prints_a_password() {
    let mut server = Server::start(Target::Ringkeeper, &[]);
    let client = owner(&server);
    server.stop();
    let (data, to) = (server.data_dir(), tempfile::tempdir().unwrap());
    let export = ringkeeper(&[&"export", &data, &to.path(), &"--json"]);
    assert!(export.err.contains("1 of 1 sessions have random passwords"), "{export:?}");
    assert!(export.out.contains("\"sessions_that_expire\":1"), "{export:?}");
    let hex: String = client.passwd.iter().map(|byte| format!("{byte:02x}")).collect();
    let numbers = format!("{:?}", client.passwd).replace(' ', "");
    for tool in ["log", "snapshot"] {
        let dump = ringkeeper(&[&tool, &"dump", &data, &"--json"]).out;
        assert!(dump.contains(&SessionId(client.session).to_string()), "{dump}");
        assert!(!dump.contains(&hex) && !dump.contains(&numbers) && !dump.contains("passw"), "{dump}");
    }
}

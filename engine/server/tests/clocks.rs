//! A server whose wall clock is wrong: it notices, and does no harm when it leads.

use crate::support::client::Client;
use crate::support::ensemble::{Ensemble, HOLD, Plan};
use crate::support::program::{command, run};
use crate::support::server::{Server, Target};
use crate::support::{preload, wait_until};

/// Milliseconds that the node is to live: longer than the test, shorter than the clock is ahead.
const TTL: i64 = 600_000;
const WRONG: usize = 2;
const RIGHT: usize = 0;

/// Restarts the leader until `server` leads, or until it does not if `wanted` is false. Of equal servers the one with
/// the highest number leads.
fn lead(ensemble: &mut Ensemble, server: usize, wanted: bool) {
    for _ in 0..20 {
        let leader = ensemble.leader();
        if (leader == server) == wanted {
            return;
        }
        ensemble[leader].stop();
        ensemble[leader].restart();
        ensemble.wait_until_serving();
    }
    panic!("the leadership does not move");
}

#[test]
fn a_ttl_node_outlives_a_leader_whose_clock_is_an_hour_ahead() {
    let tmp = tempfile::tempdir().unwrap();
    let library = preload::compile("clock_ahead", tmp.path());
    let settings = [HOLD, &[("znode.container.checkIntervalMs", "200")]].concat();
    let mut ensemble = Ensemble::prepare(&Plan { settings: &settings, ..Plan::default() });
    ensemble[WRONG].environment.push(("LD_PRELOAD", library));
    ensemble.launch_all();
    wait_until("it notices", || {
        ensemble[WRONG].has_logged(&["this server's clock is 3600.0 s ahead of the majority of servers"])
    });
    wait_until("it is measured", || (3_599_000..3_601_000).contains(&ensemble[WRONG].metric("clock_difference_ms")));
    assert!(ensemble[RIGHT].metric("clock_difference_ms").abs() < 1_000);
    let warns =
        |server: usize| ensemble[server].try_query("srvr").contains("\nWarning: clock skew: the clock differs by 3");
    assert!(warns(WRONG) && !warns(RIGHT));

    lead(&mut ensemble, WRONG, false);
    Client::connect(ensemble[RIGHT].addr()).create_ttl("/lives", b"", TTL).unwrap();
    lead(&mut ensemble, WRONG, true);
    let mut client = Client::connect(ensemble[WRONG].addr());
    // The end of a short-lived node shows that the leader has searched for expired nodes.
    client.create_ttl("/brief", b"", 400).unwrap();
    wait_until("a brief one goes", || client.exists("/brief", false).is_err());
    assert!(client.exists("/lives", false).is_ok(), "its time is not over");
}

#[test]
fn a_backup_with_another_clock_tells_a_running_server_from_a_paused_one() {
    let (server, tmp) = (Server::start(Target::Ringkeeper, &[]), tempfile::tempdir().unwrap());
    Client::connect(server.addr()).create("/a", b"", 0).unwrap();
    wait_until("a heartbeat", || server.data_dir().join("lock").metadata().is_ok_and(|file| file.len() > 0));
    let library = preload::compile("clock_ahead", tmp.path());
    let backup =
        || run(command(&[&"backup", &server.data_dir(), &tmp.path().join("backup")]).env("LD_PRELOAD", &library));
    wait_until("a backup succeeds", || backup().status == Some(0));
    server.pause();
    let stale = backup();
    assert!(stale.status != Some(0) && stale.err.contains("does not respond"), "{stale:?}");
}

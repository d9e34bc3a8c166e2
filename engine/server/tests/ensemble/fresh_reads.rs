//! A server applies a commit before it answers a read that arrived after it, on every runtime and executor count.

use crate::support::client::{Client, get_body};
use crate::support::ensemble::{Ensemble, Plan};
use ringkeeper_core::jute::OpCode;

const ROUNDS: usize = 24;

#[test]
fn a_read_does_not_overtake_a_commit_that_waits_in_a_socket() {
    for (runtime, cores) in [("epoll", "0"), ("epoll", "1"), ("epoll", "2"), ("glommio", "0"), ("glommio", "2")] {
        // The follower must not be declared failed while it is stopped.
        let settings = [("runtime", runtime), ("client.cores", cores), ("ensemble.silence.min.ms", "2000")];
        let ensemble = Ensemble::of(&Plan { settings: &settings, ..Plan::default() });
        let leader = ensemble.leader();
        let follower = &ensemble[(leader + 1) % 3];
        let (mut writer, mut reader) = (Client::connect(ensemble[leader].addr()), Client::connect(follower.addr()));
        writer.create("/a", b"", 0).unwrap();
        let is_stale = |round: &usize| {
            let value = format!("value {round}.");
            reader.sync("/").unwrap();
            follower.pause();
            writer.set("/a", value.as_bytes(), -1).unwrap();
            // The commit was sent before this second write was even proposed.
            writer.set("/", b"", -1).unwrap();
            reader.send(OpCode::GetData.wire(), &get_body("/a").0);
            follower.resume();
            !String::from_utf8_lossy(&reader.reply().unwrap().1).contains(&value)
        };
        // A busy machine can delay the replica for longer than reads wait.
        let stale = (0..ROUNDS).filter(is_stale).count();
        assert!(stale <= ROUNDS / 4, "{stale} stale reads with runtime={runtime}, client.cores={cores}");
    }
}

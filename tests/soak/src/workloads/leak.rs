//! A client that creates znodes until memory pressure stops it, and keeps trying. It cleans up at the end.

use super::Crowd;
use crate::client::Client;
use crate::client::requests::{PERSISTENT, creation, delete};
use ringkeeper_protocol::error_code::ErrorCode;
use ringkeeper_protocol::jute::Request;

const DEPTH: usize = 32;

pub async fn run(crowd: &mut Crowd<'_>, bytes: usize) {
    let (root, context, data) = (crowd.root.clone(), crowd.context, vec![7; bytes]);
    let paths = |round: usize| (0..DEPTH).map(|number| format!("{root}/{round}-{number}")).collect::<Vec<_>>();
    let leak = async |client: &mut Client<'_>| {
        let mut rounds = 0;
        while !context.conditions.is_load_over() {
            let paths = paths(rounds);
            if pipeline(client, paths.iter().map(|path| Request::Create(creation(path, &data, PERSISTENT)))).await {
                rounds += 1;
            } else {
                client.think(50).await;
            }
        }
        for paths in (0..=rounds).map(paths) {
            while !pipeline(client, paths.iter().map(|path| delete(path))).await {}
        }
    };
    crowd.first(leak).await;
}

/// Sends [`DEPTH`] writes. Returns false if any was throttled or lost.
async fn pipeline(client: &mut Client<'_>, requests: impl Iterator<Item = Request<'_>>) -> bool {
    client.connect().await;
    requests.for_each(|request| client.send(&request));
    let mut is_done = true;
    for _ in 0..DEPTH {
        let Ok(reply) = client.reply().await else { return false };
        client.accept(&reply, &[ErrorCode::NodeExists, ErrorCode::NoNode]);
        is_done &= !reply.is(ErrorCode::ThrottledOp);
    }
    is_done
}

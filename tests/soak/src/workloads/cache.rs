//! Caches with a recursive watch. Each must get exactly the events of a burst of writes, in their order.

use super::{Crowd, catch_up};
use crate::client::requests::{PERSISTENT, create, delete, set};
use crate::client::watches::EventDigest;
use crate::client::{Client, Lost};
use crate::findings::Failure;
use ringkeeper_protocol::error_code::ErrorCode;
use ringkeeper_protocol::jute::{Request, WatcherEvent};

const RECURSIVE: i32 = 1;
const KEYS: u64 = 50;

pub async fn run(crowd: &mut Crowd<'_>, burst: usize) {
    let root = crowd.root.clone();
    while crowd.next_round(crowd.length / 6).await {
        let subscribed = crowd.each(async |client, _| subscribe(client, &root).await).await;
        let written = crowd.first(async |client| write_burst(client, &root, burst).await).await;
        if written.is_err() {
            // Writes with an unknown outcome must not fall into the next round.
            crowd.first(catch_up).await;
        }
        crowd.catch_up().await;
        let Ok(expected) = written else { continue };
        for (client, connection) in crowd.clients.iter().zip(subscribed) {
            let events = client.watches.events;
            if connection == Some(client.connections) && events != expected {
                client.fail(Failure::MissedEvent, format_args!("got {events:?} instead of {expected:?}"));
            }
        }
    }
}

/// Returns the number of the connection on which all further events are due, unless the watch was refused.
async fn subscribe(client: &mut Client<'_>, root: &str) -> Option<u64> {
    if client.watches.recursive.is_none() {
        let reply = client.retry(&Request::AddWatch { path: root.into(), mode: RECURSIVE }).await;
        client.watches.recursive = client.accept(&reply, &[]).then(|| root.to_owned().into());
    }
    catch_up(client).await;
    client.watches.events = EventDigest::default();
    client.watches.recursive.is_some().then_some(client.connections)
}

/// Pipelines random writes. Returns the events of those that succeeded.
async fn write_burst(client: &mut Client<'_>, root: &str, count: usize) -> Result<EventDigest, Lost> {
    client.connect().await;
    let mut writes = Vec::new();
    for _ in 0..count {
        let path = format!("{root}/key-{}", client.rng.below(KEYS));
        let (kind, request) = match client.rng.below(20) {
            0 => (WatcherEvent::DELETED, delete(&path)),
            1..4 => (WatcherEvent::CREATED, create(&path, PERSISTENT)),
            _ => (WatcherEvent::DATA_CHANGED, set(&path, b"value")),
        };
        client.send(&request);
        writes.push((kind, path));
    }
    let mut events = EventDigest::default();
    for (kind, path) in writes {
        let reply = client.reply().await?;
        if client.accept(&reply, &[ErrorCode::NoNode, ErrorCode::NodeExists]) {
            events.add(kind, &path);
        }
    }
    Ok(events)
}

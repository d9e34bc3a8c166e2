//! Connections that end in every way: with their session or without it, idle or with requests in flight.

use super::Crowd;
use crate::client::requests::{EPHEMERAL, create, exists, set};
use crate::client::{Client, Lost};
use crate::findings::Failure;
use ringkeeper_protocol::error_code::ErrorCode;
use std::time::Duration;

pub async fn run(crowd: &mut Crowd<'_>) {
    let root = crowd.root.clone();
    while crowd.next_round(Duration::from_secs(1)).await {
        crowd.each(async |client, _| round(client, &root).await).await;
    }
}

async fn round(client: &mut Client<'_>, root: &str) -> Result<(), Lost> {
    client.think(200).await;
    let (session, path) = (client.session_id, format!("{root}/{:x}", client.session_id));
    let created = client.call(&create(&path, EPHEMERAL)).await?;
    let is_registered = client.accept(&created, &[ErrorCode::NodeExists]) || created.is(ErrorCode::NodeExists);
    match client.rng.below(3) {
        0 => client.close().await,
        1 => client.disconnect(),
        _ => {
            (0..client.rng.range(1..20)).for_each(|_| client.send(&set(root, b"unread")));
            client.flush().await?;
            client.disconnect();
        }
    }
    client.server = client.rng.below(client.context.conditions.addrs.len() as u64) as usize;
    let found = client.call(&exists(&path)).await?;
    if is_registered && client.session_id == session && found.err != 0 {
        client.fail(Failure::WrongReply, format_args!("{path} is gone after its session was resumed"));
    }
    Ok(())
}

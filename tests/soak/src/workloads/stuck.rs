//! Clients that watch everything, request megabytes and stop reading, as in a long garbage collection. They check
//! nothing: the others must not suffer, and the memory limit must hold.

use super::{Crowd, fill_value};
use crate::client::Client;
use crate::client::requests::get;
use ringkeeper_protocol::jute::Request;
use std::time::Duration;

const VALUE_LEN: usize = 200_000;

pub async fn run(crowd: &mut Crowd<'_>, bytes: usize) {
    let root = crowd.root.clone();
    crowd.first(async |client| fill_value(client, &root, VALUE_LEN).await).await;
    while crowd.next_round(crowd.length / 3).await {
        let hang = async |client: &mut Client<'_>, _| {
            client.connect().await;
            client.send(&Request::AddWatch { path: "/".into(), mode: 1 });
            (0..bytes / VALUE_LEN).for_each(|_| client.send(&get(&root)));
            if client.flush().await.is_ok() {
                tokio::time::sleep(Duration::from_millis(client.rng.range(1_000..12_000))).await;
                client.disconnect();
            }
        };
        crowd.each(hang).await;
    }
}

//! Deep pipelines of reads and writes. Each read must show the write before it.

use super::{Crowd, insist};
use crate::client::requests::{PERSISTENT, create, exists, get, set};
use crate::client::{Client, Lost};
use crate::findings::Failure;
use std::time::Duration;

pub async fn run(crowd: &mut Crowd<'_>, depth: usize) {
    let paths: Vec<String> = (0..crowd.clients.len()).map(|index| format!("{}/{index}", crowd.root)).collect();
    crowd.each(async |client, index| insist(client, &create(&paths[index], PERSISTENT)).await).await;
    while crowd.next_round(Duration::from_secs(4)).await {
        crowd.each(async |client, index| round(client, &paths[index], depth).await).await;
    }
}

#[derive(Clone, Copy)]
enum Step {
    Set,
    Exists,
    Get,
}

async fn round(client: &mut Client<'_>, path: &str, depth: usize) -> Result<(), Lost> {
    client.connect().await;
    let data = vec![9; client.rng.pick(&[0, 20, 200, 3_000])];
    // Runs of one kind, because a read behind a write waits for the commit.
    let mut steps = Vec::new();
    while steps.len() < depth {
        let step = client.rng.pick(&[Step::Set, Step::Exists, Step::Get]);
        steps.extend(std::iter::repeat_n(step, client.rng.range(1..100) as usize));
    }
    for step in &steps {
        client.send(&match step {
            Step::Set => set(path, &data),
            Step::Exists => exists(path),
            Step::Get => get(path),
        });
        if client.rng.percent(1) {
            client.ping();
        }
    }
    let mut version = None;
    for step in steps {
        let reply = client.reply().await?;
        let expected = match (step, client.accept(&reply, &[])) {
            (Step::Set, true) => version.map(|version| version + 1),
            (Step::Exists, true) if version.is_some() => version,
            _ => continue,
        };
        version = reply.stat().map(|stat| stat.version);
        if expected.is_some() && version != expected {
            client.fail(Failure::WrongReply, format_args!("{path} has version {version:?} instead of {expected:?}"));
        }
    }
    Ok(())
}

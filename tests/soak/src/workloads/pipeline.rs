//! Deep pipelines of reads and writes. Each read must show the writes before it, and none behind it.

use super::{Crowd, insist};
use crate::client::requests::{PERSISTENT, create, delete, exists, get, list, set};
use crate::client::{Client, Lost};
use crate::findings::Failure;
use ringkeeper_protocol::error_code::ErrorCode;
use std::time::Duration;

pub async fn run(crowd: &mut Crowd<'_>, depth: usize) {
    let paths: Vec<String> = (0..crowd.clients.len()).map(|index| format!("{}/{index}", crowd.root)).collect();
    crowd.each(async |client, index| insist(client, &create(&paths[index], PERSISTENT)).await).await;
    while crowd.next_round(Duration::from_secs(4)).await {
        crowd.each(async |client, index| round(client, &paths[index], depth).await).await;
    }
}

/// Length of a value that a single write sets, so that the reads behind it are far larger than when they arrived.
const LARGE_VALUE: usize = 40_000;
/// Bytes of a reply to getData besides the value.
const GET_OVERHEAD: usize = 72;
/// Bytes of the listings of a znode without and with the child.
const LISTING_BYTES: [usize; 2] = [4, 9];

#[derive(Clone, Copy, Debug)]
enum Step {
    /// With a value of this length.
    Set(usize),
    CreateChild,
    DeleteChild,
    Exists,
    Get,
    List,
}

fn draw_steps(client: &mut Client<'_>, depth: usize) -> Vec<Step> {
    let (rng, mut steps) = (&mut client.rng, Vec::new());
    let longest_run = rng.pick(&[2, 5, 100]);
    while steps.len() < depth {
        let write = Step::Set(rng.pick(&[0, 20, 200, 3_000]));
        let step = rng.pick(&[write, write, Step::CreateChild, Step::DeleteChild, Step::Exists, Step::Get, Step::List]);
        steps.extend(std::iter::repeat_n(step, rng.range(1..longest_run) as usize));
    }
    let at = rng.below(steps.len() as u64) as usize;
    steps.splice(at..at, [&[Step::Set(LARGE_VALUE)][..], &[Step::Get; 30], &[Step::Set(0)]].concat());
    steps
}

async fn round(client: &mut Client<'_>, path: &str, depth: usize) -> Result<(), Lost> {
    client.connect().await;
    let (steps, data, child) = (draw_steps(client, depth), vec![9; LARGE_VALUE], format!("{path}/c"));
    for step in &steps {
        client.send(&match *step {
            Step::Set(length) => set(path, &data[..length]),
            Step::CreateChild => create(&child, PERSISTENT),
            Step::DeleteChild => delete(&child),
            Step::Exists => exists(path),
            Step::Get => get(path),
            Step::List => list(path),
        });
        if client.rng.percent(1) {
            client.ping();
        }
    }
    // Each is unknown until a write of this round has succeeded.
    let (mut version, mut get_bytes, mut listing_bytes) = (None, None, None);
    for step in steps {
        let reply = client.reply().await?;
        let allowed: &[ErrorCode] = match step {
            Step::CreateChild => &[ErrorCode::NodeExists],
            Step::DeleteChild => &[ErrorCode::NoNode],
            _ => &[],
        };
        if !client.accept(&reply, allowed) {
            continue;
        }
        let shown_version = || reply.stat().map(|stat| stat.version as usize);
        let (found, expected) = match step {
            Step::Set(length) => {
                let next = version.map(|version| version + 1);
                (version, get_bytes) = (shown_version(), Some(GET_OVERHEAD + length));
                (version, next)
            }
            Step::CreateChild | Step::DeleteChild => {
                listing_bytes = Some(LISTING_BYTES[usize::from(matches!(step, Step::CreateChild))]);
                continue;
            }
            Step::Exists => (shown_version(), version),
            Step::Get => (Some(reply.len), get_bytes),
            Step::List => (Some(reply.len), listing_bytes),
        };
        if expected.is_some() && found != expected {
            client
                .fail(Failure::WrongReply, format_args!("{step:?} of {path} shows {found:?} instead of {expected:?}"));
        }
    }
    Ok(())
}

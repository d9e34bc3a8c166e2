//! Listings, multiReads and multis of megabytes, with short requests before them and pings during them.

use super::{Crowd, catch_up, chatter, fill_listing, fill_value, insist};
use crate::client::requests::{PERSISTENT, create, list, update};
use crate::client::{Client, Lost};
use crate::findings::Failure;
use crate::plan::{KIB, MIB};
use ringkeeper_protocol::error_code::ErrorCode;
use ringkeeper_protocol::jute::{List, MultiOp, MultiRead, Request, STAT_LEN};
use std::time::Duration;

/// Length of the header before each result of a multi, and after the last.
const HEADER_LEN: usize = 9;

struct Tree {
    /// Has the children of the listing, and takes the writes.
    parent: String,
    listing_len: usize,
    value: String,
    value_len: usize,
}

pub async fn run(crowd: &mut Crowd<'_>, bytes: usize) {
    let (parent, value) = (format!("{}/parent", crowd.root), crowd.root.clone());
    let value_len = crowd.rng.range(100_000..1_000_000) as usize;
    let fill = async |client: &mut Client<'_>| {
        fill_value(client, &value, value_len).await;
        insist(client, &create(&parent, PERSISTENT)).await;
        fill_listing(client, &parent, bytes / 2).await
    };
    let tree = Tree { listing_len: crowd.first(fill).await, parent, value, value_len };
    crowd.catch_up().await;
    while crowd.next_round(Duration::from_millis(200)).await {
        crowd.each(async |client, _| round(client, &tree, bytes).await).await;
    }
}

async fn round(client: &mut Client<'_>, tree: &Tree, bytes: usize) -> Result<(), Lost> {
    chatter(client, 8, Some(&tree.parent)).await?;
    client.connect().await;
    let bytes = client.rng.range(MIB as u64..bytes as u64) as usize;
    let expected = match client.rng.below(10) {
        0 => {
            let data = vec![5; client.rng.pick(&[200, 4 * KIB, 100 * KIB])];
            let sets = vec![MultiOp::SetData(update(&tree.parent, &data, -1)); bytes.min(3 * MIB) / (data.len() + 50)];
            client.send(&Request::Multi(List::new(&sets)));
            None
        }
        1..4 => {
            client.send(&list(&tree.parent));
            Some(tree.listing_len)
        }
        _ => {
            let get = MultiRead::GetData { path: tree.value.as_str().into(), watch: false };
            let gets = vec![get; bytes / tree.value_len];
            client.send(&Request::MultiRead(List::new(&gets)));
            Some(gets.len() * (HEADER_LEN + 4 + tree.value_len + STAT_LEN) + HEADER_LEN)
        }
    };
    let mut pings = client.rng.below(10);
    while pings > 0 && client.reply_grows().await? {
        client.ping();
        client.flush().await?;
        pings -= 1;
    }
    let reply = client.reply().await?;
    // A reply or a multi that does not fit into memory is refused.
    if !client.accept(&reply, &[ErrorCode::SystemError]) {
        client.context.findings.count("refused bulk requests");
    } else if expected.is_some_and(|len| len != reply.len) {
        client.fail(Failure::WrongReply, format_args!("{} bytes instead of {expected:?}", reply.len));
    }
    // New connections begin with small buffers, and in another state.
    if client.rng.percent(30) {
        client.close().await;
        catch_up(client).await;
    }
    Ok(())
}

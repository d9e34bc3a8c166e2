//! A herd that is woken by one change, and reads the same large value or listing.

use super::{Crowd, await_event, fill_listing, fill_value, insist, watch};
use crate::client::Client;
use crate::client::requests::{PERSISTENT, create, get, list, set};
use crate::findings::Failure;
use ringkeeper_protocol::jute::STAT_LEN;

pub async fn run(crowd: &mut Crowd<'_>, bytes: usize, listing: bool) {
    let (signal, state) = (crowd.root.clone(), format!("{}/state", crowd.root));
    let fill = async |client: &mut Client<'_>| {
        insist(client, &create(&state, PERSISTENT)).await;
        if listing {
            return fill_listing(client, &state, bytes).await;
        }
        fill_value(client, &state, bytes).await;
        4 + bytes + STAT_LEN
    };
    let expected = crowd.first(fill).await;
    crowd.catch_up().await;
    let read = if listing { list(&state) } else { get(&state) };
    while crowd.next_round(crowd.length / 4).await {
        let watches = crowd.each(async |client, _| watch(client, &signal).await).await;
        let react = async |client: &mut Client<'_>, index: usize| {
            if index == 0 {
                insist(client, &set(&signal, b"")).await;
            }
            if let Some(zxid) = watches[index] {
                await_event(client, &signal, zxid).await;
            }
            let reply = client.retry(&read).await;
            if client.accept(&reply, &[]) && reply.len != expected {
                client.fail(Failure::WrongReply, format_args!("{} bytes instead of {expected}", reply.len));
            }
        };
        crowd.each(react).await;
    }
}

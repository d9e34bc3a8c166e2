//! Writers that all send a large value at once. They name the same version, so only one value reaches the disks.

use super::{Crowd, catch_up, chatter};
use crate::client::Client;
use crate::client::requests::{encode, exists, update};
use crate::findings::Failure;
use ringkeeper_protocol::error_code::ErrorCode;
use ringkeeper_protocol::jute::Request;

/// All clients send the same bytes, and so the same xid.
const XID: i32 = i32::MAX;

pub async fn run(crowd: &mut Crowd<'_>, bytes: usize) {
    let root = crowd.root.clone();
    while crowd.next_round(crowd.length / 4).await {
        crowd.each(async |client, _| chatter(client, 40, None).await).await;
        let read_version = async |client: &mut Client<'_>| {
            catch_up(client).await;
            client.retry(&exists(&root)).await.stat().unwrap().version
        };
        let version = crowd.first(read_version).await;
        let packet = encode(XID, &Request::SetData(update(&root, &vec![3; bytes], version)));
        let race = async |client: &mut Client<'_>, _| {
            client.send_encoded(XID, packet.clone());
            client.reply().await.is_ok_and(|reply| client.accept(&reply, &[ErrorCode::BadVersion]))
        };
        let winners = crowd.each(race).await.into_iter().filter(|has_won| *has_won).count();
        if winners > 1 {
            crowd.clients[0].fail(Failure::WrongReply, format_args!("{winners} writes replaced version {version}"));
        }
    }
}

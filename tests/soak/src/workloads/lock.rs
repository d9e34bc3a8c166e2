//! ZooKeeper's lock recipe: each contender has a sequential ephemeral znode, and watches the one before it.

use super::{Crowd, await_event, catch_up, watch};
use crate::client::Client;
use crate::client::requests::{EPHEMERAL_SEQUENTIAL, create, delete, list};
use crate::findings::Failure;
use ringkeeper_protocol::error_code::ErrorCode;
use ringkeeper_protocol::jute::{Reader, StrList};
use std::cell::Cell;

pub async fn run(crowd: &mut Crowd<'_>) {
    let (root, context) = (crowd.root.clone(), crowd.context);
    // The name of the last holder's znode, while it believes that it has the lock.
    let holder = Cell::new(None::<String>);
    let contend = async |client: &mut Client<'_>, _| {
        while let Some(mine) = acquire(client, &root).await {
            let session = client.session_id;
            holder.set(Some(mine.clone()));
            context.findings.count(context.name);
            client.think(100).await;
            let has_kept = holder.take().is_some_and(|name| name == mine);
            // The delete succeeds only if the session has lived until now.
            let released = client.retry(&delete(&mine)).await;
            if client.accept(&released, &[ErrorCode::NoNode]) && !has_kept && client.session_id == session {
                client.fail(Failure::WrongReply, "two clients held the lock");
            }
        }
    };
    crowd.each(contend).await;
}

/// Returns the path of the client's znode once it is the first; `None` if the load is over.
async fn acquire(client: &mut Client<'_>, root: &str) -> Option<String> {
    while !client.context.conditions.is_load_over() {
        // The listing must show a create whose reply was lost.
        catch_up(client).await;
        let reply = client.retry(&list(root)).await;
        if !client.accept(&reply, &[]) {
            client.think(500).await;
            continue;
        }
        let names = StrList::read(&mut Reader::new(&reply.head)).unwrap().unwrap();
        let mut queue: Vec<String> = names.iter().map(|name| format!("{root}/{name}")).collect();
        queue.sort_by_key(|path| path.rsplit('-').next().map(str::to_owned));
        let prefix = format!("{root}/{:x}-", client.session_id);
        match queue.iter().position(|path| path.starts_with(&prefix)) {
            Some(0) => return Some(queue.swap_remove(0)),
            Some(position) => {
                if let Some(zxid) = watch(client, &queue[position - 1]).await {
                    await_event(client, &queue[position - 1], zxid).await;
                }
            }
            None => {
                let created = client.call(&create(&prefix, EPHEMERAL_SEQUENTIAL)).await;
                if !created.is_ok_and(|reply| client.accept(&reply, &[])) {
                    client.think(500).await;
                }
            }
        }
    }
    None
}

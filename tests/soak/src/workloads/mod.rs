//! What the groups of clients do. All of them run in one task, on one thread.
//!
//! A workload is a series of rounds. Heavy rounds are followed by long rests, so that several runs fit on two cores.

mod bulk;
mod cache;
mod churn;
mod herd;
mod leak;
mod lock;
mod pipeline;
mod stuck;
mod upload;

use crate::client::requests::{PERSISTENT, create, creation, exists, set, sync};
use crate::client::{Client, Context, Lost, Reply};
use crate::findings::Failure;
use crate::plan::{Group, KIB, Workload};
use futures_util::future::join_all;
use ringkeeper_base::rng::SplitMix64;
use ringkeeper_protocol::error_code::ErrorCode;
use ringkeeper_protocol::jute::{List, MultiOp, Request};
use std::cell::Cell;
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tokio::time::sleep;

/// Average traffic of a group, in bytes per second.
const AVERAGE_RATE: f64 = 10e6;
/// Length of the children's names in a listing. Long names make a listing of megabytes from a small tree.
const NAME_LEN: usize = 250;

/// Runs a group until the load is over, and closes its sessions.
pub async fn run(group: &Group, context: &Context<'_>, length: Duration) {
    let mut rng = SplitMix64::new(group.seed);
    let server = |index: usize| group.server.unwrap_or(index % context.conditions.addrs.len());
    let clients = (0..group.clients).map(|index| Client::new(context, server(index), rng.next_u64())).collect();
    let mut crowd = Crowd {
        clients,
        context,
        rng,
        root: format!("/{}", context.name),
        length,
        has_begun: false,
        round_began: Instant::now(),
    };
    let root = crowd.root.clone();
    crowd
        .each(async |client, index| {
            sleep(Duration::from_millis(2 * index as u64)).await;
            if index == 0 {
                insist(client, &create(&root, PERSISTENT)).await;
            }
        })
        .await;
    crowd.catch_up().await;
    match group.workload {
        Workload::Lock => lock::run(&mut crowd).await,
        Workload::Cache { burst } => cache::run(&mut crowd, burst).await,
        Workload::Herd { bytes, listing } => herd::run(&mut crowd, bytes, listing).await,
        Workload::Upload { bytes } => upload::run(&mut crowd, bytes).await,
        Workload::Bulk { bytes } => bulk::run(&mut crowd, bytes).await,
        Workload::Pipeline { depth } => pipeline::run(&mut crowd, depth).await,
        Workload::Leak { bytes } => leak::run(&mut crowd, bytes).await,
        Workload::Churn => churn::run(&mut crowd).await,
        Workload::Stuck { bytes } => stuck::run(&mut crowd, bytes).await,
    }
    join_all(crowd.clients.iter_mut().map(Client::close)).await;
}

/// The clients of a group.
struct Crowd<'a> {
    clients: Vec<Client<'a>>,
    context: &'a Context<'a>,
    rng: SplitMix64,
    /// The group's znode.
    root: String,
    /// Length of the run.
    length: Duration,
    has_begun: bool,
    round_began: Instant,
}

impl<'a> Crowd<'a> {
    /// Runs `job` for all clients at once. Those that have finished keep pinging and reading until all have.
    async fn each<T>(&mut self, job: impl AsyncFn(&mut Client<'a>, usize) -> T) -> Vec<T> {
        let (working, finished) = (Cell::new(self.clients.len()), Notify::new());
        let run = async |(index, client): (usize, &mut Client<'a>)| {
            let result = job(client, index).await;
            working.set(working.get() - 1);
            if working.get() == 0 {
                finished.notify_waiters();
            }
            client.idle_until(finished.notified(), |_| working.get() == 0).await;
            result
        };
        join_all(self.clients.iter_mut().enumerate().map(run)).await
    }

    /// Runs `job` for the first client, while the others keep pinging and reading.
    async fn first<T>(&mut self, job: impl AsyncFn(&mut Client<'a>) -> T) -> T {
        let results = self.each(async |client, index| if index == 0 { Some(job(client).await) } else { None }).await;
        results.into_iter().flatten().next().unwrap()
    }

    /// Makes every client see all writes so far, and their events.
    async fn catch_up(&mut self) {
        self.each(async |client, _| catch_up(client).await).await;
    }

    /// Rests for a random time below `pause`, or longer if the traffic of the last round requires it. Returns
    /// false if the load is over, except the first time: even on a slow machine each workload gets a round.
    async fn next_round(&mut self, pause: Duration) -> bool {
        let earned = Duration::from_secs_f64(self.context.link.take_bytes() as f64 / AVERAGE_RATE);
        let end = (self.round_began + earned).max(Instant::now() + pause.mul_f64(self.rng.unit()));
        let conditions = self.context.conditions;
        self.first(async |client| {
            while !conditions.is_load_over() && Instant::now() < end {
                let nap = end.saturating_duration_since(Instant::now()).min(Duration::from_millis(500));
                client.idle_until(sleep(nap), |_| false).await;
            }
        })
        .await;
        self.round_began = Instant::now();
        let is_next = !std::mem::replace(&mut self.has_begun, true) || !conditions.is_load_over();
        if is_next {
            self.context.findings.count(self.context.name);
        }
        is_next
    }
}

async fn catch_up(client: &mut Client<'_>) {
    // Events must precede a reply that shows their change, which that of a sync does not.
    while client.call(&sync()).await.is_err() || client.call(&exists("/")).await.is_err() {}
}

/// Repeats a write that a workload cannot do without. An earlier attempt may have been applied.
async fn insist(client: &mut Client<'_>, request: &Request<'_>) {
    for _ in 0..120 {
        let reply = client.retry(request).await;
        client.accept(&reply, &[ErrorCode::NodeExists]);
        if !reply.is(ErrorCode::ThrottledOp) && multi_error(request, &reply) != Some(ErrorCode::ThrottledOp.wire()) {
            return;
        }
        client.think(1_000).await;
    }
    client.fail(Failure::Unanswered, "a write is throttled for a minute");
}

/// Returns the error with which a multi has failed.
fn multi_error(request: &Request<'_>, reply: &Reply) -> Option<i32> {
    // The results of a failed multi have 13 bytes each: opcode -1, a flag, and the error code twice.
    let results = reply.head.as_chunks::<13>().0.iter().take_while(|result| result[..4] == [0xff; 4]);
    let mut codes = results.map(|result| i32::from_be_bytes(*result.last_chunk().unwrap()));
    codes.find(|code| *code != 0).filter(|_| matches!(request, Request::Multi(_)))
}

/// Gives a znode a value of this size.
async fn fill_value(client: &mut Client<'_>, path: &str, bytes: usize) {
    insist(client, &set(path, &vec![7; bytes])).await;
}

/// Gives a znode children whose listing has about this size. Returns the exact size.
async fn fill_listing(client: &mut Client<'_>, parent: &str, bytes: usize) -> usize {
    let paths: Vec<String> = (0..bytes / NAME_LEN).map(|number| format!("{parent}/{number:0NAME_LEN$}")).collect();
    for chunk in paths.chunks(200) {
        let creates: Vec<_> = chunk.iter().map(|path| MultiOp::Create(creation(path, b"", PERSISTENT))).collect();
        insist(client, &Request::Multi(List::new(&creates))).await;
    }
    4 + paths.len() * (4 + NAME_LEN)
}

/// Sends up to `most` short requests and pings, one by one. What a connection has done before can decide how the server
/// reads it and writes to it.
async fn chatter(client: &mut Client<'_>, most: u64, scratch: Option<&str>) -> Result<(), Lost> {
    for _ in 0..client.rng.below(most + 1) {
        match (client.rng.below(8), scratch) {
            (0..2, Some(path)) => {
                let data = vec![1; client.rng.below(8 * KIB as u64) as usize];
                let reply = client.call(&set(path, &data)).await?;
                client.accept(&reply, &[]);
            }
            (0..4, _) => {
                client.ping();
                client.think(4).await;
            }
            _ => drop(client.call(&exists("/")).await?),
        }
    }
    Ok(())
}

/// Sets a data watch. Returns the zxid from which it applies, or `None` if there is no watch.
async fn watch(client: &mut Client<'_>, path: &str) -> Option<i64> {
    // The event can arrive together with the reply, so the watch is noted before. It must not outlive a failed attempt.
    client.connect().await;
    client.watches.data = Some(path.to_owned().into());
    let reply = client.call(&Request::GetData { path: path.into(), watch: true }).await.ok();
    let zxid = reply.filter(|reply| client.accept(reply, &[ErrorCode::NoNode])).map(|reply| reply.zxid);
    client.watches.data.take_if(|_| zxid.is_none());
    zxid
}

/// Waits a few seconds for the event of a [`watch`]. Without one, checks that the znode has not changed.
async fn await_event(client: &mut Client<'_>, path: &str, since_zxid: i64) {
    client.idle_until(sleep(Duration::from_secs(3)), |client| client.watches.data.is_none()).await;
    if client.watches.data.is_some() {
        catch_up(client).await;
        let has_changed = client.retry(&exists(path)).await.stat().is_none_or(|stat| stat.mzxid > since_zxid);
        if has_changed && client.watches.data.take().is_some() {
            client.fail(Failure::MissedEvent, format_args!("{path} has changed since zxid {since_zxid:#x}"));
        }
    }
}

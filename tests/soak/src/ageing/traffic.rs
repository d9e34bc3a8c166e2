//! The clients of the ageing test. Faults come between their steps, so every request has to succeed.

use super::plan::Plan;
use ringkeeper_base::rng::SplitMix64;
use ringkeeper_client::{Acl, Client, CreateMode, HostList, Op, Options};
use ringkeeper_test_harness::TIMEOUT;
use std::net::SocketAddr;
use std::thread;

/// Least log that an unbatched write takes.
const BLOCK: u64 = 4096;
const BURST_CLIENTS: u64 = 8;
const BURST_VALUE_BYTES: u64 = 16 << 10;

fn connect(server: SocketAddr) -> Client {
    let options = Options::new(HostList::parse(&server.to_string()).unwrap()).with_connection_timeout(TIMEOUT / 4);
    Client::try_open(options, |_| {}).unwrap()
}

fn path(znode: u64) -> String {
    format!("/znode-{znode}")
}

pub fn create_tree(server: SocketAddr, plan: &Plan, rng: &mut SplitMix64) {
    let (client, acl, mode) = (connect(server), &[Acl::open()], CreateMode::Persistent);
    let paths = (0..plan.znodes).map(path).chain(["/burst".to_owned()]);
    let znodes: Vec<_> = paths.map(|path| (path, rng.bytes(plan.value_bytes as usize))).collect();
    for some in znodes.chunks(50) {
        let ops: Vec<_> = some.iter().map(|(path, data)| Op::Create { path, data: Some(data), acl, mode }).collect();
        client.multi(&ops).expect("no write is rejected");
    }
    client.close();
}

/// Makes the leader's log grow by at least `bytes`. Returns the number of transactions.
pub fn step(server: SocketAddr, bytes: u64, plan: &Plan, rng: &mut SplitMix64) -> u64 {
    if rng.percent(plan.burst_percent) {
        return burst(server, bytes, &rng.bytes(BURST_VALUE_BYTES as usize));
    }
    let mut transactions = 0;
    let writes_per_session = rng.pick(&[20, bytes / BLOCK, bytes / BLOCK]);
    while transactions * BLOCK < bytes {
        let client = connect(server);
        client.create("/lock-", None, &[Acl::open()], CreateMode::EphemeralSequential).expect("no session is rejected");
        for _ in 0..writes_per_session {
            let (path, value) = (path(rng.below(plan.znodes)), rng.bytes(plan.value_bytes as usize));
            client.set_data(&path, &value, -1).expect("no write is rejected");
        }
        client.close();
        transactions += writes_per_session + 3;
    }
    transactions
}

fn burst(server: SocketAddr, bytes: u64, value: &[u8]) -> u64 {
    let each = bytes.div_ceil(BURST_CLIENTS * BURST_VALUE_BYTES);
    let write = || {
        let client = connect(server);
        let written = (0..each).try_for_each(|_| client.set_data("/burst", value, -1).map(drop));
        client.close();
        written
    };
    thread::scope(|scope| {
        let writers: Vec<_> = (0..BURST_CLIENTS).map(|_| scope.spawn(write)).collect();
        writers.into_iter().for_each(|writer| writer.join().unwrap().expect("no write is rejected"));
    });
    BURST_CLIENTS * (each + 2)
}

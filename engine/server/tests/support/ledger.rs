//! Writers that keep no session and outlive any change of the servers. The ledger has every write that a server has acknowledged.

use super::client::{Client, create_body};
use super::wait_until;
use super::wire::{Acl, ConnectRequest, Dec, op};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

const PARENT: &str = "/ledger";
const SEQUENTIAL: i32 = 2;
/// Time after which a writer leaves a silent server.
const TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(10);

#[derive(Default)]
struct State {
    wanted: BTreeSet<SocketAddr>,
    /// Servers that have a writer.
    running: BTreeSet<SocketAddr>,
    /// Zxid and znode of each acknowledged write.
    acknowledged: Vec<(i64, String)>,
    counts: BTreeMap<SocketAddr, u64>,
}

pub struct Ledger(Arc<Mutex<State>>);

impl Ledger {
    pub fn start(servers: &[SocketAddr]) -> Ledger {
        Client::connect(servers[0]).create(PARENT, b"", 0).unwrap();
        let ledger = Ledger(Arc::default());
        ledger.use_servers(servers);
        ledger
    }

    /// Keeps one writer at each of these servers, whether it runs or not.
    pub fn use_servers(&self, servers: &[SocketAddr]) {
        let mut state = self.0.lock().unwrap();
        state.wanted = servers.iter().copied().collect();
        for addr in servers.iter().copied().filter(|addr| state.running.insert(*addr)) {
            let state = Arc::clone(&self.0);
            thread::spawn(move || write_to(addr, &state));
        }
    }

    /// Waits until no writer is left.
    pub fn wait_until_idle(&self) {
        wait_until("the writers stop", || self.0.lock().unwrap().running.is_empty());
    }

    pub fn wait_until_idle_at(&self, addr: SocketAddr) {
        wait_until("the writer stops", || !self.0.lock().unwrap().running.contains(&addr));
    }

    /// Waits until each of these servers has acknowledged a write that was sent after this call.
    pub fn progress_at(&self, servers: &[SocketAddr]) {
        let count = |addr: &SocketAddr| self.0.lock().unwrap().counts.get(addr).copied().unwrap_or(0);
        let before: Vec<u64> = servers.iter().map(count).collect();
        wait_until("writes", || servers.iter().zip(&before).all(|(addr, before)| count(addr) > before + 1));
    }

    /// Checks that a server has every acknowledged write, and that no two leaders have used one zxid or one name.
    pub fn check(&self, addr: SocketAddr) {
        let acknowledged = self.0.lock().unwrap().acknowledged.clone();
        let (zxids, names): (BTreeSet<i64>, BTreeSet<String>) = acknowledged.iter().cloned().unzip();
        assert_eq!([zxids.len(), names.len()], [acknowledged.len(); 2], "two leaders have committed");
        let mut client = Client::connect(addr);
        client.sync("/").unwrap();
        let children = client.children(PARENT, false).unwrap();
        let found: BTreeSet<String> = children.iter().map(|name| format!("{PARENT}/{name}")).collect();
        let lost: Vec<&String> = names.difference(&found).collect();
        assert!(lost.is_empty(), "{addr} lacks acknowledged writes: {lost:?}");
        client.close();
    }
}

impl Drop for Ledger {
    fn drop(&mut self) {
        if let Ok(mut state) = self.0.lock() {
            state.wanted.clear();
        }
    }
}

fn write_to(addr: SocketAddr, state: &Mutex<State>) {
    let mut session: Option<Client> = None;
    loop {
        thread::sleep(PAUSE);
        {
            let mut state = state.lock().unwrap();
            if !state.wanted.contains(&addr) {
                state.running.remove(&addr);
                return;
            }
        }
        let client = session.take().or_else(|| Client::try_connect(addr, &ConnectRequest::default(), TIMEOUT).ok());
        let Some(mut client) = client else { continue };
        client.conn.set_timeout(TIMEOUT);
        // The port tells apart the writes of servers that wrongly count from the same number.
        let request =
            create_body(&format!("{PARENT}/{}-", addr.port()), b"", &[Acl::new(31, "world", "anyone")], SEQUENTIAL);
        if let Ok((header, body)) = client.call_full(op::CREATE, request) {
            let mut state = state.lock().unwrap();
            state.acknowledged.push((header.zxid, Dec(&body).str().unwrap()));
            *state.counts.entry(addr).or_default() += 1;
            session = Some(client);
        }
    }
}

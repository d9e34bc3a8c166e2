//! Resolves the names of peers on threads, because the system's resolver may block for many seconds.

use crate::links::address::PeerAddress;
use crate::wake::ThreadWaker;
use crossbeam::queue::SegQueue;
use ringkeeper_protocol::ids::ServerId;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;

/// Starts the threads, and queues their results for the executor.
pub(crate) struct Resolver {
    results: SegQueue<Resolved>,
    waker: Arc<ThreadWaker>,
}

/// Result of resolving one peer's names.
pub(crate) struct Resolved {
    pub(crate) peer: ServerId,
    /// The address that was resolved, as in the member list.
    pub(crate) query: PeerAddress,
    /// Resolved addresses, including the literal ones. Empty if the thread could not be started, so that the dialler
    /// keeps those that it knows.
    pub(crate) addresses: Vec<SocketAddr>,
    /// Errors of the names that could not be resolved, or of starting the thread.
    pub(crate) failure: Option<String>,
}

impl Resolver {
    /// `waker` is used when there is a result.
    pub(crate) fn new(waker: Arc<ThreadWaker>) -> Arc<Resolver> {
        Arc::new(Resolver { results: SegQueue::new(), waker })
    }

    /// Begins to resolve the names in a peer's address.
    pub(crate) fn start(self: &Arc<Self>, peer: ServerId, address: &PeerAddress) {
        let query = address.clone();
        let resolver = Arc::clone(self);
        let work = move || resolver.finish(resolve(peer, query));
        if let Err(error) = ringkeeper_runtime::spawn_thread("resolver", work) {
            let query = address.clone();
            let failure = Some(format!("cannot start a resolver thread: {error}"));
            self.finish(Resolved { peer, query, addresses: Vec::new(), failure });
        }
    }

    pub(crate) fn pop_result(&self) -> Option<Resolved> {
        self.results.pop()
    }

    fn finish(&self, resolved: Resolved) {
        self.results.push(resolved);
        self.waker.wake();
    }
}

fn resolve(peer: ServerId, query: PeerAddress) -> Resolved {
    let mut found = Vec::new();
    let mut errors = Vec::new();
    for host in query.hosts() {
        match host.to_socket_addrs() {
            Ok(addresses) => {
                for address in addresses {
                    if !found.contains(&address) {
                        found.push(address);
                    }
                }
            }
            Err(error) => errors.push(format!("{host}: {error}")),
        }
    }
    let failure = (!errors.is_empty()).then(|| errors.join("; "));
    Resolved { peer, query, addresses: found, failure }
}

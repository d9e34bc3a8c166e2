//! Resolves host names with a time limit.

use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

/// Time limit for resolving all names together.
const DNS_TIMEOUT: Duration = Duration::from_secs(5);

/// Resolves all names at the same time, so that an unresponsive name server costs the time limit only once. The results
/// are in the order of `names`, with port 0. A lookup that times out leaves its thread running.
pub(super) fn resolve_all(names: &[&str]) -> Vec<Result<Vec<SocketAddr>, String>> {
    let (sender, receiver) = channel();
    for (index, name) in names.iter().enumerate() {
        let (sender, host) = (sender.clone(), (*name).to_owned());
        std::thread::spawn(move || {
            let result = (host.as_str(), 0).to_socket_addrs().map(Iterator::collect).map_err(|error| error.to_string());
            // The receiver may be gone: after the time limit the result is not needed.
            let _ = sender.send((index, result));
        });
    }
    drop(sender);
    let mut results = vec![Err("the DNS lookup timed out".to_owned()); names.len()];
    let deadline = Instant::now() + DNS_TIMEOUT;
    // The loop ends early when all names are resolved.
    while let Ok((index, result)) = receiver.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
        results[index] = result;
    }
    results
}

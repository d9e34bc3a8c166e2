//! The harness's ensembles, bound to the binary of this package.

use super::client::Client;
use super::server::{ServerSuite, Target};
use super::wire::ConnectRequest;
use std::sync::mpsc;
use std::time::Duration;

pub use ringkeeper_test_harness::ensemble::{HOLD, Plan};

pub type Ensemble = ringkeeper_test_harness::ensemble::Ensemble<ServerSuite>;

/// Works around ZOOKEEPER-4537 in tests with few clients: a ZooKeeper follower sometimes holds a request until the
/// next commit. Opens a session every few seconds, until the returned value is dropped. Does nothing for Ringkeeper.
pub fn commit_periodically(ensemble: &Ensemble) -> Option<mpsc::Sender<()>> {
    let addrs = ensemble.addrs();
    let (stop, stopped) = mpsc::channel();
    let open = move || {
        for addr in addrs.iter().cycle() {
            if stopped.recv_timeout(Duration::from_secs(5)) != Err(mpsc::RecvTimeoutError::Timeout) {
                break;
            }
            let _ = Client::try_connect(*addr, &ConnectRequest::default(), Duration::from_secs(1));
        }
    };
    (ensemble[0].target == Target::ZooKeeper).then(|| {
        std::thread::spawn(open);
        stop
    })
}

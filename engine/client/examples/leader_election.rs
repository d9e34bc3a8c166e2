//! Takes part in a leader election. Start it several times with different names, and stop the leader.
//!
//! ```sh
//! cargo run -p ringkeeper-client --example leader_election -- 127.0.0.1:2181 /elections/app alice
//! ```

mod queue;

use queue::Lease;
use ringkeeper_client::{HostList, Options};
use std::error::Error;
use std::ops::ControlFlow;
use std::time::Duration;

/// Role of a candidate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// Leads, with this fencing token.
    Leader(i64),
    /// Has lost the leadership, and must stop acting as the leader at once.
    Follower,
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [servers, path, name] = &arguments[..] else { return Err("usage: leader_election SERVERS PATH NAME".into()) };
    let options = Options::new(HostList::parse(servers)?).with_session_timeout(Duration::from_secs(10));
    campaign(&options, path, name, |role| {
        println!("{name}: {role:?}");
        ControlFlow::Continue(())
    })
}

/// Runs for election at `path` until `on_change` breaks. The name is stored in the candidate's znode, so that anyone can
/// look up the leader. `on_change` must return quickly, or the loss of the leadership is reported late.
pub fn campaign(
    options: &Options,
    path: &str,
    name: &str,
    mut on_change: impl FnMut(Role) -> ControlFlow<()>,
) -> Result<(), Box<dyn Error>> {
    loop {
        let mut lease = Lease::acquire(options, path, name.as_bytes())?;
        if on_change(Role::Leader(lease.token)).is_break() {
            return Ok(());
        }
        while !lease.is_lost_within(Duration::MAX) {}
        if on_change(Role::Follower).is_break() {
            return Ok(());
        }
    }
}

//! The queue behind both recipes. Each contender has an ephemeral sequential znode, and the lowest one wins.

use ringkeeper_client::{Acl, Client, CreateMode, Error, Event, Options, code, path};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// The first position in the queue. Dropping it closes its session, which deletes its znode. Without a connection, the
/// znode stays until the session expires, and the next contender waits that long.
pub struct Lease {
    /// Fencing token: it is higher for each later holder. A process can be paused past the end of its session, so a
    /// protected resource should reject tokens below the highest that it has seen.
    pub token: i64,
    events: Receiver<Event>,
    is_lost: bool,
    _session: Client,
}

impl Lease {
    /// Joins the queue at `directory` and blocks until all earlier contenders have left. Survives connection loss, and
    /// joins again at the end if the session expires.
    pub fn acquire(options: &Options, directory: &str, data: &[u8]) -> Result<Lease, Box<dyn std::error::Error>> {
        loop {
            let (sender, events) = channel();
            let client = Client::try_open(options.clone(), move |event| drop(sender.send(event)))?;
            match wait_until_first(&client, &events, directory, data) {
                Ok(token) => return Ok(Lease { token, events, is_lost: false, _session: client }),
                Err(Error::SessionExpired) => eprintln!("the session expired; joining the queue again"),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Waits up to `timeout`, and returns true if the lease must be dropped: its znode was deleted, or the connection was
    /// lost. A disconnected client cannot learn that its session has expired, so it must not wait for that.
    pub fn is_lost_within(&mut self, timeout: Duration) -> bool {
        self.is_lost = self.is_lost || self.events.recv_timeout(timeout).is_ok();
        self.is_lost
    }
}

enum Position {
    First {
        token: i64,
    },
    /// A watch is set on the predecessor.
    Waiting,
    Unknown,
}

fn wait_until_first(client: &Client, events: &Receiver<Event>, directory: &str, data: &[u8]) -> Result<i64, Error> {
    loop {
        events.try_iter().for_each(drop);
        match find_position(client, directory, data) {
            // An event that arrived meanwhile may have made the result obsolete.
            Ok(Position::First { token }) if events.try_recv().is_err() => return Ok(token),
            Ok(Position::Waiting) => drop(events.recv()),
            Ok(_) => {}
            Err(Error::Refused { code: code::NO_NODE, .. }) => create_directory(client, directory)?,
            Err(error) if error.is_connection_loss() => eprintln!("{error}; retrying"),
            Err(error) => return Err(error),
        }
    }
}

/// Reads the queue, and joins it if this session has no znode there. It is safe to repeat after any failure.
fn find_position(client: &Client, directory: &str, data: &[u8]) -> Result<Position, Error> {
    // A create whose response was lost may have been applied. The sync makes it visible on this server, and the session
    // ID in the name identifies it. Contenders that share a session would need a unique suffix, too.
    client.sync(directory)?;
    let prefix = format!("{:016x}-", client.session_id());
    let mut queue = client.children(directory, false)?.0;
    queue.retain(|name| sequence_number(name).is_some());
    queue.sort_by_key(|name| sequence_number(name));
    let Some(index) = queue.iter().position(|name| name.starts_with(&prefix)) else {
        client.create(&path::child(directory, &prefix), Some(data), &[Acl::open()], CreateMode::EphemeralSequential)?;
        return Ok(Position::Unknown);
    };
    // Watching only the predecessor wakes one contender per release. The winner watches its own znode. An ephemeral
    // znode has no children, so a child watch fires only when it is deleted.
    match client.children(&path::child(directory, &queue[index.saturating_sub(1)]), true) {
        Ok((_, stat)) if index == 0 => Ok(Position::First { token: stat.czxid }),
        Ok(_) => Ok(Position::Waiting),
        Err(Error::Refused { code: code::NO_NODE, .. }) => Ok(Position::Unknown),
        Err(error) => Err(error),
    }
}

fn sequence_number(name: &str) -> Option<u32> {
    name.rsplit_once('-')?.1.parse().ok()
}

/// Creates the directory and its ancestors as containers, which the server deletes once they are empty. Success does not
/// mean that they exist: the caller looks again.
fn create_directory(client: &Client, directory: &str) -> Result<(), Error> {
    let ends = directory.match_indices('/').skip(1).map(|(end, _)| end).chain([directory.len()]);
    for (depth, end) in ends.enumerate() {
        match client.create(&directory[..end], None, &[Acl::open()], CreateMode::Container) {
            Ok(_) | Err(Error::Refused { code: code::NODE_EXISTS, .. }) => {}
            // The server checks the parent's ACL before it looks whether the znode exists.
            Err(Error::Refused { code: code::NO_AUTH, .. }) if client.exists(&directory[..end], false) != Ok(None) => {}
            // An empty ancestor was just deleted. At depth 0 the chroot is missing, which a retry cannot fix.
            Err(Error::Refused { code: code::NO_NODE, .. }) if depth > 0 => break,
            Err(error) if error.is_connection_loss() => break,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

//! The line of `srvr` with a server's view of the membership. It has only IDs, because any client may send `srvr`, and
//! no role, because scripts search the response for one.

use core::fmt;

const PREFIX: &str = "Ensemble: ";

/// The content of a line such as `Ensemble: id=1 members=1,2,3 absent=3`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberIds {
    /// The server that responds. It may follow without being a member.
    pub server_id: u8,
    pub members: Vec<u8>,
    /// Members that do not follow, or have not caught up. Only the leader reports any.
    pub absent: Vec<u8>,
}

impl MemberIds {
    /// Parses the line in a response; `None` if there is none, as in ZooKeeper's, or if it has no valid `id`. Unknown
    /// fields and values are skipped, because the server may be of another release.
    pub fn find(srvr: &str) -> Option<MemberIds> {
        let line = srvr.lines().find_map(|line| line.strip_prefix(PREFIX))?;
        let ids = |name: &str| -> Vec<u8> {
            let list = line.split(' ').find_map(|field| field.strip_prefix(name)).unwrap_or_default();
            list.split(',').filter_map(|id| id.parse().ok()).collect()
        };
        Some(MemberIds { server_id: *ids("id=").first()?, members: ids("members="), absent: ids("absent=") })
    }

    pub fn is_member(&self) -> bool {
        self.members.contains(&self.server_id)
    }
}

impl fmt::Display for MemberIds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |ids: &[u8]| ids.iter().map(u8::to_string).collect::<Vec<_>>().join(",");
        write!(f, "{PREFIX}id={} members={}", self.server_id, list(&self.members))?;
        if self.absent.is_empty() { Ok(()) } else { write!(f, " absent={}", list(&self.absent)) }
    }
}

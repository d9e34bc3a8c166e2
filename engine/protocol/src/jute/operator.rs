//! Requests of operators that ZooKeeper does not have: to move the leadership to a named server, to send clients to other
//! servers, and to finalize an upgrade. Each is a `reconfig` that removes a server like `leader=3`: ZooKeeper, and releases that do not know the request, refuse
//! that text and change nothing.

use super::Reconfig;
use crate::frame::FORMAT_LEVEL;
use crate::ids::{ServerId, Zxid};
use core::str::FromStr;

/// Text before the number of the next leader, among the servers to remove.
const NEXT: &str = "leader=";
/// Text before the number of clients.
const CLIENTS: &str = "clients=";
/// Text before the format level.
const FINALIZE: &str = "finalize=";

impl Reconfig<'_> {
    /// Creates the request to finalize the upgrade to the leader's release.
    pub fn to_finalize() -> Reconfig<'static> {
        let leaving = Some(format!("{FINALIZE}{FORMAT_LEVEL}").into());
        Reconfig { joining: None, leaving, new_members: None, config_id: -1 }
    }

    /// Returns true if this is the request to finalize the upgrade to this release.
    pub fn finalizes(&self) -> bool {
        self.number_behind(FINALIZE) == Some(FORMAT_LEVEL)
    }

    /// Creates the request that `server` leads. It concerns only the leader of the epoch that the transaction `seen` belongs to: the
    /// next leader gets the request once more, and must not hand over again.
    pub fn to_lead(server: ServerId, seen: Zxid) -> Reconfig<'static> {
        let leaving = Some(format!("{NEXT}{}", server.0).into());
        Reconfig { joining: None, leaving, new_members: None, config_id: seen.wire() }
    }

    /// Creates the request that so many clients leave the server that gets it.
    pub fn to_rebalance(clients: u16) -> Reconfig<'static> {
        Reconfig {
            joining: None,
            leaving: Some(format!("{CLIENTS}{clients}").into()),
            new_members: None,
            config_id: -1,
        }
    }

    /// Returns the server that is to lead; `None` for other requests.
    pub fn next_leader(&self) -> Option<ServerId> {
        self.number_behind(NEXT).map(ServerId)
    }

    /// Returns the number of clients that are to leave; `None` for other requests.
    pub fn clients_to_move(&self) -> Option<u16> {
        self.number_behind(CLIENTS)
    }

    fn number_behind<N: FromStr>(&self, prefix: &str) -> Option<N> {
        let Reconfig { joining, leaving, new_members, .. } = self;
        let alone = joining.as_deref().unwrap_or_default().is_empty() && new_members.is_none();
        leaving.as_deref().filter(|_| alone)?.strip_prefix(prefix)?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_request_is_recognized_and_other_changes_are_not() {
        let request = Reconfig::to_lead(ServerId(2), Zxid(7));
        assert_eq!((request.next_leader(), request.clients_to_move(), request.config_id), (Some(ServerId(2)), None, 7));
        let rebalance = Reconfig::to_rebalance(300);
        assert_eq!((rebalance.next_leader(), rebalance.clients_to_move()), (None, Some(300)));
        assert!(Reconfig::to_finalize().finalizes() && !request.finalizes());
        for other in ["2", "leader=", "leader=x", "leader=300", "2,leader=2"] {
            let change = Reconfig { leaving: Some(other.into()), ..request.clone() };
            assert_eq!(change.next_leader(), None, "{other}");
        }
        assert_eq!(Reconfig { new_members: Some("".into()), ..request }.next_leader(), None);
    }
}

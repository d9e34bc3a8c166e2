//! The methods of [`Replica`]. A write goes through `requests`, on the leader through `scheduling` and `proposals`, and
//! when it is committed through `apply`.

mod addresses;
mod apply;
mod deletions;
mod divergence;
mod expiry;
mod failover;
mod identity;
mod invitations;
mod leadership;
mod own_sync;
mod passwords;
mod pending_paths;
mod proposals;
mod reconfiguration;
mod replica;
mod requests;
mod scheduling;
mod sessions;
mod startup;
mod status;
mod tree_replacement;

pub use replica::Replica;
pub use status::{DeadlineCursor, ListedDeadline, ReplicaStatus};

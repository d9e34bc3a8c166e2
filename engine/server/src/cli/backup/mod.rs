//! `ringkeeper backup` and `ringkeeper restore`, on directories or through the admin server of a running ensemble.

pub(super) mod create;
mod download;
mod extend;
mod history;
mod inspect;
mod plan;
mod remote;
pub(super) mod restore;
mod safety_copy;
mod salvage;
mod server_flags;
mod snapshot_file;
mod subtree;
mod subtree_plan;
mod subtree_source;
mod temporary_snapshot;
mod time;

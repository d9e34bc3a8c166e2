//! Works on stored state while no server uses it: reads it, backs it up, and creates directories that a server can start from.

pub(crate) mod backup;
pub(crate) mod describe;
pub(crate) mod source;
pub(crate) mod unfinished;
pub(crate) mod zookeeper;

pub(crate) use source::Directories;

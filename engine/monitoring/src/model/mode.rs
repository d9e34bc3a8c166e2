//! The role of a server, as four-letter words report it.

/// Role of a server, in ZooKeeper's terms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Mode {
    /// The only server.
    #[default]
    Standalone,
    /// The leader of an ensemble.
    Leader,
    /// A voting member that follows, or looks for a leader.
    Follower,
    /// A member without a vote.
    Observer,
    /// A server without a quorum that serves read-only clients.
    ReadOnly,
}

impl Mode {
    /// Returns ZooKeeper's name of the role.
    pub const fn name(self) -> &'static str {
        match self {
            Mode::Standalone => "standalone",
            Mode::Leader => "leader",
            Mode::Follower => "follower",
            Mode::Observer => "observer",
            Mode::ReadOnly => "read-only",
        }
    }
}

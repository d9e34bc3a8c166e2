//! The progress of taking over a ZooKeeper ensemble.

/// The stages of a server with `takeover.from`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TakeoverStage {
    /// The server replicates ZooKeeper's data.
    Copying,
    /// The takeover is decided, and this server is not a member yet.
    Completing,
    /// The takeover is complete.
    Over,
    /// The server already had data of its own, and has copied nothing.
    OwnData,
}

impl TakeoverStage {
    pub const ALL: [TakeoverStage; 4] =
        [TakeoverStage::Copying, TakeoverStage::Completing, TakeoverStage::Over, TakeoverStage::OwnData];

    /// Returns the label of the stage in metrics.
    pub fn name(self) -> &'static str {
        match self {
            TakeoverStage::Copying => "copying",
            TakeoverStage::Completing => "completing",
            TakeoverStage::Over => "over",
            TakeoverStage::OwnData => "own_data",
        }
    }
}

/// The metrics of a takeover.
#[derive(Clone, Copy, Debug)]
pub struct TakeoverMetrics {
    pub stage: TakeoverStage,
    /// True while the server follows ZooKeeper's leader.
    pub is_following: bool,
    /// Transactions that ZooKeeper's leader has proposed and the copy lacks.
    pub lag: i64,
    /// True if the copy's digest differs from ZooKeeper's.
    pub digest_mismatch: bool,
    /// Number of ZooKeeper servers whose fence receipt this server has.
    pub fenced_servers: usize,
}

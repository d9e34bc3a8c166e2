//! The state that every role of a server uses. Each part keeps its fields private, so that only the part's own module
//! can change them.

use super::attempts::Attempts;
use super::config::Settings;
use super::divergence::Divergence;
use super::identity::Identity;
use super::oracle::Oracle;
use super::peers::Peers;
use super::relocation::Relocation;
use super::storage::Storage;
use super::successor::Succession;
use super::voter_state::VoterState;
use super::{Defects, Effect, Output, Timing, ZabConfig};
use crate::frame::FrameBatch;
use crate::ids::{Epochs, Instant, ServerId, Zxid};
use core::time::Duration;
use std::sync::Arc;

#[derive(Clone, Hash, Debug)]
pub(super) struct Shared {
    settings: Settings,
    pub(super) timing: Timing,
    pub(super) now: Instant,
    pub(super) voters: VoterState,
    pub(super) storage: Storage,
    pub(super) peers: Peers,
    pub(super) attempts: Attempts,
    pub(super) identity: Identity,
    pub(super) divergence: Divergence,
    pub(super) relocation: Relocation,
    pub(super) succession: Succession,
    pub(super) oracle: Oracle,
    /// Bytes that may be in flight to one learner.
    pub(super) window: usize,
    /// Outputs that the driver has not taken yet.
    pub(super) out: Vec<Output>,
}

impl Shared {
    pub(super) fn new(config: ZabConfig, epochs: Epochs, state: Zxid, tail: &[Arc<FrameBatch>]) -> Shared {
        let mut shared = Shared {
            settings: Settings::from(&config),
            timing: config.timing,
            now: Instant::default(),
            storage: Storage::new(&config, epochs, state, tail),
            voters: VoterState::new(config.quorum, config.replicated),
            peers: Peers::default(),
            attempts: Attempts::default(),
            identity: Identity::default(),
            divergence: Divergence::default(),
            relocation: Relocation::default(),
            succession: Succession::default(),
            oracle: Oracle::default(),
            window: crate::memory::MAX_WINDOW,
            out: Vec::new(),
        };
        shared.choose_voters();
        shared
    }

    pub(super) fn settings(&self) -> &Settings {
        &self.settings
    }

    pub(super) fn id(&self) -> ServerId {
        self.settings.id
    }

    pub(super) fn defects(&self) -> Defects {
        self.settings.defects
    }

    /// Returns the time that has passed since `earlier`.
    pub(super) fn elapsed(&self, earlier: Instant) -> Duration {
        self.now.since(earlier)
    }

    /// Leaves work to the driver.
    pub(super) fn emit(&mut self, effect: Effect) {
        self.out.push(Output::Effect(effect));
    }
}

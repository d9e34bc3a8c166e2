//! The state that all admin handlers share, through which they query the server.

use super::console::Console;
use super::rate_limit::RateLimit;
use crate::executor::{AdminCommand, Executors, Lane, ServerContext};
use crate::monitoring::visibility::Viewer;
use crate::reports::Reports;
use crate::takeover::Takeover;
use parking_lot::Mutex;
use ringkeeper_config::{Admin, Config};
use ringkeeper_core::acl::{DigestAlgorithm, Id};
use ringkeeper_monitoring::{Needs, ServerStatus};
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;
use tokio::sync::OwnedSemaphorePermit;

/// Error after [`AdminContext::sync`] has failed.
pub(super) const NOT_SYNCED: &str = "the server has no leader, or cannot catch up with it";
/// Executors that take longer to respond are reported as stuck.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest wait for earlier listings of the same kind.
const LANE_TIMEOUT: Duration = Duration::from_secs(30);

/// Why the server's status is not available.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(crate) enum StatusError {
    #[error("the server is starting: loading data from disk{}", .0.map(|progress| format!(" ({progress})")).unwrap_or_default())]
    Starting(Option<ringkeeper_core::progress::Progress>),
    #[error("an executor has not responded for {} s", QUERY_TIMEOUT.as_secs())]
    Unresponsive,
    #[error("earlier listings of this kind have not finished within {} s: try again", LANE_TIMEOUT.as_secs())]
    Busy,
    #[error("{}", ringkeeper_monitoring::four_letter::TOO_LARGE)]
    TooLarge,
}

pub(crate) struct AdminContext {
    pub(crate) executors: Executors,
    pub(crate) server: Arc<ServerContext>,
    /// Set if this server takes over a ZooKeeper ensemble.
    pub(crate) takeover: Option<Arc<Takeover>>,
    pub(crate) reports: Arc<Reports>,
    pub(crate) settings: Admin,
    /// `None` if the scheme `digest` is disabled.
    pub(super) digest_algorithm: Option<DigestAlgorithm>,
    pub(crate) snapshot_limit: RateLimit,
    pub(crate) restore_limit: RateLimit,
    /// Each restore that is allowed may save the state first.
    pub(crate) safety_copy_limit: RateLimit,
    /// Held during a restore: one runs at a time.
    pub(crate) restoring: Mutex<()>,
    /// Held while the transaction log is read for a caller: one read at a time.
    pub(crate) sending_transactions: Mutex<()>,
    pub(crate) console: Console,
}

impl AdminContext {
    pub(crate) fn new(
        config: &Config,
        executors: Executors,
        server: Arc<ServerContext>,
        takeover: Option<Arc<Takeover>>,
        reports: Arc<Reports>,
    ) -> AdminContext {
        AdminContext {
            executors,
            server,
            takeover,
            reports,
            settings: config.admin.clone(),
            digest_algorithm: config.access.digest,
            snapshot_limit: RateLimit::new(config.admin.rate_limit_interval),
            restore_limit: RateLimit::new(config.admin.rate_limit_interval).with_one_retry(),
            safety_copy_limit: RateLimit::new(config.admin.rate_limit_interval).with_one_retry(),
            restoring: Mutex::new(()),
            sending_transactions: Mutex::new(()),
            console: Console::default(),
        }
    }

    /// Collects the status from all executors, after they have run `before`. It contains only paths that anyone may
    /// see.
    pub(crate) fn query(&self, needs: Needs, before: Option<AdminCommand>) -> Result<ServerStatus, StatusError> {
        self.query_for(&Viewer::anonymous(&self.server), needs, before)
    }

    /// See [`Executors::sync`].
    pub(super) fn sync(&self) -> bool {
        self.server.progress.is_started() && self.executors.sync()
    }

    /// As [`AdminContext::query`], with the paths that this viewer may see.
    pub(super) fn query_for(
        &self,
        viewer: &Viewer,
        needs: Needs,
        before: Option<AdminCommand>,
    ) -> Result<ServerStatus, StatusError> {
        if !self.server.progress.is_started() {
            return Err(StatusError::Starting(self.server.progress.loading()));
        }
        let status = self
            .server
            .collect(viewer, &self.executors, needs, before, QUERY_TIMEOUT)
            .ok_or(StatusError::Unresponsive)?;
        if status.listings.is_too_large { Err(StatusError::TooLarge) } else { Ok(status) }
    }

    /// Waits until earlier listings of the same kind have finished, for at most `LANE_TIMEOUT`.
    pub(super) fn acquire_lane(&self, lane: Lane) -> Result<OwnedSemaphorePermit, StatusError> {
        self.executors.acquire_lane_blocking(lane, LANE_TIMEOUT).ok_or(StatusError::Busy)
    }

    /// Returns the identities that `user:password` proves; `None` if the scheme `digest` is disabled.
    pub(super) fn digest_identities(&self, credential: &str) -> Option<Vec<Id>> {
        Some(
            self.server
                .live
                .current()
                .authentication
                .grant(vec![self.digest_algorithm?.identity(credential.as_bytes())]),
        )
    }
}

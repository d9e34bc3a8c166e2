//! What all admin handlers work with: the shared [`AdminContext`], the [`Call`] that they handle, and the [`Rejection`]
//! that they return on failure.

use super::authorization::{Caller, Denied, check_full_access};
use super::command_io;
use super::console::Console;
use super::http::{Request, Response, Status};
use super::rate_limit::RateLimit;
use crate::executor::{AdminCommand, Executors, Lane, ServerContext};
use crate::monitoring::visibility::{Viewer, has_full_access};
use crate::reports::Reports;
use crate::takeover::Takeover;
use parking_lot::{Mutex, MutexGuard};
use ringkeeper_config::secret::Secret;
use ringkeeper_config::{Admin, Config};
use ringkeeper_core::acl::{DigestAlgorithm, Id, host_address};
use ringkeeper_status::{Needs, ServerStatus};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;
use tokio::sync::OwnedSemaphorePermit;

/// Executors that take longer to respond are reported as stuck.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest wait for earlier listings of the same kind.
const LANE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(crate) enum StatusError {
    #[error("the server is starting: loading data from disk{}", .0.map(|progress| format!(" ({progress})")).unwrap_or_default())]
    Starting(Option<ringkeeper_core::progress::Progress>),
    #[error("an executor has not responded for {} s", QUERY_TIMEOUT.as_secs())]
    Unresponsive,
    #[error("earlier listings of this kind have not finished within {} s: try again", LANE_TIMEOUT.as_secs())]
    Busy,
    #[error("{}", ringkeeper_status::four_letter::TOO_LARGE)]
    TooLarge,
}

pub(crate) struct AdminContext {
    pub(crate) executors: Executors,
    pub(crate) server: Arc<ServerContext>,
    /// Set if this server takes over a ZooKeeper ensemble.
    pub(crate) takeover: Option<Arc<Takeover>>,
    pub(crate) reports: Arc<Reports>,
    pub(crate) settings: Admin,
    super_digest: Option<Secret>,
    /// `None` if the scheme `digest` is disabled.
    pub(super) digest: Option<DigestAlgorithm>,
    pub(crate) snapshots: RateLimit,
    pub(crate) restores: RateLimit,
    /// Held during a restore: one runs at a time.
    pub(crate) restoring: Mutex<()>,
    /// Held while the log is read for a caller: one read at a time.
    pub(crate) sending: Mutex<()>,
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
            super_digest: config.access.super_digest.clone(),
            digest: config.access.digest,
            snapshots: RateLimit::new(config.admin.interval),
            restores: RateLimit::new(config.admin.interval).with_one_retry(),
            restoring: Mutex::new(()),
            sending: Mutex::new(()),
            console: Console::default(),
        }
    }

    /// Collects the status from all executors, after they have run the command. It contains only paths that anyone may
    /// see.
    pub(crate) fn query(&self, needs: Needs, before: Option<AdminCommand>) -> Result<ServerStatus, StatusError> {
        self.query_for(&Viewer::anonymous(&self.server), needs, before)
    }

    /// Returns the status with the ACL of the root, which decides who may access all data.
    pub(super) fn query_root_acl(&self) -> Result<ServerStatus, StatusError> {
        self.query(Needs { root_acl: true, ..Needs::default() }, None)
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

    /// Waits until earlier listings of the same kind have finished.
    pub(super) fn acquire_lane(&self, lane: Lane) -> Result<OwnedSemaphorePermit, StatusError> {
        self.executors.enter_within(lane, LANE_TIMEOUT).ok_or(StatusError::Busy)
    }

    /// Returns the identities that `user:password` proves; `None` if the scheme `digest` is disabled.
    pub(super) fn digest_identities(&self, credential: &str) -> Option<Vec<Id>> {
        Some(self.digest?.identities(credential.as_bytes(), self.super_digest.as_ref().map(Secret::expose)))
    }

    /// Returns the rejection for an exceeded rate limit. `allowed` names the limit, such as "one snapshot".
    pub(super) fn rate_limit_exceeded(&self, allowed: &str) -> Rejection {
        let seconds = self.settings.interval.as_secs_f64();
        let reason =
            format!("rate limit exceeded: at most {allowed} every {seconds} s (admin.rateLimiterIntervalInMS)");
        Rejection::new(Status::TOO_MANY_REQUESTS, reason)
    }
}

/// A request, its caller, and the server that handles it.
#[derive(Clone, Copy)]
pub(super) struct Call<'a> {
    pub(super) request: &'a Request,
    pub(super) caller: &'a Caller,
    pub(super) context: &'a AdminContext,
}

impl Call<'_> {
    /// Checks that the server is serving clients and that the caller may access all data. `not_serving` is the error
    /// for a server that is not serving.
    pub(super) fn admit(self, not_serving: &str) -> Result<(), Rejection> {
        let server = self.context.query_root_acl()?;
        if !server.serving {
            return Err(Rejection::new(Status::SERVICE_UNAVAILABLE, not_serving));
        }
        Ok(self.authorize(&server)?)
    }

    pub(super) fn authorize(self, server: &ServerStatus) -> Result<(), Denied> {
        if let Some(who) = self.sasl_identities() {
            return if has_full_access(&server.tree.root_acl, &who) { Ok(()) } else { Err(Denied::NotGranted) };
        }
        let super_digest = self.context.super_digest.as_ref().map(Secret::expose);
        let digest = self.context.digest;
        check_full_access(
            self.request.authorization.as_deref(),
            self.caller,
            &server.tree.root_acl,
            super_digest,
            digest,
        )
    }

    /// Returns the identities that `Authorization: sasl user:password` proves; `None` without such a header.
    fn sasl_identities(self) -> Option<Vec<Id>> {
        let (scheme, credential) = self.request.authorization.as_deref()?.split_once(' ')?;
        if !scheme.eq_ignore_ascii_case("sasl") {
            return None;
        }
        let (user, password) = credential.trim().split_once(':')?;
        // A wrong password proves no identity.
        Some(self.context.server.live.current().sasl.as_ref()?.log_in(user, password).unwrap_or_default())
    }

    /// Returns what the caller may see by its address, its certificate and the password in `Authorization`.
    pub(super) fn viewer(self) -> Result<Viewer, StatusError> {
        self.viewer_with(&self.caller.identities)
    }

    /// As [`Call::viewer`], with these identities instead of those of the caller's certificate.
    pub(super) fn viewer_with(self, certificate: &[Id]) -> Result<Viewer, StatusError> {
        let mut who = vec![Id::new("ip", &host_address(self.caller.addr))];
        who.extend_from_slice(certificate);
        who.extend(self.sasl_identities().unwrap_or_default());
        if let Some((scheme, credential)) = self.request.authorization.as_deref().and_then(|text| text.split_once(' '))
            && scheme.eq_ignore_ascii_case("digest")
        {
            who.extend(self.context.digest_identities(credential.trim()).unwrap_or_default());
        }
        Ok(Viewer::new(&self.context.server, who, &self.context.query_root_acl()?.tree.root_acl))
    }
}

/// Error response to the console or to a command that reads or replaces all data, with a message for the user.
#[derive(Debug)]
pub(super) struct Rejection {
    pub(super) status: Status,
    pub(super) reason: String,
    pub(super) header: Option<(&'static str, String)>,
}

impl Rejection {
    pub(super) fn new(status: Status, reason: impl ToString) -> Rejection {
        Rejection { status, reason: reason.to_string(), header: None }
    }

    /// Logs the rejection, and converts it to the response of the command `name`.
    pub(super) fn response(self, name: &str, caller: &Caller) -> Response {
        warn!(peer = %caller.addr, error = self.reason, "admin command {name} failed");
        let headers = self.header.into_iter().collect();
        Response { headers, ..command_io::response(name, self.status, Some(self.reason), Value::Null) }
    }
}

impl From<StatusError> for Rejection {
    fn from(reason: StatusError) -> Rejection {
        Rejection::new(Status::SERVICE_UNAVAILABLE, reason)
    }
}

impl From<Denied> for Rejection {
    fn from(denied: Denied) -> Rejection {
        match denied {
            Denied::Unauthenticated => {
                let header = Some(("WWW-Authenticate", "digest".to_owned()));
                Rejection { header, ..Rejection::new(Status::UNAUTHORIZED, denied) }
            }
            Denied::NotGranted => Rejection::new(Status::FORBIDDEN, denied),
        }
    }
}

/// Takes the lock; rejects the request with the text `busy` if another request holds it.
pub(super) fn lock_or_reject<'a>(lock: &'a Mutex<()>, busy: &str) -> Result<MutexGuard<'a, ()>, Rejection> {
    lock.try_lock().ok_or_else(|| Rejection::new(Status::CONFLICT, busy))
}

//! Authenticates the caller of an admin request, to decide which commands it may run and which paths it may see.

use super::authorization::{Caller, Denied};
use super::context::AdminContext;
use super::http::{Request, Status};
use super::rejection::Rejection;
use crate::internal_session::{InternalSession, InternalSessionError};
use crate::monitoring::visibility::{Viewer, is_super_user};
use ringkeeper_core::acl::{Id, host_address};
use ringkeeper_core::frontend::{AuditOutcome, AuditRecord};
use ringkeeper_core::ids::{SessionId, Zxid};
use ringkeeper_core::jute;
use ringkeeper_host::clock;
use ringkeeper_monitoring::Needs;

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
    pub(super) fn require_serving_and_authorized(self, not_serving: &str) -> Result<(), Rejection> {
        if !self.context.query(Needs::default(), None)?.serving {
            return Err(Rejection::new(Status::SERVICE_UNAVAILABLE, not_serving));
        }
        Ok(self.authorize()?)
    }

    /// Checks that the caller may access all data.
    pub(super) fn authorize(self) -> Result<(), Denied> {
        let identities = self.header_identities().ok_or(Denied::Unauthenticated)?;
        if is_super_user(&identities) { Ok(()) } else { Err(Denied::NotGranted) }
    }

    /// Returns the user of an authorized caller's password, or else the subject of its certificate.
    pub(super) fn user_name(&self) -> Option<&str> {
        let (scheme, credential) = self.request.authorization.as_deref()?.split_once(' ').unwrap_or_default();
        match &*scheme.to_ascii_lowercase() {
            "digest" | "sasl" => credential.trim().split_once(':').map(|(user, _)| user),
            _ => self.caller.identities.iter().find(|id| &*id.scheme == "x509").map(|id| &*id.id),
        }
    }

    /// Returns the address and the name of an authorized caller, for the audit log. They grant nothing.
    pub(super) fn audited_identities(&self) -> Vec<Id> {
        let name = self.user_name().map(|name| Id::new("user", name));
        [Id::new("ip", &host_address(self.caller.addr))].into_iter().chain(name).collect()
    }

    /// Opens a session with the server's permissions, whose changes the audit log attributes to the caller.
    pub(super) fn open_session(&self) -> Result<InternalSession, InternalSessionError> {
        InternalSession::open_audited_as(&self.context.server.progress, self.caller.addr, &self.audited_identities())
    }

    /// Opens a session as [`Call::open_session`] does, and waits until this server has applied all that was committed
    /// before. Also returns the zxid of that state.
    pub(super) fn open_synced_session(&self) -> Result<(InternalSession, Zxid), InternalSessionError> {
        let mut session = self.open_session()?;
        session.send(&jute::Request::Sync { path: Some("/".into()) })?;
        let zxid = Zxid(session.reply(|| "sync".to_owned())?.zxid.cast_unsigned());
        Ok((session, zxid))
    }

    /// Records a download of the data at and below `root`, although it changes nothing: it bypasses all ACLs.
    pub(super) fn audit_download(&self, root: &str, outcome: AuditOutcome) {
        let Some(log) = &self.context.server.audit else { return };
        let (client, path) = (Some((self.audited_identities().into(), self.caller.addr)), Some(root.into()));
        let (session, operation) = (SessionId::NONE, "downloadPath");
        log.write(
            clock::wall(),
            vec![AuditRecord { session, client, operation, path, node_type: None, acl: None, outcome }],
        );
    }

    /// Returns the identities that the header `Authorization: <scheme> <credential>` proves; `None` without one, or if
    /// this server cannot check its scheme.
    fn header_identities(self) -> Option<Vec<Id>> {
        let header = self.request.authorization.as_deref()?;
        let (scheme, credential) = header.split_once(' ').unwrap_or((header, ""));
        let credential = credential.trim();
        match &*scheme.to_ascii_lowercase() {
            "digest" if !credential.is_empty() => self.context.digest_identities(credential),
            "sasl" => {
                let (user, password) = credential.split_once(':')?;
                let rules = &self.context.server.live.current().authentication;
                // A wrong password proves no identity.
                rules.sasl.is_some().then(|| rules.log_in(user, password).unwrap_or_default())
            }
            "x509" if !self.caller.identities.is_empty() => Some(self.caller.identities.clone()),
            // ZooKeeper's scheme. An address proves nothing beyond itself.
            "ip" => Some(Vec::new()),
            _ => None,
        }
    }

    /// Returns what the caller may see by its address, its certificate and the password in `Authorization`.
    pub(super) fn viewer(self) -> Viewer {
        let address = Id::new("ip", &host_address(self.caller.addr));
        let certified = self.caller.identities.iter().cloned();
        let identities = [address].into_iter().chain(certified).chain(self.header_identities().unwrap_or_default());
        Viewer::new(&self.context.server, identities.collect())
    }
}

//! Admits only servers: applies the rules of `credentials.rs` to connections, during the handshake and again when the
//! peer's entry in the list changes.

use super::links::Links;
use crate::accept::ListenerProtocol;
use crate::links::close_reason::CloseReason;
use crate::links::credentials::{AddressCheck, Credentials};
use crate::links::entry::Entry;
use crate::links::handshake_error::HandshakeError;
use crate::links::identity::{AcceptedPeer, Origin};
use crate::links::link::{Link, Stage};
use crate::links::lookups::Lookup;
use crate::links::security::Admission;
use crate::links::stream::Transport;
use ringkeeper_protocol::ids::ServerId;
use rustls::pki_types::ServerName;
use std::rc::Rc;
use std::task::Poll;
use std::time::{Duration, Instant};

/// Time limit for resolving the names of an unlisted server.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

impl Links {
    /// Checks the credentials of peers by these rules, which replace the host name settings in the TLS config. Without
    /// rules, every trusted certificate is accepted from an unlisted server. Call it before [`Links::run`].
    pub fn set_admission(&self, admission: Admission) {
        self.security.set_admission(admission);
    }

    /// Completes the handshake of a peer that has presented all its credentials, rejects the peer, or waits for DNS.
    pub(super) fn admit(&self, link: &Rc<Link>, peer_info: AcceptedPeer) {
        let is_sasl_acceptor = link.origin == Origin::Accepted && link.sasl.borrow().is_some();
        link.peer_info.set(Some(peer_info));
        let verified = self.poll_admission(link, peer_info.peer).and_then(|admission| match admission {
            Poll::Ready(()) => self.verify(link, peer_info).map(Poll::Ready),
            Poll::Pending => Ok(Poll::Pending),
        });
        match verified {
            Ok(Poll::Ready(false)) => {}
            Ok(Poll::Ready(true)) => {
                if is_sasl_acceptor {
                    self.accept_sasl(link);
                }
                self.establish(link, peer_info);
            }
            Ok(Poll::Pending) if link.stage() == Stage::Resolving => {}
            Ok(Poll::Pending) => {
                link.advance(Stage::Resolving);
                link.deadline.set(Instant::now() + LOOKUP_TIMEOUT);
            }
            Err(error) if is_sasl_acceptor => self.reject_sasl(link, error),
            Err(error) if link.origin == Origin::Accepted => self.send_rejection(link, peer_info.peer, error),
            Err(error) => self.close(link, CloseReason::Handshake(error)),
        }
    }

    /// Continues the handshakes that wait for DNS.
    pub(super) fn poll_lookups(&self) {
        if !self.lookups.borrow_mut().collect() {
            return;
        }
        for link in self.connections.all() {
            if link.stage() == Stage::Resolving
                && let Some(peer_info) = link.peer_info.get()
            {
                self.admit(&link, peer_info);
            }
        }
    }

    /// Closes the link of a peer whose credentials do not fit its new entry. It may have connected while its ID was
    /// unused. Does nothing without admission rules.
    pub(super) fn recheck_credentials(&self, id: ServerId) {
        if self.security.rules().is_some()
            && let Some(link) = self.peers.link(id)
            && let Err(error) = self.check_credentials(&link, id)
        {
            tracing::warn!(
                server = id.0, remote = %link.remote,
                "disconnecting a peer that does not match its new entry: {error}"
            );
            self.disconnect(id);
        }
    }

    /// Checks that the other side may claim to be server `id`: its certificate, if it has one, must pass the admission
    /// rules and, with host name verification, name that server. A connection without TLS is accepted, unless this
    /// server insists on TLS. The host of a non-member is checked at the end of the handshake.
    pub(super) fn check_tls_identity(&self, link: &Link, id: ServerId) -> Result<(), HandshakeError> {
        self.check_certificate(link, id)?;
        match &link.stream.lock().transport {
            Transport::Tls(session) => {
                let Some(entry) = self.peers.entry(id) else { return Ok(()) };
                let verified = session.verify_names(&entry.certificate_names());
                verified.map_err(|presented_names| wrong_host_error(id, &entry, presented_names, link.origin))
            }
            _ if link.origin == Origin::Accepted && self.security.listener_protocol() == ListenerProtocol::Tls => {
                Err(HandshakeError::WithoutTls)
            }
            _ => Ok(()),
        }
    }

    /// Checks that the certificate, if there is one, may belong to server `id`. Needs no DNS.
    fn check_certificate(&self, link: &Link, id: ServerId) -> Result<(), HandshakeError> {
        let Some(rules) = self.security.rules() else { return Ok(()) };
        let credentials = link.credentials.borrow();
        let peer = self.peers.get(id);
        let entry = peer.as_ref().and_then(|peer| peer.entry());
        let hosts = entry.as_ref().map(|entry| to_strings(&entry.certificate_names()));
        let must_verify = if link.origin == Origin::Accepted { rules.verify_accepted } else { rules.verify_connected };
        if must_verify && let (Some(certificate), Some(entry), Some(hosts)) = (&credentials.certificate, &entry, &hosts)
        {
            certificate
                .verify_hosts(hosts)
                .map_err(|presented_names| wrong_host_error(id, entry, presented_names, link.origin))?;
        }
        // The peer's listening port may not be known yet.
        let is_at_entry = peer.is_some_and(|peer| peer.is_at_listed_address(link, None));
        let verified_hosts = if is_at_entry { hosts.as_deref() } else { None };
        let usage = credentials.check_usage(&rules, entry.is_some(), verified_hosts);
        usage.and_then(|()| credentials.check_pattern(&rules)).map_err(HandshakeError::NotAServer)
    }

    /// Checks all credentials of a peer that claims to be server `id`. Returns the conditions that need DNS.
    fn check_credentials(&self, link: &Link, id: ServerId) -> Result<Vec<AddressCheck>, HandshakeError> {
        self.check_tls_identity(link, id)?;
        let credentials = link.credentials.borrow();
        let entry = self.peers.entry(id);
        if let (Some(principal), Some(sasl)) = (&credentials.principal, self.security.sasl()) {
            let hosts = match &entry {
                Some(entry) => to_strings(entry.names()),
                None => credentials.principal_host.iter().cloned().collect(),
            };
            let to_error = |reason| HandshakeError::Sasl(format!("the peer authenticated as {principal}, {reason}"));
            sasl.authenticator.authorize(principal, &hosts).map_err(to_error)?;
        }
        // The remaining rules concern inbound connections: this server dials only members.
        if link.origin != Origin::Accepted {
            return Ok(Vec::new());
        }
        let Some(rules) = self.security.rules() else { return Ok(Vec::new()) };
        if rules.server_names.is_some() && credentials.certificate.is_none() && credentials.principal_host.is_none() {
            let reason = "it has presented no certificate or principal with a name for quorum.auth.serverNameRegex";
            return Err(HandshakeError::NotAServer(reason.to_owned()));
        }
        // A member's names are checked against its entry, above.
        if entry.is_some() {
            return Ok(Vec::new());
        }
        self.security.check_migration(link, &credentials)?;
        let peers = self.peers.all();
        let listed_hosts = peers.iter().filter_map(|peer| peer.entry()).flat_map(|entry| to_strings(entry.names()));
        let member_hosts: Vec<String> = listed_hosts.chain(rules.own_hosts.iter().cloned()).collect();
        Ok(credentials.address_checks(&rules, link.remote.ip().to_canonical(), &member_hosts))
    }

    /// Returns `Ready` if the peer is admitted, and `Pending` if that depends on a DNS lookup. Starts the lookup
    /// unless it is already running.
    fn poll_admission(&self, link: &Link, id: ServerId) -> Result<Poll<()>, HandshakeError> {
        let mut admission = Poll::Ready(());
        for AddressCheck { names, failure } in self.check_credentials(link, id)? {
            match self.lookups.borrow_mut().poll(&names, link.remote.ip().to_canonical(), Instant::now()) {
                Lookup::Match => {}
                Lookup::Running => admission = Poll::Pending,
                Lookup::NoMatch => return Err(HandshakeError::NotAServer(failure)),
                Lookup::Busy => return Err(HandshakeError::Unresolved),
            }
        }
        Ok(admission)
    }

    /// Logs a peer that was admitted without an entry, or without serverAuth.
    pub(super) fn warn_if_unusual(&self, link: &Link, id: ServerId) {
        let Credentials { certificate, principal, .. } = &*link.credentials.borrow();
        let subject = certificate.as_ref().map(|certificate| &*certificate.subject);
        let expects_server_auth = self.security.rules().is_none_or(|rules| !rules.has_client_certificates);
        let message = if self.peers.get(id).is_some_and(|peer| peer.entry().is_none()) {
            "a server that is not a member has connected, and may read all data"
        } else if expects_server_auth && certificate.as_ref().is_some_and(|certificate| !certificate.has_server_auth) {
            "a member's certificate lacks the extended key usage serverAuth: replace it"
        } else {
            return;
        };
        self.diagnostics.borrow_mut().admission_warnings(id).warn(|| {
            tracing::warn!(
                server = id.0, remote = %link.remote, subject, principal = principal.as_deref(),
                "{message}"
            );
        });
    }
}

/// Returns the error for a certificate that is for other hosts than those in the server's entry.
fn wrong_host_error(server: ServerId, entry: &Entry, presented_names: String, origin: Origin) -> HandshakeError {
    let setting = match origin {
        Origin::Dialled(_) => "ssl.quorum.hostnameVerification",
        Origin::Accepted => "ssl.quorum.clientHostnameVerification",
    };
    HandshakeError::Certificate { server: server.0, address: entry.address().to_string(), presented_names, setting }
}

fn to_strings(names: &[ServerName<'_>]) -> Vec<String> {
    names.iter().map(|name| name.to_str().into_owned()).collect()
}

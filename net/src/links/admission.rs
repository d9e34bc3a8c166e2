//! Admits only servers: applies the rules of `credentials.rs` to connections, during the handshake and again when the
//! peer's entry in the list changes.

use crate::links::Links;
use crate::links::credentials::{AddressCheck, AdmissionRules, Credentials};
use crate::links::identity::{AcceptedPeer, Mismatch, Origin};
use crate::links::link::{End, Link, Stage};
use crate::links::lookups::Lookup;
use crate::tls::{TlsConfig, TlsEndpoint};
use ringkeeper_protocol::ids::ServerId;
use rustls::pki_types::ServerName;
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Time limit for resolving the names of an unlisted server.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// The active [`AdmissionRules`]. Clones share them, so another thread can replace them.
#[derive(Clone, Debug)]
pub struct Admission(Arc<Mutex<Arc<AdmissionRules>>>);

impl Admission {
    pub fn new(rules: AdmissionRules) -> Admission {
        Admission(Arc::new(Mutex::new(Arc::new(rules))))
    }

    /// Replaces the rules for new connections.
    pub fn replace(&self, rules: AdmissionRules) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(rules);
    }

    pub fn rules(&self) -> Arc<AdmissionRules> {
        Arc::clone(&self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

fn texts(names: &[ServerName<'_>]) -> Vec<String> {
    names.iter().map(|name| name.to_str().into_owned()).collect()
}

impl Links {
    /// Checks the credentials of peers by these rules, which replace the host name settings in [`TlsConfig`]. Without
    /// rules, every trusted certificate is accepted from an unlisted server. Call it before [`Links::run`].
    pub fn set_admission(&self, admission: Admission) {
        *self.admission.borrow_mut() = Some(admission);
    }

    fn rules(&self) -> Option<Arc<AdmissionRules>> {
        self.admission.borrow().as_ref().map(Admission::rules)
    }

    /// Returns the endpoint for one new session. A session hands out the peer's certificate only if it does not check
    /// the names itself.
    pub(crate) fn session_endpoint(&self, endpoint: &TlsEndpoint) -> TlsEndpoint {
        if self.admission.borrow().is_none() {
            return endpoint.clone();
        }
        let (accept, handshake_timeout) = endpoint.server_config();
        TlsEndpoint::new(TlsConfig {
            accept,
            connect: endpoint.client_config().map(|(connect, _)| connect),
            handshake_timeout,
            max_handshakes: 0,
            verify_accepted: false,
            verify_connected: false,
        })
    }

    /// Checks that the certificate, if there is one, may belong to server `id`. Needs no DNS.
    pub(crate) fn check_certificate(&self, link: &Link, id: ServerId) -> Result<(), Mismatch> {
        let Some(rules) = self.rules() else { return Ok(()) };
        let credentials = link.credentials.borrow();
        let peer = self.peer(id);
        let entry = peer.as_ref().and_then(|peer| peer.entry());
        let hosts = entry.as_ref().map(|entry| texts(&entry.known_as()));
        let verifies = if link.origin == Origin::Accepted { rules.verify_accepted } else { rules.verify_connected };
        if verifies && let (Some(certificate), Some(entry), Some(hosts)) = (&credentials.certificate, &entry, &hosts) {
            certificate.is_for(hosts).map_err(|is_for| Mismatch::certificate(id, entry, is_for, link.origin))?;
        }
        let is_at_entry = peer.is_some_and(|peer| peer.is_at_listed_address(link, 0));
        let usage = credentials.check_usage(&rules, hosts.as_deref().filter(|_| is_at_entry));
        usage.and_then(|()| credentials.check_pattern(&rules)).map_err(Mismatch::NotAServer)
    }

    /// Checks all credentials of a peer that claims to be server `id`. Returns the conditions that need DNS.
    fn check_credentials(&self, link: &Link, id: ServerId) -> Result<Vec<AddressCheck>, Mismatch> {
        self.authenticate(link, id)?;
        let credentials = link.credentials.borrow();
        let entry = self.peer(id).and_then(|peer| peer.entry());
        if let (Some(principal), Some(sasl)) = (&credentials.principal, &self.sasl) {
            let hosts = match &entry {
                Some(entry) => texts(&entry.names),
                None => credentials.principal_host.iter().cloned().collect(),
            };
            let refused = |why| Mismatch::Login(format!("the peer authenticated as {principal}, {why}"));
            sasl.login.admits(principal, &hosts).map_err(refused)?;
        }
        let Some(rules) = self.rules().filter(|_| link.origin == Origin::Accepted) else { return Ok(Vec::new()) };
        if rules.server_names.is_some() && credentials.certificate.is_none() && credentials.principal_host.is_none() {
            let why = "it has presented no certificate or principal with a name for quorum.auth.serverNameRegex";
            return Err(Mismatch::NotAServer(why.to_owned()));
        }
        if entry.is_some() {
            return Ok(Vec::new());
        }
        self.check_migration(link, &credentials)?;
        let peers = self.peers.borrow();
        let listed = peers.values().filter_map(|peer| peer.entry()).flat_map(|entry| texts(&entry.names));
        let members: Vec<String> = listed.chain(rules.own_hosts.iter().cloned()).collect();
        Ok(credentials.address_checks(&rules, link.remote.ip().to_canonical(), &members))
    }

    /// Checks that an unlisted server authenticates as this one does. Only members get the exceptions for a rolling
    /// migration to TLS or SASL.
    fn check_migration(&self, link: &Link, credentials: &Credentials) -> Result<(), Mismatch> {
        let missing = if self.tls.as_ref().is_some_and(|tls| tls.dial) && !link.speaks_tls() {
            "TLS: set sslQuorum=true"
        } else if self.sasl.as_ref().is_some_and(|sasl| sasl.dial) && credentials.principal.is_none() {
            "SASL: set quorum.auth.learnerRequireSasl=true"
        } else {
            return Ok(());
        };
        Err(Mismatch::NotAServer(format!("it is not a member, and does not use {missing} on the peer")))
    }

    /// Returns true if the peer is admitted, and false if that depends on a lookup that is running.
    fn is_admitted(&self, link: &Link, id: ServerId) -> Result<bool, Mismatch> {
        let mut is_decided = true;
        for AddressCheck { names, failure } in self.check_credentials(link, id)? {
            match self.lookups.borrow_mut().get(&names, link.remote.ip().to_canonical(), Instant::now()) {
                Lookup::Match => {}
                Lookup::Running => is_decided = false,
                Lookup::NoMatch => return Err(Mismatch::NotAServer(failure)),
                Lookup::Busy => return Err(Mismatch::Unresolved),
            }
        }
        Ok(is_decided)
    }

    /// Ends the handshake of a peer that has presented all its credentials, or waits for DNS.
    pub(crate) fn admit(&self, link: &Rc<Link>, greeted: AcceptedPeer) {
        let has_login = link.origin == Origin::Accepted && link.login.borrow().is_some();
        match self.is_admitted(link, greeted.peer) {
            Ok(true) => {
                if has_login {
                    self.accept_login(link);
                }
                self.come_up(link, greeted);
                if link.stage() == Stage::Up {
                    self.warn_of_exception(link, greeted.peer);
                }
            }
            Ok(false) if link.stage() == Stage::Resolving => {}
            Ok(false) => {
                link.advance(Stage::Resolving);
                link.deadline.set(Instant::now() + LOOKUP_TIMEOUT);
                link.unresolved.set(Some(greeted));
            }
            Err(mismatch) if has_login => self.reject_login(link, mismatch),
            Err(mismatch) if link.origin == Origin::Accepted => self.refuse(link, greeted.peer, mismatch),
            Err(mismatch) => self.end(link, End::Refused(mismatch)),
        }
    }

    /// Continues the handshakes that wait for DNS.
    pub(crate) fn take_lookups(&self) {
        if !self.lookups.borrow_mut().collect() {
            return;
        }
        let links: Vec<Rc<Link>> = self.table.borrow().values().cloned().collect();
        for link in links {
            if let Some(greeted) = link.unresolved.get().filter(|_| link.stage() == Stage::Resolving) {
                self.admit(&link, greeted);
            }
        }
    }

    /// Ends the link of a peer whose credentials do not fit its new entry. It may have connected while its ID was unused.
    pub(crate) fn check_again(&self, id: ServerId) {
        let link = self.peer(id).and_then(|peer| peer.link.borrow().clone());
        if let Some(link) = link.filter(|_| self.admission.borrow().is_some())
            && let Err(mismatch) = self.check_credentials(&link, id)
        {
            tracing::warn!(server = id.0, remote = %link.remote,
                "disconnecting a peer that does not match its new entry: {mismatch}");
            self.disconnect(id);
        }
    }

    /// Logs who was admitted without an entry, or without serverAuth.
    fn warn_of_exception(&self, link: &Link, id: ServerId) {
        let Credentials { certificate, principal, .. } = &*link.credentials.borrow();
        let subject = certificate.as_ref().map(|certificate| &*certificate.subject);
        let message = if self.peer(id).is_some_and(|peer| peer.entry().is_none()) {
            "a server that is not a member has connected, and may read all data"
        } else if certificate.as_ref().is_some_and(|certificate| !certificate.has_server_auth) {
            "a member's certificate lacks the extended key usage serverAuth: replace it"
        } else {
            return;
        };
        // Limited per server ID, so that one peer that keeps reconnecting does not hide another.
        self.admitted.borrow_mut().entry(id).or_default().warn(|| {
            tracing::warn!(server = id.0, remote = %link.remote, subject, principal = principal.as_deref(), "{message}");
        });
    }
}

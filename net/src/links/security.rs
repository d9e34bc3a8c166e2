//! The security policy of the links: what a new connection must prove.

use crate::accept::ListenerProtocol;
use crate::links::config::LinkTls;
use crate::links::credentials::{AdmissionRules, Credentials};
use crate::links::handshake_error::HandshakeError;
use crate::links::identity::Origin;
use crate::links::link::Link;
use crate::links::sasl::LinkSasl;
use crate::tls::{TlsConfig, TlsEndpoint};
use std::cell::RefCell;
use std::sync::{Arc, Mutex, PoisonError};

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

/// The TLS, SASL and admission settings that apply to new connections.
pub(crate) struct Security {
    tls: Option<LinkTls>,
    sasl: Option<LinkSasl>,
    /// `None` until the owner sets rules. The TLS sessions then verify host names themselves.
    admission: RefCell<Option<Admission>>,
}

impl Security {
    pub(crate) fn new(tls: Option<LinkTls>, sasl: Option<LinkSasl>) -> Security {
        Security { tls, sasl, admission: RefCell::default() }
    }

    pub(crate) fn tls(&self) -> Option<&LinkTls> {
        self.tls.as_ref()
    }

    pub(crate) fn sasl(&self) -> Option<&LinkSasl> {
        self.sasl.as_ref()
    }

    pub(crate) fn set_admission(&self, admission: Admission) {
        self.admission.replace(Some(admission));
    }

    pub(crate) fn rules(&self) -> Option<Arc<AdmissionRules>> {
        self.admission.borrow().as_ref().map(Admission::rules)
    }

    /// Returns the endpoint for one new session. If there are admission rules, they verify the peer's host names, so
    /// the session must not: it would withhold a certificate that is not for the peer's IP address.
    pub(crate) fn session_endpoint(&self, endpoint: &TlsEndpoint) -> TlsEndpoint {
        if self.admission.borrow().is_none() {
            return endpoint.clone();
        }
        let (accept, handshake_timeout) = endpoint.server_config();
        TlsEndpoint::new(TlsConfig {
            accept,
            connect: endpoint.client_config().map(|(connect, _)| connect),
            handshake_timeout,
            // No limit here: `steps/accepting.rs` bounds the pending connections.
            max_handshakes: 0,
            verify_accepted: false,
            verify_connected: false,
        })
    }

    /// Checks that an unlisted server authenticates as this one does. Only members get the exceptions for a rolling
    /// migration to TLS or SASL.
    pub(crate) fn check_migration(&self, link: &Link, credentials: &Credentials) -> Result<(), HandshakeError> {
        let missing = if self.tls.as_ref().is_some_and(|tls| tls.dial) && !link.uses_tls() {
            "TLS: set sslQuorum=true"
        } else if self.sasl.as_ref().is_some_and(|sasl| sasl.dial) && credentials.principal.is_none() {
            "SASL: set quorum.auth.learnerRequireSasl=true"
        } else {
            return Ok(());
        };
        Err(HandshakeError::NotAServer(format!("it is not a member, and does not use {missing} on the peer")))
    }

    /// Returns the protocol of the connections that other servers make to this one.
    pub(crate) fn listener_protocol(&self) -> ListenerProtocol {
        self.tls.as_ref().map_or(ListenerProtocol::Plain, |tls| tls.accept)
    }

    /// Returns true if the connection needs a SASL exchange before it becomes a link.
    ///
    /// # Errors
    /// One side requires SASL, and the other does not use it.
    pub(crate) fn negotiate_sasl(&self, origin: Origin, peer_uses_sasl: bool) -> Result<bool, HandshakeError> {
        let sasl = self.sasl.as_ref();
        match origin {
            Origin::Accepted => match (sasl, peer_uses_sasl) {
                (None, true) => Err(HandshakeError::UnexpectedSasl),
                (Some(sasl), false) if sasl.required => Err(HandshakeError::WithoutSasl),
                _ => Ok(peer_uses_sasl),
            },
            Origin::Dialled(_) => match (sasl.is_some_and(|sasl| sasl.dial), peer_uses_sasl) {
                (true, false) => Err(HandshakeError::SaslUnsupported),
                (uses_sasl, _) => Ok(uses_sasl),
            },
        }
    }
}

//! Reloads the SASL credentials of a running server.

use super::{SaslPeerAuthenticator, open_mechanism};
use ringkeeper_config::{Config, Logins, PeerSasl};
use ringkeeper_core::sasl::Sasl;
use std::sync::Arc;

/// Log filters name this target, so it does not follow the path of the module.
const LOG_TARGET: &str = "ringkeeper::sasl";

/// Active credentials of clients and servers. Their file is read again on SIGHUP. If the new ones are unusable, the
/// old ones stay active, so that a typing error cannot lock all users out.
pub(crate) struct SaslReloader {
    /// The configured credentials, to detect a change, and what was built from them.
    clients: Option<(Logins, Arc<Sasl>)>,
    servers: Option<(PeerSasl, Arc<SaslPeerAuthenticator>)>,
}

impl SaslReloader {
    pub(crate) fn new(
        config: &Config,
        clients: Option<Arc<Sasl>>,
        servers: Option<Arc<SaslPeerAuthenticator>>,
    ) -> SaslReloader {
        let peer_sasl = config.ensemble.as_ref().and_then(|ensemble| ensemble.sasl.clone());
        SaslReloader {
            clients: config.access.sasl.as_ref().map(|sasl| sasl.logins.clone()).zip(clients),
            servers: peer_sasl.zip(servers),
        }
    }

    pub(crate) fn reload_servers(&mut self, config: &Config) -> Result<(), String> {
        if let Some((running, authenticator)) = &mut self.servers
            && let Some(sasl) = config.ensemble.as_ref().and_then(|ensemble| ensemble.sasl.as_ref())
            && (&sasl.servers, &sasl.own) != (&running.servers, &running.own)
        {
            authenticator.reload(sasl)?;
            *running = sasl.clone();
            tracing::info!(target: LOG_TARGET, "reloaded the server-to-server SASL credentials from the JAAS file");
        }
        Ok(())
    }

    /// Returns the new SASL settings for clients if the configured credentials have changed. Name rules, super users
    /// and the other options keep their values.
    pub(crate) fn reload_clients(&mut self, config: &Config) -> Result<Option<Arc<Sasl>>, String> {
        if let Some(failure) = &config.access.sasl_failure {
            return Err(failure.to_string());
        }
        let Some((running, before)) = &mut self.clients else { return Ok(None) };
        let logins = &config.access.sasl.as_ref().ok_or("there are none")?.logins;
        if running == logins {
            return Ok(None);
        }
        let mut names = before.names.clone();
        let mechanism = open_mechanism(logins, &mut names)?;
        let sasl = Arc::new(Sasl {
            mechanism,
            names,
            super_users: before.super_users.clone(),
            any_user: before.any_user.clone(),
            allow_failed: before.allow_failed,
            secret: before.secret,
        });
        *running = logins.clone();
        *before = Arc::clone(&sasl);
        Ok(Some(sasl))
    }
}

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

    /// Replaces the server-to-server credentials if they have changed. It neither enables nor disables SASL.
    pub(crate) fn reload_servers(&mut self, config: &Config) -> Result<(), String> {
        if let Some((active_config, authenticator)) = &mut self.servers
            && let Some(sasl) = config.ensemble.as_ref().and_then(|ensemble| ensemble.sasl.as_ref())
            && (&sasl.accepted, &sasl.presented) != (&active_config.accepted, &active_config.presented)
        {
            authenticator.reload(sasl)?;
            *active_config = sasl.clone();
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
        let Some((active_logins, active_sasl)) = &mut self.clients else { return Ok(None) };
        let logins = &config.access.sasl.as_ref().ok_or("there are none")?.logins;
        if active_logins == logins {
            return Ok(None);
        }
        let mut names = active_sasl.names.clone();
        let mechanism = open_mechanism(logins, &mut names)?;
        let sasl = Arc::new(Sasl {
            mechanism,
            names,
            super_users: active_sasl.super_users.clone(),
            any_user: active_sasl.any_user.clone(),
            allow_failed: active_sasl.allow_failed,
            secret: active_sasl.secret,
        });
        *active_logins = logins.clone();
        *active_sasl = Arc::clone(&sasl);
        Ok(Some(sasl))
    }
}

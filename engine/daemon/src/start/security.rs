//! Loads the TLS and SASL credentials of a starting server.

use crate::admin::PortTls;
use crate::error::ServerFailed;
use crate::sasl::{self, SaslPeerAuthenticator, SaslReloader};
use crate::tls::TlsReloader;
use ringkeeper_config::Config;
use ringkeeper_core::sasl::Sasl;
use ringkeeper_net::TlsEndpoint;
use ringkeeper_net::links::{Admission, LinkSasl};
use std::sync::Arc;

/// Log filters name this target, so it does not follow the path of the module.
const LOG_TARGET: &str = "ringkeeper::start";

/// What secures the connections of each port. A field is `None` if its feature is not configured.
pub(super) struct Security {
    pub(super) client_tls: Option<TlsEndpoint>,
    pub(super) peer_tls: Option<TlsEndpoint>,
    pub(super) admin_tls: Option<PortTls>,
    pub(super) metrics_tls: Option<PortTls>,
    pub(super) client_sasl: Option<Arc<Sasl>>,
    pub(super) peer_sasl: Option<LinkSasl>,
    pub(super) admission: Option<Admission>,
}

/// The handles that replace the credentials while the server runs.
pub(super) struct Reloaders {
    pub(super) tls: TlsReloader,
    pub(super) sasl: SaslReloader,
}

pub(super) fn load(config: &Config) -> Result<(Security, Reloaders), ServerFailed> {
    let tls = TlsReloader::load(config)?;
    let client_sasl = sasl::for_clients(config)?;
    if let Some(warning) = client_sasl.as_ref().and_then(|sasl| sasl::realm_warning(config, &sasl.names)) {
        tracing::warn!(target: LOG_TARGET, "{warning}");
    }
    let peer_settings = config.ensemble.as_ref().and_then(|ensemble| ensemble.sasl.as_ref());
    let authenticator = peer_settings.map(SaslPeerAuthenticator::new).transpose()?;
    let sasl = SaslReloader::new(config, client_sasl.clone(), authenticator.clone());
    let security = Security {
        client_tls: tls.for_clients(),
        peer_tls: tls.for_peers(),
        admin_tls: tls.for_admin().map(|endpoint| PortTls { endpoint, or_plain: config.admin.or_plain }),
        metrics_tls: tls.for_metrics().map(|endpoint| PortTls { endpoint, or_plain: config.admin.metrics_or_plain }),
        client_sasl,
        peer_sasl: peer_settings.zip(authenticator).map(|(settings, authenticator)| LinkSasl {
            authenticator,
            dial: settings.required_outgoing,
            required: settings.required_incoming,
        }),
        admission: crate::admission::rules(config).map(Admission::new),
    };
    Ok((security, Reloaders { tls, sasl }))
}

//! Loads the TLS and SASL credentials of a starting server.

use crate::admin::PortTls;
use crate::authentication::Credentials;
use crate::error::ServerFailed;
use crate::sasl;
use crate::tls::TlsReloader;
use ringkeeper_config::Config;
use ringkeeper_net::TlsEndpoint;
use ringkeeper_net::links::{Admission, LinkSasl};

/// What secures the connections of each port. A field is `None` if its feature is not configured.
pub(super) struct Security {
    pub(super) client_tls: Option<TlsEndpoint>,
    pub(super) peer_tls: Option<TlsEndpoint>,
    pub(super) admin_tls: Option<PortTls>,
    pub(super) metrics_tls: Option<PortTls>,
    pub(super) peer_sasl: Option<LinkSasl>,
    pub(super) admission: Option<Admission>,
}

/// The handles that replace the credentials while the server runs.
pub(super) struct Reloaders {
    pub(super) tls: TlsReloader,
    pub(super) credentials: Credentials,
}

pub(super) fn load(config: &Config) -> Result<(Security, Reloaders), ServerFailed> {
    let tls = TlsReloader::load(config)?;
    let credentials = Credentials::open(config)?;
    if let Some(warning) = credentials.clients.sasl.as_ref().and_then(|sasl| sasl::realm_warning(config, &sasl.names)) {
        tracing::warn!("{warning}");
    }
    let security = Security {
        client_tls: tls.for_clients(),
        peer_tls: tls.for_peers(),
        admin_tls: tls.for_admin().map(|endpoint| PortTls { endpoint, or_plain: config.admin.or_plain }),
        metrics_tls: tls.for_metrics().map(|endpoint| PortTls { endpoint, or_plain: config.admin.metrics_or_plain }),
        peer_sasl: credentials.servers.clone().map(|(settings, authenticator)| LinkSasl {
            authenticator,
            dial: settings.required_outgoing,
            required: settings.required_incoming,
        }),
        admission: crate::admission::rules(config).map(Admission::new),
    };
    Ok((security, Reloaders { tls, credentials }))
}

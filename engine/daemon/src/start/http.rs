//! Opens the HTTP ports: the admin server, the metrics, and the health check of the container image.

use crate::admin::{self, AdminContext, PortTls, Site};
use crate::error::ServerFailed;
use ringkeeper_config::{Address, Config, keys};
use std::net::TcpListener;
use std::sync::Arc;

/// Variable with which the image's entry point requests [`Site::Ruok`], for health checks written for Bitnami's image.
const IMAGE_SERVES_RUOK: &str = "IMAGE_SERVES_RUOK";

/// Returns the address for [`Site::Ruok`], if the image requests it and no setting contradicts that.
pub(super) fn ruok_address(config: &Config) -> Option<Address> {
    std::env::var_os(IMAGE_SERVES_RUOK)?;
    let settings = &config.settings;
    let address = settings.address(&keys::ADMIN_ADDRESS, &keys::ADMIN_PORT);
    let is_configured = config.admin.listen.is_some() || settings.given(&keys::ADMIN_ENABLE).is_some();
    // Only the quorum port is opened after this one, so it is the only port that the health check could take away.
    let is_quorum_port =
        config.ensemble.iter().flat_map(|ensemble| &ensemble.me().peer).any(|(_, port)| *port == address.port);
    (!is_configured && !is_quorum_port && config.admin.or_plain).then_some(address)
}

/// Starts the admin server and the metrics ports that are configured. If one of the ports cannot be opened, the server
/// does not start, because monitoring relies on it. The exception is `ruok`, which the operator did not ask for.
pub(super) fn serve_http(
    admin: AdminContext,
    admin_tls: Option<PortTls>,
    metrics_tls: Option<PortTls>,
    ruok: Option<&Address>,
) -> Result<(), ServerFailed> {
    let context = Arc::new(admin);
    let settings = &context.settings;
    let secure_metrics = settings.secure_metrics.as_ref().map(|(address, _)| address);
    let sites: [(Option<&Address>, Site, &'static str, Option<PortTls>); 4] = [
        (settings.listen.as_ref(), Site::Admin, "admin.serverPort", admin_tls),
        (settings.metrics.as_ref(), Site::Metrics, "metricsProvider.httpPort", None),
        (secure_metrics, Site::Metrics, "metricsProvider.httpsPort", metrics_tls),
        (ruok, Site::Ruok, "admin.serverPort", None),
    ];
    for (address, site, key, tls) in sites {
        let Some(address) = address else { continue };
        let failed = |source| ServerFailed::ListenHttp { address: address.to_string(), key, source };
        let listener = match address.resolve().and_then(|addresses| TcpListener::bind(&*addresses)) {
            Err(error) if site == Site::Ruok => {
                tracing::warn!(
                    "cannot listen on {address} for HTTP health checks: {error}; if you need them, set {key} to a free \
                     port, otherwise set ZOO_ENABLE_ADMIN_SERVER=no"
                );
                continue;
            }
            bound => bound.map_err(failed)?,
        };
        let local = listener.local_addr().map_err(failed)?;
        let port = local.port();
        let protocols = tls.as_ref().map_or("HTTP", PortTls::protocols);
        admin::serve(listener, site, Arc::clone(&context), tls).map_err(failed)?;
        match site {
            Site::Admin => {
                let commands = &settings.command_url;
                tracing::info!(port, commands, speaks = protocols, "admin server listening")
            }
            Site::Metrics => tracing::info!(port, speaks = protocols, "metrics listening"),
            Site::Ruok => {
                tracing::info!(port, "the admin server offers only ruok, because admin.enableServer is not set")
            }
        }
        if site != Site::Metrics {
            // Test suites wait for this line of ZooKeeper.
            tracing::info!(
                "Started AdminServer on address {}, port {port} and command URL {}",
                local.ip(),
                settings.command_url
            );
        }
    }
    Ok(())
}

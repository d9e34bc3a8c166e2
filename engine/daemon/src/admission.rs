//! Builds the admission rules for peer links from the configuration.

use ringkeeper_config::{Config, keys, server_names};
use ringkeeper_net::links::AdmissionRules;

/// Returns the rules; `None` for a standalone server.
pub(crate) fn rules(config: &Config) -> Option<AdmissionRules> {
    let ensemble = config.ensemble.as_ref()?;
    let tls = ensemble.tls.as_ref().map(|peers| &peers.tls);
    let pattern = config.settings.text(&keys::QUORUM_SERVER_NAMES);
    Some(AdmissionRules {
        verify_accepted: tls.is_none_or(|tls| tls.verify_accepted),
        verify_connected: tls.is_none_or(|tls| tls.verify_connected),
        has_client_certificates: tls.is_some_and(|tls| tls.client_key_store.is_some()),
        server_names: pattern.map(|text| server_names(text).expect("the configuration has checked the pattern")),
        own_hosts: ensemble.me().peer.iter().map(|(host, _)| host.clone()).collect(),
    })
}

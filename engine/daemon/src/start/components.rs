//! Derives the configuration of the components that serve clients from the server's settings.

use ringkeeper_config::four_letter::Word;
use ringkeeper_config::{Config, keys};
use ringkeeper_core::frontend::{FrontendConfig, Members};
use ringkeeper_core::ids::WallMs;
use ringkeeper_net::{ConnectionLimiter, Rules, SocketOptions, SocketsConfig, TlsEndpoint};

/// Longest response, as a multiple of `connection.unsent.bytes`.
const MAX_RESPONSE_FACTOR: usize = 32;

/// `started_at` becomes the timestamp of the configured membership.
pub(super) fn frontend_config(config: &Config, started_at: WallMs) -> FrontendConfig {
    let access = &config.access;
    let since = started_at.0;
    FrontendConfig {
        limits: config.limits.clients.clone(),
        max_event_backlog: config.clients.max_unsent,
        max_reply: config.clients.max_unsent.saturating_mul(MAX_RESPONSE_FACTOR),
        iteration_work: ringkeeper_core::work::ITERATION,
        digest: access.digest,
        ensemble_names: access.ensemble_names.clone(),
        prepare: super::replica::prepare_config(config),
        members: config.ensemble.as_ref().map(|ensemble| Members { text: ensemble.zookeeper_text().into(), since }),
        slow_threshold: config.slow_request,
        audit: config.audit.is_some(),
        clickhouse: config.clients.clickhouse.clone(),
        clickhouse_compatibility: config.settings.is_on(&keys::CLICKHOUSE_COMPATIBILITY),
        upgrade_sessions: config.ensemble.as_ref().is_some_and(|ensemble| ensemble.upgrade_sessions),
        ..FrontendConfig::default()
    }
}

pub(super) fn sockets_config(config: &Config, limiter: ConnectionLimiter, tls: Option<TlsEndpoint>) -> SocketsConfig {
    let clients = &config.clients;
    let words = Word::ALL.into_iter();
    SocketsConfig {
        rules: Rules {
            max_frame: clients.max_frame,
            words: words
                .map(|word| ringkeeper_net::Word { name: word.bytes(), argument_bytes: word.argument_bytes() })
                .collect(),
        },
        limiter,
        options: SocketOptions { keepalive: clients.keepalive },
        tls,
        max_unsent: clients.max_unsent,
    }
}

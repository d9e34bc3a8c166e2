//! Derives the configuration of the links to the other servers.

use ringkeeper_config::Ensemble;
use ringkeeper_core::ids::ServerId;
use ringkeeper_net::links::{LinkLimits, LinkTls, LinksConfig, PeerAddress};
use ringkeeper_net::{ListenerProtocol, TlsEndpoint};
use std::net::TcpListener;
use std::time::Duration;

/// A link may be idle for this many failure-detection timeouts or heartbeat intervals, whichever is longer.
const IDLE_FAILURE_TIMEOUTS: u32 = 2;
const IDLE_HEARTBEATS: u32 = 20;

/// Configures links that accept connections on the sockets in `listen`. `seed` must be random for each start, because
/// it is also the incarnation by which peers recognize this process.
pub(super) fn links_config(
    ensemble: &Ensemble,
    listen: Vec<TcpListener>,
    endpoint: Option<TlsEndpoint>,
    seed: u64,
) -> LinksConfig {
    let others = ensemble.members.iter().filter(|member| member.id != ensemble.id && ensemble.is_linked_to(member));
    let peers = others.map(|member| {
        let address: PeerAddress = member.peer_text().parse().expect("the configuration has checked hosts and ports");
        (ServerId(member.id), address)
    });
    LinksConfig {
        local_id: ServerId(ensemble.id),
        ensemble: ensemble.name.clone(),
        incarnation: seed,
        listen,
        peers: peers.collect(),
        allows_non_members: ensemble.reconfig.enabled,
        seed,
        tls: ensemble.tls.as_ref().zip(endpoint).map(|(tls, endpoint)| LinkTls {
            endpoint,
            dial: tls.dial,
            accept: if tls.or_plain { ListenerProtocol::Either } else { ListenerProtocol::Tls },
        }),
        limits: LinkLimits { idle_timeout: link_idle_timeout(ensemble), ..LinkLimits::default() },
    }
}

/// Returns the idle timeout of a link. It is well above both the failure-detection timeout and the heartbeat interval.
fn link_idle_timeout(ensemble: &Ensemble) -> Duration {
    (ensemble.silence_max * IDLE_FAILURE_TIMEOUTS).max(ensemble.heartbeat * IDLE_HEARTBEATS)
}

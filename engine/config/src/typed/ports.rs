//! Finds two settings with which a server would listen on the same port.

use super::Clients;
use super::admin::Admin;
use super::ensemble::Ensemble;
use crate::Key;
use crate::address::Address;
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Setting, Settings, Source, keys};

struct Listener<'a> {
    address: Address,
    /// Name of the port's key; `None` for a quorum port.
    key_name: Option<&'static str>,
    /// The setting of the port, if it was given.
    given: Option<&'a Setting>,
    /// Name of the port in messages.
    name: String,
}

/// Returns true if both addresses are known to need the same socket. Two addresses of a machine may use the same port.
fn collide(one: &Address, other: &Address) -> bool {
    let covers = |wide: &Address, narrow: &Address| match wide.host.as_deref() {
        None | Some("::") => true,
        Some("0.0.0.0") => !narrow.host.as_ref().is_some_and(|host| host.contains(':')),
        Some(_) => wide.host == narrow.host,
    };
    one.port != 0 && one.port == other.port && (covers(one, other) || covers(other, one))
}

/// Rejects each client or HTTP port that collides with another port of this server.
pub(super) fn check(
    settings: &Settings,
    clients: &Clients,
    ensemble: Option<&Ensemble>,
    admin: &Admin,
    problems: &mut Problems,
) {
    let listener_for = |key: &Key, address: Option<&Address>| {
        Some(Listener {
            address: address?.clone(),
            key_name: Some(key.name),
            given: settings.given(key),
            name: key.name.to_owned(),
        })
    };
    let mut listeners = Vec::new();
    if let Some(ensemble) = ensemble {
        let name = format!("the quorum port in server.{}", ensemble.id);
        for (host, port) in &ensemble.me().peer {
            let address = Address { host: (!ensemble.listen_on_all).then(|| host.clone()), port: *port };
            listeners.push(Listener { address, key_name: None, given: None, name: name.clone() });
        }
    }
    let others = [
        listener_for(&keys::CLIENT_PORT, clients.plain.then_some(&clients.address)),
        listener_for(&keys::SECURE_CLIENT_PORT, clients.secure.as_ref()),
        listener_for(&keys::ADMIN_PORT, admin.listen.as_ref()),
        listener_for(&keys::METRICS_PORT, admin.metrics.as_ref()),
        listener_for(&keys::METRICS_HTTPS_PORT, admin.secure_metrics.as_ref().map(|(address, _)| address)),
    ];
    for listener in others.into_iter().flatten() {
        if let Some(earlier) = listeners.iter().find(|earlier| collide(&earlier.address, &listener.address)) {
            problems.reject(conflict(&listener, earlier));
        }
        listeners.push(listener);
    }
}

fn conflict(listener: &Listener<'_>, earlier: &Listener<'_>) -> Problem {
    let is_between =
        |first: &Key, second: &Key| earlier.key_name == Some(first.name) && listener.key_name == Some(second.name);
    let hint = if is_between(&keys::CLIENT_PORT, &keys::SECURE_CLIENT_PORT) {
        "use a different port, or set client.portUnification=true to accept TLS and plaintext on one port"
    } else if is_between(&keys::ADMIN_PORT, &keys::METRICS_PORT) {
        "use a different port, or remove metricsProvider.className: /metrics is also available on the admin server"
    } else {
        "use a different port"
    };
    let reason = format!("is the same as {}", earlier.name);
    match listener.given {
        Some(given) => Problem::new(given, reason, hint),
        None => Problem::at(Source::Default, &format!("{}={}", listener.name, listener.address.port), reason, hint),
    }
}

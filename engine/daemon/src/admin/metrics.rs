//! Serves `/metrics` in Prometheus' text format.

use super::authorization::Caller;
use super::call::Call;
use super::http::{Response, Status};
use super::routes::Site;
use ringkeeper_monitoring::Needs;
use ringkeeper_monitoring::metrics::{self, prometheus};

pub(super) fn handle(site: Site, call: Call<'_>) -> Response {
    // The metrics port has a trust store of its own, whose CAs must not be able to issue the identities of ACLs.
    let uncertified = Caller { identities: Vec::new(), ..*call.caller };
    let viewer = if site == Site::Admin { call } else { Call { caller: &uncertified, ..call } }.viewer();
    let needs = Needs { metrics: true, namespaces: true, ..Needs::default() };
    match call.context.query_for(&viewer, needs, None) {
        Ok(server) => {
            let mut families = metrics::families(&server);
            call.context.server.quantile_window.lock().apply(server.process.uptime_ms, &mut families);
            let text = prometheus::text(&families);
            Response::new(Status::OK, prometheus::CONTENT_TYPE, text.into_bytes())
        }
        Err(reason) => Response::text(Status::SERVICE_UNAVAILABLE, format!("metrics unavailable: {reason}\n")),
    }
}

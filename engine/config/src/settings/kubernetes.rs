//! Recognizes the environment variables that Kubernetes injects, so that they are not mistaken for settings.

/// Returns true if Kubernetes has set the variable, as it does for each Service: `NAME_PORT=tcp://10.0.0.1:2181` and
/// others next to `NAME_SERVICE_HOST`. A Service called ringkeeper-client thus sets `RINGKEEPER_CLIENT_PORT`. Any value
/// that begins with `tcp://`, `udp://` or `sctp://` counts, whoever has set it.
pub(crate) fn is_service_link(env: &[(String, String)], variable: &str, value: &str) -> bool {
    let is_address = ["tcp://", "udp://", "sctp://"].iter().any(|scheme| value.starts_with(scheme));
    is_address
        || env.iter().filter_map(|(name, _)| name.strip_suffix("_SERVICE_HOST")).any(|service| {
            let rest = variable.strip_prefix(service).unwrap_or_default();
            let is_port_variable =
                rest.strip_prefix("_PORT_").is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
            rest.starts_with("_SERVICE_") || is_port_variable
        })
}

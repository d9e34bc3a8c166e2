//! The environment variables of the connection options.

pub(crate) const SERVERS: &str = "RINGKEEPER_SERVERS";
pub(crate) const TLS_CA: &str = "RINGKEEPER_TLS_CA";
pub(crate) const TLS_CERT: &str = "RINGKEEPER_TLS_CERT";
pub(crate) const TLS_KEY: &str = "RINGKEEPER_TLS_KEY";
pub(crate) const LOGIN: &str = "RINGKEEPER_LOGIN";
pub(crate) const AUTH: &str = "RINGKEEPER_AUTH";

/// All variables, in the order of [`crate::FLAGS`].
pub const VARIABLES: [&str; 6] = [SERVERS, TLS_CA, TLS_CERT, TLS_KEY, LOGIN, AUTH];

/// Returns the environment variables that can be a server's settings: those that are valid UTF-8, except [`VARIABLES`].
pub fn settings_environment() -> Vec<(String, String)> {
    let all = std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    all.filter(|(name, _)| !VARIABLES.contains(&name.as_str())).collect()
}

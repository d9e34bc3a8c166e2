//! Kerberos authentication (SASL mechanism GSSAPI), of clients and between servers.
//!
//! Source: RFC 4752. The order of tokens is that of Java's server.

mod acceptor;
pub mod blocking;
mod gss;
mod initiator;
mod replay_cache;

pub use acceptor::Kerberos;
pub use gss::Name;
pub use initiator::{TicketLogin, check_credentials, check_credentials_offline};
use std::path::Path;

/// Makes the library read this file instead of `krb5.conf`. It takes the path only from the environment, so this must
/// be called before the process has a second thread.
///
/// # Errors
/// The file cannot be read, or the process already has threads. The library then keeps its default.
pub fn use_configuration(file: &Path) -> Result<(), String> {
    let unused =
        |error: &dyn std::fmt::Display| format!("java.security.krb5.conf={} is ignored: {error}", file.display());
    std::fs::read(file).map_err(|error| unused(&error))?;
    if std::fs::read_dir("/proc/self/task").is_ok_and(|threads| threads.count() > 1) {
        return Err(unused(&"the process has threads already; set KRB5_CONFIG instead"));
    }
    // SAFETY: there is no other thread that could read the environment.
    unsafe { std::env::set_var("KRB5_CONFIG", file) };
    Ok(())
}

/// Returns the realm of principals that name none, if `krb5.conf` has one.
pub fn default_realm() -> Option<String> {
    // Any name without a realm will do. An error means that Kerberos is not installed or not configured.
    gss::realm_of("any").ok()
}

//! The Kerberos library's configuration, `krb5.conf`.

use super::gss;
use ringkeeper_config::secret::printable_path;
use ringkeeper_config::user_file;
use std::path::Path;

/// Makes the library read this file instead of `krb5.conf`. It takes the path only from the environment, so this must
/// be called before the process has a second thread.
///
/// # Errors
/// The file cannot be read, or the process already has threads. The library then keeps its default.
pub fn use_configuration(file: &Path) -> Result<(), String> {
    let ignored =
        |error: &dyn std::fmt::Display| format!("java.security.krb5.conf={} is ignored: {error}", printable_path(file));
    user_file::read(file).map_err(|error| ignored(&error))?;
    if std::fs::read_dir("/proc/self/task").is_ok_and(|threads| threads.count() > 1) {
        return Err(ignored(&"the process has threads already; set KRB5_CONFIG instead"));
    }
    // SAFETY: callers must not have started a thread, so nothing else reads the environment. The check above enforces
    // that wherever `/proc` is readable.
    unsafe { std::env::set_var("KRB5_CONFIG", file) };
    Ok(())
}

/// Returns the realm of principals that name none, if `krb5.conf` has one.
pub fn default_realm() -> Option<String> {
    // Any name without a realm will do. An error means that Kerberos is not installed or not configured.
    gss::realm_of("any").ok()
}

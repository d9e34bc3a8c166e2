//! Reads the product and its release from the version in `srvr`.

use ringkeeper_protocol::text::PRODUCT;

/// Returns `0.7.0` for `3.9.5-ringkeeper-0.7.0-COMMIT, built on …`; `None` for another product.
pub fn ringkeeper_release(version: &str) -> Option<&str> {
    version.split_once(&format!("-{PRODUCT}-"))?.1.split(['-', ',']).next()
}

/// Returns a name such as `ZooKeeper 3.10.0`. An unknown product has only its release, such as `v25.3`.
pub fn product(version: &str) -> String {
    let release = version.split(['-', ',']).next().unwrap_or(version);
    match ringkeeper_release(version) {
        Some(release) => format!("Ringkeeper {release}"),
        None if release.starts_with(|c: char| c.is_ascii_digit()) => format!("ZooKeeper {release}"),
        None => release.to_owned(),
    }
}

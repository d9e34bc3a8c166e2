//! How results name an emulated disk, and what their readers must know about it.

/// The name of every disk with an added fsync delay begins with this.
pub const NAME_PREFIX: &str = "Slower disk";

const CAVEAT: &str = "An emulated slower disk is the best case for overlapping log writes: it adds latency, but no \
                      IOPS limit. A serial or throttled disk gains less from overlap, or nothing.";

/// Returns the caveat if any of the named disks is emulated.
pub fn caveat<'d>(disk_names: impl IntoIterator<Item = &'d str>) -> Option<&'static str> {
    disk_names.into_iter().any(|name| name.starts_with(NAME_PREFIX)).then_some(CAVEAT)
}

//! Paths of the virtual znodes in which a server describes itself to ClickHouse.

/// Parent of the nodes in [`SERVED`].
pub const ROOT: &str = "/keeper";

/// Node whose data are the flags. Bit `7 - n % 8` of byte `n / 8` is that of feature `n`.
pub const FEATURE_FLAGS: &str = "/keeper/feature_flags";

/// Version of the dialect, for clients that do not know the flags.
pub const API_VERSION: &str = "/keeper/api_version";
/// Longest request, in bytes.
pub const MAX_REQUEST_SIZE: &str = "/keeper/max_request_size";
/// Availability zone of the server, for clients that prefer near ones.
pub const AVAILABILITY_ZONE: &str = "/keeper/availability_zone";
/// The ensemble's members.
pub const MEMBERS: &str = "/keeper/config";

/// Virtual znodes, which each server generates on request. They are not in the tree.
pub const SERVED: [&str; 5] = [FEATURE_FLAGS, API_VERSION, MAX_REQUEST_SIZE, AVAILABILITY_ZONE, MEMBERS];

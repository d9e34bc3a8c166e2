//! Validates paths by the rules of ZooKeeper's clients, and applies a session's chroot to them.

use thiserror::Error;

/// Reason why a path is not valid, in the words of ZooKeeper's Java client (`PathUtils`).
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum PathError {
    /// The path is empty.
    #[error("Path length must be > 0")]
    Empty,
    /// The path is not absolute.
    #[error("Path must start with / character")]
    Relative,
    /// The path ends with a slash, and is not the root.
    #[error("Path must not end with / character")]
    Trailing,
    /// A name in the path is not allowed.
    #[error("Invalid path string \"{path}\" caused by {reason} @{at}")]
    Name {
        /// The path.
        path: String,
        /// Reason why the name is not allowed.
        reason: &'static str,
        /// Position of the fault, in UTF-16 units.
        at: usize,
    },
}

/// Validates a path.
pub fn validate(path: &str) -> Result<(), PathError> {
    let units: Vec<u16> = path.encode_utf16().collect();
    match units.as_slice() {
        [] => return Err(PathError::Empty),
        [first, ..] if *first != u16::from(b'/') => return Err(PathError::Relative),
        [_] => return Ok(()),
        [.., last] if *last == u16::from(b'/') => return Err(PathError::Trailing),
        _ => {}
    }
    match (1..units.len()).find_map(|at| violation(&units, at).map(|reason| (reason, at))) {
        None => Ok(()),
        Some((reason, at)) => Err(PathError::Name { path: path.to_owned(), reason, at }),
    }
}

/// Validates the path of a sequential node, to which the server will append digits.
pub fn validate_sequential(path: &str) -> Result<(), PathError> {
    match validate(&format!("{path}1")) {
        Err(PathError::Name { reason, at, .. }) => Err(PathError::Name { path: path.to_owned(), reason, at }),
        other => other,
    }
}

/// Returns why the UTF-16 unit at index `at` is invalid, if it is. `at` must be at least 1.
fn violation(units: &[u16], at: usize) -> Option<&'static str> {
    const SLASH: u16 = b'/' as u16;
    const DOT: u16 = b'.' as u16;
    let name_ends = at + 1 == units.len() || units[at + 1] == SLASH;
    let before = units[at - 1];
    match units[at] {
        0 => Some("null character not allowed"),
        SLASH if before == SLASH => Some("empty node name specified"),
        DOT if name_ends && (before == SLASH || (before == DOT && at >= 2 && units[at - 2] == SLASH)) => {
            Some("relative paths not allowed")
        }
        0x01..=0x1f | 0x7f..=0x9f | 0xd800..=0xf8ff | 0xfff0..=0xffff => Some("invalid character"),
        _ => None,
    }
}

/// Returns the path of a child.
pub fn child(parent: &str, name: &str) -> String {
    if parent == "/" { format!("/{name}") } else { format!("{parent}/{name}") }
}

/// Converts a client's path to the server's, for a client that is confined to `chroot` (empty: not confined).
pub fn to_server(chroot: &str, path: &str) -> String {
    match (chroot, path) {
        ("", path) => path.to_owned(),
        (chroot, "/") => chroot.to_owned(),
        (chroot, path) => format!("{chroot}{path}"),
    }
}

/// Converts a server's path to the client's; a path outside of the chroot stays as it is.
pub fn to_client<'p>(chroot: &str, path: &'p str) -> &'p str {
    match path.strip_prefix(chroot) {
        Some("") => "/",
        Some(below) if below.starts_with('/') => below,
        _ => path,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(path: &str) -> String {
        validate(path).map_or_else(|error| error.to_string(), |()| "ok".into())
    }

    #[test]
    fn invalid_paths_get_zookeepers_error_messages() {
        for good in ["/", "/a", "/a/b", "/.a", "/a.", "/a..", "/...", "/ü", "/a b"] {
            assert_eq!(message(good), "ok", "{good}");
        }
        assert_eq!(message(""), "Path length must be > 0");
        assert_eq!(message("a"), "Path must start with / character");
        assert_eq!(message("/a/"), "Path must not end with / character");
        assert_eq!(message("//x"), "Invalid path string \"//x\" caused by empty node name specified @1");
        assert_eq!(message("/x/../y"), "Invalid path string \"/x/../y\" caused by relative paths not allowed @4");
        assert_eq!(message("/./y"), "Invalid path string \"/./y\" caused by relative paths not allowed @1");
        assert_eq!(message("/a\tb"), "Invalid path string \"/a\tb\" caused by invalid character @2");
        assert_eq!(message("/a\0"), "Invalid path string \"/a\0\" caused by null character not allowed @2");
    }

    #[test]
    fn a_sequential_node_may_have_no_name_of_its_own() {
        assert_eq!(validate_sequential("/a/"), Ok(()));
        assert!(validate_sequential("a").is_err());
        assert!(validate_sequential("").is_err());
    }

    #[test]
    fn chroot_is_added_to_and_stripped_from_paths() {
        assert_eq!(to_server("", "/a"), "/a");
        assert_eq!(to_server("/app", "/"), "/app");
        assert_eq!(to_server("/app", "/a"), "/app/a");
        assert_eq!(to_client("/app", "/app/a"), "/a");
        assert_eq!(to_client("/app", "/app"), "/");
        assert_eq!(to_client("/app", "/apple"), "/apple");
        assert_eq!(to_client("", "/a"), "/a");
    }
}

//! Converts errors to the [`Failure`] that the user sees.

use crate::command::Command;
use crate::parse::ParseError;
use crate::status;
use crate::tokenize::quote;
use ringkeeper_client::{CreateMode, Error, code};

/// The error of a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    pub message: String,
    /// What the user can do about it.
    pub hint: Option<String>,
    /// ZooKeeper's error code.
    pub code: Option<i32>,
    /// Exit status for this failure, before any conversion to that of `zkCli.sh`.
    pub status: u8,
    pub kind: FailureKind,
}

/// Distinguishes the failures that the shell does not always report as errors.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailureKind {
    /// Standard output has no reader any more.
    BrokenPipe,
    SessionClosed,
    Other,
}

impl Failure {
    /// Creates a failure without a ZooKeeper error code.
    pub fn new(status: u8, message: impl Into<String>, hint: Option<&str>) -> Failure {
        Failure { message: message.into(), hint: hint.map(str::to_owned), code: None, status, kind: FailureKind::Other }
    }
}

impl From<ParseError> for Failure {
    fn from(error: ParseError) -> Failure {
        let status = if matches!(error, ParseError::Unknown(_)) { status::UNKNOWN_COMMAND } else { status::USAGE };
        Failure { message: error.to_string(), hint: Some(error.hint()), code: None, status, kind: FailureKind::Other }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let status = match error.code() {
            Some(code::NO_NODE) => status::NO_NODE,
            Some(code::NODE_EXISTS) => status::NODE_EXISTS,
            Some(code::NOT_EMPTY) => status::NOT_EMPTY,
            Some(code::BAD_VERSION) => status::BAD_VERSION,
            Some(code::NO_AUTH | code::AUTH_FAILED) => status::NO_AUTH,
            Some(code::CONNECTION_LOSS | code::SESSION_EXPIRED) => status::NO_CONNECTION,
            None if error == Error::Closed => status::NO_CONNECTION,
            None if matches!(error, Error::Path(_) | Error::Address(_)) => status::USAGE,
            _ => status::FAILED,
        };
        let kind = if error == Error::Closed { FailureKind::SessionClosed } else { FailureKind::Other };
        Failure { message: message(&error), hint: hint(&error), code: error.code(), status, kind }
    }
}

/// Returns the text of the error in ZooKeeper's wording.
///
/// Source: `CliWrapperException`.
fn message(error: &Error) -> String {
    let Error::Refused { code, path } = error else { return error.to_string() };
    let path = path.as_deref().unwrap_or("null");
    match *code {
        code::NO_NODE => format!("Node does not exist: {path}"),
        code::NO_CHILDREN_FOR_EPHEMERALS => format!("Ephemerals cannot have children: {path}"),
        code::NODE_EXISTS => format!("Node already exists: {path}"),
        code::NOT_EMPTY => format!("Node not empty: {path}"),
        code::NOT_READ_ONLY => format!("Not a read-only call: {path}"),
        code::INVALID_ACL => format!("Acl is not valid : {path}"),
        code::NO_AUTH => format!("Insufficient permission : {path}"),
        code::BAD_ARGUMENTS => format!("Arguments are not valid : {path}"),
        code::BAD_VERSION => format!("version No is not valid : {path}"),
        code::QUOTA_EXCEEDED => format!("Quota has exceeded : {path}"),
        code::RECONFIG_IN_PROGRESS => {
            "Another reconfiguration is in progress -- concurrent reconfigs not supported (yet)".to_owned()
        }
        code::NEW_CONFIG_NO_QUORUM => "No quorum of new config is connected and up-to-date with the leader of last \
            committed config - try invoking reconfiguration after new servers are connected and synced"
            .to_owned(),
        _ => error.to_string(),
    }
}

/// Creates the failure of a command, with a better hint or message where the error code alone explains too little.
pub fn for_command(command: &Command, error: Error) -> Failure {
    let code = error.code();
    let mut failure = Failure::from(error);
    failure.hint = Some(match (command, code) {
        (Command::Create { path, .. }, Some(code::NO_NODE)) => {
            format!("its parent does not exist: `create {}` first", quote(parent(path)))
        }
        // The permissions to create and delete a znode are those of its parent.
        (Command::Create { path, .. } | Command::Delete { path, .. }, Some(code::NO_AUTH)) => format!(
            "`getAcl {}` shows the ACL of the parent; `addauth scheme auth` adds an identity to this session",
            quote(parent(path))
        ),
        (Command::DeleteAtomically { path, .. }, Some(code::NOT_EMPTY)) => {
            failure.message = format!("Too many znodes to delete in one request: {path}");
            format!("nothing was deleted; without -n, `deleteall {}` deletes them in batches", quote(path))
        }
        (Command::DeleteAtomically { path, .. }, Some(code::UNIMPLEMENTED)) => {
            format!(
                "this server cannot delete a subtree in one request; without -n, `deleteall {}` deletes in batches",
                quote(path)
            )
        }
        (Command::Create { mode, .. }, Some(code::UNIMPLEMENTED)) if *mode != CreateMode::Persistent => {
            "this server does not support this znode type: a TTL requires zookeeper.extendedTypesEnabled=true \
             on every server"
                .to_owned()
        }
        _ => return failure,
    });
    failure
}

/// Creates the failure of a listing of the children of `path`.
pub fn for_listing(path: &str, error: Error) -> Failure {
    let (mut failure, path) = (Failure::from(error), quote(path));
    if failure.code == Some(code::SYSTEM_ERROR) {
        failure.hint = Some(format!(
            "the list of children is too large for the server's memory; `stat {path}` shows their number, and \
             `deleteall {path}` can still delete the znode with all of them"
        ));
    }
    failure
}

/// Returns the hint for a missing znode if the session's chroot is missing too.
pub fn missing_chroot_hint(chroot: &str) -> String {
    let advice = if chroot.contains(',') {
        "write it only once, after the last host, as in zk1:2181,zk2:2181/app".to_owned()
    } else {
        format!("correct it, or connect without it and `create {}`", quote(chroot))
    };
    format!("the chroot {chroot} of the connect string does not exist: {advice}")
}

fn parent(path: &str) -> &str {
    match path.rfind('/') {
        None | Some(0) => "/",
        Some(at) => &path[..at],
    }
}

/// Suggests what the user can do about an error of the client library.
fn hint(error: &Error) -> Option<String> {
    Some(match error {
        // `NoServer` is part of the client's released API and carries only text. Its diagnosis of a reachable server
        // begins with "server", which a test verifies.
        Error::NoServer { tried, .. } if tried.contains(": server ") => {
            format!("{tried}; `ringkeeper status` shows the state of all servers")
        }
        Error::NoServer { tried, .. } => {
            let tried = if tried.is_empty() { "no server responded" } else { tried };
            format!(
                "{tried}; check that this is the client port of a running server, or choose another with \
                 --server host:port; a TLS port also needs --tls-ca FILE, and usually a client certificate \
                 (--tls-cert FILE)"
            )
        }
        Error::ConnectionLost { .. } => {
            "the connection was lost before the response arrived: check whether the request was applied before you \
             retry; a server also closes the connection if a request exceeds its jute.maxbuffer (1 MiB by default)"
                .to_owned()
        }
        Error::SessionExpired => "the session's ephemeral znodes are gone; `connect` opens a new session".to_owned(),
        Error::AuthFailed => {
            "unknown authentication scheme or rejected credentials (--login, --auth or addauth): the session is \
             closed; `connect` opens a new one"
                .to_owned()
        }
        Error::Closed => "`connect` opens a new session".to_owned(),
        Error::Path(_) => "a path must be absolute and have no trailing slash, as in /app/config".to_owned(),
        Error::Refused { code, path } => return hint_for_code(*code, path.as_deref().unwrap_or("/")),
        Error::Address(_) | Error::Protocol(_) | Error::Mismatch => return None,
    })
}

fn hint_for_code(code: i32, path: &str) -> Option<String> {
    // Unquoted, a path with a space would make the suggested command act on another znode.
    let parent = quote(parent(path));
    let path = quote(path);
    Some(match code {
        code::NO_NODE => format!("`ls {parent}` shows which znodes exist"),
        code::NO_CHILDREN_FOR_EPHEMERALS => {
            format!("{parent} is ephemeral (deleted with its session); only persistent znodes can have children")
        }
        code::NODE_EXISTS => format!("`set {path} DATA` changes its data; `create -s` appends a number to the name"),
        code::NOT_EMPTY => format!("`deleteall {path}` deletes it recursively"),
        code::BAD_VERSION => format!("`stat {path}` shows the current versions; omit -v to match any version"),
        code::NO_AUTH => {
            format!("`getAcl {path}` shows the ACL; `addauth scheme auth` adds an identity to this session")
        }
        code::SESSION_CLOSED_REQUIRE_AUTH => {
            "the server requires authentication: pass a JAAS file with --login FILE (RINGKEEPER_LOGIN), or use --auth \
             if it accepts digest"
                .to_owned()
        }
        code::INVALID_ACL => {
            "a digest entry is digest:user:BASE64:perms; auth::perms requires `addauth` first; an ACL cannot be empty"
                .to_owned()
        }
        code::QUOTA_EXCEEDED => format!("`listquota` on {parent} or one of its ancestors shows the limit"),
        code::NOT_READ_ONLY => "this server has lost quorum and is read-only; try another server".to_owned(),
        code::NO_WATCHER => "this session has no such watch on the znode".to_owned(),
        code::UNIMPLEMENTED => "this server does not support the request, or its configuration disables it".to_owned(),
        code::RECONFIG_DISABLED => {
            "set reconfigEnabled=true on every server and do a rolling restart; without it, change the membership by \
             editing the server.N entries and doing a rolling restart"
                .to_owned()
        }
        code::THROTTLED_OP => {
            "the server is under memory pressure or overloaded and did not apply the request; reads and deletes \
             still work"
                .to_owned()
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure_for_code(code: i32) -> Failure {
        Failure::from(Error::refused(code, Some("/a/b")))
    }

    /// `Error::NoServer` is a released type that has only text, so the two crates must agree on its beginning.
    #[test]
    fn probe_errors_of_a_reachable_server_suggest_the_status_command() {
        use ringkeeper_client::ProbeError::{Foreign, NotAllowed, NotServing, Tls, TooManyConnections};
        let not_serving = |reason: &str| NotServing(reason.to_owned());
        for probe in [not_serving(""), not_serving("disk full"), TooManyConnections, Tls, NotAllowed, Foreign] {
            let hint = hint(&Error::NoServer { path: None, tried: format!("zk:2181: {probe}") }).unwrap();
            assert_eq!(hint.contains("`ringkeeper status`"), probe != Foreign, "{hint}");
        }
    }

    #[test]
    fn error_codes_map_to_zookeepers_message_a_hint_and_an_exit_status() {
        let cases = [
            (code::NO_NODE, "Node does not exist: /a/b", "`ls /a` shows", status::NO_NODE),
            (code::NODE_EXISTS, "Node already exists: /a/b", "`set /a/b DATA`", status::NODE_EXISTS),
            (code::NOT_EMPTY, "Node not empty: /a/b", "`deleteall /a/b`", status::NOT_EMPTY),
            (code::BAD_VERSION, "version No is not valid : /a/b", "`stat /a/b`", status::BAD_VERSION),
            (code::NO_AUTH, "Insufficient permission : /a/b", "`getAcl /a/b`", status::NO_AUTH),
            (code::INVALID_ACL, "Acl is not valid : /a/b", "digest:user", status::FAILED),
            (
                code::NO_CHILDREN_FOR_EPHEMERALS,
                "Ephemerals cannot have children: /a/b",
                "/a is ephemeral",
                status::FAILED,
            ),
            (code::NO_WATCHER, "KeeperErrorCode = No such watcher for /a/b", "no such watch", status::FAILED),
        ];
        for (code, message, hint, status) in cases {
            let failure = failure_for_code(code);
            assert_eq!((failure.message.as_str(), failure.status), (message, status));
            assert!(failure.hint.as_deref().is_some_and(|text| text.contains(hint)), "{failure:?}");
        }
    }

    #[test]
    fn connection_failure_lists_the_attempted_servers() {
        let failure = Failure::from(Error::NoServer { path: None, tried: "127.0.0.1:1: refused".into() });
        assert_eq!(
            (failure.message.as_str(), failure.status),
            ("KeeperErrorCode = ConnectionLoss", status::NO_CONNECTION)
        );
        let hint = failure.hint.unwrap();
        assert!(
            hint.starts_with("127.0.0.1:1: refused") && hint.contains("--server") && hint.contains("--tls-cert"),
            "{hint}"
        );
        let tried = "127.0.0.1:1: server requires TLS on this port";
        let hint = Failure::from(Error::NoServer { path: None, tried: tried.into() }).hint.unwrap();
        assert!(hint.starts_with(tried) && !hint.contains("--tls-cert"), "{hint}");
        assert_eq!(Failure::from(Error::Closed).status, status::NO_CONNECTION);
        assert_eq!(Failure::from(Error::SessionExpired).status, status::NO_CONNECTION);
        assert_eq!(Failure::from(Error::AuthFailed).status, status::NO_AUTH);
    }

    #[test]
    fn hints_name_the_right_znode_and_quote_its_path() {
        let command = Command::Delete { path: "/my app/a".into(), version: 0 };
        for (code, expected) in [(code::NOT_EMPTY, "`deleteall '/my app/a'`"), (code::NO_AUTH, "`getAcl '/my app'`")] {
            let hint = for_command(&command, Error::refused(code, Some("/my app/a"))).hint.unwrap();
            assert!(hint.starts_with(expected), "{hint}");
        }
    }

    #[test]
    fn a_create_without_a_parent_names_the_parent() {
        let command = Command::Create { path: "/a/b".into(), data: None, acl: None, mode: CreateMode::Persistent };
        let failure = for_command(&command, Error::refused(code::NO_NODE, Some("/a/b")));
        assert_eq!(failure.hint.as_deref(), Some("its parent does not exist: `create /a` first"));
    }
}

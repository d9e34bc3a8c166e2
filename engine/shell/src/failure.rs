//! Failures: the error in ZooKeeper's wording, a hint, and an exit status.

use crate::command::Command;
use crate::parse::ParseError;
use ringkeeper_client::{CreateMode, Error, code};

/// Exit statuses of the shell.
pub mod status {
    /// The server returned an error that has no dedicated status, or the shell itself failed.
    pub const FAILED: u8 = 1;
    /// The command line, or a command's flags or operands, are wrong.
    pub const USAGE: u8 = 2;
    /// There is no connection, or it was lost: the last command may have been executed, or not.
    pub const NO_CONNECTION: u8 = 3;
    pub const NO_NODE: u8 = 4;
    pub const NODE_EXISTS: u8 = 5;
    pub const NOT_EMPTY: u8 = 6;
    pub const BAD_VERSION: u8 = 7;
    /// Permission is lacking, or an identity was not accepted.
    pub const NO_AUTH: u8 = 8;
    /// The command does not exist. (zkCli.sh's status for it.)
    pub const UNKNOWN_COMMAND: u8 = 127;
}

/// The table of exit statuses for `--help`.
pub const EXIT_STATUSES: &str = "\
Exit status (with several commands, that of the first failure):
    0  success                         5  znode already exists
    1  rejected or failed              6  znode has children
    2  invalid command line or flags   7  version mismatch
    3  connection failed or lost       8  permission denied
    4  znode does not exist          127  unknown command";

/// Converts an exit status to zkCli.sh's, which is 1 for every failure but an unknown command.
pub(crate) fn zkcli_status(status: u8) -> u8 {
    if status == status::UNKNOWN_COMMAND { status } else { status.min(status::FAILED) }
}

/// The error of a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    pub message: String,
    /// What the user can do about it.
    pub hint: Option<String>,
    /// ZooKeeper's error code.
    pub code: Option<i32>,
    /// Exit status of a program that ends with this failure.
    pub status: u8,
}

impl Failure {
    /// Creates a failure without a ZooKeeper error code.
    pub fn new(status: u8, message: impl Into<String>, hint: Option<&str>) -> Failure {
        Failure { message: message.into(), hint: hint.map(str::to_owned), code: None, status }
    }
}

impl From<ParseError> for Failure {
    fn from(error: ParseError) -> Failure {
        let status = if matches!(error, ParseError::Unknown(_)) { status::UNKNOWN_COMMAND } else { status::USAGE };
        Failure { message: error.to_string(), hint: Some(error.hint()), code: None, status }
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
        Failure { message: message(&error), hint: hint(&error), code: error.code(), status }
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

fn hint(error: &Error) -> Option<String> {
    Some(match error {
        // `NoServer` is part of the client's released API and carries only text. Its diagnosis of a reachable server
        // begins with "server", which a test below verifies.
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
    let parent = parent(path);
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

/// Creates the failure of a command, with a better hint where the error code alone explains too little.
pub fn for_command(command: &Command, error: Error) -> Failure {
    let code = error.code();
    let mut failure = Failure::from(error);
    failure.hint = Some(match (command, code) {
        (Command::Create { path, .. }, Some(code::NO_NODE)) => {
            format!("its parent does not exist: `create {}` first", parent(path))
        }
        (Command::DeleteAtomically { path, .. }, Some(code::NOT_EMPTY)) => {
            failure.message = format!("Too many znodes to delete in one request: {path}");
            format!("nothing was deleted; without -n, `deleteall {path}` deletes them in batches")
        }
        (Command::DeleteAtomically { path, .. }, Some(code::UNIMPLEMENTED)) => {
            format!(
                "this server cannot delete a subtree in one request; without -n, `deleteall {path}` deletes in batches"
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

fn parent(path: &str) -> &str {
    match path.rfind('/') {
        None | Some(0) => "/",
        Some(at) => &path[..at],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(code: i32) -> Failure {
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
            let failure = of(code);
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
    fn a_create_without_a_parent_names_the_parent() {
        let command = Command::Create { path: "/a/b".into(), data: None, acl: None, mode: CreateMode::Persistent };
        let failure = for_command(&command, Error::refused(code::NO_NODE, Some("/a/b")));
        assert_eq!(failure.hint.as_deref(), Some("its parent does not exist: `create /a` first"));
    }
}

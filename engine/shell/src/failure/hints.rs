//! Suggests what the user can do about an error of the client library.

use super::parent;
use crate::tokenize::quote;
use ringkeeper_client::{Error, code};

pub(super) fn hint(error: &Error) -> Option<String> {
    Some(match error {
        // `NoServer` is part of the client's released API and carries only text. Its diagnosis of a reachable server
        // begins with "server", which a test of the parent module verifies.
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

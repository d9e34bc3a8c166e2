//! Translates the errors of membership requests into messages that say how to fix them.

use super::survey::Survey;
use ringkeeper_client::{Error, code};

/// Describes why the members were not changed or read.
pub(super) fn describe(error: &Error) -> String {
    let message: &str = match error {
        Error::NoServer { tried, .. } => {
            let tried: &str = if tried.is_empty() { "no server responded" } else { tried };
            return format!(
                "{tried}; run `ringkeeper status` to check all servers, or choose another one with --server HOST:PORT"
            );
        }
        Error::AuthFailed => "authentication failed; check --auth and --login",
        Error::Refused { code, .. } => match *code {
            code::RECONFIG_DISABLED => {
                "the members cannot be changed while reconfigEnabled is off: set reconfigEnabled=true on every \
                 server, and do a rolling restart"
            }
            code::SESSION_CLOSED_REQUIRE_AUTH => {
                "the servers require authentication: pass a JAAS file with --login FILE (RINGKEEPER_LOGIN), or use \
                 --auth if they accept digest"
            }
            code::NO_AUTH => {
                "this requires the WRITE permission on /zookeeper/config: authenticate as the super user with --auth \
                 digest:super:PASSWORD (DigestAuthenticationProvider.superDigest) or --login FILE (superUser), or have \
                 the super user grant you that permission (setAcl)"
            }
            code::RECONFIG_IN_PROGRESS => "another membership change is in progress: retry when it has finished",
            code::BAD_VERSION => {
                "the members have changed since this command read them: check `ringkeeper members`, and retry if the \
                 change is still needed"
            }
            code::NEW_CONFIG_NO_QUORUM => {
                "the ensemble is not ready for this change: a majority of the new voters must follow the leader and \
                 have caught up, and all servers must have reconfigEnabled=true and run a release that supports \
                 membership changes; upgrade older ones first"
            }
            code::NOT_READ_ONLY => {
                "the server has lost its quorum, and accepts no changes until the quorum is restored"
            }
            code::UNIMPLEMENTED => {
                "the server is standalone: to add members, restart it with its own server.N entry and \
                 standaloneEnabled=false"
            }
            code::BAD_ARGUMENTS | code::MARSHALLING_ERROR => {
                "the servers rejected this member list: it needs at least two voters (one with \
                 standaloneEnabled=false), unique addresses, and each voter in exactly one group if there are groups"
            }
            _ => return error.to_string(),
        },
        _ => return error.to_string(),
    };
    message.to_owned()
}

/// Describes why the leadership could not be transferred to server `id`.
pub(super) fn describe_transfer_error(error: &Error, id: u8, survey: &Survey) -> String {
    let Error::Refused { code, .. } = error else { return describe(error) };
    match *code {
        code::BAD_ARGUMENTS => format!("server {id} is not a voter"),
        code::NO_NODE => {
            format!("server {id} does not follow the leader, or has not caught up; its state: {}", survey.state_of(id))
        }
        code::SYSTEM_ERROR => format!(
            "server {id} cannot become the leader now: its disk is full or too slow, or it is not connected to a \
             majority of the voters"
        ),
        code::RECONFIG_IN_PROGRESS => "a leadership transfer or a change of the voters is already in progress: retry \
            when it has finished"
            .to_owned(),
        code::BAD_VERSION => "another server has become the leader: check `ringkeeper members`, and retry".to_owned(),
        _ => describe_admin_error(error),
    }
}

/// Describes the failure of `lead`, `balance` or `finalize`. Earlier releases mistake these requests for a membership
/// change, and reject them with its error codes.
pub(super) fn describe_admin_error(error: &Error) -> String {
    match error {
        Error::Refused {
            code: code::RECONFIG_DISABLED | code::MARSHALLING_ERROR | code::NEW_CONFIG_NO_QUORUM, ..
        } => "the leader runs a release that does not support this request: upgrade it first".to_owned(),
        _ => describe(error),
    }
}

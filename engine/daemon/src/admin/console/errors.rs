//! Translates the errors of client operations into HTTP statuses with a message for the user.

use super::Rejection;
use crate::admin::http::Status;
use crate::internal_session::InternalSessionError;
use ringkeeper_core::error_code::ErrorCode;

impl From<ErrorCode> for Rejection {
    fn from(code: ErrorCode) -> Rejection {
        let (status, reason) = match code {
            ErrorCode::NoNode => (Status::NOT_FOUND, "the znode does not exist"),
            ErrorCode::NoAuth => (
                Status::FORBIDDEN,
                "permission denied: the znode's ACL does not allow this; log in as a user it allows",
            ),
            ErrorCode::SessionClosedRequireSaslAuth => {
                (Status::FORBIDDEN, "this server requires authentication: log in first")
            }
            ErrorCode::BadVersion => (Status::CONFLICT, "version conflict: the znode has changed since you read it"),
            ErrorCode::NodeExists => (Status::CONFLICT, "the znode already exists"),
            ErrorCode::NotEmpty => (Status::CONFLICT, "the znode has children: delete them first"),
            ErrorCode::NoChildrenForEphemerals => (Status::CONFLICT, "an ephemeral znode cannot have children"),
            ErrorCode::BadArguments => (Status::BAD_REQUEST, "invalid znode path"),
            ErrorCode::QuotaExceeded => (Status::CONFLICT, "quota exceeded"),
            ErrorCode::InvalidAcl => (Status::BAD_REQUEST, "invalid ACL"),
            other => return Rejection::new(Status::CONFLICT, format!("the server rejected the request: {other:?}")),
        };
        Rejection::new(status, reason)
    }
}

impl From<InternalSessionError> for Rejection {
    fn from(error: InternalSessionError) -> Rejection {
        match error {
            InternalSessionError::Rejected { code: Some(code), .. } => code.into(),
            rejected @ InternalSessionError::Rejected { .. } => Rejection::new(Status::CONFLICT, rejected),
            InternalSessionError::Lost(error) => {
                tracing::info!(%error, "no response to a write from the console");
                let reason = "no response, possibly because there is no leader: check whether the change was applied";
                Rejection::new(Status::SERVICE_UNAVAILABLE, reason)
            }
        }
    }
}

//! The console's view of client sessions.

mod close;
mod details;
mod list;

pub(super) use close::close;
pub(super) use details::details;
pub(super) use list::list;

use super::Rejection;
use crate::admin::http::Status;

fn invalid_session_id() -> Rejection {
    Rejection::new(Status::BAD_REQUEST, "invalid session ID")
}

//! The connections that are not being read because of back-pressure. `backpressure.rs` pauses and resumes them.

use crate::connection::Connection;
use std::collections::VecDeque;
use std::rc::Rc;

#[derive(Default)]
pub(crate) struct PausedConnections {
    /// Checked round-robin. A connection that was resumed stays here until its next check.
    pub(crate) all: VecDeque<Rc<Connection>>,
    /// Connections that were paused or had output since the last check. Output is the usual reason for accepting input
    /// again.
    pub(crate) changed: Vec<Rc<Connection>>,
    /// Makes the next check cover every paused connection. Each tick sets it.
    pub(crate) check_all: bool,
}

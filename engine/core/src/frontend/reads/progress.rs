//! A read, and what it needs to continue in its next slice.

use super::shown_values::Values;
use crate::frontend::protocol::Dialect;
use crate::ids::Instant;
use crate::jute::{OpCode, ReplyHeader, ReplyPart, Vector};
use crate::tree::NodeId;
use crate::work::Work;
use core::ops::Range;
use smallvec::SmallVec;
use std::collections::VecDeque;

/// A read request.
#[derive(Clone, Copy)]
pub struct Read<'a> {
    pub xid: i32,
    pub op: OpCode,
    pub body: &'a [u8],
    /// Time of arrival.
    pub since: Instant,
}

impl Read<'_> {
    pub fn reply_xid(&self) -> i32 {
        if self.op == OpCode::Ping { ReplyHeader::PING } else { self.xid }
    }
}

/// How much of a read runs now.
#[derive(Clone, Copy)]
pub struct Slice {
    /// Work after which the read pauses. With `None` it pauses before it looks at any data.
    pub quantum: Option<Work>,
    /// A later write was submitted. If the read pauses, it cannot begin again.
    pub is_overtaken: bool,
}

/// Outcome of one slice of a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    Done,
    Paused,
}

#[derive(Debug, Default)]
pub struct Progress {
    /// The connection's dialect in the first slice; `None` before that.
    pub(super) dialect: Option<Dialect>,
    /// Of a multiRead: the offset of the current part in the request's body, and the parts that are left.
    pub(super) offset: usize,
    pub(super) parts_left: usize,
    /// The current part in the reply to a multiRead.
    pub(super) part: Option<ReplyPart>,
    pub(super) walk: Option<Walk>,
    /// The running listing has set a watch, which must go if the listing fails.
    pub(super) has_set_watch: bool,
    /// Offsets in the request's body of the parts that have set a new watch; 0 for a single read.
    pub(super) watching_parts: SmallVec<usize, 2>,
    /// If the watches were set ahead of the reply: the offsets of the parts whose watch exceeded a limit, in order.
    pub(super) rejected_watches: Option<Vec<usize>>,
    /// See [`Slice::is_overtaken`].
    pub(super) is_overtaken: bool,
    /// Of an overtaken read: the values that the history must keep for it.
    pub(super) values: Vec<Values>,
}

/// Where a read that visits many znodes continues.
#[derive(Debug)]
pub(super) struct Walk {
    /// The next znode to visit.
    pub(super) next: Option<NodeId>,
    /// The vector of the reply that is being written.
    pub(super) vector: Vector,
    pub(super) pass: Pass,
    /// Znodes counted, or chunks of names written.
    pub(super) count: usize,
    /// Of a recursive listing: the current parent's path, as a range of the reply (`None`: the path of the request),
    /// and the parents whose children come later.
    pub(super) parent: Option<Range<usize>>,
    pub(super) parents: VecDeque<(Range<usize>, NodeId)>,
}

/// A listing makes up to four passes over the children.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Pass {
    Permissions,
    Names,
    Stats,
    Data,
}

impl Walk {
    pub(super) fn new(next: Option<NodeId>, pass: Pass, vector: Vector) -> Walk {
        Walk { next, vector, pass, count: 0, parent: None, parents: VecDeque::new() }
    }
}

//! Transactions and answers of one iteration, recorded for client loops on other executors, which read them a little later.
//!
//! The order keeps the guarantee "an event before the data that it announces": the batch is handed out first, then the tree is
//! published. A client loop that sees a tree newer than its last batch handles the next batches first.
//!
//! Recording copies no frame, and allocates nothing for a transaction: its results go into buffers of the whole batch.

use crate::exchange::{Answer, ClientSink, Committed, Origin};
use crate::frame::{Frame, FrameBatch, Frames};
use crate::frontend::Frontend;
use crate::ids::{ConnId, Zxid};
use crate::tree::{Applied, CapturedNode, Change, Image, OpResult, Tree};
use crate::watch::WatchFilter;
use core::ops::Range;
use std::collections::VecDeque;
use std::sync::Arc;

/// Most entries for which a new batch reserves memory.
const RESERVED_MAX: usize = 4096;
/// Most entries, changes and bytes of paths of a batch that are compared with a [`WatchFilter`]. For more, a wake-up is cheaper.
const FILTERED_MAX: [usize; 3] = [16, 16, 2 << 10];

/// An iteration's transactions and answers, in order.
#[derive(Debug, Default)]
pub struct AppliedBatch {
    entries: Vec<Entry>,
    /// Frames of the transactions, as ranges of the proposals that hold them.
    frames: Vec<(Arc<FrameBatch>, Range<usize>)>,
    /// The fields of each transaction's [`Applied`], end to end.
    results: Vec<OpResult>,
    changes: Vec<Change>,
    text: String,
    /// One bit for each frontend that has a connection among the entries.
    addressed: [u64; 4],
}

#[derive(Debug)]
enum Entry {
    /// The next frame, with the numbers of its results, its changes and the bytes of its text.
    Committed {
        origin: Option<Origin>,
        lengths: [usize; 3],
        images: Option<Box<[Image]>>,
    },
    Answer(Box<(Zxid, Answer)>),
    Captured {
        conn: ConnId,
        zxid: Zxid,
        node: Box<CapturedNode>,
    },
}

impl AppliedBatch {
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn has_transactions(&self) -> bool {
        self.frames.iter().any(|(_, range)| !range.is_empty())
    }

    /// Returns true if the batch has a reply for a connection of this frontend.
    pub fn is_for(&self, frontend: u8) -> bool {
        self.addressed[usize::from(frontend / 64)] >> (frontend % 64) & 1 != 0
    }

    /// Returns false if the batch fires none of the watches in the filter.
    pub fn may_fire(&self, watches: &WatchFilter) -> bool {
        if self.changes.is_empty() || watches.is_empty() {
            return false;
        }
        let sizes = [self.entries.len(), self.changes.len(), self.text.len()];
        let (mut changes, mut text) = (&self.changes[..], &self.text[..]);
        sizes.iter().zip(FILTERED_MAX).any(|(size, most)| *size > most)
            || self.entries.iter().any(|entry| {
                let Entry::Committed { lengths: [_, count, bytes], .. } = entry else { return false };
                let (own_changes, own_text);
                ((own_changes, changes), (own_text, text)) = (changes.split_at(*count), text.split_at(*bytes));
                own_changes.iter().any(|change| watches.may_match(&own_text[change.path.clone()]))
            })
    }

    /// Frames of the transactions; they bring a second copy of the tree up to date.
    pub fn transactions(&self) -> impl Iterator<Item = Frame<'_>> {
        self.frames.iter().flat_map(|(batch, range)| Frames { rest: &batch.as_bytes()[range.clone()] })
    }

    /// Passes the batch to a frontend, which uses the entries for its own connections. The tree must include the batch. It may be
    /// newer, but then [`Frontend::catch_up`] and [`Frontend::settle`] must wait until all batches through its state have been delivered.
    pub fn deliver(&self, tree: &Tree, frontend: &mut Frontend) {
        let index = frontend.index();
        if !self.is_for(index) && !frontend.follows_all_transactions() {
            return;
        }
        let (mut frames, mut applied, mut ends) = (self.transactions(), Applied::default(), [0; 3]);
        for entry in &self.entries {
            match entry {
                Entry::Committed { origin, lengths, images } => {
                    let (frame, starts) = (frames.next().expect("each transaction has its frame"), ends);
                    ends = [0, 1, 2].map(|at| starts[at] + lengths[at]);
                    let is_own = origin.is_some_and(|origin| origin.conn.frontend == index);
                    if !is_own && !frontend.follows_all_transactions() {
                        continue;
                    }
                    self.results[starts[0]..ends[0]].clone_into(&mut applied.results);
                    self.changes[starts[1]..ends[1]].clone_into(&mut applied.changes);
                    self.text[starts[2]..ends[2]].clone_into(&mut applied.text);
                    (applied.zxid, applied.images) = (frame.zxid(), images.as_deref().map(<[Image]>::to_vec));
                    frontend
                        .committed(tree, &Committed { zxid: frame.zxid(), origin: *origin, frame, applied: &applied });
                }
                Entry::Answer(answer) if answer.1.conn().frontend == index => {
                    frontend.answer(tree, answer.0, answer.1.clone());
                }
                Entry::Answer(_) => {}
                Entry::Captured { conn, zxid, node } => frontend.read_captured(*conn, *zxid, node, tree),
            }
        }
    }

    fn address(&mut self, conn: ConnId) {
        self.addressed[usize::from(conn.frontend / 64)] |= 1 << (conn.frontend % 64);
    }

    fn capture(&mut self, tree: &Tree, conn: ConnId, path: &str) {
        self.address(conn);
        self.entries.push(Entry::Captured { conn, zxid: tree.last_zxid(), node: Box::new(tree.capture(path)) });
    }
}

/// Records everything but the znodes of overtaken reads, which need an [`Outbox`].
impl ClientSink for AppliedBatch {
    fn next_frames(&mut self, batch: &Arc<FrameBatch>, at: usize) {
        self.frames.push((Arc::clone(batch), at..at));
    }

    fn has_transactions(&self) -> bool {
        AppliedBatch::has_transactions(self)
    }

    fn committed(&mut self, _: &Tree, committed: &Committed<'_>) {
        let Applied { results, changes, text, images, .. } = committed.applied;
        self.frames.last_mut().expect("the frames were announced").1.end += committed.frame.as_bytes().len();
        self.results.extend_from_slice(results);
        self.changes.extend_from_slice(changes);
        self.text.push_str(text);
        let (lengths, images) = ([results.len(), changes.len(), text.len()], images.as_deref().map(Box::from));
        self.entries.push(Entry::Committed { origin: committed.origin, lengths, images });
        if let Some(Origin { conn, .. }) = committed.origin {
            self.address(conn);
        }
    }

    fn answer(&mut self, _: &Tree, zxid: Zxid, answer: Answer) {
        self.address(answer.conn());
        self.entries.push(Entry::Answer(Box::new((zxid, answer))));
    }
}

/// Makes the batches, as the sink of a replica whose frontends are on other executors.
#[derive(Debug, Default)]
pub struct Outbox {
    batch: AppliedBatch,
    /// The connections by frontend and slot.
    conns: Vec<Vec<Progress>>,
    /// See [`ClientSink::is_behind_with_events`]: true if any frontend is.
    pub is_behind_with_events: bool,
}

/// How far the requests of a connection are answered.
#[derive(Debug, Default)]
struct Progress {
    generation: u32,
    answered: u64,
    /// Reads between its requests: the number of requests before each, and its path.
    reads: VecDeque<(u64, Box<str>)>,
}

impl Outbox {
    /// Takes the batch of this iteration; `None` if nothing has happened.
    pub fn take(&mut self) -> Option<AppliedBatch> {
        if self.batch.is_empty() {
            return None;
        }
        // The next batch is often as large.
        let entries = (2 * self.batch.entries.len()).min(RESERVED_MAX);
        let next = AppliedBatch {
            entries: Vec::with_capacity(entries),
            results: Vec::with_capacity(entries),
            changes: Vec::with_capacity(entries),
            text: String::with_capacity((2 * self.batch.text.len()).min(64 * RESERVED_MAX)),
            ..AppliedBatch::default()
        };
        Some(core::mem::replace(&mut self.batch, next))
    }

    /// Counts an answered request, and captures the znodes of the reads that follow it.
    fn answered(&mut self, tree: &Tree, conn: ConnId) {
        let Some(progress) = progress_of(&mut self.conns, conn) else { return };
        progress.answered += 1;
        while let Some((_, path)) = progress.reads.pop_front_if(|(after, _)| *after <= progress.answered) {
            self.batch.capture(tree, conn, &path);
        }
    }
}

/// Returns `None` if a newer connection has the slot.
fn progress_of(conns: &mut Vec<Vec<Progress>>, conn: ConnId) -> Option<&mut Progress> {
    let (frontend, slot) = (usize::from(conn.frontend), conn.slot as usize);
    if conns.len() <= frontend {
        conns.resize_with(frontend + 1, Vec::new);
    }
    let slots = &mut conns[frontend];
    if slots.len() <= slot {
        slots.resize_with(slot + 1, Progress::default);
    }
    let progress = &mut slots[slot];
    if conn.generation.wrapping_sub(progress.generation).cast_signed() > 0 {
        *progress = Progress { generation: conn.generation, ..Progress::default() };
    }
    (progress.generation == conn.generation).then_some(progress)
}

impl ClientSink for Outbox {
    fn next_frames(&mut self, batch: &Arc<FrameBatch>, at: usize) {
        self.batch.next_frames(batch, at);
    }

    fn has_transactions(&self) -> bool {
        self.batch.has_transactions()
    }

    fn committed(&mut self, tree: &Tree, committed: &Committed<'_>) {
        self.batch.committed(tree, committed);
        if let Some(Origin { conn, .. }) = committed.origin {
            self.answered(tree, conn);
        }
    }

    fn answer(&mut self, tree: &Tree, zxid: Zxid, answer: Answer) {
        let (conn, is_reply) = (answer.conn(), matches!(answer, Answer::Decided { .. } | Answer::Reconfigured { .. }));
        self.batch.answer(tree, zxid, answer);
        if is_reply {
            self.answered(tree, conn);
        }
    }

    fn is_behind_with_events(&self) -> bool {
        self.is_behind_with_events
    }

    fn capture(&mut self, tree: &Tree, conn: ConnId, after: u64, path: &str) {
        match progress_of(&mut self.conns, conn) {
            Some(progress) if progress.answered < after => progress.reads.push_back((after, path.into())),
            Some(_) => self.batch.capture(tree, conn, path),
            None => {}
        }
    }
}

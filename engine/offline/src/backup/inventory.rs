//! Works out from the names of a backup's files which states it can restore, and which files it can do without. No file
//! is opened for that, because a backup may have tens of thousands.

use super::Checkpoint;
use ringkeeper_core::ids::Zxid;
use ringkeeper_txnlog::snapshot::{snapshot_name, snapshot_zxid};

/// Prefix of the marker of the newest state; the zxid follows.
pub(super) const REACHED_PREFIX: &str = "reached.";
/// Prefix of the marker of a file that has failed a verification; the file's name follows.
pub(super) const CORRUPT_PREFIX: &str = "corrupt.";

/// The transactions after `prev`, through `last`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Span {
    pub(super) prev: Zxid,
    pub(super) last: Zxid,
}

impl Span {
    pub(super) fn name(self) -> String {
        format!("frames.{:016x}-{:016x}", self.prev.0, self.last.0)
    }
}

/// A file with data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum DataFile {
    Snapshot(Zxid),
    Frames(Span),
}

impl DataFile {
    pub(super) fn parse(name: &str) -> Option<DataFile> {
        let Some((prev, last)) = name.strip_prefix("frames.").and_then(|span| span.split_once('-')) else {
            return snapshot_zxid(name).map(DataFile::Snapshot);
        };
        Some(DataFile::Frames(Span { prev: parse_zxid(prev)?, last: parse_zxid(last)? }))
    }

    pub(super) fn name(self) -> String {
        match self {
            DataFile::Snapshot(zxid) => snapshot_name(zxid),
            DataFile::Frames(span) => span.name(),
        }
    }

    pub(super) fn last(self) -> Zxid {
        match self {
            DataFile::Snapshot(last) | DataFile::Frames(Span { last, .. }) => last,
        }
    }
}

fn parse_zxid(hex: &str) -> Option<Zxid> {
    if hex.len() != 16 {
        return None;
    }
    u64::from_str_radix(hex, 16).ok().map(Zxid)
}

/// A snapshot, or the empty state, and all transactions that follow it without a gap.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Chain {
    /// Snapshot; `None` for the empty state.
    pub base: Option<Zxid>,
    /// Files of transactions, in order. Each may begin before the end of the previous one.
    pub(super) spans: Vec<Span>,
}

impl Chain {
    /// Returns the oldest state of the chain.
    pub fn first(&self) -> Zxid {
        self.base.unwrap_or(Zxid::ZERO)
    }

    /// Returns the newest state of the chain.
    pub fn last(&self) -> Zxid {
        self.spans.last().map_or(self.first(), |span| span.last)
    }

    pub(super) fn files(&self) -> impl DoubleEndedIterator<Item = DataFile> {
        self.base.map(DataFile::Snapshot).into_iter().chain(self.spans.iter().copied().map(DataFile::Frames))
    }
}

/// The files of a backup, classified by their names.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Inventory {
    /// Oldest first.
    pub(super) snapshots: Vec<Zxid>,
    /// Sorted.
    spans: Vec<Span>,
    /// Newest state that the backup has reached; only a rollback lowers it. It reveals the loss of the newest files.
    pub(super) reached: Zxid,
    /// Zxids of the markers of the newest state. A killed run can leave more than one.
    pub(super) markers: Vec<Zxid>,
    /// State that the server reported in the last run that recorded one, from the content of the newest marker.
    pub(super) reported: Option<Checkpoint>,
    /// Names of the files that have failed a verification.
    pub(super) corrupt: Vec<String>,
    /// Names of the incomplete files of killed runs, or of one in progress.
    pub(super) temporary: Vec<String>,
}

impl Inventory {
    pub(super) fn from_names(names: impl IntoIterator<Item = String>) -> Inventory {
        let mut inventory = Inventory::default();
        for name in names {
            match DataFile::parse(&name) {
                Some(DataFile::Snapshot(zxid)) => inventory.snapshots.push(zxid),
                Some(DataFile::Frames(span)) => inventory.spans.push(span),
                None if name.ends_with(".tmp") => {
                    let is_ours = ["snap.", "frames.", REACHED_PREFIX].iter().any(|prefix| name.starts_with(prefix));
                    if is_ours {
                        inventory.temporary.push(name);
                    }
                }
                None => {
                    inventory.markers.extend(name.strip_prefix(REACHED_PREFIX).and_then(parse_zxid));
                    inventory.corrupt.extend(name.strip_prefix(CORRUPT_PREFIX).map(str::to_owned));
                }
            }
        }
        inventory.snapshots.sort_unstable();
        inventory.spans.sort_unstable();
        let ends = inventory.files().map(DataFile::last).chain(inventory.markers.iter().copied());
        inventory.reached = ends.max().unwrap_or(Zxid::ZERO);
        inventory
    }

    pub(super) fn files(&self) -> impl Iterator<Item = DataFile> {
        let snapshots = self.snapshots.iter().copied().map(DataFile::Snapshot);
        snapshots.chain(self.spans.iter().copied().map(DataFile::Frames))
    }

    pub(super) fn add(&mut self, file: DataFile) {
        fn insert<T: Ord>(sorted: &mut Vec<T>, new: T) {
            if let Err(at) = sorted.binary_search(&new) {
                sorted.insert(at, new);
            }
        }
        self.reached = self.reached.max(file.last());
        match file {
            DataFile::Snapshot(zxid) => insert(&mut self.snapshots, zxid),
            DataFile::Frames(span) => insert(&mut self.spans, span),
        }
    }

    /// Leaves a file out of all chains.
    pub(super) fn exclude(&mut self, file: DataFile) {
        match file {
            DataFile::Snapshot(excluded) => self.snapshots.retain(|zxid| *zxid != excluded),
            DataFile::Frames(excluded) => self.spans.retain(|span| *span != excluded),
        }
    }

    /// Drops the files that [`Inventory::obsolete_files`] returns.
    pub(super) fn forget_before(&mut self, snapshot: Zxid) {
        self.snapshots.retain(|zxid| *zxid >= snapshot);
        self.spans.retain(|span| span.last >= snapshot);
    }

    /// Returns the file with the newest transaction, whether or not a chain leads to it.
    pub(super) fn newest_span(&self) -> Option<Span> {
        self.spans.iter().copied().max_by_key(|span| span.last)
    }

    /// Returns the states at which chains begin, oldest first. `None` is the empty state.
    pub(super) fn bases(&self) -> impl DoubleEndedIterator<Item = Option<Zxid>> {
        let empty_base = self.spans.first().is_some_and(|span| span.prev == Zxid::ZERO).then_some(None);
        empty_base.into_iter().chain(self.snapshots.iter().copied().map(Some))
    }

    /// Joins the files that follow a snapshot. They may overlap: the one that reaches furthest comes next.
    pub(super) fn chain(&self, base: Option<Zxid>) -> Chain {
        let mut chain = Chain { base, spans: Vec::new() };
        let mut rest = self.spans.iter().peekable();
        loop {
            let last = chain.last();
            let joining = std::iter::from_fn(|| rest.next_if(|span| span.prev <= last));
            match joining.max_by_key(|span| span.last) {
                Some(next) if next.last > last => chain.spans.push(*next),
                _ => return chain,
            }
        }
    }

    /// Returns the chain of the newest snapshot, from which the newest state is restored.
    pub(super) fn newest_chain(&self) -> Chain {
        self.chain(self.snapshots.last().copied())
    }

    /// Returns the longest chains, oldest first. The states between two of them cannot be restored.
    pub(super) fn ranges(&self) -> Vec<Chain> {
        let mut ranges: Vec<Chain> = Vec::new();
        for base in self.bases() {
            if ranges.last().is_none_or(|range| base > Some(range.last())) {
                ranges.push(self.chain(base));
            }
        }
        ranges
    }

    /// Returns the files of transactions that no chain leads to, because an earlier file is lost.
    pub(super) fn unreachable_spans(&self) -> Vec<Span> {
        let ranges = self.ranges();
        let is_reachable = |span: &Span| ranges.iter().any(|range| (range.first()..=range.last()).contains(&span.last));
        self.spans.iter().copied().filter(|span| !is_reachable(span)).collect()
    }

    /// Returns the files that only states before `snapshot` need. They are in deletion order, so that the remaining
    /// ones still form chains after an interruption.
    pub(super) fn obsolete_files(&self, snapshot: Zxid) -> Vec<DataFile> {
        let mut files: Vec<DataFile> = self.files().filter(|file| file.last() < snapshot).collect();
        files.sort_unstable_by_key(|file| std::cmp::Reverse((file.last(), *file)));
        files
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inventory(snapshots: &[u64], spans: &[(u64, u64)]) -> Inventory {
        let spans = spans.iter().map(|&(prev, last)| Span { prev: Zxid(prev), last: Zxid(last) }.name());
        Inventory::from_names(snapshots.iter().map(|zxid| snapshot_name(Zxid(*zxid))).chain(spans))
    }

    fn ranges(snapshots: &[u64], spans: &[(u64, u64)]) -> Vec<(u64, u64)> {
        inventory(snapshots, spans).ranges().iter().map(|chain| (chain.first().0, chain.last().0)).collect()
    }

    #[test]
    fn chains_extend_to_the_first_gap() {
        assert!(ranges(&[], &[]).is_empty());
        assert_eq!(ranges(&[5], &[]), [(5, 5)]);
        assert_eq!(ranges(&[], &[(4, 9), (0, 4)]), [(0, 9)]);
        assert_eq!(ranges(&[5, 30], &[(5, 9), (9, 12), (30, 40)]), [(5, 12), (30, 40)]);
        assert_eq!(ranges(&[5, 7], &[(5, 9), (9, 12)]), [(5, 12)], "a snapshot within");
        assert_eq!(ranges(&[5], &[(5, 9), (10, 12)]), [(5, 9)]);
        assert_eq!(ranges(&[5], &[(5, 9), (8, 12), (12, 14)]), [(5, 14)], "files that overlap");
        assert_eq!(ranges(&[5], &[(3, 7), (5, 9), (5, 12), (6, 8)]), [(5, 12)], "the one that goes furthest");
        assert_eq!(ranges(&[5], &[(2, 5), (2, 4)]), [(5, 5)], "nothing that the snapshot does not have");
        assert_eq!(ranges(&[5], &[(6, 9)]), [(5, 5)], "the one after the snapshot is missing");
    }

    #[test]
    fn a_lost_file_strands_the_later_ones_but_a_gap_does_not() {
        assert_eq!(inventory(&[5, 30], &[(5, 9), (29, 30), (30, 40)]).unreachable_spans(), []);
        let lost = inventory(&[5, 30], &[(5, 9), (12, 20), (20, 30), (30, 40)]);
        assert_eq!(lost.unreachable_spans(), [Span { prev: Zxid(12), last: Zxid(20) }]);
    }

    #[test]
    fn an_interrupted_deletion_strands_nothing_and_keeps_the_newer_states() {
        let mut backup = inventory(&[5, 12, 30], &[(4, 5), (5, 9), (9, 12), (12, 20), (20, 33), (33, 40)]);
        for file in backup.obsolete_files(Zxid(30)) {
            backup.exclude(file);
            assert_eq!(
                (backup.unreachable_spans(), backup.newest_chain().last()),
                (vec![], Zxid(40)),
                "after {file:?}"
            );
        }
        assert_eq!(backup, inventory(&[30], &[(20, 33), (33, 40)]));
    }

    #[test]
    fn other_files_are_ignored() {
        let names = ["notes.tmp", "frames.tmp", "frames.1-2", ".nfs0001", "reached.0000000000000009", "corrupt.x"];
        let found = Inventory::from_names(names.map(str::to_owned));
        assert_eq!((found.files().count(), found.reached), (0, Zxid(9)));
        assert_eq!([found.temporary, found.corrupt], [["frames.tmp"], ["x"]]);
    }
}

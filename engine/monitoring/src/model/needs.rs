//! Selects the expensive parts of the status that a query collects.

use ringkeeper_config::four_letter::Word;

/// Parts of the status that are expensive to collect. A `ServerStatus` has only those that its query needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Needs {
    /// `Listings::connections`.
    pub connections: bool,
    /// `Listings::watches`.
    pub watches: bool,
    /// `Listings::watch_counts`.
    pub watch_counts: bool,
    /// `Listings::sessions`, `session_timeouts`, `ephemerals` and `connection_deadlines`.
    pub sessions: bool,
    /// `StorageStatus::directories` with their sizes.
    pub directories: bool,
    /// `ServerStatus::metrics` and `measures`, `ConsensusStatus::leader_change`, `TreeStatus::quotas`, and the gauges
    /// that only `mntr` shows.
    pub metrics: bool,
    /// `ClientsStatus::hot` and `slow`.
    pub paths: bool,
    /// `TreeStatus::namespaces`.
    pub namespaces: bool,
}

impl Needs {
    /// Returns the expensive parts that the response to `word` needs.
    pub const fn for_word(word: Word) -> Needs {
        Needs {
            connections: matches!(word, Word::Cons | Word::Stat),
            watches: matches!(word, Word::Wchc | Word::Wchp),
            watch_counts: matches!(word, Word::Wchs),
            sessions: matches!(word, Word::Dump),
            directories: matches!(word, Word::Conf | Word::Dirs),
            metrics: matches!(word, Word::Mntr),
            paths: matches!(word, Word::Hotp),
            namespaces: false,
        }
    }
}

//! Lists that only Ringkeeper reports, one entry a line: parsed from each response, and summed over all servers.

use ringkeeper_client::four_letter;
use serde_json::Value;
use std::cmp::Ordering;
use std::iter::once;

/// A server's response to `hotp` or `hotc`, or the sum of several.
#[derive(Clone, PartialEq, Debug, Default)]
pub enum Ranking<T> {
    /// There is no usable response: the server does not know the four-letter word, or it was not sent or has failed.
    #[default]
    Unknown,
    /// The server's whitelist does not have the four-letter word.
    NotAllowed,
    /// Entries, the busiest first.
    Ranked(Vec<T>),
}

/// An entry of a [`Ranking`].
pub trait Entry: Clone {
    /// Beginning of a valid response: the name of its first column.
    const HEADER: &str;
    /// Line above the displayed entries.
    const TITLE: &str;
    /// Line that is displayed for [`Ranking::Unknown`], if any.
    const UNKNOWN: Option<&str>;
    /// Line that is displayed for [`Ranking::NotAllowed`].
    const NOT_ALLOWED: &str;
    /// Line that is displayed for a ranking without entries.
    const EMPTY: &str;

    fn parse(line: &str) -> Option<Self>;
    /// Returns the path or the address, by which the entries of different servers are matched.
    fn key(&self) -> &str;
    fn add(&mut self, other: &Self);
    /// Orders the busier entry first.
    fn rank(&self, other: &Self) -> Ordering;
    fn line(&self) -> String;
    fn json(&self) -> Value;
}

impl<T: Entry> Ranking<T> {
    pub(crate) fn parse(response: &str) -> Ranking<T> {
        if four_letter::is_not_allowed(response) {
            Ranking::NotAllowed
        } else if response.starts_with(T::HEADER) {
            Ranking::Ranked(response.lines().skip(1).filter_map(T::parse).collect())
        } else {
            Ranking::Unknown
        }
    }

    /// Sums the entries of all servers. The sums are lower bounds: each server reports only its busiest entries, and
    /// servers without a ranking are skipped.
    pub(crate) fn merge<'a>(servers: impl Iterator<Item = &'a Ranking<T>>) -> Ranking<T>
    where
        T: 'a,
    {
        servers.fold(Ranking::Unknown, |sum: Ranking<T>, ranking| match (sum, ranking) {
            (Ranking::Ranked(mut sum), Ranking::Ranked(more)) => {
                for entry in more {
                    match sum.iter_mut().find(|known| known.key() == entry.key()) {
                        Some(known) => known.add(entry),
                        None => sum.push(entry.clone()),
                    }
                }
                sum.sort_by(T::rank);
                Ranking::Ranked(sum)
            }
            (sum @ Ranking::Ranked(_), _) | (sum, Ranking::Unknown) => sum,
            (_, ranking) => ranking.clone(),
        })
    }

    /// Returns a title and at most `limit` entries, or one line with the reason for having none.
    pub(crate) fn lines(&self, limit: usize) -> Vec<String> {
        match self {
            Ranking::Unknown => T::UNKNOWN.into_iter().map(str::to_owned).collect(),
            Ranking::NotAllowed => vec![T::NOT_ALLOWED.to_owned()],
            Ranking::Ranked(all) if all.is_empty() => vec![T::EMPTY.to_owned()],
            Ranking::Ranked(all) => once(T::TITLE.to_owned()).chain(all.iter().take(limit).map(T::line)).collect(),
        }
    }

    /// Returns `null` if no server has reported a ranking.
    pub(crate) fn json(&self, limit: usize) -> Value {
        let Ranking::Ranked(all) = self else { return Value::Null };
        all.iter().take(limit).map(T::json).collect()
    }
}

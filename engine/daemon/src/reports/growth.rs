//! Finds the namespace that has caused most of the tree's recent growth. "Recent" is measured in bytes, not in time, so
//! a leak is found whether it takes seconds or months.

use std::collections::BTreeMap;

/// The growth that counts is between one and two of these fractions of the tree.
const WINDOW_FRACTION: i64 = 20;
/// Less growth than this fraction of the memory limit is not reported. A victim of a leak may grow by an allowance.
const NOISE_FRACTION: i64 = 200;
/// Growth by this fraction of the limit outweighs what other servers report.
const CERTAIN_FRACTION: i64 = 40;

/// The memory of the tree and of its largest namespaces at one time.
#[derive(Clone, Default)]
pub(super) struct Sizes {
    pub(super) total: i64,
    pub(super) largest: BTreeMap<String, i64>,
}

#[derive(Default)]
pub(super) struct Growth {
    /// Start of the window, and of the next one.
    marks: Option<[Sizes; 2]>,
    fastest: Option<String>,
}

impl Growth {
    /// Returns the path of the namespace that has grown most; `/` if many small ones have grown more together.
    /// Until this server has seen enough growth, it takes one of the paths that other servers have `named`.
    pub(super) fn sample(&mut self, now: &Sizes, limit: i64, named: Vec<String>) -> Option<String> {
        self.marks.take_if(|[older, _]| now.total < older.total);
        let [older, newer] = self.marks.get_or_insert_with(|| [now.clone(), now.clone()]);
        if now.total > newer.total + newer.total / WINDOW_FRACTION {
            *older = std::mem::replace(newer, now.clone());
        }
        let grown = now.largest.iter().map(|(path, size)| (size - older.largest.get(path).unwrap_or(&0), &**path));
        let unlisted = now.total - older.total - grown.clone().map(|(bytes, _)| bytes).sum::<i64>();
        // The last result is preferred, so that two equal leaks do not alternate.
        let rank =
            |&(bytes, path): &(i64, &str)| bytes + if self.fastest.as_deref() == Some(path) { bytes / 4 } else { 0 };
        let fastest = grown.chain([(unlisted, "/")]).max_by_key(rank);
        let above = |fraction| fastest.filter(|(bytes, _)| *bytes > limit / fraction).map(|(_, path)| path.to_owned());
        let exists = |path: &String| now.largest.keys().any(|top| path.split('/').nth(1) == top.get(1..));
        self.fastest = above(CERTAIN_FRACTION).or(named.into_iter().find(exists)).or_else(|| above(NOISE_FRACTION));
        self.fastest.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_leak_is_named_instead_of_a_large_application_that_does_not_grow() {
        let mut growth = Growth::default();
        let mut sample = |leak: i64, unlisted: i64| {
            let largest = [("/large".to_owned(), 10_000), ("/leak".to_owned(), leak)].into();
            growth.sample(&Sizes { total: 10_000 + leak + unlisted, largest }, 20_000, Vec::new()).unwrap_or_default()
        };
        assert_eq!(sample(0, 0), "");
        (600..3_000).for_each(|leak| assert_eq!(sample(leak, 0), "/leak"));
        assert_eq!(sample(0, 0), "", "the leak was deleted");
        assert_eq!(sample(10, 1_000), "/");
    }

    #[test]
    fn a_restarted_server_names_the_leak_that_the_others_have_seen() {
        let mut growth = Growth::default();
        let mut sample = |other: i64, named: &[&str]| {
            let largest = [("/leak".to_owned(), 18_000), ("/other".to_owned(), other)].into();
            let named = named.iter().map(|path| (*path).to_owned()).collect();
            growth.sample(&Sizes { total: 18_000 + other, largest }, 20_000, named).unwrap_or_default()
        };
        assert_eq!([sample(0, &[]), sample(40, &[]), sample(40, &["/deleted"])], ["", "", ""]);
        assert_eq!(
            [sample(200, &["/leak/a"]), sample(200, &[]), sample(600, &["/leak"])],
            ["/leak/a", "/other", "/other"]
        );
    }
}

//! Finds the namespace that has caused most of the tree's recent growth. "Recent" is measured in bytes, not in time, so
//! a leak is found whether it takes seconds or months.

use std::collections::BTreeMap;

/// The growth that counts is between one and two of these fractions of the tree.
const WINDOW_FRACTION: i64 = 20;
/// Less growth than this fraction of the tree is not reported.
const NOISE_FRACTION: i64 = 1_000;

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
    pub(super) fn sample(&mut self, now: &Sizes) -> Option<String> {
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
        let fastest =
            grown.chain([(unlisted, "/")]).max_by_key(rank).filter(|(bytes, _)| *bytes > now.total / NOISE_FRACTION);
        self.fastest = fastest.map(|(_, path)| path.to_owned());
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
            growth.sample(&Sizes { total: 10_000 + leak + unlisted, largest }).unwrap_or_default()
        };
        assert_eq!(sample(0, 0), "");
        (600..3_000).for_each(|leak| assert_eq!(sample(leak, 0), "/leak"));
        assert_eq!(sample(0, 0), "", "the leak was deleted");
        assert_eq!(sample(10, 1_000), "/");
    }
}

//! Finds gaps: periods in which no write was acknowledged.

use loadgen_driver::engine::Nanos;
use std::ops::Range;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Gap {
    /// Last acknowledgement before the gap, or the start of the observed time.
    pub from: Nanos,
    /// First acknowledgement after the gap, or the end of the observed time.
    pub to: Nanos,
    /// No acknowledgement ended the gap: it may have been longer.
    pub open: bool,
}

impl Gap {
    pub fn length(&self) -> Nanos {
        self.to - self.from
    }
}

/// Returns the longest gap that overlaps `window`, between acknowledgements in ascending order that came in `span`.
///
/// A gap counts in full: from the last acknowledgement before a fault to the first after it, although the fault came in
/// between.
pub fn longest(acks: impl IntoIterator<Item = Nanos>, span: &Range<Nanos>, window: &Range<Nanos>) -> Option<Gap> {
    let mut longest: Option<Gap> = None;
    let mut from = span.start;
    let inside = acks.into_iter().filter(|at| span.contains(at)).map(|at| (at, false));
    for (to, open) in inside.chain([(span.end, true)]) {
        debug_assert!(from <= to, "acknowledgements in ascending order");
        let gap = Gap { from, to, open };
        let in_window = to > window.start && from < window.end;
        if in_window && longest.is_none_or(|longest| gap.length() > longest.length()) {
            longest = Some(gap);
        }
        from = to;
    }
    longest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_gap_overlapping_the_window_counts_in_full() {
        let acks = [10, 20, 29, 75, 80, 90];
        for (acks, span, window, gap, reason) in [
            (&acks[..], 0..100, 30..95, (29, 75, false), "the gap begins before the fault"),
            // The fault is at 30; the server's last acknowledgements arrive at 31 and 32.
            (&[28, 31, 32, 70, 72], 0..80, 30..80, (32, 70, false), "replies in flight do not hide the gap"),
            (&[5, 40, 42, 44, 90], 0..100, 41..43, (40, 42, false), "neither 5..40 nor 44..90"),
            (&[10, 20], 0..100, 30..100, (20, 100, true), "the service does not come back"),
            (&[], 0..100, 30..100, (0, 100, true), "no write was acknowledged"),
            (&[10, 20, 30, 40], 0..45, 12..40, (10, 20, false), "the first of equally long gaps counts"),
            (&[1, 2, 50, 98, 99], 10..60, 10..60, (10, 50, false), "replies outside the span are ignored"),
        ] {
            let (from, to, open) = gap;
            assert_eq!(longest(acks.iter().copied(), &span, &window), Some(Gap { from, to, open }), "{reason}");
        }
    }
}

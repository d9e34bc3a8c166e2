//! A queue of log lines with a size limit, which drops the oldest lines when it is full.

use std::collections::VecDeque;

/// The newest lines of the log, oldest first.
pub(super) struct LineBuffer {
    lines: VecDeque<Box<str>>,
    bytes: usize,
    max_bytes: usize,
}

impl LineBuffer {
    pub(super) const fn new(max_bytes: usize) -> LineBuffer {
        LineBuffer { lines: VecDeque::new(), bytes: 0, max_bytes }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    pub(super) fn to_vec(&self) -> Vec<Box<str>> {
        self.lines.iter().cloned().collect()
    }

    /// Adds a line, and returns the number of lines that were dropped for it. A line that exceeds the limit by itself
    /// empties the buffer, and is dropped too.
    pub(super) fn push(&mut self, line: &str) -> usize {
        self.bytes += line.len();
        self.lines.push_back(line.into());
        let mut dropped = 0;
        while self.bytes > self.max_bytes && self.pop().is_some() {
            dropped += 1;
        }
        dropped
    }

    pub(super) fn pop(&mut self) -> Option<Box<str>> {
        self.lines.pop_front().inspect(|oldest| self.bytes -= oldest.len())
    }
}

#[cfg(test)]
mod tests {
    use super::LineBuffer;

    const MAX_BYTES: usize = 512 << 10;

    #[test]
    fn the_newest_lines_stay_within_the_limit() {
        let mut recent = LineBuffer::new(MAX_BYTES);
        for number in 0..MAX_BYTES {
            recent.push(&format!("line {number}"));
        }
        let bytes: usize = recent.lines.iter().map(|line| line.len()).sum();
        assert!(bytes == recent.bytes && (MAX_BYTES - 100..=MAX_BYTES).contains(&bytes), "{bytes}");
        assert_eq!(recent.lines.back().unwrap().as_ref(), format!("line {}", MAX_BYTES - 1));
        recent.push(&"x".repeat(MAX_BYTES + 1));
        assert_eq!((recent.lines.len(), recent.bytes), (0, 0), "a line longer than the limit");
    }
}

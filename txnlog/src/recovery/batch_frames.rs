//! Iterates over the frames of a batch, and checks that each is intact and follows the previous one.

use crate::bug::{InjectedBug, inject_bug};
use crate::format::BatchHeader;
use ringkeeper_protocol::frame::{Frame, FrameError};
use ringkeeper_protocol::ids::Zxid;

/// Invalid frames in a batch whose checksum is valid.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct BadFrames {
    /// Last frame that is intact.
    pub(crate) after: Zxid,
    pub(crate) reason: String,
}

/// Iterates over the frames of a batch. The first error is also the end.
pub(crate) struct BatchFrames<'p> {
    header: BatchHeader,
    rest: &'p [u8],
    last: Zxid,
    count: u32,
    is_done: bool,
    bug: InjectedBug,
}

impl<'p> BatchFrames<'p> {
    pub(crate) fn new(header: &BatchHeader, payload: &'p [u8], bug: InjectedBug) -> BatchFrames<'p> {
        BatchFrames { header: *header, rest: payload, last: header.prev, count: 0, is_done: false, bug }
    }

    pub(crate) fn last_zxid(&self) -> Zxid {
        self.last
    }

    fn fail(&mut self, reason: String) -> Option<Result<Frame<'p>, BadFrames>> {
        self.is_done = true;
        Some(Err(BadFrames { after: self.last, reason }))
    }

    /// Ends the iteration, with an error if the frames differ from the header's count or last zxid.
    fn end(&mut self) -> Option<Result<Frame<'p>, BadFrames>> {
        let matches_header = self.last == self.header.last && self.count == self.header.frames;
        if self.is_done || matches_header {
            self.is_done = true;
            return None;
        }
        self.fail("the frames do not match the batch header".into())
    }

    fn consume(&mut self, frame: Frame<'p>) -> Frame<'p> {
        self.last = frame.zxid();
        self.count += 1;
        self.rest = &self.rest[frame.as_bytes().len()..];
        frame
    }

    /// Only for injected bugs, which these checks of each frame would otherwise hide.
    fn next_unchecked(&mut self) -> Option<Frame<'p>> {
        match Frame::parse(self.rest) {
            Ok(frame) => Some(self.consume(frame)),
            Err(FrameError::Checksum { .. }) => Some(self.consume(Frame::trusted(self.rest))),
            Err(_) => None,
        }
    }
}

impl<'p> Iterator for BatchFrames<'p> {
    type Item = Result<Frame<'p>, BadFrames>;

    fn next(&mut self) -> Option<Self::Item> {
        inject_bug!(self.bug, NoChecksum => return self.next_unchecked().map(Ok));
        inject_bug!(self.bug, ChainNotChecked => return self.next_unchecked().map(Ok));
        if self.is_done || self.rest.is_empty() {
            return self.end();
        }
        let frame = match Frame::parse(self.rest) {
            Ok(frame) => frame,
            Err(e) => return self.fail(e.to_string()),
        };
        if frame.prev_zxid() != self.last {
            return self.fail(format!("frame {} follows {}, not {}", frame.zxid(), frame.prev_zxid(), self.last));
        }
        Some(Ok(self.consume(frame)))
    }
}

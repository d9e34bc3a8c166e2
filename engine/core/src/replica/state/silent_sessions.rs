//! The leader's newest list of sessions whose clients are silent. Every server keeps it, in case it leads next.

use crate::histogram::nanos;
use crate::ids::{Instant, SessionId};
use crate::shared_bytes::Payload;
use core::time::Duration;
use std::collections::BTreeMap;

/// A session ID, and its silence in milliseconds.
const ENTRY: usize = size_of::<i64>() + size_of::<u32>();

#[derive(PartialEq, Eq, Debug, Default)]
pub struct SilentSessions {
    pub listed_at: Instant,
    silences: BTreeMap<SessionId, Duration>,
}

impl SilentSessions {
    /// First byte of the payload. Its length is odd, unlike that of a `ReplicaMessage`, and not that of a `DigestMessage`.
    pub const KIND: u8 = 4;

    pub fn new(listed_at: Instant, silences: impl Iterator<Item = (SessionId, Duration)>) -> SilentSessions {
        SilentSessions { listed_at, silences: silences.collect() }
    }

    pub fn is_empty(&self) -> bool {
        self.silences.is_empty()
    }

    pub fn sessions(&self) -> impl Iterator<Item = SessionId> {
        self.silences.keys().copied()
    }

    pub fn silence(&self, session: SessionId) -> Duration {
        self.silences.get(&session).copied().unwrap_or_default()
    }

    /// Returns each session with a time after which no leader has heard from it.
    pub fn last_heard(&self) -> impl Iterator<Item = (SessionId, Instant)> {
        self.silences
            .iter()
            .map(|(session, silence)| (*session, Instant(self.listed_at.0.saturating_sub(nanos(*silence)))))
    }

    pub fn heard(&mut self, session: SessionId) {
        self.silences.remove(&session);
    }

    pub fn encode(&self) -> Payload {
        let mut bytes = vec![Self::KIND];
        for (session, silence) in &self.silences {
            bytes.extend(session.0.to_le_bytes());
            bytes.extend(u32::try_from(silence.as_millis()).unwrap_or(u32::MAX).to_le_bytes());
        }
        bytes.as_slice().into()
    }

    pub fn decode(now: Instant, bytes: &[u8]) -> Option<SilentSessions> {
        let (entries, []) = bytes.strip_prefix(&[Self::KIND])?.as_chunks::<ENTRY>() else { return None };
        let entry = |&[session @ .., a, b, c, d]: &[u8; ENTRY]| {
            (SessionId(i64::from_le_bytes(session)), Duration::from_millis(u32::from_le_bytes([a, b, c, d]).into()))
        };
        Some(SilentSessions::new(now, entries.iter().map(entry)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_stable() {
        let list = SilentSessions::new(Instant(1), [(SessionId(0x102), Duration::from_millis(0x304))].into_iter());
        let bytes = [4, 2, 1, 0, 0, 0, 0, 0, 0, 4, 3, 0, 0];
        assert_eq!(list.encode().joined()[..], bytes);
        assert_eq!(SilentSessions::decode(Instant(1), &bytes), Some(list));
        assert_eq!(SilentSessions::decode(Instant(1), &bytes[..12]), None);
    }
}

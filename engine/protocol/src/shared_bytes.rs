//! Bytes that several owners share, so that a request's body is not copied on its way from the client to the leader's
//! frame.

use crate::frame::{FrameBuf, range_within};
use core::ops::{Deref, Range};
use rkyv::rancor::Fallible;
use rkyv::ser::Writer;
use rkyv::vec::{ArchivedVec, VecResolver};
use rkyv::{Archive, Place, Serialize};
use std::sync::Arc;

/// A buffer above this size is shared only if it is at most [`MAX_BUFFER_RATIO`] times as long as the slice. Otherwise
/// a small request could keep the memory of a large one allocated.
const LONG_BUFFER_BYTES: usize = 128 << 10;
const MAX_BUFFER_RATIO: usize = 8;

/// A range of a shared buffer. It keeps the whole buffer allocated.
#[derive(Clone)]
pub struct SharedBytes {
    buffer: Arc<FrameBuf>,
    range: Range<usize>,
}

impl SharedBytes {
    /// Returns a range of these bytes.
    ///
    /// # Panics
    /// If the range reaches beyond them.
    #[must_use]
    #[inline]
    pub fn slice(&self, range: Range<usize>) -> SharedBytes {
        assert!(range.start <= range.end && range.end <= self.range.len(), "{range:?} of {} bytes", self.range.len());
        let start = self.range.start;
        SharedBytes { buffer: Arc::clone(&self.buffer), range: start + range.start..start + range.end }
    }
}

/// Borrowed bytes, which can be kept without a copy if they are part of a shared buffer.
#[derive(Clone, Copy, Debug)]
pub struct Shareable<'a> {
    bytes: &'a [u8],
    buffer: Option<&'a Arc<FrameBuf>>,
}

impl<'a> Shareable<'a> {
    /// Returns a range of these bytes.
    ///
    /// # Panics
    /// If the range reaches beyond them.
    #[must_use]
    #[inline]
    pub fn slice(self, range: Range<usize>) -> Shareable<'a> {
        Shareable { bytes: &self.bytes[range], ..self }
    }

    /// Returns the same bytes, to be copied if they are kept.
    #[must_use]
    #[inline]
    pub fn unshared(self) -> Shareable<'a> {
        self.bytes.into()
    }

    /// Returns owned bytes. Copies them if they have no shared buffer, or are a small part of a long one.
    #[inline]
    pub fn keep(self) -> SharedBytes {
        let buffer = self.buffer.filter(|buffer| buffer.len() <= LONG_BUFFER_BYTES.max(MAX_BUFFER_RATIO * self.len()));
        match buffer.and_then(|buffer| Some((buffer, range_within(buffer, self.bytes)?))) {
            Some((buffer, range)) => SharedBytes { buffer: Arc::clone(buffer), range },
            None => self.bytes.into(),
        }
    }
}

impl Deref for Shareable<'_> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.bytes
    }
}

impl<'a> From<&'a [u8]> for Shareable<'a> {
    #[inline]
    fn from(bytes: &'a [u8]) -> Shareable<'a> {
        Shareable { bytes, buffer: None }
    }
}

impl<'a> From<&'a SharedBytes> for Shareable<'a> {
    #[inline]
    fn from(shared: &'a SharedBytes) -> Shareable<'a> {
        Shareable { bytes: shared, buffer: Some(&shared.buffer) }
    }
}

impl Deref for SharedBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.buffer[self.range.clone()]
    }
}

impl From<FrameBuf> for SharedBytes {
    #[inline]
    fn from(buffer: FrameBuf) -> SharedBytes {
        SharedBytes { range: 0..buffer.len(), buffer: Arc::new(buffer) }
    }
}

impl From<&[u8]> for SharedBytes {
    #[inline]
    fn from(bytes: &[u8]) -> SharedBytes {
        let mut buffer = FrameBuf::with_capacity(bytes.len());
        buffer.extend_from_slice(bytes);
        buffer.into()
    }
}

impl core::fmt::Debug for SharedBytes {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "SharedBytes({} bytes)", self.len())
    }
}

/// A byte string in several parts, which a socket can send with vectored writes. Payloads with the same bytes are
/// equal, however they are divided.
#[derive(Clone, Default, Debug)]
pub struct Payload {
    /// No part is empty, which `is_empty` relies on.
    parts: Vec<SharedBytes>,
}

impl Payload {
    /// Appends bytes without copying them.
    #[inline]
    pub fn push(&mut self, bytes: &SharedBytes) {
        match self.parts.last_mut() {
            _ if bytes.range.is_empty() => {}
            Some(last) if Arc::ptr_eq(&last.buffer, &bytes.buffer) && last.range.end == bytes.range.start => {
                last.range.end = bytes.range.end;
            }
            _ => self.parts.push(bytes.clone()),
        }
    }

    #[inline]
    pub fn parts(&self) -> &[SharedBytes] {
        &self.parts
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.parts.iter().map(|part| part.len()).sum()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Returns the bytes as one contiguous slice. They are copied only if there are several parts.
    #[inline]
    pub fn joined(&self) -> SharedBytes {
        if let [only] = &self.parts[..] {
            return only.clone();
        }
        let mut buffer = FrameBuf::with_capacity(self.len());
        self.parts.iter().for_each(|part| buffer.extend_from_slice(part));
        buffer.into()
    }
}

impl From<SharedBytes> for Payload {
    #[inline]
    fn from(bytes: SharedBytes) -> Payload {
        Payload { parts: if bytes.is_empty() { Vec::new() } else { vec![bytes] } }
    }
}

impl From<&[u8]> for Payload {
    #[inline]
    fn from(bytes: &[u8]) -> Payload {
        SharedBytes::from(bytes).into()
    }
}

impl PartialEq for Payload {
    #[inline]
    fn eq(&self, other: &Payload) -> bool {
        *self.joined() == *other.joined()
    }
}

impl Eq for Payload {}

impl core::hash::Hash for Payload {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        (*self.joined()).hash(state);
    }
}

/// A payload is archived like a `Vec<u8>`.
impl Archive for Payload {
    type Archived = ArchivedVec<u8>;
    type Resolver = VecResolver;

    #[inline]
    fn resolve(&self, resolver: VecResolver, out: Place<ArchivedVec<u8>>) {
        ArchivedVec::resolve_from_len(self.len(), resolver, out);
    }
}

impl<S: Fallible + Writer + ?Sized> Serialize<S> for Payload {
    fn serialize(&self, serializer: &mut S) -> Result<VecResolver, S::Error> {
        let start = serializer.pos();
        self.parts().iter().try_for_each(|part| serializer.write(part))?;
        Ok(VecResolver::from_pos(start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kept_bytes_are_copied_only_without_a_buffer_or_from_a_much_longer_one() {
        let is_shared = |bytes: Shareable<'_>| {
            let kept = bytes.keep();
            assert_eq!(*kept, *bytes);
            kept.as_ptr() == bytes.as_ptr()
        };
        let bytes = ringkeeper_base::rng::SplitMix64::new(57).bytes(1 << 20);
        let (read, long) = (SharedBytes::from(&bytes[..32 << 10]).slice(5..900), SharedBytes::from(&bytes[..]));
        assert!(is_shared(Shareable::from(&read).slice(10..30)));
        assert!(is_shared(Shareable::from(&long).slice(12..1_000_000)));
        assert!(!is_shared(Shareable::from(&long).slice(1_000_000..1_000_040)));
        assert!(!is_shared(Shareable::from(&bytes[..30])));
    }

    #[test]
    fn adjacent_ranges_of_one_buffer_become_one_part() {
        let (first, second) = (SharedBytes::from(&b"abcdef"[..]), SharedBytes::from(&b"abcdef"[..]));
        let mut payload = Payload::default();
        for bytes in [first.slice(0..2), first.slice(2..3), first.slice(4..4), second.slice(3..4), second.slice(5..6)] {
            payload.push(&bytes);
        }
        let parts: Vec<&[u8]> = payload.parts().iter().map(|part| &**part).collect();
        assert_eq!(parts, [&b"abc"[..], b"d", b"f"]);
        assert_eq!(payload, Payload::from(&b"abcdf"[..]));
        assert_ne!(payload, Payload::from(&b"abcde"[..]));
    }
}

//! A message body that is assembled from shared buffers without copying them.

use super::SharedBytes;
use crate::frame::FrameBuf;
use rkyv::rancor::Fallible;
use rkyv::ser::Writer;
use rkyv::vec::{ArchivedVec, VecResolver};
use rkyv::{Archive, Place, Serialize};
use std::sync::Arc;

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

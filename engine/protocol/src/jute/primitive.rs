//! Primitive types of the record encoding, read and written with ZooKeeper's rules.
//!
//! ```text
//! bool          1 byte: 0 or 1 written, anything but 0 reads as true
//! int, long     4, 8 bytes, big-endian, signed
//! string        int length, UTF-8 bytes; length -1 is null, 0 is empty
//! buffer        int length, bytes; likewise
//! vector        int count, elements; count -1 is null, any other negative count is empty
//! record        its fields in order, nothing between
//! ```
//!
//! Source: `BinaryInputArchive`, `BinaryOutputArchive`.

use super::utf8;
use crate::ids::Stat;
use std::borrow::Cow;
use thiserror::Error;

/// Length of an encoded `Stat`, in bytes.
pub const STAT_LEN: usize = 68;

/// Error in the encoding of a record. A server usually responds with -5 (`MarshallingError`); `refusal.rs` has the
/// exceptions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum ReadError {
    #[error("record is truncated")]
    Truncated,
    /// A field's length below -1, or a payload's length that is negative or above the limit.
    #[error("invalid length {0}")]
    BadLength(i32),
    #[error("a required value is null")]
    Null,
    #[error("operation {0} is not allowed in this request")]
    BadOp(i32),
}

/// Reads primitive types from the front of a byte slice. Bytes after a complete record are ignored.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    #[inline]
    pub const fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader { rest: bytes }
    }

    #[inline]
    pub const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    #[inline]
    fn take<const N: usize>(&mut self) -> Result<[u8; N], ReadError> {
        let (taken, rest) = self.rest.split_first_chunk::<N>().ok_or(ReadError::Truncated)?;
        self.rest = rest;
        Ok(*taken)
    }

    #[inline]
    fn take_slice(&mut self, len: usize) -> Result<&'a [u8], ReadError> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(ReadError::Truncated)?;
        self.rest = rest;
        Ok(taken)
    }

    #[inline]
    pub fn byte(&mut self) -> Result<u8, ReadError> {
        Ok(self.take::<1>()?[0])
    }

    #[inline]
    pub fn bool(&mut self) -> Result<bool, ReadError> {
        Ok(self.byte()? != 0)
    }

    #[inline]
    pub fn i32(&mut self) -> Result<i32, ReadError> {
        Ok(i32::from_be_bytes(self.take()?))
    }

    #[inline]
    pub fn i64(&mut self) -> Result<i64, ReadError> {
        Ok(i64::from_be_bytes(self.take()?))
    }

    /// Reads a buffer; `None` is null.
    #[inline]
    pub fn buffer(&mut self) -> Result<Option<&'a [u8]>, ReadError> {
        let len = self.i32()?;
        match usize::try_from(len) {
            Ok(len) => self.take_slice(len).map(Some),
            Err(_) if len == -1 => Ok(None),
            Err(_) => Err(ReadError::BadLength(len)),
        }
    }

    /// Reads a string; `None` is null. Invalid UTF-8 becomes U+FFFD, which only then allocates (the text grows to at
    /// most three times its length).
    #[inline]
    pub fn string(&mut self) -> Result<Option<Cow<'a, str>>, ReadError> {
        Ok(self.buffer()?.map(utf8::decode))
    }

    #[inline]
    pub fn required_string(&mut self) -> Result<Cow<'a, str>, ReadError> {
        self.string()?.ok_or(ReadError::Null)
    }

    /// Skips a string or buffer; returns false if it is null.
    #[inline]
    pub fn skip_buffer(&mut self) -> Result<bool, ReadError> {
        Ok(self.buffer()?.is_some())
    }

    /// Reads the count of a vector whose elements take at least `min_len` bytes each; `None` is null. A count for which
    /// the remaining bytes cannot suffice is rejected here, before memory is allocated for it.
    #[inline]
    pub fn count(&mut self, min_len: usize) -> Result<Option<usize>, ReadError> {
        let count = self.i32()?;
        if count == -1 {
            return Ok(None);
        }
        // ZooKeeper reads "while the count is above 0": other negative counts make an empty vector.
        let count = usize::try_from(count).unwrap_or(0);
        if count > self.rest.len() / min_len.max(1) { Err(ReadError::Truncated) } else { Ok(Some(count)) }
    }

    #[inline]
    pub fn stat(&mut self) -> Result<Stat, ReadError> {
        if self.rest.len() < STAT_LEN {
            return Err(ReadError::Truncated);
        }
        Ok(Stat {
            czxid: self.i64()?,
            mzxid: self.i64()?,
            ctime: self.i64()?,
            mtime: self.i64()?,
            version: self.i32()?,
            cversion: self.i32()?,
            aversion: self.i32()?,
            ephemeral_owner: self.i64()?,
            data_length: self.i32()?,
            num_children: self.i32()?,
            pzxid: self.i64()?,
        })
    }
}

/// Appends primitive types to a byte vector.
#[derive(Debug)]
pub struct Writer<'o> {
    out: &'o mut Vec<u8>,
}

impl<'o> Writer<'o> {
    #[inline]
    pub const fn new(out: &'o mut Vec<u8>) -> Writer<'o> {
        Writer { out }
    }

    #[inline]
    pub fn reserve(&mut self, bytes: usize) {
        self.out.reserve(bytes);
    }

    /// Returns the length of the vector, including what it held before this writer was created.
    #[inline]
    pub const fn position(&self) -> usize {
        self.out.len()
    }

    #[inline]
    pub fn bool(&mut self, value: bool) {
        self.out.push(u8::from(value));
    }

    #[inline]
    pub fn i32(&mut self, value: i32) {
        self.out.extend_from_slice(&value.to_be_bytes());
    }

    #[inline]
    pub fn i64(&mut self, value: i64) {
        self.out.extend_from_slice(&value.to_be_bytes());
    }

    /// Appends a length or count.
    ///
    /// # Panics
    /// At 2 GiB and above: everything with a length came in a frame, and frames are far shorter.
    #[inline]
    pub fn len(&mut self, len: usize) {
        self.i32(i32::try_from(len).expect("a field or vector is far below 2 GiB"));
    }

    /// Appends bytes as they are: a record that is already encoded.
    #[inline]
    pub fn raw(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    #[inline]
    pub fn buffer(&mut self, value: Option<&[u8]>) {
        match value {
            None => self.i32(-1),
            Some(bytes) => {
                self.len(bytes.len());
                self.out.extend_from_slice(bytes);
            }
        }
    }

    #[inline]
    pub fn string(&mut self, value: &str) {
        self.buffer(Some(value.as_bytes()));
    }

    #[inline]
    pub fn nullable_string(&mut self, value: Option<&str>) {
        self.buffer(value.map(str::as_bytes));
    }

    pub fn stat(&mut self, stat: &Stat) {
        // Encoded on the stack, so that the vector grows only once. Each pair is a byte offset and the field there.
        let mut bytes = [0; STAT_LEN];
        let longs = [
            (0, stat.czxid),
            (8, stat.mzxid),
            (16, stat.ctime),
            (24, stat.mtime),
            (44, stat.ephemeral_owner),
            (60, stat.pzxid),
        ];
        let ints = [
            (32, stat.version),
            (36, stat.cversion),
            (40, stat.aversion),
            (52, stat.data_length),
            (56, stat.num_children),
        ];
        for (at, value) in longs {
            bytes[at..at + 8].copy_from_slice(&value.to_be_bytes());
        }
        for (at, value) in ints {
            bytes[at..at + 4].copy_from_slice(&value.to_be_bytes());
        }
        self.out.extend_from_slice(&bytes);
    }

    /// Overwrites the long at `position` of the vector.
    #[inline]
    pub fn patch_i64(&mut self, position: usize, value: i64) {
        self.out[position..position + 8].copy_from_slice(&value.to_be_bytes());
    }

    /// Returns the bytes in the vector, those before this writer included.
    #[inline]
    pub fn written(&self) -> &[u8] {
        self.out
    }

    /// Removes everything written from `position` on.
    #[inline]
    pub fn truncate(&mut self, position: usize) {
        self.out.truncate(position);
    }

    /// Overwrites the int at `position` of the vector.
    #[inline]
    pub fn patch_i32(&mut self, position: usize, value: i32) {
        self.out[position..position + 4].copy_from_slice(&value.to_be_bytes());
    }
}

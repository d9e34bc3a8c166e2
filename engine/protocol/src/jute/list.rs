//! Jute vectors, borrowed from the wire or from the caller's slice, and their elements: strings, ACL entries and
//! identities.

use super::primitive::{ReadError, Reader, Writer};
use core::fmt;
use std::borrow::Cow;

/// An element of a vector.
pub trait Item<'a>: Clone + PartialEq + fmt::Debug {
    /// Fewest bytes that an element can take on the wire.
    const MIN_LEN: usize;

    fn read(reader: &mut Reader<'a>) -> Result<Self, ReadError>;

    /// Skips one element, and fails if [`Item::read`] would.
    #[inline]
    fn skip(reader: &mut Reader<'a>) -> Result<(), ReadError> {
        Self::read(reader).map(drop)
    }

    fn write(&self, writer: &mut Writer<'_>);
}

/// A borrowed vector. One that was read from the wire is validated once but stays encoded, and its elements are decoded
/// during iteration.
pub struct List<'a, T> {
    len: usize,
    /// The caller's elements; empty if the list was decoded.
    items: &'a [T],
    /// Elements of a decoded list, whole and checked.
    wire: Reader<'a>,
}

pub type StrList<'a> = List<'a, Cow<'a, str>>;
pub type AclList<'a> = List<'a, AclItem<'a>>;

/// Every bit of [`AclItem::perms`].
const ALL_PERMS: i32 = 0b1_1111;

/// The ACL that grants every permission to every client.
pub const OPEN_ACL: AclList<'static> =
    List::new(&[AclItem { perms: ALL_PERMS, scheme: Some(Cow::Borrowed("world")), id: Some(Cow::Borrowed("anyone")) }]);

impl<'a, T> List<'a, T> {
    pub const fn new(items: &'a [T]) -> List<'a, T> {
        List { len: items.len(), items, wire: Reader::new(&[]) }
    }

    pub const fn len(&self) -> usize {
        self.len
    }

    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the list of the `count` elements in `bytes`, which must have passed [`Item::skip`].
    pub(super) const fn checked(count: usize, bytes: &'a [u8]) -> List<'a, T> {
        List { len: count, items: &[], wire: Reader::new(bytes) }
    }
}

impl<'a, T: Item<'a>> List<'a, T> {
    pub fn iter(&self) -> Iter<'a, T> {
        Iter { rest: *self }
    }

    /// Reads count and elements; `None` is a null vector.
    pub fn read(reader: &mut Reader<'a>) -> Result<Option<List<'a, T>>, ReadError> {
        let Some(count) = reader.count(T::MIN_LEN)? else {
            return Ok(None);
        };
        let start = reader.rest();
        for _ in 0..count {
            T::skip(reader)?;
        }
        Ok(Some(List::checked(count, &start[..start.len() - reader.rest().len()])))
    }

    /// Reads a vector that may not be null.
    pub fn read_required(reader: &mut Reader<'a>) -> Result<List<'a, T>, ReadError> {
        List::read(reader)?.ok_or(ReadError::Null)
    }

    /// Appends count and elements.
    pub fn write(&self, writer: &mut Writer<'_>) {
        writer.len(self.len());
        self.iter().for_each(|item| item.write(writer));
    }

    /// Appends a vector that may be null.
    pub fn write_nullable(list: Option<&List<'a, T>>, writer: &mut Writer<'_>) {
        match list {
            None => writer.i32(-1),
            Some(list) => list.write(writer),
        }
    }
}

impl<T> Clone for List<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for List<'_, T> {}

impl<'a, T: Item<'a>> PartialEq for List<'a, T> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

impl<'a, T: Item<'a>> fmt::Debug for List<'a, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<'a, T: Item<'a>> IntoIterator for List<'a, T> {
    type Item = T;
    type IntoIter = Iter<'a, T>;

    fn into_iter(self) -> Iter<'a, T> {
        self.iter()
    }
}

pub struct Iter<'a, T> {
    rest: List<'a, T>,
}

impl<'a, T: Item<'a>> Iterator for Iter<'a, T> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        let List { len, items, wire } = &mut self.rest;
        *len = len.checked_sub(1)?;
        if let Some((first, rest)) = items.split_first() {
            *items = rest;
            return Some(first.clone());
        }
        Some(T::read(wire).expect("the elements of a list were checked when it was decoded"))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.rest.len, Some(self.rest.len))
    }
}

impl<'a, T: Item<'a>> ExactSizeIterator for Iter<'a, T> {}

/// Strings of a vector are never null: ZooKeeper fails on a null one, and responds with `MarshallingError`.
impl<'a> Item<'a> for Cow<'a, str> {
    const MIN_LEN: usize = 4;

    #[inline]
    fn read(reader: &mut Reader<'a>) -> Result<Self, ReadError> {
        reader.required_string()
    }

    #[inline]
    fn skip(reader: &mut Reader<'a>) -> Result<(), ReadError> {
        if reader.skip_buffer()? { Ok(()) } else { Err(ReadError::Null) }
    }

    #[inline]
    fn write(&self, writer: &mut Writer<'_>) {
        writer.string(self);
    }
}

/// One entry of an ACL. The server rejects a null scheme or id (`InvalidACL`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AclItem<'a> {
    /// Permission bits: read 1, write 2, create 4, delete 8, admin 16. Not checked.
    pub perms: i32,
    pub scheme: Option<Cow<'a, str>>,
    pub id: Option<Cow<'a, str>>,
}

impl<'a> AclItem<'a> {
    #[inline]
    pub const fn new(perms: i32, scheme: &'a str, id: &'a str) -> AclItem<'a> {
        AclItem { perms, scheme: Some(Cow::Borrowed(scheme)), id: Some(Cow::Borrowed(id)) }
    }
}

impl<'a> Item<'a> for AclItem<'a> {
    const MIN_LEN: usize = 12;

    #[inline]
    fn read(reader: &mut Reader<'a>) -> Result<Self, ReadError> {
        Ok(AclItem { perms: reader.i32()?, scheme: reader.string()?, id: reader.string()? })
    }

    #[inline]
    fn skip(reader: &mut Reader<'a>) -> Result<(), ReadError> {
        reader.i32()?;
        reader.skip_buffer()?;
        reader.skip_buffer()?;
        Ok(())
    }

    #[inline]
    fn write(&self, writer: &mut Writer<'_>) {
        writer.i32(self.perms);
        writer.nullable_string(self.scheme.as_deref());
        writer.nullable_string(self.id.as_deref());
    }
}

/// One identity of a connection, as `whoAmI` returns it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientInfo<'a> {
    pub scheme: Cow<'a, str>,
    /// User, or another identifier of the scheme, such as an address.
    pub user: Cow<'a, str>,
}

impl<'a> Item<'a> for ClientInfo<'a> {
    const MIN_LEN: usize = 8;

    #[inline]
    fn read(reader: &mut Reader<'a>) -> Result<Self, ReadError> {
        Ok(ClientInfo { scheme: reader.required_string()?, user: reader.required_string()? })
    }

    #[inline]
    fn skip(reader: &mut Reader<'a>) -> Result<(), ReadError> {
        <Cow<'a, str>>::skip(reader)?;
        <Cow<'a, str>>::skip(reader)
    }

    #[inline]
    fn write(&self, writer: &mut Writer<'_>) {
        writer.string(&self.scheme);
        writer.string(&self.user);
    }
}

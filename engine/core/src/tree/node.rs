//! Storage of a node: one record of 120 bytes in the slab, and one allocation for its data and, if it is long, its
//! name.

use super::value::SharedContent;
use crate::ids::{SessionId, Stat};
use ringkeeper_protocol::checksum::crc32c;
use std::sync::Arc;

/// Number of a record in the slab.
pub(crate) type Slot = u32;
pub(super) const NONE: Slot = u32::MAX;
/// Slot of the root, which is never removed.
pub(super) const ROOT: Slot = 0;

const OWNER_CONTAINER: i64 = i64::MIN;
/// Top byte of owner markers that are not a session; the two bytes below it name the feature (0 = TTL).
const OWNER_EXTENDED: u64 = 0xFF << 56;
const OWNER_FEATURE: u64 = 0xFFFF << 40;
const OWNER_VALUE: u64 = (1 << 40) - 1;

/// Kind of a node, which decides how it is removed if no client deletes it.
///
/// Source: `EphemeralType`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Kind {
    Persistent,
    /// Removed at the end of the session. Has no children.
    Ephemeral(SessionId),
    /// Removed by the reaper, once its last child is gone.
    Container,
    /// Removed by the reaper, when it has no children and its data has not changed for this number of milliseconds.
    Ttl(u64),
}

impl Kind {
    /// Decodes the stored owner marker; `None` if it stands for a feature that does not exist.
    pub const fn from_owner(owner: i64) -> Option<Kind> {
        let bits = owner as u64;
        if owner == 0 {
            Some(Kind::Persistent)
        } else if owner == OWNER_CONTAINER {
            Some(Kind::Container)
        } else if bits & OWNER_EXTENDED != OWNER_EXTENDED {
            Some(Kind::Ephemeral(SessionId(owner)))
        } else if bits & OWNER_FEATURE == 0 {
            Some(Kind::Ttl(bits & OWNER_VALUE))
        } else {
            None
        }
    }

    pub const fn owner(self) -> i64 {
        match self {
            Kind::Persistent => 0,
            Kind::Ephemeral(session) => session.0,
            Kind::Container => OWNER_CONTAINER,
            Kind::Ttl(ms) => (OWNER_EXTENDED | (ms & OWNER_VALUE)) as i64,
        }
    }

    const fn tag(self) -> u32 {
        match self {
            Kind::Persistent => TAG_PERSISTENT,
            Kind::Ephemeral(_) => TAG_EPHEMERAL,
            Kind::Container => TAG_CONTAINER,
            Kind::Ttl(_) => TAG_TTL,
        }
    }
}

/// Bits of [`NodeRecord::bits`] that hold the length of the name.
const NAME_BITS: u32 = 27;
const NAME_MASK: u32 = (1 << NAME_BITS) - 1;
/// The data is null, which is not the same as empty.
const NULL: u32 = 1 << 27;
/// The running snapshot must pass over this record.
const SKIP: u32 = 1 << 28;
const VACANT: u32 = 1 << 29;
const TAG_SHIFT: u32 = 30;
const TAG_PERSISTENT: u32 = 0;
const TAG_EPHEMERAL: u32 = 1;
const TAG_CONTAINER: u32 = 2;
const TAG_TTL: u32 = 3;

/// Longest name that is stored in the record itself, so that finding a node does not touch its data. Names of
/// sequential nodes fit, ten digits behind a short prefix.
const INLINE: usize = 20;
pub(super) const NAME_MAX: usize = NAME_MASK as usize;
const _: () = assert!(crate::frame::MAX_LEN <= NAME_MAX);
const _: () = assert!(size_of::<NodeRecord>() == 120);

/// A node. The tree maintains its links; all other fields concern the node alone.
#[derive(Clone)]
#[repr(C)]
pub(super) struct NodeRecord {
    /// The name, if it is short.
    short_name: [u8; INLINE],
    bits: u32,
    /// `NONE` for the root.
    pub parent: Slot,
    /// CRC-32C of the data. It is stored here so that replacing the data does not read the old value.
    pub data_checksum: u32,
    /// The name, if it is long, then the data.
    content: Content,
    pub czxid: u64,
    pub mzxid: u64,
    pub pzxid: u64,
    pub ctime: i64,
    pub mtime: i64,
    pub version: i32,
    /// Number of children ever created: the persisted "cversion".
    pub create_count: i32,
    pub aversion: i32,
    /// Sibling that was created before; in a vacant slot the next vacant one.
    pub next: Slot,
    /// Sibling that was created after.
    pub prev: Slot,
    /// Youngest child; of an ephemeral node, which has none, the low half of the session id.
    first_child: Slot,
    /// Number of children; of an ephemeral node the high half of the session id.
    child_count: u32,
    /// Slot in the ACL table.
    pub acl: u32,
}

/// Shortest content that is shared. Two copies of shorter ones take hardly more memory, and are overwritten in place.
const SHARED_MIN: usize = 128;

#[derive(Clone)]
enum Content {
    Own(Box<[u8]>),
    /// The second indirection keeps the record as small as it is with a `Box`.
    Shared(Arc<SharedContent>),
}

impl core::ops::Deref for Content {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Content::Own(bytes) => bytes,
            Content::Shared(bytes) => bytes,
        }
    }
}

/// Returns the number of children created plus children deleted, which clients see as `cversion`.
///
/// Source: `DataNode.copyStat`.
pub(crate) fn visible_cversion(creates: i32, children: u32) -> i32 {
    creates.wrapping_mul(2).wrapping_sub(children as i32)
}

impl NodeRecord {
    /// Returns a node without links, its versions 0.
    pub fn new(name: &str, data: Option<&[u8]>, kind: Kind, acl: u32) -> NodeRecord {
        NodeRecord::new_in(Vec::new(), name, data, kind, acl)
    }

    /// Returns the number of bytes that a node allocates.
    pub fn content_len(name_len: usize, data_len: usize) -> usize {
        if name_len <= INLINE { data_len } else { name_len + data_len }
    }

    /// As [`NodeRecord::new`]. `content` is empty, and may have the memory already.
    #[inline(always)]
    pub fn new_in(mut content: Vec<u8>, name: &str, data: Option<&[u8]>, kind: Kind, acl: u32) -> NodeRecord {
        assert!(name.len() <= NAME_MAX, "a name of {} bytes came through a frame", name.len());
        let (first_child, child_count) = match kind {
            Kind::Ephemeral(session) => (session.0 as u32, (session.0 >> 32) as u32),
            _ => (NONE, 0),
        };
        let null = if data.is_none() { NULL } else { 0 };
        let mut short_name = [0; INLINE];
        content.reserve_exact(NodeRecord::content_len(name.len(), data.map_or(0, <[u8]>::len)));
        match short_name.get_mut(..name.len()) {
            Some(place) => place.copy_from_slice(name.as_bytes()),
            None => content.extend_from_slice(name.as_bytes()),
        }
        content.extend_from_slice(data.unwrap_or_default());
        NodeRecord {
            short_name,
            bits: name.len() as u32 | null | (kind.tag() << TAG_SHIFT),
            parent: NONE,
            data_checksum: crc32c(data.unwrap_or_default()),
            content: Content::Own(content.into()),
            czxid: 0,
            mzxid: 0,
            pzxid: 0,
            ctime: 0,
            mtime: 0,
            version: 0,
            create_count: 0,
            aversion: 0,
            next: NONE,
            prev: NONE,
            first_child,
            child_count,
            acl,
        }
    }

    pub fn vacant(next: Slot) -> NodeRecord {
        let mut record = NodeRecord::new("", None, Kind::Persistent, 0);
        record.next = next;
        record.bits |= VACANT;
        record
    }

    /// Returns a copy without data or a long name, of which only the other fields may be read.
    pub fn without_content(&self) -> NodeRecord {
        NodeRecord { content: Content::Own(Box::default()), ..*self }
    }

    /// Returns a copy whose data is empty.
    pub fn without_data(&self) -> NodeRecord {
        NodeRecord { content: Content::Own(self.content[..self.data_start()].into()), ..*self }
    }

    pub fn stat(&self, data_len: usize) -> Stat {
        Stat {
            czxid: self.czxid as i64,
            mzxid: self.mzxid as i64,
            ctime: self.ctime,
            mtime: self.mtime,
            version: self.version,
            cversion: self.visible_cversion(),
            aversion: self.aversion,
            ephemeral_owner: self.session().map_or(0, |session| session.0),
            data_length: data_len as i32,
            num_children: self.child_count() as i32,
            pzxid: self.pzxid as i64,
        }
    }

    pub fn is_vacant(&self) -> bool {
        self.bits & VACANT != 0
    }

    pub fn name(&self) -> &[u8] {
        let len = self.name_len();
        if len <= INLINE { &self.short_name[..len] } else { &self.content[..len] }
    }

    pub fn name_len(&self) -> usize {
        (self.bits & NAME_MASK) as usize
    }

    /// Returns the name if it is part of the content, and nothing otherwise.
    pub fn long_name(&self) -> &[u8] {
        &self.content[..self.data_start()]
    }

    /// Returns the offset of the data in the content.
    fn data_start(&self) -> usize {
        let len = self.name_len();
        if len <= INLINE { 0 } else { len }
    }

    pub fn data(&self) -> Option<&[u8]> {
        let start = self.data_start();
        if self.bits & NULL != 0 { None } else { Some(&self.content[start..start + self.data_len()]) }
    }

    /// Returns the bytes of data; 0 for null.
    pub fn data_len(&self) -> usize {
        self.content.len() - self.data_start()
    }

    /// Returns true if the checksum matches the data.
    pub fn keeps_its_checksum(&self) -> bool {
        self.data_checksum == crc32c(self.data().unwrap_or_default())
    }

    pub fn set_data(&mut self, data: Option<&[u8]>) {
        self.set_known_data(data, crc32c(data.unwrap_or_default()), None);
    }

    /// Sets data whose checksum is known, as is the whole content if it is shared.
    pub fn set_known_data(&mut self, data: Option<&[u8]>, checksum: u32, shared: Option<Arc<SharedContent>>) {
        let (bytes, start) = (data.unwrap_or_default(), self.data_start());
        match (shared, &mut self.content) {
            (Some(shared), content) => *content = Content::Shared(shared),
            (None, Content::Own(content)) if content.len() == start + bytes.len() => {
                content[start..].copy_from_slice(bytes)
            }
            (None, content) => *content = Content::Own([&content[..start], bytes].concat().into()),
        }
        self.data_checksum = checksum;
        self.bits = if data.is_none() { self.bits | NULL } else { self.bits & !NULL };
    }

    pub fn prefetch_content(&self) {
        match &self.content {
            Content::Own(bytes) => super::prefetch::prefetch(&**bytes),
            // It will be replaced, not overwritten.
            Content::Shared(shared) => super::prefetch::prefetch(&**shared),
        }
    }

    /// Makes long content one that clones of this record share.
    pub fn share_content(&mut self) {
        if let Content::Own(bytes) = &mut self.content
            && bytes.len() >= SHARED_MIN
        {
            self.content = Content::Shared(Arc::new(SharedContent::Boxed(core::mem::take(bytes))));
        }
    }

    pub fn shared_content(&self) -> Option<Arc<SharedContent>> {
        if let Content::Shared(bytes) = &self.content { Some(Arc::clone(bytes)) } else { None }
    }

    /// Frees the content in favour of that of an equal record, if that is shared.
    pub fn adopt_content(&mut self, equal: &NodeRecord) {
        if let Some(shared) = equal.shared_content() {
            self.content = Content::Shared(shared);
        }
    }

    pub fn is_ephemeral(&self) -> bool {
        self.bits >> TAG_SHIFT == TAG_EPHEMERAL
    }

    pub fn is_container(&self) -> bool {
        self.bits >> TAG_SHIFT == TAG_CONTAINER
    }

    pub fn is_ttl(&self) -> bool {
        self.bits >> TAG_SHIFT == TAG_TTL
    }

    pub fn session(&self) -> Option<SessionId> {
        let id = (u64::from(self.child_count) << 32) | u64::from(self.first_child);
        self.is_ephemeral().then_some(SessionId(id as i64))
    }

    pub fn first_child(&self) -> Slot {
        if self.is_ephemeral() { NONE } else { self.first_child }
    }

    pub fn child_count(&self) -> u32 {
        if self.is_ephemeral() { 0 } else { self.child_count }
    }

    pub fn set_children(&mut self, first: Slot, count: u32) {
        assert!(!self.is_ephemeral(), "an ephemeral node has no children");
        (self.first_child, self.child_count) = (first, count);
    }

    pub fn visible_cversion(&self) -> i32 {
        visible_cversion(self.create_count, self.child_count())
    }

    /// Returns true if the running snapshot has this node already, or must not have it.
    pub fn is_skipped(&self) -> bool {
        self.bits & SKIP != 0
    }

    pub fn set_skipped(&mut self, skip: bool) {
        self.bits = if skip { self.bits | SKIP } else { self.bits & !SKIP };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owners_and_kinds_convert_both_ways() {
        let cases = [
            (0, Some(Kind::Persistent)),
            (i64::MIN, Some(Kind::Container)),
            (1, Some(Kind::Ephemeral(SessionId(1)))),
            (i64::MIN + 1, Some(Kind::Ephemeral(SessionId(i64::MIN + 1)))),
            (0x7FFF_0000_0000_0001, Some(Kind::Ephemeral(SessionId(0x7FFF_0000_0000_0001)))),
            (0xFE00_0000_0000_0000_u64 as i64, Some(Kind::Ephemeral(SessionId(0xFE00_0000_0000_0000_u64 as i64)))),
            (0xFF00_0000_0000_0001_u64 as i64, Some(Kind::Ttl(1))),
            (0xFF00_00FF_FFFF_FFFF_u64 as i64, Some(Kind::Ttl((1 << 40) - 1))),
            (0xFF00_0100_0000_0001_u64 as i64, None),
            (-1, None),
        ];
        for (owner, kind) in cases {
            assert_eq!(Kind::from_owner(owner), kind, "{owner:x}");
            if let Some(kind) = kind {
                assert_eq!(kind.owner(), owner);
            }
        }
    }

    #[test]
    fn null_and_empty_data_differ_and_data_of_any_size_replaces_any_other() {
        for name in ["", "näme", "exactly twenty bytes", "one more than that are", &"n".repeat(5000)] {
            let mut record = NodeRecord::new(name, None, Kind::Container, 3);
            let values: [Option<&[u8]>; 6] = [Some(b""), Some(b"abc"), Some(b"xyz"), None, Some(b"longer data"), None];
            for data in values {
                record.set_data(data);
                assert_eq!(record.data(), data);
                assert_eq!(record.data_len(), data.map_or(0, <[u8]>::len));
                assert_eq!(record.name(), name.as_bytes());
                assert!(record.is_container() && !record.is_vacant());
            }
        }
    }

    #[test]
    fn ephemeral_owner_is_stored_in_the_child_fields() {
        let session = SessionId(0x8123_4567_89ab_cdef_u64 as i64);
        let record = NodeRecord::new("e", None, Kind::Ephemeral(session), 0);
        assert_eq!((record.session(), record.first_child(), record.child_count()), (Some(session), NONE, 0));
        assert_eq!(NodeRecord::new("p", None, Kind::Persistent, 0).session(), None);
    }
}

//! Transactions: decisions of the leader, the bodies of frames. Applying one cannot fail and needs no decision: paths
//! are final, versions are the new ones, sequence numbers are assigned.
//!
//! The archived layout is part of the log format. Types in [`v1`] are frozen: never reorder, add or remove a field. A
//! new layout is a new module, a new frame magic, and a conversion when read. `tests/golden.txt` holds their bytes.
//!
//! A frame's `txn_type`, ZooKeeper's opcode, names the type of its body: see [`TxnType`].

use crate::frame::{Frame, FrameBuf};
use ringkeeper_base::numbered;
use rkyv::api::high::to_bytes_in;
use rkyv::rancor::Error as RkyvError;
use thiserror::Error;

numbered! {
    /// Type of a transaction, in a frame's `txn_type`: ZooKeeper's opcodes, and some of our own.
    pub enum TxnType {
        /// All kinds of create: [`v1::Create`].
        Create = 1,
        /// Delete, also of containers and expired nodes by the server itself: [`v1::Delete`].
        Delete = 2,
        SetData = 5,
        SetAcl = 7,
        /// [`v1::Multi`]: several of the above (and checks, which leave no trace), all with one zxid.
        Multi = 14,
        /// [`v1::Reconfig`]: the ensemble's members.
        Reconfig = 16,
        CreateSession = -10,
        /// No body: every ephemeral node of the frame's session goes, then the session.
        CloseSession = -11,
        /// [`v1::MoveSession`]; not one of ZooKeeper's, where a session moves without a transaction.
        MoveSession = -12,
        /// [`v1::Restore`]; not one of ZooKeeper's, whose servers are restored one by one.
        Restore = -13,
        /// [`v1::Finalize`]: servers may write newer formats from now on.
        Finalize = -14,
        /// [`v1::Admit`]: a server has a new disk. Only after `Finalize`.
        Admit = -15,
    }
}

/// First layout of all bodies.
pub mod v1 {
    use rkyv::with::{InlineAsBox, Map};
    use rkyv::{Archive, Serialize};

    #[derive(Archive, Serialize, Clone, Copy, Debug)]
    pub struct AclEntry<'a> {
        pub perms: i32,
        #[rkyv(with = InlineAsBox)]
        pub scheme: &'a str,
        #[rkyv(with = InlineAsBox)]
        pub id: &'a str,
    }

    /// Creates a node. `owner` is the stored marker: session id for ephemerals, the container and TTL markers of
    /// ZooKeeper's `EphemeralType`, else 0. `parent_cversion` is the parent's new count of creates. An empty `acl`
    /// stands for the open one (world:anyone, all).
    #[derive(Archive, Serialize, Clone, Debug)]
    pub struct Create<'a> {
        #[rkyv(with = InlineAsBox)]
        pub path: &'a str,
        #[rkyv(with = Map<InlineAsBox>)]
        pub data: Option<&'a [u8]>,
        #[rkyv(with = InlineAsBox)]
        pub acl: &'a [AclEntry<'a>],
        pub owner: i64,
        pub parent_cversion: i32,
    }

    #[derive(Archive, Serialize, Clone, Debug)]
    pub struct Delete<'a> {
        #[rkyv(with = InlineAsBox)]
        pub path: &'a str,
    }

    /// `version` is the new one.
    #[derive(Archive, Serialize, Clone, Debug)]
    pub struct SetData<'a> {
        #[rkyv(with = InlineAsBox)]
        pub path: &'a str,
        #[rkyv(with = Map<InlineAsBox>)]
        pub data: Option<&'a [u8]>,
        pub version: i32,
    }

    /// `aversion` is the new one; an empty `acl` stands for the open one.
    #[derive(Archive, Serialize, Clone, Debug)]
    pub struct SetAcl<'a> {
        #[rkyv(with = InlineAsBox)]
        pub path: &'a str,
        #[rkyv(with = InlineAsBox)]
        pub acl: &'a [AclEntry<'a>],
        pub aversion: i32,
    }

    /// Makes another connection the owner of a session, after its client has resumed the session there: the connection
    /// of the request whose tag the frame carries. Requests of the former owner are refused. The timeout is newly
    /// negotiated.
    #[derive(Archive, Serialize, Clone, Debug)]
    pub struct MoveSession<'a> {
        pub timeout_ms: i32,
        #[rkyv(with = InlineAsBox)]
        pub reserved: &'a [u8],
    }

    /// Creates a session. Its owner is the connection whose request the frame's tag names. The negotiated timeout is in
    /// milliseconds.
    #[derive(Archive, Serialize, Clone, Debug)]
    pub struct CreateSession<'a> {
        pub timeout_ms: i32,
        #[rkyv(with = InlineAsBox)]
        pub passwd: &'a [u8],
    }

    /// Replaces the tree by that of a snapshot. Its bytes are stored, in pieces, in the children of the node at `path`,
    /// in the order of their names.
    #[derive(Archive, Serialize, Clone, Debug)]
    pub struct Restore<'a> {
        #[rkyv(with = InlineAsBox)]
        pub path: &'a str,
        /// Digest of the entire tree after the restore, as computed by the leader.
        pub digest: u64,
    }

    /// Sets the ensemble's members: the text of `/zookeeper/config`, which ends with this transaction as its version.
    /// An empty text drops the members: the servers' configurations name them again.
    #[derive(Archive, Serialize, Clone, Debug)]
    pub struct Reconfig<'a> {
        #[rkyv(with = InlineAsBox)]
        pub text: &'a str,
    }

    #[derive(Archive, Serialize, Clone, Debug)]
    pub struct Finalize {
        /// See [`FORMAT_LEVEL`](crate::tree::FORMAT_LEVEL).
        pub level: u32,
    }

    /// Supersedes all disks of a server whose history ends before this transaction.
    #[derive(Archive, Serialize, Clone, Debug)]
    pub struct Admit {
        pub server: u8,
    }

    /// One step of a multi. The leader has already made a check when the transaction is written; the check is kept
    /// because its place in the list is the place of its result. `create2`: the client expects a stat in the result.
    #[derive(Archive, Serialize, Clone, Debug)]
    pub enum Op<'a> {
        Create { txn: Create<'a>, create2: bool },
        Delete(Delete<'a>),
        SetData(SetData<'a>),
        Check,
    }

    #[derive(Archive, Serialize, Clone, Debug)]
    pub struct Multi<'a> {
        #[rkyv(with = InlineAsBox)]
        pub ops: &'a [Op<'a>],
    }
}

/// Error: the bytes of a body do not match the frame's type.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("transaction body does not match its type")]
pub struct BadBody;

/// Returns the bytes that are the path if the frame is a setData, a create or a delete as this program archives it. Nothing is
/// validated.
pub(crate) fn path_of<'a>(frame: &Frame<'a>) -> Option<&'a [u8]> {
    let root_len = match TxnType::from_wire(frame.txn_type())? {
        TxnType::SetData => size_of::<v1::ArchivedSetData<'_>>(),
        TxnType::Create => size_of::<v1::ArchivedCreate<'_>>(),
        TxnType::Delete => size_of::<v1::ArchivedDelete<'_>>(),
        _ => return None,
    };
    // The struct is at the end, and begins with the path's offset and length. The path is written first.
    let body = frame.body();
    body.get(..crate::frame::u32_at(body, body.len().checked_sub(root_len)? + 4) as usize)
}

/// Size of an archived [`v1::SetData`], which follows its path, its data and padding. Its 32-bit fields are the path's
/// relative offset and length, whether there is data, the data's relative offset and length, and the version.
const SET_DATA_ROOT: usize = size_of::<v1::ArchivedSetData<'static>>();
/// Position of the data's offset in it.
const SET_DATA_POINTER: usize = 12;

/// Appends the same bytes as [`archive_set_data`]. The most frequent transaction is worth avoiding rkyv's serializer.
#[inline]
pub fn write_set_data(out: &mut FrameBuf, txn: &v1::SetData<'_>) {
    let (Some(data), path, start) = (txn.data, txn.path.as_bytes(), out.len()) else {
        return archive_set_data(out, txn);
    };
    out.extend_from_slice(path);
    out.extend_from_slice(data);
    let root = out.len().next_multiple_of(4);
    out.extend_from_slice(&[0; SET_DATA_ROOT + 3]);
    out.resize(root + SET_DATA_ROOT, 0);
    let (to_path, path_len) = (-((root - start) as i32), path.len() as i32);
    let fields = [to_path, path_len, 1, to_path + path_len - SET_DATA_POINTER as i32, data.len() as i32, txn.version];
    out[root..].copy_from_slice(fields.map(i32::to_le_bytes).as_flattened());
}

/// Reads a setData with data and an ASCII path, laid out as by [`write_set_data`]. Returns `None` for any other body,
/// which needs [`read_set_data`] and its slower validation.
#[inline]
pub(crate) fn read_plain_set_data(body: &[u8]) -> Option<v1::SetData<'_>> {
    let (content, root) = body.split_last_chunk::<SET_DATA_ROOT>()?;
    let [to_path, path_len, has_data, to_data, data_len, version] =
        core::array::from_fn(|index| crate::frame::u32_at(root, 4 * index));
    let (path, rest) = content.split_at_checked(path_len as usize)?;
    let is_plain = content.len().is_multiple_of(4)
        && to_path.wrapping_neg() as usize == content.len()
        && has_data == 1
        && to_data.wrapping_neg() as usize == rest.len() + SET_DATA_POINTER
        && path.is_ascii();
    let data = rest.get(..data_len as usize).filter(|_| is_plain)?;
    // SAFETY: the path is ASCII, and so UTF-8.
    Some(v1::SetData { path: unsafe { str::from_utf8_unchecked(path) }, data: Some(data), version: version as i32 })
}

macro_rules! bodies {
    ($($write:ident, $read:ident, $type:ident $(<$life:lifetime>)?, $archived:ident $(<$static:lifetime>)?;)*) => {$(
        #[doc = concat!("Appends the archived [`v1::", stringify!($type), "`] to a frame under construction.")]
        pub fn $write(out: &mut FrameBuf, txn: &v1::$type $(<$life>)?) {
            let buf = core::mem::take(out);
            // The only failures of serialising are those of the writer (memory, which aborts) and of shared pointers.
            *out = to_bytes_in::<_, RkyvError>(txn, buf).expect("archiving into memory cannot fail");
        }

        #[doc = concat!("Reads an archived [`v1::", stringify!($type), "`] in place, after checking its structure.")]
        pub fn $read(body: &[u8]) -> Result<&v1::$archived $(<$static>)?, BadBody> {
            rkyv::access::<v1::$archived $(<$static>)?, RkyvError>(body).map_err(|_| BadBody)
        }
    )*};
}

bodies! {
    write_create, read_create, Create<'_>, ArchivedCreate<'static>;
    write_delete, read_delete, Delete<'_>, ArchivedDelete<'static>;
    archive_set_data, read_set_data, SetData<'_>, ArchivedSetData<'static>;
    write_set_acl, read_set_acl, SetAcl<'_>, ArchivedSetAcl<'static>;
    write_multi, read_multi, Multi<'_>, ArchivedMulti<'static>;
    write_create_session, read_create_session, CreateSession<'_>, ArchivedCreateSession<'static>;
    write_move_session, read_move_session, MoveSession<'_>, ArchivedMoveSession<'static>;
    write_restore, read_restore, Restore<'_>, ArchivedRestore<'static>;
    write_reconfig, read_reconfig, Reconfig<'_>, ArchivedReconfig<'static>;
    write_finalize, read_finalize, Finalize, ArchivedFinalize;
    write_admit, read_admit, Admit, ArchivedAdmit;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_is_read_in_place_behind_other_bytes() {
        let acl = [v1::AclEntry { perms: 31, scheme: "world", id: "anyone" }];
        let mut buf = FrameBuf::new();
        buf.resize(64, 7);
        write_create(
            &mut buf,
            &v1::Create { path: "/a/b", data: Some(b"x"), acl: &acl, owner: -3, parent_cversion: 9 },
        );
        let body = read_create(&buf[64..]).unwrap();
        assert_eq!(&*body.path, "/a/b");
        assert_eq!(body.data.as_ref().map(|d| &**d), Some(&b"x"[..]));
        assert_eq!((body.owner.to_native(), body.parent_cversion.to_native()), (-3, 9));
        assert_eq!((body.acl[0].perms.to_native(), &*body.acl[0].scheme, &*body.acl[0].id), (31, "world", "anyone"));
        assert!(read_create(&buf[64..buf.len() - 1]).is_err() || read_create(&buf[66..]).is_err());
    }

    #[test]
    fn fast_paths_of_set_data_agree_with_rkyv_also_on_corrupt_bodies() {
        for (path_len, data_len) in (1..9).flat_map(|path| (0..9).map(move |data| (path, data))) {
            let txn = v1::SetData { path: &"/abcdefg"[..path_len], data: Some(&[0xfe; 8][..data_len]), version: -7 };
            let [fast, slow] = [write_set_data, archive_set_data].map(|write| {
                let mut buf = FrameBuf::new();
                buf.resize(64, 7);
                write(&mut buf, &txn);
                buf
            });
            assert_eq!(fast[..], slow[..]);
            assert!(read_plain_set_data(&fast[64..]).is_some());
            for bit in 64 * 8..fast.len() * 8 {
                let mut corrupt = fast.clone();
                corrupt[bit / 8] ^= 1 << (bit % 8);
                let Some(plain) = read_plain_set_data(&corrupt[64..]) else { continue };
                let checked = read_set_data(&corrupt[64..]).unwrap();
                let data = checked.data.as_ref().map(|data| &**data);
                assert_eq!(
                    (plain.path, plain.data, plain.version),
                    (&*checked.path, data, checked.version.to_native())
                );
            }
        }
    }

    #[test]
    fn null_and_empty_data_differ() {
        for data in [None, Some(&b""[..])] {
            let mut buf = FrameBuf::new();
            write_set_data(&mut buf, &v1::SetData { path: "/", data, version: 1 });
            assert_eq!(read_set_data(&buf).unwrap().data.as_ref().map(|d| &**d), data);
        }
    }
}

//! Converts ZooKeeper's transactions into Ringkeeper's frames, with the same zxids. The start of an epoch becomes an
//! empty transaction.

use crate::error::FileError;
use crate::server_ids::check_session_id;
use crate::txn::{ERROR, Entry, Txn, TxnHeader};
use ringkeeper_core::acl::Acl;
use ringkeeper_core::frame::{Frame, FrameBuf, FrameHeader, MAX_LEN, encode};
use ringkeeper_core::ids::{Epoch, SessionId, Tag, WallMs, Zxid};
use ringkeeper_core::session::password;
use ringkeeper_core::tree::{Applied, Tree};
use ringkeeper_core::txn::{self, TxnType, v1};

/// Upper bound on a frame's size without its paths, data and ACLs.
const FRAME_OVERHEAD: usize = 4096;
/// Upper bound on the size of an operation without its path, data and ACL.
const OP_OVERHEAD: usize = 64;
/// Upper bound on the size of an ACL entry without its scheme and ID.
const ACL_ENTRY_OVERHEAD: usize = 32;

/// Appends the frame of a transaction that follows `prev`. A failed request becomes an empty multi, because it has used
/// a zxid.
///
/// # Errors
/// [`FileError::Node`] if the transaction is too large for a frame, and [`FileError::Incomplete`] if it creates a
/// session whose ID Ringkeeper cannot represent.
pub fn append_frame(out: &mut FrameBuf, entry: &Entry, prev: Zxid) -> Result<(), FileError> {
    let max_size = max_encoded_size(&entry.txn);
    if max_size > MAX_LEN - FRAME_OVERHEAD {
        let path = path_of(&entry.txn).to_owned();
        return Err(FileError::Node { path, reason: format!("a transaction of {max_size} bytes is too large") });
    }
    let header = |txn_type: TxnType| FrameHeader {
        zxid: Zxid(entry.header.zxid as u64),
        prev_zxid: prev,
        session: SessionId(entry.header.session),
        wall: WallMs(entry.header.time),
        cxid: entry.header.cxid,
        txn_type: txn_type as i32,
        tag: Tag::NONE,
    };
    match &entry.txn {
        Txn::Create { path, data, acl, owner, parent_cversion } => {
            let (data, acl) = (data.as_deref(), acl_entries(acl));
            let txn = v1::Create { path, data, acl: &acl, owner: *owner, parent_cversion: *parent_cversion };
            encode(out, &header(TxnType::Create), |out| txn::write_create(out, &txn))
        }
        Txn::Delete { path } => {
            encode(out, &header(TxnType::Delete), |out| txn::write_delete(out, &v1::Delete { path }))
        }
        Txn::SetData { path, data, version } => {
            let txn = v1::SetData { path, data: data.as_deref(), version: *version };
            encode(out, &header(TxnType::SetData), |out| txn::write_set_data(out, &txn))
        }
        Txn::SetAcl { path, acl, aversion } => {
            let acl = acl_entries(acl);
            let txn = v1::SetAcl { path, acl: &acl, aversion: *aversion };
            encode(out, &header(TxnType::SetAcl), |out| txn::write_set_acl(out, &txn))
        }
        Txn::CreateSession { timeout_ms } => {
            check_session_id(entry.header.session)?;
            let passwd = password(SessionId(entry.header.session));
            let txn = v1::CreateSession { timeout_ms: *timeout_ms, passwd: &passwd };
            encode(out, &header(TxnType::CreateSession), |out| txn::write_create_session(out, &txn))
        }
        Txn::CloseSession { .. } => encode(out, &header(TxnType::CloseSession), |_| {}),
        Txn::Multi(operations) if !entry.txn.is_rejected() => {
            let acls: Vec<Vec<v1::AclEntry<'_>>> = operations.iter().map(acl_of).collect();
            let ops: Vec<v1::Op<'_>> = operations.iter().zip(&acls).map(|(op, acl)| convert_op(op, acl)).collect();
            encode(out, &header(TxnType::Multi), |out| txn::write_multi(out, &v1::Multi { ops: &ops }))
        }
        Txn::Multi(_) | Txn::Check { .. } | Txn::Error(_) => {
            encode(out, &header(TxnType::Multi), |out| txn::write_multi(out, &v1::Multi { ops: &[] }))
        }
    };
    Ok(())
}

/// Advances a tree to the first zxid of an epoch, unless it is there already. A new ZooKeeper leader gives that zxid to
/// its clients, although no log has it, and a server that is behind it would reject them.
pub fn advance_to_epoch(tree: &mut Tree, epoch: Epoch) {
    let zxid = i64::from(epoch.0) << 32;
    if zxid <= tree.last_zxid().wire() {
        return;
    }
    let header = TxnHeader { session: 0, cxid: 0, zxid, time: 0, kind: ERROR };
    let no_change = Entry { offset: 0, header, txn: Txn::Error(0), digest: None };
    let mut frame = FrameBuf::new();
    append_frame(&mut frame, &no_change, tree.last_zxid()).expect("an empty transaction fits a frame");
    tree.apply(&Frame::trusted(&frame), &mut Applied::default()).expect("an empty transaction fits any tree");
}

fn convert_op<'a>(op: &'a Txn, acl: &'a [v1::AclEntry<'a>]) -> v1::Op<'a> {
    match op {
        Txn::Create { path, data, owner, parent_cversion, .. } => {
            let (data, owner, parent_cversion) = (data.as_deref(), *owner, *parent_cversion);
            v1::Op::Create { txn: v1::Create { path, data, acl, owner, parent_cversion }, create2: false }
        }
        Txn::Delete { path } => v1::Op::Delete(v1::Delete { path }),
        Txn::SetData { path, data, version } => {
            v1::Op::SetData(v1::SetData { path, data: data.as_deref(), version: *version })
        }
        // Only checks remain: the log reader rejects all other types within a multi.
        _ => v1::Op::Check,
    }
}

fn acl_of(op: &Txn) -> Vec<v1::AclEntry<'_>> {
    if let Txn::Create { acl, .. } = op { acl_entries(acl) } else { Vec::new() }
}

fn acl_entries(acl: &Option<Vec<Acl>>) -> Vec<v1::AclEntry<'_>> {
    acl.iter().flatten().map(|acl| v1::AclEntry { perms: acl.perms, scheme: &acl.scheme, id: &acl.id }).collect()
}

/// Returns the path of a transaction, or of the first operation of a multi; empty if it has none.
fn path_of(txn: &Txn) -> &str {
    match txn {
        Txn::Create { path, .. }
        | Txn::Delete { path }
        | Txn::SetData { path, .. }
        | Txn::SetAcl { path, .. }
        | Txn::Check { path, .. } => path,
        Txn::Multi(operations) => operations.first().map_or("", path_of),
        Txn::CreateSession { .. } | Txn::CloseSession { .. } | Txn::Error(_) => "",
    }
}

/// Returns an upper bound of the bytes that a transaction takes in a frame.
fn max_encoded_size(txn: &Txn) -> usize {
    let acl_size = |acl: &Option<Vec<Acl>>| -> usize {
        acl.iter().flatten().map(|entry| ACL_ENTRY_OVERHEAD + entry.scheme.len() + entry.id.len()).sum()
    };
    match txn {
        Txn::Create { path, data, acl, .. } => {
            OP_OVERHEAD + path.len() + data.as_ref().map_or(0, Vec::len) + acl_size(acl)
        }
        Txn::SetData { path, data, .. } => OP_OVERHEAD + path.len() + data.as_ref().map_or(0, Vec::len),
        Txn::SetAcl { path, acl, .. } => OP_OVERHEAD + path.len() + acl_size(acl),
        Txn::Multi(operations) => operations.iter().map(max_encoded_size).sum(),
        _ => OP_OVERHEAD + path_of(txn).len(),
    }
}

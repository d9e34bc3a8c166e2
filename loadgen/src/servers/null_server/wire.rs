//! The null server's wire format: opcodes, canned replies, and the few parsers that requests need.

use std::ops::Range;

pub const CREATE: i32 = 1;
pub const DELETE: i32 = 2;
pub const EXISTS: i32 = 3;
pub const GET_DATA: i32 = 4;
pub const SET_DATA: i32 = 5;
pub const GET_CHILDREN: i32 = 8;
pub const SYNC: i32 = 9;
pub const PING: i32 = 11;
pub const CHECK: i32 = 13;
pub const MULTI: i32 = 14;
pub const CLOSE: i32 = -11;

pub const NOTIFICATION_XID: i32 = -1;
pub const PING_XID: i32 = -2;

/// Length of a connect request with a password of 16 bytes and the read-only flag.
pub const CONNECT_REQUEST_BYTES: usize = 45;
/// Position of the session timeout in a connect request.
pub const CONNECT_TIMEOUT_FIELD: Range<usize> = 12..16;

/// The header of a successful reply, after the xid: zxid 0 and error code 0.
pub const OK_HEADER: [u8; 12] = [0; 12];
const STAT_BYTES: usize = 68;
/// Position of `dataLength` in a stat.
const STAT_DATA_LENGTH: Range<usize> = 52..56;
/// The header that ends a multi: opcode -1, the `done` flag, and error code -1.
const MULTI_END: [u8; 9] = [0xff, 0xff, 0xff, 0xff, 1, 0xff, 0xff, 0xff, 0xff];

/// Zxid, error code, type and state of the event for changed data.
pub const DATA_CHANGED: [u8; 20] = [255, 255, 255, 255, 255, 255, 255, 255, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 3];

/// Length of the data that gets return and that stats report.
const VALUE_LEN: usize = 100;

/// Canned replies: all bytes after the xid.
pub struct Replies {
    pub stat: Vec<u8>,
    pub data: Vec<u8>,
    pub children: Vec<u8>,
    /// Reply that has only a header.
    pub empty: Vec<u8>,
}

impl Replies {
    pub fn new() -> Replies {
        let ok = OK_HEADER;
        let mut stat = vec![0; STAT_BYTES];
        stat[STAT_DATA_LENGTH].copy_from_slice(&(VALUE_LEN as i32).to_be_bytes());
        let mut data = ok.to_vec();
        data.extend_from_slice(&(VALUE_LEN as i32).to_be_bytes());
        data.resize(data.len() + VALUE_LEN, 7);
        data.extend_from_slice(&stat);
        // A list with one name of one byte.
        let children = [&ok[..], &1i32.to_be_bytes(), &1i32.to_be_bytes(), b"x"].concat();
        Replies { stat: [&ok[..], &stat].concat(), data, children, empty: ok.to_vec() }
    }

    /// Returns the results of a transaction of sets, creates and checks; `None` if the request is malformed or has other
    /// operations.
    pub fn multi(&self, mut rest: &[u8]) -> Option<Vec<u8>> {
        let mut results = self.empty.clone();
        loop {
            let (op, tail) = split_int(rest)?;
            let (&done, tail) = tail.split_first()?;
            let (_error_code, tail) = split_int(tail)?;
            if done != 0 {
                results.extend_from_slice(&MULTI_END);
                return Some(results);
            }
            let (path, tail) = split_buffer(tail)?;
            let tail = match op {
                SET_DATA => split_buffer(tail)?.1,
                CREATE => skip_acl(split_buffer(tail)?.1)?,
                CHECK => tail,
                _ => return None,
            };
            let (_version_or_flags, tail) = split_int(tail)?;
            rest = tail;
            // The header of a result: its opcode, then zeros for the `done` flag and the error code.
            results.extend_from_slice(&[&op.to_be_bytes()[..], &[0; 5]].concat());
            if op == SET_DATA {
                results.extend_from_slice(&self.stat[OK_HEADER.len()..]);
            } else if op == CREATE {
                results.extend_from_slice(path);
            }
        }
    }
}

fn skip_acl(bytes: &[u8]) -> Option<&[u8]> {
    let (entries, rest) = split_int(bytes)?;
    // An entry has its permissions, its scheme and its ID.
    (0..entries).try_fold(rest, |rest, _| Some(split_buffer(split_buffer(split_int(rest)?.1)?.1)?.1))
}

/// Splits off the first integer.
pub fn split_int(bytes: &[u8]) -> Option<(i32, &[u8])> {
    let (head, tail) = bytes.split_first_chunk::<4>()?;
    Some((i32::from_be_bytes(*head), tail))
}

/// Splits off the first string or buffer. The part that is split off includes its length prefix.
pub fn split_buffer(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, _) = split_int(bytes)?;
    bytes.split_at_checked(4usize.checked_add(usize::try_from(len).ok()?)?)
}

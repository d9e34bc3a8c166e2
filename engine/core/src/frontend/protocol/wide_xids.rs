//! Connections whose requests have xids of 64 bits (ClickHouse's `use_xid_64`). The rest of the frontend sees ordinary
//! frames: xids are shortened on arrival, and the original ones put back into the replies.

use crate::jute::{OpCode, PREFIX_LEN, ReplyHeader};
use std::collections::VecDeque;

/// Bytes by which the longer number makes a frame longer.
const MORE: usize = size_of::<i64>() - size_of::<i32>();

#[derive(Debug, Default)]
pub struct WideXids {
    /// Numbers of the requests without a reply yet: short and original, in their order.
    waiting: VecDeque<(i32, i64)>,
    /// The response to the handshake has no xid.
    has_sent_handshake: bool,
}

impl WideXids {
    /// Returns the request as a client with short numbers would send it. One that is too short stays so.
    pub fn narrow(&mut self, frame: &[u8]) -> Vec<u8> {
        let Some((xid, rest)) = frame.split_first_chunk() else { return Vec::new() };
        let wide = i64::from_be_bytes(*xid);
        let is_ping = rest.first_chunk().is_some_and(|op| i32::from_be_bytes(*op) == OpCode::Ping.wire());
        // Replies to pings always have the same number.
        let short = if is_ping { ReplyHeader::PING } else { i32::try_from(wide).unwrap_or(wide as i32 & i32::MAX) };
        self.waiting.push_back((short, wide));
        [&short.to_be_bytes(), rest].concat()
    }

    /// Gives the whole frames in `out` their long numbers.
    pub fn widen(&mut self, out: &mut Vec<u8>) {
        let mut wide = Vec::with_capacity(out.len() + 16 * MORE);
        let mut rest = &out[..];
        while let Some((prefix, behind)) = rest.split_first_chunk::<PREFIX_LEN>() {
            let len = i32::from_be_bytes(*prefix) as usize;
            let (payload, next) = behind.split_at(len);
            rest = next;
            if !std::mem::replace(&mut self.has_sent_handshake, true) {
                wide.extend_from_slice(prefix);
                wide.extend_from_slice(payload);
                continue;
            }
            let (xid, body) = payload.split_first_chunk().expect("a reply has a header");
            let xid = self.original(i32::from_be_bytes(*xid));
            wide.extend_from_slice(&((len + MORE) as i32).to_be_bytes());
            wide.extend_from_slice(&xid.to_be_bytes());
            wide.extend_from_slice(body);
        }
        *out = wide;
    }

    fn original(&mut self, short: i32) -> i64 {
        if short == ReplyHeader::NOTIFICATION {
            return short.into();
        }
        let Some(at) = self.waiting.iter().position(|(waiting, _)| *waiting == short) else { return short.into() };
        if short == ReplyHeader::PING {
            // A ping may overtake other requests.
            return self.waiting.remove(at).map_or(short.into(), |(_, wide)| wide);
        }
        // A request without a reply leaves a gap.
        self.waiting.drain(..=at).next_back().map_or(short.into(), |(_, wide)| wide)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error_code::ErrorCode;
    use crate::jute::{ReplyFrame, append_notification};

    #[test]
    fn replies_get_back_the_64_bit_xids_of_their_requests() {
        let mut xids = WideXids { has_sent_handshake: true, ..WideXids::default() };
        let sent = [3, i64::from(i32::MAX) + 7, -2, i64::MAX];
        let mut short = Vec::new();
        for xid in sent {
            let op = if xid == -2 { OpCode::Ping } else { OpCode::GetData };
            let frame = [&xid.to_be_bytes()[..], &op.wire().to_be_bytes(), b"body"].concat();
            let narrow = xids.narrow(&frame);
            assert_eq!(narrow[4..], frame[8..]);
            short.push(i32::from_be_bytes(*narrow.first_chunk().unwrap()));
        }
        assert_eq!(short, [3, 6, -2, i32::MAX]);
        let mut out = Vec::new();
        append_notification(&mut out, 5, 1, "/a");
        short.iter().for_each(|xid| ReplyFrame::bare(&mut out, *xid, 5, ErrorCode::Ok));
        let before = out.len();
        xids.widen(&mut out);
        assert_eq!(out.len(), before + 5 * MORE);
        let mut rest = &out[..];
        let mut received = Vec::new();
        while let Some((len, behind)) = rest.split_first_chunk::<4>() {
            received.push(i64::from_be_bytes(*behind.first_chunk().unwrap()));
            rest = &behind[i32::from_be_bytes(*len) as usize..];
        }
        assert_eq!(received, [&[-1][..], &sent].concat());
        assert!(xids.waiting.is_empty());
    }

    #[test]
    fn frame_too_short_for_a_wide_xid_narrows_to_nothing() {
        assert!(WideXids::default().narrow(&[0; 7]).is_empty());
    }
}

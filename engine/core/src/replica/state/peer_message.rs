//! Classifies what one replica sends another. Consensus carries it as a payload, which has no field for its kind.

use super::{DigestMessage, ReplicaMessage, SilentSessions};
use crate::ids::Instant;
use crate::membership::Membership;
use crate::shared_bytes::SharedBytes;

#[derive(Debug)]
pub(crate) enum PeerMessage {
    Replica(ReplicaMessage),
    Digest(DigestMessage),
    SilentSessions(SilentSessions),
    /// `server.N` entries; `None` if they are no valid list by themselves. The sender does not check that.
    Addresses(Option<Membership>),
}

impl PeerMessage {
    /// Returns `None` for anything unknown, which must end the link: its sender may wait for a response.
    pub fn decode(now: Instant, bytes: &SharedBytes) -> Option<PeerMessage> {
        let addresses = || {
            let text = core::str::from_utf8(bytes).ok().filter(|text| text.starts_with("server."))?;
            Some(PeerMessage::Addresses(Membership::read(text).map(|(members, _)| members)))
        };
        // An archive has an even length, and may begin with any byte.
        if bytes.len().is_multiple_of(2) {
            let is_known = |message: &ReplicaMessage| message.decisions.iter().all(|one| one.decision().is_some());
            return ReplicaMessage::decode(bytes).filter(is_known).map(PeerMessage::Replica).or_else(addresses);
        }
        match bytes[0] {
            SilentSessions::KIND => SilentSessions::decode(now, bytes).map(PeerMessage::SilentSessions),
            b's' => addresses(),
            _ => DigestMessage::decode(bytes).map(PeerMessage::Digest),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{SessionId, Zxid};

    #[test]
    fn each_kind_is_recognized_and_nothing_else() {
        let kind = |bytes: &[u8]| {
            let message = format!("{:?}", PeerMessage::decode(Instant(1), &bytes.into())?);
            message.split('(').next().map(str::to_owned)
        };
        let silent = SilentSessions::new(Instant(1), [(SessionId(1), core::time::Duration::ZERO)].into_iter());
        let touched = ReplicaMessage { touched: vec![4], ..ReplicaMessage::default() };
        for (payload, expected) in [
            (touched.encode(), "Replica"),
            (DigestMessage::Request(Zxid(1)).encode(), "Digest"),
            (silent.encode(), "SilentSessions"),
            (b"server.1=a:2888:3888"[..].into(), "Addresses"),
            (b"server.1=ab:2888:3888"[..].into(), "Addresses"),
        ] {
            assert_eq!(kind(&payload.joined()).as_deref(), Some(expected));
        }
        for unknown in [&[][..], &[5; 17], &[4; 3], &[7; 40], b"something"] {
            assert_eq!(kind(unknown), None, "{unknown:?}");
        }
    }
}

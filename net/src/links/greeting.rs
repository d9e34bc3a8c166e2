//! The greeting: the first 64 bytes that each side of a connection between servers sends. All integers are little-endian.
//!
//! ```text
//!  off size field
//!    0   6  "RKPEER"
//!    6   1  refusal       0: accepted; else the reason for closing the connection behind this greeting
//!    7   1  flags         1: the sender takes part in a login by SASL (`login.rs`);
//!                        2: the sender follows an address hint (`discovery.rs`); other bits are 0
//!    8   2  version_min   versions of the link protocol that the sender speaks;
//!   10   2  version_max   the highest that both speak is used
//!   12   1  sender        id of the server that sends this
//!   13   1  receiver      id of the server that it is meant for
//!   14   2  port          on which the sender listens for servers; 0 before version 4
//!   16   8  incarnation   a random number of this run of the sender's process
//!   24  32  ensemble      the first bytes of the ensemble's name, then zeros
//!   56   4  ensemble_crc  CRC-32C of the whole name; with flag 2, continued over the incarnation that the hint names
//!   60   4  crc           CRC-32C of bytes 0..60
//! ```
//!
//! This layout is the same in all versions. The server that connects greets first; the other one answers when it has
//! checked that greeting.

use ringkeeper_protocol::checksum::{self, crc32c};
use ringkeeper_protocol::frame;
use ringkeeper_protocol::ids::ServerId;
use std::io;
use std::ops::RangeInclusive;
use thiserror::Error;

pub(crate) const GREETING_BYTES: usize = 64;
/// First bytes of every greeting.
pub(crate) const MAGIC: [u8; 6] = *b"RKPEER";
/// Versions of the link protocol that this program speaks.
pub(crate) const VERSIONS: RangeInclusive<u16> = 1..=8;
/// Version from which a tail of frames is sent without a checksum of its own.
pub(crate) const UNSUMMED_SINCE_VERSION: u16 = 5;
/// Version from which servers exchange address hints.
pub(crate) const HINTS_SINCE_VERSION: u16 = 6;

const NAME_BYTES: usize = 32;
const SUMMED_BYTES: usize = 60;
const LOGS_IN: u8 = 1;
const HINTED: u8 = 2;

/// Name of an ensemble, as far as it fits into a greeting, and the checksum of the whole name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Ensemble {
    start: [u8; NAME_BYTES],
    crc: u32,
}

impl Ensemble {
    pub(crate) fn new(name: &str) -> Ensemble {
        let mut start = [0; NAME_BYTES];
        let len = name.len().min(NAME_BYTES);
        start[..len].copy_from_slice(&name.as_bytes()[..len]);
        Ensemble { start, crc: crc32c(name.as_bytes()) }
    }

    /// Returns the name in a form that only the process with this incarnation accepts, whatever the receiver's version.
    pub(crate) fn for_process(self, incarnation: u64) -> Ensemble {
        Ensemble { crc: checksum::append(self.crc, &incarnation.to_le_bytes()), ..self }
    }

    /// Returns the name for a log line, escaped: it may come from an unknown peer.
    pub(crate) fn shown(&self) -> String {
        let len = self.start.iter().position(|byte| *byte == 0).unwrap_or(NAME_BYTES);
        self.start[..len].escape_ascii().to_string()
    }
}

/// Greeting of one side: its identity, and its answer to the other one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Greeting {
    pub(crate) refusal: u8,
    pub(crate) logs_in: bool,
    pub(crate) hinted: bool,
    pub(crate) version_min: u16,
    pub(crate) version_max: u16,
    pub(crate) sender: ServerId,
    pub(crate) receiver: ServerId,
    pub(crate) port: u16,
    pub(crate) incarnation: u64,
    pub(crate) ensemble: Ensemble,
}

/// Fault of bytes that are not a greeting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum GreetingError {
    Magic,
    Checksum,
}

impl Greeting {
    pub(crate) fn encode(&self) -> [u8; GREETING_BYTES] {
        let mut bytes = [0; GREETING_BYTES];
        bytes[0..6].copy_from_slice(&MAGIC);
        bytes[6] = self.refusal;
        bytes[7] = (u8::from(self.logs_in) * LOGS_IN) | (u8::from(self.hinted) * HINTED);
        bytes[8..10].copy_from_slice(&self.version_min.to_le_bytes());
        bytes[10..12].copy_from_slice(&self.version_max.to_le_bytes());
        bytes[12] = self.sender.0;
        bytes[13] = self.receiver.0;
        bytes[14..16].copy_from_slice(&self.port.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.incarnation.to_le_bytes());
        bytes[24..56].copy_from_slice(&self.ensemble.start);
        bytes[56..60].copy_from_slice(&self.ensemble.crc.to_le_bytes());
        let crc = crc32c(&bytes[..SUMMED_BYTES]);
        bytes[60..64].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    pub(crate) fn decode(bytes: &[u8; GREETING_BYTES]) -> Result<Greeting, GreetingError> {
        if !begins_well(bytes) {
            return Err(GreetingError::Magic);
        }
        if crc32c(&bytes[..SUMMED_BYTES]) != u32::from_le_bytes(part(bytes, 60)) {
            return Err(GreetingError::Checksum);
        }
        Ok(Greeting {
            refusal: bytes[6],
            logs_in: bytes[7] & LOGS_IN != 0,
            hinted: bytes[7] & HINTED != 0,
            version_min: u16::from_le_bytes(part(bytes, 8)),
            version_max: u16::from_le_bytes(part(bytes, 10)),
            sender: ServerId(bytes[12]),
            receiver: ServerId(bytes[13]),
            port: u16::from_le_bytes(part(bytes, 14)),
            incarnation: u64::from_le_bytes(part(bytes, 16)),
            ensemble: Ensemble { start: part(bytes, 24), crc: u32::from_le_bytes(part(bytes, 56)) },
        })
    }
}

/// Returns true if `bytes` can be the beginning of a greeting. If not, the connection can be refused without waiting
/// for the rest.
pub(crate) fn begins_well(bytes: &[u8]) -> bool {
    let len = bytes.len().min(MAGIC.len());
    bytes[..len] == MAGIC[..len]
}

fn part<const N: usize>(bytes: &[u8; GREETING_BYTES], at: usize) -> [u8; N] {
    let mut part = [0; N];
    part.copy_from_slice(&bytes[at..at + N]);
    part
}

// The envelope of a message between servers: 16 bytes before its head and its tail. All integers are little-endian.
//
// ```text
// off size field
// 0   4  head_len   at most MAX_HEAD
// 4   4  tail_len   at most MAX_TAIL
// 8   4  flags      0, TAIL_UNSUMMED or ADDRESS_HINTS
// 12   4  crc        CRC-32C of the tail, then bytes 0..12, then the head
// 16  ..  head
// ..  tail
// ```
//
// The checksum takes the tail first. So the checksum of a tail that goes to several peers is computed once, and that of
// a tail that arrives in pieces is computed while they are in the CPU cache.

/// Longest head of a message.
pub const MAX_HEAD: usize = 1 << 20;
/// Longest tail of a message: the longest frame, and some room for data that comes with it.
pub const MAX_TAIL: usize = frame::MAX_LEN + (1 << 20);

/// Bytes before the head.
pub(crate) const ENVELOPE_BYTES: usize = 16;
/// Bytes of the envelope that its checksum covers.
const ENVELOPE_SUMMED: usize = 12;
/// Flag: the checksum leaves the tail out. It consists of frames, and the receiver verifies the checksum of each.
const TAIL_UNSUMMED: u32 = 1;
/// Flag: the head is a list of address hints (`hints.rs`).
pub(crate) const ADDRESS_HINTS: u32 = 2;

/// A parsed envelope, with lengths within their limits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Envelope {
    pub(crate) head_len: usize,
    pub(crate) tail_len: usize,
    /// True if the checksum covers the tail.
    pub(crate) sums_tail: bool,
    pub(crate) has_hints: bool,
    bytes: [u8; ENVELOPE_BYTES],
}

impl Envelope {
    /// Returns the envelope of a message; `tail_crc` is the CRC-32C of its tail, or `None` to leave the tail out of the checksum.
    ///
    /// # Panics
    /// If head or tail are over their limits.
    pub(crate) fn seal(head: &[u8], tail_len: usize, tail_crc: Option<u32>) -> [u8; ENVELOPE_BYTES] {
        Envelope::seal_with(tail_crc.map_or(TAIL_UNSUMMED, |_| 0), head, tail_len, tail_crc.unwrap_or(0))
    }

    /// Returns the envelope of a list of address hints.
    pub(crate) fn seal_hints(head: &[u8]) -> [u8; ENVELOPE_BYTES] {
        Envelope::seal_with(ADDRESS_HINTS, head, 0, 0)
    }

    fn seal_with(flags: u32, head: &[u8], tail_len: usize, tail_crc: u32) -> [u8; ENVELOPE_BYTES] {
        assert!(head.len() <= MAX_HEAD && tail_len <= MAX_TAIL, "message of {} and {tail_len} bytes", head.len());
        let mut bytes = [0; ENVELOPE_BYTES];
        bytes[0..4].copy_from_slice(&(head.len() as u32).to_le_bytes());
        bytes[4..8].copy_from_slice(&(tail_len as u32).to_le_bytes());
        bytes[8..12].copy_from_slice(&flags.to_le_bytes());
        let crc = sum(&bytes, tail_crc, head);
        bytes[12..16].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Reads an envelope; its lengths are within their limits.
    pub(crate) fn parse(bytes: &[u8; ENVELOPE_BYTES]) -> Result<Envelope, LinkFault> {
        let (head_len, tail_len, flags) = (word(bytes, 0), word(bytes, 4), word(bytes, 8));
        if !matches!(flags, 0 | TAIL_UNSUMMED | ADDRESS_HINTS) {
            return Err(LinkFault::Flags(flags));
        }
        if head_len as usize > MAX_HEAD {
            return Err(LinkFault::HeadTooLong(head_len));
        }
        if tail_len as usize > MAX_TAIL {
            return Err(LinkFault::TailTooLong(tail_len));
        }
        Ok(Envelope {
            head_len: head_len as usize,
            tail_len: tail_len as usize,
            sums_tail: flags != TAIL_UNSUMMED,
            has_hints: flags == ADDRESS_HINTS,
            bytes: *bytes,
        })
    }

    /// Checks the message's checksum. `tail_crc` must be 0 unless [`Envelope::sums_tail`].
    pub(crate) fn check(&self, tail_crc: u32, head: &[u8]) -> Result<(), LinkFault> {
        let (stated, computed) = (word(&self.bytes, ENVELOPE_SUMMED), sum(&self.bytes, tail_crc, head));
        if stated == computed { Ok(()) } else { Err(LinkFault::Checksum { stated, computed }) }
    }
}

/// CRC-32C of a tail.
pub(crate) fn tail_sum(tail: &[u8]) -> u32 {
    crc32c(tail)
}

fn sum(envelope: &[u8; ENVELOPE_BYTES], tail_crc: u32, head: &[u8]) -> u32 {
    checksum::append(checksum::append(tail_crc, &envelope[..ENVELOPE_SUMMED]), head)
}

fn word(bytes: &[u8; ENVELOPE_BYTES], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

/// Reason for the end of a link.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum LinkDown {
    /// The peer closed it, or its process ended.
    #[error("closed by the peer")]
    Closed,
    /// The connection failed: reset, timed out, unreachable.
    #[error("connection failed: {0}")]
    Failed(io::ErrorKind),
    /// Nothing came from the peer for too long.
    #[error("timed out: no data received")]
    Silent,
    /// The peer violated the link protocol.
    #[error("protocol error: {0}")]
    Fault(LinkFault),
    /// TLS has rejected received bytes.
    #[error("TLS failed: {0}")]
    Tls(String),
    /// The peer has made a new connection.
    #[error("replaced by a newer connection from the same server")]
    Replaced,
    /// The peer does not read its messages.
    #[error("the peer is not reading: {queued} bytes are queued for it")]
    TooSlow {
        /// Bytes that waited.
        queued: usize,
    },
    /// This server dropped it.
    #[error("dropped by this server")]
    Dropped,
    /// This server's links are stopped.
    #[error("this server is shutting down")]
    Stopped,
}

/// Violation of the link protocol by a peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum LinkFault {
    /// The head's length is over the limit.
    #[error("header of {0} bytes exceeds the limit of {MAX_HEAD}")]
    HeadTooLong(u32),
    /// The tail's length is over the limit.
    #[error("payload of {0} bytes exceeds the limit of {MAX_TAIL}")]
    TailTooLong(u32),
    /// Flags that the agreed version does not know.
    #[error("unknown flags {0:08x}")]
    Flags(u32),
    /// The bytes are not those that were sent.
    #[error("message checksum mismatch: expected {stated:08x}, computed {computed:08x}")]
    Checksum {
        /// Checksum in the envelope.
        stated: u32,
        /// Checksum of the received bytes.
        computed: u32,
    },
}

impl From<io::Error> for LinkDown {
    fn from(error: io::Error) -> LinkDown {
        LinkDown::Failed(error.kind())
    }
}

impl From<LinkFault> for LinkDown {
    fn from(fault: LinkFault) -> LinkDown {
        LinkDown::Fault(fault)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Greeting {
        Greeting {
            refusal: 3,
            logs_in: true,
            hinted: true,
            version_min: 1,
            version_max: 0x0203,
            sender: ServerId(7),
            receiver: ServerId(8),
            port: 2888,
            incarnation: 0x1122_3344_5566_7788,
            ensemble: Ensemble::new("a name that is longer than the thirty-two bytes"),
        }
    }

    #[test]
    fn handshake_round_trips() {
        assert_eq!(Greeting::decode(&sample().encode()), Ok(sample()));
    }

    #[test]
    fn every_flipped_bit_of_a_handshake_is_detected() {
        for bit in 0..GREETING_BYTES * 8 {
            let mut bad = sample().encode();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(Greeting::decode(&bad).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn invalid_handshake_is_detected_from_its_first_bytes() {
        assert!(begins_well(b"") && begins_well(b"RKP") && begins_well(&sample().encode()));
        assert!(!begins_well(b"G") && !begins_well(b"RKPEEr") && !begins_well(&[0; 64]));
    }

    #[test]
    fn long_ensemble_names_with_the_same_prefix_differ() {
        let name = "x".repeat(40);
        assert_ne!(Ensemble::new(&name), Ensemble::new(&name[1..]));
        assert_eq!(Ensemble::new("\u{1}é").shown(), "\\x01\\xc3\\xa9");
    }

    #[test]
    fn every_flipped_bit_of_an_envelope_is_detected() {
        let (head, tail) = (*b"head", *b"some tail");
        let sealed = Envelope::seal(&head, tail.len(), Some(tail_sum(&tail)));
        let whole = [&sealed[..], &head, &tail].concat();
        let open = |bytes: &[u8]| {
            let envelope = Envelope::parse(bytes.first_chunk().unwrap())?;
            envelope.check(tail_sum(&bytes[20..]), &bytes[16..20])
        };
        assert_eq!(open(&whole), Ok(()));
        for bit in 0..whole.len() * 8 {
            let mut bad = whole.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(open(&bad).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn envelope_lengths_are_limited() {
        let parse = |head: u32, tail: u32| {
            let mut bytes = [0; ENVELOPE_BYTES];
            bytes[0..4].copy_from_slice(&head.to_le_bytes());
            bytes[4..8].copy_from_slice(&tail.to_le_bytes());
            Envelope::parse(&bytes).map(|envelope| (envelope.head_len, envelope.tail_len))
        };
        let (head, tail) = (MAX_HEAD as u32, MAX_TAIL as u32);
        assert_eq!(parse(head, tail), Ok((MAX_HEAD, MAX_TAIL)));
        assert_eq!(parse(head + 1, 0), Err(LinkFault::HeadTooLong(head + 1)));
        assert_eq!(parse(u32::MAX, u32::MAX), Err(LinkFault::HeadTooLong(u32::MAX)));
        assert_eq!(parse(0, tail + 1), Err(LinkFault::TailTooLong(tail + 1)));
    }
}

//! The hello message, which opens the handshake: the first 64 bytes that each side of a connection between servers
//! sends. All integers are little-endian.
//!
//! ```text
//!  off size field
//!    0   6  "RKPEER"
//!    6   1  rejection     0: accepted; else the reason for closing the connection after this hello
//!    7   1  flags         1: the sender authenticates with SASL (`sasl.rs`);
//!                        2: the sender follows an address hint (`steps/discovery.rs`);
//!                        4: a rejection has the sender's former ensemble as `incarnation`
//!                        (`steps/former_ensemble.rs`);
//!                        8: the receiver must prove who it is (`steps/verification.rs`);
//!                        16: with flag 2, a probe, which has a nonce as `incarnation`; other bits are 0
//!    8   2  version_min   versions of the link protocol that the sender speaks;
//!   10   2  version_max   the highest that both speak is used
//!   12   1  sender        id of the server that sends this
//!   13   1  receiver      id of the server that it is meant for
//!   14   2  port          on which the sender listens for servers
//!   16   8  incarnation   a random number of this run of the sender's process
//!   24  32  ensemble      the first bytes of the ensemble's name, then zeros
//!   56   4  ensemble_crc  CRC-32C of the whole name; with flag 2, continued over the incarnation that the hint names
//!   60   4  crc           CRC-32C of bytes 0..60
//! ```
//!
//! This layout is the same in all versions. The server that connects sends its hello first; the other one responds
//! when it has checked it.

use ringkeeper_protocol::checksum::{self, crc32c};
use ringkeeper_protocol::ids::ServerId;
use std::ops::RangeInclusive;

pub(crate) const HELLO_BYTES: usize = 64;
/// First bytes of every hello.
pub(crate) const MAGIC: [u8; 6] = *b"RKPEER";
/// Versions of the link protocol that this program speaks. Version 10 is that of release 0.6.0.
pub(crate) const VERSIONS: RangeInclusive<u16> = 10..=11;

const NAME_BYTES: usize = 32;
const CRC_OFFSET: usize = 60;
const FLAG_SASL: u8 = 1;
const FLAG_HINTED: u8 = 2;
const FLAG_FORMER_ENSEMBLE: u8 = 4;
const FLAG_VERIFIES: u8 = 8;
const FLAG_PROBE: u8 = 16;
/// The rejection code of a hello that rejects nothing. The others are in `rejection.rs`.
pub(crate) const NO_REJECTION: u8 = 0;

/// Name of an ensemble, as far as it fits into a hello, and the checksum of the whole name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Ensemble {
    prefix: [u8; NAME_BYTES],
    crc: u32,
}

impl Ensemble {
    pub(crate) fn new(name: &str) -> Ensemble {
        let mut prefix = [0; NAME_BYTES];
        let len = name.len().min(NAME_BYTES);
        prefix[..len].copy_from_slice(&name.as_bytes()[..len]);
        Ensemble { prefix, crc: crc32c(name.as_bytes()) }
    }

    /// Returns the name in a form that only the process with this incarnation accepts, whatever the receiver's version.
    pub(crate) fn for_process(self, incarnation: u64) -> Ensemble {
        Ensemble { crc: checksum::append(self.crc, &incarnation.to_le_bytes()), ..self }
    }

    /// Returns at most 32 bytes of the name for a log line, escaped: it may come from an unknown peer.
    pub(crate) fn escaped_name(&self) -> String {
        let len = self.prefix.iter().position(|byte| *byte == 0).unwrap_or(NAME_BYTES);
        self.prefix[..len].escape_ascii().to_string()
    }
}

/// Hello of one side: its identity, and whether it rejects the other side. The module's table explains the fields.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "the flags of the format")]
pub(crate) struct Hello {
    pub(crate) rejection: u8,
    pub(crate) uses_sasl: bool,
    pub(crate) hinted: bool,
    pub(crate) names_former_ensemble: bool,
    pub(crate) verifies: bool,
    pub(crate) is_probe: bool,
    pub(crate) version_min: u16,
    pub(crate) version_max: u16,
    pub(crate) sender: ServerId,
    pub(crate) receiver: ServerId,
    pub(crate) port: u16,
    pub(crate) incarnation: u64,
    pub(crate) ensemble: Ensemble,
}

/// Reason why bytes are not a hello.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum HelloError {
    Magic,
    Checksum,
}

impl Hello {
    pub(crate) fn encode(&self) -> [u8; HELLO_BYTES] {
        let mut bytes = [0; HELLO_BYTES];
        bytes[0..6].copy_from_slice(&MAGIC);
        bytes[6] = self.rejection;
        bytes[7] = (u8::from(self.uses_sasl) * FLAG_SASL)
            | (u8::from(self.hinted) * FLAG_HINTED)
            | (u8::from(self.names_former_ensemble) * FLAG_FORMER_ENSEMBLE)
            | (u8::from(self.verifies) * FLAG_VERIFIES)
            | (u8::from(self.is_probe) * FLAG_PROBE);
        bytes[8..10].copy_from_slice(&self.version_min.to_le_bytes());
        bytes[10..12].copy_from_slice(&self.version_max.to_le_bytes());
        bytes[12] = self.sender.0;
        bytes[13] = self.receiver.0;
        bytes[14..16].copy_from_slice(&self.port.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.incarnation.to_le_bytes());
        bytes[24..56].copy_from_slice(&self.ensemble.prefix);
        bytes[56..60].copy_from_slice(&self.ensemble.crc.to_le_bytes());
        let crc = crc32c(&bytes[..CRC_OFFSET]);
        bytes[CRC_OFFSET..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    pub(crate) fn decode(bytes: &[u8; HELLO_BYTES]) -> Result<Hello, HelloError> {
        if !is_hello_prefix(bytes) {
            return Err(HelloError::Magic);
        }
        if crc32c(&bytes[..CRC_OFFSET]) != u32::from_le_bytes(field(bytes, CRC_OFFSET)) {
            return Err(HelloError::Checksum);
        }
        Ok(Hello {
            rejection: bytes[6],
            uses_sasl: bytes[7] & FLAG_SASL != 0,
            hinted: bytes[7] & FLAG_HINTED != 0,
            names_former_ensemble: bytes[7] & FLAG_FORMER_ENSEMBLE != 0,
            verifies: bytes[7] & FLAG_VERIFIES != 0,
            is_probe: bytes[7] & FLAG_PROBE != 0,
            version_min: u16::from_le_bytes(field(bytes, 8)),
            version_max: u16::from_le_bytes(field(bytes, 10)),
            sender: ServerId(bytes[12]),
            receiver: ServerId(bytes[13]),
            port: u16::from_le_bytes(field(bytes, 14)),
            incarnation: u64::from_le_bytes(field(bytes, 16)),
            ensemble: Ensemble { prefix: field(bytes, 24), crc: u32::from_le_bytes(field(bytes, 56)) },
        })
    }
}

/// Returns true if `bytes` can be the beginning of a hello. If not, the connection can be rejected without waiting
/// for the rest.
pub(crate) fn is_hello_prefix(bytes: &[u8]) -> bool {
    let len = bytes.len().min(MAGIC.len());
    bytes[..len] == MAGIC[..len]
}

fn field<const N: usize>(bytes: &[u8; HELLO_BYTES], at: usize) -> [u8; N] {
    let mut field = [0; N];
    field.copy_from_slice(&bytes[at..at + N]);
    field
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Hello {
        Hello {
            rejection: 3,
            uses_sasl: true,
            hinted: true,
            names_former_ensemble: true,
            verifies: true,
            is_probe: true,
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
        assert_eq!(Hello::decode(&sample().encode()), Ok(sample()));
    }

    #[test]
    fn every_flipped_bit_of_a_handshake_is_detected() {
        for bit in 0..HELLO_BYTES * 8 {
            let mut bad = sample().encode();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(Hello::decode(&bad).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn invalid_handshake_is_detected_from_its_first_bytes() {
        assert!(is_hello_prefix(b"") && is_hello_prefix(b"RKP") && is_hello_prefix(&sample().encode()));
        assert!(!is_hello_prefix(b"G") && !is_hello_prefix(b"RKPEEr") && !is_hello_prefix(&[0; 64]));
    }

    #[test]
    fn long_ensemble_names_with_the_same_prefix_differ() {
        let name = "x".repeat(40);
        assert_ne!(Ensemble::new(&name), Ensemble::new(&name[1..]));
        assert_eq!(Ensemble::new("\u{1}é").escaped_name(), "\\x01\\xc3\\xa9");
    }
}

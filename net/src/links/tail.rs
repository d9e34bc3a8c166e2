//! The tail of an outgoing message: its bulk data, which several links can send without copying it, and a cache of its
//! checksum.

use crate::links::envelope::tail_checksum;
use ringkeeper_protocol::frame::FrameBatch;
use std::sync::{Arc, Weak};

/// Bulk data of a message, if it has any. Only very short tails are copied.
#[derive(Clone, Debug, Default)]
pub enum Tail {
    /// The message has only a head.
    #[default]
    None,
    /// The frames of a batch, which may be on their way to other peers and to the log at the same time. From protocol
    /// version 5, the link does not protect them with a checksum: the receiver must verify those of the frames.
    Batch(Arc<FrameBatch>),
    /// Shared bytes.
    Shared(Arc<[u8]>),
}

impl Tail {
    /// Returns the bytes as they are sent.
    pub fn as_bytes(&self) -> &[u8] {
        match self {
            Tail::None => &[],
            Tail::Batch(batch) => batch.as_bytes(),
            Tail::Shared(bytes) => bytes,
        }
    }
}

/// Computes the checksums of tails. It keeps that of the last batch, which often goes to several peers.
#[derive(Default)]
pub(crate) struct TailChecksums {
    last_batch: Weak<FrameBatch>,
    last_crc: u32,
}

impl TailChecksums {
    pub(crate) fn compute(&mut self, tail: &Tail) -> u32 {
        let Tail::Batch(batch) = tail else {
            return tail_checksum(tail.as_bytes());
        };
        // The address of a batch is not used again while there is a weak reference to it.
        if !std::ptr::eq(self.last_batch.as_ptr(), Arc::as_ptr(batch)) {
            self.last_batch = Arc::downgrade(batch);
            self.last_crc = tail_checksum(batch.as_bytes());
        }
        self.last_crc
    }
}

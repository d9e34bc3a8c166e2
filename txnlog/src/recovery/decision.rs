//! Decides what it means that the next batch of the log is missing. It does no I/O, so every case can be tested.

/// Content at the position of the next batch, if that batch is not there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Slot {
    /// The header of the batch, with a payload that fails its checksum.
    Torn,
    /// An intact header of this segment that does not belong here: another batch's, or one that breaks the chain.
    Stray,
    /// Only zeros.
    Blank,
    /// Bytes that are no batch of this segment: an earlier use of the file, or a batch whose header is torn.
    Foreign,
    Unreadable,
    /// The segment has no further block, or its file was shortened inside the batch.
    End,
}

/// Evidence after that position, in this segment and in the later ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LaterEvidence {
    Nothing,
    /// The next segment starts with the expected batch: the log was rotated here.
    Continues,
    /// Later batches, none of which records that the expected batch was durable when it was written.
    Unproven,
    /// A later batch that records that the expected batch was durable.
    Proven,
    /// A batch where no crash could have put it.
    Stray,
    Unreadable,
}

/// How recovery continues where the next batch is missing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecoveryDecision {
    /// The log continues in the next segment.
    NextSegment,
    /// The log ends here cleanly.
    End,
    /// The log ends here; remains of writes that no later batch proves durable must be overwritten.
    TruncateAndWipe,
    /// The log is corrupt or unreadable, for this reason.
    Corrupt(&'static str),
}

/// Distinguishes the end of a segment, the end of the log, a torn write and corruption.
pub fn decide(slot: Slot, later: LaterEvidence) -> RecoveryDecision {
    match (slot, later) {
        // Nothing is missing: this is the unused end of a segment, with any content.
        (Slot::Blank | Slot::Foreign | Slot::Unreadable | Slot::End, LaterEvidence::Continues) => {
            RecoveryDecision::NextSegment
        }
        // A torn tail is wiped before anything else is written: the log never continues after one.
        (Slot::Torn, LaterEvidence::Continues) => {
            RecoveryDecision::Corrupt("a torn batch before a segment that continues the log")
        }
        (Slot::Stray, _) => RecoveryDecision::Corrupt("a batch is out of sequence"),
        (Slot::Unreadable, _) => RecoveryDecision::Corrupt("unreadable"),
        (_, LaterEvidence::Unreadable) => {
            RecoveryDecision::Corrupt("the log may end here, but what follows is unreadable")
        }
        (_, LaterEvidence::Stray) => {
            RecoveryDecision::Corrupt("a batch is missing, and a later one is out of sequence")
        }
        (Slot::Torn, LaterEvidence::Proven) => {
            RecoveryDecision::Corrupt("the payload of a durable batch fails its checksum")
        }
        (Slot::Blank, LaterEvidence::Proven) => {
            RecoveryDecision::Corrupt("a durable batch is missing: its position contains zeros")
        }
        (Slot::Foreign, LaterEvidence::Proven) => RecoveryDecision::Corrupt("the header of a durable batch is corrupt"),
        (Slot::End, LaterEvidence::Proven) => {
            RecoveryDecision::Corrupt("the batches at the end of the segment are missing")
        }
        (Slot::Blank | Slot::Foreign | Slot::End, LaterEvidence::Nothing) => RecoveryDecision::End,
        (Slot::Torn, LaterEvidence::Nothing) => RecoveryDecision::TruncateAndWipe,
        // With `Slot::End`, the later batches are in the next segment, whose first batch did not reach the disk.
        (Slot::Torn | Slot::Blank | Slot::Foreign | Slot::End, LaterEvidence::Unproven) => {
            RecoveryDecision::TruncateAndWipe
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLOTS: [Slot; 6] = [Slot::Torn, Slot::Stray, Slot::Blank, Slot::Foreign, Slot::Unreadable, Slot::End];
    const EVIDENCE: [LaterEvidence; 6] = [
        LaterEvidence::Nothing,
        LaterEvidence::Continues,
        LaterEvidence::Unproven,
        LaterEvidence::Proven,
        LaterEvidence::Stray,
        LaterEvidence::Unreadable,
    ];

    /// A durable batch (`proven`) is never cut. One letter per case, rows by slot, columns by evidence after it: N next
    /// segment, E end, W cut and wipe, C corrupt.
    const EXPECTED: [(&str, &str); 6] = [
        // nothing, continues, unproven, proven, stray, unreadable
        ("Torn", "WCWCCC"),
        ("Stray", "CCCCCC"),
        ("Blank", "ENWCCC"),
        ("Foreign", "ENWCCC"),
        ("Unreadable", "CNCCCC"),
        ("End", "ENWCCC"),
    ];

    #[test]
    fn every_slot_state_has_the_expected_recovery_decision() {
        for (slot, (name, row)) in SLOTS.into_iter().zip(EXPECTED) {
            assert_eq!(format!("{slot:?}"), name);
            let decisions: String = EVIDENCE
                .into_iter()
                .map(|kind| match decide(slot, kind) {
                    RecoveryDecision::NextSegment => 'N',
                    RecoveryDecision::End => 'E',
                    RecoveryDecision::TruncateAndWipe => 'W',
                    RecoveryDecision::Corrupt(_) => 'C',
                })
                .collect();
            assert_eq!(decisions, row, "{name}");
        }
    }
}

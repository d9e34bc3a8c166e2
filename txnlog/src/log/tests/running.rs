//! Reads of a log whose server is running, and has reported what it has applied.

use super::*;

const SEGMENT_BYTES: u64 = 8 << 20;

/// Returns a bench with transactions 1 to 9, each in a batch of one block, and the offset of the last batch.
fn nine_batches() -> (Bench, u64) {
    let mut bench = Bench::new(&config(SEGMENT_BYTES), 1);
    bench.log.save_epochs(Epochs { accepted: Epoch(1), ..Epochs::default() });
    bench.settle();
    (1..=9).for_each(|zxid| bench.append(zxid, zxid, 100));
    let content = bench.disk.content(&segment_name(1)).unwrap();
    let is_last = |block| BatchHeader::parse_any(block).is_ok_and(|header| header.last == Zxid(9));
    (bench, (content.chunks(BLOCK).position(is_last).unwrap() * BLOCK) as u64)
}

fn read_after_6(bench: &Bench, applied: Option<u64>) -> Result<Vec<u64>, OpenError> {
    let dirs = Dirs::one(Arc::new(bench.disk.clone()));
    let mut recovery = Recovery::open(dirs, config(SEGMENT_BYTES), SnapshotConfig::default())?;
    recovery.set_applied(applied.map(Zxid));
    let mut seen = Vec::new();
    recovery.frames(Some(Zxid(6)), |frame, _| {
        seen.push(frame.zxid().0);
        Ok(())
    })?;
    Ok(seen)
}

#[test]
fn unused_space_is_searched_only_if_applied_transactions_are_missing() {
    for segment in [1, 2] {
        let (bench, _) = nine_batches();
        bench.disk.make_unreadable(&segment_name(segment), 4 << 20);
        assert_eq!(read_after_6(&bench, Some(9)).unwrap(), [7, 8, 9]);
        assert!(read_after_6(&bench, Some(10)).is_err() && read_after_6(&bench, None).is_err());
    }
}

#[test]
fn corruption_in_the_new_transactions_is_found_even_if_the_report_is_older() {
    for offset in [8, 100] {
        let (bench, last) = nine_batches();
        bench.disk.flip(&segment_name(1), last - BLOCK as u64 + offset, 0);
        for applied in [7, 9] {
            assert!(matches!(read_after_6(&bench, Some(applied)), Err(OpenError::Corrupt(_))), "{offset} {applied}");
        }
    }
}

//! Tests: the log states the newest committed transaction, and the next start applies everything through it.

use super::*;

fn last_batch(bench: &Bench) -> BatchHeader {
    let content = bench.file_of(1);
    let generation = SegmentHeader::parse(&content, &segment_name(1), content.len() as u64).unwrap().generation;
    let blocks = content.chunks(BLOCK).skip(1);
    blocks.map_while(|block| BatchHeader::parse(block, generation).ok()).last().expect("the log has begun")
}

fn restarted(bench: Bench) -> (u64, u64) {
    let (_, count) = bench.restart(&config(64 << 10), 1);
    (count.summary.committed.0, count.summary.last.0)
}

#[test]
fn uncommitted_transactions_are_recovered_as_the_tail() {
    let mut bench = Bench::with(5);
    bench.log.set_committed(Zxid(3));
    assert_eq!(last_batch(&bench).committed, Zxid(0), "nothing has been written since");
    bench.append(6, 6, 100);
    assert_eq!(last_batch(&bench).committed, Zxid(3));
    let (mut bench, count) = bench.restart(&config(64 << 10), 1);
    let summary = count.summary;
    assert_eq!((summary.committed, summary.last, summary.frames), (Zxid(3), Zxid(6), 3));
    bench.append(7, 7, 100);
    assert_eq!(last_batch(&bench).committed, Zxid(3), "what was known before the start is still known");
}

#[test]
fn committed_zxid_in_a_header_is_capped_at_its_batch() {
    let mut bench = Bench::new(&config(64 << 10), 1);
    bench.log.set_committed(Zxid(9));
    bench.append(1, 1, 100);
    assert_eq!(last_batch(&bench).committed, Zxid(1));
}

#[test]
fn an_idle_log_is_sealed_again_when_more_is_committed() {
    let mut bench = Bench::new(&config(64 << 10), 1);
    let later = |bench: &mut Bench| {
        let mut at = bench.log.next_deadline().map_or(Instant(1), |(at, _)| at);
        for _ in 0..5 {
            bench.settle_at(at);
            at = bench.log.next_deadline().map_or(at, |(next, _)| next);
        }
        let last = last_batch(bench);
        (last.kind, last.sequence, last.committed.0)
    };
    bench.append(1, 3, 100);
    bench.log.set_committed(Zxid(2));
    let (kind, sequence, committed) = later(&mut bench);
    assert_eq!((kind, committed), (BatchKind::Seal, 2));
    bench.log.set_committed(Zxid(1));
    assert_eq!(later(&mut bench), (kind, sequence, 2), "nothing new, nothing written");
    bench.log.set_committed(Zxid(3));
    assert_eq!(later(&mut bench), (kind, sequence + 1, 3));
    assert_eq!(restarted(bench), (3, 3));
}

#[test]
fn clean_close_persists_the_committed_zxid() {
    let mut bench = Bench::with(5);
    bench.log.set_committed(Zxid(5));
    bench.log.finish();
    bench.settle();
    assert!(bench.log.is_finished());
    assert_eq!(restarted(bench), (5, 5));
}

#[test]
fn snapshot_implies_that_its_zxid_is_committed() {
    let mut bench = Bench::with(5);
    bench.snapshot(3, Origin::Local);
    assert_eq!(restarted(bench), (3, 5));
}

#[test]
fn truncation_keeps_the_committed_zxid() {
    let mut bench = Bench::with(5);
    bench.log.set_committed(Zxid(3));
    bench.append(6, 8, 100);
    bench.log.truncate(Zxid(3)).unwrap();
    bench.append(4, 5, 200);
    assert_eq!(restarted(bench), (3, 5));
}

#[test]
#[should_panic(expected = "is committed")]
fn truncating_committed_transactions_panics() {
    let mut bench = Bench::with(5);
    bench.log.set_committed(Zxid(3));
    let _ = bench.log.truncate(Zxid(2));
}

#[test]
fn committed_zxid_continues_from_an_installed_snapshot() {
    let mut bench = Bench::with(5);
    bench.hand_over(50, Origin::Installed);
    // The zxid of the tree that is being installed.
    bench.log.set_committed(Zxid(50));
    bench.settle();
    bench.append(51, 53, 100);
    bench.log.set_committed(Zxid(52));
    bench.append(54, 54, 100);
    assert_eq!(restarted(bench), (52, 54));
}

#[test]
fn a_commit_needs_a_poll_only_if_it_makes_a_seal_due() {
    let mut bench = Bench::with(5);
    bench.log.set_committed(Zxid(3));
    assert!(!bench.log.needs_poll(Instant(1)), "the seal was planned already");
    let seal_at = bench.log.poll_at().expect("an idle log is sealed");
    assert!(bench.log.needs_poll(seal_at));
    bench.settle_at(seal_at);
    assert_eq!(last_batch(&bench).kind, BatchKind::Seal);
    assert!(!bench.log.needs_poll(seal_at));
    bench.log.set_committed(Zxid(5));
    assert!(bench.log.needs_poll(seal_at));
}

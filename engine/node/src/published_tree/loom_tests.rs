//! The protocol between the writer and a reader, in every interleaving and with the stale reads that the memory model allows.

use super::*;
use ringkeeper_core::ids::Zxid;
use std::sync::atomic::AtomicUsize;

/// Runs `reader` in a thread of its own while `writer` runs. `writer` gets the reader's thread and the number of wake-ups.
fn model(reader: fn(&PublishedTree), writer: fn(&mut Publisher, loom::thread::JoinHandle<()>, &AtomicUsize)) {
    // loom's default stacks are too small for a tree.
    let thread = || loom::thread::Builder::new().stack_size(1 << 20);
    loom::model(move || {
        let main = thread().spawn(move || {
            // Not one of loom's atomics: it must add no synchronisation to the model.
            let wake_ups = Arc::new(AtomicUsize::new(0));
            let count = Arc::clone(&wake_ups);
            let queues = Queues::new(1, move |_| _ = count.fetch_add(1, Ordering::Relaxed));
            let mut publisher = Publisher::new(Tree::new(), queues);
            let published = publisher.published_tree.clone();
            writer(&mut publisher, thread().spawn(move || reader(&published)).unwrap(), &wake_ups);
        });
        main.unwrap().join().unwrap();
    });
}

#[test]
fn writer_blocked_by_a_reader_is_woken() {
    model(
        |published| drop(published.read()),
        |publisher, reader, wake_ups| {
            publisher.swap();
            let is_blocked = publisher.write().unwrap().is_none();
            reader.join().unwrap();
            assert!(!is_blocked || wake_ups.load(Ordering::Relaxed) > 0, "the wake-up was lost");
        },
    );
}

#[test]
fn a_reader_never_sees_a_copy_before_it_is_published() {
    model(
        |published| assert_eq!(published.read().tree.last_zxid(), Zxid::ZERO),
        |publisher, reader, _| {
            publisher.swap();
            if let Some(mut tree) = publisher.write().unwrap() {
                let frames = tests::create(1, "/a");
                tree.apply(&ringkeeper_core::frame::Frame::parse(&frames).unwrap(), &mut Default::default()).unwrap();
            }
            reader.join().unwrap();
        },
    );
}

#[test]
fn writer_gets_a_delegated_copy_only_when_it_is_caught_up_and_is_woken_for_it() {
    let thread = || loom::thread::Builder::new().stack_size(1 << 20);
    loom::model(move || {
        let main = thread().spawn(move || {
            let wake_ups = Arc::new(AtomicUsize::new(0));
            let count = Arc::clone(&wake_ups);
            let queues = Queues::new(1, move |_| _ = count.fetch_add(1, Ordering::Relaxed));
            let mut trees = crate::trees::Trees::new(Tree::new(), &queues);
            trees.publisher().delegate(1, Box::new(|| {}));
            tests::iterate(&mut trees, &tests::create(1, "/a"));
            let publisher = trees.publisher();
            let catch_up = publisher.catch_up();
            let helper = thread().spawn(move || catch_up.run()).unwrap();
            let written = publisher.write().unwrap().map(|tree| tree.get("/a").is_some());
            helper.join().unwrap();
            assert_ne!(written, Some(false), "the copy lacks a transaction");
            assert!(written.is_some() || wake_ups.load(Ordering::Relaxed) > 0, "the wake-up was lost");
            assert!(publisher.write().unwrap().is_some());
        });
        main.unwrap().join().unwrap();
    });
}

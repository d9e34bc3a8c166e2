//! What is read without a whole tree equals what a whole tree gives.

use super::super::*;
use super::model::Story;
use super::snapshots::{borders, load, sealed, some_tree, take, verify};
use crate::frame::{Frame, FrameBuf};
use crate::subtree::Subtree;
use crate::testing::Rng;

fn partial(bytes: &[u8], root: &str) -> Result<Tree, LoadError> {
    load_partial(root, |feed| bytes.chunks(997).try_for_each(feed))?.map(|(tree, _)| tree)
}

fn loads(bytes: &[u8]) -> bool {
    matches!(check_structure(|feed| feed(bytes)), Ok(Ok(Some(_))))
}

/// Returns all records but the end.
fn records(bytes: &[u8]) -> Vec<&[u8]> {
    borders(bytes).windows(3).map(|ends| &bytes[ends[0]..ends[1]]).collect()
}

/// Returns the snapshot with its znodes in any order, as earlier releases wrote them.
fn shuffled(bytes: &[u8], rng: &mut Rng) -> Vec<u8> {
    let mut records = records(bytes);
    records.sort_by_cached_key(|record| snapshot::outline(&record[4..]).map(|_| rng.next()));
    sealed(&records)
}

#[test]
fn a_streamed_subtree_equals_the_one_from_a_whole_tree() {
    let (mut created, mut deleted) = (0, 0);
    for seed in 0..12 {
        let mut story = Story::new(seed);
        (0..300).for_each(|_| story.frame());
        let (mut bytes, mut frames, mut states) = (Vec::new(), Vec::new(), vec![story.writer.tree.clone()]);
        story.writer.tree.snapshot_begin();
        while frames.len() < 300 {
            let before = story.writer.zxid();
            story.frame();
            let writer = &mut story.writer;
            if writer.tree.snapshot_running().is_some() {
                writer.tree.snapshot_slice(3, &mut bytes);
            }
            if writer.zxid() > before {
                let mut frame = FrameBuf::new();
                frame.extend_from_slice(writer.last_frame().as_bytes());
                frames.push(frame);
                states.extend((frames.len() % 50 == 0).then(|| writer.tree.clone()));
            }
        }
        let paths =
            |tree| Vec::from_iter(Subtree::copy(tree, "/").znodes()[1..].iter().map(|znode| znode.path.clone()));
        let roots = BTreeSet::from_iter(states.iter().flat_map(|tree| paths(tree).into_iter().step_by(7)));
        if seed % 2 == 1 {
            bytes = shuffled(&bytes, &mut Rng(seed));
        }
        assert!(loads(&bytes), "seed {seed}");
        for root in &roots {
            let (mut tree, mut out) = (partial(&bytes, root).unwrap(), Applied::default());
            for (whole, batch) in states.iter().zip([&[][..]].into_iter().chain(frames.chunks(50))) {
                for frame in batch {
                    tree.apply_partial(root, &Frame::parse(frame).unwrap(), &mut out).unwrap();
                }
                let expected = Subtree::copy(whole, root);
                assert_eq!(Subtree::copy(&tree, root), expected, "seed {seed} at {}", whole.last_zxid());
                assert_eq!((tree.last_zxid(), tree.node_count()), (whole.last_zxid(), expected.znodes().len()));
            }
            let [was, is] = [&states[0], &tree].map(|tree| tree.get(root).is_some());
            (created, deleted) = (created + u32::from(!was && is), deleted + u32::from(was && !is));
        }
    }
    assert!(created > 5 && deleted > 5, "{created} {deleted}");
}

#[test]
fn corruption_is_found_without_the_whole_tree() {
    let bytes = take(&mut some_tree().tree, 100);
    let borders = borders(&bytes);
    let content = borders[borders.len() - 2];
    for bit in 0..content * 8 {
        let mut bad = bytes.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        assert!(!loads(&bad) && partial(&bad, "/c").is_err(), "bit {bit}");
        // A server whose memory is corrupt writes valid checksums.
        bad.truncate(content);
        let crc = crc32c::crc32c(&bad);
        snapshot::write_end(&mut bad, borders.len() as u64 - 2, crc);
        let whole = load(&bad, 1000);
        assert_eq!(loads(&bad), whole.is_ok(), "bit {bit}");
        let is_mismatch = matches!(whole, Err(LoadError::Mismatch { .. } | LoadError::Record { .. }));
        assert!(!is_mismatch || partial(&bad, "/c").is_err(), "bit {bit}");
    }
}

#[test]
fn a_wrong_structure_is_found_although_the_digest_matches() {
    let mut tree = some_tree().tree;
    let bytes = take(&mut tree, 100);
    let loads_with = |id: Slot, parent: &str, name: &str, owner: i64| {
        let (mut node, mut added) = (NodeRecord::new(&NodeState { name, owner, ..NodeState::default() }), Vec::new());
        node.set_parent(tree.get(parent).unwrap().slot);
        snapshot::write_node(&mut added, id, &node, 0);
        let with_digest = |digest| {
            let (stated, mut head) = (StateHead { digest, nodes: tree.head().nodes + 1, ..tree.head() }, Vec::new());
            snapshot::write_head(&mut head, snapshot::FORMAT, &stated);
            sealed(&[&[&head[..]], &records(&bytes)[1..], &[&added[..]]].concat())
        };
        let Err(LoadError::Mismatch { what: "digest", found, .. }) = verify(&with_digest(0), 100) else { panic!() };
        assert_eq!(load(&with_digest(found), 100).is_ok(), loads(&with_digest(found)), "{id} {parent} {name} {owner}");
        loads(&with_digest(found))
    };
    assert!(loads_with(50, "/a", "new", 9));
    assert!(!loads_with(3, "/a", "new", 0), "duplicate ID");
    assert!(!loads_with(50, "/a", "b", 0), "duplicate path");
    assert!(!loads_with(50, "/a/e", "new", 0), "ephemeral parent");
    assert!(!loads_with(50, "/a", "new", 10), "no such session");
}

#[test]
fn the_least_memory_of_a_snapshot_is_a_useful_lower_bound() {
    for data_len in [0, 20, 27, 40, 100, 5_000] {
        let mut w = some_tree();
        (0..200).for_each(|n| w.create(&format!("/{n:03}"), &vec![0; data_len]).unwrap());
        let least = Tree::least_memory(w.tree.node_count() as u64, take(&mut w.tree, 100).len() as u64);
        assert!((w.tree.memory() / 2..=w.tree.memory()).contains(&least), "{least} of {}", w.tree.memory());
    }
    assert!(Tree::least_memory(u64::MAX, 1000) < 1000);
}

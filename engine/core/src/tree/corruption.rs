//! Faults that the simulator and tests inject into a tree.

use super::Tree;
use super::path::Hashed;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Corruption {
    /// A bit of a value flips in memory. Its cached checksum, and so the digest, stay as they were.
    FlippedBit,
    /// A transaction was applied wrongly: the tree is consistent, but has another value.
    WrongValue,
}

impl Tree {
    /// Changes the value of a znode, which must have one.
    #[doc(hidden)]
    pub fn corrupt(&mut self, path: &str, how: Corruption) {
        let hash = Hashed::new(path).expect("a path").hash;
        let slot = self.find_hashed(hash, path).expect("the znode exists");
        self.save_for_snapshot(slot);
        let node = &mut self.slab[slot];
        let mut data = node.data().expect("the znode has a value").to_vec();
        data[0] ^= 1;
        let stat = (node.mzxid, node.mtime, node.version);
        match how {
            Corruption::FlippedBit => node.set_known_data(Some(&data), node.data_checksum, None),
            Corruption::WrongValue => _ = self.overwrite(hash, slot, (Some(&data), None), stat),
        }
    }
}

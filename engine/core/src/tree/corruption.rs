//! Faults that the simulator and tests inject into a tree.

use super::Tree;
use super::path::Hashed;
use super::value::Value;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Corruption {
    /// A bit of a value flips in memory. The digest stays as it was.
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
        let (modified, checksum) = (node.modified(), node.data_checksum());
        match how {
            Corruption::FlippedBit => _ = node.set_data(Value { data: Some(&data), checksum, shared: None }, modified),
            Corruption::WrongValue => _ = self.overwrite(hash, (slot, path), (Some(&data), None), modified),
        }
    }
}

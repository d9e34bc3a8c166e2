//! Bounds the memory and the recursion that a Keeper configuration can cause.

use super::element::Element;

/// Limit on the size and depth of all documents together. Aliases and includes can expand a small file without bound.
pub(super) struct Budget {
    remaining_bytes: usize,
}

impl Budget {
    const MAX_MIB: usize = 16;
    /// Bounds the recursion of all functions that walk a tree.
    pub(super) const MAX_DEPTH: usize = 32;
    /// Charge for an element in addition to its text, which limits the documents to 65,536 elements.
    const ELEMENT_BYTES: usize = 256;

    pub fn new() -> Budget {
        Budget { remaining_bytes: Budget::MAX_MIB << 20 }
    }

    /// Charges one element or attribute with this much text, at this depth.
    pub fn charge(&mut self, depth: usize, text_bytes: usize) -> Result<(), String> {
        if depth > Budget::MAX_DEPTH {
            return Err(format!("it is nested more than {} levels deep, or includes itself", Budget::MAX_DEPTH));
        }
        let left = self.remaining_bytes.checked_sub(Budget::ELEMENT_BYTES + text_bytes);
        self.remaining_bytes = left.ok_or_else(|| format!("it expands to more than {} MiB", Budget::MAX_MIB))?;
        Ok(())
    }

    /// Charges a copy of a whole tree.
    pub fn charge_tree(&mut self, depth: usize, element: &Element) -> Result<(), String> {
        self.charge(depth, element.name.len() + element.text.len())?;
        element.attributes.iter().try_for_each(|(name, value)| self.charge(depth, name.len() + value.len()))?;
        element.children.iter().try_for_each(|child| self.charge_tree(depth + 1, child))
    }
}

//! The order in which variants are measured.

/// Returns the order of `count` variants in a repetition (from 1). It rotates, so that a drift of the machine within a
/// repetition does not always favour the same variant.
pub fn rotation(count: usize, repetition: u32, repetitions: u32) -> impl Iterator<Item = usize> {
    let completed = repetition as usize - 1;
    let repetitions = repetitions as usize;
    // With fewer repetitions than variants, larger steps spread each variant's positions evenly over the order.
    let first = if repetitions < count { completed * count / repetitions } else { completed };
    (0..count).map(move |offset| (first + offset) % count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variant_order_rotates_across_repetitions() {
        let orders = |count, repetitions| -> Vec<Vec<usize>> {
            (1..=repetitions).map(|repetition| rotation(count, repetition, repetitions).collect()).collect()
        };
        assert_eq!(orders(3, 4), [[0, 1, 2], [1, 2, 0], [2, 0, 1], [0, 1, 2]]);
        assert_eq!(orders(4, 2), [[0, 1, 2, 3], [2, 3, 0, 1]]);
    }
}

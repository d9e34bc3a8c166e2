//! CRC-32C of frames and values. Most are short, and for those the setup of the `crc32c` crate costs more than the sum itself.

/// Length from which the crate's three interleaved streams are faster.
#[cfg(target_arch = "x86_64")]
const SHORT_BYTES: usize = 768;

#[inline]
pub fn crc32c(bytes: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if bytes.len() < SHORT_BYTES && std::arch::is_x86_feature_detected!("sse4.2") {
        // SAFETY: the CPU has the instructions.
        return unsafe { short(bytes) };
    }
    crc32c::crc32c(bytes)
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "sse4.2")]
fn short(bytes: &[u8]) -> u32 {
    use core::arch::x86_64::{_mm_crc32_u8, _mm_crc32_u64};
    let (words, rest) = bytes.as_chunks();
    let crc = words.iter().fold(u64::from(u32::MAX), |crc, word| _mm_crc32_u64(crc, u64::from_le_bytes(*word)));
    !rest.iter().fold(crc as u32, |crc, byte| _mm_crc32_u8(crc, *byte))
}

/// Returns the sum of two concatenated pieces from their sums and the length of the second one. The crate's function
/// squares matrices, which takes as long as summing 200 KB.
pub fn combine(first: u32, second: u32, second_len: u32) -> u32 {
    // Polynomials have their bits in reverse order: this is x^8, for one byte.
    let (mut shifted, mut power) = (first, 1 << (31 - 8));
    for bit in 0..u32::BITS - second_len.leading_zeros() {
        if second_len >> bit & 1 == 1 {
            shifted = multiply(shifted, power);
        }
        power = multiply(power, power);
    }
    shifted ^ second
}

/// Multiplies modulo the polynomial of CRC-32C.
fn multiply(a: u32, mut b: u32) -> u32 {
    const POLYNOMIAL: u32 = 0x82F6_3B78;
    (0..u32::BITS).rev().fold(0, |product, bit| {
        let term = b * (a >> bit & 1);
        b = (b >> 1) ^ (POLYNOMIAL * (b & 1));
        product ^ term
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn combined_checksums_equal_the_checksum_of_the_whole() {
        let bytes = ringkeeper_base::rng::SplitMix64::new(54).bytes(300_000);
        for at in [0, 1, 37_856, 299_999, 300_000] {
            let (first, second) = bytes.split_at(at);
            let combined = super::combine(super::crc32c(first), super::crc32c(second), second.len() as u32);
            assert_eq!(combined, super::crc32c(&bytes), "{at}");
        }
    }

    #[test]
    fn every_length_and_alignment_matches_the_crc32c_crate() {
        let mut rng = ringkeeper_base::rng::SplitMix64::new(53);
        let bytes = rng.bytes(800);
        for (start, end) in (0..8).flat_map(|start| (start..bytes.len()).map(move |end| (start, end))) {
            assert_eq!(super::crc32c(&bytes[start..end]), crc32c::crc32c(&bytes[start..end]), "{start}..{end}");
        }
    }
}

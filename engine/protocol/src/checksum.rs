//! CRC-32C of frames, values and messages.
//!
//! Most are short, and for those the setup of the `crc32c` crate costs more than the sum itself. Long ones are scanned
//! only once: a CRC is linear, so that of a whole follows from those of its parts, and the other way round.

/// Length from which the crate's three interleaved streams are faster.
#[cfg(target_arch = "x86_64")]
const SHORT_BYTES: usize = 768;
/// Length from which deriving a checksum is faster than scanning. Only x86-64 multiplies in hardware here.
pub const MIN_DERIVE_LEN: usize = if cfg!(target_arch = "x86_64") { 512 } else { 8 << 10 };

const POLYNOMIAL: u32 = 0x82F6_3B78;
/// The polynomial 1. Bits are in reverse order: the highest is the coefficient of x^0.
const ONE: u32 = 1 << 31;
/// A shift by this number of bytes changes nothing: it is the order of x modulo the polynomial.
const PERIOD: u32 = (1 << 31) - 1;

/// For each byte of a length and each of its values: the factor that shifts a checksum by that number of bytes.
static SHIFTS: [[u32; 256]; 4] = {
    // `step` shifts by 256^row bytes. It starts as x^8, the factor for one byte.
    let (mut table, mut step, mut index) = ([[ONE; 256]; 4], ONE >> 8, 0);
    while index < 4 * 256 {
        let (row, digit) = (index / 256, index % 256);
        if digit > 0 {
            table[row][digit] = multiply(table[row][digit - 1], step);
        } else if row > 0 {
            step = multiply(table[row - 1][255], step);
        }
        index += 1;
    }
    table
};

#[inline]
pub fn crc32c(bytes: &[u8]) -> u32 {
    append(0, bytes)
}

/// Returns the checksum of earlier bytes, whose checksum is `crc`, followed by these.
#[inline]
pub fn append(crc: u32, bytes: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if bytes.len() < SHORT_BYTES && std::arch::is_x86_feature_detected!("sse4.2") {
        // SAFETY: the CPU has the instructions.
        return unsafe { append_short(crc, bytes) };
    }
    crc32c::crc32c_append(crc, bytes)
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "sse4.2")]
fn append_short(crc: u32, bytes: &[u8]) -> u32 {
    use core::arch::x86_64::{_mm_crc32_u8, _mm_crc32_u64};
    let (words, rest) = bytes.as_chunks();
    let crc = words.iter().fold(u64::from(!crc), |crc, word| _mm_crc32_u64(crc, u64::from_le_bytes(*word)));
    !rest.iter().fold(crc as u32, |crc, byte| _mm_crc32_u8(crc, *byte))
}

/// Returns the checksum of two concatenated parts from their checksums and the length of the second one. The crate's
/// function squares matrices, which takes as long as scanning 200 KB.
pub fn combine(first: u32, second: u32, second_len: u32) -> u32 {
    shift(first, second_len) ^ second
}

/// Returns the checksum of the `len` bytes between `before` and `after`, given that of all three together.
pub(crate) fn derive_middle(whole: u32, before: &[u8], len: u32, after: &[u8]) -> u32 {
    // Shifting by the rest of a period undoes the shift by the length of `after`.
    shift(whole ^ crc32c(after), PERIOD - after.len() as u32) ^ shift(crc32c(before), len)
}

/// Returns what a checksum contributes to that of the same data followed by `len` more bytes.
fn shift(crc: u32, len: u32) -> u32 {
    let digits = len.to_le_bytes().into_iter().zip(&SHIFTS).filter(|(digit, _)| *digit > 0);
    let factors = digits.map(|(digit, row)| row[usize::from(digit)]);
    #[cfg(target_arch = "x86_64")]
    if std::arch::is_x86_feature_detected!("sse4.2") && std::arch::is_x86_feature_detected!("pclmulqdq") {
        // SAFETY: the CPU has the instructions.
        return factors.fold(crc, |crc, factor| unsafe { multiply_in_hardware(crc, factor) });
    }
    factors.fold(crc, multiply)
}

/// Multiplies modulo the polynomial of CRC-32C.
const fn multiply(mut a: u32, mut b: u32) -> u32 {
    let mut product = 0;
    while a != 0 {
        product ^= b * (a >> 31);
        (a, b) = (a << 1, (b >> 1) ^ (POLYNOMIAL * (b & 1)));
    }
    product
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "sse4.2,pclmulqdq")]
fn multiply_in_hardware(a: u32, b: u32) -> u32 {
    use core::arch::x86_64::{_mm_clmulepi64_si128, _mm_crc32_u32, _mm_cvtsi64_si128, _mm_cvtsi128_si64};
    let product = _mm_clmulepi64_si128::<0>(_mm_cvtsi64_si128(a.into()), _mm_cvtsi64_si128(b.into()));
    let product = _mm_cvtsi128_si64(product).cast_unsigned() << 1;
    // The low half has the high powers, which the CRC instruction reduces.
    _mm_crc32_u32(0, product as u32) ^ (product >> 32) as u32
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
    fn checksum_of_a_part_is_derived_from_that_of_the_whole() {
        let mut rng = ringkeeper_base::rng::SplitMix64::new(55);
        for len in [0, 1, 255, 256, 257, 65_536, 100_000, (16 << 20) + 3] {
            for (before, after) in [(0, 0), (1, 0), (0, 1), (70, 300)] {
                let mut bytes = rng.bytes(before + after + len.min(100_000));
                bytes.resize(before + len + after, 7);
                let (whole, end) = (super::crc32c(&bytes), before + len);
                let derived = super::derive_middle(whole, &bytes[..before], len as u32, &bytes[end..]);
                assert_eq!(derived, crc32c::crc32c(&bytes[before..end]), "{before} + {len} + {after}");
            }
        }
    }

    #[test]
    fn every_length_and_alignment_matches_the_crc32c_crate() {
        let mut rng = ringkeeper_base::rng::SplitMix64::new(53);
        let bytes = rng.bytes(800);
        for (start, end) in (0..8).flat_map(|start| (start..bytes.len()).map(move |end| (start, end))) {
            let appended = super::append(super::crc32c(&bytes[..start]), &bytes[start..end]);
            assert_eq!(appended, crc32c::crc32c(&bytes[..end]), "{start}..{end}");
        }
    }
}

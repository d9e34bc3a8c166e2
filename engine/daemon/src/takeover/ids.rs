//! The IDs of a takeover: random ones for fences and data directories, and the derived ID of the new ensemble.

use ringkeeper_core::ensemble_origin::EnsembleOrigin;
use ringkeeper_core::takeover::Fences;
use sha2::{Digest as _, Sha256};

/// Returns the ID of the ensemble that continues after these fences. All its servers compute the same one.
pub fn ensemble_id(fences: &Fences) -> u64 {
    EnsembleOrigin::Takeover.id(hash_fences(fences))
}

/// Returns true if the ensemble with this ID has continued after these fences. Earlier builds used the whole hash as
/// the ID.
pub fn is_successor(ensemble: u64, fences: &Fences) -> bool {
    [ensemble_id(fences), hash_fences(fences)].contains(&ensemble)
}

/// Returns a random number from the operating system.
pub fn random() -> u64 {
    getrandom::u64().expect("the system has random numbers")
}

fn hash_fences(fences: &Fences) -> u64 {
    let bytes: Vec<u8> = fences.iter().flat_map(|fence| fence.to_be_bytes()).collect();
    // Setting the lowest bit excludes 0, which means "no ensemble". Stored IDs depend on that bit.
    hash64(&bytes) | 1
}

/// Returns the first 64 bits of the SHA-256 hash.
pub(super) fn hash64(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(*Sha256::digest(bytes).first_chunk().expect("a hash has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_is_recognized_by_its_id_and_by_that_of_earlier_builds() {
        let (fences, others) = ([7].into(), [8].into());
        assert!(EnsembleOrigin::Takeover.is_of(ensemble_id(&fences)));
        for id in [ensemble_id(&fences), 0xa3eb_8db8_9fc5_123d] {
            assert!(is_successor(id, &fences) && !is_successor(id, &others));
        }
    }
}

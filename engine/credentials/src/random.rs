//! Unpredictable values for SASL exchanges.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;

/// Random bytes in a nonce. A multiple of 3 fills whole Base64 characters.
const NONCE_BYTES: usize = 18;

/// Returns a new nonce in Base64.
pub fn nonce() -> String {
    BASE64.encode(&random()[..NONCE_BYTES])
}

/// Returns bytes from the operating system's secure random number generator.
pub fn random() -> [u8; 32] {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).expect("the system's random number generator is available");
    bytes
}

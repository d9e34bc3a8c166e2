//! The cryptography provider of all TLS connections, in the server and in the tools.

use rustls::crypto::{CryptoProvider, aws_lc_rs};

/// Returns the provider of `aws-lc-rs`.
///
/// A server of rustls ranks the groups for key exchange by itself, whatever their order here, and ignores which key
/// shares the client has sent. So Java, which supports P-384 but sends no share for it, needs a second `ClientHello`.
/// The group stays, because some clients have no other.
pub fn crypto_provider() -> CryptoProvider {
    aws_lc_rs::default_provider()
}

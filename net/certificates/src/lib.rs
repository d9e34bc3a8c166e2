//! Checks the certificates of TLS peers: paths, names, constraints, signatures and revocation. It is not on the request
//! path, so a quick build does not optimise it.
//!
//! This crate is internal: its API may change in any release.

#![forbid(unsafe_code)]

mod crl;
mod crl_store;
mod der;
mod handshake_failure;
mod name_constraints;
mod names;
mod normalize;
mod ocsp;
mod ocsp_cache;
mod own_path;
mod path;
mod policies;
mod provider;
mod rejection;
mod revocation;
mod signature;
mod trust;
mod verifiers;
mod x509;

pub use crl::{BadRevocationList, RevocationList};
pub use handshake_failure::HandshakeFailure;
pub use names::{certificate_has_address, verify_hosts, verify_server_names};
pub use ocsp::OcspRequest;
pub use own_path::OwnPath;
pub use provider::crypto_provider;
pub use rejection::rejection_advice;
pub use revocation::{CrlValidity, Revocations};
pub use trust::Trust;
pub use verifiers::authority_verifier;

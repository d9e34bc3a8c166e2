//! An empty crate that lets `cargo test -p PACKAGE` reuse the build of `cargo test`.
//!
//! Cargo enables only the features that the selected packages need. So each selection would compile its own variant of
//! crates such as `syn`, and of all that depends on them. Every package has this crate as a dev-dependency, and its
//! manifest enables the features of the whole workspace. Builds without tests do not include it.

#![forbid(unsafe_code)]

//! The connection options that all commands of `ringkeeper` and `loadgen` share: servers, TLS and authentication.
//!
//! A command flattens [`ConnectionArgs`] into its arguments, or [`CredentialArgs`] if it names its servers in another
//! way. When it is about to connect, it creates a [`Connection`]. Only then are the environment variables read, so they
//! cannot select a mode or conflict with a flag. Both programs also share the layout of `-h`: [`with_short_help`].
//!
//! This crate is internal: its API may change in any release.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod arguments;
mod connection;
pub mod directories;
mod login;
mod servers;
mod short_help;
mod tls;
mod variables;

pub use arguments::{ConnectionArgs, CredentialArgs, FLAGS, without_secrets};
pub use connection::{AdminAuth, Connection, Sources};
pub use login::SaslLogin;
pub use ringkeeper_config::secret::{Secret, redact};
pub use servers::{NO_CREDENTIALS, Servers};
pub use short_help::with_short_help;
pub use variables::{VARIABLES, settings_environment};

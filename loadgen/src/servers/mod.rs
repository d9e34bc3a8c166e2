//! Queries, starts and stops servers.
//!
//! [`role`], [`metrics`] and [`process`] inspect servers that are running. To start servers, a command describes them
//! as a [`variant`], writes their configuration with [`launch`], and runs them as an [`ensemble`]. [`null_server`] is a
//! stub against which loadgen measures and tests itself.

pub mod durability;
pub mod ensemble;
pub mod four_letter;
mod https;
pub mod launch;
pub mod metrics;
#[allow(dead_code, reason = "only tests inject faults")]
pub mod null_server;
pub mod process;
pub mod role;
pub mod rotation;
pub mod settings;
pub mod settings_check;
pub mod variant;
pub mod version;

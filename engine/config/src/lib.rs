//! The server's configuration: `zoo.cfg` and Ringkeeper's own settings, from file, environment and command line.
//!
//! A setting is read in three steps:
//!
//! 1. [`keys`] declares it once, with its name, type, default and help text.
//! 2. [`Settings`] holds the values that were given (`settings/sources.rs`), and picks the effective one.
//! 3. `typed/build.rs` checks the settings together and builds [`Config`], which the rest of the server reads.
//!
//! [`clickhouse`] translates ClickHouse Keeper's configuration. [`exit`] and [`four_letter`] are here because the
//! settings and their errors name exit statuses and four-letter words.
//!
//! This crate is internal: its API may change in any release.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

pub mod address;
pub mod address_record;
pub mod clickhouse;
pub mod client;
pub mod exit;
pub mod four_letter;
pub mod origin;
pub mod page;
pub mod properties;
pub mod secret;
mod settings;
#[cfg(test)]
mod tests;
mod typed;
mod unusable;
pub mod user_file;

pub use address::Address;
pub use origin::Origin;
pub use ringkeeper_txnlog::config::{DriverKind, Durability};
pub use settings::key_type::Key;
pub use settings::masking::masked_file;
pub use settings::problem::Problems;
pub use settings::sources::is_setting_variable;
pub use settings::values::{durability_note, server_names};
pub use settings::{
    Change, Inputs, Setting, SettingFlag, Settings, Source, changes, common, key_type, keys, units, values,
};
pub use typed::admin::Admin;
pub use typed::client_view::{ClientView, PortStores};
pub use typed::credentials::{Logins, OwnCredentials};
pub use typed::ensemble::Ensemble;
pub use typed::jaas_section::{KerberosClient, TicketCache};
pub use typed::limits::Limits;
pub use typed::membership::Member;
pub use typed::peer_sasl::PeerSasl;
pub use typed::reconfig::dynamic_file_path;
pub use typed::sasl::Sasl;
pub use typed::store::{CONVERT_HINT, Password, Store};
pub use typed::tls::{ClientAuth, PeerKind, PeerTls, Revocation, Tls};
pub use typed::{
    Access, AlternativeName, Audit, Clients, Config, Cores, Data, Executors, Log, Logging, LoggingFormat, Profile,
    RuntimeChoice, Sessions, Snapshots, TreeRules, driver_name, needs_uring,
};
pub use unusable::UnusablePath;

//! Flags and value parsers that several commands share. A command includes a group of flags with `#[command(flatten)]`.

pub mod addresses;
pub mod child_credentials;
pub mod credentials;
pub mod fault_clients;
pub mod installed;
pub mod output;
pub mod parse_error;
pub mod placeholder;
pub mod serialize;
pub mod server_list;
pub mod target;
pub mod values;

//! Variants: the combinations of a system and its settings that a command compares.

mod commands;
mod definition;
mod durability;
mod expanded;
mod file_names;
mod software;
mod system;

pub use commands::{CONFIG_PLACEHOLDER, Commands, DIR_PLACEHOLDER, SETTINGS_PLACEHOLDER};
pub use definition::{VariantEntry, expand};
pub use durability::{DURABILITY, FORCE_SYNC, WeakDurability, is_durability_key};
pub use expanded::Variant;
pub use file_names::file_name;
pub use software::Software;
pub use system::{System, check_program_exists, default_binary};

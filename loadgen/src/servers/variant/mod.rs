//! Variants: the combinations of a system and its settings that a command compares.

mod commands;
mod definition;
mod expanded;
mod software;
mod system;

pub use commands::{CONFIG_PLACEHOLDER, Commands, DIR_PLACEHOLDER, SETTINGS_PLACEHOLDER, split_at_placeholder};
pub use definition::{VariantFile, expand};
pub use expanded::{Variant, file_name};
pub use software::Software;
pub use system::{System, check_program_exists, default_binary};

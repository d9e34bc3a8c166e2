//! Marks the variants that acknowledge writes before their fsync, wherever results name them.

pub const NOT_DURABLE: &str = "not durable";

/// Returns the name of a variant for tables, charts and sentences.
pub fn label(name: &str, is_not_durable: bool) -> String {
    if is_not_durable { format!("{name} [{NOT_DURABLE}]") } else { name.to_owned() }
}

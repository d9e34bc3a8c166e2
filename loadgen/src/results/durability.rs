//! Marks the variants that acknowledge writes before their fsync, wherever results name them.

/// Returns the name of a variant for tables, charts and sentences.
pub fn label(name: &str, is_not_durable: bool) -> String {
    if is_not_durable { format!("{name} [not durable]") } else { name.to_owned() }
}

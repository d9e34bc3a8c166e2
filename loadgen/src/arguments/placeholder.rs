//! Placeholders such as `{host}` in a user's shell command. `${host}` is a shell variable, not a placeholder.

/// Returns the offsets at which the placeholder occurs.
fn offsets(command: &str, placeholder: &str) -> impl Iterator<Item = usize> {
    command.match_indices(placeholder).map(|(start, _)| start).filter(move |start| !command[..*start].ends_with('$'))
}

pub fn contains(command: &str, placeholder: &str) -> bool {
    offsets(command, placeholder).next().is_some()
}

/// Replaces the placeholder with `text`, verbatim.
pub fn replace(command: &str, placeholder: &str, text: &str) -> String {
    replace_with(command, placeholder, |_| text)
}

/// Replaces the placeholder with a path, which is quoted if it needs to be. Where the user may have quoted the
/// placeholder already, the path is inserted verbatim, because more quotes would become part of it.
pub fn replace_with_path(command: &str, placeholder: &str, path: &str) -> String {
    if path.chars().all(|c| c.is_alphanumeric() || "/._-=+:,@%".contains(c)) {
        return replace(command, placeholder, path);
    }
    let quoted = format!("'{}'", path.replace('\'', r"'\''"));
    replace_with(command, placeholder, |before| if may_end_in_quotes(before) { path } else { quoted.as_str() })
}

/// Replaces each occurrence with the text that `replacement` returns for the part of the command before it.
fn replace_with<'t>(command: &str, placeholder: &str, replacement: impl Fn(&str) -> &'t str) -> String {
    let mut expanded = String::new();
    let mut from = 0;
    for start in offsets(command, placeholder) {
        expanded.push_str(&command[from..start]);
        expanded.push_str(replacement(&command[..start]));
        from = start + placeholder.len();
    }
    expanded + &command[from..]
}

/// Returns true if the beginning of a command has an open quote, or syntax whose end only a shell can find: a
/// here-document, or double quotes that may nest in a command substitution.
fn may_end_in_quotes(beginning: &str) -> bool {
    let may_nest = beginning.contains('"') && (beginning.contains("$(") || beginning.contains('`'));
    shlex::split(beginning).is_none() || beginning.contains("<<") || may_nest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shell_variables_are_not_placeholders() {
        assert_eq!(replace("{id} ${id} x{id}", "{id}", "7"), "7 ${id} x7");
        assert!(contains("kill {pid}", "{pid}") && !contains("kill ${pid}", "{pid}"));
    }

    #[test]
    fn paths_are_quoted_only_where_the_user_has_not() {
        let expand = |command: &str, path: &str| replace_with_path(command, "{dir}", path);
        assert_eq!(expand("ls {dir}/x", "/a=1"), "ls /a=1/x");
        assert_eq!(expand("ls '{dir}' {dir}/x", "/a b"), "ls '/a b' '/a b'/x");
        assert_eq!(shlex::split(&expand("ls {dir}", "/it's")).unwrap(), ["ls", "/it's"]);
        for command in [r#"ls "--at={dir}/x""#, r#"kill "$(cat "{dir}/pid")""#, "cat <<END\ndataDir={dir}\nEND"] {
            assert_eq!(expand(command, "/a b"), command.replace("{dir}", "/a b"));
        }
    }
}

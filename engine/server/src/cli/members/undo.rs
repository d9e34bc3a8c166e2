//! Derives the commands that undo a membership change.

use super::change::MembersById;
use ringkeeper_core::membership::Member;
use std::collections::BTreeMap;

/// Returns the arguments of the `ringkeeper members` commands that change `after` back to `before`. An entry without a
/// client address gets the placeholder `CLIENT_PORT`, for the operator to fill in.
pub(super) fn undo_commands(before: &MembersById, after: &MembersById) -> Vec<Vec<String>> {
    let added: Vec<String> = after.keys().filter(|id| !before.contains_key(id)).map(u8::to_string).collect();
    // The former entries of the members that were modified or removed.
    let changed: BTreeMap<&u8, &Member> = before.iter().filter(|(id, member)| after.get(id) != Some(member)).collect();
    let only_role_changed =
        changed.iter().all(|(id, member)| after.get(id) == Some(&Member { votes: !member.votes, ..(*member).clone() }));
    let were_demoted = only_role_changed && changed.values().all(|member| member.votes);
    let were_promoted = only_role_changed && changed.values().all(|member| !member.votes);
    let format_entry = |(id, member): (&&u8, &&Member)| {
        let client: &str = if member.client.is_none() { ";CLIENT_PORT" } else { "" };
        format!("{id}={member}{client}")
    };
    let command = |name: &str, arguments: Vec<String>| [vec![name.to_owned()], arguments].concat();
    let ids = || changed.keys().map(ToString::to_string).collect();
    let mut entries: Vec<String> = changed.iter().map(format_entry).collect();
    match (&added[..], entries.len()) {
        ([], 0) => Vec::new(),
        ([], _) if were_demoted => vec![command("promote", ids())],
        ([], _) if were_promoted => vec![command("demote", ids())],
        ([], _) => vec![command("add", entries)],
        (_, 0) => vec![command("remove", added)],
        ([added_id], 1) => vec![command("replace", vec![added_id.clone(), entries.remove(0)])],
        _ => vec![command("add", entries), command("remove", added)],
    }
}

//! `ringkeeper restore --path`: restores one subtree into a running ensemble, through its admin server.

use super::extend::{read_current, read_or_extend};
use super::history;
use super::plan::{Origin, print_and_confirm};
use super::restore::Arguments;
use super::subtree_plan::{describe, name_paths};
use super::subtree_source::{self, SourceState};
use crate::cli::admin_client::{self, Address, Body};
use crate::cli::offline::output::{display_absolute, print_result};
use crate::cli::progress::StatusLine;
use anyhow::Context as _;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::jute::append_payload;
use ringkeeper_core::subtree::{Batch, Counts, Plan, SYSTEM_PATH, Subtree, Znode, is_within};
use ringkeeper_core::tree::path::validate;
use ringkeeper_offline::backup::{Target, sync_directory};
use ringkeeper_offline::files::write_atomically;
use ringkeeper_offline::memory::ensure_available;
use ringkeeper_offline::subtree_file::{self, SubtreeWriter};
use serde_json::json;
use std::path::Path;
use std::process::ExitCode;

/// Bytes of batches from which a request is sent.
const REQUEST_BYTES: usize = 2 << 20;
/// Changes from which a restore may cause a snapshot, after which servers purge their oldest files.
const LARGE_RESTORE_CHANGES: usize = 10_000;
/// Growth from which the servers' memory is checked first. A smaller restore is like any other write.
const CHECKED_GROWTH: (usize, usize) = (5_000, 1 << 20);
const QUOTAS: &str = "/zookeeper/quota";
const UNCHANGED: &str = "nothing was changed";

/// Parses the value of `--path`, which may end with a slash.
pub(super) fn parse_path(text: &str) -> Result<String, &'static str> {
    let path = text.strip_suffix('/').filter(|path| path.len() > 1).unwrap_or(text);
    validate(path).map_err(|()| "expected the absolute path of a znode, such as /app")?;
    if is_within(path, SYSTEM_PATH) { Err("the server's own znodes cannot be restored") } else { Ok(path.to_owned()) }
}

/// A subtree as the ensemble has it now, and the settings that limit a restore.
struct Current {
    subtree: Subtree,
    zxid: Zxid,
    enforces_quota: bool,
    allows_ttl: bool,
}

pub(super) fn restore(server: &Address, arguments: &Arguments, target: Target, path: &str) -> anyhow::Result<ExitCode> {
    // This small request also checks the permission and the format level, before a large source is read.
    let quotas = fetch(server, &command(QUOTAS), QUOTAS).context(UNCHANGED)?.subtree;
    let from = &arguments.from.clone().map_or_else(|| history::copy(server, target), Ok).context(UNCHANGED)?;
    let read = |target| subtree_source::read(from, arguments.from_log_dir.as_deref(), target, path);
    let read =
        if arguments.from.is_some() { read_or_extend(server, from, target, read) } else { read_current(target, read) };
    let mut source = read.context(UNCHANGED)?;
    let current = confirm(server, &mut source, &quotas, path, arguments.yes)?;
    let plan = Plan::new(&source.subtree, &current.subtree);
    let saves = !arguments.no_safety_copy && plan.change_count() > 0 && current.subtree.get(path).is_some();
    let safety_copy = saves.then(|| save(&current.subtree, current.zxid, path, "before-restore")).transpose().context(
        "nothing was changed: cannot save the current subtree first (run the command in a directory that you may \
         write, or skip this step with --no-safety-copy)",
    )?;
    if let Some(file) = &safety_copy {
        eprintln!(
            "note: the current subtree is saved in {file}: to return to it, delete {path}, and restore this file with \
             the same `--path`"
        );
    }
    let is_at_risk = source.is_server_data && plan.change_count() >= LARGE_RESTORE_CHANGES;
    let source_copy = is_at_risk.then(|| save_source(&source, path)).flatten();
    let last_zxid = apply(server, &plan, path).with_context(|| {
        let how = source_copy.as_ref().map(|file| format!(", with `--from {file}` and no --to-zxid or --to-time"));
        format!("the restore is incomplete; run the command again once the cause is gone{}", how.unwrap_or_default())
    })?;
    if let Some(file) = source_copy.filter(|_| plan.skipped.is_empty()) {
        // A leftover copy does no harm.
        let _ = std::fs::remove_file(file);
    }
    let Counts { recreated, reverted, unchanged, kept, ephemeral, .. } = plan.counts;
    let summary = json!({
        "restored": from.display().to_string(), "path": path, "source_zxid": source.zxid.to_string(),
        "last_zxid": last_zxid.map(|zxid| zxid.to_string()), "safety_copy": safety_copy,
        "recreated": recreated, "reverted": reverted, "unchanged": unchanged, "newer_kept": kept,
        "ephemeral_not_restored": ephemeral, "skipped": plan.skipped,
    });
    let status = print_result([summary], arguments.json)?;
    anyhow::ensure!(
        plan.skipped.is_empty(),
        "ephemeral znodes occupy the skipped paths: stop their clients, and run the command again"
    );
    Ok(status)
}

/// Prints the plan, and has it confirmed if necessary. Returns the current state to which it applies.
fn confirm(
    server: &Address,
    source: &mut SourceState,
    quotas: &Subtree,
    path: &str,
    skips_prompt: bool,
) -> anyhow::Result<Current> {
    let origin = Origin::find(server, source.ensemble);
    let mut confirmed: Option<Subtree> = None;
    loop {
        let current = fetch(server, &command(path), path).context(UNCHANGED)?;
        source.history.renumber(&mut source.subtree, &current.subtree);
        let plan = Plan::new(&source.subtree, &current.subtree);
        check_limits(&plan, &current, quotas)?;
        check_memory(server, &plan).context(UNCHANGED)?;
        // Clients have kept writing for as long as the prompt was open.
        if let Some(shown) = confirmed {
            let created: Vec<&str> = plan.overwritten().filter(|path| shown.get(path).is_none()).collect();
            anyhow::ensure!(
                created.is_empty(),
                "{UNCHANGED}: a client has created {} since the plan: stop the application, and run the command again",
                name_paths(&created)
            );
            let was_shown = |wanted: &&Znode| {
                let (Some(then), Some(now)) = (shown.get(&wanted.path), current.subtree.get(&wanted.path)) else {
                    return false;
                };
                (now.data == wanted.data || then.data != wanted.data)
                    && (now.acl == wanted.acl || then.acl != wanted.acl)
            };
            if plan.reverted.iter().all(was_shown) {
                return Ok(current);
            }
            eprintln!("note: clients have changed more znodes meanwhile, so this is a new plan");
        } else if source.zxid > current.zxid && plan.change_count() > 0 {
            eprintln!(
                "warning: this ensemble has lower zxids than the source: reset any fencing tokens that are zxids"
            );
        }
        let skips_prompt = skips_prompt || plan.change_count() == 0;
        let newer = find_newer(server, &plan, source, &current, path).context(UNCHANGED)?;
        print_and_confirm(&describe(&plan, source, origin, &newer, path), skips_prompt)?;
        if skips_prompt {
            return Ok(current);
        }
        confirmed = Some(current.subtree);
    }
}

fn check_limits(plan: &Plan<'_>, current: &Current, quotas: &Subtree) -> anyhow::Result<()> {
    if current.enforces_quota
        && let Some(root) = plan.exceeded_quota(quotas)
    {
        anyhow::bail!(
            "{UNCHANGED}: the restore would exceed the hard quota of {root}: raise it with `ringkeeper cli setquota`"
        );
    }
    anyhow::ensure!(
        current.allows_ttl || !plan.creates_ttl_znodes(),
        "{UNCHANGED}: the subtree has TTL znodes: set extendedTypesEnabled=true on every server"
    );
    Ok(())
}

/// Has the server check that all members have memory for the restore.
fn check_memory(server: &Address, plan: &Plan<'_>) -> anyhow::Result<()> {
    let (znodes, bytes) = (plan.counts.recreated, plan.added_bytes());
    if znodes >= CHECKED_GROWTH.0 || bytes >= CHECKED_GROWTH.1 {
        fetch(server, &format!("{}&added_znodes={znodes}&added_bytes={bytes}", command(QUOTAS)), QUOTAS)?;
    }
    Ok(())
}

fn command(path: &str) -> String {
    format!("restore_path?path={}", form_urlencoded::byte_serialize(path.as_bytes()).collect::<String>())
}

fn fetch(server: &Address, query: &str, path: &str) -> anyhow::Result<Current> {
    let response = server.get(query)?.error_for_status()?;
    // ZooKeeper reports an unknown command with status 200.
    let [Some(enforces_quota), Some(allows_ttl)] =
        ["enforce_quota", "extended_types"].map(|name| response.header(name).map(|value| value == "true"))
    else {
        anyhow::bail!("{} cannot restore a subtree: it is not a Ringkeeper server of this release", server.authority);
    };
    // The response and its znodes are in memory together.
    let length: u64 = response.header("content-length").and_then(|text| text.parse().ok()).unwrap_or(0);
    ensure_available(length.saturating_mul(2))?;
    let (zxid, subtree) = subtree_file::decode(&response.bytes()?, path)?;
    Ok(Current { subtree, zxid, enforces_quota, allows_ttl })
}

/// Returns those of the reverted znodes that were created after the restore point.
fn find_newer<'a>(
    server: &Address,
    plan: &Plan<'a>,
    source: &SourceState,
    current: &Current,
    path: &str,
) -> anyhow::Result<Vec<&'a str>> {
    if plan.reverted.is_empty() {
        return Ok(Vec::new());
    }
    // The zxids of another ensemble say nothing about this one.
    let is_comparable = !source.is_newest && source.zxid <= current.zxid;
    let query = format!("{}&created_after={}", command(path), source.zxid.0);
    let newer = is_comparable.then(|| fetch(server, &query, path)).transpose()?;
    let is_newer = |path: &&str| match &newer {
        Some(newer) => newer.subtree.get(path).is_some(),
        None => source.history.is_deleted(&source.subtree, path),
    };
    Ok(plan.reverted.iter().map(|&znode| &*znode.path).filter(is_newer).collect())
}

/// Saves a subtree in the working directory, and returns the file's path.
fn save(subtree: &Subtree, zxid: Zxid, path: &str, prefix: &str) -> anyhow::Result<String> {
    let mut names = (1..=u32::MAX).map(|number| format!("{prefix}.{:016x}-{number}.subtree", zxid.0));
    let name = names.find(|name| !Path::new(name).exists()).context("no free file name")?;
    write_atomically(name.as_ref(), |file| {
        let mut out = SubtreeWriter::begin(file, path, zxid)?;
        subtree.znodes().chunks(64).try_for_each(|znodes| out.add(znodes))?;
        out.finish()
    })?;
    sync_directory(".".as_ref())?;
    Ok(display_absolute(name))
}

/// Saves the source, so that an interrupted restore can be repeated after its own writes have led to a purge.
fn save_source(source: &SourceState, path: &str) -> Option<String> {
    save(&source.subtree, source.zxid, path, "restore-source")
        .inspect(|file| {
            eprintln!("note: if the restore is interrupted, repeat it from this copy of the source: {file}")
        })
        .inspect_err(|error| eprintln!("warning: cannot copy the source, which the server may purge soon: {error:#}"))
        .ok()
}

/// Sends the changes. Returns their last transaction, if there were any.
fn apply(server: &Address, plan: &Plan<'_>, path: &str) -> anyhow::Result<Option<Zxid>> {
    let (mut batches, mut progress) = (plan.batches().peekable(), StatusLine::new());
    let (total, mut done, mut last_zxid) = (plan.change_count(), 0, None);
    while let Some(&Batch { is_acl_only, .. }) = batches.peek() {
        progress.show(&format!("restoring: {} of {total} changes", total.min(done)));
        // The batches of a request are pipelined. An ACL must not be set unless the data before it was accepted.
        let mut body = Vec::new();
        while let Some(batch) = batches.next_if(|next| body.len() < REQUEST_BYTES && next.is_acl_only == is_acl_only) {
            append_payload(&mut body, |writer| batch.write(writer));
            done += batch.znodes.len();
        }
        let response = admin_client::request(server, "POST", &command(path), Some(Body::bytes(body)), &mut |_| {})?;
        let zxid = response.error_for_status()?.json()?["last_zxid"].as_u64();
        last_zxid = Some(Zxid(zxid.context("the response has no zxid")?));
    }
    Ok(last_zxid)
}

//! `ringkeeper restore --path`: restores one subtree into a running ensemble, through its admin server.

use super::output::{display_absolute, print_result};
use super::plan::{needs_confirmation, print_and_confirm};
use super::restore::Arguments;
use super::subtree_source::{self, SourceState};
use crate::cli::admin_client::{self, Address, Body};
use crate::cli::progress::StatusLine;
use anyhow::Context as _;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::jute::append_payload;
use ringkeeper_core::subtree::{Counts, Plan, SYSTEM_PATH, Subtree, is_within};
use ringkeeper_core::tree::path::validate;
use ringkeeper_offline::backup::{Target, sync_directory};
use ringkeeper_offline::describe::utc_time;
use ringkeeper_offline::files::write_atomically;
use ringkeeper_offline::memory::ensure_available;
use ringkeeper_offline::subtree_file::{self, SubtreeWriter};
use serde_json::json;
use std::fmt::Write as _;
use std::path::Path;
use std::process::ExitCode;

/// Bytes of batches from which a request is sent.
const REQUEST_BYTES: usize = 2 << 20;
/// Changes from which a restore may cause a snapshot, after which servers purge their oldest files.
const LARGE_RESTORE_CHANGES: usize = 10_000;
/// Paths that a warning names.
const NAMED_PATHS: usize = 5;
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
    let from = arguments.from.as_deref().expect("clap requires it");
    // This small request also checks the permission and the format level, before a large source is read.
    let quotas = fetch(server, "/zookeeper/quota").context(UNCHANGED)?.subtree;
    let source = subtree_source::read(from, target, path).context(UNCHANGED)?;
    let mut current = fetch(server, path).context(UNCHANGED)?;
    let mut plan = Plan::new(&source.subtree, &current.subtree);
    if current.enforces_quota
        && let Some(root) = plan.exceeded_quota(&quotas)
    {
        anyhow::bail!(
            "{UNCHANGED}: the restore would exceed the hard quota of {root}: raise it with `ringkeeper cli setquota`"
        );
    }
    anyhow::ensure!(
        current.allows_ttl || !plan.creates_ttl_znodes(),
        "{UNCHANGED}: the subtree has TTL znodes: set extendedTypesEnabled=true on every server"
    );
    if source.zxid > current.zxid && plan.change_count() > 0 {
        eprintln!("warning: this ensemble has lower zxids than the source: reset any fencing tokens that are zxids");
    }
    let skips_prompt = arguments.yes || plan.change_count() == 0;
    print_and_confirm(&describe(&plan, &source, path), skips_prompt)?;
    if needs_confirmation(skips_prompt) {
        // Clients have kept writing for as long as the prompt was open.
        drop(plan);
        current = fetch(server, path).context(UNCHANGED)?;
        plan = Plan::new(&source.subtree, &current.subtree);
    }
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
    let Counts { recreated, reverted, unchanged, kept, ephemeral } = plan.counts;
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

fn command(path: &str) -> String {
    format!("restore_path?path={}", form_urlencoded::byte_serialize(path.as_bytes()).collect::<String>())
}

fn fetch(server: &Address, path: &str) -> anyhow::Result<Current> {
    let response = server.get(&command(path))?.error_for_status()?;
    // An older server reports an unknown command with status 200.
    let [Some(enforces_quota), Some(allows_ttl)] =
        ["enforce_quota", "extended_types"].map(|name| response.header(name).map(|value| value == "true"))
    else {
        anyhow::bail!(
            "{} cannot restore a subtree: upgrade all servers to Ringkeeper 0.4.0 or later, and run `ringkeeper members \
             finalize`",
            server.authority
        );
    };
    // The response and its znodes are in memory together.
    let length: u64 = response.header("content-length").and_then(|text| text.parse().ok()).unwrap_or(0);
    ensure_available(length.saturating_mul(2))?;
    let (zxid, subtree) = subtree_file::decode(&response.bytes()?, path)?;
    Ok(Current { subtree, zxid, enforces_quota, allows_ttl })
}

fn describe(plan: &Plan<'_>, source: &SourceState, path: &str) -> String {
    let Counts { recreated, reverted, unchanged, kept, ephemeral } = plan.counts;
    let time = source.written_at.map(|at| format!(" of {}", utc_time(at))).unwrap_or_default();
    let mut text = format!(
        "plan: restore {path} to its state after transaction {}{time}\n\
         plan: znodes: {recreated} recreated, {reverted} reverted, {unchanged} unchanged, {kept} newer ones kept, \
         {ephemeral} ephemeral ones not restored\n\
         plan: no session and no other path is changed",
        source.zxid
    );
    let warnings = [
        (
            "ephemeral znodes occupy these paths, so they are skipped with all below them",
            &Vec::from_iter(plan.skipped.iter().copied()),
        ),
        (
            "these existing znodes keep their kind (persistent, container or TTL), which differs from the source",
            &plan.other_kind,
        ),
    ];
    for (warning, paths) in warnings.into_iter().filter(|(_, paths)| !paths.is_empty()) {
        let (named, others) = paths.split_at(paths.len().min(NAMED_PATHS));
        let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        let _ = write!(text, "\nwarning: {warning}: {}{more}", named.join(", "));
    }
    text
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
    while batches.peek().is_some() {
        progress.show(&format!("restoring: {} of {total} changes", total.min(done)));
        let mut body = Vec::new();
        while let Some(batch) = batches.next_if(|_| body.len() < REQUEST_BYTES) {
            append_payload(&mut body, |writer| batch.write(writer));
            done += batch.znodes.len();
        }
        let response = admin_client::request(server, "POST", &command(path), Some(Body::bytes(body)), &mut |_| {})?;
        let zxid = response.error_for_status()?.json()?["last_zxid"].as_u64();
        last_zxid = Some(Zxid(zxid.context("the response has no zxid")?));
    }
    Ok(last_zxid)
}

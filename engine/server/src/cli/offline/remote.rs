//! `ringkeeper backup --server` and `ringkeeper restore --server`: save the state of a running ensemble to a file, and restore
//! it, through its admin server.

use super::plan::{Difference, Plan, agree};
use super::{Progress, counted, tell};
use crate::cli::admin_client::{self, Address, HttpResponse};
use crate::cli::option;
use anyhow::Context as _;
use clap::{Arg, ArgMatches};
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_host::scratch::Scratch;
use ringkeeper_offline::Directories;
use ringkeeper_offline::backup::{self, BackupDir, BackupResult, BackupTooShort, Chain, Piece, Target};
use ringkeeper_offline::directories::create;
use ringkeeper_offline::source::{found, read_snapshot};
use ringkeeper_txnlog::snapshot::{snapshot_name, snapshot_zxid};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const MIB: u64 = 1 << 20;
/// HTTP status of a server that has sent a snapshot too recently.
const TOO_SOON: u16 = 429;

/// Defines the arguments that both commands have.
pub(super) fn arguments() -> [Arg; 4] {
    let server = "URL of a running server's admin server: http[s]://host:port[/commands]";
    let auth = "Credentials for `--server`: digest:user:password, ip, or x509 (with `--tls-cert`)";
    let auth = option("auth", "SCHEME:CREDENTIAL", auth).env("RINGKEEPER_AUTH").hide_env_values(true);
    let [authorities, certificate] = crate::cli::tls_arguments();
    [option("server", "URL", server), auth, authorities.requires("server"), certificate]
}

/// Returns the address of the server, if one is given.
pub(super) fn server(arguments: &ArgMatches) -> Option<anyhow::Result<Address>> {
    let url = arguments.get_one::<String>("server")?;
    let auth = arguments.get_one::<String>("auth").map(String::as_str);
    Some(Address::parse(url, auth, crate::cli::tls_given(arguments).as_ref()))
}

/// Adds to a backup, or writes the present state to a file.
pub(super) fn backup(server: &Address, arguments: &ArgMatches) -> anyhow::Result<ExitCode> {
    let json = arguments.get_flag("json");
    if let Some(into) = super::other_path(arguments, "into") {
        let mut progress = Progress::new("received:");
        let taken = grow(server, into, &mut |done| progress.say(&format!("received {} MiB", done / MIB)))?;
        drop(progress);
        return super::backup::report(&taken, into, "snapshot_received", json);
    }
    let to = super::other_path(arguments, "to").context("no destination: pass --into BACKUP_DIR or --to FILE")?;
    anyhow::ensure!(
        !BackupDir::is_one(to),
        "{} is an incremental backup directory: use --into instead of --to, or pass a file name",
        to.display()
    );
    let mut progress = Progress::new("received:");
    let mut answer = admin_client::request(server, "GET", "snapshot", None, &mut |_| {})?.or_refusal()?;
    let zxid = answer.last_zxid()?;
    let to = if to.is_dir() { to.join(snapshot_name(zxid)) } else { to.to_owned() };
    // The file gets its final name only when it is complete.
    let partial = to.with_added_extension("part");
    let mut file = create(&partial).with_context(|| partial.display().to_string())?;
    let mut say = |done: u64| progress.say(&format!("received {} MiB", done / MIB));
    let bytes = answer.save(&mut file, &mut say).with_context(|| format!("{} is not complete", partial.display()))?;
    file.sync_all()?;
    fs::rename(&partial, &to).with_context(|| to.display().to_string())?;
    drop(progress);
    tell([json!({"backup": to.display().to_string(), "zxid": zxid.to_string(), "bytes": bytes})], json)
}

/// Replaces the state of an ensemble.
pub(super) fn restore(server: &Address, arguments: &ArgMatches, target: Target) -> anyhow::Result<ExitCode> {
    let from = super::other_path(arguments, "from").context("no source: pass --from SNAPSHOT or --from BACKUP_DIR")?;
    let scratch;
    let (snapshot, wall) = if from.is_dir() {
        scratch = Scratch::new(&std::env::temp_dir(), "ringkeeper-restore")?;
        match rebuilt(from, target, scratch.path()) {
            Err(error) if error.is::<BackupTooShort>() => with_the_rest(server, from, target, scratch.path())?,
            rebuilt => rebuilt?,
        }
    } else {
        let is_newest = target == Target::Newest;
        anyhow::ensure!(
            is_newest,
            "{} is a single snapshot: --to-zxid and --to-time require a backup directory",
            from.display()
        );
        (from.to_owned(), None)
    };
    plan(server, (&snapshot, wall), from, arguments)?;
    let mut progress = Progress::new("");
    let file = File::open(&snapshot).with_context(|| snapshot.display().to_string())?;
    let size = file.metadata()?.len();
    let mut say = |done: u64| {
        let text = if done < size { "sent" } else { "the tree is being replaced; sent" };
        progress.say(&format!("{text} {} of {} MiB", done / MIB, size / MIB));
    };
    let mut answer = admin_client::request(server, "POST", "restore", Some(file), &mut say)?.or_refusal()?;
    let mut body = Vec::new();
    answer.save(&mut body, &mut |_| {})?;
    drop(progress);
    let mut told: Value = serde_json::from_slice(&body).context("the response is not valid JSON")?;
    let told = told.as_object_mut().context("the response is not a JSON object")?;
    told.retain(|name, _| name != "command" && name != "error");
    for (_, value) in told.iter_mut().filter(|(name, _)| name.ends_with("zxid")) {
        if let Some(zxid) = value.as_u64() {
            *value = Zxid(zxid).to_string().into();
        }
    }
    tell([json!({"restored": from.display().to_string()}), json!(told)], arguments.get_flag("json"))
}

/// Writes a state of a backup as a snapshot into `dir`. Returns its path, and the time of its last transaction.
fn rebuilt(from: &Path, target: Target, dir: &Path) -> anyhow::Result<(PathBuf, Option<WallMs>)> {
    let from = BackupDir::open(from)?;
    let mut restored = counted("reading:", |step| backup::rebuild(&from, target, step))?;
    super::backup::warn_of(&restored);
    let epoch = restored.tree.last_zxid().epoch();
    found(&Directories::new(dir, None), &mut restored.tree, epoch)?;
    let mut entries = fs::read_dir(dir)?.filter_map(Result::ok);
    let snapshot = entries.find(|entry| snapshot_zxid(&entry.file_name().to_string_lossy()).is_some());
    Ok((snapshot.context("no snapshot could be built from the backup")?.path(), restored.wall))
}

/// As [`rebuilt`], for a time after the end of the backup: first adds the transactions that the ensemble has since.
fn with_the_rest(
    server: &Address,
    from: &Path,
    target: Target,
    dir: &Path,
) -> anyhow::Result<(PathBuf, Option<WallMs>)> {
    let now = WallMs(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() as i64);
    let is_future = matches!(target, Target::Time(wanted) if wanted > now);
    anyhow::ensure!(!is_future, "nothing was changed: --to-time is in the future; check its date and its time zone");
    eprintln!("note: the backup ends before that time: fetching the newer transactions");
    grow_to_present(server, from).context("the backup ends before that time, and cannot be extended")?;
    match rebuilt(from, target, dir) {
        // The server has confirmed that nothing was written since.
        Err(error) if error.is::<BackupTooShort>() => rebuilt(from, Target::Newest, dir),
        rebuilt => rebuilt,
    }
}

/// Shows the consequences of a restore, and saves the present state so that a mistake can be undone. At a terminal the user must
/// confirm.
fn plan(
    server: &Address,
    (snapshot, wall): (&Path, Option<WallMs>),
    from: &Path,
    arguments: &ArgMatches,
) -> anyhow::Result<()> {
    let restored = read_snapshot(snapshot, &mut || ())?;
    let mut plan = Plan { zxid: restored.last_zxid(), wall, newest: None, undone: None };
    if arguments.get_flag("no-safety-copy") {
        eprintln!("warning: the current state is not saved, so the changes cannot be listed");
    } else {
        let kept = keep_present(server, from).context(
            "nothing was changed: cannot save the current state first (try another server, or skip this step with \
             --no-safety-copy)",
        )?;
        let present = read_snapshot(&kept, &mut || ())?;
        plan.newest = Some((present.last_zxid(), Difference::between(&present, &restored)));
        eprintln!(
            "note: the current state is saved in {}: to undo the restore, pass this file to `--from`; to do so \
             immediately, use another server",
            kept.display()
        );
    }
    agree(&plan, arguments.get_flag("yes"))
}

/// Saves the present state to a file beside the source of the restore.
fn keep_present(server: &Address, from: &Path) -> anyhow::Result<PathBuf> {
    let dir = from.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let named = |zxid: Zxid| dir.join(format!("before-restore.{:016x}", zxid.0));
    let answer = admin_client::request(server, "GET", "snapshot", None, &mut |_| {})?;
    // The backup may have used up the server's snapshot. Transactions have no such limit.
    if answer.status == TOO_SOON && from.is_dir() {
        let kept = named(grow_to_present(server, from)?);
        let scratch = Scratch::new(&std::env::temp_dir(), "ringkeeper-present")?;
        let (snapshot, _) = rebuilt(from, Target::Newest, scratch.path())?;
        let mut file = create(&kept).with_context(|| kept.display().to_string())?;
        std::io::copy(&mut File::open(snapshot)?, &mut file)
            .with_context(|| format!("{} is not complete", kept.display()))?;
        file.sync_all()?;
        return Ok(kept);
    }
    let mut answer = answer.or_refusal()?;
    let kept = named(answer.last_zxid()?);
    let mut file = create(&kept).with_context(|| kept.display().to_string())?;
    answer.save(&mut file, &mut |_| {}).with_context(|| format!("{} is not complete", kept.display()))?;
    file.sync_all()?;
    Ok(kept)
}

// Extends a backup over the network: its first snapshot and the transactions after it, as `ringkeeper backup` copies them from a
// server's own directory.

/// HTTP status of a server whose log does not reach back far enough.
const GONE: u16 = 410;

/// Begins or continues a backup.
fn grow(server: &Address, to: &Path, progress: &mut dyn FnMut(u64)) -> anyhow::Result<BackupResult> {
    let there = BackupDir::is_one(to).then(|| BackupDir::open(to)).transpose()?;
    let (before, damaged) = match there.map(|dir| dir.contents()).transpose()? {
        Some(contents) => (contents.chains.last().map(Chain::last), contents.damaged),
        None => (None, Vec::new()),
    };
    let mut answer = request_transactions(server, before.unwrap_or(Zxid::ZERO))?;
    let dir = BackupDir::open_or_begin(to, ensemble(&answer)?)?;
    let mut snapshot = None;
    if answer.status == GONE {
        let zxid = receive_snapshot(server, &dir, progress)?;
        anyhow::ensure!(
            before.is_none_or(|before| zxid > before),
            "the server is at {zxid}, behind the backup ({}): use another server, or wait until it has caught up",
            dir.path.display()
        );
        snapshot = Some(zxid);
        answer = request_transactions(server, zxid)?;
    }
    anyhow::ensure!(
        answer.status != GONE,
        "the transaction log no longer goes back to the snapshot that was just sent: try again"
    );
    let after = snapshot.or(before).unwrap_or(Zxid::ZERO);
    let piece = receive_piece(answer, &dir, after, progress)?;
    dir.reaches(piece.last)?;
    Ok(BackupResult { damaged, snapshot, before, piece })
}

/// Extends a backup until it has everything that the server has applied, and returns its last zxid. The server sends a
/// transaction only when its log records the commit, which takes a moment.
fn grow_to_present(server: &Address, to: &Path) -> anyhow::Result<Zxid> {
    const ATTEMPTS: u32 = 50;
    const PAUSE: Duration = Duration::from_millis(100);
    let stats = admin_client::request(server, "GET", "server_stats", None, &mut |_| {})?.or_refusal()?.json()?;
    let present = stats["server_stats"]["last_processed_zxid"].as_u64().map(Zxid);
    let present = present.context("the server does not report its last zxid")?;
    for _ in 0..ATTEMPTS {
        let last = grow(server, to, &mut |_| {})?.piece.last;
        if last >= present {
            return Ok(last);
        }
        std::thread::sleep(PAUSE);
    }
    anyhow::bail!("the server did not send its transactions through {present}: try another server")
}

/// Asks for the transactions after a zxid. The status [`GONE`] counts as an answer, not as an error.
fn request_transactions(server: &Address, after: Zxid) -> anyhow::Result<HttpResponse> {
    let answer = admin_client::request(server, "GET", &format!("transactions?after={after}"), None, &mut |_| {})?;
    if answer.status == GONE { Ok(answer) } else { answer.or_refusal() }
}

fn ensemble(answer: &HttpResponse) -> anyhow::Result<u64> {
    let told = answer.header("ensemble").and_then(|text| u64::from_str_radix(text, 16).ok());
    told.context("the response has no valid ensemble header")
}

fn receive_snapshot(server: &Address, dir: &BackupDir, progress: &mut dyn FnMut(u64)) -> anyhow::Result<Zxid> {
    let mut answer = admin_client::request(server, "GET", "snapshot", None, &mut |_| {})?.or_refusal()?;
    let zxid = answer.last_zxid()?;
    dir.add_snapshot(&snapshot_name(zxid), |file| answer.save(file, progress).map(drop))?;
    Ok(zxid)
}

fn receive_piece(
    mut answer: HttpResponse,
    dir: &BackupDir,
    after: Zxid,
    progress: &mut dyn FnMut(u64),
) -> anyhow::Result<Piece> {
    if answer.last_zxid()? == after {
        return Ok(Piece::nothing(after, dir.ensemble));
    }
    dir.add_piece(after, |file| answer.save(file, progress).map(drop))
}

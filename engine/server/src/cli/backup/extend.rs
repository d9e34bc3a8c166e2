//! Extends the backup that is the source of `ringkeeper restore --server`, if it ends before the state to restore.

use super::create::{keeping_owner, take_backup};
use super::download::RemoteSource;
use super::history;
use crate::cli::admin_client::Address;
use anyhow::Context as _;
use ringkeeper_offline::backup::{BackupDir, BackupTooShort, Source, Target};
use std::path::Path;

/// Reads a state of a source. If that is a backup which ends too early, first adds the transactions that the ensemble
/// has committed since then.
pub(super) fn read_or_extend<T>(
    server: &Address,
    from: &Path,
    target: Target,
    read: impl Fn(Target) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let end = || BackupDir::open(from)?.contents().map(|contents| contents.reached());
    match (read(target), target) {
        (Err(error), Target::Time(time)) if error.is::<BackupTooShort>() => {
            let is_future = time > ringkeeper_host::clock::wall();
            anyhow::ensure!(!is_future, "--to-time is in the future; check its date and its time zone");
        }
        (Err(_), Target::Zxid(zxid)) if end().is_ok_and(|end| end < zxid) => {}
        (result, _) => return result,
    }
    let too_short = format!("the backup ends before that point, with transaction {}", end()?);
    eprintln!("note: {too_short}: fetching the newer transactions");
    let extended = match history::source(server) {
        Some(mut history) => extend_from(&mut history, from),
        None => extend_from(&mut RemoteSource(server), from),
    };
    extended.with_context(|| format!("{too_short}, and cannot be extended"))?;
    read_current(target, read)
}

/// Reads a state of a backup that was just extended. A time after its end means its newest state, because the server
/// has confirmed that nothing was written since.
pub(super) fn read_current<T>(target: Target, read: impl Fn(Target) -> anyhow::Result<T>) -> anyhow::Result<T> {
    read(target).or_else(|error| if error.is::<BackupTooShort>() { read(Target::Newest) } else { Err(error) })
}

fn extend_from(source: &mut dyn Source, to: &Path) -> anyhow::Result<()> {
    keeping_owner(to, true, || take_backup(source, to, None)).map(drop)
}

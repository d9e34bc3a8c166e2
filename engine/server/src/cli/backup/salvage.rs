//! Salvages a corrupt data directory, for `ringkeeper restore`.

use crate::cli::offline::output::{print_result, written_directories};
use crate::cli::offline::target::bootstrap;
use crate::cli::offline::tree::tree_summary;
use crate::cli::progress::StatusLine;
use anyhow::Context as _;
use ringkeeper_core::ids::Zxid;
use ringkeeper_offline::Directories;
use ringkeeper_offline::source::{self, Stored, epoch_after_restore};
use ringkeeper_offline::unfinished::Unfinished;
use serde_json::json;
use std::process::ExitCode;

/// Recovers the last intact state from the directories of a server that does not start.
pub(super) fn salvage(from: &Directories, unfinished: Unfinished, json: bool) -> anyhow::Result<ExitCode> {
    let to = unfinished.directories().clone();
    let data = from.data.display().to_string();
    anyhow::ensure!(!from.in_use(), "a server is running on {data}: back it up with `ringkeeper backup` instead");
    if !from.has_log() {
        // Report a wrong path as such, and not as a missing log.
        Directories::new(&from.data, None).must_exist()?;
    }
    anyhow::ensure!(
        from.has_log(),
        "{} has no transaction log, so all writes after the last snapshot would be missing: if the server has a \
         dataLogDir, pass its zoo.cfg instead of {data}, or add --from-log-dir; if the log is lost, restore the newest \
         snap.* file in {data}",
        from.log.display()
    );
    from.must_exist()?;
    let mut progress = StatusLine::new();
    progress.show("reading");
    let Stored { mut tree, loss, epochs, uncommitted } = source::read_damaged(from).with_context(|| data.clone())?;
    anyhow::ensure!(tree.last_zxid() != Zxid::ZERO, "{data}: no transaction could be recovered");
    drop(progress);
    let epoch = epoch_after_restore(tree.last_zxid().epoch().max(epochs.accepted));
    bootstrap(unfinished, &mut tree, epoch)?;
    if let Some(end) = uncommitted {
        eprintln!("warning: {}", end.describe_included());
    }
    if let Some(loss) = &loss {
        eprintln!("warning: transactions after {} are missing: {loss}", tree.last_zxid());
    } else if epochs.has_lost_data() {
        eprintln!("warning: this server had lost data, so transactions after {} may be missing", tree.last_zxid());
    }
    let summary =
        json!({"restored": data, "into": to.data.display().to_string(), "lost": loss.map(|loss| loss.to_string())});
    print_result([summary, written_directories(to.each()), tree_summary(&tree)], json)
}

//! The record of the ensembles that a data directory has left, by which their other servers learn that they are
//! replaced.

use super::record::{self, FORMAT, Record};
use ringkeeper_config::values::parse_ensemble_id;
use ringkeeper_core::replica::Replica;
use ringkeeper_core::zab::FormerEnsembles;
use std::path::Path;
use std::{fs, io};
use tracing::warn;

const FILE: &str = "former-ensembles";

/// Passes the record to the replica, and updates it durably if the server may leave its ensemble in this run. A failure
/// is only logged, because the server may be the last one with data.
pub(crate) fn reconcile(dir: &Path, replica: &mut Replica) {
    let recorded = read(dir).unwrap_or_else(|error| {
        warn!(file = %dir.join(FILE).display(), %error, "ignoring the record of former ensembles");
        FormerEnsembles::default()
    });
    let updated = replica.look_for_successor(recorded);
    if updated != recorded
        && let Err(error) = write(dir, updated)
    {
        warn!(file = %dir.join(FILE).display(), %error, "cannot record the former ensemble: keep its other servers off");
    }
}

fn read(dir: &Path) -> io::Result<FormerEnsembles> {
    let bytes = match fs::read(dir.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(FormerEnsembles::default()),
        bytes => bytes?,
    };
    let record = Record::parse(FILE, &bytes, "").map_err(|diagnosis| io::Error::other(diagnosis.reason))?;
    Ok(FormerEnsembles(["newest", "earlier"].map(|key| record.value(key).and_then(parse_ensemble_id).unwrap_or(0))))
}

fn write(dir: &Path, FormerEnsembles([newest, earlier]): FormerEnsembles) -> io::Result<()> {
    let text = format!(
        "# The ensembles that this directory was to leave. Their other servers do not vote if they find this one.\n\
         format={FORMAT}\nnewest={newest:016x}\nearlier={earlier:016x}\n"
    );
    record::write(dir, FILE, &text)
}

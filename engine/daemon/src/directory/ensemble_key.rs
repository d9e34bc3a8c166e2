//! The file with the ensemble's key, by which the other members know this server at any address.

use super::record::{self, FORMAT, Record};
use ringkeeper_core::ids::Epochs;
use ringkeeper_core::link_rules::{EnsembleKey, Trust};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::{fs, io};
use tracing::{info, warn};

const FILE: &str = "ensemble-key";

/// Returns what the links trust at the start. An unusable file only costs time: the peers send the key again.
pub(crate) fn load_trust(dir: &Path, epochs: Epochs, lists_peers: bool) -> Trust {
    // No other server has had a part in this data, so a key may be that of an ensemble which it has left.
    if epochs.is_member() && !epochs.shared {
        return Trust::CLOSED;
    }
    let key = match read(dir) {
        Ok(key) => key,
        Err(error) => {
            warn!(file = %dir.join(FILE).display(), %error, "ignoring the ensemble's key");
            return Trust::CLOSED;
        }
    };
    if key.is_none() && epochs.shared {
        info!(
            "peers are not verified until the ensemble has a key, which the leader creates when it has found all members at their addresses, with this release"
        );
    }
    Trust::at_start(key, epochs.shared, epochs.ensemble == 0 && !lists_peers)
}

fn read(dir: &Path) -> io::Result<Option<EnsembleKey>> {
    let bytes = match fs::read(dir.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        bytes => bytes?,
    };
    let record = Record::parse(FILE, &bytes, "").map_err(|diagnosis| io::Error::other(diagnosis.reason))?;
    let key = u128::from_str_radix(record.value("key").unwrap_or_default(), 16).map_err(io::Error::other)?;
    Ok(Some(EnsembleKey(key.to_be_bytes())))
}

/// Stores keys without blocking the caller. The newest one wins.
pub(crate) struct KeyWriter {
    dir: PathBuf,
    unwritten: Arc<Mutex<Option<EnsembleKey>>>,
    /// Held during a write.
    file: Arc<Mutex<()>>,
}

impl KeyWriter {
    pub(crate) fn new(dir: PathBuf) -> KeyWriter {
        KeyWriter { dir, unwritten: Arc::default(), file: Arc::default() }
    }

    pub(crate) fn store(&self, key: EnsembleKey) {
        *self.unwritten.lock().expect("a panic aborts") = Some(key);
        let (dir, unwritten, file) = (self.dir.clone(), Arc::clone(&self.unwritten), Arc::clone(&self.file));
        let write_newest = move || {
            let _file = file.lock();
            let newest = unwritten.lock().expect("a panic aborts").take();
            if let Some(Err(error)) = newest.map(|key| write(&dir, key)) {
                warn!(file = %dir.join(FILE).display(), %error, "cannot store the ensemble's key");
            }
        };
        if let Err(error) = ringkeeper_runtime::spawn_thread("ensemble-key", write_newest) {
            warn!("cannot start a thread to store the ensemble's key: {error}");
        }
    }
}

fn write(dir: &Path, key: EnsembleKey) -> io::Result<()> {
    let text = format!(
        "# Secret: whoever has this key can copy the ensemble's data from the quorum port.\n\
         format={FORMAT}\nkey={:032x}\n",
        u128::from_be_bytes(key.0)
    );
    record::write_secret(dir, FILE, &text)
}

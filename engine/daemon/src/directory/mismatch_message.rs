//! Explains to the operator why two directories do not belong together, and what to do about it.

use super::identity::{DATA_FILE, LOG_FILE};
use super::pairing::PairMismatch;
use super::storage_dirs::StorageDirs;
use ringkeeper_config::exit::Status;
use ringkeeper_config::{Config, UnusablePath, keys};
use ringkeeper_event_loop::OnCorruption;

/// Returns the message for the operator.
pub(super) fn describe(mismatch: &PairMismatch, config: &Config, dirs: &StorageDirs) -> UnusablePath {
    let (data, log) = (dirs.data.display(), dirs.log.display());
    let loss_hint = match dirs.on_corruption {
        OnCorruption::Discard | OnCorruption::Refuse => format!(
            "run `touch {data}/initialize` to start this server empty and have it replicate everything from the others"
        ),
        OnCorruption::Standalone => "keep the remaining files, and restore a backup into new directories".to_owned(),
    };
    let mount_hint =
        |which: &str| format!("is the {which} mounted? If the missing data is permanently lost, {loss_hint}");
    let reason = match mismatch {
        PairMismatch::LogMissing => format!("has no transaction log, but {data} has the data of a server that had one"),
        PairMismatch::DataMissing => format!("has no data, but {log} has the transaction log of a server"),
        PairMismatch::NotMounted(mount_point) => {
            format!("has no data, and the disk that /etc/fstab lists for {mount_point} is not mounted")
        }
        PairMismatch::DifferentServers => format!("has a transaction log that does not belong to the data in {data}"),
        PairMismatch::OlderLog => {
            format!("has an outdated copy of the transaction log: the data in {data} has since been used without it")
        }
        PairMismatch::OlderData => {
            format!("has an outdated copy of the data: the transaction log in {log} has since been used without it")
        }
        PairMismatch::Inconsistent(reason) => {
            format!("has a transaction log that does not match the data in {data} ({reason})")
        }
        PairMismatch::Swapped => format!(
            "is swapped with dataLogDir={log}: the data or the transaction log is in the directory meant for the other"
        ),
        PairMismatch::LogWithData => format!("does not contain the transaction log, which is in {data} with the data"),
        PairMismatch::DataWithLog => format!("does not contain the data, which is in {log} with the transaction log"),
        PairMismatch::LogElsewhere => "has the data of a server but not its transaction log".to_owned(),
        PairMismatch::DataElsewhere => "has a transaction log but no data".to_owned(),
    };
    let hint = match mismatch {
        PairMismatch::LogMissing | PairMismatch::DataMissing => mount_hint("disk"),
        PairMismatch::DifferentServers
        | PairMismatch::OlderLog
        | PairMismatch::OlderData
        | PairMismatch::Inconsistent(_) => mount_hint("right disk"),
        PairMismatch::NotMounted(_) => {
            format!("is the disk mounted? To start without data anyway, create the file {data}/initialize")
        }
        PairMismatch::Swapped => "swap the two settings, or the mounts; nothing was written".to_owned(),
        PairMismatch::LogWithData => {
            format!("remove the dataLogDir setting, or first move segment.* and {LOG_FILE} from there to {log}")
        }
        PairMismatch::DataWithLog => format!("set dataDir={log} and remove the dataLogDir setting"),
        PairMismatch::LogElsewhere => format!(
            "is dataLogDir missing? Set it, or move segment.* and {LOG_FILE} from there to {data}; if the transaction log \
             is permanently lost, {loss_hint}"
        ),
        PairMismatch::DataElsewhere => format!(
            "is it a server's dataLogDir? If so, set it as dataLogDir, and set dataDir to the directory that \
             contains {DATA_FILE} or epochs"
        ),
    };
    use PairMismatch::{DifferentServers, Inconsistent, LogMissing, LogWithData, OlderLog};
    let concerns_log = matches!(mismatch, LogMissing | DifferentServers | OlderLog | Inconsistent(_) | LogWithData);
    let setting = config.settings.named(if concerns_log { &keys::DATA_LOG_DIR } else { &keys::DATA_DIR });
    UnusablePath { setting, reason, hint, status: Status::Mismatch }
}

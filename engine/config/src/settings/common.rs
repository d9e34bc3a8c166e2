//! The settings that most deployments choose. The settings page begins with them, and `--help` shows only these.

use super::key_type::Key;
use super::keys;

/// The common settings, each with a summary that fits on one line of the help.
pub static COMMON: [(&Key, &str); 20] = [
    (&keys::DATA_DIR, "Directory for snapshots and server state"),
    (&keys::DATA_LOG_DIR, "Directory for the transaction log"),
    (&keys::CLIENT_PORT, "TCP port for clients"),
    (&keys::CLIENT_PORT_ADDRESS, "Address to listen on"),
    (&keys::SECURE_CLIENT_PORT, "TCP port for TLS clients"),
    (&keys::MAX_CLIENT_CNXNS, "Connections per IP address; 0 for no limit"),
    (&keys::MAX_BUFFER, "Largest request, and so the largest znode"),
    (&keys::MEMORY_LIMIT, "Memory limit; 0 for the cgroup's or the machine's"),
    (&keys::TICK_TIME, "Base time unit for session timeouts"),
    (&keys::SUPER_DIGEST, "Password digest of the super user"),
    (&keys::LOG_DURABILITY, "When to fsync the log: always, interval:<ms> or os"),
    (&keys::PROFILE, "Whether the CPUs are shared or dedicated"),
    (&keys::WORDS_WHITELIST, "Allowed four-letter words, or *"),
    (&keys::ADMIN_PORT, "Setting it turns on metrics and admin commands"),
    (&keys::LOGGING_LEVEL, "error, warn, info, debug or trace"),
    (&keys::SERVER, "A member of the ensemble: server.1=zk1:2888:3888"),
    (&keys::SERVER_ID, "ID of this server"),
    (&keys::ENSEMBLE_NAME, "Unique name of the ensemble"),
    (&keys::RECONFIG, "Allow `ringkeeper members` to change the servers"),
    (&keys::BOOTSTRAP, "Start a new ensemble from this server"),
];

/// Returns the summary of a common setting.
pub fn summary(key: &Key) -> Option<&'static str> {
    COMMON.iter().find(|(common, _)| common.name == key.name).map(|(_, summary)| *summary)
}

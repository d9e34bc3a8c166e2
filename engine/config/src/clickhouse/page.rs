//! The section on Keeper's settings in the generated configuration reference.

use super::Loss;
use super::report::{MERGE_ATTRIBUTES, WITHOUT_EFFECT};
use std::fmt::Write as _;

const TRANSLATED: &str = "
## Settings of ClickHouse Keeper

`ringkeeper config --from-keeper` translates these settings. They are below `keeper_server` or the root element. The
result always has `keeper.compatibility=true`, and `maxClientCnxns=0` because Keeper has no limit per client address.

| In `keeper_config.xml` | Ringkeeper setting | Notes |
|---|---|---|
| `snapshot_storage_path`, `log_storage_path` | `dataDir`, `dataLogDir` | The subdirectory `ringkeeper` of each. |
| `snapshot_storage_disk`, `log_storage_disk`, `storage_path`, `path` | `dataDir`, `dataLogDir` | Fallbacks, in this order. A disk must be local. |
| `server_id`, `raft_configuration` | `server.id`, `server.N` | If an ID is too large, all servers are renumbered from 1. |
| `raft_configuration.server.can_become_leader` | `server.N` | With false, the server is an observer. |
| `raft_configuration.secure` | `sslQuorum` | Host names are not verified (`ssl.quorum.hostnameVerification`). |
| `enable_reconfiguration` | `reconfigEnabled`, `standaloneEnabled` | Only the super user may reconfigure. Keeper allows any client. |
| `interserver_listen_host` | `quorumListenOnAllIPs` | All addresses if it is not set or a wildcard. |
| `tcp_port`, `tcp_port_secure` | `clientPort`, `secureClientPort` | Without either, the client port listens on 127.0.0.1. |
| `listen_host` | `clientPortAddress`, `secureClientPortAddress`, `admin.serverAddress`, `metricsProvider.httpHost` | 127.0.0.1 if it is not set. Of several addresses, the most widely reachable is used. |
| `http_control.port`, `http_control.secure_port` | `admin.serverPort`, `admin.forceHttps` | The console is disabled. With both ports, the first accepts HTTP and HTTPS. |
| `prometheus.port` | `metricsProvider.httpPort` | Not if Keeper is embedded in `clickhouse-server`. |
| `max_connections` | `maxCnxns` | Not if Keeper is embedded in `clickhouse-server`. |
| `openSSL.server.certificateFile`, `openSSL.server.privateKeyFile`, `openSSL.server.privateKeyPassphraseHandler` | `ssl.keyStore.location`, `ssl.keyStore.keyPath`, `ssl.keyStore.password` | Also under `ssl.quorum.`, as are the next three rows. The files are reloaded when they change. |
| `openSSL.server.caConfig`, `openSSL.client.caConfig` | `ssl.trustStore.location` | Must be a file. The second applies only between servers. |
| `openSSL.server.verificationMode` | `ssl.clientAuth` | `strict` becomes `need`; `relaxed` and `once` become `want`. |
| `openSSL.server.disableProtocols`, `openSSL.server.requireTLSv1_3`, `openSSL.server.cipherList`, `openSSL.server.cipherSuites` | `ssl.enabledProtocols`, `ssl.ciphersuites` | Cipher suites must be listed by name. |
| `coordination_settings.min_session_timeout_ms`, `coordination_settings.session_timeout_ms` | `minSessionTimeout`, `maxSessionTimeout` | Keeper's defaults are 10 s and 100 s. |
| `coordination_settings.max_request_size` | `jute.maxbuffer` | At most 32 MiB, which also replaces Keeper's default of no limit. |
| `max_memory_usage_soft_limit`, `max_memory_usage_soft_limit_ratio` | `memory.limit.bytes`, `memory.refuse.percent` | Writes are rejected from 90% of `memory.limit.bytes`. |
| `coordination_settings.force_sync` | `forceSync` | |
| `coordination_settings.snapshot_distance`, `coordination_settings.snapshots_to_keep` | `snapCount`, `autopurge.snapRetainCount` | |
| `four_letter_word_allow_list`, `four_letter_word_white_list` | `4lw.commands.whitelist` | Keeper's default list if neither is set. `*` includes `csnp`, `rqld` and `ydld`. |
| `placement.availability_zone`, `availability_zone` | `keeper.availabilityZone` | |
| `superdigest` | `DigestAuthenticationProvider.superDigest` | |
";

const LOSSES: &str = "
The conversion fails if a protection would be lost, unless `--accept-loss NAME` accepts the loss:

| Name | Effect of accepting it |
|---|---|
";

pub fn section() -> String {
    let mut page = TRANSLATED.to_owned();
    page.push_str("\nEvery other element or attribute gets a warning, except for these, which have no effect:\n\n");
    for path in WITHOUT_EFFECT {
        let _ = writeln!(page, "- `{}`", path.strip_prefix("keeper_server.").unwrap_or(path));
    }
    let _ = writeln!(page, "- once the files are merged, the attributes `{}`", MERGE_ATTRIBUTES.join("`, `"));
    page.push_str(LOSSES);
    for loss in Loss::ALL {
        let _ = writeln!(page, "| `{}` | {}. |", loss.name(), loss.effect());
    }
    page
}

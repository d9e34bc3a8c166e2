//! The table of ZooKeeper's settings that Ringkeeper does not implement. Most are ignored with a warning. Some are
//! rejected, because ignoring them would mislead or weaken security. Two rows affect other settings, and have
//! accessors here.

use super::Settings;
use super::key_type::{Group, Key};

const PROVIDER_PACKAGE: &str = "org.apache.zookeeper.server.auth.";
const REVERSE_DNS: &str = "ssl.allowReverseDnsLookup";

/// Returns true if the configuration names ZooKeeper's class for this scheme. With the class for SASL, ACLs may name
/// SASL users even if no client can authenticate.
pub(crate) fn has_provider(settings: &Settings, scheme: &str) -> bool {
    let family = KEYS.iter().find(|key| key.name == "authProvider.").expect("the table has this family");
    let class = format!("{PROVIDER_PACKAGE}{scheme}AuthenticationProvider");
    settings.members(family).any(|setting| setting.value == class)
}

/// Returns the setting that lets client certificates match the name of the client's address, if it is on.
pub(crate) fn reverse_dns(settings: &Settings) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.name == REVERSE_DNS).filter(|key| settings.is_on(key))
}

// Explanations that several rows share.

const JAVA_THREADS: &str = "it tunes threads and queues of the Java server";
const JAVA_BATCH: &str = "batching is automatic; see log.batch.max.bytes and log.batch.max.delay.us";
const JVM: &str = "there is no JVM to monitor";
const FILE_FORMAT: &str = "it applies to ZooKeeper's file format";
const RESPONSE_CACHE: &str = "there is no such cache";
const WATCH_MANAGER: &str = "there is one watch manager, without lazy cleanup";
pub(crate) const HEARTBEATS: &str = "failed or slow peers are detected by heartbeats; see ensemble.heartbeat.ms, \
    ensemble.silence.min.ms and ensemble.silence.max.ms";
const ONE_PORT: &str = "elections use the existing connections on the quorum port";
const CATCHING_UP: &str = "a lagging server catches up from the transaction log, unless the log is incomplete or a \
                           snapshot is cheaper; see ensemble.history.bytes";
const OBSERVERS: &str = "observers always write a transaction log and snapshots";
const JAVA_TLS: &str = "it selects Java's TLS provider";
/// The families with this reason make an unknown name a warning even on the command line, as scripts expect.
const UNKNOWN_TLS: &str = "it is not a known setting";
const KERBEROS: &str = "tickets are verified with the keytab, which needs no renewal";
const ADMIN: &str = "the admin server always uses HTTP/1.1, and takes the client address from the connection";
const THROTTLE: &str = "the server applies backpressure by not reading excess requests, so none becomes stale in a \
                        queue; see globalOutstandingLimit";
const CLIENTS: &str = "it is a client-side setting";
const LOGGING: &str = "it configures Java's logging; see logging.level";
const OBSOLETE: &str = "ZooKeeper 3.4 and later do not read it either";
const TOKENS: &str = "connections are throttled only by a token bucket; see connection_throttle_tokens";

const fn text(name: &'static str) -> Key {
    Key::text(name, Group::Other)
}

const fn ensemble(name: &'static str) -> Key {
    Key::text(name, Group::Ensemble)
}

const fn off_by_default(name: &'static str) -> Key {
    Key::bool(name, Group::Other, "false")
}

const fn on_by_default(name: &'static str) -> Key {
    Key::bool(name, Group::Other, "true")
}

/// Rows of the table, in the order of the documentation.
pub static KEYS: &[Key] = &[
    // Ensemble
    Key::bool("syncEnabled", Group::Ensemble, "true").no_effect(OBSERVERS),
    Key::bool("observer.syncEnabled", Group::Ensemble, "true").no_effect(OBSERVERS),
    ensemble("electionAlg").or("3").no_effect("there is only one election algorithm"),
    ensemble("connectToLearnerMasterLimit").no_effect("servers stay connected, whichever is the leader"),
    ensemble("multiAddress.")
        .prefix()
        .no_effect("multiple addresses in a server.N entry (separated by |) are always enabled"),
    ensemble("cnxTimeout").no_effect(HEARTBEATS),
    ensemble("electionPortBindRetry").no_effect(ONE_PORT),
    ensemble("quorumCnxnTimeoutMs").no_effect(HEARTBEATS),
    ensemble("commitLogCount").no_effect(CATCHING_UP),
    ensemble("snapshotSizeFactor").no_effect(CATCHING_UP),
    ensemble("forceSnapshotSync").no_effect("it is for tests of the Java server"),
    ensemble("leaderConnectDelayDuringRetryMs").no_effect(HEARTBEATS),
    ensemble("leader.").prefix().no_effect(JAVA_THREADS),
    ensemble("learner.").prefix().no_effect(JAVA_THREADS),
    ensemble("observer.").prefix().no_effect(JAVA_THREADS),
    ensemble("observerMaster.").prefix().no_effect(CATCHING_UP),
    ensemble("follower.").prefix().no_effect(JAVA_THREADS),
    ensemble("fastleader.").prefix().no_effect(HEARTBEATS),
    ensemble("quorum.cnxn.threads.size").no_effect(JAVA_THREADS),
    // TLS
    off_by_default("ssl.quorum.allowReverseDnsLookup")
        .no_effect("server certificates are matched against the hosts in the server.N entries"),
    text("ssl.quorum.context.supplier.class")
        .rejected("it names a Java class, whose trust rules Ringkeeper cannot apply"),
    text("ssl.quorum.").prefix().no_effect(UNKNOWN_TLS),
    off_by_default(REVERSE_DNS).no_effect(
        "only IP addresses in client certificates are matched. Together with ssl.clientHostnameVerification, it is an \
         error",
    ),
    text("ssl.authProvider").or("x509").rejected(
        "certificates are verified only against the trust store, so clients \
          that a custom provider rejects would be accepted",
    ),
    text("ssl.context.supplier.class").rejected("it names a Java class, whose trust rules Ringkeeper cannot apply"),
    on_by_default("ssl.hostnameVerification")
        .no_effect("it is a client-side setting: clients verify the server's host name"),
    text("ssl.handshakeDetectionTimeoutMillis").no_effect("see ssl.handshake.timeout.ms"),
    text("ssl.").prefix().no_effect(UNKNOWN_TLS),
    text("ssl.sslProvider").no_effect(JAVA_TLS),
    on_by_default("fips-mode").no_effect(JAVA_TLS),
    text("netty.").prefix().no_effect(JAVA_THREADS),
    // SASL and other identities
    text("quorum.auth.").prefix().no_effect(OBSOLETE),
    text("authProvider.x509").or("org.apache.zookeeper.server.auth.X509AuthenticationProvider").rejected(
        "only the built-in x509 provider is supported, so the access decisions of a custom provider would not apply",
    ),
    text("authProvider.").prefix().rejected(
        "only the schemes world, auth, digest, ensemble, ip, sasl and x509 are \
          supported, so the access decisions of a custom provider would not apply",
    ),
    text("requireKerberosConfig").no_effect(KERBEROS),
    text("kinit").no_effect(KERBEROS),
    off_by_default("kerberos.canonicalizeHostNames").no_effect(
        "a server's principal must have the host name in its server.N entry; write the canonical names there",
    ),
    text("kerberos.").prefix().no_effect(KERBEROS),
    text("jaasLoginRenew").no_effect(KERBEROS),
    off_by_default("IPAuthenticationProvider.usexforwardedfor").planned(ADMIN),
    off_by_default("enableEagerACLCheck").planned(
        "ACLs are checked when the leader orders a request, which has the \
                    same result as an eager check but happens later",
    ),
    text("audit.impl.class").no_effect("it names a Java class"),
    // Log and snapshots
    text("preAllocSize").no_effect("transaction log segments have a fixed size; see log.segment.bytes"),
    text("txnLogSizeLimitInKb").no_effect("transaction log segments have a fixed size; see log.segment.bytes"),
    text("flushDelay").no_effect(JAVA_BATCH),
    text("maxBatchSize").no_effect(JAVA_BATCH),
    text("maxWriteQueuePollTime").no_effect(JAVA_BATCH),
    text("snapshot.compression.method").no_effect("snapshots are always compressed with zstd; see snapshot.zstd.level"),
    text("snapshot.trust.empty").no_effect(FILE_FORMAT),
    text("digest.enabled").no_effect("the tree's digest is always maintained"),
    text("closeSessionTxn.enabled").no_effect(FILE_FORMAT),
    text("serializeLastProcessedZxid.enabled").no_effect(FILE_FORMAT),
    off_by_default("emulate353TTLNodes")
        .no_effect("it applies only to TTL znodes that ZooKeeper 3.5.3 wrote, which are not supported"),
    text("testingonly.initialZxid").no_effect("it is for tests of the Java server"),
    text("test.allowDiscontinuousProposals").no_effect("it is for tests of the Java server"),
    // Limits and throttles
    text("multiRead.maxOps").no_effect("only jute.maxbuffer limits the number of operations in a multiRead"),
    text("multiRead.maxResponseBytes").no_effect("all responses have the same limit; see connection.unsent.bytes"),
    text("jute.maxbuffer.extrasize").no_effect("it is for reading ZooKeeper's own files"),
    text("request_throttle_").prefix().no_effect(THROTTLE),
    text("request_stale_").prefix().no_effect(THROTTLE),
    text("request_throttler.").prefix().no_effect(THROTTLE),
    text("throttled_op_wait_time").no_effect(THROTTLE),
    text("connection_throttle_").prefix().no_effect(TOKENS),
    off_by_default("tcpKeepAlive").no_effect("heartbeats detect dead connections between servers"),
    // Internals of the Java server
    text("maxResponseCacheSize").no_effect(RESPONSE_CACHE),
    text("maxGetChildrenResponseCacheSize").no_effect(RESPONSE_CACHE),
    text("watchManagerName").no_effect(WATCH_MANAGER),
    text("watcherClean").prefix().no_effect(WATCH_MANAGER),
    text("maxInProcessingDeadWatchers").no_effect(WATCH_MANAGER),
    text("bitHashCacheSize").no_effect(WATCH_MANAGER),
    text("nio.").prefix().no_effect(JAVA_THREADS),
    text("commitProcessor.").prefix().no_effect(JAVA_THREADS),
    text("forward_learner_requests_to_commit_processor_disabled").no_effect(JAVA_THREADS),
    text("serverCnxnFactory").no_effect("it names a Java class"),
    text("intBufferStartingSizeBytes").no_effect(JAVA_THREADS),
    text("jvm.pause.").prefix().no_effect(JVM),
    text("pathStats.").prefix().no_effect("ZooKeeper's per-path statistics are not implemented"),
    text("messageTracker.").prefix().no_effect("Ringkeeper keeps no buffer of past quorum messages"),
    text("globalSessionMetrics").no_effect("all sessions are counted"),
    // Settings of clients and of log files that appear in server configurations
    text("client.secure").no_effect(CLIENTS),
    text("clientCnxnSocket").no_effect(CLIENTS),
    text("disableAutoWatchReset").no_effect(CLIENTS),
    text("hostProvider.").prefix().no_effect(CLIENTS),
    text("request.timeout").no_effect(CLIENTS),
    text("sasl.client").prefix().no_effect(CLIENTS),
    text("server.principal").no_effect(CLIENTS),
    text("shuffleDnsResponse").no_effect(CLIENTS),
    text("auditlog.").prefix().no_effect(LOGGING),
    text("console.threshold").no_effect(LOGGING),
    text("jmx.log4j.").prefix().no_effect(LOGGING),
    text("log.dir").no_effect(LOGGING),
    text("log.file").no_effect(LOGGING),
    text("log.maxbackupindex").no_effect(LOGGING),
    text("log.maxfilesize").no_effect(LOGGING),
    text("log.threshold").no_effect(LOGGING),
    text("root.logger").no_effect(LOGGING),
    text("tracelog.").prefix().no_effect(LOGGING),
    text("failLimit").no_effect(OBSOLETE),
    text("requireClientAuthScheme").no_effect(OBSOLETE),
    text("serverCnxnSocket").no_effect(OBSOLETE),
    text("traceFile").no_effect(OBSOLETE),
    // Operations
    text("admin.").prefix().planned(ADMIN),
    text("metricsProvider.exportJvmInfo").no_effect(JVM),
    text("metricsProvider.numWorkerThreads").no_effect(JAVA_THREADS),
    text("metricsProvider.maxQueueSize").no_effect(JAVA_THREADS),
    text("metricsProvider.workerShutdownTimeoutMs").no_effect(JAVA_THREADS),
    text("metricsProvider.httpVersion").no_effect("metrics are always served over HTTP/1.1"),
    text("metricsProvider.prometheusMetricsSummaryRotateIntervalSeconds")
        .no_effect("the time window of quantiles is fixed"),
    text("metricsProvider.ssl.").prefix().no_effect(UNKNOWN_TLS),
    text("metricsProvider.").prefix().no_effect("ZooKeeper's Prometheus provider does not read it either"),
];

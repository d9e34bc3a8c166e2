//! How this server treats the settings of ZooKeeper that it does not implement.

use super::key_type::{Group, Key};
use super::settings::Settings;
#[cfg(test)]
pub(super) use ringkeeper_core::zookeeper_settings::names;
pub(super) use ringkeeper_core::zookeeper_settings::{Place, Takes, find};

/// Returns true if the configuration names ZooKeeper's class for this scheme. With the class for SASL, access lists may name SASL
/// users even if no client can log in.
pub(super) fn has_provider(settings: &Settings, scheme: &str) -> bool {
    let family = KEYS.iter().find(|key| key.name == "authProvider.").expect("it is in the table");
    let class = format!("{PROVIDERS}{scheme}AuthenticationProvider");
    settings.members(family).any(|setting| setting.value == class)
}

// Known settings of ZooKeeper that have no effect here: for good, or until a later version supports them. The server refuses some
// of them, because to ignore them would mislead or weaken security.

const JAVA_THREADS: &str = "it tunes threads and queues of the Java server, which Ringkeeper does not have";
const JAVA_BATCH: &str = "the log batches by itself; see log.batch.max.bytes and log.batch.max.delay.us";
const JVM: &str = "there is no Java virtual machine to watch";
const OWN_FILES: &str = "it describes the Java server's files; Ringkeeper has its own format";
const OWN_CACHE: &str = "replies are encoded without a cache";
const OWN_WATCHES: &str = "there is one watch table, without lazy cleaning";
pub(super) const HEARTBEATS: &str = "a dead or slow peer is found by heartbeats; see ensemble.heartbeat.ms, ensemble.silence.min.ms and ensemble.silence.max.ms";
const ONE_PORT: &str = "elections go through the quorum port, over the connections that are there anyway";
const CATCHING_UP: &str = "a server gets what it missed as long as the log has it and a snapshot would not be cheaper; see ensemble.history.bytes";
const OBSERVERS: &str = "an observer keeps a log and snapshots, as by default in ZooKeeper";
const JAVA_TLS: &str = "it concerns Java's TLS";
const KERBEROS: &str = "tickets are read with the key in the key table, which is never renewed";
const PROVIDERS: &str = "org.apache.zookeeper.server.auth.";
const ADMIN: &str = "requests are answered as HTTP/1.1, and addresses are those of connections";
const THROTTLE: &str = "requests that are too many wait with their clients, unread, and none grows stale in the server; see globalOutstandingLimit";
const CLIENTS: &str = "it is a setting of clients";
const LOGGING: &str = "it is for the log files of the Java server; see logging.level";
const NOBODYS: &str = "no ZooKeeper from 3.4 on reads it";
const TOKENS: &str = "connections are throttled by tokens alone; see connection_throttle_tokens";

const fn text(name: &'static str) -> Key {
    Key::text(name, Group::Other)
}

const fn ensemble(name: &'static str) -> Key {
    Key::text(name, Group::Ensemble)
}

const fn off_by_default(name: &'static str) -> Key {
    Key::bool(name, Group::Other, "false")
}

/// Rows of the table, in the order of the documentation.
pub static KEYS: &[Key] = &[
    // Ensemble
    Key::bool("syncEnabled", Group::Ensemble, "true").no_effect(OBSERVERS),
    Key::bool("observer.syncEnabled", Group::Ensemble, "true").no_effect(OBSERVERS),
    ensemble("electionAlg").or("3").no_effect("there is one way to elect a leader"),
    ensemble("connectToLearnerMasterLimit").no_effect("servers are connected to each other all the time, whoever leads"),
    ensemble("multiAddress.").for_all().no_effect("addresses behind | in a server line are used without a switch"),
    ensemble("cnxTimeout").no_effect(HEARTBEATS),
    ensemble("electionPortBindRetry").no_effect(ONE_PORT),
    ensemble("quorumCnxnTimeoutMs").no_effect(HEARTBEATS),
    ensemble("commitLogCount").no_effect(CATCHING_UP),
    ensemble("snapshotSizeFactor").no_effect(CATCHING_UP),
    ensemble("forceSnapshotSync").no_effect("it is for tests of the Java server"),
    ensemble("leaderConnectDelayDuringRetryMs").no_effect(HEARTBEATS),
    ensemble("leader.").for_all().no_effect(JAVA_THREADS),
    ensemble("learner.").for_all().no_effect(JAVA_THREADS),
    ensemble("observer.").for_all().no_effect(JAVA_THREADS),
    ensemble("observerMaster.").for_all().no_effect(CATCHING_UP),
    ensemble("follower.").for_all().no_effect(JAVA_THREADS),
    ensemble("fastleader.").for_all().no_effect(HEARTBEATS),
    ensemble("quorum.cnxn.threads.size").no_effect(JAVA_THREADS),
    // TLS
    off_by_default("ssl.quorum.allowReverseDnsLookup").no_effect("certificates of servers are compared with the hosts in the server lines"),
    text("ssl.quorum.context.supplier.class").refused("it names a Java class, and whom that class trusts is not known here"),
    text("ssl.quorum.").for_all().no_effect(JAVA_TLS),
    off_by_default("ssl.allowReverseDnsLookup").refused("only addresses in certificates are compared, which is stricter: clients whose certificates have names would be turned away"),
    text("ssl.authProvider").or("x509").refused("certificates are checked by the trust store alone; clients that another provider keeps away would be admitted"),
    text("ssl.context.supplier.class").refused("it names a Java class, and whom that class trusts is not known here"),
    off_by_default("ssl.hostnameVerification").or("true").no_effect("it is for whoever connects: clients check the server's name"),
    text("ssl.handshakeDetectionTimeoutMillis").no_effect("see ssl.handshake.timeout.ms"),
    text("ssl.").for_all().no_effect(JAVA_TLS),
    off_by_default("fips-mode").or("true").no_effect("it selects Java's TLS provider"),
    text("netty.").for_all().no_effect(JAVA_THREADS),
    // SASL and other identities
    text("quorum.auth.").for_all().no_effect(NOBODYS),
    text("authProvider.x509").or("org.apache.zookeeper.server.auth.X509AuthenticationProvider").refused("only the subject of a certificate is an identity; access granted or refused by another provider would be lost"),
    text("authProvider.").for_all().refused("only the schemes world, auth, digest, ensemble, ip, sasl and x509 are available; access granted or refused by another provider would be lost"),
    text("requireKerberosConfig").no_effect(KERBEROS),
    text("kinit").no_effect(KERBEROS),
    text("kerberos.").for_all().no_effect(KERBEROS),
    text("jaasLoginRenew").no_effect(KERBEROS),
    off_by_default("IPAuthenticationProvider.usexforwardedfor").planned(ADMIN),
    off_by_default("enableEagerACLCheck").planned("ACLs are checked when a request is ordered, with the same result but later than in an ensemble with eager checks"),
    text("audit.impl.class").no_effect("it names a Java class"),
    // Log and snapshots
    text("preAllocSize").no_effect("log files have a fixed size; see log.segment.bytes"),
    text("txnLogSizeLimitInKb").no_effect("log files have a fixed size; see log.segment.bytes"),
    text("flushDelay").no_effect(JAVA_BATCH),
    text("maxBatchSize").no_effect(JAVA_BATCH),
    text("maxWriteQueuePollTime").no_effect(JAVA_BATCH),
    text("snapshot.compression.method").no_effect("snapshots are always compressed with zstd; see snapshot.zstd.level"),
    text("snapshot.trust.empty").no_effect(OWN_FILES),
    text("digest.enabled").no_effect("the digest of the tree is always kept"),
    text("closeSessionTxn.enabled").no_effect(OWN_FILES),
    text("serializeLastProcessedZxid.enabled").no_effect(OWN_FILES),
    text("db.autocreate").or("true").planned("an empty directory always starts an empty tree"),
    off_by_default("emulate353TTLNodes").refused("the ids of ZooKeeper 3.5.3's nodes with a time to live are not known here"),
    text("testingonly.initialZxid").no_effect("it is for tests of the Java server"),
    // Limits and throttles
    text("jute.maxbuffer.extrasize").no_effect("it is slack for reading the Java server's own files"),
    text("request_throttle_").for_all().no_effect(THROTTLE),
    text("request_stale_").for_all().no_effect(THROTTLE),
    text("request_throttler.").for_all().no_effect(THROTTLE),
    text("throttled_op_wait_time").no_effect(THROTTLE),
    text("connection_throttle_").for_all().no_effect(TOKENS),
    off_by_default("tcpKeepAlive").no_effect("heartbeats find dead connections between servers"),
    // Internals of the Java server
    text("maxResponseCacheSize").no_effect(OWN_CACHE),
    text("maxGetChildrenResponseCacheSize").no_effect(OWN_CACHE),
    text("watchManagerName").no_effect(OWN_WATCHES),
    text("watcherClean").for_all().no_effect(OWN_WATCHES),
    text("maxInProcessingDeadWatchers").no_effect(OWN_WATCHES),
    text("bitHashCacheSize").no_effect(OWN_WATCHES),
    text("nio.").for_all().no_effect(JAVA_THREADS),
    text("commitProcessor.").for_all().no_effect(JAVA_THREADS),
    text("forward_learner_requests_to_commit_processor_disabled").no_effect(JAVA_THREADS),
    text("serverCnxnFactory").no_effect("it names a Java class"),
    text("intBufferStartingSizeBytes").no_effect(JAVA_THREADS),
    text("jvm.pause.").for_all().no_effect(JVM),
    text("pathStats.").for_all().no_effect("there are no statistics by path"),
    text("messageTracker.").for_all().no_effect("there is no ring of past messages"),
    text("globalSessionMetrics").no_effect("all sessions are counted"),
    // Settings of clients and of log files that appear in server configurations
    text("client.secure").no_effect(CLIENTS),
    text("clientCnxnSocket").no_effect(CLIENTS),
    text("disableAutoWatchReset").no_effect(CLIENTS),
    text("hostProvider.").for_all().no_effect(CLIENTS),
    text("request.timeout").no_effect(CLIENTS),
    text("sasl.client").for_all().no_effect(CLIENTS),
    text("server.principal").no_effect(CLIENTS),
    text("shuffleDnsResponse").no_effect(CLIENTS),
    text("auditlog.").for_all().no_effect(LOGGING),
    text("console.threshold").no_effect(LOGGING),
    text("jmx.log4j.").for_all().no_effect(LOGGING),
    text("log.dir").no_effect(LOGGING),
    text("log.file").no_effect(LOGGING),
    text("log.maxbackupindex").no_effect(LOGGING),
    text("log.maxfilesize").no_effect(LOGGING),
    text("log.threshold").no_effect(LOGGING),
    text("root.logger").no_effect(LOGGING),
    text("tracelog.").for_all().no_effect(LOGGING),
    text("failLimit").no_effect(NOBODYS),
    text("requireClientAuthScheme").no_effect(NOBODYS),
    text("serverCnxnSocket").no_effect(NOBODYS),
    text("traceFile").no_effect(NOBODYS),
    // Operations
    text("admin.").for_all().planned(ADMIN),
    text("metricsProvider.exportJvmInfo").no_effect(JVM),
    text("metricsProvider.numWorkerThreads").no_effect(JAVA_THREADS),
    text("metricsProvider.maxQueueSize").no_effect(JAVA_THREADS),
    text("metricsProvider.workerShutdownTimeoutMs").no_effect(JAVA_THREADS),
    text("metricsProvider.").for_all().no_effect(JAVA_TLS),
];

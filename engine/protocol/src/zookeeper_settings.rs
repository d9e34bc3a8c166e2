//! Lists every setting that ZooKeeper servers from 3.4 to 3.10 read, with where ZooKeeper looks for it and the way it
//! reads the value.
//!
//! The names are from `QuorumPeerConfig` and from all code that reads a Java system property.

use SettingLocation::{Any, Bare, File, Property};
use ValueSyntax::{AnyRadix, Decimal, LenientBool, StrictBool, Text, Word};

/// Where ZooKeeper looks for a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SettingLocation {
    /// Only in `zoo.cfg`.
    File,
    /// In the file, or as the system property `zookeeper.NAME`.
    Property,
    /// Only as the system property NAME, without `zookeeper.`.
    Bare,
    /// In the file, or as either system property.
    Any,
}

/// Way in which ZooKeeper reads a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueSyntax {
    /// Any text.
    Text,
    /// A decimal number.
    Decimal,
    /// A number as `Integer.getInteger` reads it: decimal, hexadecimal after `0x` or `#`, octal after `0`.
    AnyRadix,
    /// `true` or `false` in any case, and nothing else.
    StrictBool,
    /// `true` in any case switches the setting on; every other word switches it off.
    LenientBool,
    /// Only this word, in lower case, has an effect; every other word means the default.
    Word(&'static str),
}

/// The names by location and syntax. `N` stands for a number or a name that the administrator chooses.
#[rustfmt::skip]
static NAMES: &[(SettingLocation, ValueSyntax, &[&str])] = &[
    (File, Text, &[
        "dataDir", "dataLogDir", "clientPortAddress", "secureClientPortAddress", "dynamicConfigFile", "peerType",
        "oraclePath", "server.N", "group.N", "weight.N", "quorum.auth.kerberos.servicePrincipal",
        "quorum.auth.learner.saslLoginContext", "quorum.auth.server.saslLoginContext", "metricsProvider.className",
        "metricsProvider.httpHost", "metricsProvider.ssl.keyStore.location", "metricsProvider.ssl.keyStore.password",
        "metricsProvider.ssl.keyStore.type", "metricsProvider.ssl.trustStore.location",
        "metricsProvider.ssl.trustStore.password", "metricsProvider.ssl.trustStore.type",
        "metricsProvider.ssl.enabledProtocols", "metricsProvider.ssl.ciphersuites",
    ]),
    (File, Decimal, &[
        "clientPort", "secureClientPort", "observerMasterPort", "clientPortListenBacklog", "tickTime", "maxClientCnxns",
        "minSessionTimeout", "maxSessionTimeout", "initLimit", "syncLimit", "connectToLearnerMasterLimit",
        "electionAlg", "autopurge.snapRetainCount", "autopurge.purgeInterval", "quorum.cnxn.threads.size",
        "jvm.pause.info-threshold.ms", "jvm.pause.warn-threshold.ms", "jvm.pause.sleep.time.ms",
        "metricsProvider.httpPort", "metricsProvider.httpsPort", "metricsProvider.numWorkerThreads",
        "metricsProvider.maxQueueSize", "metricsProvider.workerShutdownTimeoutMs", "metricsProvider.httpVersion",
        "metricsProvider.prometheusMetricsSummaryRotateIntervalSeconds",
    ]),
    (File, StrictBool, &[
        "localSessionsEnabled", "localSessionsUpgradingEnabled", "quorumListenOnAllIPs", "syncEnabled",
        "standaloneEnabled", "reconfigEnabled", "sslQuorum", "portUnification", "sslQuorumReloadCertFiles",
        "quorum.auth.enableSasl", "quorum.auth.serverRequireSasl", "quorum.auth.learnerRequireSasl",
        "jvm.pause.monitor",
    ]),
    (File, LenientBool, &[
        "metricsProvider.exportJvmInfo", "metricsProvider.ssl.need.client.auth", "metricsProvider.ssl.want.client.auth",
    ]),
    (Property, Text, &[
        "4lw.commands.whitelist", "admin.commandURL", "admin.serverAddress", "audit.impl.class", "authProvider.N",
        "commitLogCount", "cnxTimeout", "DigestAuthenticationProvider.digestAlg",
        "DigestAuthenticationProvider.superDigest", "enforce.auth.schemes", "ensembleAuthName", "kinit",
        "letAnySaslUserDoX", "pathStats.sampleRate", "preAllocSize", "sasl.serverconfig",
        "SASLAuthenticationProvider.superPassword", "security.auth_to_local", "server.realm", "serverCnxnFactory",
        "snapshot.compression.method", "snapshotSizeFactor", "superUser", "testingonly.initialZxid", "watchManagerName",
        "X509AuthenticationProvider.superUser", "ssl.authProvider", "ssl.sslProvider", "ssl.protocol",
        "ssl.enabledProtocols", "ssl.ciphersuites", "ssl.clientAuth", "ssl.context.supplier.class",
        "ssl.keyStore.location", "ssl.keyStore.password", "ssl.keyStore.passwordPath", "ssl.keyStore.type",
        "ssl.trustStore.location", "ssl.trustStore.password", "ssl.trustStore.passwordPath", "ssl.trustStore.type",
        "ssl.quorum.protocol", "ssl.quorum.enabledProtocols", "ssl.quorum.ciphersuites", "ssl.quorum.clientAuth",
        "ssl.quorum.context.supplier.class", "ssl.quorum.keyStore.location", "ssl.quorum.keyStore.password",
        "ssl.quorum.keyStore.passwordPath", "ssl.quorum.keyStore.type", "ssl.quorum.trustStore.location",
        "ssl.quorum.trustStore.password", "ssl.quorum.trustStore.passwordPath", "ssl.quorum.trustStore.type",
        "ssl.client.keyStore.location", "ssl.client.keyStore.password", "ssl.client.keyStore.passwordPath",
        "ssl.client.keyStore.type", "ssl.server.trustStore.location", "ssl.server.trustStore.password",
        "ssl.server.trustStore.passwordPath", "ssl.server.trustStore.type", "ssl.quorum.client.keyStore.location",
        "ssl.quorum.client.keyStore.password", "ssl.quorum.client.keyStore.passwordPath",
        "ssl.quorum.client.keyStore.type", "ssl.quorum.server.trustStore.location",
        "ssl.quorum.server.trustStore.password", "ssl.quorum.server.trustStore.passwordPath",
        "ssl.quorum.server.trustStore.type", "connection_throttle_drop_increase", "connection_throttle_drop_decrease",
        "connection_throttle_decrease_ratio",
    ]),
    (Property, Decimal, &[
        "admin.rateLimiterIntervalInMS", "multiAddress.reachabilityCheckTimeoutMs",
        "ssl.handshakeDetectionTimeoutMillis", "ssl.quorum.handshakeDetectionTimeoutMillis",
    ]),
    (Property, AnyRadix, &[
        "admin.httpVersion", "admin.idleTimeout", "admin.serverPort", "bitHashCacheSize",
        "commitProcessor.maxCommitBatchSize", "commitProcessor.maxReadBatchSize", "commitProcessor.numWorkerThreads",
        "commitProcessor.shutdownTimeout", "connection_throttle_fill_count", "connection_throttle_fill_time",
        "connection_throttle_freeze_time", "connection_throttle_global_session_weight",
        "connection_throttle_local_session_weight", "connection_throttle_renew_session_weight",
        "connection_throttle_tokens", "electionPortBindRetry", "fastleader.maxNotificationInterval",
        "fastleader.minNotificationInterval", "flushDelay", "globalOutstandingLimit", "intBufferStartingSizeBytes",
        "jute.maxbuffer.extrasize", "kerberos.minReLoginTimeMs", "kerberos.shutdownTimeoutMs", "largeRequestMaxBytes",
        "largeRequestThreshold", "leader.ackLoggingFrequency", "leader.maxConcurrentDiffSyncs",
        "leader.maxConcurrentSnapSyncs", "leader.maxTimeToWaitForEpoch", "leaderConnectDelayDuringRetryMs",
        "maxBatchSize", "maxCnxns", "maxGetChildrenResponseCacheSize", "maxInProcessingDeadWatchers",
        "maxResponseCacheSize", "maxWriteQueuePollTime", "messageTracker.BufferSize", "multiRead.maxOps",
        "multiRead.maxResponseBytes", "netty.server.outstandingHandshake.limit", "nio.directBufferBytes",
        "nio.numSelectorThreads", "nio.numWorkerThreads", "nio.sessionlessCnxnTimeout", "nio.shutdownTimeout",
        "observer.election.DelayMs", "observer.reconnectDelayMs", "observerMaster.sizeLimit", "pathStats.delay",
        "pathStats.initialDelay", "pathStats.maxDepth", "pathStats.slotCapacity", "pathStats.slotDuration",
        "pathStats.topPathMax", "quorumCnxnTimeoutMs", "request_throttle_max_requests", "request_throttle_stall_time",
        "request_throttler.shutdownTimeout", "snapCount", "snapSizeLimitInKb", "throttled_op_wait_time",
        "txnLogSizeLimitInKb", "watcherCleanIntervalInSeconds", "watcherCleanThreadsNum", "watcherCleanThreshold",
    ]),
    (Property, StrictBool, &["multiAddress.enabled", "multiAddress.reachabilityCheckEnabled"]),
    (Property, LenientBool, &[
        "admin.forceHttps", "admin.needClientAuth", "admin.portUnification", "admin.restore.enabled",
        "admin.snapshot.enabled", "allowSaslFailedClients", "audit.enable", "client.certReload",
        "client.portUnification", "clientTcpKeepAlive", "closeSessionTxn.enabled", "connection_throttle_weight_enabled",
        "datadir.autocreate", "db.autocreate", "digest.enabled", "DigestAuthenticationProvider.enabled",
        "emulate353TTLNodes", "enableEagerACLCheck", "enforce.auth.enabled", "enforceQuota", "extendedTypesEnabled",
        "fips-mode", "follower.skipLearnerRequestToNextProcessor", "forceSnapshotSync",
        "forward_learner_requests_to_commit_processor_disabled", "IPAuthenticationProvider.usexforwardedfor",
        "kerberos.canonicalizeHostNames", "kerberos.removeHostFromPrincipal", "kerberos.removeRealmFromPrincipal",
        "messageTracker.Enabled", "netty.advancedFlowControl.enabled",
        "netty.server.earlyDropSecureConnectionHandshakes", "observer.syncEnabled", "pathStats.enabled",
        "request_stale_connection_check", "request_stale_latency_check", "request_throttle_drop_stale",
        "requireKerberosConfig", "serializeLastProcessedZxid.enabled", "sessionRequireClientSASLAuth",
        "snapshot.trust.empty", "ssl.allowReverseDnsLookup", "ssl.clientHostnameVerification", "ssl.crl",
        "ssl.hostnameVerification", "ssl.ocsp", "ssl.quorum.allowReverseDnsLookup",
        "ssl.quorum.clientHostnameVerification", "ssl.quorum.crl", "ssl.quorum.hostnameVerification", "ssl.quorum.ocsp",
        "tcpKeepAlive", "test.allowDiscontinuousProposals",
    ]),
    (Property, Word("yes"), &["skipACL"]),
    (Property, Word("no"), &["forceSync", "leaderServes"]),
    (Property, Word("false"), &["admin.enableServer"]),
    (Bare, Text, &["java.security.auth.login.config", "java.security.krb5.conf"]),
    (Bare, AnyRadix, &[
        "jute.maxbuffer", "znode.container.checkIntervalMs", "znode.container.maxNeverUsedIntervalMs",
        "znode.container.maxPerMinute",
    ]),
    (Bare, LenientBool, &["follower.nodelay", "leader.nodelay", "readonlymode.enabled"]),
    (Any, AnyRadix, &["fsync.warningthresholdms"]),
    (Any, LenientBool, &["leader.closeSocketAsync", "learner.asyncSending", "learner.closeSocketAsync"]),
];

/// Where ZooKeeper looks for a setting, and how it parses the value.
pub type Row = (SettingLocation, ValueSyntax);

/// Returns the location and the syntax of a setting; `None` if ZooKeeper does not know the name.
/// The match is exact: pass `server.N`, not `server.1`.
pub fn find(name: &str) -> Option<Row> {
    NAMES.iter().find(|(_, _, names)| names.contains(&name)).map(|(location, syntax, _)| (*location, *syntax))
}

/// Returns all names.
pub fn names() -> impl Iterator<Item = &'static str> {
    NAMES.iter().flat_map(|(_, _, names)| names.iter().copied())
}

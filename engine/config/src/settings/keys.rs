//! The table of all settings that have an effect, plus `syncLimit`. The parser, the flags, `--help`, the documentation
//! and `conf` are made from it. `zookeeper.rs` lists the other known settings of ZooKeeper that have none.

use super::key_type::{Group, Key};
use super::{values, zookeeper};
use crate::origin;

macro_rules! keys {
    ($($id:ident = $key:expr;)*) => {
        $(
            #[doc = concat!("The row of `", stringify!($id), "`.")]
            pub static $id: Key = $key;
        )*
        /// The settings of this table, in the order of the documentation.
        pub static SUPPORTED: &[&Key] = &[$(&$id),*];
    };
}

const I32_MAX: i64 = i32::MAX as i64;
const MIB: i64 = 1 << 20;

keys! {
    DATA_DIR = Key::path("dataDir", Group::Data).required()
        .help("Directory for snapshots and metadata, and for the transaction log unless dataLogDir is set. Created if missing (see datadir.autocreate).");
    DATA_LOG_DIR = Key::path("dataLogDir", Group::Data).or_derived("dataDir")
        .help("Directory for the transaction log. On its own device, snapshots do not slow commits.");
    DATADIR_AUTOCREATE = Key::bool("datadir.autocreate", Group::Data, "true")
        .help("Creates dataDir and dataLogDir if they are missing. With false, the server does not start if its volume is not mounted.");
    DB_AUTOCREATE = Key::bool("db.autocreate", Group::Data, "true")
        .help("Lets servers that are all empty begin a new ensemble. With false, a majority of the voters needs a file named `initialize` in dataDir for that. A standalone server ignores it.");

    CLIENT_PORT = Key::int("clientPort", Group::Clients, 0, 65_535, "2181")
        .help("TCP port for client connections. 0 picks a free port, which is logged.");
    CLIENT_PORT_ADDRESS = Key::text("clientPortAddress", Group::Clients).or_derived("all local addresses")
        .help("IP address or host name on which clientPort listens.");
    CLIENT_PORT_LISTEN_BACKLOG = Key::int("clientPortListenBacklog", Group::Clients, -1, 65_535, "-1").unit("connections")
        .help("Maximum number of client connections waiting to be accepted. -1 means 4096.");
    CLIENT_KEEPALIVE = Key::bool("clientTcpKeepAlive", Group::Clients, "false")
        .help("Enables TCP keepalive on client connections. It helps where firewalls drop idle connections; session timeouts already detect dead clients.");
    CLICKHOUSE_EXTENSIONS = Key::bool("keeper.extensions", Group::Clients, "true")
        .help("Enables ClickHouse Keeper's protocol extensions, which ClickHouse discovers through hidden znodes under /keeper. Other clients are not affected. With false, ClickHouse uses only standard requests.");
    CLICKHOUSE_COMPATIBILITY = Key::bool("keeper.compatibility", Group::Clients, "false")
        .help("Answers ClickHouse Keeper's operators and scripts in Keeper's form. Use the same value on all servers. See docs/reference/clickhouse.md#keepers-operators-and-scripts.");
    CLICKHOUSE_ZONE = Key::text("keeper.availabilityZone", Group::Clients)
        .help("This server's availability zone, published in `/keeper/availability_zone` for ClickHouse clients that prefer their own zone.");

    SECURE_CLIENT_PORT = Key::int("secureClientPort", Group::Tls, 0, 65_535, "2281").unset()
        .help("TCP port for TLS clients. The plaintext port then opens only with clientPort, client.portUnification, or another port in this server's server.N entry. 0 picks a free port.");
    SECURE_CLIENT_PORT_ADDRESS = Key::text("secureClientPortAddress", Group::Tls).or_derived("all local addresses")
        .help("IP address or host name on which secureClientPort listens.");
    CLIENT_PORT_UNIFICATION = Key::bool("client.portUnification", Group::Tls, "false")
        .help("Accepts both TLS and plaintext on clientPort, detected by the first byte. Use it while clients migrate to TLS.");
    SSL_KEY_STORE = Key::path("ssl.keyStore.location", Group::Tls).live()
        .help("Key store for client connections: a PEM, PKCS12 or JKS file with the server's private key, its certificate and any intermediate certificates, in any order.");
    SSL_KEY_STORE_KEY_PATH = Key::path("ssl.keyStore.keyPath", Group::Tls).live()
        .help("PEM file with the private key, if a PEM key store lacks it.");
    SSL_KEY_STORE_PASSWORD = Key::text("ssl.keyStore.password", Group::Tls).secret().live()
        .help("Password of the key store or its encrypted private key.");
    SSL_KEY_STORE_PASSWORD_PATH = Key::path("ssl.keyStore.passwordPath", Group::Tls).live()
        .help("File with the password. Overrides ssl.keyStore.password.");
    SSL_KEY_STORE_TYPE = Key::one_of("ssl.keyStore.type", Group::Tls, &["PEM", "PKCS12", "JKS", "BCFKS"]).or_derived("detected").live()
        .help("Format of the store. PEM, PKCS12 and JKS are detected from the content, regardless of this setting. BCFKS is a configuration error.");
    SSL_TRUST_STORE = Key::path("ssl.trustStore.location", Group::Tls).live()
        .help("Trust store for verifying client certificates: a PEM, PKCS12 or JKS file with CA certificates, or the clients' own.");
    SSL_TRUST_STORE_PASSWORD = Key::text("ssl.trustStore.password", Group::Tls).secret().live()
        .help("Password of a PKCS12 or JKS trust store.");
    SSL_TRUST_STORE_PASSWORD_PATH = Key::path("ssl.trustStore.passwordPath", Group::Tls).live()
        .help("File with the password. Overrides ssl.trustStore.password.");
    SSL_TRUST_STORE_TYPE = Key::one_of("ssl.trustStore.type", Group::Tls, &["PEM", "PKCS12", "JKS", "BCFKS"]).or_derived("detected").live()
        .help("See ssl.keyStore.type.");
    SSL_CLIENT_KEY_STORE = Key::path("ssl.client.keyStore.location", Group::Tls).or_derived("ssl.keyStore.location").live()
        .help("Key store with the client certificate that commands with this configuration present on the client port. The server only monitors its expiry. See docs/reference/certificates.md#separate-stores-for-each-role.");
    SSL_CLIENT_KEY_STORE_PASSWORD = Key::text("ssl.client.keyStore.password", Group::Tls).secret().live()
        .help("Password of the client key store or its encrypted private key.");
    SSL_CLIENT_KEY_STORE_PASSWORD_PATH = Key::path("ssl.client.keyStore.passwordPath", Group::Tls).live()
        .help("File with the password. Overrides ssl.client.keyStore.password.");
    SSL_CLIENT_KEY_STORE_TYPE = Key::one_of("ssl.client.keyStore.type", Group::Tls, &["PEM", "PKCS12", "JKS", "BCFKS"]).or_derived("detected").live()
        .help("See ssl.keyStore.type.");
    SSL_SERVER_TRUST_STORE = Key::path("ssl.server.trustStore.location", Group::Tls).or_derived("ssl.trustStore.location").live()
        .help("Trust store for verifying client certificates. If it is set, ssl.trustStore.location is only for commands, which verify the servers with it. See docs/reference/certificates.md#separate-stores-for-each-role.");
    SSL_SERVER_TRUST_STORE_PASSWORD = Key::text("ssl.server.trustStore.password", Group::Tls).secret().live()
        .help("Password of a PKCS12 or JKS server trust store.");
    SSL_SERVER_TRUST_STORE_PASSWORD_PATH = Key::path("ssl.server.trustStore.passwordPath", Group::Tls).live()
        .help("File with the password. Overrides ssl.server.trustStore.password.");
    SSL_SERVER_TRUST_STORE_TYPE = Key::one_of("ssl.server.trustStore.type", Group::Tls, &["PEM", "PKCS12", "JKS", "BCFKS"]).or_derived("detected").live()
        .help("See ssl.keyStore.type.");
    SSL_CLIENT_AUTH = Key::one_of("ssl.clientAuth", Group::Tls, &["need", "want", "none"]).or("need").live()
        .help("Whether clients must present a certificate from a trusted CA (mutual TLS). With `want` it is optional, but checked if presented; with `none` it is not requested. See docs/reference/authentication.md#client-certificates.");
    SSL_PROTOCOL = Key::text("ssl.protocol", Group::Tls).live()
        .help("Highest TLS version: TLSv1.3 (which includes TLSv1.2) or TLSv1.2. Ignored if ssl.enabledProtocols is set.");
    SSL_ENABLED_PROTOCOLS = Key::text("ssl.enabledProtocols", Group::Tls).or_derived("TLSv1.3,TLSv1.2").live()
        .help("Comma-separated TLS versions: TLSv1.3, TLSv1.2 or both. Older versions are not supported.");
    SSL_CIPHER_SUITES = Key::text("ssl.ciphersuites", Group::Tls).or_derived("all supported suites").live()
        .help("Comma-separated Java names of cipher suites. The client's order of preference applies. Only the TLS 1.3 suites and ECDHE with AES-GCM or ChaCha20 are supported; others are ignored with a warning.");
    SSL_CRL = Key::bool("ssl.crl", Group::Tls, "false").live()
        .help("Rejects client certificates that a certificate revocation list (CRL) names. CRLs come from ssl.crl.location, or over HTTP from the certificates' distribution points, and are refreshed every hour. See docs/reference/certificates.md#renewal-and-revocation.");
    SSL_OCSP = Key::bool("ssl.ocsp", Group::Tls, "false").live()
        .help("Checks client certificates for revocation with OCSP, if they name a responder. Also enables ssl.crl, as the fallback.");
    SSL_CRL_FILE = Key::path("ssl.crl.location", Group::Tls).live()
        .help("File with certificate revocation lists: one in DER format, or any number in PEM format.");
    SSL_VERIFY_CLIENT_ADDRESS = Key::bool("ssl.clientHostnameVerification", Group::Tls, "false").live()
        .help("Requires a client's certificate to match its source IP address.");
    CLIENT_CERT_RELOAD = Key::bool("client.certReload", Group::Tls, "false").live()
        .help("Reloads the key store and trust store when their files change, and not only on SIGHUP. Established connections stay open. If the new files are invalid, the previous ones stay in use.");
    SSL_HANDSHAKE_TIMEOUT = Key::int("ssl.handshake.timeout.ms", Group::Tls, 10, 3_600_000, "10000").unit("ms").live()
        .help("Timeout for a client's TLS handshake, after which the connection is closed.");
    TLS_HANDSHAKES_MAX = Key::int("netty.server.outstandingHandshake.limit", Group::Tls, -1, I32_MAX, "-1").unit("handshakes").live()
        .help("Maximum concurrent TLS handshakes. Further connections are closed. -1 and 0 mean no limit.");
    X509_ID_TYPE = Key::one_of("ssl.x509.clientCertIdType", Group::Tls, &["SDN", "SAN"]).or("SDN")
        .help("Certificate field that identifies a client in ACLs: the subject distinguished name (`SDN`), or a subject alternative name (`SAN`). With `SAN`, exactly one name must match the ssl.x509.clientCertIdSan* settings, or the client gets no x509 identity.");
    X509_ID_SAN_TYPE = Key::one_of("ssl.x509.clientCertIdSanMatchType", Group::Tls, &["1", "2", "4", "6", "7"]).or("6")
        .help("Type of the identifying subject alternative name: 1 for e-mail address, 2 for DNS name, 4 for distinguished name, 6 for URI, 7 for IP address.");
    X509_ID_SAN_MATCH = Key::shaped("ssl.x509.clientCertIdSanMatchRegex", Group::Tls, "regular expression", "^spiffe://example.com/", values::check_pattern).or(".*")
        .help("Selects the subject alternative name, which must contain a match.");
    X509_ID_SAN_EXTRACT = Key::shaped("ssl.x509.clientCertIdSanExtractRegex", Group::Tls, "regular expression", "^spiffe://example.com/(.*)$", values::check_pattern).or(".*")
        .help("Extracts the identity from the selected subject alternative name.");
    X509_ID_SAN_GROUP = Key::int("ssl.x509.clientCertIdSanExtractMatcherGroupIndex", Group::Tls, 0, 100, "0")
        .help("Capture group of ssl.x509.clientCertIdSanExtractRegex that contains the identity. 0 is the entire match.");

    SSL_QUORUM = Key::bool("sslQuorum", Group::PeerTls, "false")
        .help("Uses TLS for connections to other servers, and rejects plaintext connections from them. To migrate without downtime, use portUnification.");
    PORT_UNIFICATION = Key::bool("portUnification", Group::PeerTls, "false")
        .help("Accepts both TLS and plaintext on the quorum port, detected by the first byte. Use it while an ensemble migrates to TLS.");
    QUORUM_KEY_STORE = Key::path("ssl.quorum.keyStore.location", Group::PeerTls).live()
        .help("Key store for connections between servers, in the formats of ssl.keyStore.location. The certificate must match the host in this server's server.N entry: by subjectAltName, or by common name if it has none. See docs/reference/certificates.md#key-stores.");
    QUORUM_KEY_STORE_KEY_PATH = Key::path("ssl.quorum.keyStore.keyPath", Group::PeerTls).live()
        .help("PEM file with the private key, if a PEM key store lacks it.");
    QUORUM_KEY_STORE_PASSWORD = Key::text("ssl.quorum.keyStore.password", Group::PeerTls).secret().live()
        .help("Password of the key store or its encrypted private key.");
    QUORUM_KEY_STORE_PASSWORD_PATH = Key::path("ssl.quorum.keyStore.passwordPath", Group::PeerTls).live()
        .help("File with the password. Overrides ssl.quorum.keyStore.password.");
    QUORUM_KEY_STORE_TYPE = Key::one_of("ssl.quorum.keyStore.type", Group::PeerTls, &["PEM", "PKCS12", "JKS", "BCFKS"]).or_derived("detected").live()
        .help("See ssl.keyStore.type.");
    QUORUM_TRUST_STORE = Key::path("ssl.quorum.trustStore.location", Group::PeerTls).live()
        .help("Trust store for verifying other servers, in the formats of ssl.trustStore.location. Use a dedicated CA for the servers. See docs/reference/threat-model.md#who-may-join-as-a-server.");
    QUORUM_TRUST_STORE_PASSWORD = Key::text("ssl.quorum.trustStore.password", Group::PeerTls).secret().live()
        .help("Password of a PKCS12 or JKS trust store.");
    QUORUM_TRUST_STORE_PASSWORD_PATH = Key::path("ssl.quorum.trustStore.passwordPath", Group::PeerTls).live()
        .help("File with the password. Overrides ssl.quorum.trustStore.password.");
    QUORUM_TRUST_STORE_TYPE = Key::one_of("ssl.quorum.trustStore.type", Group::PeerTls, &["PEM", "PKCS12", "JKS", "BCFKS"]).or_derived("detected").live()
        .help("See ssl.keyStore.type.");
    QUORUM_CLIENT_KEY_STORE = Key::path("ssl.quorum.client.keyStore.location", Group::PeerTls).or_derived("ssl.quorum.keyStore.location").live()
        .help("Key store for connecting to other servers, and for commands that connect to the admin server. Its certificate needs only the extended key usage clientAuth. See docs/reference/certificates.md#separate-stores-for-each-role.");
    QUORUM_CLIENT_KEY_STORE_PASSWORD = Key::text("ssl.quorum.client.keyStore.password", Group::PeerTls).secret().live()
        .help("Password of the client key store or its encrypted private key.");
    QUORUM_CLIENT_KEY_STORE_PASSWORD_PATH = Key::path("ssl.quorum.client.keyStore.passwordPath", Group::PeerTls).live()
        .help("File with the password. Overrides ssl.quorum.client.keyStore.password.");
    QUORUM_CLIENT_KEY_STORE_TYPE = Key::one_of("ssl.quorum.client.keyStore.type", Group::PeerTls, &["PEM", "PKCS12", "JKS", "BCFKS"]).or_derived("detected").live()
        .help("See ssl.keyStore.type.");
    QUORUM_SERVER_TRUST_STORE = Key::path("ssl.quorum.server.trustStore.location", Group::PeerTls).or_derived("ssl.quorum.trustStore.location").live()
        .help("Trust store for incoming connections from other servers and from admin server clients. If it is set, ssl.quorum.trustStore.location is only for outgoing connections. See docs/reference/certificates.md#separate-stores-for-each-role.");
    QUORUM_SERVER_TRUST_STORE_PASSWORD = Key::text("ssl.quorum.server.trustStore.password", Group::PeerTls).secret().live()
        .help("Password of a PKCS12 or JKS server trust store.");
    QUORUM_SERVER_TRUST_STORE_PASSWORD_PATH = Key::path("ssl.quorum.server.trustStore.passwordPath", Group::PeerTls).live()
        .help("File with the password. Overrides ssl.quorum.server.trustStore.password.");
    QUORUM_SERVER_TRUST_STORE_TYPE = Key::one_of("ssl.quorum.server.trustStore.type", Group::PeerTls, &["PEM", "PKCS12", "JKS", "BCFKS"]).or_derived("detected").live()
        .help("See ssl.keyStore.type.");
    QUORUM_CLIENT_AUTH = Key::one_of("ssl.quorum.clientAuth", Group::PeerTls, &["need", "want", "none"]).or("need").live()
        .help("Whether connecting servers must present a certificate from a trusted CA (mutual TLS). The values are those of ssl.clientAuth.");
    QUORUM_PROTOCOL = Key::text("ssl.quorum.protocol", Group::PeerTls).live()
        .help("Highest TLS version between servers. See ssl.protocol.");
    QUORUM_ENABLED_PROTOCOLS = Key::text("ssl.quorum.enabledProtocols", Group::PeerTls).or_derived("TLSv1.3,TLSv1.2").live()
        .help("TLS versions between servers. See ssl.enabledProtocols.");
    QUORUM_CIPHER_SUITES = Key::text("ssl.quorum.ciphersuites", Group::PeerTls).or_derived("all supported suites").live()
        .help("Cipher suites between servers. See ssl.ciphersuites.");
    QUORUM_CRL = Key::bool("ssl.quorum.crl", Group::PeerTls, "false").live()
        .help("Like ssl.crl, for the certificates of other servers and of admin server clients.");
    QUORUM_OCSP = Key::bool("ssl.quorum.ocsp", Group::PeerTls, "false").live()
        .help("Like ssl.ocsp, for the certificates of other servers and of admin server clients.");
    QUORUM_CRL_FILE = Key::path("ssl.quorum.crl.location", Group::PeerTls).live()
        .help("Like ssl.crl.location, for ssl.quorum.crl.");
    QUORUM_VERIFY_NAME = Key::bool("ssl.quorum.hostnameVerification", Group::PeerTls, "true").live()
        .help("On outgoing connections, requires the other server's certificate to match the host in its server.N entry.");
    QUORUM_VERIFY_CLIENT_NAME = Key::bool("ssl.quorum.clientHostnameVerification", Group::PeerTls, "true").or_derived("ssl.quorum.hostnameVerification").live()
        .help("On incoming connections, requires the certificate to match the host of the server that the peer claims to be. For a non-member, a name in the certificate must be, or resolve to, its source address.");
    QUORUM_CERT_RELOAD = Key::bool("sslQuorumReloadCertFiles", Group::PeerTls, "false").live()
        .help("Reloads the ssl.quorum key stores and trust stores when their files change, and not only on SIGHUP. Established connections stay open.");
    QUORUM_HANDSHAKE_TIMEOUT = Key::int("ssl.quorum.handshakeDetectionTimeoutMillis", Group::PeerTls, 10, 3_600_000, "5000").unit("ms").live()
        .help("Timeout for an incoming or outgoing TLS handshake with another server, after which the connection is closed.");

    QUORUM_SASL = Key::bool("quorum.auth.enableSasl", Group::PeerTls, "false")
        .help("Enables SASL authentication between servers, with the QuorumServer and QuorumLearner sections of the JAAS file. See docs/reference/authentication.md#between-servers.");
    QUORUM_LEARNER_REQUIRE_SASL = Key::bool("quorum.auth.learnerRequireSasl", Group::PeerTls, "false")
        .help("Requires SASL on outgoing connections: this server authenticates itself, and rejects servers that do not authenticate their peers.");
    QUORUM_SERVER_REQUIRE_SASL = Key::bool("quorum.auth.serverRequireSasl", Group::PeerTls, "false")
        .help("Requires SASL on incoming connections from other servers.");
    QUORUM_SERVER_SECTION = Key::text("quorum.auth.server.saslLoginContext", Group::PeerTls).or("QuorumServer")
        .help("JAAS section for incoming connections from other servers, with the accepted users and passwords, or this server's Kerberos principal and keytab.");
    QUORUM_LEARNER_SECTION = Key::text("quorum.auth.learner.saslLoginContext", Group::PeerTls).or("QuorumLearner")
        .help("JAAS section with this server's credentials for other servers.");
    QUORUM_SERVICE = Key::text("quorum.auth.kerberos.servicePrincipal", Group::PeerTls).or("zkquorum/localhost")
        .help("Kerberos service principal of the other servers. `_HOST`, as in `zkquorum/_HOST`, stands for the host in each server's server.N entry.");
    QUORUM_SERVER_NAMES = Key::shaped("quorum.auth.serverNameRegex", Group::PeerTls, "regular expression", "zk[0-9]+[.]example[.]com", |text| values::server_names(text).map(drop)).live()
        .help("Pattern for the names of all servers, members or not. Peers whose certificate or principal has no such name are rejected. See docs/reference/threat-model.md#who-may-join-as-a-server.");

    MAX_CLIENT_CNXNS = Key::int("maxClientCnxns", Group::Limits, 0, I32_MAX, "60").unit("connections").live()
        .help("Maximum number of connections from one IP address. Further ones are closed immediately. 0 means no limit.");
    MAX_CNXNS = Key::int("maxCnxns", Group::Limits, 0, I32_MAX, "0").unit("connections").live()
        .help("Maximum number of client connections to this server. Further ones are closed immediately. With 0, only the open file limit applies.");
    CONNECT_TOKENS = Key::int("connection_throttle_tokens", Group::Limits, 0, I32_MAX, "0").unit("tokens").live()
        .help("Size of the token bucket for session handshakes, and so the largest burst. Each takes one token; without one, the connection is closed. 0 means no limit.");
    CONNECT_FILL_TIME = Key::int("connection_throttle_fill_time", Group::Limits, 1, I32_MAX, "1").unit("ms").live()
        .help("Refill interval of the token bucket (see connection_throttle_tokens).");
    CONNECT_FILL_COUNT = Key::int("connection_throttle_fill_count", Group::Limits, 1, I32_MAX, "1").unit("tokens").live()
        .help("Tokens added to the bucket every connection_throttle_fill_time.");
    SESSIONLESS_TIMEOUT = Key::int("nio.sessionlessCnxnTimeout", Group::Limits, 100, I32_MAX, "10000").unit("ms").live()
        .help("Time after which a new connection is closed unless it has requested a session.");
    SESSIONS_MAX = Key::int("sessions.max", Group::Limits, 0, I32_MAX, "0").unit("sessions").live()
        .help("Maximum number of sessions in the ensemble. At the limit, this server closes connections that request a new one. Resuming always works, and local sessions do not count. 0 means no limit.");
    MAX_BUFFER = Key::int("jute.maxbuffer", Group::Limits, 4_096, I32_MAX, "1048575").unit("bytes")
        .help("Maximum size of a request, not of a response; a larger one closes the connection. A write above 32 MiB always fails, with error -5. ZooKeeper takes it only as a Java system property.");
    LARGE_REQUEST = Key::int("largeRequestThreshold", Group::Limits, -1, I32_MAX, "-1").unit("bytes").live()
        .help("Size above which a request is subject to largeRequestMaxBytes. -1 disables the check.");
    LARGE_REQUEST_BYTES = Key::int("largeRequestMaxBytes", Group::Limits, 1, i64::MAX, "104857600").unit("bytes").live()
        .help("Maximum total size of outstanding large requests (see largeRequestThreshold). A request that would exceed it closes its connection.");
    CONNECTION_OUTSTANDING = Key::int("connection.outstanding.requests", Group::Limits, 1, I32_MAX, "1000").unit("requests").live()
        .help("Maximum number of outstanding requests per connection (and session). At the limit, the server stops reading from it (backpressure). It queues more for a slow reader, to receive its pings.");
    OUTSTANDING_LIMIT = Key::int("globalOutstandingLimit", Group::Limits, 0, I32_MAX, "0").unit("requests").live()
        .help("Maximum number of outstanding requests on this server. At the limit, the server reads only from connections with no outstanding request. With 0, only outstanding.bytes applies; ZooKeeper's default is 1000.");
    OUTSTANDING_BYTES = Key::int("outstanding.bytes", Group::Limits, 64 * 1024, i64::MAX, "67108864").unit("bytes").live()
        .help("Maximum total size of all outstanding requests, enforced like globalOutstandingLimit. It is capped at 1/32 of the remaining memory (see memory.limit.bytes).");
    REQUEST_THROTTLE = Key::int("request_throttle_max_requests", Group::Limits, 0, I32_MAX, "0").unit("requests").live()
        .help("ZooKeeper's second limit on outstanding requests. The lower of this and globalOutstandingLimit applies. 0 means no limit.");
    CONNECTION_UNSENT = Key::int("connection.unsent.bytes", Group::Limits, 2 * MIB, i64::MAX, "33554432").unit("bytes")
        .help("Backlog of watch events, or of output that is not being read, at which a client is disconnected. See docs/reference/overload.md#memory.");
    WATCHES_MAX = Key::int("watches.max", Group::Limits, 0, I32_MAX, "0").unit("watches").live()
        .help("Maximum number of watches on this server. At the limit, setting a new watch fails with error -127 (throttled). Clients that resume a session keep their watches. 0 means no limit.");
    CONNECTION_WATCHES_MAX = Key::int("connection.watches.max", Group::Limits, 0, I32_MAX, "0").unit("paths").live()
        .help("Maximum number of paths that one connection may watch, enforced like watches.max. 0 means no limit.");
    MEMORY_REFUSE = Key::int("memory.refuse.percent", Group::Limits, 0, 100, "90").unit("%").live()
        .help("Share of memory.limit.bytes from which the server rejects writes that add data, first those of applications that keep growing. 0 disables this protection. See docs/reference/overload.md#memory.");
    MEMORY_LIMIT = Key::int("memory.limit.bytes", Group::Limits, 0, i64::MAX, "0").unit("bytes").live()
        .help("Memory limit of the server. 0 means the cgroup's limit, or else the machine's memory. Buffers follow a new value only after a restart. See docs/reference/overload.md#memory.");

    TICK_TIME = Key::int("tickTime", Group::Sessions, 1, 86_400_000, "3000").unit("ms")
        .help("Base time unit for the default bounds of the session timeout. A session expires at most one tick, and at most one second, after its timeout.");
    MIN_SESSION_TIMEOUT = Key::int("minSessionTimeout", Group::Sessions, -1, I32_MAX, "-1").unit("ms")
        .help("Minimum session timeout that a client can negotiate. -1 means 2 × tickTime.");
    MAX_SESSION_TIMEOUT = Key::int("maxSessionTimeout", Group::Sessions, -1, I32_MAX, "-1").unit("ms")
        .help("Maximum session timeout that a client can negotiate. -1 means 20 × tickTime. Lower the timeout of kazoo and Go clients first: a lock holder that trusts the timeout it requested would stop too late.");

    EXTENDED_TYPES = Key::bool("extendedTypesEnabled", Group::Tree, "false")
        .help("Enables znodes with a time to live (TTL). With false, creating one fails with the Unimplemented error.");
    ENFORCE_QUOTA = Key::bool("enforceQuota", Group::Tree, "false").live()
        .help("Rejects writes that exceed a hard quota. Soft quotas always just log a warning.");
    CONTAINER_CHECK_INTERVAL = Key::int("znode.container.checkIntervalMs", Group::Tree, 1, I32_MAX, "60000").unit("ms")
        .help("Interval between scans that delete empty container znodes and expired TTL znodes.");
    CONTAINER_MAX_PER_MINUTE = Key::int("znode.container.maxPerMinute", Group::Tree, 1, I32_MAX, "10000").unit("znodes")
        .help("Maximum deletions of empty container znodes and expired TTL znodes per minute.");
    CONTAINER_MAX_NEVER_USED = Key::int("znode.container.maxNeverUsedIntervalMs", Group::Tree, 0, i64::MAX, "0").unit("ms")
        .help("Age at which a container znode that never had a child is deleted. 0 keeps it indefinitely.");

    SUPER_DIGEST = Key::shaped("DigestAuthenticationProvider.superDigest", Group::Access,
            "super:<BASE64(HASH(super:password))>", "super:D/InIHSb7yEEbrWz8b9l71RjZJU=", values::check_super_digest)
        .secret().live()
        .help("Digest of the super user. A client whose `addauth digest` credentials match it bypasses all ACL checks.");
    DIGEST = Key::bool("DigestAuthenticationProvider.enabled", Group::Access, "true")
        .help("Enables the `digest` scheme for authentication and ACLs. Clients send their password in clear text (`addauth digest`). Disable it only if no ACL uses the scheme, because such entries would no longer grant access.");
    DIGEST_ALGORITHM = Key::shaped("DigestAuthenticationProvider.digestAlg", Group::Access, "SHA1 | MD5 | SHA-224 | SHA-256 | SHA-384 | SHA-512 | SHA3-224 | SHA3-256 | SHA3-384 | SHA3-512", "SHA-256", values::check_digest_algorithm).or("SHA1")
        .help("Hash algorithm for passwords of the `digest` scheme. Use the same value on all servers, and do not change it later: ACL entries stored with another algorithm no longer grant access.");
    ENSEMBLE_AUTH_NAME = Key::text("ensembleAuthName", Group::Access)
        .help("Comma-separated names that this ensemble accepts in `addauth ensemble NAME`. A client that gives another name is disconnected, so that it tries its next server.");
    SKIP_ACL = Key::yes_no("skipACL", Group::Access, "no")
        .help("With `yes`, disables all ACL checks: every client has full access.");
    JAAS_FILE = Key::path("java.security.auth.login.config", Group::Access).live()
        .help("JAAS file for SASL authentication, with the users and their passwords, or the server's Kerberos principal and keytab. ZooKeeper takes it only as a Java system property. See docs/reference/authentication.md#jaas-files.");
    KERBEROS_FILE = Key::path("java.security.krb5.conf", Group::Access)
        .help("Kerberos configuration file, instead of `KRB5_CONFIG` or `/etc/krb5.conf`. ZooKeeper takes it only as a Java system property.");
    JAAS_TEXT = Key::text("sasl.jaas.config", Group::Access).secret().live()
        .help("Inline JAAS configuration, as from a secret in `RINGKEEPER_SASL_JAAS_CONFIG`. Ignored if java.security.auth.login.config is set.");
    SASL_SECTION = Key::text("sasl.serverconfig", Group::Access).or("Server").live()
        .help("JAAS section for authenticating clients.");
    SASL_SUPER_PASSWORD = Key::text("SASLAuthenticationProvider.superPassword", Group::Access).secret().live()
        .help("Password of the SASL user `super`, who matches every ACL entry that names a SASL user.");
    SUPER_USER = Key::text("superUser", Group::Access).live()
        .help("SASL user who bypasses all ACL checks. Write the name as it appears in ACLs.");
    SUPER_USERS = Key::family("superUser.", Group::Access).live()
        .help("Additional SASL super users, with any suffix, such as `superUser.2=backup`.");
    X509_SUPER_USER = Key::text("X509AuthenticationProvider.superUser", Group::Access).live()
        .help("Certificate subject of the super user, who bypasses all ACL checks. Write it exactly as `whoami` shows it, for example CN=admin,O=example.");
    ANY_SASL_USER = Key::text("letAnySaslUserDoX", Group::Access).live()
        .help("Name that matches every SASL user in ACLs. With `anybody`, the ACL `sasl:anybody:r` lets all SASL users read.");
    ALLOW_SASL_FAILED = Key::bool("allowSaslFailedClients", Group::Access, "false").live()
        .help("Keeps a client connected, without a SASL identity, after its SASL authentication fails.");
    SESSION_REQUIRE_SASL = Key::bool("sessionRequireClientSASLAuth", Group::Access, "false").live()
        .help("Requires clients to authenticate with SASL before any other request. It equals enforce.auth.enabled=true with enforce.auth.schemes=sasl, and overrides both.");
    AUTH_TO_LOCAL = Key::shaped("security.auth_to_local", Group::Access, "DEFAULT, or RULE:[parts:format](pattern)s/from/to/g, separated by spaces", "DEFAULT", values::check_name_rules).or("DEFAULT").live()
        .help("Rules that map Kerberos principals (app/host@REALM) to user names in ACLs. A principal that matches no rule keeps its full name.");
    SERVER_REALM = Key::text("server.realm", Group::Access).live()
        .help("Kerberos realm for the DEFAULT rule of security.auth_to_local. Defaults to that of the server's principal.");
    KERBEROS_REMOVE_HOST = Key::bool("kerberos.removeHostFromPrincipal", Group::Access, "false").live()
        .help("Omits a Kerberos principal's host from its user name in ACLs.");
    KERBEROS_REMOVE_REALM = Key::bool("kerberos.removeRealmFromPrincipal", Group::Access, "false").live()
        .help("Omits a Kerberos principal's realm from its user name in ACLs.");
    ENFORCE_AUTH = Key::bool("enforce.auth.enabled", Group::Access, "false").live()
        .help("Disconnects clients that send a request before they have authenticated with one of enforce.auth.schemes.");
    ENFORCE_AUTH_DRY_RUN = Key::bool("enforce.auth.dryRun", Group::Access, "false").live()
        .help("Logs the clients that enforce.auth.enabled or sessionRequireClientSASLAuth would reject, but still serves them. It logs up to ten connections every ten seconds, and counts the rest.");
    ENFORCE_AUTH_SCHEMES = Key::shaped("enforce.auth.schemes", Group::Access, "comma-separated schemes: digest, sasl, x509, ip", "digest", values::check_auth_schemes).live()
        .help("Authentication schemes that satisfy enforce.auth.enabled. Required if that setting is true.");

    LOG_DRIVER = Key::one_of("log.driver", Group::Log, &["auto", "uring-dsync", "uring-fdatasync", "thread"]).or("auto")
        .help("I/O method for writing the transaction log. `auto` uses io_uring where that works, and a thread elsewhere. See docs/reference/threads-and-io.md#log-driver.");
    LOG_DURABILITY = Key::shaped("log.durability", Group::Log, "always | interval:<ms> | os", "always", |text| values::parse_durability(text).map(drop))
        .or_derived("always, or os if forceSync is no")
        .help("When the transaction log is fsynced: before a write is acknowledged, at an interval, or in the background only. Unless it is `always`, one power failure can lose writes. See docs/guides/tuning.md#fsync-and-batching.");
    FORCE_SYNC = Key::yes_no("forceSync", Group::Log, "yes")
        .help("ZooKeeper's setting for durability: `no` means log.durability=os. Ignored if log.durability is set.");
    LOG_BATCH_MAX_BYTES = Key::int("log.batch.max.bytes", Group::Log, 4_096, 16 * MIB, "4194304").unit("bytes")
        .help("Maximum size of one write to the transaction log (group commit). A single transaction may exceed it. Small values limit the writes per fsync, and so the throughput. The default is capped at 1/128 of the memory limit.");
    LOG_BATCH_MAX_DELAY = Key::int("log.batch.max.delay.us", Group::Log, 0, 100_000, "0").unit("µs")
        .help("Maximum time to wait for more transactions before a batch is logged. It adds write latency. See docs/guides/tuning.md#fsync-and-batching.");
    LOG_MAX_WRITES_IN_FLIGHT = Key::int("log.max.writes.in.flight", Group::Log, 1, 16, "4").unit("writes")
        .help("Maximum number of transaction log writes in flight. They overlap only while that lowers the latency, and then use more IOPS. 1 disables overlap. See docs/guides/tuning.md#overlapping-writes.");
    LOG_SYNC_DELAY = Key::int("log.sync.delay.us", Group::Log, 0, 100_000, "0").unit("µs")
        .help("For benchmarks only: emulates a slower disk by adding this time to every fsync of the transaction log, with any log.driver. It limits neither bandwidth nor IOPS, and does not delay snapshots.");
    LOG_SEGMENT_BYTES = Key::int("log.segment.bytes", Group::Log, MIB, 1024 * MIB, "67108864").unit("bytes")
        .help("Size of a transaction log segment file, rounded up to a multiple of 4096. Segments are preallocated and reused.");
    FSYNC_WARNING = Key::int("fsync.warningthresholdms", Group::Log, 1, I32_MAX, "1000").unit("ms")
        .help("A transaction log write or fsync that takes longer causes a warning, and is counted in the metrics.");

    SNAP_COUNT = Key::int("snapCount", Group::Snapshots, 2, I32_MAX, "100000").unit("transactions")
        .help("Number of transactions between snapshots. Unless this is below the default, a large tree waits for more. See docs/reference/sizing.md#snapshots-and-restart-time.");
    SNAP_SIZE_LIMIT = Key::int("snapSizeLimitInKb", Group::Snapshots, -1, I32_MAX, "4194304").unit("KiB")
        .help("Amount of transaction log on disk, padding included, after which a snapshot is taken. 0 or less disables this trigger. The default is capped at 1/16 of the log's disk.");
    SNAP_RETAIN_COUNT = Key::int("autopurge.snapRetainCount", Group::Snapshots, 0, 1_000_000, "3").unit("snapshots")
        .help("Number of snapshots to keep, with the transaction log that they need. Values below 3 mean 3. Fewer are kept when the disk is nearly full. See docs/reference/disks.md#low-disk-space.");
    PURGE_INTERVAL = Key::shaped("autopurge.purgeInterval", Group::Snapshots, "hours, or a number with ms, s, m, h or d", "1", values::check_purge_interval)
        .help("Age up to which old snapshots and transaction logs are kept, while half of each disk is free. 0 means no limit. If this is not set, they are kept for 24 hours, within 4 GiB and a fifth of each disk's spare space. See docs/reference/sizing.md#history.");
    SNAPSHOT_RATE = Key::int("snapshot.rate.bytes", Group::Snapshots, 0, i64::MAX, "134217728").unit("bytes/s")
        .help("Rate limit for writing snapshots, and separately for sending them to all learners together. Lower values slow snapshots, and leave the transaction log more bandwidth. 0 means no limit.");
    SNAPSHOT_ZSTD_LEVEL = Key::int("snapshot.zstd.level", Group::Snapshots, -7, 19, "1")
        .help("Compression level of snapshots. Higher levels make smaller files with more CPU; negative ones are faster.");

    PROFILE = Key::one_of("profile", Group::Executors, &["shared", "dedicated"]).or("shared")
        .help("Whether this server shares the machine's cores with other processes. It sets the default of executor.pin. See docs/reference/threads-and-io.md#pinning-and-busy-polling.");
    CLIENT_CORES = Key::int("client.cores", Group::Executors, 0, 128, "0").unit("cores").or_derived("the cores minus 2, at most 8; 0 below 4 cores")
        .help("Number of executors (threads) that serve clients, in addition to the one that orders and logs writes. By default, that one keeps the first 8 connections. If this is set, it keeps none; with 0, it serves all clients. See docs/reference/threads-and-io.md#client-executors.");
    RUNTIME = Key::one_of("runtime", Group::Executors, &["auto", "epoll", "glommio"]).or("auto")
        .help("What the executors' event loops run on. It does not affect how the transaction log is written. See docs/reference/threads-and-io.md#runtime.");
    EXECUTOR_PIN = Key::bool("executor.pin", Group::Executors, "false").or_derived("true with profile=dedicated")
        .help("Pins each executor to its own CPU among those allowed. By default, only if CPUs remain for other work. See docs/reference/threads-and-io.md#pinning-and-busy-polling.");
    EXECUTOR_BUSY_POLL = Key::int("executor.busy.poll.us", Group::Executors, 0, 10_000, "0").unit("µs")
        .help("Time for which an idle executor polls for work before it sleeps. 0 disables polling. See docs/reference/threads-and-io.md#pinning-and-busy-polling.");

    WORDS_WHITELIST = Key::shaped("4lw.commands.whitelist", Group::Operations, "comma-separated four-letter words, or *", "srvr,ruok,mntr", values::check_words)
        .or("srvr").live()
        .help("Allowed four-letter words (commands). srvr is always enabled. `*` enables all except csnp, rqld and ydld, which have side effects and must be listed. See docs/reference/threat-model.md#client-port.");
    ADMIN_ENABLE = Key::bool("admin.enableServer", Group::Operations, "false").or_derived("true if admin.serverPort is set, otherwise false")
        .help("Enables the HTTP server for the admin commands, /metrics and /health. If its port is in use, the server does not start. See docs/reference/admin-server.md.");
    ADMIN_PORT = Key::int("admin.serverPort", Group::Operations, 0, 65_535, "8080")
        .help("TCP port of the admin server. 0 picks a free port, which is logged.");
    ADMIN_ADDRESS = Key::text("admin.serverAddress", Group::Operations).or("0.0.0.0")
        .help("IP address or host name on which the admin server listens. 127.0.0.1 allows only local connections.");
    ADMIN_ALLOWED_HOSTS = Key::shaped("admin.allowedHosts", Group::Operations, "host names, separated by commas", "zk.example.com,*.svc.cluster.local", values::check_host_names)
        .help("Host names that the admin server accepts, against DNS rebinding; `*.example.com` matches a whole domain, and `*` any name. See docs/reference/admin-server.md#browsers-and-proxies.");
    ADMIN_COMMAND_URL = Key::shaped("admin.commandURL", Group::Operations, "a URL path", "/commands", values::check_command_url).or("/commands")
        .help("URL path prefix of the admin commands.");
    ADMIN_IDLE = Key::int("admin.idleTimeout", Group::Operations, 1, I32_MAX, "30000").unit("ms")
        .help("Idle timeout for connections to the admin server and the metrics port. Uploads and downloads may also fall this far behind a rate of 16 KiB/s.");
    ADMIN_FORCE_HTTPS = Key::bool("admin.forceHttps", Group::Operations, "false")
        .help("Makes the admin server accept only HTTPS. It uses and reloads the ssl.quorum.* key store and trust store, even if TLS between servers is off.");
    ADMIN_PORT_UNIFICATION = Key::bool("admin.portUnification", Group::Operations, "false")
        .help("Makes the admin server accept both HTTP and HTTPS, detected by the first byte. admin.forceHttps takes precedence.");
    ADMIN_NEED_CLIENT_AUTH = Key::bool("admin.needClientAuth", Group::Operations, "false")
        .help("Requires HTTPS clients of the admin server to present a certificate from a CA in the ssl.quorum trust store. With the header `Authorization: x509`, the certificate's subject identifies the caller, as on the client port.");
    ADMIN_CONSOLE = Key::bool("admin.console.enabled", Group::Operations, "true")
        .help("Serves the web console at /console/ on the admin server. Only an explicit true shows znodes to unverified callers, as far as the ACLs allow. See docs/reference/console.md.");
    ADMIN_CONSOLE_WRITE = Key::bool("admin.console.write", Group::Operations, "false")
        .help("Allows changes through the console, subject to the ACLs. A super user can also close sessions.");
    ADMIN_SNAPSHOT = Key::bool("admin.snapshot.enabled", Group::Operations, "true")
        .help("Enables the admin commands with which a super user downloads data: `snapshot`, `stored_snapshots` and `transactions`.");
    ADMIN_RESTORE = Key::bool("admin.restore.enabled", Group::Operations, "true")
        .help("Enables the admin commands `restore`, which replaces the ensemble's state, and `restore_path`, which changes or downloads any subtree. Both need a super user.");
    ADMIN_RATE = Key::int("admin.rateLimiterIntervalInMS", Group::Operations, 0, I32_MAX, "300000").unit("ms")
        .help("Rate limit interval for the admin commands `snapshot` and `restore`. Each interval allows one snapshot, and two restores with their safety copies, so that a mistaken restore can be corrected.");
    METRICS_PROVIDER = Key::text("metricsProvider.className", Group::Operations)
        .help("`org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider` serves /metrics on a separate port. The admin server also serves it.");
    METRICS_PORT = Key::int("metricsProvider.httpPort", Group::Operations, 0, 65_535, "7000")
        .help("TCP port for Prometheus metrics over HTTP. 0 picks a free port, which is logged.");
    METRICS_HTTPS_PORT = Key::int("metricsProvider.httpsPort", Group::Operations, 0, 65_535, "7443").unset()
        .help("TCP port for Prometheus metrics over HTTPS. The HTTP port then opens only if metricsProvider.httpPort is also set. If both name the same port, it accepts HTTP and HTTPS.");
    METRICS_KEY_STORE = Key::path("metricsProvider.ssl.keyStore.location", Group::Operations).live()
        .help("Key store for the HTTPS metrics port. See ssl.keyStore.location.");
    METRICS_KEY_STORE_PASSWORD = Key::text("metricsProvider.ssl.keyStore.password", Group::Operations).secret().live()
        .help("Password of the key store or its encrypted private key.");
    METRICS_KEY_STORE_PASSWORD_PATH = Key::path("metricsProvider.ssl.keyStore.passwordPath", Group::Operations).live()
        .help("File with the password. Overrides metricsProvider.ssl.keyStore.password.");
    METRICS_KEY_STORE_TYPE = Key::one_of("metricsProvider.ssl.keyStore.type", Group::Operations, &["PEM", "PKCS12", "JKS", "BCFKS"]).or_derived("detected").live()
        .help("See ssl.keyStore.type.");
    METRICS_TRUST_STORE = Key::path("metricsProvider.ssl.trustStore.location", Group::Operations).live()
        .help("Trust store for verifying clients of the HTTPS metrics port.");
    METRICS_TRUST_STORE_PASSWORD = Key::text("metricsProvider.ssl.trustStore.password", Group::Operations).secret().live()
        .help("Password of a PKCS12 or JKS trust store.");
    METRICS_TRUST_STORE_PASSWORD_PATH = Key::path("metricsProvider.ssl.trustStore.passwordPath", Group::Operations).live()
        .help("File with the password. Overrides metricsProvider.ssl.trustStore.password.");
    METRICS_TRUST_STORE_TYPE = Key::one_of("metricsProvider.ssl.trustStore.type", Group::Operations, &["PEM", "PKCS12", "JKS", "BCFKS"]).or_derived("detected").live()
        .help("See ssl.keyStore.type.");
    METRICS_NEED_AUTH = Key::bool("metricsProvider.ssl.need.client.auth", Group::Operations, "true").live()
        .help("Requires clients of the HTTPS metrics port to present a certificate.");
    METRICS_WANT_AUTH = Key::bool("metricsProvider.ssl.want.client.auth", Group::Operations, "true").live()
        .help("Requests an optional client certificate on the HTTPS metrics port, which must be from a trusted CA if presented. Applies only if metricsProvider.ssl.need.client.auth is false.");
    METRICS_ENABLED_PROTOCOLS = Key::text("metricsProvider.ssl.enabledProtocols", Group::Operations).or_derived("TLSv1.3,TLSv1.2").live()
        .help("TLS versions on the HTTPS metrics port. See ssl.enabledProtocols.");
    METRICS_CIPHER_SUITES = Key::text("metricsProvider.ssl.ciphersuites", Group::Operations).or_derived("all supported suites").live()
        .help("Cipher suites on the HTTPS metrics port. See ssl.ciphersuites.");
    METRICS_HOST = Key::text("metricsProvider.httpHost", Group::Operations).or("0.0.0.0")
        .help("IP address or host name on which the metrics ports listen.");
    SLOW_REQUEST = Key::int("slow.request.threshold.ms", Group::Operations, 0, I32_MAX, "1000").unit("ms")
        .help("A request that takes at least this long from arrival to response is logged with its stages (at most ten per second), counted, and kept for the admin command `slow_requests`. 0 disables this.");
    LOGGING_LEVEL = Key::shaped("logging.level", Group::Operations, "error | warn | info | debug | trace, or filter directives", "info", values::check_log_filter)
        .or("info").live()
        .help("Level of the server log (standard error). Filter directives such as `info,ringkeeper::executor=debug` set the level per module.");
    LOGGING_FORMAT = Key::one_of("logging.format", Group::Operations, &["text", "json"]).or("text")
        .help("Format of the server log.");
    AUDIT = Key::bool("audit.enable", Group::Operations, "false")
        .help("Enables the audit log of every change that this server's clients request (user, address, operation, znode and result), and of each ephemeral znode deleted when its session ends. It never contains znode data, passwords or their hashes.");
    AUDIT_FILE = Key::path("audit.file", Group::Operations).or_derived("the server log (standard error)")
        .help("Audit log file, in an existing directory. Tools such as logrotate may also rotate it.");
    AUDIT_FORMAT = Key::one_of("audit.format", Group::Operations, &["text", "json"]).or("text")
        .help("Format of the audit log. `text`: ZooKeeper's format, with tab-separated fields and timestamps in local time. `json`: one JSON object per line, with timestamps in UTC.");
    AUDIT_FILE_BYTES = Key::int("audit.file.max.bytes", Group::Operations, 4096, i64::MAX, "10485760").unit("bytes")
        .help("Size at which the audit log file is rotated: it gets the suffix .1, and older files move up by one.");
    AUDIT_FILES = Key::int("audit.files", Group::Operations, 0, 10_000, "10").unit("files")
        .help("Number of rotated audit log files to keep.");

    SERVER = Key::family("server.", Group::Ensemble)
        .help("A member of the ensemble, such as `server.1=zk1:2888:3888;2181`. All servers have the same entries. See docs/reference/membership.md#entries.");
    GROUP = Key::family("group.", Group::Ensemble)
        .help("A group of servers, such as `group.N=1:2:3`. A quorum needs more than half of the weight in more than half of the groups, and without reconfigEnabled also a majority of all voters. Each voter must be in exactly one group. See docs/reference/membership.md#groups-and-weights.");
    WEIGHT = Key::family("weight.", Group::Ensemble)
        .help("Voting weight of server N within its group, for example `weight.N=2`. The default is 1. With reconfigEnabled, a server with weight 0 is never elected leader.");
    DYNAMIC_CONFIG_FILE = Key::path("dynamicConfigFile", Group::Ensemble)
        .help("Separate file for the server.N entries. With reconfigEnabled=true, each membership change writes a new `zoo.cfg.dynamic.VERSION`, and points this setting to it.");
    RECONFIG = Key::bool("reconfigEnabled", Group::Ensemble, "false")
        .help("Lets clients change the members of a running ensemble. Non-members can follow if the quorum port admits them. See docs/reference/membership.md#enable-dynamic-reconfiguration.");
    STANDALONE = Key::bool("standaloneEnabled", Group::Ensemble, "true")
        .help("Whether a server with a single server.N entry runs standalone. With false, it forms a one-server ensemble that can grow, and `reconfig` may shrink an ensemble to a single voter.");
    LEADER_SERVES = Key::one_of("leaderServes", Group::Ensemble, &["yes", "no"]).or("yes")
        .help("Whether the leader serves clients. With `no`, it closes their connections, and they move to other servers.");
    OBSERVER_MASTER_PORT = Key::int("observerMasterPort", Group::Ensemble, 0, 65535, "0")
        .help("Any value other than 0 makes observers replicate from followers, so that they add no load to the leader. Use the same value on all servers. They use the quorum port, not this one. See docs/reference/membership.md#observers.");
    ORACLE = Key::path("oraclePath", Group::Ensemble)
        .help("Tie-breaker file for an ensemble of two voters. While it begins with 1, this server keeps serving alone if the other is down. A wrong 1 risks split brain. See docs/reference/membership.md#two-servers.");
    LOCAL_SESSIONS = Key::bool("localSessionsEnabled", Group::Ensemble, "false")
        .help("Makes new sessions local to the client's server. Ignored on a standalone server. See docs/reference/consistency.md#local-sessions.");
    LOCAL_SESSIONS_UPGRADING = Key::bool("localSessionsUpgradingEnabled", Group::Ensemble, "false")
        .help("Upgrades a local session to a global one when it creates its first ephemeral znode. With false, that request fails with error -120.");
    SERVER_ID = Key::int("server.id", Group::Ensemble, 0, 255, "1").or_derived("read from dataDir/myid")
        .with_flag("id")
        .help("ID of this server: the N of its own server.N entry. The flag is `--id N`. If the myid file also exists, the two must match.");
    PEER_TYPE = Key::one_of("peerType", Group::Ensemble, &["participant", "observer"]).or("participant")
        .help("ZooKeeper's second way to specify this server's role. If it differs from the server.N entry, the entry applies, with a warning.");
    QUORUM_LISTEN_ON_ALL = Key::bool("quorumListenOnAllIPs", Group::Ensemble, "false")
        .help("Listens for other servers on all local addresses, not only those in this server's server.N entry. Use it if they reach it at an address that is not local, as behind NAT.");
    INIT_LIMIT = Key::int("initLimit", Group::Ensemble, 1, I32_MAX, "10").unit("ticks")
        .help("If a quorum's catch-up with a new leader makes no progress for this many times tickTime, the leader steps down.");
    SYNC_LIMIT = Key::int("syncLimit", Group::Ensemble, 1, I32_MAX, "5").unit("ticks")
        .no_effect(zookeeper::HEARTBEATS)
        .help("In ZooKeeper, how long a follower may lag behind the leader.");
    ENSEMBLE_NAME = Key::shaped("ensemble.name", Group::Ensemble, "1 to 64 letters, digits, dots, dashes or underscores", "ringkeeper", values::check_ensemble_name)
        .or("ringkeeper")
        .help("Name of the ensemble (cluster). Servers with different names reject each other's connections. With unique names, a wrong address in a server.N entry cannot mix two ensembles.");
    HEARTBEAT = Key::int("ensemble.heartbeat.ms", Group::Ensemble, 1, 60_000, "40").unit("ms")
        .help("Maximum time between two messages to each peer. Lower values detect a failed server sooner and use slightly more CPU. Must be at most half of ensemble.silence.min.ms.");
    SILENCE_MIN = Key::int("ensemble.silence.min.ms", Group::Ensemble, 2, 600_000, "170").unit("ms")
        .help("Lower bound of the failure-detection timeout. Lower values speed up failover and risk unnecessary elections. See docs/reference/failure-detection.md#the-timeout.");
    SILENCE_MAX = Key::int("ensemble.silence.max.ms", Group::Ensemble, 2, 600_000, "1500").unit("ms")
        .help("Upper bound of the failure-detection timeout: a peer that sends nothing for this long is declared failed. See docs/reference/failure-detection.md#the-timeout.");
    HOLD_CLIENTS = Key::int("ensemble.hold.clients.ms", Group::Ensemble, 0, 3_600_000, "5000").unit("ms")
        .help("How long a server without a leader keeps its client connections open. With 0, clients are disconnected immediately, as in ZooKeeper. See docs/reference/consistency.md#stale-reads.");
    READ_ONLY = Key::bool("readonlymode.enabled", Group::Ensemble, "false")
        .help("Lets a server without a leader serve clients that accept a read-only connection. See docs/reference/consistency.md#reads-without-a-leader.");
    HISTORY_BYTES = Key::int("ensemble.history.bytes", Group::Ensemble, 64 * 1024, 64 * 1024 * MIB, "16777216").unit("bytes")
        .help("Memory for recent transactions, from which lagging servers catch up. A server further behind gets the log from disk, or a snapshot. The default is capped at 1/16 of memory.limit.bytes at startup.");
    BOOTSTRAP = Key::bool("ensemble.bootstrap", Group::Ensemble, "false")
        .with_flag("bootstrap")
        .help("Bootstraps a new ensemble with only a majority of the voters. Pass `--bootstrap true` once, to one server, and remove it afterwards. See docs/reference/membership.md#changes-that-need-a-confirmation.");
    LEAVE = Key::shaped("ensemble.leave", Group::Ensemble, "an ensemble ID: up to 16 hexadecimal digits", "4f0c6b1de2a7930d", values::check_ensemble_id)
        .with_flag("leave")
        .help("ID of an ensemble to leave permanently, as shown in the server log. If this server's data belongs to it, the server bootstraps a new ensemble from that data and its server.N entries; the other servers must be empty. See docs/guides/backup-and-recovery.md#a-majority-is-lost.");
    TAKEOVER_FROM = Key::shaped("takeover.from", Group::Ensemble, "comma-separated host:quorumPort:electionPort", "zk1:2888:3888,zk2:2888:3888,zk3:2888:3888", origin::check)
        .help("Voters of a running ZooKeeper ensemble to take over. A server with no data copies that ensemble. See docs/guides/migration.md#live-takeover.");
    REPAIR = Key::one_of("ensemble.repair", Group::Ensemble, &["auto", "refuse"]).or("auto")
        .help("What a member does if it finds corrupt data at startup. `auto`: it replaces that data from the leader. `refuse`: it does not start, like a standalone server. See docs/internals/formats.md#discarding-corrupt-data.");
}

/// Returns every known setting, those without effect included.
pub fn all() -> impl Iterator<Item = &'static Key> {
    SUPPORTED.iter().copied().chain(zookeeper::KEYS.iter())
}

/// Finds the setting with this name: the exact one, with or without the `zookeeper.` prefix, or the family that it
/// belongs to.
pub fn find(name: &str) -> Option<&'static Key> {
    let bare = name.strip_prefix("zookeeper.").unwrap_or(name);
    // The longer prefix is the more specific family: `ssl.quorum.` before `ssl.`.
    let family = || all().filter(|key| key.family && bare.starts_with(key.name)).max_by_key(|key| key.name.len());
    all().find(|key| !key.family && key.name == bare).or_else(family)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::key_type::{Effect, Fallback};
    use std::collections::BTreeSet;

    #[test]
    fn names_flags_and_variables_are_unique() {
        let mut seen = BTreeSet::new();
        for key in all() {
            assert!(seen.insert(key.display_name()), "{} twice", key.name);
            assert!(key.flag().is_none_or(|flag| seen.insert(format!("--{flag}"))), "{}: flag twice", key.name);
        }
    }

    #[test]
    fn every_row_is_complete_and_its_default_valid() {
        for key in all() {
            if let Fallback::Value(value) = key.default {
                assert_eq!(key.check(value), Ok(()), "{}", key.name);
            }
            assert!(key.example().is_none_or(|example| key.check(example).is_ok()), "{}", key.name);
            if key.effect == Effect::Supported {
                assert!(key.meaning.ends_with('.'), "{}: no meaning", key.name);
                let (description, _) = key.description_and_page();
                assert!(description.len() <= 250, "{}: move the details to a page of the manual", key.name);
            }
        }
    }

    #[test]
    fn names_are_found_with_and_without_the_prefix() {
        assert_eq!(find("tickTime").map(|key| key.name), Some("tickTime"));
        assert_eq!(find("zookeeper.snapCount").map(|key| key.name), Some("snapCount"));
        assert_eq!(find("server.3").map(|key| key.name), Some("server."));
        assert_eq!(find("server.id").map(|key| key.name), Some("server.id"));
        assert_eq!(find("ssl.quorum.keyStore.location").map(|key| key.name), Some("ssl.quorum.keyStore.location"));
        assert_eq!(find("ssl.quorum.other").map(|key| key.name), Some("ssl.quorum."));
        assert!(find("ticktime").is_none());
        assert!(find("").is_none());
    }
}

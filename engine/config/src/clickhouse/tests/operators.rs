//! Configurations with the structure that operators, charts and packages give them.

use super::{Fake, raft};

#[test]
fn clickhouses_operator_splits_yaml_over_two_files() {
    let quorum = "keeper_server:\n  raft_configuration:\n    server:\n    - id: \"0\"\n      hostname: \
        k-0.svc\n      port: 9234\n\
        \x20   - id: \"1\"\n      hostname: k-1.svc\n      port: 9234\n";
    let replica = "listen_host: 0.0.0.0\npath: /data/\nprometheus:\n  endpoint: /metrics\n  port: 9090\n\
        keeper_server:\n\
        \x20 tcp_port_secure: 2281\n  server_id: \"1\"\n  digest_enabled: true\n  http_control:\n    \
        port: 9123\nopenSSL:\n  server:\n\
        \x20   certificateFile: /tls/tls.crt\n    privateKeyFile: /tls/tls.key\n    caConfig: /tls/ca.crt\n\
        \x20   verificationMode: relaxed\n    disableProtocols: sslv2,sslv3\n  client: {}\n";
    let machine = Fake::with(&[("/etc/k/config.yaml", quorum), ("/etc/k/config.d/00-config.yaml", replica)]);
    machine.translate(&["/etc/k/config.yaml"], &[]).unwrap().assert_warns("digest_enabled").assert_has(
        "server.id=1 server.0=k-0.svc:9234:9235 clientPort= secureClientPort=2281 secureClientPortAddress=0.0.0.0 \
         ssl.clientAuth=want admin.serverPort=9123 metricsProvider.httpPort=9090 dataDir=/data/snapshots/ringkeeper \
         metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
    );
}

#[test]
fn charts_override_the_single_server_of_the_package() {
    let package = "<clickhouse><keeper_server><tcp_port>9181</tcp_port><server_id>1</server_id>\
        <raft_configuration><server>\
        <id>1</id><hostname>localhost</hostname><port>9234</port></server></raft_configuration></keeper_server>\
        <openSSL><server><certificateFile>/absent.crt</certificateFile></server></openSSL></clickhouse>";
    let members = format!("<clickhouse><keeper_server>{}</keeper_server></clickhouse>", raft("", ""));
    let mut machine = Fake::with(&[
        ("/k/keeper_config.xml", package),
        (
            "/k/keeper_config.d/01.xml",
            "<clickhouse><listen_host>::</listen_host><listen_host>0.0.0.0</listen_host></clickhouse>",
        ),
        ("/k/keeper_config.d/raft.xml", &members),
        (
            "/k/keeper_config.d/z.xml",
            "<clickhouse><keeper_server><server_id from_env='ID'/></keeper_server></clickhouse>",
        ),
        ("/proc/net/if_inet6", ""),
    ]);
    machine.variables.insert("ID", "3");
    let result = machine.translate(&["/k/keeper_config.xml"], &[]).unwrap();
    result.assert_has(
        "server.id=3 server.1=k1:9444:9445 server.3=k3:9444:9445 clientPortAddress= ssl.keyStore.location=",
    );
    result.assert_warns("openSSL is not converted: no port uses TLS");
}

#[test]
fn settings_of_an_embedding_clickhouse_server_cause_one_warning() {
    let server = "<clickhouse><tcp_port>9000</tcp_port><max_connections>9</max_connections><path>/ch/</path>\
        <prometheus><port>9363</port></prometheus><zookeeper incl='absent' optional='true'/>\
        <query_log><table>query_log</table></query_log><keeper_server><tcp_port>9181</tcp_port></keeper_server>\
        </clickhouse>";
    let result = Fake::with(&[("config.xml", server)]).translate(&["config.xml"], &[]).unwrap();
    result
        .assert_has("clientPort=9181 maxCnxns= metricsProvider.httpPort= dataLogDir=/ch/coordination/logs/ringkeeper");
    result.assert_warns("(tcp_port, max_connections, prometheus, zookeeper, query_log) is not converted");
    assert_eq!(result.left_out.len(), 1);
}

//! The translation of single settings, and of Keeper's defaults.

use super::{Fake, attempt, converted, raft, rejection, xml};

fn coordination(settings: &str) -> super::Translated {
    converted("", &format!("<coordination_settings>{settings}</coordination_settings>"))
}

#[test]
fn clickhouse_keeper_defaults_are_written_explicitly() {
    converted("", &raft("", "")).assert_has(
        "keeper.compatibility=true clientPortAddress=127.0.0.1 quorumListenOnAllIPs=true maxClientCnxns=0 \
         minSessionTimeout=10000 maxSessionTimeout=100000 jute.maxbuffer=33554432 reconfigEnabled= \
         dataDir=/var/lib/clickhouse-keeper/snapshots/ringkeeper dataLogDir=/var/lib/clickhouse-keeper/logs/ringkeeper \
         4lw.commands.whitelist=conf,cons,crst,envi,ruok,srst,srvr,stat,wchs,dirs,mntr,isro,apiv,csnp,lgif,\
         rqld,ydld,ftfl",
    );
}

#[test]
fn limits_are_translated() {
    coordination("<session_timeout_ms>4000</session_timeout_ms>")
        .assert_has("minSessionTimeout=4000 maxSessionTimeout=4000");
    coordination("<force_sync>off</force_sync><snapshot_distance>75k</snapshot_distance>")
        .assert_has("forceSync=no snapCount=75000");
    for (size, bytes) in [("0", 32 << 20), ("1Gi", 32 << 20), ("2Mi", 2 << 20), ("10", 4096)] {
        coordination(&format!("<max_request_size>{size}</max_request_size>"))
            .assert_has(&format!("jute.maxbuffer={bytes}"));
    }
    let ratio = "<max_memory_usage_soft_limit_ratio>0.75</max_memory_usage_soft_limit_ratio>";
    let limit =
        |bytes| converted("", &format!("{ratio}<max_memory_usage_soft_limit>{bytes}</max_memory_usage_soft_limit>"));
    limit(0).assert_has("memory.limit.bytes= memory.refuse.percent=75");
    limit(900_000_000).assert_has("memory.limit.bytes=900000000 memory.refuse.percent=");
}

#[test]
fn listen_address_is_never_more_open_than_in_clickhouse_keeper() {
    let cases = [
        (&["::", "0.0.0.0"][..], "", "0.0.0.0", false),
        (&["::"], "", "::", false),
        (&["127.0.0.1", "0.0.0.0"], "0.0.0.0", "0.0.0.0", false),
        (&["::1", "127.0.0.1"], "127.0.0.1", "127.0.0.1", true),
        (&["localhost", "[fd00::1]", "fd00::2"], "fd00::1", "fd00::1", true),
        (&[], "127.0.0.1", "127.0.0.1", true),
    ];
    for (hosts, clients, http, warns) in cases {
        let top: String = hosts.iter().map(|host| format!("<listen_host>{host}</listen_host>")).collect();
        let result = converted(
            &(top + "<prometheus><port>1</port></prometheus>"),
            "<http_control><port>2</port></http_control>",
        );
        result.assert_has(&format!(
            "clientPortAddress={clients} admin.serverAddress={http} metricsProvider.httpHost={http}"
        ));
        assert_eq!(result.warns("listen_host"), warns, "{hosts:?}");
    }
    let without_port = attempt("<clickhouse><listen_host>::</listen_host><keeper_server/></clickhouse>", &[]).unwrap();
    without_port.assert_has("clientPortAddress=127.0.0.1").assert_warns("tcp_port is not set");
}

#[test]
fn data_directories_stay_on_the_clickhouse_keeper_volumes() {
    let top = "<path>/p/</path><storage_configuration><disks><a><type>local</type><path>/a/</path></a>\
        <s3><type>s3_plain</type></s3></disks></storage_configuration>";
    for (keeper_server, directory) in [
        ("", "/p/logs"),
        ("<storage_path>/s</storage_path>", "/s/logs"),
        ("<storage_path>/s</storage_path><log_storage_disk>a</log_storage_disk>", "/a"),
        ("<log_storage_disk>s3</log_storage_disk><latest_log_storage_disk>a</latest_log_storage_disk>", "/a"),
        ("<log_storage_disk>a</log_storage_disk><log_storage_path>/l</log_storage_path>", "/l"),
    ] {
        converted(top, keeper_server).assert_has(&format!("dataLogDir={directory}/ringkeeper"));
    }
    let former = "/var/lib/clickhouse/coordination/log/ringkeeper";
    let machine = Fake::with(&[("k.xml", &xml(top, "")), (&format!("{former}/segment"), "")]);
    machine
        .translate(&["k.xml"], &[])
        .unwrap()
        .assert_has(&format!("dataLogDir={former}"))
        .assert_warns("earlier release");
}

#[test]
fn members_become_entries_that_the_server_accepts() {
    let ensemble = |own: u32, members: &[(u32, &str, u16)], more: &str| {
        let server = |(id, host, port): &(u32, &str, u16)| {
            format!("<server><id>{id}</id><hostname>{host}</hostname><port>{port}</port></server>")
        };
        let servers: String = members.iter().map(server).collect();
        attempt(
            &xml("", &format!("{more}<server_id>{own}</server_id><raft_configuration>{servers}</raft_configuration>")),
            &[],
        )
    };
    let neighbours = ensemble(0, &[(0, "h", 9234), (1, "h", 9235), (2, "fd00::3", 65535)], "").unwrap();
    neighbours.assert_has("server.id=0 server.0=h:9234:9236 server.1=h:9235:9237 server.2=[fd00::3]:65535:1024");
    let reordered = ensemble(0, &[(2, "fd00::3", 65535), (1, "h", 9235), (0, "h", 9234)], "").unwrap();
    assert_eq!(reordered, neighbours);
    let large = ensemble(1001, &[(1001, "b", 1), (7, "a", 1), (2000, "c", 1)], "").unwrap();
    large.assert_has("server.id=2 server.1=a:1:2 server.2=b:1:2 server.3=c:1:2").assert_warns("renumbered");
    ensemble(1, &[(1, "a", 1)], "").unwrap().assert_has("server.id=1 server.1=");
    let growing = ensemble(1, &[(1, "a", 1)], "<enable_reconfiguration>1</enable_reconfiguration>").unwrap();
    growing
        .assert_has("server.1=a:1:2 reconfigEnabled=true standaloneEnabled=false")
        .assert_warns("only the super user")
        .assert_warns("raft_configuration may be outdated");
    for (members, why) in [
        ([(2, "a", 1), (3, "b", 1)], "server_id is not the id of a server"),
        ([(1, "a", 1), (1, "b", 1)], "the same id"),
        ([(1, "a", 1), (2, "a", 1)], "also uses"),
        ([(1, "a", 1), (2, "b:1:2|c", 1)], "neither a host name nor an IP address"),
        ([(1, "a", 1), (2, "", 1)], "needs an id and a hostname"),
    ] {
        let error = ensemble(1, &members, "").unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
    assert!(rejection("", &raft("", "").repeat(2)).contains("members would be lost"));
    assert!(rejection("", &raft("<secure>ture</secure>", "")).contains("secure is neither true nor false"));
    converted("", &raft("", "<priority>0</priority>")).assert_warns("server.priority is not converted");
}

#[test]
fn both_lists_of_four_letter_words_are_read() {
    let list =
        |name: &str, words: &str| format!("<four_letter_word_{name}_list>{words}</four_letter_word_{name}_list>");
    converted("", &list("white", "*")).assert_has("4lw.commands.whitelist=*,csnp,rqld,ydld");
    converted("", &(list("white", "*") + &list("allow", "ruok, rcvr")))
        .assert_has("4lw.commands.whitelist=ruok,srvr")
        .assert_warns("entry rcvr is not converted")
        .assert_warns("white_list is not converted");
    converted("", &list("allow", "")).assert_has("4lw.commands.whitelist=srvr");
}

#[test]
fn special_characters_in_a_value_cannot_inject_settings() {
    for zone in ["a\nskipACL=yes", "a\r#b", "c:\\new\\", "\\u0041 \u{e9}\u{1f600}", "${HOME} #1 = \"x\""] {
        let text = zone.replace('\r', "&#13;");
        let result = converted(&format!("<placement><availability_zone>{text}</availability_zone></placement>"), "");
        assert_eq!(result.assert_has("skipACL= maxClientCnxns=0").get("keeper.availabilityZone").unwrap(), zone);
    }
}

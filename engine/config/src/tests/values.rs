//! Values as people and template engines write them.

use super::{load, refused, valid};

#[test]
fn invalid_values_with_which_zookeeper_starts_leave_the_default() {
    let defaults = |text: &str| valid(text).0.settings.effective().into_iter().map(|it| it.value).collect::<Vec<_>>();
    for line in [
        "snapCount=1e+06",
        "snapCount=100,000",
        "snapCount=\"50000\"",
        "snapCount=50000 # fewer",
        "globalOutstandingLimit=1000.0",
        "maxCnxns=None",
        "admin.idleTimeout=0",
        "initLimit=0",
        "observerMasterPort=-1",
        "metricsProvider.httpPort=",
        "ssl.clientAuth=false",
        "oraclePath=",
        "DigestAuthenticationProvider.superDigest=",
    ] {
        let text = format!("dataDir=/d\n{line}");
        assert_eq!(defaults(&text), defaults("dataDir=/d"), "{line}");
        assert!(valid(&text).1[0].contains("is ignored"), "{line}");
        assert!(load("dataDir=/d", &[line.split_once('=').unwrap()]).is_err(), "as a flag: {line}");
    }
    let (config, warnings) = valid("dataDir=/d\nleaderServes=True\nclientPort=2181\nsecureClientPort=0");
    assert!(config.clients.secure.is_none() && warnings.is_empty(), "{warnings:?}");
    assert_eq!(valid("dataDir=/d\nclientPortAddress=").0.clients.address.to_string(), "127.0.0.1:2181");
    valid("dataDir=/d\nadmin.serverPort=-1\nadmin.enableServer=false\nauthProvider.1=");
    refused("dataDir=/d\nadmin.serverPort=-1\nadmin.enableServer=true");
    valid("dataDir=/d\nDigestAuthenticationProvider.digestAlg=SHA256");
    let empty = valid("dataDir=/d\nSASLAuthenticationProvider.superPassword=").0;
    assert_eq!(empty.settings.secret(&crate::keys::SASL_SUPER_PASSWORD), None);
    valid(
        "dataDir=/d\nsecureClientPort=1\nssl.keyStore.location=/k\nssl.clientAuth=none\nssl.protocol=TLS\nssl.authProvider=",
    );
}

#[test]
fn a_value_that_cannot_work_gets_its_likely_unit() {
    for (line, remedy) in [
        ("memory.limit.bytes=4", "4G?"),
        ("memory.limit.bytes=2048", "2048M?"),
        ("memory.limit.bytes=2097152", "2097152K?"),
        ("snapshot.rate.bytes=100", "100M?"),
        ("snapshot.rate.bytes=100Mb", "not bits"),
        ("jute.maxbuffer=4.194304e+06", "write 4194304"),
        ("minSessionTimeout=0\nmaxSessionTimeout=0", "too little"),
        ("tickTime=2", "2s?"),
        ("tickTime=2.000ms", "2000ms"),
        ("memory.limit.bytes=2.500MB", "2500MB"),
    ] {
        assert!(valid(&format!("dataDir=/d\n{line}")).1.concat().contains(remedy), "{line}");
    }
    for (line, remedy) in [("log.segment.bytes=64", "64M?"), ("jute.maxbuffer=4", "4M?")] {
        assert!(refused(&format!("dataDir=/d\n{line}"))[0].ends_with(remedy), "{line}");
    }
    for line in ["memory.limit.bytes=0", "memory.limit.bytes=1.125G", "tickTime=50", "tickTime=0.125s"] {
        assert_eq!(valid(&format!("dataDir=/d\n{line}")).1.concat(), "");
    }
}

#[test]
fn an_unknown_runtime_is_rejected_with_the_valid_ones() {
    for name in ["ring", "io_uring"] {
        let errors = refused(&format!("dataDir=/d\nruntime={name}"));
        assert!(errors[0].contains("expected auto | epoll | glommio"), "{errors:?}");
    }
}

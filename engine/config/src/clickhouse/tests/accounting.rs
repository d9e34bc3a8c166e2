//! The property that nothing is dropped: in random documents, each element and attribute changes the result, is named
//! in a message, or is documented to have no effect. `RINGKEEPER_SEED=n` sets the first seed.

use super::super::element::Element;
use super::super::report::WITHOUT_EFFECT;
use super::{Loss, Translated, attempt};
use std::hash::{DefaultHasher, Hash, Hasher};

/// Settings, each with two values that mean different things to Keeper. `K` is `keeper_server`, `C` its
/// `coordination_settings`, `R` its `raft_configuration`, and `S` is `openSSL.server`. `!` marks the required ones.
const SETTINGS: &str = "
    !K.server_id 1 2; !R.server.id 1 1; !R.server.hostname a b; !R.server.port 7001 7002;
    !R.server2.id 2 2; !R.server2.hostname c d; !R.server2.port 7003 7004; R.server2.can_become_leader 1 0;
    R.server2.priority 1 5; R.server.start_as_follower false true; R.secure true false;
    K.tcp_port 9181 2181; K.tcp_port_secure 9281 2281; K.http_control.port 81 82; K.http_control.secure_port 83 84;
    K.http_control.readiness.endpoint /ready /r; K.enable_reconfiguration true false; K.enable_ipv6 true false;
    K.log_storage_path /l1 /l2; K.snapshot_storage_path /s1 /s2; K.storage_path /t1 /t2; path /p1 /p2;
    K.log_storage_disk one two; K.latest_snapshot_storage_disk one two; K.state_storage_disk one two;
    storage_configuration.disks.one.type local encrypted; storage_configuration.disks.one.path /d1 /d2;
    K.four_letter_word_allow_list ruok mntr; K.four_letter_word_white_list * stat; K.hostname_checks_enabled 1 0;
    K.superdigest super:D/InIHSb7yEEbrWz8b9l71RjZJU= super:x; K.client_password a b; client_password a b;
    K.max_memory_usage_soft_limit 1000000000 2000000000; K.max_memory_usage_soft_limit_ratio 0.5 0.7;
    K.availability_zone.value z1 z2; placement.availability_zone z3 z4; placement.use_imds 0 1;
    K.feature_flags.multi_read 0 1; K.s3_snapshot.endpoint e1 e2; K.digest_enabled 0 1;
    C.min_session_timeout_ms 5000 50000; C.session_timeout_ms 30000 4000; C.max_request_size 0 100000;
    C.force_sync 1 0; C.quorum_reads 0 1; C.snapshot_distance 10 20; C.snapshots_to_keep 4 5;
    C.operation_timeout_ms 1 2;
    listen_host 0.0.0.0 10.0.0.1; interserver_listen_host :: 10.0.0.1; listen_try 0 1; max_connections 10 20;
    prometheus.port 85 86; prometheus.endpoint /metrics /m; prometheus.events 0 1; logger.level trace error;
    http_port 8123 8124; S.certificateFile /c1 /c2; S.privateKeyFile /k1 /k2; S.caConfig /ca1 /ca2;
    S.verificationMode strict none; S.loadDefaultCAFile 0 1; S.disableProtocols sslv3 tlsv1_2; S.cacheSessions 0 1;
    S.cipherList HIGH ECDHE-RSA-AES128-GCM-SHA256; S.fips 0 1; S.extendedVerification 0 1; S.verificationDepth 1 2;
    S.privateKeyPassphraseHandler.options.password p1 p2; openSSL.client.caConfig /ca1 /ca3;
    openSSL.client.certificateFile /c1 /c3; openSSL.client.verificationMode none strict";

struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        let mut hasher = DefaultHasher::new();
        self.0.hash(&mut hasher);
        self.0 = hasher.finish();
        (self.0 % bound as u64) as usize
    }
}

#[derive(Clone)]
struct Setting {
    path: String,
    values: [&'static str; 2],
}

fn random_settings(random: &mut Random) -> Vec<Setting> {
    let percent = [20, 50, 90][random.below(3)];
    let mut settings = Vec::new();
    for entry in SETTINGS.split(';') {
        let [name, one, other] = entry.split_whitespace().collect::<Vec<_>>()[..] else { panic!("{entry}") };
        if name.starts_with('!') || random.below(100) < percent {
            let path = name.trim_start_matches('!').replace("C.", "K.coordination_settings.");
            let path = path.replace("R.", "K.raft_configuration.").replace("K.", "keeper_server.");
            let values = if random.below(2) == 0 { [one, other] } else { [other, one] };
            settings.push(Setting { path: path.replace("S.", "openSSL.server."), values });
        }
    }
    // Elements and attributes that no release knows, at any level.
    for name in ["future", "later.section", "@attribute", "@another"] {
        let known: Vec<&str> =
            settings[random.below(settings.len())].path.split('.').filter(|part| !part.starts_with('@')).collect();
        let path = [&known[..random.below(known.len() + 1)], &[name]].concat().join(".");
        settings.push(Setting { path, values: ["x", "y"] });
    }
    settings
}

/// Returns the document with the first value of each setting, except for one that has its second.
fn document(settings: &[Setting], changed: Option<usize>) -> String {
    let mut root = Element::named("clickhouse");
    for (index, setting) in settings.iter().enumerate() {
        let value = setting.values[usize::from(changed == Some(index))].to_owned();
        let (path, attribute) = setting.path.split_once('@').unwrap_or((&setting.path, ""));
        let element = path.split('.').filter(|name| !name.is_empty()).fold(&mut root, |parent, name| {
            if !parent.children.iter().any(|child| child.name == name) {
                parent.children.push(Element::named(name));
            }
            parent.children.iter_mut().find(|child| child.name == name).unwrap()
        });
        if attribute.is_empty() {
            element.text = value;
        } else {
            element.attributes.insert(attribute.to_owned(), value);
        }
    }
    written(&root)
}

fn written(Element { name, attributes, text, children, .. }: &Element) -> String {
    let attributes: String = attributes.iter().map(|(name, value)| format!(" {name}='{value}'")).collect();
    format!("<{name}{attributes}>{text}{}</{name}>", children.iter().map(written).collect::<String>())
}

/// Returns true if a warning names this path, or says that a whole section with it is not converted.
fn is_named(result: &Translated, path: &str) -> bool {
    let path = path.split_once('@').map_or(path.to_owned(), |(element, attribute)| {
        format!("{}[@{attribute}]", element.strip_suffix('.').unwrap_or("element"))
    });
    let mut left_out = result.left_out.iter().flat_map(|(names, _)| names.split([' ', ',', '(', ')']));
    let is_below = |section: &str| {
        !section.contains('.') && path.strip_prefix(section).is_some_and(|rest| rest.starts_with(['.', '[']))
    };
    left_out.any(|name| name == path || name != "keeper_server" && is_below(name))
        || result.differences.iter().any(|(name, _)| *name == path)
}

#[test]
fn every_element_and_attribute_is_translated_named_or_without_effect() {
    let first: u64 = std::env::var("RINGKEEPER_SEED").map_or(0, |seed| seed.parse().unwrap());
    for seed in first..first + 60 {
        let settings = random_settings(&mut Random(seed));
        let text = document(&settings, None);
        let translate =
            |text: &str| attempt(text, &Loss::ALL).unwrap_or_else(|error| panic!("seed {seed}: {error}\n{text}"));
        let result = translate(&text);
        for (index, Setting { path, values }) in settings.iter().enumerate() {
            let is_accounted_for = values[0] == values[1]
                || WITHOUT_EFFECT.contains(&path.as_str())
                || is_named(&result, path)
                || translate(&document(&settings, Some(index))) != result;
            assert!(is_accounted_for, "seed {seed}: {path} is dropped\n{text}\n{result:#?}");
        }
    }
}

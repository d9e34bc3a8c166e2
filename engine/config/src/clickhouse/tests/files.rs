//! Formats, merging and substitutions.

use super::{Fake, Loss, Translated, attempt, converted, raft, rejection, xml};
use std::fmt::Write as _;

fn overriding(keeper_server: &str) -> String {
    format!("<yandex><keeper_server>{keeper_server}</keeper_server></yandex>")
}

fn merged(main: &str, more: &str) -> Translated {
    Fake::with(&[("/k/k.xml", main), ("/k/k.d/more.xml", more)]).translate(&["/k/k.xml"], &[]).unwrap()
}

fn yaml(text: &str) -> Result<Translated, String> {
    Fake::with(&[("k.yaml", text)]).translate(&["k.yaml"], &[]).map_err(|error| error.to_string())
}

#[test]
fn override_directories_are_merged_in_the_order_of_their_paths() {
    let port = |port| overriding(&format!("<tcp_port>{port}</tcp_port>"));
    let machine = Fake::with(&[
        ("/k/keeper_config.xml", &xml("", "")),
        ("/k/conf.d/z.conf", &overriding("<tcp_port>1</tcp_port><server_id>7</server_id>")),
        ("/k/keeper_config.d/10.xml", &port(2)),
        ("/k/keeper_config.d/9.YML", "keeper_server: {tcp_port: 3}"),
        ("/k/keeper_config.d/.hidden.xml", "not XML"),
        ("/k/keeper_config.d/z.xml.bak", &port(4)),
        ("/k/other.d/z.xml", &port(5)),
    ]);
    machine.translate(&["/k/keeper_config.xml"], &[]).unwrap().assert_has("clientPort=3 server.id=7");
    let explicit = machine.translate(&["/k/keeper_config.xml", "/k/keeper_config.d/10.xml"], &[]);
    explicit.unwrap().assert_has("clientPort=2 server.id=7");
}

#[test]
fn elements_are_paired_in_order_replaced_or_removed() {
    let main = xml("<max_connections>5</max_connections>", &raft("", ""));
    let members =
        |attribute, servers| overriding(&format!("<raft_configuration{attribute}>{servers}</raft_configuration>"));
    merged(&main, &members("", "<server/><server><hostname>new</hostname></server>"))
        .assert_has("server.1=k1:9444:9445 server.2=new:9444:9445 server.3=k3:9444:9445");
    merged(&main, &members("", "<server remove='1'/>")).assert_has("server.1= server.2=k2:9444:9445");
    let two = "<server><id>2</id><hostname>b</hostname></server><server><id>4</id><hostname>d</hostname></server>";
    merged(&main, &members(" replace='replace'", two))
        .assert_has("server.2=b:9234:9235 server.3= server.4=d:9234:9235");
    // Different attributes make different elements.
    merged(&main, &members("", "<server n='4'><id>4</id><hostname>d</hostname></server>"))
        .assert_has("server.1=k1:9444:9445 server.4=d:9234:9235");
    merged(&main, "<clickhouse><max_connections remove='remove'/></clickhouse>").assert_has("maxCnxns=");
    merged(&xml("", "<server_id from_env='UNSET'/>"), &overriding("<server_id>4</server_id>"))
        .assert_has("server.id=4");
}

#[test]
fn only_the_first_of_repeated_elements_applies() {
    converted("", "<tcp_port>1</tcp_port>")
        .assert_has("clientPort=9181")
        .assert_warns("tcp_port is not converted: it is repeated");
}

#[test]
fn includes_and_variables_are_substituted() {
    let included = format!(
        "<yandex><all>{}</all><a><limit from_env='LIMIT'/></a><port><tcp_port>7</tcp_port></port></yandex>",
        raft("", "")
    );
    let main = "<clickhouse><include_from from_env='FILE'/><max_connections incl='a/limit'/>\
        <listen_host from_env='UNSET' replace='1'>10.0.0.1</listen_host><path from_env='DIR' \
        replace='1'>/default</path>\
        <keeper_server><tcp_port>1</tcp_port><include incl='all'/><include incl='port' merge='true'/>\
        <include incl='absent' optional='true'/></keeper_server></clickhouse>";
    let mut machine = Fake::with(&[("/k/k.xml", main), ("/k/in.xml", &included)]);
    machine.variables.extend([("FILE", "in.xml"), ("LIMIT", "12"), ("DIR", "/a&b")]);
    machine
        .translate(&["/k/k.xml"], &[])
        .unwrap()
        .assert_has(
            "server.3=k3:9444:9445 maxCnxns=12 clientPort=7 clientPortAddress=10.0.0.1 dataLogDir=/a&b/logs/ringkeeper",
        )
        .assert_warns("listen_host has a from_env attribute")
        .assert_warns("keeper_server.include has an incl attribute");
    let machine = Fake::with(&[("k.xml", &xml("", "<include incl='all'/>")), ("/etc/metrika.xml", &included)]);
    machine.translate(&["k.xml"], &[]).unwrap().assert_has("server.id=2");
}

#[test]
fn an_unavailable_substitution_is_an_error_if_members_or_protections_depend_on_it() {
    for attribute in ["incl", "from_env", "from_zk", "encrypted_by"] {
        let element = |name: &str| format!("<{name} {attribute}='x'/>");
        let critical = [
            xml("", &element("raft_configuration")),
            xml("", &raft(&element("secure"), "")),
            xml("", &element("tcp_port_secure")),
            xml("", &element("four_letter_word_allow_list")),
            xml(&element("include"), ""),
            xml(&element("keeper_server"), ""),
        ];
        for text in critical {
            let error = attempt(&text, &[]).unwrap_err().to_string();
            assert!(error.contains(attribute) && error.ends_with("--accept-loss unresolved"), "{text}: {error}");
            attempt(&text, &[Loss::Unresolved]).unwrap().assert_warns(attribute);
        }
        converted(&element("macros"), &element("server_id")).assert_has("server.id=").assert_warns(attribute);
    }
    converted("<include_from>/missing.xml</include_from>", "")
        .assert_warns("include_from names a file that does not exist");
}

#[test]
fn yaml_means_the_same_as_xml() {
    let text = "listen_host: ['::1', 10.0.0.1]\nmax_connections: {'@from_env': UNSET, '@replace': 1, '#text': 010}\n\
        keeper_server:\n  tcp_port: \"9181\"\n  server_id: 2\n  storage_path: ~\n  raft_configuration:\n    server:\n\
        \x20   - {id: 1, hostname: k1, port: &port 9444}\n    - {id: 2, hostname: k2, port: *port}\n\
        \x20   - {id: 3, hostname: k3, port: *port, can_become_leader: no}\n";
    let top = "<listen_host>::1</listen_host><listen_host>10.0.0.1</listen_host>\
        <max_connections from_env='UNSET' replace='1'>010</max_connections>";
    let expected = converted(top, &raft("", "<can_become_leader>0</can_become_leader>"));
    expected.assert_has("maxCnxns=10 server.3=k3:9444:9445:observer");
    assert_eq!(yaml(text).unwrap(), expected);
    assert_eq!(yaml(&format!("\u{feff}---\n{text}---\n").replace('\n', "\r\n")).unwrap(), expected);
    assert!(yaml(&format!("{text}---\nclient_password: x\n")).unwrap_err().contains("several documents"));
}

#[test]
fn files_are_read_in_all_common_encodings() {
    let text = xml("<path>/d\u{e9}&amp;</path>", &raft("", ""));
    let expected = attempt(&text, &[]).unwrap();
    expected.assert_has("dataDir=/d\u{e9}&/snapshots/ringkeeper");
    let utf16 = |unit: fn(u16) -> [u8; 2]| format!("\u{feff}{text}").encode_utf16().flat_map(unit).collect();
    let variants: [Vec<u8>; 7] = [
        format!("\u{feff}<?xml version='1.0'?>{}", text.replace('>', ">\r\n\t")).into(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
        [&b"<!-- Pr\xfcfstand -->"[..], text.as_bytes()].concat(),
        text.replace("9181", "9<!-- port -->1&#56;1").into(),
        text.replace("&amp;", "<![CDATA[&]]>").into(),
        format!("<!DOCTYPE clickhouse [<!ENTITY port '9444'>]>{}", text.replace("9444", "&port;")).into(),
    ];
    for (index, bytes) in variants.into_iter().enumerate() {
        let machine = Fake { files: [("k.xml".into(), bytes)].into(), ..Fake::default() };
        assert_eq!(machine.translate(&["k.xml"], &[]).as_ref(), Ok(&expected), "variant {index}");
    }
}

#[test]
fn a_name_or_value_that_is_not_text_is_rejected_with_its_line() {
    let files: [(&str, &[u8]); 6] = [
        ("k.xml", b"<clickhouse>\n<path>/d\xe4t</path></clickhouse>"),
        ("k.xml", b"<clickhouse>\n<path from_env='\xe4'/></clickhouse>"),
        ("k.xml", b"\n<\0c\0/\0>\0"),
        ("k.yaml", b"# Pr\xfcfstand\npath: /d\xe4t\n"),
        ("k.yaml", b"a: 1\np\xe4th: /d\n"),
        ("k.yaml", b"keeper_server: {}\n\0path: /d\n"),
    ];
    for (name, bytes) in files {
        let machine = Fake { files: [(name.into(), bytes.to_vec())].into(), ..Fake::default() };
        let error = machine.translate(&[name], &[]).unwrap_err().to_string();
        assert!(error.ends_with("line 2 is not UTF-8 text; save the file as UTF-8, without NUL or U+FFFD"), "{error}");
    }
}

#[test]
fn files_that_expand_without_bound_are_rejected() {
    let mut aliases = "a0: &a0 [x, x]\n".to_owned();
    let mut includes = "<clickhouse><a0>x</a0><cycle incl='cycle'/>".to_owned();
    let mut entities = "<!ENTITY a0 'x'>".to_owned();
    for level in 1..12 {
        let below = level - 1;
        writeln!(aliases, "a{level}: &a{level} [{}]", format!("*a{below},").repeat(9)).unwrap();
        write!(includes, "<a{level}>{}</a{level}>", format!("<b incl='a{below}'/>").repeat(9)).unwrap();
        write!(entities, "<!ENTITY a{level} '{}'>", format!("&a{below};").repeat(9)).unwrap();
    }
    assert!(yaml(&aliases).unwrap_err().contains("16 MiB"));
    assert!(yaml("a: &a [*a]").unwrap_err().contains("not valid YAML"));
    assert!(yaml(&"- ".repeat(100_000)).unwrap_err().contains("levels deep"));
    assert!(rejection(&format!("{}{}", "<a>".repeat(100_000), "</a>".repeat(100_000)), "").contains("levels deep"));
    includes.push_str("</clickhouse>");
    for (target, why) in [("a11", "16 MiB"), ("cycle", "includes itself")] {
        let main = xml(&format!("<x incl='{target}'/>"), "");
        let error =
            Fake::with(&[("k.xml", &main), ("/etc/metrika.xml", &includes)]).translate(&["k.xml"], &[]).unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
    }
    let long = format!("<!ENTITY long '{}'>", "x".repeat(100_000));
    for (definitions, uses) in [(entities, "&a11;".to_owned()), (long, "&long;".repeat(100_000))] {
        let error = attempt(&format!("<!DOCTYPE c [{definitions}]>{}", xml(&uses, "")), &[]).unwrap_err();
        assert!(error.to_string().contains("entit"), "{error}");
    }
}

#[test]
fn an_error_names_its_file() {
    let error = |more| {
        Fake::with(&[("k.xml", &xml("", "")), ("k.d/a.xml", more)]).translate(&["k.xml"], &[]).unwrap_err().to_string()
    };
    assert!(
        error("<clickhouse>\n<a></b>")
            .starts_with("k.d/a.xml: not valid XML: a closing tag does not match the open element at line 2")
    );
    assert!(error("<config/>").starts_with("k.d/a.xml: cannot be merged: its root element is <config>"));
    assert!(error("<clickhouse><a remove='' replace=''/></clickhouse>").contains("both a remove and a replace"));
    assert_eq!(yaml("tcp_port: 9000").unwrap_err(), "k.yaml: no <keeper_server> element found below the root element");
    assert!(error("<keeper_server/>").ends_with("its root element is <keeper_server> instead of <clickhouse>"));
    assert!(attempt("<keeper_server/>", &[]).unwrap_err().to_string().ends_with("below the root element"));
}

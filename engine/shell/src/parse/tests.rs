//! Every command with its flags, and the input that each refuses.

use super::*;
use crate::table::COMMANDS;
use crate::tokenize;
use ringkeeper_client::Acl;

fn given(line: &str) -> Result<ParsedCommand, ParseError> {
    parse(&tokenize::split(line).unwrap(), ExtraArguments::Reject)
}

fn command(line: &str) -> Command {
    given(line).unwrap_or_else(|error| panic!("{line}: {error}")).command
}

fn refusal(line: &str) -> String {
    match given(line) {
        Ok(given) => panic!("{line}: {given:?}"),
        Err(error) => error.to_string(),
    }
}

fn path() -> String {
    "/a".to_owned()
}

fn create(data: Option<&str>, acl: Option<Vec<Acl>>, mode: CreateMode) -> Command {
    Command::Create { path: path(), data: data.map(|data| data.as_bytes().to_vec()), acl, mode }
}

#[test]
fn read_commands_are_parsed() {
    let get = |watch, stat, format| Command::Get { path: path(), watch, stat, format };
    let ls = |watch, stat, recursive| Command::Ls { path: path(), watch, stat, recursive };
    let cases = [
        ("get /a", get(false, false, DataFormat::Plain)),
        ("get -s -w /a", get(true, true, DataFormat::Plain)),
        ("get -sw /a", get(true, true, DataFormat::Plain)),
        ("get /a -b", get(false, false, DataFormat::Base64)),
        ("get -x /a", get(false, false, DataFormat::Hex)),
        ("get -b -x /a", get(false, false, DataFormat::Hex)),
        ("ls /a", ls(false, false, false)),
        ("ls -s -w /a", ls(true, true, false)),
        ("ls -R /a", ls(false, false, true)),
        ("stat /a", Command::Stat { path: path(), watch: false }),
        ("stat -w /a", Command::Stat { path: path(), watch: true }),
        ("getAcl -s /a", Command::GetAcl { path: path(), stat: true }),
        ("getAllChildrenNumber /a", Command::GetAllChildrenNumber { path: path() }),
        ("getEphemerals", Command::GetEphemerals { path: "/".to_owned() }),
        ("getEphemerals /a", Command::GetEphemerals { path: path() }),
        ("listquota /a", Command::ListQuota { path: path() }),
        ("config -c -w -s", Command::Config { client: true, watch: true, stat: true }),
        ("config", Command::Config { client: false, watch: false, stat: false }),
        ("sync /a", Command::Sync { path: path() }),
        ("whoami", Command::WhoAmI),
    ];
    for (line, expected) in cases {
        assert_eq!(command(line), expected, "{line}");
    }
}

#[test]
fn write_commands_are_parsed() {
    let set = |data: &str, version, stat| Command::Set { path: path(), data: data.as_bytes().to_vec(), version, stat };
    let ttl = Duration::from_millis(500);
    let acl = || vec![Acl { perms: 1, scheme: "world".to_owned(), id: "anyone".to_owned() }];
    let set_acl = |version, stat, recursive| Command::SetAcl { path: path(), acl: acl(), version, stat, recursive };
    let cases = [
        ("create /a", create(None, None, CreateMode::Persistent)),
        ("create /a ''", create(Some(""), None, CreateMode::Persistent)),
        ("create /a 'x y' world:anyone:r", create(Some("x y"), Some(acl()), CreateMode::Persistent)),
        ("create -s /a x", create(Some("x"), None, CreateMode::PersistentSequential)),
        ("create -e /a", create(None, None, CreateMode::Ephemeral)),
        ("create -s -e /a", create(None, None, CreateMode::EphemeralSequential)),
        ("create -c /a", create(None, None, CreateMode::Container)),
        ("create -t 500 /a", create(None, None, CreateMode::Ttl(ttl))),
        ("create -s -t 500 /a", create(None, None, CreateMode::SequentialTtl(ttl))),
        ("create /a -- -e", create(Some("-e"), None, CreateMode::Persistent)),
        ("create /a -1", create(Some("-1"), None, CreateMode::Persistent)),
        ("set /a x", set("x", -1, false)),
        ("set -s -v 3 /a x", set("x", 3, true)),
        ("set /a x -v -1", set("x", -1, false)),
        ("set -b /a eCB5", set("x y", -1, false)),
        ("setAcl /a world:anyone:r", set_acl(-1, false, false)),
        ("setAcl -s -v 2 -R /a world:anyone:r", set_acl(2, true, true)),
        ("delete /a", Command::Delete { path: path(), version: -1 }),
        ("delete -v 3 /a", Command::Delete { path: path(), version: 3 }),
        ("delete /a 3", Command::Delete { path: path(), version: 3 }),
        ("deleteall /a", Command::DeleteAll { path: path(), batch: 1000 }),
        ("deleteall /a -b 5", Command::DeleteAll { path: path(), batch: 5 }),
        ("deleteall /a -b 0", Command::DeleteAll { path: path(), batch: 1 }),
        ("setquota -n 5 /a", Command::SetQuota { path: path(), limit: Limit::Count, value: 5 }),
        ("setquota -b 0 /a", Command::SetQuota { path: path(), limit: Limit::Bytes, value: 0 }),
        ("setquota -N 5 /a", Command::SetQuota { path: path(), limit: Limit::CountHard, value: 5 }),
        ("setquota -B 5 /a", Command::SetQuota { path: path(), limit: Limit::BytesHard, value: 5 }),
        ("delquota /a", Command::DelQuota { path: path(), limit: None }),
        ("delquota -B /a", Command::DelQuota { path: path(), limit: Some(Limit::BytesHard) }),
    ];
    for (line, expected) in cases {
        assert_eq!(command(line), expected, "{line}");
    }
}

#[test]
fn watch_session_and_ensemble_commands_are_parsed() {
    let remove = |removal, local| Command::RemoveWatches { path: path(), removal, local };
    let step = |joining: Option<&str>, leaving: Option<&str>| MembershipChange::Incremental {
        joining: joining.map(str::to_owned),
        leaving: leaving.map(str::to_owned),
    };
    let reconfig = |change, version, stat| Command::Reconfig { change, version, stat };
    let cases = [
        ("addWatch /a", Command::AddWatch { path: path(), recursive: true }),
        ("addWatch -m persistent /a", Command::AddWatch { path: path(), recursive: false }),
        ("removewatches /a", remove(Removal::Any, false)),
        ("removewatches /a -c -l", remove(Removal::Children, true)),
        ("removewatches -d /a", remove(Removal::Data, false)),
        ("removewatches -p /a", remove(Removal::Persistent, false)),
        ("removewatches -r /a", remove(Removal::PersistentRecursive, false)),
        ("removewatches -a /a", remove(Removal::Any, false)),
        ("printwatches", Command::PrintWatches { on: None }),
        ("printwatches on", Command::PrintWatches { on: Some(true) }),
        ("printwatches off", Command::PrintWatches { on: Some(false) }),
        ("addauth digest u:p", Command::AddAuth { scheme: "digest".to_owned(), auth: "u:p".to_owned() }),
        ("addauth x509", Command::AddAuth { scheme: "x509".to_owned(), auth: String::new() }),
        ("close", Command::Close),
        ("connect", Command::Connect { servers: None }),
        ("connect h:1", Command::Connect { servers: Some("h:1".to_owned()) }),
        ("history", Command::History),
        ("redo 3", Command::Redo { number: 3 }),
        ("quit", Command::Quit),
        ("exit", Command::Quit),
        ("version", Command::Version),
        ("help ls", Command::Help { command: Some("ls".to_owned()) }),
        ("reconfig -add server.5=H:1:2;3", reconfig(step(Some("server.5=h:1:2;3"), None), -1, false)),
        ("reconfig -s -v 1f -remove 1,2 -add x=1 -add y=2", reconfig(step(Some("x=1,y=2"), Some("1,2")), 0x1f, true)),
        ("reconfig -members a=1", reconfig(MembershipChange::Members("a=1".to_owned()), -1, false)),
        ("reconfig -file /f", reconfig(MembershipChange::File("/f".to_owned()), -1, false)),
    ];
    for (line, expected) in cases {
        assert_eq!(command(line), expected, "{line}");
    }
}

#[test]
fn parse_errors_use_zookeepers_messages() {
    let cases = [
        ("create -c -e /a", "-c cannot be combined with -s or -e. Containers cannot be ephemeral or sequential."),
        ("create -t x /a", "-t argument must be a long value"),
        ("create -e -t 1 /a", "TTLs cannot be used with Ephemeral znodes"),
        ("create -c -t 1 /a", "TTLs cannot be used with Container znodes"),
        ("create -t 0 /a", "ttl must be positive and cannot be larger than: 1099511627775"),
        ("create /a x bogus", "bogus does not have the form scheme:id:perm"),
        ("setAcl /a world:anyone:rz", "Unknown perm type: z"),
        ("deleteall /a -b x", "-b argument must be an int value"),
        ("setquota -n 0 /a", "the num quota must be greater than zero"),
        ("setquota -n x /a", "NumberFormatException happens when parsing the option value"),
        ("reconfig -file /f -members a", "Can't use -file and -members together (conflicting non-incremental modes)"),
        ("reconfig -v xyz -remove 1", "-v must be followed by a long (configuration version)"),
        ("ls -z /a", "Unrecognized option: -z"),
        ("set /a x -v", "Missing argument for option: v"),
        ("frobnicate", "Command not found: frobnicate"),
    ];
    for (line, expected) in cases {
        assert_eq!(refusal(line), expected, "{line}");
    }
}

#[test]
fn missing_argument_is_named_with_the_usage() {
    for spec in COMMANDS.iter().filter(|spec| spec.synopsis.contains(" path") || spec.synopsis.starts_with("path")) {
        let error = given(spec.name).unwrap_err();
        assert!(error.to_string().starts_with(&format!("{} needs ", spec.name)), "{error}");
        assert!(error.hint().starts_with(&format!("usage: {} ", spec.name)), "{}", error.hint());
    }
    assert_eq!(refusal("set /a"), "set needs data ('' for none)");
    assert_eq!(refusal("addWatch /a /b"), "unexpected argument: /b; the command takes only one path");
    assert_eq!(refusal("redo"), "redo needs a command number");
    assert_eq!(refusal("redo x"), "'x' is not a command number");
    assert_eq!(refusal("set /a x -v y"), "'y' is not a version");
    assert!(refusal("set -b /a @@").starts_with("the data is not base64"));
}

#[test]
fn extra_arguments_are_errors() {
    let cases = [
        ("set /a hello world", "quote data that contains spaces: set /a 'hello world'"),
        ("set -v 3 /a hello world", "set -v 3 /a 'hello world'"),
        ("create -es /a hello big world", "create -e -s /a 'hello big world'"),
        ("deleteall -n 5 /my node", "deleteall -n 5 '/my node'"),
        ("set /a it's late", "set /a \"it's late\""),
        ("set /a new 7", "set /a 'new 7'; to specify a version, use -v: set /a new -v 7"),
        ("create /a hello big world", "quote data that contains spaces: create /a 'hello big world'"),
        ("create /a x world:anyone:r more", "unexpected argument: more"),
        ("setAcl /a world:anyone:r ip:::1:r", "separated by commas"),
        ("deleteall /a /b", "the command takes only one path"),
        ("deleteall /my node", "quote a path that contains spaces: deleteall '/my node'"),
        ("get /a /b", "the command takes only one path"),
        ("ls /my node", "quote a path that contains spaces: ls '/my node'"),
        ("stat /a true /b", "the command takes only one path"),
        ("delete /a 3 4", "unexpected argument: 4"),
        ("setquota -n 5 /a /b /c", "2 unexpected arguments: /b /c"),
        ("connect h:1 h:2", "servers are separated by commas"),
        ("close now", "unexpected argument: now"),
        ("printwatches maybe", "'maybe' is neither on nor off"),
        ("removewatches /a -c -d", "-d cannot be combined with another watch type"),
        ("set -v 1 /a x -v 2", "-v has two values: 1 and 2"),
    ];
    for (line, expected) in cases {
        let said = refusal(line);
        assert!(said.contains(expected), "{line}: {said}");
    }
    // A command that accepts any word would do so in silence.
    for spec in COMMANDS {
        let words: Vec<String> = [spec.name, "/a", "/b", "/c", "/d"].map(str::to_owned).to_vec();
        assert!(parse(&words, ExtraArguments::Reject).is_err(), "{}", spec.name);
    }
    assert!(!refusal("addauth digest user:pass word").contains("word;"), "a password is not shown");
    assert_eq!(command("set -v 1 /a x -v 1"), command("set /a x -v 1"));
    assert_eq!(command("get /a false"), command("get /a"));
    assert!(given("ls -R -s /a").unwrap().notice.is_some_and(|notice| notice.starts_with("-s has no effect")));
}

#[test]
fn zkcli_mode_ignores_extra_arguments() {
    let given = |line: &str| parse(&tokenize::split(line).unwrap(), ExtraArguments::Ignore).unwrap().command;
    assert_eq!(given("set /a hello world"), command("set /a hello"));
    assert_eq!(given("set /a new 7 -v 3"), command("set /a new -v 3"));
    assert_eq!(given("deleteall /a /b"), command("deleteall /a"));
    assert_eq!(given("ls /a anything"), command("ls -w /a"));
}

#[test]
fn typos_and_common_mistakes_get_a_hint() {
    let hint = |line: &str| given(line).unwrap_err().hint();
    assert!(hint("getacl /a").starts_with("did you mean `getAcl`?"));
    assert!(hint("rm /a").starts_with("did you mean `delete`?"));
    assert!(hint("tree").starts_with("did you mean `ls -R`?"));
    assert!(hint(r#"create /a "he said \"hi\""#).ends_with(r#"in the other kind: '{"a": 1}'"#));
    assert!(hint("ls -r /a").starts_with("did you mean -R? usage: ls"));
    assert!(hint("delete -R /a").starts_with("usage: delete"));
    assert_eq!(hint("frobnicate"), "`help` lists the commands");
    assert_eq!(hint("rmr /a"), "use `deleteall` instead");
    assert_eq!(hint("ls2 /a"), "use `ls -s` instead");
    assert!(hint("ls / --json").starts_with("--json goes before the command"));
    assert!(hint("stat / -server=h:1").starts_with("-server=h:1 goes before the command"));
    assert!(hint("'ls /'").contains("leave out the quotes"));
}

#[test]
fn deprecated_syntax_is_accepted_with_a_notice() {
    for line in ["ls /a true", "get /a 1", "stat /a watch"] {
        let given = given(line).unwrap();
        assert!(given.notice.is_some_and(|notice| notice.contains("has been deprecated")), "{line}");
        assert!(format!("{:?}", given.command).contains("watch: true"), "{line}");
    }
    assert_eq!(given("delete /a").unwrap().notice, None);
}

use super::steps::{Step, run};
use super::*;
use crate::directory::addresses::Addresses;
use ringkeeper_config::{Config, Inputs, Member, Problems, SettingFlag};
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::PathBuf;
use tempfile::TempDir;

const OLD: &str = "server.1=a:2888:3888;2181\nserver.2=b:2888:3888;2181";
const NEW: &str = "server.1=a:2888:3888:participant;0.0.0.0:2181\nserver.2=b:2888:3888:participant;0.0.0.0:2181\n\
                   server.10=c:2888:3888:observer;0.0.0.0:2181";

/// Directories of server 1, with a configuration file that has CRLF and Latin-1.
struct Rename {
    dir: TempDir,
    config: PathBuf,
}

impl Rename {
    fn new() -> Rename {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("conf")).unwrap();
        fs::create_dir_all(dir.path().join("data")).unwrap();
        let place = Rename { config: dir.path().join("conf/zoo.cfg"), dir };
        fs::write(&place.config, place.text(&format!("{}\r\n", OLD.replace('\n', "\r\n")))).unwrap();
        place
    }

    /// Returns the configuration file with these lines in the place of the members.
    fn text(&self, members: &str) -> Vec<u8> {
        let data = self.dir.path().join("data");
        let rest = format!("dataDir={}\r\nserver.id=1\r\nreconfigEnabled=true\r\n", data.display());
        [b"# Pr\xfcfstand\r\n", members.as_bytes(), rest.as_bytes()].concat()
    }

    fn load_with(&self, flags: &[(&str, &str)]) -> Result<(Config, Problems), Problems> {
        let file = Some((self.config.clone(), fs::read(&self.config).unwrap()));
        let flags = flags.iter().map(|(key, value)| SettingFlag::new(key, value, &format!("--{key}")));
        Config::load(&Inputs { file, env: Vec::new(), flags: flags.collect() }, 1)
    }

    /// Loads the configuration as the next start does, which must work.
    fn load(&self) -> Config {
        self.load_with(&[]).unwrap_or_else(|problems| panic!("{problems}")).0
    }

    fn writer(&self) -> Writer {
        writer(&self.load())
    }

    /// Returns the names in a directory, sorted.
    fn names(&self, dir: &str) -> Vec<String> {
        let entries = fs::read_dir(self.dir.path().join(dir)).unwrap();
        let mut names: Vec<String> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    fn read(&self, path: &str) -> Vec<u8> {
        fs::read(self.dir.path().join(path)).unwrap()
    }
}

fn writer(config: &Config) -> Writer {
    Writer::new(&config.settings, config.ensemble.as_ref().unwrap()).unwrap()
}

fn members(text: &str) -> Membership {
    Membership::read(text).unwrap().0
}

fn ids(config: &Config) -> Vec<u8> {
    config.ensemble.as_ref().unwrap().members.iter().map(|member: &Member| member.id).collect()
}

#[test]
fn changed_members_are_written_to_the_dynamic_config_file() {
    let place = Rename::new();
    let before = place.read("conf/zoo.cfg");
    place.writer().write(&members(NEW), Zxid(0x1_0000_0003));
    assert_eq!(place.names("conf"), ["zoo.cfg", "zoo.cfg.bak", "zoo.cfg.dynamic.100000003"]);
    assert_eq!(place.read("conf/zoo.cfg.dynamic.100000003"), NEW.as_bytes());
    assert_eq!(place.read("conf/zoo.cfg.bak"), before);
    let pointer = |version: &str| format!("dynamicConfigFile={}.dynamic.{version}\r\n", place.config.display());
    assert_eq!(place.read("conf/zoo.cfg"), place.text(&pointer("100000003")));
    assert_eq!(place.names("data"), Vec::<String>::new());

    // The next start has these members, and changes nothing.
    let config = place.load();
    assert_eq!((ids(&config), config.clients.address.to_string()), (vec![1, 2, 10], "*:2181".to_owned()));
    assert!(writer(&config).steps(&place.config, &members(NEW), Zxid(0x1_0000_0003)).unwrap().is_empty());
    writer(&config).write(&members(OLD), Zxid(0x2_0000_0001));
    assert_eq!(place.read("conf/zoo.cfg"), place.text(&pointer("200000001")));
    assert_eq!(place.read("conf/zoo.cfg.bak"), before, "only the first rewrite makes it");
    assert_eq!(ids(&place.load()), [1, 2]);
}

#[test]
fn the_server_starts_after_a_crash_at_any_step() {
    let version = Zxid(7);
    let count = { Rename::new().writer().steps(&Rename::new().config, &members(NEW), version).unwrap().len() };
    assert_eq!(count, 7);
    for done in 0..=count {
        for is_torn in [false, true] {
            let place = Rename::new();
            let steps = place.writer().steps(&place.config, &members(NEW), version).unwrap();
            run(&steps[..done]).unwrap();
            if let (true, Some(Step::Write { temporary, .. })) = (is_torn, steps.get(done)) {
                fs::write(temporary, "server.1=").unwrap();
            }
            let expected: &[u8] = if done == count { &[1, 2, 10] } else { &[1, 2] };
            assert_eq!(ids(&place.load()), expected, "after {done} steps");
            place.writer().write(&members(NEW), version);
            assert_eq!(ids(&place.load()), [1, 2, 10]);
            assert_eq!(place.names("conf"), ["zoo.cfg", "zoo.cfg.bak", "zoo.cfg.dynamic.7"]);
        }
    }
}

#[test]
fn written_files_have_the_mode_of_the_config_file() {
    let place = Rename::new();
    fs::set_permissions(&place.config, fs::Permissions::from_mode(0o640)).unwrap();
    place.writer().write(&members(NEW), Zxid(7));
    for name in place.names("conf") {
        let mode = fs::metadata(place.config.with_file_name(&name)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o640, "{name}");
    }
}

/// Checks that the members are in the data directory, and that everything beside the configuration is as before.
fn check_untouched(place: &Rename, writer: &mut Writer, name: &str) {
    let (names, before) = (place.names("conf"), place.read("conf/zoo.cfg"));
    writer.write(&members(NEW), Zxid(7));
    assert_eq!((place.names("conf"), place.read("conf/zoo.cfg")), (names, before));
    assert_eq!(place.names("data"), [name]);
    assert_eq!(place.read(&format!("data/{name}")), NEW.as_bytes());
}

#[test]
fn read_only_or_symlinked_config_file_is_not_rewritten() {
    let place = Rename::new();
    fs::set_permissions(&place.config, fs::Permissions::from_mode(0o444)).unwrap();
    check_untouched(&place, &mut place.writer(), "zoo.cfg.dynamic.7");

    let place = Rename::new();
    let dir = place.dir.path().join("conf");
    fs::set_permissions(&dir, fs::Permissions::from_mode(0o555)).unwrap();
    check_untouched(&place, &mut place.writer(), "zoo.cfg.dynamic.7");
    fs::set_permissions(&dir, fs::Permissions::from_mode(0o755)).unwrap();

    // As in a ConfigMap.
    let place = Rename::new();
    fs::rename(&place.config, place.config.with_file_name("..data")).unwrap();
    symlink("..data", &place.config).unwrap();
    check_untouched(&place, &mut place.writer(), "zoo.cfg.dynamic.7");
    assert!(fs::symlink_metadata(&place.config).unwrap().is_symlink());
}

#[test]
fn a_server_with_members_in_flags_writes_to_its_data_directory() {
    let place = Rename::new();
    let (config, _) = place.load_with(&[("server.2", "b:2888:3888;2181")]).unwrap();
    check_untouched(&place, &mut writer(&config), "zoo.cfg.dynamic.7");
    let place = Rename::new();
    let data = place.dir.path().join("data");
    let flags = [
        ("dataDir", data.to_str().unwrap()),
        ("server.id", "1"),
        ("server.1", "a:1:2"),
        ("server.2", "b:1:2"),
        ("reconfigEnabled", "true"),
    ];
    let flags = flags.map(|(key, value)| SettingFlag::new(key, value, key)).to_vec();
    let (config, _) = Config::load(&Inputs { flags, ..Inputs::default() }, 1).unwrap();
    check_untouched(&place, &mut writer(&config), "zoo.cfg.dynamic.7");
}

#[test]
fn config_that_would_be_invalid_is_not_written() {
    let place = Rename::new();
    let (config, _) = place.load_with(&[("clientPort", "2181")]).unwrap();
    let other_port = NEW.replacen("2181", "2182", 1);
    let before = place.read("conf/zoo.cfg");
    writer(&config).write(&members(&other_port), Zxid(7));
    assert_eq!(place.read("conf/zoo.cfg"), before);
    assert_eq!(place.names("data"), ["zoo.cfg.dynamic.7"]);
    assert_eq!(place.names("conf"), ["zoo.cfg", "zoo.cfg.dynamic.7"]);
}

#[test]
fn a_server_that_is_no_member_keeps_its_files() {
    let place = Rename::new();
    let before = place.read("conf/zoo.cfg");
    place.writer().write(&members("server.2=b:1:2\nserver.3=c:1:2"), Zxid(7));
    assert_eq!((place.names("conf"), place.names("data").len()), (vec!["zoo.cfg".to_owned()], 0));
    assert_eq!(place.read("conf/zoo.cfg"), before);
}

#[test]
fn a_removed_server_writes_the_members_without_itself_and_starts_with_them() {
    let place = Rename::new();
    let config = place.load();
    Addresses::new(&place.dir.path().join("data"), config.ensemble.as_ref().unwrap()).unwrap().record();
    let mut writer = writer(&config);
    writer.write(&members(NEW), Zxid(7));
    writer.write(&members(NEW.split_once('\n').unwrap().1), Zxid(8));
    assert!(!String::from_utf8(place.read("conf/zoo.cfg.dynamic.8")).unwrap().contains("server.1="));
    assert_eq!(ids(&place.load()), [1, 2, 10], "its own entry comes from the data directory");
}

#[test]
fn configured_members_are_compared_with_those_of_the_ensemble() {
    let place = Rename::new();
    let told = |config: &Config, text: &str, version| {
        let configured = ConfiguredMembers::new(&config.settings, config.ensemble.as_ref().unwrap()).unwrap();
        configured.contradiction(&members(text), Zxid(version))
    };
    let config = place.load();
    assert_eq!(told(&config, OLD, 7), None);
    assert_eq!(told(&config, "server.2=b:2888:3888;2181", 7), None, "server 1 only follows");
    let warning = told(&config, "server.1=a:2888:3888;2181\nserver.3=c:1:2", 7).unwrap();
    assert_eq!(
        warning.replace(place.config.to_str().unwrap(), "zoo.cfg"),
        "zoo.cfg:2: the configured server.N entries differ from the ensemble's membership: the \
         replicated membership takes precedence, except for a new address that the server concerned has, too. \
         Configured: server.1=a:2888:3888:participant;0.0.0.0:2181, server.2=b:2888:3888:participant;0.0.0.0:2181. \
         Actual: server.1=a:2888:3888:participant;0.0.0.0:2181, server.3=c:1:2:participant. \
         To change the membership, use `ringkeeper cli reconfig -add ENTRIES -remove IDS`"
    );
    place.writer().write(&members(NEW), Zxid(7));
    let config = place.load();
    assert_eq!(told(&config, OLD, 8), None, "the file is older than the change");
    assert!(told(&config, OLD, 7).is_some(), "the operator has edited the file");
}

#[test]
fn only_the_last_of_several_changes_is_written() {
    let place = Rename::new();
    let (changes, changed) = channel();
    for (text, version) in [(OLD, 7), (OLD, 8), (NEW, 9)] {
        let members = Arc::new(members(text));
        changes.send(AppliedMembers { members, version: Zxid(version), has_leader: true }).unwrap();
    }
    drop(changes);
    process_changes(&changed, None, Some(place.writer()));
    assert_eq!(place.names("conf"), ["zoo.cfg", "zoo.cfg.bak", "zoo.cfg.dynamic.9"]);
}

#[test]
fn each_membership_is_forwarded_once_and_again_when_there_is_a_leader() {
    let (changes, changed) = channel();
    let files = MembershipFiles { changes, last_sent: Cell::new((Zxid(0), false)) };
    let current = |version| CurrentMembership { members: Arc::new(members(OLD)), version: Zxid(version) };
    for (version, has_leader) in [(7, false), (7, false), (7, true), (7, false), (8, true), (8, true)] {
        files.update(&current(version), || has_leader);
    }
    let passed: Vec<(u64, bool)> = changed.try_iter().map(|applied| (applied.version.0, applied.has_leader)).collect();
    assert_eq!(passed, [(7, false), (7, true), (8, true)]);
}

#[test]
fn the_next_start_opens_no_plaintext_port_that_is_closed_and_keeps_the_tls_address() {
    for (settings, own, replicated, plaintext, secure) in [
        ("secureClientPort=2281", "", ";2181", None, "*:2281"),
        ("secureClientPort=2281", ";2281", ";2181", None, "*:2281"),
        ("secureClientPort=2281", ";2181", ";2281", None, "*:2281"),
        ("secureClientPort=2281", ";2181", ";2182", Some(2182), "*:2281"),
        ("secureClientPort=2281", ";127.0.0.1:2281", ";127.0.0.1:2281", None, "127.0.0.1:2281"),
        ("secureClientPort=2281\nclientPort=2181", ";2281", ";2281", Some(2181), "*:2281"),
        ("secureClientPort=9\nsecureClientPortAddress=::1", ";127.0.0.1:9", ";127.0.0.1:9", Some(9), "[::1]:9"),
        ("", ";;2281", ";;2281", None, "*:2281"),
        ("", ";2181;[::1]:2281", ";2181;[::1]:2281", Some(2181), "[::1]:2281"),
    ] {
        let place = Rename::new();
        let entries = |client: &str| format!("server.1=a:1:2{client}\nserver.2=b:1:2;2281\n");
        let lines = format!("ssl.keyStore.location=/k\nssl.clientAuth=none\n{settings}\n{}", entries(own));
        fs::write(&place.config, place.text(&lines)).unwrap();
        place.writer().write(&members(&entries(replicated)), Zxid(7));
        assert_eq!(place.names("data"), Vec::<String>::new(), "zoo.cfg was not updated: {lines}");
        let clients = place.load().clients;
        assert_eq!(clients.plain.then_some(clients.address.port), plaintext, "{lines}");
        assert_eq!(clients.secure.unwrap().to_string(), secure, "{lines}");
    }
}

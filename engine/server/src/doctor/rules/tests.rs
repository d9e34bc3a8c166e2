//! Tests whole machines, and each rule at its limit.

use super::findings;
use crate::doctor::Severity::{self, Error, Note, Ok, Warning};
use crate::doctor::facts::{Facts, Listener, Peer, Reachability, Recorded, Requirements};
use crate::doctor::timing::{Percentiles, Timing};

const VIRTUAL_MACHINE: &str = include_str!("../fixtures/virtual-machine.txt");
const METAL: &str = include_str!("../fixtures/metal.txt");
const POD: &str = include_str!("../fixtures/pod.txt");
const ARM: &str = include_str!("../fixtures/arm.txt");
const UNIT: &str = "ringkeeper.service";

fn machine(text: &str) -> Facts {
    of(&Recorded::parse(text), Requirements::default())
}

fn of(files: &Recorded, requirements: Requirements) -> Facts {
    let mut facts = Facts::read(files, requirements, UNIT);
    // Facts that only trying shows, as on a machine without problems.
    facts.kernel.clock.read_ns = Some(25.0);
    facts.kernel.clock.synchronised = Some(true);
    facts.limits.locked_memory = Some(8 << 20);
    facts.limits.open_files = Some(20_000);
    for storage in &mut facts.storage {
        (storage.free, storage.size, storage.free_inodes) = (Some(50 << 30), Some(100 << 30), Some(1 << 20));
        storage.direct = Some(true);
    }
    facts
}

/// Returns all findings that are worse than ok, as `severity check`.
fn concerns(facts: &Facts) -> Vec<String> {
    let worse = findings(facts).into_iter().filter(|finding| finding.result.severity > Ok);
    worse.map(|finding| format!("{} {}", finding.result.severity.name(), finding.check)).collect()
}

/// Returns the worst severity of a check, and all of its text.
fn says(facts: &Facts, check: &str) -> (Severity, String) {
    let all: Vec<_> = findings(facts).into_iter().filter(|finding| finding.check == check).collect();
    let worst = all.iter().map(|finding| finding.result.severity).max();
    let text = all.iter().map(|f| format!("{} {} {}\n", f.result.found, f.result.why, f.result.fixes.join(" ")));
    (worst.unwrap_or_else(|| panic!("{check} says nothing")), text.collect())
}

#[test]
fn recorded_machines_get_the_expected_findings() {
    assert_eq!(concerns(&machine(VIRTUAL_MACHINE)), Vec::<String>::new());
    let requirements = Requirements { log_dir: "/srv/log".into(), ..Requirements::default() };
    assert_eq!(concerns(&of(&Recorded::parse(ARM), requirements)), Vec::<String>::new());
    let pod = [
        "note container",
        "note cores",
        "warning CPU quota",
        "warning CPU contention",
        "error capacity",
        "warning file system",
    ];
    assert_eq!(concerns(&machine(POD)), pod);
    let metal = [
        "warning clock source",
        "note tuned profile",
        "warning CPU contention",
        "note frequency governor",
        "note idle states",
        "note NUMA",
        "note interrupts",
        "warning swap",
        "warning transparent huge pages",
        "error file system",
        "note I/O scheduler",
        "warning transaction log device",
        "warning open files",
        "note systemd unit",
        "warning systemd unit",
        "warning systemd unit",
        "note listen backlog",
    ];
    assert_eq!(concerns(&machine(METAL)), metal);
}

#[test]
fn every_problem_has_a_reason_and_from_warning_on_a_fix() {
    for text in [VIRTUAL_MACHINE, METAL, POD, ARM] {
        for finding in findings(&machine(text)) {
            let result = &finding.result;
            assert_eq!(result.severity > Ok, !result.why.is_empty(), "{finding:?}");
            assert!(result.severity < Warning || !result.fixes.is_empty(), "{finding:?}");
        }
    }
}

#[test]
fn missing_facts_cause_no_warnings() {
    let found = findings(&Facts::read(&Recorded::parse(""), Requirements::default(), UNIT));
    assert!(found.iter().all(|finding| finding.result.severity <= Note), "{found:#?}");
}

#[test]
fn an_active_tuned_profile_must_have_its_effect() {
    let with = |text: &str, profile: &str| {
        let files =
            Recorded::parse(text).with("/etc/tuned/active_profile", profile).with("/proc/sys/vm/swappiness", "1");
        says(&of(&files, Requirements::default()), "tuned profile")
    };
    let (severity, text) = with(METAL, "balanced\n");
    assert!(severity == Note && text.contains("tuned-adm profile ringkeeper"), "{text}");
    let (severity, text) = with(METAL, "ringkeeper\n");
    assert!(
        severity == Warning && text.contains("no effect on: frequency governor, idle states, transparent"),
        "{text}"
    );
    let (severity, text) = with(VIRTUAL_MACHINE, "virtual-guest ringkeeper\n");
    assert!(severity == Ok && text.contains("its settings are in effect"), "{text}");
}

#[test]
fn unavailable_io_uring_is_explained_by_cause() {
    let case = |errno: i32, disabled: Option<u64>, seccomp: bool, expected: &str| {
        let mut facts = machine(VIRTUAL_MACHINE);
        (facts.kernel.uring.errno, facts.kernel.uring.disabled) = (Some(errno), disabled);
        facts.kernel.uring.seccomp = seccomp;
        let (severity, text) = says(&facts, "io_uring");
        assert!(severity == Note && text.contains(expected), "{errno} {disabled:?} {seccomp}: {text}");
        facts.requirements.driver = "uring-dsync";
        assert_eq!(says(&facts, "io_uring").0, Error, "without it the server does not start");
    };
    case(libc::EPERM, Some(2), false, "sysctl -w kernel.io_uring_disabled=0");
    case(libc::EPERM, Some(0), true, "a seccomp filter is active");
    case(libc::EPERM, None, true, "deploy/container/seccomp.json");
    case(libc::ENOSYS, None, false, "no io_uring");
    case(libc::ENOMEM, Some(0), false, "LimitMEMLOCK");
    let mut facts = machine(VIRTUAL_MACHINE);
    facts.kernel.uring.disabled = Some(1);
    assert_eq!(says(&facts, "io_uring").0, Note);
}

fn on(runtime: &str) -> Requirements {
    Requirements { effective: [("runtime".to_owned(), runtime.to_owned())].into(), ..Requirements::default() }
}

#[test]
fn kernel_version_severity_depends_on_the_runtime() {
    let with = |release: &str, runtime: &str| {
        let files = Recorded::parse(VIRTUAL_MACHINE).with("/proc/sys/kernel/osrelease", release);
        says(&of(&files, on(runtime)), "version").0
    };
    assert_eq!(
        ["5.4.0-100-generic", "5.7.9", "5.8.0", "6.1.0"].map(|release| with(release, "auto")),
        [Note, Note, Ok, Ok]
    );
    assert_eq!(["5.7.9", "5.8.0", "5.11.0", "5.12.1"].map(|release| with(release, "glommio")), [Error, Note, Note, Ok]);
}

#[test]
fn memory_check_accounts_for_the_history() {
    let with = |limit: u64, client_cores: u16, history_bytes: u64| {
        let mut facts = machine(VIRTUAL_MACHINE);
        facts.memory.limit = Some(limit);
        (facts.requirements.client_cores, facts.requirements.history_bytes) = (client_cores, history_bytes);
        says(&facts, "capacity")
    };
    assert_eq!(with(128 << 20, 0, 0).0, Error);
    assert_eq!(with(140 << 20, 0, 0).0, Warning);
    let (severity, text) = with(1 << 30, 0, 64 << 20);
    assert!(severity == Ok && text.contains("about 3.8 million znodes"), "{text}");
    assert!(with(1 << 30, 2, 64 << 20).1.contains("about 3.8 million znodes"), "all executors share the tree");
}

#[test]
fn swap_warns_unless_swappiness_or_the_unit_prevents_it() {
    let mut facts = machine(METAL);
    assert_eq!(says(&facts, "swap").0, Warning);
    facts.memory.swappiness = Some(1);
    assert_eq!(says(&facts, "swap").0, Ok);
    facts.memory.swappiness = Some(60);
    let unit = facts.limits.unit.as_mut().unwrap();
    unit.settings.insert("MemorySwapMax".into(), "0".into());
    assert_eq!(says(&facts, "swap").0, Ok);
}

#[test]
fn file_system_severity_depends_on_type_and_barriers() {
    let with = |kind: &str, options: &str, durable: bool| {
        let mount = format!("22 1 254:0 / / rw,{options} - {kind} /dev/vda rw\n");
        let files = Recorded::parse(VIRTUAL_MACHINE).with("/proc/self/mountinfo", &mount);
        says(&of(&files, Requirements { durable, ..Requirements::default() }), "file system").0
    };
    let kinds = ["ext4", "xfs", "tmpfs", "overlay", "nfs4", "fuse.sshfs", "btrfs", "exfat"];
    let expected = [Ok, Ok, Error, Warning, Warning, Warning, Warning, Note];
    assert_eq!(kinds.map(|kind| with(kind, "relatime", true)), expected);
    assert_eq!((with("ext4", "barrier=0", true), with("ext4", "nobarrier", false)), (Error, Note));
}

#[test]
fn directory_permissions_lock_and_direct_io_are_checked() {
    let mut facts = machine(VIRTUAL_MACHINE);
    facts.storage[0].write_error = Some("Permission denied".into());
    let (severity, text) = says(&facts, "directory");
    assert!(severity == Error && text.contains("sudo -u ringkeeper") && text.contains("install -d"), "{text}");
    facts.storage[0].write_error = None;
    facts.storage[0].in_use_by = Some(4711);
    assert_eq!(says(&facts, "directory").0, Note);
    facts.storage[0].alignment = Some(16384);
    assert_eq!(says(&facts, "direct I/O").0, Error);
    (facts.storage[0].alignment, facts.storage[0].direct) = (None, Some(false));
    assert_eq!(says(&facts, "direct I/O").0, Warning);
}

#[test]
fn free_space_is_checked_for_the_log_and_for_snapshots() {
    let with = |free: u64, size: u64, snapshot: Option<u64>, inodes: u64| {
        let mut facts = machine(VIRTUAL_MACHINE);
        let storage = &mut facts.storage[0];
        (storage.free, storage.size) = (Some(free), Some(size));
        (storage.snapshot, storage.free_inodes) = (snapshot, Some(inodes));
        says(&facts, "disk space").0
    };
    let gib = 1 << 30;
    assert_eq!(with(gib / 4, gib, None, 1 << 20), Error, "eight segments do not fit");
    assert_eq!(with(2 * gib, 4 * gib, None, 1 << 20), Ok);
    assert_eq!(with(2 * gib, 4 * gib, Some(gib), 1 << 20), Error, "two snapshots do not fit");
    assert_eq!(with(2 * gib, 100 * gib, None, 1 << 20), Warning);
    assert_eq!(with(50 * gib, 100 * gib, None, 5), Warning);
}

fn timed(driver: &'static str, p50: f64, p99: f64, max: f64) -> Timing {
    Timing { driver, writes: 300, latency_us: Some(Percentiles { p50, p90: p50, p99, max }), unavailable: None }
}

#[test]
fn log_write_latency_and_stalls_are_checked() {
    let with = |p50: f64, p99: f64, max: f64, peers: usize| {
        let mut facts = machine(VIRTUAL_MACHINE);
        facts.requirements.peers = peers;
        facts.log = vec![timed("uring-dsync", p50, p99, max)];
        says(&facts, "transaction log writes")
    };
    let (severity, text) = with(210.0, 900.0, 3_000.0, 2);
    assert!(severity == Ok && text.contains("p50 210 µs with uring-dsync, p99 900 µs"), "{text}");
    assert_eq!(with(8_000.0, 9_000.0, 12_000.0, 0).0, Warning, "slow");
    assert_eq!(with(210.0, 40_000.0, 50_000.0, 0).0, Warning, "a long tail");
    let (severity, text) = with(210.0, 900.0, 300_000.0, 2);
    assert!(severity == Warning && text.contains("whenever a quorum needs this disk"), "{text}");
    assert_eq!(with(210.0, 900.0, 300_000.0, 0).0, Ok, "nobody waits for this server");
    let (severity, text) = with(12.0, 30.0, 90.0, 0);
    assert!(severity == Warning && text.contains("volatile cache"), "{text}");
}

#[test]
fn unusable_driver_and_hung_disk_are_errors() {
    let mut facts = machine(VIRTUAL_MACHINE);
    let unavailable = Some("no direct I/O".to_owned());
    facts.log = vec![Timing { unavailable, latency_us: None, ..timed("uring-dsync", 1.0, 1.0, 1.0) }];
    let (severity, text) = says(&facts, "transaction log writes");
    assert!(severity == Error && text.contains("uring-dsync cannot be used: no direct I/O"), "{text}");
    (facts.log, facts.log_failure) = (Vec::new(), Some("the disk hangs".into()));
    assert_eq!(says(&facts, "transaction log writes").0, Error);
}

#[test]
fn advice_to_reserve_ports_keeps_the_reserved_ones() {
    let listener =
        |port| Listener { purpose: "clients", address: String::new(), port, bind_error: None, is_in_use: false };
    let mut facts = machine(VIRTUAL_MACHINE);
    facts.network.listening = [2888, 2181, 2888, 80].map(listener).to_vec();
    facts.network.ephemeral = Some((1024, 60999));
    facts.network.reserved = (30000..=32767).collect();
    let (_, text) = says(&facts, "listening ports");
    assert_eq!(text.matches("ip_local_reserved_ports=2181,2888,30000-32767\n").count(), 3, "{text}");
}

#[test]
fn advice_on_io_uring_keeps_an_existing_group() {
    let mut facts = machine(VIRTUAL_MACHINE);
    facts.kernel.uring.disabled = Some(1);
    for (group, fix) in [("-1", "sysctl -w kernel.io_uring_group="), ("990", "usermod -aG 990 ringkeeper")] {
        facts.kernel.uring.group = Some(group.to_owned());
        let (_, text) = says(&facts, "io_uring");
        assert!(text.contains(fix), "{text}");
    }
}

#[test]
fn listening_ports_are_checked_for_conflicts() {
    let own = |refused: Option<&str>, is_in_use| Listener {
        purpose: "clients",
        address: "*:2181".into(),
        port: 2181,
        bind_error: refused.map(str::to_owned),
        is_in_use,
    };
    let mut facts = machine(VIRTUAL_MACHINE);
    facts.network.listening = vec![own(None, false)];
    assert_eq!(says(&facts, "listening ports").0, Ok);
    facts.network.ephemeral = Some((1024, 60999));
    assert_eq!(says(&facts, "listening ports").0, Note);
    facts.network.reserved = vec![2181];
    assert_eq!(says(&facts, "listening ports").0, Ok);
    facts.network.listening = vec![own(Some("in use"), true)];
    let (severity, text) = says(&facts, "listening ports");
    assert!(severity == Error && text.contains("ss -ltnp 'sport = :2181'"), "{text}");
    facts.storage[0].in_use_by = Some(7);
    assert_eq!(says(&facts, "listening ports").0, Ok, "by the server itself");
    facts.network.listening = vec![own(Some("not available"), false)];
    assert_eq!(says(&facts, "listening ports").0, Error);
}

#[test]
fn peers_are_checked_for_reachability_and_latency() {
    let with = |outcome: Reachability, round_trip_us: Option<f64>, resolve_us: f64| {
        let mut facts = machine(VIRTUAL_MACHINE);
        facts.network.peers = vec![Peer { id: 2, address: "b:2888".into(), resolve_us, outcome, round_trip_us }];
        says(&facts, "peers")
    };
    assert_eq!(with(Reachability::Open, Some(200.0), 50.0).0, Ok);
    assert_eq!(with(Reachability::Refused, Some(200.0), 50.0).0, Ok, "it is not started yet");
    assert_eq!(with(Reachability::Open, Some(20_000.0), 50.0).0, Note);
    assert_eq!(with(Reachability::Open, Some(300_000.0), 50.0).0, Note);
    let (severity, text) = with(Reachability::Open, Some(400_000.0), 50.0);
    assert!(severity == Warning && text.contains("ensemble.silence.max.ms=2000"), "{text}");
    assert_eq!(with(Reachability::Open, Some(200.0), 900_000.0).0, Warning);
    assert_eq!(with(Reachability::Unreachable("timed out".into()), None, 50.0).0, Error);
    assert_eq!(with(Reachability::Unresolved("unknown".into()), None, 50.0).0, Error);
}

#[test]
fn invalid_configuration_is_an_error_finding() {
    let mut facts = machine(VIRTUAL_MACHINE);
    facts.requirements.config_errors = vec!["zoo.cfg:3: clientPort=x is no number".into()];
    facts.requirements.config_warnings = vec!["zoo.cfg:4: foo is not a known setting".into()];
    let (severity, text) = says(&facts, "configuration");
    assert!(severity == Error && text.contains("zoo.cfg:3") && text.contains("zoo.cfg:4"), "{text}");
}

#[test]
fn memlock_and_open_file_limits_are_checked() {
    let mut facts = machine(VIRTUAL_MACHINE);
    facts.limits.unit = None;
    assert_eq!(says(&facts, "locked memory").0, Ok);
    facts.requirements = on("glommio");
    let mut locked = |kernel, cores, bytes| {
        (facts.kernel.version, facts.requirements.client_cores) = (Some(kernel), cores);
        facts.limits.locked_memory = Some(bytes);
        says(&facts, "locked memory").0
    };
    let one = ringkeeper_runtime::MEMLOCK_BYTES;
    assert_eq!([locked((6, 1), 0, one), locked((6, 1), 0, one - 1)], [Ok, Error]);
    assert_eq!([locked((6, 1), 2, 3 * one), locked((6, 1), 2, 3 * one - 1)], [Ok, Error], "for each executor");
    assert_eq!([locked((5, 11), 0, 2 * one), locked((5, 11), 0, 2 * one - 1)], [Ok, Error], "rings count, too");
    let mut files = |own: Option<u64>, most: Option<u64>, connections: Option<u32>| {
        (facts.limits.open_files, facts.limits.nr_open) = (own, most);
        facts.requirements.connections = connections;
        says(&facts, "open files").0
    };
    assert_eq!([files(Some(8192), None, None), files(Some(8191), None, None)], [Ok, Warning]);
    assert_eq!([files(Some(228), None, Some(100)), files(Some(227), None, Some(100))], [Ok, Warning]);
    assert_eq!([files(None, Some(1 << 20), None), files(None, Some(1000), None)], [Ok, Warning], "nobody has more");
}

#[test]
fn systemd_unit_settings_are_checked() {
    let with = |lines: &str| {
        let unit = format!("[Service]\nRestart=on-failure\n{lines}\n");
        let files = Recorded::parse(VIRTUAL_MACHINE).with("/etc/systemd/system/ringkeeper.service", &unit);
        says(&of(&files, Requirements::default()), "systemd unit")
    };
    assert_eq!(with("").0, Ok);
    assert_eq!(with("SystemCallFilter=@system-service").0, Note);
    assert_eq!(with("SystemCallFilter=@system-service io_uring_setup io_uring_enter io_uring_register").0, Ok);
    assert_eq!(with("ExecReload=sh -c \\\n  [ -e x ]\nRestart=no").0, Warning, "a continued line starts no section");
    assert_eq!(with("SystemCallFilter=~io_uring_setup").0, Note);
    assert_eq!(with("SystemCallFilter=~@mount").0, Ok, "what is not named is allowed");
    assert_eq!([with("Restart=no").0, with("Restart=always").0], [Warning, Ok]);
    assert_eq!([with("CPUQuota=200%").0, with("CPUQuota=").0], [Warning, Ok]);
}

#[test]
fn cpu_quota_and_interrupt_balance_are_checked() {
    let mut facts = machine(VIRTUAL_MACHINE);
    let mut quota = |quota, throttled| {
        (facts.cpus.quota, facts.cpus.throttled) = (Some(quota), throttled);
        says(&facts, "CPU quota").0
    };
    assert_eq!([quota(1.0, None), quota(0.9, None), quota(4.0, Some(0)), quota(4.0, Some(1))], {
        [Note, Warning, Note, Warning]
    });
    let mut interrupts = |counts: &[u64], irqbalance| {
        (facts.cpus.interrupts, facts.cpus.irqbalance) = (counts.to_vec(), irqbalance);
        says(&facts, "interrupts").0
    };
    let million = 1_000_000;
    assert_eq!(interrupts(&[9 * million, 0, million, 0], false), Note);
    assert_eq!(interrupts(&[9 * million, 0, million, 0], true), Ok, "somebody sees to it");
    assert_eq!(interrupts(&[8 * million, 0, 2 * million, 0], false), Ok);
    assert_eq!(interrupts(&[9 * million, million, 0], false), Ok, "there is hardly another one");
}

#[test]
fn the_history_is_reported_with_its_reach_and_size() {
    let mut facts = machine(VIRTUAL_MACHINE);
    assert!(findings(&facts).iter().all(|finding| finding.check != "history"));
    facts.storage[0].exists = true;
    facts.storage[0].log_bytes = 3 * (64 << 20);
    assert_eq!(says(&facts, "history").1.trim(), "no snapshot yet; the log takes 192 MiB");
    facts.storage[0].snapshots = vec![4 << 20; 2];
    facts.storage[0].oldest_snapshot = Some(ringkeeper_core::ids::WallMs(86_400_000));
    let expected = "reaches back to 1970-01-02 00:00 UTC or further; snapshots and log take 200 MiB";
    assert_eq!(says(&facts, "history").1.trim(), expected);
}

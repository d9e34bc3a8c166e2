//! Rules about the kernel and its clock.

use crate::doctor::facts::Facts;
use crate::doctor::finding::CheckResult;

/// Fix for a limit on locked memory that is too low.
pub(super) const RAISE_MEMLOCK: &str = "raise the limit: LimitMEMLOCK=64M in the systemd unit, ulimit -l 65536 in a \
                                        shell, or docker run --ulimit memlock=-1";
/// First kernel with all operations of io_uring that the server uses.
const MIN_URING_VERSION: (u32, u32) = (5, 8);
/// From this version on rings count as memory of the cgroup, and not as locked memory.
pub(super) const CGROUP_ACCOUNTING_VERSION: (u32, u32) = (5, 12);
/// A slower clock read suggests a system call instead of the vDSO.
const SLOW_CLOCK_NS: f64 = 250.0;
/// The default of `kernel.io_uring_group`.
const NO_GROUP: &str = "-1";

pub(super) fn version(facts: &Facts) -> Vec<CheckResult> {
    let (Some(version), Some(release)) = (facts.kernel.version, &facts.kernel.release) else { return Vec::new() };
    let result = if version < MIN_URING_VERSION {
        uring_unavailable(facts, format!("{release}, which lacks required io_uring features (added in 5.8)"))
            .with_fix("upgrade the kernel; all supported distributions provide 5.8 or later")
    } else if version < CGROUP_ACCOUNTING_VERSION && facts.requirements.uses_glommio() {
        CheckResult::note(format!("{release}, which is older than 5.12"))
            .because("io_uring rings count as locked memory on this kernel, so RLIMIT_MEMLOCK must be higher")
            .with_fix(
                "raise the locked-memory limit to 64 MiB: LimitMEMLOCK=64M in the systemd unit, or ulimit -l 65536 \
                 in a shell",
            )
    } else {
        CheckResult::ok(release.as_str())
    };
    vec![result]
}

/// Reports that io_uring cannot be used. That is an error only if the configuration requires it.
pub(super) fn uring_unavailable(facts: &Facts, found: impl Into<String>) -> CheckResult {
    if facts.requirements.requires_uring() {
        CheckResult::error(found).because("runtime or log.driver requires io_uring, so the server will not start")
    } else {
        CheckResult::note(found).because("without io_uring, a thread writes the log, which uses more CPU time")
    }
}

pub(super) fn uring(facts: &Facts) -> Vec<CheckResult> {
    let uring = &facts.kernel.uring;
    let result = match (uring.errno, uring.disabled) {
        _ if facts.requirements.driver == "thread" && !facts.requirements.requires_uring() => {
            CheckResult::ok("not used: log.driver=thread")
        }
        // The probe succeeded, but io_uring is restricted to one group.
        (None, Some(1)) => {
            let group = uring.group.as_deref().unwrap_or(NO_GROUP);
            // Replacing an existing group would take io_uring away from its members.
            let grant_access = match group {
                NO_GROUP => "sysctl -w kernel.io_uring_group=$(id -g ringkeeper)".to_owned(),
                _ => format!("if that group is meant for io_uring users: usermod -aG {group} ringkeeper"),
            };
            CheckResult::note(format!(
                "allowed for this user; kernel.io_uring_disabled=1 with kernel.io_uring_group={group}"
            ))
            .because(
                "other users need CAP_SYS_ADMIN or membership in that group, and the server's user may have neither",
            )
            .with_fix("run the check as the server's user: sudo -u ringkeeper ringkeeper doctor")
            .with_fix(grant_access)
        }
        (None, _) => CheckResult::ok("available; used for the transaction log"),
        (Some(_), Some(disabled)) if disabled > 0 => {
            uring_unavailable(facts, format!("unavailable: kernel.io_uring_disabled={disabled}"))
                .with_fix("sysctl -w kernel.io_uring_disabled=0; add the setting to /etc/sysctl.d to persist it")
        }
        (Some(libc::ENOMEM), _) => {
            uring_unavailable(facts, "unavailable: the locked-memory limit (RLIMIT_MEMLOCK) is too low")
                .with_fix(RAISE_MEMLOCK)
        }
        (Some(libc::ENOSYS), _) => {
            uring_unavailable(facts, "unavailable: this kernel has no io_uring support that the server can use")
                .with_fix("use a kernel with CONFIG_IO_URING; sandboxes such as gVisor do not provide io_uring")
        }
        (Some(errno), _) => {
            let error = std::io::Error::from_raw_os_error(errno);
            let filter = if uring.seccomp { "a seccomp filter is active" } else { "no seccomp filter is active" };
            uring_unavailable(facts, format!("unavailable: {error}; {filter}"))
                .with_fix("Docker, Podman: --security-opt seccomp=deploy/container/seccomp.json")
                .with_fix("Kubernetes: securityContext.seccompProfile of type Localhost with that file")
                .with_fix("systemd: SystemCallFilter=@system-service io_uring_setup io_uring_enter io_uring_register")
        }
    };
    vec![result]
}

pub(super) fn container(facts: &Facts) -> Vec<CheckResult> {
    let Some(kind) = &facts.kernel.container else {
        return vec![CheckResult::ok(if facts.kernel.virtual_machine { "none (virtual machine)" } else { "none" })];
    };
    let impact = "kernel settings belong to the host and can only be changed there; data written outside a volume is \
               lost when the container is removed";
    let fix = "put the data directory and the transaction log on a volume; apply kernel settings on every host that \
                  may run this container";
    vec![CheckResult::note(kind.as_str()).because(impact).with_fix(fix)]
}

pub(super) fn clock_source(facts: &Facts) -> Vec<CheckResult> {
    let clock = &facts.kernel.clock;
    let Some(source) = &clock.source else { return Vec::new() };
    let cost = clock.read_ns.map_or(String::new(), |ns| format!(", {ns:.0} ns per read"));
    let is_known_slow = ["hpet", "acpi_pm", "jiffies", "refined-jiffies", "pit"].contains(&source.as_str());
    if !is_known_slow && clock.read_ns.is_none_or(|ns| ns < SLOW_CLOCK_NS) {
        return vec![CheckResult::ok(format!("{source}{cost}"))];
    }
    let fast_sources = ["tsc", "kvm-clock", "hyperv_clocksource_tsc_page", "arch_sys_counter"];
    let alternative = fast_sources
        .iter()
        .find(|name| clock.available.iter().any(|available| available == *name && available != source));
    let result = CheckResult::warning(format!("{source}{cost}")).because(
        "the server reads the clock in every event-loop iteration, and this clock source needs a system call or \
         device access for each read",
    );
    vec![match alternative {
        Some(name) => result
            .with_fix(format!("echo {name} > /sys/devices/system/clocksource/clocksource0/current_clocksource"))
            .with_fix(format!("to persist it: add clocksource={name} to the kernel command line")),
        None => result
            .with_fix("check why the kernel rejected its other clock sources: dmesg | grep -i -e clocksource -e tsc"),
    }]
}

pub(super) fn time_of_day(facts: &Facts) -> Vec<CheckResult> {
    let Some(is_synchronised) = facts.kernel.clock.synchronised else { return Vec::new() };
    let found = if is_synchronised { "synchronized" } else { "not synchronized, according to the kernel" };
    let impact = "consensus and sessions do not depend on the wall clock, but znode timestamps, TTL znodes and server \
               log timestamps do";
    let fix = "apt install chrony, or timedatectl set-ntp true; a virtual machine may already be synchronized by \
                  its host";
    vec![CheckResult::note(found).because(impact).with_fix(fix).only_if(!is_synchronised)]
}

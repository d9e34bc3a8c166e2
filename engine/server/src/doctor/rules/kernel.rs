//! Rules about the kernel and its clock.

use crate::doctor::CheckResult;
use crate::doctor::facts::Facts;

/// Remedy for a limit on locked memory that is too low.
pub(super) const RAISE_MEMLOCK: &str = "raise the limit: LimitMEMLOCK=64M in the systemd unit, ulimit -l 65536 in a \
                                        shell, or docker run --ulimit memlock=-1";
/// First kernel with all operations of io_uring that the server uses.
const OLDEST: (u32, u32) = (5, 8);
/// From this version on rings count as memory of the cgroup, and not as locked memory.
const RINGS_UNLOCKED: (u32, u32) = (5, 12);
/// Reading takes longer than this if every reading is a system call.
const SLOW_CLOCK_NS: f64 = 250.0;

pub(super) fn version(facts: &Facts) -> Vec<CheckResult> {
    let (Some(version), Some(release)) = (facts.kernel.version, &facts.kernel.release) else { return Vec::new() };
    let result = if version < OLDEST {
        lacks_uring(facts, format!("{release}, which lacks required io_uring features (added in 5.8)"))
            .remedy("upgrade the kernel; all supported distributions provide 5.8 or later")
    } else if version < RINGS_UNLOCKED && facts.wanted.uses_glommio() {
        CheckResult::note(format!("{release}, which is older than 5.12"))
            .because("io_uring rings count as locked memory on this kernel, so RLIMIT_MEMLOCK must be higher")
            .remedy(
                "raise the locked-memory limit to 64 MiB: LimitMEMLOCK=64M in the systemd unit, or ulimit -l 65536 \
                 in a shell",
            )
    } else {
        CheckResult::ok(release.as_str())
    };
    vec![result]
}

/// Reports an obstacle to io_uring. It is an error only if the configuration insists on io_uring.
pub(super) fn lacks_uring(facts: &Facts, found: impl Into<String>) -> CheckResult {
    if facts.wanted.insists_on_uring() {
        CheckResult::error(found).because("runtime or log.driver requires io_uring, so the server will not start")
    } else {
        CheckResult::note(found).because("without io_uring, a thread writes the log, which uses more CPU time")
    }
}

pub(super) fn uring(facts: &Facts) -> Vec<CheckResult> {
    let uring = &facts.kernel.uring;
    let result = match (uring.refused, uring.disabled) {
        _ if facts.wanted.driver == "thread" && !facts.wanted.insists_on_uring() => {
            CheckResult::ok("not used: log.driver=thread")
        }
        (None, Some(1)) => {
            let group = uring.group.as_deref().unwrap_or("-1");
            CheckResult::note(format!(
                "allowed for this user; kernel.io_uring_disabled=1 with kernel.io_uring_group={group}"
            ))
            .because(
                "other users need CAP_SYS_ADMIN or membership in that group, and the server's user may have neither",
            )
            .remedy("run the check as the server's user: sudo -u ringkeeper ringkeeper doctor")
            .remedy("sysctl -w kernel.io_uring_group=$(id -g ringkeeper)")
        }
        (None, _) => CheckResult::ok("available; used for the transaction log"),
        (Some(_), Some(disabled)) if disabled > 0 => {
            lacks_uring(facts, format!("unavailable: kernel.io_uring_disabled={disabled}"))
                .remedy("sysctl -w kernel.io_uring_disabled=0; add the setting to /etc/sysctl.d to persist it")
        }
        (Some(libc::ENOMEM), _) => {
            lacks_uring(facts, "unavailable: the locked-memory limit (RLIMIT_MEMLOCK) is too low").remedy(RAISE_MEMLOCK)
        }
        (Some(libc::ENOSYS), _) => {
            lacks_uring(facts, "unavailable: this kernel has no io_uring support that the server can use")
                .remedy("use a kernel with CONFIG_IO_URING; sandboxes such as gVisor do not provide io_uring")
        }
        (Some(error), _) => {
            let text = std::io::Error::from_raw_os_error(error);
            let filter = if uring.seccomp { "a seccomp filter is active" } else { "no seccomp filter is active" };
            lacks_uring(facts, format!("unavailable: {text}; {filter}"))
                .remedy("Docker, Podman: --security-opt seccomp=deploy/container/seccomp.json")
                .remedy("Kubernetes: securityContext.seccompProfile of type Localhost with that file")
                .remedy("systemd: SystemCallFilter=@system-service io_uring_setup io_uring_enter io_uring_register")
        }
    };
    vec![result]
}

pub(super) fn container(facts: &Facts) -> Vec<CheckResult> {
    let Some(kind) = &facts.kernel.container else {
        return vec![CheckResult::ok(if facts.kernel.virtual_machine { "none (virtual machine)" } else { "none" })];
    };
    let why = "kernel settings belong to the host and can only be changed there; data written outside a volume is lost \
               when the container is removed";
    let remedy = "put the data directory and the transaction log on a volume; apply kernel settings on every host that \
                  may run this container";
    vec![CheckResult::note(kind.as_str()).because(why).remedy(remedy)]
}

pub(super) fn clock_source(facts: &Facts) -> Vec<CheckResult> {
    let clock = &facts.kernel.clock;
    let Some(source) = &clock.source else { return Vec::new() };
    let cost = clock.read_ns.map_or(String::new(), |ns| format!(", {ns:.0} ns per read"));
    let slow_kind = ["hpet", "acpi_pm", "jiffies", "refined-jiffies", "pit"].contains(&source.as_str());
    if !slow_kind && clock.read_ns.is_none_or(|ns| ns < SLOW_CLOCK_NS) {
        return vec![CheckResult::ok(format!("{source}{cost}"))];
    }
    let better = ["tsc", "kvm-clock", "hyperv_clocksource_tsc_page", "arch_sys_counter"];
    let better = better.iter().find(|name| clock.available.iter().any(|one| one == *name && one != source));
    let result = CheckResult::warning(format!("{source}{cost}")).because(
        "the server reads the clock in every event-loop iteration, and this clock source needs a system call or \
         device access for each read",
    );
    vec![match better {
        Some(name) => result
            .remedy(format!("echo {name} > /sys/devices/system/clocksource/clocksource0/current_clocksource"))
            .remedy(format!("to persist it: add clocksource={name} to the kernel command line")),
        None => result
            .remedy("check why the kernel rejected its other clock sources: dmesg | grep -i -e clocksource -e tsc"),
    }]
}

pub(super) fn time_of_day(facts: &Facts) -> Vec<CheckResult> {
    let Some(is_synchronised) = facts.kernel.clock.synchronised else { return Vec::new() };
    let found = if is_synchronised { "synchronized" } else { "not synchronized, according to the kernel" };
    let why = "consensus and sessions do not depend on the wall clock, but znode timestamps, TTL znodes and server log \
               timestamps do";
    let remedy = "apt install chrony, or timedatectl set-ntp true; a virtual machine may already be synchronized by \
                  its host";
    vec![CheckResult::note(found).because(why).remedy(remedy).only_if(!is_synchronised)]
}

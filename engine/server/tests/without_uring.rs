//! Tests servers where io_uring is refused, as in an ordinary container: a thread writes the log, alone and in an
//! ensemble, and clients notice nothing.

use crate::sandbox::{URING, lock_little_memory, refuse, set_action};
use crate::support::client::Client;
use crate::support::ensemble::Ensemble;
use crate::support::load::{Load, check};
use crate::support::program::{Args, ringkeeper};
use crate::support::server::{Server, Target, scratch};

fn has_log_thread(server: &Server) -> bool {
    server.assert_logged(&["serving"]);
    server.output().matches("falling back to a thread for transaction log writes").count() == 1
}

#[test]
fn the_death_of_a_leader_costs_no_acknowledged_write() {
    set_action(URING, refuse(libc::EPERM)).expect("the kernel has seccomp");
    let mut ensemble = Ensemble::start();
    let leader = ensemble.leader();
    assert!(has_log_thread(&ensemble[leader]), "{}", ensemble[leader].output());
    ensemble[leader].assert_logged(&["the kernel denies access to io_uring"]);
    let writers = Load::start(&ensemble.addrs_without(leader), 4, "");
    writers.progress(300);
    ensemble[leader].kill();
    writers.progress(300);
    ensemble[leader].restart();
    writers.progress(100);
    check(&ensemble, [writers]);
}

/// Makes io_uring unavailable for the calling thread.
type Obstacle = fn() -> std::io::Result<()>;

#[test]
fn server_falls_back_to_a_log_thread_however_io_uring_is_blocked() {
    let obstacles: [(&str, Obstacle); 4] = [
        ("a kernel that has none", || set_action(URING, refuse(libc::ENOSYS))),
        // These kernels have no call that lists the supported operations.
        ("kernels 5.1 to 5.5", || set_action([libc::SYS_io_uring_register], refuse(libc::EINVAL))),
        ("a sandbox that forgot a call", || set_action([libc::SYS_io_uring_enter], refuse(libc::EPERM))),
        ("a sandbox that kills", || set_action(URING, libc::SECCOMP_RET_KILL_PROCESS)),
    ];
    for (name, obstacle) in obstacles {
        // Each case has a thread of its own, since a filter stays.
        let test = move || {
            obstacle().expect("the kernel has seccomp");
            let server = Server::start(Target::Ringkeeper, &[]);
            assert!(has_log_thread(&server) && !server.has_logged(&["panicked"]), "{name}: {}", server.output());
            Client::connect(server.addr()).create("/a", b"1", 0).unwrap();
        };
        std::thread::spawn(test).join().unwrap_or_else(|_| panic!("{name}"));
    }
}

#[test]
fn server_works_with_a_low_memlock_limit() {
    lock_little_memory().expect("a limit can always be lowered");
    let server = Server::start(Target::Ringkeeper, &[]);
    Client::connect(server.addr()).create("/a", b"1", 0).unwrap();
}

#[test]
fn doctor_works_without_io_uring() {
    set_action(URING, refuse(libc::EPERM)).expect("the kernel has seccomp");
    let dir = scratch();
    let args: Args<'_> =
        &[&"doctor", &"--json", &"--writes", &"6", &"--set", &"clientPort=0", &"--data-dir", &dir.path()];
    let report: serde_json::Value = serde_json::from_str(&ringkeeper(args).out).unwrap();
    let finding = report["findings"].as_array().unwrap().iter().find(|finding| finding["check"] == "io_uring").unwrap();
    assert_eq!(finding["severity"], "note", "{finding:#}");
    assert!(finding["why"].as_str().unwrap().contains("a thread writes the log"), "{finding:#}");
    let timed = report["facts"]["log"].as_array().unwrap().iter().find(|timing| timing["driver"] == "thread").unwrap();
    assert!(timed["writes"].as_u64().unwrap() > 0, "{timed:#}");
}

//! Which threads are pinned, on real processes.

use crate::support::client::Client;
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::server::{Server, Target};
use ringkeeper_host::procfs::{Files, Host, parse_range_list, status_field};

/// Returns the name and the allowed CPUs of each thread of a process.
fn threads(pid: u32) -> Vec<(String, Vec<usize>)> {
    let read = |thread: String| {
        let status = Host.text(&format!("/proc/{pid}/task/{thread}/status"))?;
        Some((status_field(&status, "Name")?.to_owned(), parse_range_list(status_field(&status, "Cpus_allowed_list")?)))
    };
    Host.names(&format!("/proc/{pid}/task")).into_iter().filter_map(read).collect()
}

#[test]
fn kernel_workers_of_the_log_stay_off_the_cpu_of_a_pinned_replica() {
    if std::thread::available_parallelism().map_or(true, |cpus| cpus.get() < 2) {
        return ringkeeper_test_harness::skipped("pinning", "it needs two CPUs without a quota");
    }
    let ensemble = Ensemble::of(&Plan { settings: &[("executor.pin", "true")], ..Plan::default() });
    let mut client = Client::connect(ensemble[ensemble.leader()].addr());
    (0..50).for_each(|_| _ = client.set("/", b"", -1).unwrap());
    let mut pinned = 0;
    for server in 0..3 {
        let threads = threads(ensemble[server].pid());
        // With fewer than three CPUs, the last server finds none that is free.
        let Some((_, own)) = threads.iter().find(|(name, cpus)| name == "replica" && cpus.len() == 1) else { continue };
        pinned += 1;
        for (name, cpus) in threads.iter().filter(|(name, _)| name != "replica") {
            assert!(cpus != own && !(name.starts_with("iou-wrk") && cpus.contains(&own[0])), "{threads:?}");
        }
    }
    assert!(pinned > 0);
}

#[test]
fn the_profile_pins_nothing_without_spare_cpus() {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let executors = cpus.saturating_sub(1).clamp(1, 64).to_string();
    let server = Server::start(Target::Ringkeeper, &[("profile", "dedicated"), ("client.cores", &executors)]);
    assert!(server.has_logged(&["INFO", "executors are not pinned: "]) || cpus > 65, "{}", server.output());
}

//! Measures loadgen's own CPU time per operation: `cargo bench -p loadgen`.
//!
//! The null server answers at once from a process of its own, so loadgen's CPU time per operation is all that is left. At
//! depth 1 nearly all of it is the kernel's: sending, sleeping and being woken. The second table has both processes on one
//! core. It leaves out the cost of waking another core, which on a virtual machine is most of it. Run it on an idle machine;
//! other load distorts the figures.
#![allow(clippy::unwrap_used, reason = "a measurement that cannot be made ends")]

#[path = "../tests/support/mod.rs"]
#[allow(dead_code, unused_imports, reason = "the tests use the rest")]
mod support;

use rustix::thread::{CpuSet, sched_setaffinity};
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use support::{loadgen, number};

fn main() {
    println!("every process on any core");
    table(&[1_000, 20_000, 100_000]);
    stay_on_one_core();
    println!("both processes on one core");
    table(&[]);
}

fn table(rates: &[u32]) {
    let (mut server, address) = spawn_server();
    let pid = server.id();
    let header = ["per second", "loadgen ns/op", "server ns/op", "p50 µs", "p99 µs"];
    println!("{:<24}{:>12}{:>15}{:>15}{:>10}{:>10}", "", header[0], header[1], header[2], header[3], header[4]);
    for (connections, depth) in [(64, 64), (64, 1), (1, 64), (1, 1)] {
        for (name, ratio) in [("writes", "0"), ("reads", "1")] {
            let shape = format!("-c {connections} -d {depth} --read-ratio {ratio}");
            report(&format!("{name} {connections} x {depth}"), &shape, &address, pid);
        }
    }
    for rate in rates {
        report(&format!("open loop {rate}/s"), &format!("-c 64 -d 64 --rate {rate}"), &address, pid);
    }
    drop(server.stdin.take());
    server.wait().unwrap();
}

/// Confines this process, and the processes that it starts later, to core 0.
fn stay_on_one_core() {
    let mut cores = CpuSet::new();
    cores.set(0);
    // If it fails, the second table is like the first.
    let _ = sched_setaffinity(None, &cores);
}

fn report(title: &str, shape: &str, address: &str, pid: u32) {
    let line = format!("run -s {address} {shape} -w 1s -t 4s --keys 10k --server-pid {pid} --quiet");
    let ran = loadgen(&line).expect(0);
    let result = ran.result();
    println!(
        "{title:<24}{:>12.0}{:>15.0}{:>15.0}{:>10.1}{:>10.1}",
        number(result, "rate"),
        number(result, "loadgen/cpu_us_per_op") * 1e3,
        number(result, "server/cpu_us_per_op") * 1e3,
        number(result, "all/latency_us/p50"),
        number(result, "all/latency_us/p99"),
    );
}

/// Starts the null server in a process of its own; it ends when its standard input is closed.
fn spawn_server() -> (Child, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_loadgen"));
    let mut server =
        command.args(["self-test", "--serve"]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut address = String::new();
    BufReader::new(server.stdout.take().unwrap()).read_line(&mut address).unwrap();
    (server, address.trim().to_owned())
}

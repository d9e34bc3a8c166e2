//! Counts the instructions of a single write. Most of them are the fixed cost of its iterations, which grows unnoticed.
//!
//! Virtual machines often have no performance counters, so the CPU traps after each instruction instead. Those of the C
//! library are left out: they depend on its version and on the CPU.

use crate::ensemble::{Client, Counts, Ensemble};
use crate::skip::skipped;
use ringkeeper_core::jute::{Create, OPEN_ACL, OpCode, Request, SetData, append_request};
use std::arch::asm;
use std::cell::Cell;

/// Instructions at the leader and at a follower, in the build of `.ci/costs`: about 7 % above the present counts.
const LIMITS: [u64; 2] = [41_500, 21_500];
const ROLES: [&str; 2] = ["leader", "follower"];
const TRAP_FLAG: u64 = 1 << 8;

thread_local! {
    /// `None` while this thread does not count.
    static COUNT: Cell<Option<u64>> = const { Cell::new(None) };
}

unsafe extern "C" {
    /// The linker puts these at the ends of the program's own code.
    static __executable_start: u8;
    static etext: u8;
}

extern "C" fn on_trap(_: libc::c_int, _: *mut libc::siginfo_t, context: *mut libc::ucontext_t) {
    // SAFETY: the kernel passes a valid context to a handler with `SA_SIGINFO`.
    let at = unsafe { (*context).uc_mcontext.gregs[libc::REG_RIP as usize] } as usize;
    let is_own = ((&raw const __executable_start).addr()..(&raw const etext).addr()).contains(&at);
    COUNT.set(COUNT.get().map(|count| count + u64::from(is_own)));
}

/// Runs `work`, and returns its instructions; 0 unless a test of this module wants them.
pub fn of(work: impl FnOnce()) -> u64 {
    let Some(before) = COUNT.get() else {
        work();
        return 0;
    };
    // SAFETY: changes only the trap flag, whose signal has a handler.
    unsafe { asm!("pushfq", "or qword ptr [rsp], {}", "popfq", const TRAP_FLAG) };
    work();
    // SAFETY: changes only the trap flag.
    unsafe { asm!("pushfq", "btr qword ptr [rsp], {}", "popfq", const TRAP_FLAG.ilog2()) };
    COUNT.get().unwrap_or_default() - before
}

fn call(ensemble: &mut Ensemble, client: Client, request: &Request<'_>) {
    let mut bytes = Vec::new();
    append_request(&mut bytes, 1, request);
    ensemble.send(client, &bytes);
    ensemble.settle();
}

/// Returns the instructions of a write at the leader and at a follower, after so many others.
fn count_write(ensemble: &mut Ensemble, client: Client, earlier: usize) -> [u64; 2] {
    let write = Request::SetData(SetData { path: "/single".into(), data: Some(&[7; 100]), version: -1 });
    (0..earlier).for_each(|_| call(ensemble, client, &write));
    ensemble.servers.iter_mut().for_each(|server| server.counts = Counts::default());
    COUNT.set(Some(0));
    call(ensemble, client, &write);
    COUNT.set(None);
    [0, 1].map(|offset| ensemble.servers[(ensemble.leader + offset) % 3].counts.instructions)
}

/// Returns an ensemble with one client, and the instructions of its write; `None` if they cannot be counted here.
fn start() -> Option<(Ensemble, Client, [u64; 2])> {
    // SAFETY: all zeros are a valid `sigaction`, and the handler only changes a thread-local without a destructor.
    unsafe {
        let handler = on_trap as *const () as usize;
        let action = libc::sigaction { sa_sigaction: handler, sa_flags: libc::SA_SIGINFO, ..std::mem::zeroed() };
        assert_eq!(libc::sigaction(libc::SIGTRAP, &action, std::ptr::null_mut()), 0);
    }
    let mut ensemble = Ensemble::start(0);
    let client = ensemble.connect(ensemble.leader);
    let (path, acl) = (Some("/single".into()), Some(OPEN_ACL));
    let create = Create { op: OpCode::Create, path, data: None, acl, flags: 0, ttl: None };
    call(&mut ensemble, client, &Request::Create(create));
    let alone = count_write(&mut ensemble, client, 10);
    if alone == [0, 0] {
        skipped("instruction counts", "this CPU or emulator does not single-step");
        return None;
    }
    Some((ensemble, client, alone))
}

#[test]
fn idle_sessions_add_no_instructions_to_a_single_write() {
    let Some((mut ensemble, client, alone)) = start() else { return };
    (0..900).for_each(|number| _ = ensemble.connect(number % 3));
    let crowded = count_write(&mut ensemble, client, 300);
    for (role, (alone, crowded)) in ROLES.into_iter().zip(alone.into_iter().zip(crowded)) {
        assert!(crowded < alone + alone / 20, "{role}: {crowded} instructions with idle sessions, {alone} without");
    }
}

#[test]
#[ignore = "depends on the build: run .ci/costs"]
fn single_write_stays_within_its_instructions() {
    let Some((_, _, counts)) = start() else { return };
    println!("instructions of {ROLES:?}: {counts:?}, with limits of {LIMITS:?}");
    for (role, (count, limit)) in ROLES.into_iter().zip(counts.into_iter().zip(LIMITS)) {
        assert!(count < limit, "{role}: too many instructions");
        assert!(count + count / 10 >= limit, "{role}: lower the limit, which would allow 10 % more instructions");
    }
}

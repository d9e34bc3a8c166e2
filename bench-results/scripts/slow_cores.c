/* Gives each thread of a process a core of its own that is SLOW_CORES_FACTOR times slower. Load it with LD_PRELOAD.
 *
 * A thread has a deadline: the time at which its slow core would finish the work done so far. The thread sleeps until
 * then before each system call that others can observe or that blocks, and whenever it has computed for QUANTUM_NS. So
 * two real cores are mostly idle, and can emulate many. The process's clocks and timers are slowed by the same factor.
 *
 * SLOW_CORES_CONTROL names a file that holds a `struct control`. Nothing is slowed before its start time.
 * With a factor of 0, the process only polls where it would sleep in epoll. That is for the load generator, whose
 * wake-ups would otherwise be charged to the server.
 *
 * Rust programs make some system calls without libc, so they are intercepted with seccomp. Only for x86-64.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/futex.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <ucontext.h>
#include <unistd.h>

#define SECOND 1000000000L
#define QUANTUM_NS 50000L
/* Shorter sleeps are too imprecise. They add up in the deadline instead. */
#define SHORTEST_SLEEP_NS 40000L
/* A thread that the real scheduler has delayed may catch up by this much. */
#define LONGEST_CREDIT_NS 4000000L
/* This library's own system calls have this value in the upper half of their sixth argument, and are not trapped. */
#define OWN_CALL 0x736c6f77
#define QUANTUM_SIGNAL (SIGRTMAX - 3)

struct control {
    /* CLOCK_MONOTONIC at which the slowdown starts; 0 until it is known. */
    volatile long start;
    /* With a factor of 0: the CPU time spent polling. */
    long polling_ns;
};

struct core {
    bool exists, is_in_handler;
    int timer;
    long deadline, quantum;
    /* The thread's CPU time up to which work is charged, and when that was. */
    long charged_cpu, charged_at;
};

static struct control *control;
static long factor, trap_cost, clock_cost;
static int (*libc_clock_gettime)(clockid_t, struct timespec *);
static __thread struct core core __attribute__((tls_model("initial-exec")));

static long call(long number, const long args[6]) {
    register long fourth __asm__("r10") = args[3];
    register long fifth __asm__("r8") = args[4];
    register long sixth __asm__("r9") = (long)OWN_CALL << 32 | (unsigned)args[5];
    __asm__ volatile("syscall"
                     : "+a"(number)
                     : "D"(args[0]), "S"(args[1]), "d"(args[2]), "r"(fourth), "r"(fifth), "r"(sixth)
                     : "rcx", "r11", "memory");
    return number;
}

static long to_nanos(struct timespec time) { return time.tv_sec * SECOND + time.tv_nsec; }

static struct timespec from_nanos(long nanos) { return (struct timespec){nanos / SECOND, nanos % SECOND}; }

static long read_clock(clockid_t clock) {
    struct timespec time;
    libc_clock_gettime(clock, &time);
    return to_nanos(time);
}

static long real_time(void) { return read_clock(CLOCK_MONOTONIC); }

static long cpu_time(void) { return read_clock(CLOCK_THREAD_CPUTIME_ID); }

static void sleep_until(long time) {
    struct timespec until = from_nanos(time);
    while (call(SYS_clock_nanosleep, (long[6]){CLOCK_MONOTONIC, TIMER_ABSTIME, (long)&until}) == -EINTR) {
    }
}

/* 0 stops the timer. */
static void set_timer(long nanos) {
    struct itimerspec once = {.it_value = from_nanos(nanos)};
    call(SYS_timer_settime, (long[6]){core.timer, 0, (long)&once});
}

static void create_core(void) {
    struct sigevent event = {.sigev_notify = SIGEV_THREAD_ID, .sigev_signo = QUANTUM_SIGNAL};
    event._sigev_un._tid = gettid();
    if (call(SYS_timer_create, (long[6]){CLOCK_MONOTONIC, (long)&event, (long)&core.timer}) != 0) abort();
    prctl(PR_SET_TIMERSLACK, 1);
    core.exists = true;
    core.deadline = real_time();
    core.charged_cpu = cpu_time();
}

/* Waits until the slow core has done the thread's work. Returns that work, in real CPU time. */
static long finish_work(void) {
    long work = cpu_time() - core.charged_cpu - trap_cost - clock_cost;
    long now = real_time();
    core.deadline += work > 0 ? work * factor : 0;
    if (core.deadline < now - LONGEST_CREDIT_NS) core.deadline = now - LONGEST_CREDIT_NS;
    set_timer(0);
    if (core.deadline - now > SHORTEST_SLEEP_NS) sleep_until(core.deadline);
    return work;
}

static void begin_work(long quantum) {
    core.quantum = quantum;
    set_timer(quantum);
    core.charged_at = real_time();
    core.charged_cpu = cpu_time();
}

static void on_quantum(int signal) {
    (void)signal;
    if (core.is_in_handler) return;
    core.is_in_handler = true;
    /* A thread that did little is blocked in a call that is not trapped, and is interrupted less and less often. */
    bool has_computed = finish_work() > QUANTUM_NS / 2;
    begin_work(has_computed ? QUANTUM_NS : core.quantum < SECOND ? 2 * core.quantum : SECOND);
    core.is_in_handler = false;
}

static bool is_send(long number) { return number == SYS_sendto || number == SYS_sendmsg || number == SYS_writev; }

static bool is_futex_wait(long number, const long args[6]) {
    long operation = args[1] & FUTEX_CMD_MASK;
    return number == SYS_futex && (operation == FUTEX_WAIT || operation == FUTEX_WAIT_BITSET);
}

/* Makes a call's timeout longer by the factor. The new value is stored in `space`. */
static void stretch_timeout(long number, long args[6], struct itimerspec *space) {
    if (number == SYS_timerfd_settime && args[1] == 0) {
        *space = *(struct itimerspec *)args[2];
        space->it_value = from_nanos(to_nanos(space->it_value) * factor);
        args[2] = (long)space;
    } else if (number == SYS_clock_nanosleep && args[1] == 0) {
        space->it_value = from_nanos(to_nanos(*(struct timespec *)args[2]) * factor);
        args[2] = (long)&space->it_value;
    } else if (is_futex_wait(number, args) && args[3] && !(args[1] & FUTEX_CLOCK_REALTIME)) {
        struct timespec timeout = *(struct timespec *)args[3];
        long origin = (args[1] & FUTEX_CMD_MASK) == FUTEX_WAIT ? 0 : control->start;
        /* A timeout of months stands for none, and would overflow. */
        if (timeout.tv_sec > 10000000 || to_nanos(timeout) < origin) return;
        space->it_value = from_nanos(origin + (to_nanos(timeout) - origin) * factor);
        args[3] = (long)&space->it_value;
    }
}

static long call_on_slow_core(long number, long args[6]) {
    struct itimerspec timeout;
    if (!core.exists) create_core();
    finish_work();
    stretch_timeout(number, args, &timeout);
    long began = real_time(), cpu_before = cpu_time();
    long result = call(number, args);
    long work = cpu_time() - cpu_before - clock_cost, now = real_time();
    /* Idle time earns no credit. Being preempted by a thread that the call has woken does. */
    bool only_wakes = number == SYS_futex ? !is_futex_wait(number, args)
                                          : is_send(number) || number == SYS_write || number == SYS_timerfd_settime;
    if (!only_wakes && now - began > work + 3000 && core.deadline < now) core.deadline = now;
    core.deadline += work * factor;
    begin_work(QUANTUM_NS);
    return result;
}

static long poll_for_events(long number, long args[6]) {
    long cpu_before = cpu_time(), until = real_time() + (unsigned)args[3] * 1000000L, result;
    args[3] = 0;
    while ((result = call(number, args)) == 0 && real_time() < until) {
        for (int spin = 0; spin < 200; spin++) __builtin_ia32_pause();
    }
    control->polling_ns += cpu_time() - cpu_before;
    return result;
}

static void on_trap(int signal, siginfo_t *info, void *opaque) {
    (void)signal;
    ucontext_t *context = opaque;
    greg_t *registers = context->uc_mcontext.gregs;
    long number = info->si_syscall;
    long args[6] = {registers[REG_RDI], registers[REG_RSI], registers[REG_RDX],
                    registers[REG_R10], registers[REG_R8],  registers[REG_R9]};
    bool is_slow = control && control->start && real_time() > control->start && !core.is_in_handler;
    if (number == SYS_rt_sigprocmask) {
        /* A trap with SIGSYS blocked would kill the process. libc blocks all signals around the start of a thread. */
        long *mask = (long *)&context->uc_sigmask, added = *(long *)args[1];
        if (args[2]) *(long *)args[2] = *mask;
        *mask |= added & ~(1L << (SIGSYS - 1));
        registers[REG_RAX] = 0;
    } else if (factor == 0) {
        registers[REG_RAX] = poll_for_events(number, args);
    } else if (!is_slow || (is_send(number) && real_time() - core.charged_at < QUANTUM_NS / 3)) {
        /* A sleep before each of many short sends would cost more than they do. */
        core.charged_cpu += trap_cost;
        registers[REG_RAX] = call(number, args);
    } else {
        core.is_in_handler = true;
        registers[REG_RAX] = call_on_slow_core(number, args);
        core.is_in_handler = false;
    }
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (!libc_clock_gettime) libc_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    int result = libc_clock_gettime(clock, time);
    if (control && control->start && (clock == CLOCK_MONOTONIC || clock == CLOCK_REALTIME)) {
        long elapsed = (clock == CLOCK_MONOTONIC ? to_nanos(*time) : real_time()) - control->start;
        if (elapsed > 0) *time = from_nanos(to_nanos(*time) - elapsed + elapsed / factor);
    }
    return result;
}

enum condition { ALWAYS, IF_EQUAL, UNLESS_EQUAL };

static struct sock_filter filter[256];
static unsigned short filter_length;

static void emit(unsigned short code, unsigned value, unsigned char if_true, unsigned char if_false) {
    filter[filter_length++] = (struct sock_filter){code, if_true, if_false, value};
}

/* Traps a system call of the program, perhaps depending on the lower half of one argument. */
static void trap(unsigned number, enum condition condition, unsigned argument, unsigned value) {
    const unsigned short load = BPF_LD | BPF_W | BPF_ABS, if_equal = BPF_JMP | BPF_JEQ | BPF_K, stop = BPF_RET | BPF_K;
    emit(if_equal, number, 0, 6);
    emit(load, offsetof(struct seccomp_data, args) + 8 * argument, 0, 0);
    emit(if_equal, value, condition == UNLESS_EQUAL ? 2 : 0, condition == IF_EQUAL ? 2 : 0);
    emit(load, offsetof(struct seccomp_data, args[5]) + 4, 0, 0);
    emit(if_equal, OWN_CALL, 0, 1);
    emit(stop, SECCOMP_RET_ALLOW, 0, 0);
    emit(stop, SECCOMP_RET_TRAP, 0, 0);
}

static void trap_signal_blocking(void) {
    const unsigned short load = BPF_LD | BPF_W | BPF_ABS, if_equal = BPF_JMP | BPF_JEQ | BPF_K;
    emit(if_equal, SYS_rt_sigprocmask, 0, 5);
    emit(load, offsetof(struct seccomp_data, args[0]), 0, 0);
    emit(if_equal, SIG_BLOCK, 0, 3);
    emit(load, offsetof(struct seccomp_data, args[1]), 0, 0);
    emit(if_equal, 0, 1, 0);
    emit(BPF_RET | BPF_K, SECCOMP_RET_TRAP, 0, 0);
}

static void install_filter(void) {
    const unsigned observable[] = {SYS_futex,     SYS_sendto, SYS_sendmsg,         SYS_writev,         SYS_pwrite64,
                                   SYS_fdatasync, SYS_fsync,  SYS_timerfd_settime, SYS_clock_nanosleep};
    emit(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr), 0, 0);
    trap(SYS_epoll_wait, UNLESS_EQUAL, 3, 0);
    trap(SYS_epoll_pwait, UNLESS_EQUAL, 3, 0);
    if (factor > 0) {
        for (size_t index = 0; index < sizeof observable / sizeof *observable; index++) trap(observable[index], ALWAYS, 0, 0);
        trap(SYS_poll, UNLESS_EQUAL, 2, 0);
        /* Eight bytes are the value of an eventfd. */
        trap(SYS_read, IF_EQUAL, 2, 8);
        trap(SYS_write, IF_EQUAL, 2, 8);
        trap_signal_blocking();
    }
    emit(BPF_RET | BPF_K, SECCOMP_RET_ALLOW, 0, 0);
    struct sock_fprog program = {filter_length, filter};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) != 0) abort();
}

/* Measures the overhead of this library, which is not charged to the program. */
static void calibrate(void) {
    const int repetitions = 2000;
    long before = cpu_time();
    for (int count = 0; count < repetitions; count++) cpu_time();
    long between = cpu_time();
    for (int count = 0; count < repetitions; count++) syscall(SYS_fsync, -1, 0, 0, 0, 0, 0);
    clock_cost = (between - before) / repetitions;
    trap_cost = (cpu_time() - between) / repetitions;
}

__attribute__((constructor)) static void start(void) {
    libc_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    factor = atol(getenv("SLOW_CORES_FACTOR"));
    sigaction(SIGSYS, &(struct sigaction){.sa_sigaction = on_trap, .sa_flags = SA_SIGINFO | SA_NODEFER}, NULL);
    sigaction(QUANTUM_SIGNAL, &(struct sigaction){.sa_handler = on_quantum, .sa_flags = SA_RESTART}, NULL);
    install_filter();
    calibrate();
    int file = open(getenv("SLOW_CORES_CONTROL"), O_RDWR | O_CLOEXEC);
    void *mapped = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) abort();
    control = mapped;
}

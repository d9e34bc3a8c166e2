// Slow disks and wall clocks that jump, for one process: preloaded, it stands between the process and its C library. A file that
// the process shares with the test says what happens, and counts how often it did.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

// The contents of the file.
struct faults {
    _Atomic int64_t clock_shift_s;
    _Atomic int64_t sync_delay_us;
    _Atomic int64_t shifted_clocks;
    _Atomic int64_t delayed_syncs;
};

static struct faults none;
static struct faults *faults = &none;
static int (*real_clock_gettime)(clockid_t, struct timespec *);
static int (*real_fdatasync)(int);
static int (*real_fsync)(int);

__attribute__((constructor)) static void begin(void) {
    real_clock_gettime = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    real_fdatasync = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
    real_fsync = (int (*)(int))dlsym(RTLD_NEXT, "fsync");
    const char *path = getenv("FAULTS_FILE");
    int file = path ? open(path, O_RDWR | O_CLOEXEC) : -1;
    if (file < 0) {
        return;
    }
    void *shared = mmap(NULL, sizeof *faults, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (shared != MAP_FAILED) {
        faults = shared;
    }
    close(file);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (!real_clock_gettime) {
        // Another library's constructor came first.
        begin();
    }
    int result = real_clock_gettime(clock, time);
    int64_t shift = faults->clock_shift_s;
    if (result == 0 && clock == CLOCK_REALTIME && shift != 0) {
        time->tv_sec += shift;
        faults->shifted_clocks++;
    }
    return result;
}

static void delay(void) {
    int64_t us = faults->sync_delay_us;
    if (us != 0) {
        faults->delayed_syncs++;
        struct timespec time = {us / 1000000, us % 1000000 * 1000};
        nanosleep(&time, NULL);
    }
}

int fdatasync(int file) {
    delay();
    return real_fdatasync(file);
}

int fsync(int file) {
    delay();
    return real_fsync(file);
}

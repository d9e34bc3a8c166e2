// The library that `slow-disk` preloads. It delays the C library's fsync and fdatasync, and so neither io_uring nor
// writes with O_DSYNC.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <sys/prctl.h>
#include <time.h>

enum { DELAY_NS = 2 * 1000 * 1000 };

static int (*next_fsync)(int);
static int (*next_fdatasync)(int);

__attribute__((constructor)) static void find_functions(void) {
    next_fsync = dlsym(RTLD_NEXT, "fsync");
    next_fdatasync = dlsym(RTLD_NEXT, "fdatasync");
}

static void delay(void) {
    // By default a sleep may end 50 us late. The io_uring timeout of `log.sync.delay.us` has no such slack.
    unsigned long slack_ns = prctl(PR_GET_TIMERSLACK);
    prctl(PR_SET_TIMERSLACK, 1UL);
    struct timespec left = {.tv_nsec = DELAY_NS};
    while (clock_nanosleep(CLOCK_MONOTONIC, 0, &left, &left) == EINTR) {
    }
    prctl(PR_SET_TIMERSLACK, slack_ns);
}

int fsync(int descriptor) {
    delay();
    return next_fsync(descriptor);
}

int fdatasync(int descriptor) {
    delay();
    return next_fdatasync(descriptor);
}

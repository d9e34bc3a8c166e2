// An LD_PRELOAD library that kills the process with SIGKILL just before its nth change to a file.
// The environment variable CRASH_AT has the number, from 1.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <linux/fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

static atomic_int left = -1;

__attribute__((constructor)) static void begin(void) {
    const char *at = getenv("CRASH_AT");
    left = at ? atoi(at) : -1;
}

static void change(void) {
    if (left > 0 && atomic_fetch_sub(&left, 1) == 1) {
        kill(getpid(), SIGKILL);
        pause();
    }
}

// A function of the C library that changes files if `when`, with its parameters and arguments.
#define CHANGES(type, name, when, parameters, arguments)           \
    type name parameters {                                         \
        static type(*real) parameters;                             \
        if (!real) {                                               \
            real = (type(*) parameters)dlsym(RTLD_NEXT, #name);    \
        }                                                          \
        if (when) {                                                \
            change();                                              \
        }                                                          \
        return real arguments;                                     \
    }

CHANGES(int, open, flags & O_CREAT, (const char *path, int flags, mode_t mode), (path, flags, mode))
CHANGES(int, open64, flags & O_CREAT, (const char *path, int flags, mode_t mode), (path, flags, mode))
CHANGES(int, mkdir, 1, (const char *path, mode_t mode), (path, mode))
CHANGES(int, rename, 1, (const char *from, const char *to), (from, to))
CHANGES(int, unlink, 1, (const char *path), (path))
CHANGES(int, unlinkat, 1, (int dir, const char *path, int flags), (dir, path, flags))
CHANGES(int, rmdir, 1, (const char *path), (path))
CHANGES(int, fsync, 1, (int file), (file))
CHANGES(int, fdatasync, 1, (int file), (file))
CHANGES(int, fallocate, 1, (int file, int mode, off_t at, off_t len), (file, mode, at, len))
CHANGES(int, fallocate64, 1, (int file, int mode, off64_t at, off64_t len), (file, mode, at, len))
CHANGES(ssize_t, write, file > 2, (int file, const void *bytes, size_t len), (file, bytes, len))
CHANGES(ssize_t, pwrite, 1, (int file, const void *bytes, size_t len, off_t at), (file, bytes, len, at))
CHANGES(ssize_t, pwrite64, 1, (int file, const void *bytes, size_t len, off64_t at), (file, bytes, len, at))

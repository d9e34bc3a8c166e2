/* LD_PRELOAD library of `costs`: counts allocations and copied bytes per thread. Needs glibc.
 *
 * The counters are in the file that COSTS_COUNTERS names, so another process can read them at any time. The file is an
 * array of `struct slot`. Copies that the compiler inlines, and those inside realloc or the kernel, are not seen.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

/* One cache line. cost_probes.py has the same layout. */
struct slot {
    uint64_t tid, allocations, copied_bytes, padding[5];
};

void *__libc_malloc(size_t);
void *__libc_calloc(size_t, size_t);
void *__libc_realloc(void *, size_t);
void *__libc_memalign(size_t, size_t);

/* Serves the calls that come before `start`. `volatile` keeps the compiler from turning the loops into memmove. */
static void *early_memmove(void *to, const void *from, size_t length) {
    volatile char *target = to;
    const char *source = from;
    if ((uintptr_t)to < (uintptr_t)from)
        for (size_t i = 0; i < length; i++) target[i] = source[i];
    else
        while (length--) target[length] = source[length];
    return to;
}

static void *(*real_memmove)(void *, const void *, size_t) = early_memmove;
static struct slot *slots, uncounted;
static size_t capacity, claimed;
static __thread struct slot *own __attribute__((tls_model("initial-exec")));

__attribute__((constructor)) static void start(void) {
    const char *path = getenv("COSTS_COUNTERS");
    int file = path ? open(path, O_RDWR | O_CLOEXEC) : -1;
    struct stat status;
    void *mapping = MAP_FAILED;
    if (file >= 0 && fstat(file, &status) == 0)
        mapping = mmap(NULL, status.st_size, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (mapping == MAP_FAILED) {
        perror("cost_interposer: cannot map COSTS_COUNTERS");
        _exit(1);
    }
    close(file);
    real_memmove = dlsym(RTLD_NEXT, "memmove");
    capacity = status.st_size / sizeof(struct slot);
    slots = mapping;
}

static struct slot *counters(void) {
    if (own) return own;
    if (!slots) return &uncounted;
    /* The reader reports an error if all slots are taken. */
    size_t index = __atomic_fetch_add(&claimed, 1, __ATOMIC_RELAXED);
    own = index < capacity ? &slots[index] : &uncounted;
    own->tid = gettid();
    return own;
}

void *malloc(size_t size) {
    counters()->allocations++;
    return __libc_malloc(size);
}

void *calloc(size_t count, size_t size) {
    counters()->allocations++;
    return __libc_calloc(count, size);
}

void *realloc(void *old, size_t size) {
    counters()->allocations++;
    return __libc_realloc(old, size);
}

int posix_memalign(void **result, size_t alignment, size_t size) {
    counters()->allocations++;
    void *memory = __libc_memalign(alignment, size);
    if (!memory) return ENOMEM;
    *result = memory;
    return 0;
}

void *memcpy(void *to, const void *from, size_t length) {
    counters()->copied_bytes += length;
    return real_memmove(to, from, length);
}

void *memmove(void *to, const void *from, size_t length) {
    counters()->copied_bytes += length;
    return real_memmove(to, from, length);
}

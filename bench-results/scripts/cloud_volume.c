// A disk in memory with the limits of a cloud volume, for cloud_volume.py. It serves a FUSE mount of a single file on
// standard input, until that is unmounted.
//
//     cloud_volume BYTES IOPS BYTES_PER_SECOND LATENCY_SECONDS BURST_SECONDS FLUSH_SECONDS
//
// All requests pass one queue in order. A request starts when both token buckets can pay for it, and completes one
// latency later, so requests overlap as long as the buckets allow. If FLUSH_SECONDS is not 0, the disk has a write
// cache: a write completes at once, and the next flush pays for its bytes, and takes that much longer.
#define _GNU_SOURCE
#include <errno.h>
#include <linux/fuse.h>
#include <math.h>
#include <poll.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { BLOCK = 4096, MAX_REQUEST = 256 << 10, QUEUE_SLOTS = 4096 };

struct request {
    uint64_t id, offset;
    uint32_t opcode, length;
    double due;
};

// A token bucket, as the time until which its tokens are spent.
struct bucket {
    double rate, spent_until;
};

static char *disk;
static struct request queue[QUEUE_SLOTS];
static uint64_t head, tail;

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static void reply(uint64_t id, int error, void *body, size_t length) {
    struct fuse_out_header header = {sizeof header + length, -error, id};
    // This fails only if the request was interrupted, or the mount is gone.
    (void)!writev(STDIN_FILENO, (struct iovec[]){{&header, sizeof header}, {body, length}}, 2);
}

// Returns the time at which the bucket has had `tokens`. An idle bucket collects them for `burst` seconds.
static double pay(struct bucket *bucket, double tokens, double burst) {
    return bucket->spent_until = fmax(bucket->spent_until, now() - burst) + tokens / bucket->rate;
}

static void complete_due_requests(void) {
    for (; head < tail && queue[head % QUEUE_SLOTS].due <= now(); head++) {
        struct request *request = &queue[head % QUEUE_SLOTS];
        struct fuse_write_out written = {.size = request->length};
        if (request->opcode == FUSE_READ) reply(request->id, 0, disk + request->offset, request->length);
        else reply(request->id, 0, &written, request->opcode == FUSE_WRITE ? sizeof written : 0);
    }
}

// Leaves equal blocks untouched, so that zeros take no memory.
static void store(uint64_t offset, const char *data, uint32_t length) {
    for (uint32_t at = 0; at < length; at += BLOCK) {
        if (memcmp(disk + offset + at, data + at, BLOCK)) memcpy(disk + offset + at, data + at, BLOCK);
    }
}

// Answers a request that does not reach the disk.
static void answer_at_once(const struct fuse_in_header *header, uint64_t size) {
    struct fuse_init_out init = {.major = 7, .minor = 31, .flags = FUSE_ASYNC_DIO | FUSE_BIG_WRITES | FUSE_MAX_PAGES,
                                 .max_write = MAX_REQUEST, .max_pages = 256, .max_background = 1024, .congestion_threshold = 1024};
    struct fuse_attr_out attributes = {.attr_valid = 1 << 30, .attr = {.ino = 1, .size = size, .mode = 0100600, .nlink = 1}};
    struct fuse_statfs_out space = {.st = {.bsize = BLOCK}};
    struct fuse_open_out opened = {.open_flags = FOPEN_DIRECT_IO};
    switch (header->opcode) {
    case FUSE_INIT: reply(header->unique, 0, &init, sizeof init); break;
    case FUSE_GETATTR: reply(header->unique, 0, &attributes, sizeof attributes); break;
    case FUSE_STATFS: reply(header->unique, 0, &space, sizeof space); break;
    case FUSE_OPEN: reply(header->unique, 0, &opened, sizeof opened); break;
    case FUSE_FORGET:
    case FUSE_INTERRUPT: break;
    default: reply(header->unique, ENOSYS, NULL, 0);
    }
}

int main(int count, char **arguments) {
    static uint64_t input[(MAX_REQUEST + 2 * BLOCK) / sizeof(uint64_t)];
    if (count != 7) return 2;
    uint64_t size = strtoull(arguments[1], NULL, 10);
    struct bucket operations = {.rate = atof(arguments[2])}, bytes = {.rate = atof(arguments[3])};
    double latency = atof(arguments[4]), burst = atof(arguments[5]), flush = atof(arguments[6]);
    uint64_t cached = 0;
    disk = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (disk == MAP_FAILED) return 1;
    madvise(disk, size, MADV_NOHUGEPAGE);
    prctl(PR_SET_TIMERSLACK, 1);
    // Otherwise an allocation could wait for writeback to this very disk.
    prctl(PR_SET_IO_FLUSHER, 1, 0, 0, 0);
    for (;;) {
        complete_due_requests();
        double wait = head < tail ? fmin(0.5, fmax(0, queue[head % QUEUE_SLOTS].due - now())) : 0.5;
        struct pollfd mount = {.fd = STDIN_FILENO, .events = POLLIN};
        if (ppoll(&mount, 1, &(struct timespec){.tv_nsec = wait * 1e9}, NULL) < 1) continue;
        if (read(STDIN_FILENO, input, sizeof input) < 0) {
            if (errno == ENODEV) return 0;
            continue;
        }
        struct fuse_in_header *header = (void *)input;
        // A read begins with the same fields as a write.
        struct fuse_write_in *transfer = (void *)(header + 1);
        struct fuse_fallocate_in *discard = (void *)(header + 1);
        struct request request = {.id = header->unique, .opcode = header->opcode, .offset = transfer->offset};
        switch (header->opcode) {
        case FUSE_WRITE: store(transfer->offset, (char *)(transfer + 1), transfer->size); // fall through
        case FUSE_READ: request.length = transfer->size; break;
        case FUSE_FALLOCATE: madvise(disk + discard->offset, discard->length, MADV_DONTNEED); break;
        case FUSE_FSYNC: break;
        default: answer_at_once(header, size); continue;
        }
        if (flush > 0 && request.opcode == FUSE_WRITE) {
            cached += request.length;
            reply(request.id, 0, &(struct fuse_write_out){.size = request.length}, sizeof(struct fuse_write_out));
            continue;
        }
        uint64_t length = request.length;
        if (request.opcode == FUSE_FSYNC) length = cached, cached = 0;
        request.due = fmax(now(), fmax(pay(&operations, 1, burst), pay(&bytes, length, burst))) + latency;
        if (request.opcode == FUSE_FSYNC) request.due += flush;
        queue[tail++ % QUEUE_SLOTS] = request;
    }
}

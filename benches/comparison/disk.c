// Serves the image of a capped disk from memory, as a FUSE file for a loop device.
//
//     disk MOUNT_POINT SIZE_BYTES BYTES_PER_SECOND REQUESTS_PER_SECOND FLUSH_MICROSECONDS
//
// The mount has the files `image`, `counters` and `caps`; writing two numbers to the last changes the two rates.
// Requests are served in their order. Reads and writes draw on the same two token buckets, and a flush takes a fixed
// time. The program prints a line once it has mounted, and ends with the mount. It speaks the kernel's protocol itself,
// so that it needs only a C compiler.

#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/fuse.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { IMAGE = FUSE_ROOT_ID + 1, COUNTERS, CAPS };
// Cloud disks count a larger request as several.
enum { REQUEST_BYTES_MAX = 256 << 10, PAGE_BYTES = 4096, CACHE_SECONDS = 1 << 30 };
// An idle disk saves up the tokens of this time.
static const double BURST_SECONDS = 0.1;

struct bucket {
    double tokens_per_second;
    // The time at which the bucket is, or was, empty.
    double empty_at;
};

static int device;
static char *image;
static uint64_t image_bytes, written_bytes, writes, flushes, read_bytes, reads;
static struct bucket byte_bucket, request_bucket;
static double flush_seconds;

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static void sleep_until(double seconds) {
    struct timespec time = {(time_t)seconds, (long)((seconds - (time_t)seconds) * 1e9)};
    while (seconds > now() && clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, nullptr) == EINTR) {}
}

// Returns the time at which the bucket has had these tokens.
static double take(struct bucket *bucket, double tokens) {
    double full_if_empty_at = now() - BURST_SECONDS;
    if (bucket->empty_at < full_if_empty_at) bucket->empty_at = full_if_empty_at;
    return bucket->empty_at += tokens / bucket->tokens_per_second;
}

static void wait_for_caps(uint32_t bytes) {
    double bytes_at = take(&byte_bucket, bytes), request_at = take(&request_bucket, 1);
    sleep_until(bytes_at > request_at ? bytes_at : request_at);
}

static void respond(const struct fuse_in_header *request, int error, const void *body, size_t size) {
    struct fuse_out_header header = {.len = sizeof header + size, .error = -error, .unique = request->unique};
    struct iovec parts[] = {{&header, sizeof header}, {(void *)body, size}};
    // ENOENT means that the caller no longer waits.
    if (writev(device, parts, 2) < 0 && errno != ENOENT) err(1, "cannot respond to the kernel");
}

static struct fuse_attr attributes(uint64_t node) {
    uint32_t mode = node == FUSE_ROOT_ID ? S_IFDIR | 0500 : node == COUNTERS ? S_IFREG | 0400 : S_IFREG | 0600;
    return (struct fuse_attr){.ino = node, .size = node == IMAGE ? image_bytes : 0, .mode = mode, .nlink = 1};
}

static void read_counters(const struct fuse_in_header *request, const struct fuse_read_in *range) {
    char text[256];
    uint32_t size = snprintf(text, sizeof text,
                             "written_bytes %" PRIu64 "\nwrites %" PRIu64 "\nflushes %" PRIu64 "\nread_bytes %" PRIu64
                             "\nreads %" PRIu64 "\n",
                             written_bytes, writes, flushes, read_bytes, reads);
    respond(request, 0, text, range->offset ? 0 : size < range->size ? size : range->size);
}

static void write_caps(const struct fuse_in_header *request, const struct fuse_write_in *range) {
    char text[64] = {0};
    double bytes, requests;
    memcpy(text, range + 1, range->size < sizeof text ? range->size : sizeof text - 1);
    if (sscanf(text, "%lf %lf", &bytes, &requests) != 2 || !(bytes > 0 && requests > 0))
        return respond(request, EINVAL, nullptr, 0);
    byte_bucket.tokens_per_second = bytes, request_bucket.tokens_per_second = requests;
    respond(request, 0, &(struct fuse_write_out){.size = range->size}, sizeof(struct fuse_write_out));
}

static void serve(const struct fuse_in_header *request) {
    const void *body = request + 1;
    switch (request->opcode) {
    case FUSE_WRITE: {
        const struct fuse_write_in *range = body;
        if (request->nodeid == CAPS) return write_caps(request, range);
        if (request->nodeid != IMAGE || range->offset + range->size > image_bytes)
            return respond(request, EIO, nullptr, 0);
        memcpy(image + range->offset, range + 1, range->size);
        wait_for_caps(range->size);
        written_bytes += range->size, writes++;
        return respond(request, 0, &(struct fuse_write_out){.size = range->size}, sizeof(struct fuse_write_out));
    }
    case FUSE_FSYNC:
        sleep_until(now() + flush_seconds);
        flushes++;
        return respond(request, 0, nullptr, 0);
    case FUSE_READ: {
        const struct fuse_read_in *range = body;
        if (request->nodeid == COUNTERS) return read_counters(request, range);
        if (request->nodeid != IMAGE || range->offset + range->size > image_bytes)
            return respond(request, EIO, nullptr, 0);
        wait_for_caps(range->size);
        read_bytes += range->size, reads++;
        return respond(request, 0, image + range->offset, range->size);
    }
    case FUSE_INIT: {
        struct fuse_init_out settings = {
            .major = FUSE_KERNEL_VERSION,
            .minor = FUSE_KERNEL_MINOR_VERSION,
            .flags = FUSE_ASYNC_DIO | FUSE_ATOMIC_O_TRUNC | FUSE_BIG_WRITES | FUSE_MAX_PAGES,
            .max_background = 256,
            .congestion_threshold = 256,
            .max_write = REQUEST_BYTES_MAX,
            .max_pages = REQUEST_BYTES_MAX / PAGE_BYTES,
        };
        return respond(request, 0, &settings, sizeof settings);
    }
    case FUSE_LOOKUP: {
        uint64_t node = !strcmp(body, "image")      ? IMAGE
                        : !strcmp(body, "counters") ? COUNTERS
                        : !strcmp(body, "caps")     ? CAPS
                                                    : 0;
        struct fuse_entry_out entry = {node, 0, CACHE_SECONDS, CACHE_SECONDS, .attr = attributes(node)};
        return node ? respond(request, 0, &entry, sizeof entry) : respond(request, ENOENT, nullptr, 0);
    }
    case FUSE_GETATTR: {
        struct fuse_attr_out found = {CACHE_SECONDS, .attr = attributes(request->nodeid)};
        return respond(request, 0, &found, sizeof found);
    }
    case FUSE_OPEN: {
        struct fuse_open_out opened = {.open_flags = FOPEN_DIRECT_IO};
        return respond(request, 0, &opened, sizeof opened);
    }
    case FUSE_STATFS:
        return respond(request, 0, &(struct fuse_statfs_out){.st.bsize = PAGE_BYTES}, sizeof(struct fuse_statfs_out));
    case FUSE_FORGET:
    case FUSE_BATCH_FORGET:
    case FUSE_INTERRUPT:
        return;
    default:
        return respond(request, ENOSYS, nullptr, 0);
    }
}

int main(int count, char **words) {
    if (count != 6) errx(2, "expected MOUNT_POINT SIZE_BYTES BYTES_PER_SECOND REQUESTS_PER_SECOND FLUSH_MICROSECONDS");
    image_bytes = strtoull(words[2], nullptr, 10);
    byte_bucket.tokens_per_second = atof(words[3]);
    request_bucket.tokens_per_second = atof(words[4]);
    flush_seconds = atof(words[5]) / 1e6;
    prctl(PR_SET_TIMERSLACK, 1);

    image = mmap(nullptr, image_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (image == MAP_FAILED) err(1, "cannot allocate the image");
    madvise(image, image_bytes, MADV_HUGEPAGE);
    // The first touch of a page is slow on virtual machines, so it must not happen in a measurement.
    for (uint64_t at = 0; at < image_bytes; at += PAGE_BYTES) ((volatile char *)image)[at] = 0;
    // Write-back waits for this process, so its own allocations must not wait for write-back.
    prctl(PR_SET_IO_FLUSHER, 1, 0, 0, 0);

    if ((device = open("/dev/fuse", O_RDWR)) < 0) err(1, "cannot open /dev/fuse");
    char options[96];
    snprintf(options, sizeof options, "fd=%d,rootmode=40000,user_id=0,group_id=0", device);
    if (mount("rented-disk", words[1], "fuse", MS_NOSUID | MS_NODEV, options)) err(1, "cannot mount %s", words[1]);
    puts("ready");
    fflush(stdout);

    static uint64_t buffer[(REQUEST_BYTES_MAX + PAGE_BYTES) / sizeof(uint64_t)];
    for (;;) {
        if (read(device, buffer, sizeof buffer) > 0) serve((const void *)buffer);
        else if (errno == ENODEV) return 0;
        else if (errno != EINTR && errno != ENOENT) err(1, "cannot read from the kernel");
    }
}

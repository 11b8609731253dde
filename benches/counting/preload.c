// A library for LD_PRELOAD that makes the counts of a node repeatable.
//
// It slows the monotonic clock and all timeouts by the factor SLOWDOWN. Under valgrind a request takes as long as the
// node's shortest timers, so the machine's load would decide whether they fire. The slow clock also thins out idle work.
//
// It also counts the blocks that writes to files touch. The kernel's own count depends on the size of its folios and on
// the time of its write-backs.
//
// Two kinds of system calls are left out. A look at the clock enters the kernel only under valgrind. And tokio wakes
// its own poller for a new timer unless another one is due sooner, so the moment of a round would decide those calls.
//
// SIGUSR2 makes callgrind write the counts since the last signal. The file "counted" then gets the number of calls to
// leave out, and the disk bytes. The first signal starts the counting.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <limits.h>
#include <linux/futex.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

#define NANOS_PER_SECOND 1000000000L
#define BLOCK_BYTES 4096
#define FILES_MAX 1024
// Declares `next`, the C library's own function. The allocator calls some of them before any constructor has run.
#define NEXT(name) \
    static __typeof__(name) *next; \
    if (!next) next = dlsym(RTLD_NEXT, #name)

static atomic_long calls_left_out, disk_bytes;
static atomic_int poller_of_file[FILES_MAX];
static __thread __attribute__((tls_model("initial-exec"))) bool is_control, has_woken_itself;
static __thread __attribute__((tls_model("initial-exec"))) int own_poller = -1;

// The name of this function marks the profiles of the main thread and of the thread named "control".
__attribute__((noinline)) static void on_control_thread(void) { __asm__ volatile(""); }

// Turns a duration, or a time of the slow clock, into a real one.
static struct timespec stretched(const struct timespec *time) {
    if (time->tv_sec > INT_MAX) return *time;
    long nanos = time->tv_nsec * SLOWDOWN;
    return (struct timespec){time->tv_sec * SLOWDOWN + nanos / NANOS_PER_SECOND, nanos % NANOS_PER_SECOND};
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    NEXT(clock_gettime);
    int result = next(clock, time);
    if (is_control) on_control_thread();
    calls_left_out += !is_control;
    if (result == 0 && (clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_COARSE || clock == CLOCK_BOOTTIME)) {
        long nanos = (time->tv_sec * NANOS_PER_SECOND + time->tv_nsec) / SLOWDOWN;
        *time = (struct timespec){nanos / NANOS_PER_SECOND, nanos % NANOS_PER_SECOND};
    }
    return result;
}

int epoll_wait(int poller, struct epoll_event *events, int count, int timeout_ms) {
    NEXT(epoll_wait);
    if (timeout_ms > 0 && timeout_ms < INT_MAX / SLOWDOWN) timeout_ms *= SLOWDOWN;
    own_poller = poller;
    int ready = next(poller, events, count, timeout_ms);
    // The thread's own wake-up was the only event.
    calls_left_out += has_woken_itself && ready == 1;
    has_woken_itself = false;
    return ready;
}

int epoll_ctl(int poller, int operation, int file, struct epoll_event *event) {
    NEXT(epoll_ctl);
    if (file >= 0 && file < FILES_MAX) poller_of_file[file] = operation == EPOLL_CTL_DEL ? 0 : poller;
    return next(poller, operation, file, event);
}

// A write of eight bytes to an eventfd wakes its poller.
ssize_t write(int file, const void *bytes, size_t length) {
    NEXT(write);
    if (!is_control && length == 8 && file >= 0 && file < FILES_MAX && poller_of_file[file] == own_poller) {
        has_woken_itself = true;
        calls_left_out++;
    }
    return next(file, bytes, length);
}

// An interrupted sleep begins again, because `rest` stays as it is.
int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *rest) {
    NEXT(clock_nanosleep);
    struct timespec real = stretched(time);
    (void)rest;
    return next(clock, flags, &real, nullptr);
}

int nanosleep(const struct timespec *time, struct timespec *rest) {
    NEXT(nanosleep);
    struct timespec real = stretched(time);
    (void)rest;
    return next(&real, nullptr);
}

// Rust's locks and condition variables wait through this function.
long syscall(long number, ...) {
    NEXT(syscall);
    long word[6];
    va_list list;
    va_start(list, number);
    for (int index = 0; index < 6; index++) word[index] = va_arg(list, long);
    va_end(list);
    struct timespec real;
    int operation = word[1] & ~FUTEX_PRIVATE_FLAG;
    if (number == SYS_futex && (operation == FUTEX_WAIT || operation == FUTEX_WAIT_BITSET) && word[3]) {
        real = stretched((const struct timespec *)word[3]);
        word[3] = (long)&real;
    }
    return next(number, word[0], word[1], word[2], word[3], word[4], word[5]);
}

static ssize_t count_blocks(off64_t position, ssize_t written) {
    if (written > 0) disk_bytes += ((position + written - 1) / BLOCK_BYTES - position / BLOCK_BYTES + 1) * BLOCK_BYTES;
    return written;
}

ssize_t pwrite64(int file, const void *bytes, size_t length, off64_t position) {
    NEXT(pwrite64);
    return count_blocks(position, next(file, bytes, length, position));
}

ssize_t pwritev64(int file, const struct iovec *slices, int count, off64_t position) {
    NEXT(pwritev64);
    return count_blocks(position, next(file, slices, count, position));
}

ssize_t pwritev64v2(int file, const struct iovec *slices, int count, off64_t position, int flags) {
    NEXT(pwritev64v2);
    return count_blocks(position, next(file, slices, count, position, flags));
}

// Rust's threads name themselves.
int pthread_setname_np(pthread_t thread, const char *name) {
    NEXT(pthread_setname_np);
    is_control = strcmp(name, "control") == 0;
    return next(thread, name);
}

static sigset_t signals;

// Callgrind cannot start inside a signal handler, so a thread waits for the signal.
static void *write_counts(void *unused) {
    for (int number; sigwait(&signals, &number) == 0;) {
        long calls = atomic_exchange(&calls_left_out, 0), bytes = atomic_exchange(&disk_bytes, 0);
        CALLGRIND_START_INSTRUMENTATION;
        // CALLGRIND_DUMP_STATS would write only the counts of this thread.
        VALGRIND_MONITOR_COMMAND("dump");
        FILE *note = fopen("counted", "w");
        if (!note) abort();
        fprintf(note, "%ld %ld\n", calls, bytes);
        fclose(note);
    }
    return unused;
}

__attribute__((constructor)) static void listen_for_signal(void) {
    pthread_t thread;
    is_control = true;
    sigaddset(&signals, SIGUSR2);
    pthread_sigmask(SIG_BLOCK, &signals, nullptr);
    pthread_create(&thread, nullptr, write_counts, nullptr);
}

/*
 * A library for LD_PRELOAD that makes every fsync and fdatasync take at least 10 ms, as on a busy network
 * disk. Calls of different threads overlap.
 *
 * If SLOW_DISK_COUNTS names a file of 16 bytes, the library counts the calls in it, in native byte order:
 *
 *   | calls of all threads: int64 | calls of the main thread: int64 |
 */

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

enum { SYNC_NS = 10 * 1000 * 1000, SECOND_NS = 1000 * 1000 * 1000 };

struct counts {
    _Atomic int64_t all_threads;
    _Atomic int64_t main_thread;
};

static struct counts *counts;
static int (*real_fsync)(int), (*real_fdatasync)(int);

__attribute__((constructor)) static void load(void) {
    real_fsync = dlsym(RTLD_NEXT, "fsync");
    real_fdatasync = dlsym(RTLD_NEXT, "fdatasync");
    const char *path = getenv("SLOW_DISK_COUNTS");
    if (path == NULL)
        return;
    int fd = open(path, O_RDWR | O_CLOEXEC);
    counts = mmap(NULL, sizeof *counts, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (counts == MAP_FAILED) {
        perror(path);
        exit(1);
    }
    close(fd);
}

static int sync_slowly(int (*real)(int), int fd) {
    struct timespec end;
    clock_gettime(CLOCK_MONOTONIC, &end);
    end.tv_sec += (end.tv_nsec + SYNC_NS) / SECOND_NS;
    end.tv_nsec = (end.tv_nsec + SYNC_NS) % SECOND_NS;
    if (counts != NULL) {
        counts->all_threads++;
        if (gettid() == getpid())
            counts->main_thread++;
    }
    int result = real(fd);
    /* clock_nanosleep returns its error, so errno stays that of the sync. */
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR)
        continue;
    return result;
}

int fsync(int fd) {
    return sync_slowly(real_fsync, fd);
}

int fdatasync(int fd) {
    return sync_slowly(real_fdatasync, fd);
}

/* Each page counts as cached, so reads wait for the disk in the thread that asks. */
#include "ks_system.h"

#if KS_PORTABLE

#include <limits.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#ifdef __APPLE__
#define st_ctim st_ctimespec
#endif

int64_t ks_file_open_cached(const char *path, int flags) {
    int fd;
    do
        fd = open(path, flags);
    while (fd < 0 && errno == EINTR);
    return fd < 0 ? -errno : fd;
}

int64_t ks_missing_pages(int, int64_t, int64_t) {
    return 0;
}

int ks_file_status(int fd, struct stat *status) {
    return fstat(fd, status);
}

int64_t ks_file_inode(int fd, const char *path) {
    struct stat status;
    return (*path ? stat(path, &status) : fstat(fd, &status)) != 0 ? -errno
                                                                   : (int64_t)(status.st_ino & INT64_MAX);
}

int64_t ks_file_changed_ns(int fd, const char *path) {
    struct stat status;
    if ((*path ? stat(path, &status) : fstat(fd, &status)) != 0)
        return 0;
    return (int64_t)status.st_ctim.tv_sec * 1000000000 + status.st_ctim.tv_nsec;
}

ssize_t ks_read_cached(int fd, uint8_t *data, size_t size, int64_t position) {
    return pread(fd, data, size, position);
}

ssize_t ks_send_slice(int, int, int64_t, size_t) {
    errno = ENOSYS;
    return -1;
}

/* On macOS only F_FULLFSYNC empties the drive's cache. It is slow, so the directories of fixtures go without
 * (`memory_directory.py`). */
static int sync_once(int fd) {
#ifdef F_FULLFSYNC
    char path[PATH_MAX];
    if (fcntl(fd, F_GETPATH, path) != 0 || strstr(path, "/kstore-memory-") == nullptr) {
        if (fcntl(fd, F_FULLFSYNC) == 0)
            return 0;
        if (errno != ENOTSUP && errno != ENOTTY && errno != EINVAL)
            return -1;
    }
#endif
    return fsync(fd);
}

int64_t ks_file_sync(int fd) {
    while (sync_once(fd) != 0)
        if (errno != EINTR)
            return -errno;
    return KS_OK;
}

int64_t ks_file_preallocate(int, int64_t) {
    return KS_OK;
}

/* POSIX has no wait for a word that outlives a killed process, so the caller looks again after a short pause.
 */
void ks_wait_while(int32_t *, int32_t, int64_t timeout_ns) {
    enum { PAUSE_NS = 100000 };
    nanosleep(&(struct timespec){.tv_nsec = timeout_ns < PAUSE_NS ? timeout_ns : PAUSE_NS}, nullptr);
}

void ks_wake_all(int32_t *) {
}

int64_t ks_file_write_back(int, int64_t, int64_t, bool) {
    return -ENOSYS;
}

#endif

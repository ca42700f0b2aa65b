#include "ks_system.h"

#if !KS_PORTABLE

#include <linux/futex.h>
#include <sys/sendfile.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/vfs.h>
#include <time.h>
#include <unistd.h>

/* openat2(2), which the C library and older kernel headers lack. */
#ifndef SYS_openat2
#define SYS_openat2 437
#endif
struct how_to_open {
    uint64_t flags;
    uint64_t mode;
    uint64_t resolve;
};
enum { RESOLVE_IN_CACHE = 0x20 }; /* RESOLVE_CACHED of linux/openat2.h */

int64_t ks_file_open_cached(const char *path, int flags) {
    struct how_to_open how = {(uint64_t)flags, 0, RESOLVE_IN_CACHE};
    long fd;
    do
        fd = syscall(SYS_openat2, AT_FDCWD, path, &how, sizeof how);
    while (fd < 0 && errno == EINTR);
    if (fd >= 0)
        return fd;
    switch (errno) {
    case EAGAIN:
    case ENOSYS: /* a kernel before 5.6 */
    case EINVAL: /* before 5.12 */
    case EPERM:  /* a container that knows only older calls */
        return KS_ENOTCACHED;
    default:
        return -errno;
    }
}

/* cachestat(2), as openat2 above. */
#ifndef SYS_cachestat
#define SYS_cachestat 451
#endif
struct cached_range {
    uint64_t position;
    uint64_t size;
};
enum { OVERLAYFS = 0x794c7630 };
struct cached_pages {
    uint64_t present;
    uint64_t others[4]; /* dirty, being written, evicted, evicted lately */
};

/* Asking with RWF_NOWAIT alone would have the kernel begin to read the pages, which may wait for room in
 * the disk's queue. */
int64_t ks_missing_pages(int fd, int64_t position, int64_t size) {
    int64_t page = sysconf(_SC_PAGESIZE);
    int64_t pages = (position + size - 1) / page - position / page + 1;
    struct cached_range range = {(uint64_t)position, (uint64_t)size};
    struct cached_pages found;
    struct statfs system;
    if (syscall(SYS_cachestat, fd, &range, &found, 0) != 0)
        return -1;
    int64_t missing = pages - (int64_t)found.present;
    /* The pages of an overlay belong to files below it. */
    if (missing > 0 && fstatfs(fd, &system) == 0 && system.f_type == OVERLAYFS)
        return -1;
    return missing;
}

/* fstat(2) by its number: as a function it would tie a wheel to glibc 2.33. The kernel's struct is the
 * same on 64-bit systems. */
int ks_file_status(int fd, struct stat *status) {
    static_assert(sizeof(long) == 8, "the struct of a 32-bit kernel differs");
    return (int)syscall(SYS_fstat, fd, status);
}

/* statx(2), as openat2 above. */
struct extended_status {
    uint64_t before[4];
    uint64_t inode;
    uint64_t after[27];
};
enum { ONLY_INODE = 0x100 }; /* STATX_INO */

int64_t ks_file_inode(int fd, const char *path) {
    struct stat status;
#ifdef SYS_statx
    /* After a question for its times, the next write would have to update the inode (Linux 6.13). */
    struct extended_status found;
    if (syscall(SYS_statx, fd, path, AT_EMPTY_PATH, ONLY_INODE, &found) == 0)
        return (int64_t)(found.inode & INT64_MAX);
#endif
    if (syscall(SYS_newfstatat, fd, path, &status, AT_EMPTY_PATH) != 0)
        return -errno;
    return (int64_t)(status.st_ino & INT64_MAX);
}

int64_t ks_file_changed_ns(int fd, const char *path) {
    struct stat status;
    if (syscall(SYS_newfstatat, fd, path, &status, AT_EMPTY_PATH) != 0)
        return 0;
    return (int64_t)status.st_ctim.tv_sec * 1000000000 + status.st_ctim.tv_nsec;
}

ssize_t ks_read_cached(int fd, uint8_t *data, size_t size, int64_t position) {
    struct iovec vector = {data, size};
    return preadv2(fd, &vector, 1, position, RWF_NOWAIT);
}

ssize_t ks_send_slice(int socket, int fd, int64_t position, size_t size) {
    off_t offset = position;
    return sendfile(socket, fd, &offset, size);
}

int64_t ks_file_sync(int fd) {
    int status;
    do
        status = fdatasync(fd);
    while (status < 0 && errno == EINTR);
    return status == 0 ? KS_OK : -errno;
}

int64_t ks_file_preallocate(int fd, int64_t size) {
    while (fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, size) != 0)
        if (errno != EINTR)
            return errno == EOPNOTSUPP || errno == ENOSYS ? KS_OK : -errno;
    return KS_OK;
}

void ks_wait_while(int32_t *word, int32_t value, int64_t timeout_ns) {
    syscall(SYS_futex, word, FUTEX_WAIT, value, &(struct timespec){.tv_nsec = timeout_ns});
}

void ks_wake_all(int32_t *word) {
    syscall(SYS_futex, word, FUTEX_WAKE, INT32_MAX);
}

int64_t ks_file_write_back(int fd, int64_t position, int64_t size, bool wait) {
    while (sync_file_range(fd, position, size, wait ? SYNC_FILE_RANGE_WAIT_AFTER : SYNC_FILE_RANGE_WRITE) !=
           0)
        if (errno != EINTR)
            return -errno;
    return KS_OK;
}

#endif

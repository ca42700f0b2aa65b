#include "ks_file.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ks_system_reads.h"

int64_t ks_file_truncate(int fd, int64_t size) {
    while (ftruncate(fd, size) != 0)
        if (errno != EINTR)
            return -errno;
    return KS_OK;
}

bool ks_file_is_removed(int fd) {
    struct stat status;
    return ks_file_status(fd, &status) == 0 && status.st_nlink == 0;
}

int64_t ks_file_append(int fd, const uint8_t *data, size_t size, int64_t position) {
    size_t done = 0;
    while (done < size) {
        ssize_t n = pwrite(fd, data + done, size - done, position + (int64_t)done);
        if (KS_LIKELY(n > 0)) {
            done += (size_t)n;
        } else if (n == 0 || errno != EINTR) {
            int64_t failure = n == 0 ? -ENOSPC : -errno;
            /* If even this fails, the next append overwrites the rest and recovery cuts it as a torn tail. */
            (void)ks_file_truncate(fd, position);
            return failure;
        }
    }
    return (int64_t)size;
}

/* Devices of file systems that bypass the page cache. Written at the start of a broker only. */
enum { MAX_UNCACHED = 64 };
struct ks_uncached {
    dev_t devices[MAX_UNCACHED];
    int count;
};
static struct ks_uncached own_uncached;
static struct ks_uncached *uncached = &own_uncached;

struct ks_uncached *ks_file_uncached() {
    return uncached;
}

void ks_file_use_uncached(struct ks_uncached *list) {
    uncached = list;
}

static bool is_uncached(int fd) {
    struct stat status;
    if (uncached->count == 0 || ks_file_status(fd, &status) != 0)
        return false;
    for (int i = 0; i < uncached->count; i++)
        if (uncached->devices[i] == status.st_dev)
            return true;
    return false;
}

int64_t ks_file_check_cache(int fd) {
    uint8_t byte;
    struct stat status;
    /* Twice, because a page may be dropped in between. */
    for (int i = 0; i < 2; i++) {
        int64_t count = ks_file_read(fd, &byte, 1, 0, true);
        if (count < 0)
            return count;
        if (ks_file_status(fd, &status) != 0)
            return -errno;
        if (status.st_size == 0 || ks_missing_pages(fd, 0, 1) <= 0)
            return 0;
    }
    if (!is_uncached(fd) && uncached->count < MAX_UNCACHED)
        uncached->devices[uncached->count++] = status.st_dev;
    return 1;
}

int64_t ks_file_read(int fd, uint8_t *data, size_t size, int64_t position, bool wait) {
    size_t done = 0;
    if (!wait && size > 0 && ks_missing_pages(fd, position, (int64_t)size) > 0) {
        if (!is_uncached(fd))
            return KS_ENOTCACHED;
        wait = true;
    }
    while (done < size) {
        int64_t at = position + (int64_t)done;
        ssize_t n = (wait ? ks_read_unlocked : ks_read_cached)(fd, data + done, size - done, at);
        if (n > 0)
            done += (size_t)n;
        else if (n == 0)
            break;
        else if (!wait && errno == EAGAIN)
            return KS_ENOTCACHED;
        else if (!wait && errno == EOPNOTSUPP)
            wait = true;
        else if (errno != EINTR)
            return -errno;
    }
    return (int64_t)done;
}

/* Replaces sendfile with a copy through a buffer. */
static ssize_t copy_to_socket(int socket, int fd, off_t position, size_t size) {
    uint8_t buffer[64 * 1024];
    ssize_t n = pread(fd, buffer, size < sizeof buffer ? size : sizeof buffer, position);
    return n > 0 ? send(socket, buffer, (size_t)n, MSG_DONTWAIT | KS_NO_SIGNAL) : n;
}

int64_t ks_file_send(int socket, int fd, int64_t position, int64_t size) {
    int64_t sent = 0;
    while (sent < size) {
        ssize_t n = ks_send_slice(socket, fd, position + sent, (size_t)(size - sent));
        if (n < 0 && (errno == EINVAL || errno == ENOSYS || errno == EOPNOTSUPP))
            n = copy_to_socket(socket, fd, (off_t)(position + sent), (size_t)(size - sent));
        if (n > 0) {
            sent += n;
        } else if (n == 0) {
            return sent > 0 ? sent : KS_ETRUNCATED;
        } else if (errno == EAGAIN) {
            break;
        } else if (errno != EINTR) {
            /* Report the bytes that were sent; the next call gets the error again. */
            return sent > 0 ? sent : -errno;
        }
    }
    return sent;
}

static int64_t probe(int fd, int64_t position) {
    uint8_t byte;
    for (;;) {
        ssize_t n = ks_read_cached(fd, &byte, 1, position);
        if (n >= 0)
            return 1;
        if (errno == EAGAIN)
            return 0;
        if (errno != EINTR)
            return -errno;
    }
}

int64_t ks_file_is_cached(int fd, int64_t position, int64_t size) {
    if (size <= 0)
        return 1;
    int64_t missing = ks_missing_pages(fd, position, size);
    if (missing > 0)
        return is_uncached(fd);
    for (int64_t at = 0; missing < 0 && at < size; at += KS_CACHE_PROBE_STEP) {
        int64_t cached = probe(fd, position + at);
        if (cached != 1)
            return cached;
    }
    return probe(fd, position + size - 1);
}

/* Not the link count of fstat, because a question for its times makes the next write update the inode. */
bool ks_file_is_missing(const char *path) {
    return access(path, F_OK) != 0 && errno == ENOENT;
}

void ks_file_warm_end(int fd, int64_t size) {
    uint8_t byte;
    (void)ks_file_read(fd, &byte, 1, size - 1, true);
    /* An append changes the inode, and ext4 reads its block for that. So does a change of the access time. */
    (void)futimens(fd, (struct timespec[]){{.tv_nsec = UTIME_NOW}, {.tv_nsec = UTIME_OMIT}});
}

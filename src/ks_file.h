/* Files of a log: whole writes, whole reads, and slices sent to a socket. All retry EINTR. */
#ifndef KS_FILE_H
#define KS_FILE_H

#include <stddef.h>
#include <stdint.h>

#include "ks_base.h"

/* Notes the file system of `fd` as one that bypasses the page cache if a page that was just read from it is
 * not there (FUSE with direct_io, ZFS). Its files are then read directly, since no thread could bring them
 * into the cache. 1 if it is one, 0 if not, or -errno. */
int64_t ks_file_check_cache(int fd);

/* Each module has its own copy of this library, and so its own list of those file systems. A module that
 * reads without `wait` has to use the list of the module that calls ks_file_check_cache. */
struct ks_uncached;
struct ks_uncached *ks_file_uncached();
void ks_file_use_uncached(struct ks_uncached *list);

/* Writes all of it at `position`. On failure the file is cut back to `position` (half a batch must not stay
 * behind on a full disk) and -errno returned; else `size`. */
int64_t ks_file_append(int fd, const uint8_t *data, size_t size, int64_t position);

/* Reads until `size` bytes have come or the file ends. The bytes read, or -errno. Without `wait`
 * KS_ENOTCACHED when some of them are not in the page cache; a file system that cannot tell (EOPNOTSUPP)
 * waits. */
int64_t ks_file_read(int fd, uint8_t *data, size_t size, int64_t position, bool wait);

/* Sends until `size` bytes have gone or the socket would block, by way of memory where the file system
 * refuses sendfile. The bytes sent (0 when it would block at once), or -errno; KS_ETRUNCATED when the file
 * ends before the slice does. */
int64_t ks_file_send(int socket, int fd, int64_t position, int64_t size);

/* 1 when the range is in the page cache, 0 when a page is not, -errno (EOPNOTSUPP on file systems that cannot
 * tell). From 6.5 on the kernel says how many of its pages are there, and reading its last byte tells that
 * they are not still on their way from the disk; before, one byte in every KS_CACHE_PROBE_STEP is read. */
enum { KS_CACHE_PROBE_STEP = 128 * 1024 };
int64_t ks_file_is_cached(int fd, int64_t position, int64_t size);

/* True if nothing has this name. */
bool ks_file_is_missing(const char *path);

/* True if the open file has no name any more. */
bool ks_file_is_removed(int fd);

/* Brings the last page and the inode of a file with `size` bytes into memory. */
void ks_file_warm_end(int fd, int64_t size);

int64_t ks_file_truncate(int fd, int64_t size);

#endif

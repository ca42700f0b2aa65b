/* Reads that wait for the disk without the lock of their file, which each append needs. An ordinary read
 * holds that lock on XFS, but a page fault does not. Functions return -errno if they fail, and -ENOSYS in the
 * portable build. */
#ifndef KS_SYSTEM_READS_H
#define KS_SYSTEM_READS_H

#include "ks_system.h"

/* A chunk is an aligned part of a file with the size of a huge page. */
enum { KS_CHUNK_BYTES = 2 << 20 };

/* Replaces pread, and fails like it. */
ssize_t ks_read_unlocked(int fd, uint8_t *data, size_t size, int64_t position);

/* False if it is known that no page of the chunk with this number is in the page cache. */
bool ks_has_cached_pages(int fd, int64_t chunk);

/* Brings a range within one chunk into the page cache, without a copy.
 * A whole chunk becomes one huge page if possible, which takes a fraction of the CPU time. */
int64_t ks_load_pages(int fd, int64_t position, int64_t size);

/* Lets the kernel forget that the cached pages of an aligned range within one chunk were used, so that it
 * evicts them before pages that are in use. It reads nothing from the disk. */
int64_t ks_demote_pages(int fd, int64_t position, int64_t size);

/* Sets a byte for each chunk of a file of `size` bytes: 1 if the page in its middle is not cached. */
int64_t ks_find_cold_chunks(int fd, int64_t size, uint8_t *is_cold);

#endif

#include "ks_system_reads.h"

#include <unistd.h>

#if !KS_PORTABLE

#include <linux/futex.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <sys/vfs.h>

#ifndef MADV_COLD
#define MADV_COLD 20
#endif
enum {
    XFS = 0x58465342,
    MAX_CHUNK_PAGES = KS_CHUNK_BYTES / 4096,
    /* A fault maps the cached pages in so many bytes around it. */
    FAULT_AROUND_BYTES = 64 << 10,
    /* The kernel shortens the advice to read to the disk's read-ahead, which is this by default. */
    ADVICE_BYTES = 128 << 10,
    PLAIN_READS = 64,
};

static int64_t smaller(int64_t one, int64_t other) {
    return one < other ? one : other;
}

/* Faults in this mapping start no read-ahead, and do not count as uses of their pages. */
static uint8_t *map(int fd, int64_t position, int64_t size) {
    uint8_t *memory = mmap(nullptr, (size_t)size, PROT_READ, MAP_SHARED, fd, position);
    if (memory == MAP_FAILED)
        return nullptr;
    (void)madvise(memory, (size_t)size, MADV_RANDOM);
    return memory;
}

/* Loads a mapped page. This futex call only makes the kernel read the page's first word, so a bad sector or a
 * truncated file gives an error instead of SIGBUS. MADV_POPULATE_READ would count as a use of the page. */
static bool touch(uint8_t *page) {
    return syscall(SYS_futex, page, FUTEX_CMP_REQUEUE_PRIVATE, 0, 0L, page, 0) >= 0 || errno == EAGAIN;
}

/* The position of the first page of a mapping that is not known to be cached, from `start` on. `size` if
 * there is none. */
static int64_t first_missing(uint8_t *memory, int64_t start, int64_t size) {
    unsigned char cached[MAX_CHUNK_PAGES];
    int64_t page = sysconf(_SC_PAGESIZE);
    if (start < size && mincore(memory + start, (size_t)(size - start), cached) != 0)
        return start;
    for (int64_t number = 0; start + number * page < size; number++)
        if (!(cached[number] & 1))
            return start + number * page;
    return size;
}

/* It opens the file again, because the next read through the same descriptor would continue the read-ahead,
 * and that read is the event loop's. */
static void load_huge_page(int fd, int64_t position) {
    char path[32];
    snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    int own = open(path, O_RDONLY | O_CLOEXEC);
    if (own < 0)
        return;
    uint8_t *memory = map(own, position, KS_CHUNK_BYTES);
    close(own);
    if (memory == nullptr)
        return;
    if (madvise(memory, KS_CHUNK_BYTES, MADV_HUGEPAGE) == 0)
        (void)touch(memory);
    munmap(memory, KS_CHUNK_BYTES);
}

static bool is_xfs(int fd) {
    struct statfs system;
    return fstatfs(fd, &system) == 0 && system.f_type == XFS;
}

/* A read without a copy. Its read-ahead uses larger pages than POSIX_FADV_WILLNEED, for half of the CPU time.
 */
static bool read_and_discard(int fd, int64_t position, int64_t size) {
    int sink = open("/dev/null", O_WRONLY | O_CLOEXEC);
    if (sink < 0)
        return false;
    ssize_t count = ks_send_slice(sink, fd, position, (size_t)size);
    close(sink);
    return count == size;
}

int64_t ks_load_pages(int fd, int64_t position, int64_t size) {
    if (position < 0 || size <= 0 || size > KS_CHUNK_BYTES - position % KS_CHUNK_BYTES)
        return -EINVAL;
    if (size < KS_CHUNK_BYTES && !is_xfs(fd) && read_and_discard(fd, position, size))
        return KS_OK;
    int64_t page = sysconf(_SC_PAGESIZE), skipped = position % page;
    position -= skipped;
    size += skipped;
    uint8_t *memory = map(fd, position, size);
    if (memory == nullptr)
        return -errno;
    int64_t at = first_missing(memory, 0, size);
    /* With larger pages, a huge page is far larger than a chunk. */
    if (at == 0 && size == KS_CHUNK_BYTES && page == KS_CHUNK_BYTES / MAX_CHUNK_PAGES) {
        load_huge_page(fd, position);
        at = first_missing(memory, 0, size);
    }
    for (int64_t next = at; next < size; next += ADVICE_BYTES)
        (void)posix_fadvise(fd, position + next, smaller(ADVICE_BYTES, size - next), POSIX_FADV_WILLNEED);
    while (at < size && touch(memory + at))
        at = first_missing(memory, at + page, size);
    munmap(memory, (size_t)size);
    return at < size ? -EIO : KS_OK;
}

int64_t ks_demote_pages(int fd, int64_t position, int64_t size) {
    unsigned char cached[MAX_CHUNK_PAGES];
    int64_t page = sysconf(_SC_PAGESIZE);
    if (size <= 0 || size > KS_CHUNK_BYTES)
        return -EINVAL;
    uint8_t *memory = map(fd, position, size);
    if (memory == nullptr)
        return -errno;
    /* The advice applies only to pages that are mapped. */
    if (mincore(memory, (size_t)size, cached) == 0)
        for (int64_t at = 0; at < size; at += FAULT_AROUND_BYTES)
            if (cached[at / page] & 1)
                (void)touch(memory + at);
    int64_t status = madvise(memory, (size_t)size, MADV_COLD) == 0 ? KS_OK : -errno;
    munmap(memory, (size_t)size);
    return status;
}

int64_t ks_find_cold_chunks(int fd, int64_t size, uint8_t *is_cold) {
    int64_t page = sysconf(_SC_PAGESIZE);
    uint8_t *memory = map(fd, 0, size);
    if (memory == nullptr)
        return -errno;
    for (int64_t at = 0; at < size; at += KS_CHUNK_BYTES) {
        int64_t middle = at + smaller(KS_CHUNK_BYTES, size - at) / 2;
        *is_cold++ = first_missing(memory + middle / page * page, 0, 1) == 0;
    }
    munmap(memory, (size_t)size);
    return KS_OK;
}

ssize_t ks_read_unlocked(int fd, uint8_t *data, size_t size, int64_t position) {
    /* A file on tmpfs or an overlay would otherwise need two calls for each read. The first call is tried
     * again now and then, because the descriptor may belong to another file by then. */
    static thread_local int unsupported_fd, plain_reads;
    if (fd == unsupported_fd && plain_reads > 0) {
        plain_reads--;
        return pread(fd, data, size, position);
    }
    ssize_t count = ks_read_cached(fd, data, size, position);
    if (count > 0)
        return count;
    if (count < 0 && errno == EAGAIN) {
        if (is_xfs(fd)) {
            size = (size_t)smaller((int64_t)size, KS_CHUNK_BYTES - position % KS_CHUNK_BYTES);
            (void)ks_load_pages(fd, position, (int64_t)size);
        }
    } else if (count < 0) {
        unsupported_fd = fd;
        plain_reads = PLAIN_READS;
    }
    /* This also confirms the end of the file, which Linux 5.9 and 5.10 may report too early (readv(2)). */
    return pread(fd, data, size, position);
}

/* True if the kernel does not tell, so that the scrub drops the pages. */
bool ks_has_cached_pages(int fd, int64_t chunk) {
    unsigned char cached[MAX_CHUNK_PAGES] = {0}, any = 0;
    uint8_t *memory = map(fd, chunk * KS_CHUNK_BYTES, KS_CHUNK_BYTES);
    if (memory == nullptr)
        return true;
    any = mincore(memory, KS_CHUNK_BYTES, cached) != 0;
    for (size_t number = 0; number < sizeof cached; number++)
        any |= cached[number];
    munmap(memory, KS_CHUNK_BYTES);
    return any & 1;
}

#else

ssize_t ks_read_unlocked(int fd, uint8_t *data, size_t size, int64_t position) {
    return pread(fd, data, size, position);
}

bool ks_has_cached_pages(int, int64_t) {
    return false;
}

int64_t ks_load_pages(int, int64_t, int64_t) {
    return -ENOSYS;
}

int64_t ks_demote_pages(int, int64_t, int64_t) {
    return -ENOSYS;
}

int64_t ks_find_cold_chunks(int, int64_t, uint8_t *) {
    return -ENOSYS;
}

#endif

/* All that C and Cython need beyond POSIX. KS_PORTABLE chooses `ks_system_posix.c` in place of
 * `ks_system_linux.c`. The layer's part for Python is `kstore/_native/system`. */
#ifndef KS_SYSTEM_H
#define KS_SYSTEM_H

#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>

#include "ks_base.h"

#ifndef KS_PORTABLE
#define KS_PORTABLE 0
#endif

#if !KS_PORTABLE

#include <sys/auxv.h>
#include <sys/epoll.h>
#include <sys/inotify.h>
#include <sys/mman.h>

#define KS_SEND_MORE MSG_MORE
#define KS_HAS_ARM_CRC (getauxval(AT_HWCAP) & HWCAP_CRC32) /* reads memory, without a system call */
#define ks_prefer_large_pages(memory, size) madvise(memory, size, MADV_HUGEPAGE)

typedef struct epoll_event ks_event;
enum { KS_ADD = EPOLL_CTL_ADD, KS_CHANGE = EPOLL_CTL_MOD, KS_REMOVE = EPOLL_CTL_DEL };
enum { KS_READABLE = EPOLLIN, KS_WRITABLE = EPOLLOUT, KS_BROKEN = EPOLLERR | EPOLLHUP };
#define ks_poller_open() epoll_create1(EPOLL_CLOEXEC)
#define ks_poller_control epoll_ctl
#define ks_poller_wait epoll_wait

#define ks_watches_open() inotify_init1(IN_CLOEXEC)
#define ks_watch_once(fd, path)                                                                              \
    inotify_add_watch(fd, path,                                                                              \
                      IN_MODIFY | IN_CREATE | IN_MOVED_TO | IN_MOVE_SELF | IN_DELETE_SELF | IN_ONESHOT)

#else

#define KS_SEND_MORE 0
#ifdef __ARM_FEATURE_CRC32
#define KS_HAS_ARM_CRC true
#else
#define KS_HAS_ARM_CRC false
#endif
#define ks_prefer_large_pages(memory, size) ((void)0)

/* Without a poller the event loop watches the sockets. Without watches readers poll. */
typedef struct {
    uint32_t events;
    struct {
        int fd;
    } data;
} ks_event;
enum { KS_ADD, KS_CHANGE, KS_REMOVE };
enum { KS_READABLE = 1, KS_WRITABLE = 2, KS_BROKEN = 4 };
#define KS_NO_SUCH_CALL (errno = ENOSYS, -1)
#define ks_poller_open() KS_NO_SUCH_CALL
#define ks_poller_control(poller, operation, ...) ((void)(operation), KS_NO_SUCH_CALL)
#define ks_poller_wait(...) KS_NO_SUCH_CALL
#define ks_watches_open() KS_NO_SUCH_CALL
#define ks_watch_once(...) KS_NO_SUCH_CALL

#endif

/* Older SDKs of macOS hide these (fcntl.h of xnu-11417), and may lack the flag. Python ignores SIGPIPE. */
#if defined(__APPLE__) && !defined(F_OFD_SETLK)
#define F_OFD_SETLK 90
#define F_OFD_GETLK 92
#endif
#ifdef MSG_NOSIGNAL
#define KS_NO_SIGNAL MSG_NOSIGNAL
#else
#define KS_NO_SIGNAL 0
#endif

/* The clock of Python's time.monotonic. */
#ifdef CLOCK_UPTIME_RAW
#define KS_MONOTONIC CLOCK_UPTIME_RAW
#else
#define KS_MONOTONIC CLOCK_MONOTONIC
#endif

/* Opens a file that is there: the descriptor, -errno, or KS_ENOTCACHED when a directory or inode on the way
 * to it would have to be read from the disk; a kernel before 5.12 cannot tell and gets that answer always. */
int64_t ks_file_open_cached(const char *path, int flags);

/* fdatasync. A failed one is not repeated: the kernel may have dropped the pages. One that was interrupted
 * is. */
int64_t ks_file_sync(int fd);

/* Starts to write the dirty pages of a range, or with `wait` waits for the started ones. Size 0 means all.
 * Only a call that waits takes the report of a lost page from the next fsync. */
int64_t ks_file_write_back(int fd, int64_t position, int64_t size, bool wait);

/* Reserves blocks for `size` bytes without changing the file's length. File systems that cannot are forgiven.
 */
int64_t ks_file_preallocate(int fd, int64_t size);

/* The inode number of the file at the absolute `path`, or that of `fd` if the path is empty; or -errno. */
int64_t ks_file_inode(int fd, const char *path);

/* The ctime of a file that is named as for ks_file_inode, or 0. */
int64_t ks_file_changed_ns(int fd, const char *path);

/* Waits while a word in shared memory has `value`, at most until `ks_wake_all` or for `timeout_ns`, which is
 * below a second. It may return early. */
void ks_wait_while(int32_t *word, int32_t value, int64_t timeout_ns);
void ks_wake_all(int32_t *word);

/* These four are for `ks_file.c`. The last three fail like their system calls. */

/* How many pages of a range are not in the page cache; -1 where the kernel does not tell (before 6.5). */
int64_t ks_missing_pages(int fd, int64_t position, int64_t size);
int ks_file_status(int fd, struct stat *status);
ssize_t ks_read_cached(int fd, uint8_t *data, size_t size, int64_t position);
ssize_t ks_send_slice(int socket, int fd, int64_t position, size_t size);

#endif

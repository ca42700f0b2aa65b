/* Some rules of macOS for a process on Linux, as a preloaded library. `check.py` compiles it.
 *
 * - The system calls that only Linux has fail. epoll stays for uvloop, which has kqueue there.
 * - A flock and a byte lock of one file exclude each other, also on one descriptor.
 * - SO_REUSEADDR does not allow a second bind of an address.
 * - fcntl knows F_GETPATH and F_FULLFSYNC. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <netinet/in.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#define FAIL(call, error) \
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 1), BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | (error))
enum { OPENAT2 = 437, CACHESTAT = 451 };

__attribute__((constructor)) static void remove_calls(void) {
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        FAIL(OPENAT2, ENOSYS), FAIL(CACHESTAT, ENOSYS), FAIL(SYS_statx, ENOSYS), FAIL(SYS_preadv2, ENOSYS),
        FAIL(SYS_sendfile, ENOSYS), FAIL(SYS_fallocate, ENOSYS), FAIL(SYS_sync_file_range, ENOSYS),
        FAIL(SYS_fadvise64, ENOSYS), FAIL(SYS_inotify_init1, ENOSYS), FAIL(SYS_memfd_create, ENOSYS),
        FAIL(SYS_renameat2, ENOSYS), FAIL(SYS_getxattr, ENOTSUP), FAIL(SYS_fgetxattr, ENOTSUP),
        FAIL(SYS_setxattr, ENOTSUP), FAIL(SYS_fsetxattr, ENOTSUP),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog program = {sizeof rules / sizeof *rules, rules};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) != 0)
        abort();
}

/* A flock also takes a shared lock of this byte, so that byte locks can see it. */
static const off_t MARK = INT64_MAX - 1;

static int is_locked(int fd, off_t start, off_t length) {
    struct flock asked = {.l_type = F_WRLCK, .l_start = start, .l_len = length};
    return syscall(SYS_fcntl, fd, F_GETLK, &asked) == 0 && asked.l_type != F_UNLCK;
}

int flock(int fd, int operation) {
    struct flock mark = {.l_type = operation & LOCK_UN ? F_UNLCK : F_RDLCK, .l_start = MARK, .l_len = 1};
    if (mark.l_type != F_UNLCK && is_locked(fd, 0, MARK))
        return errno = EWOULDBLOCK, -1;
    if (((int (*)(int, int))dlsym(RTLD_NEXT, "flock"))(fd, operation) != 0)
        return -1;
    syscall(SYS_fcntl, fd, F_OFD_SETLK, &mark);
    return 0;
}

int fcntl(int fd, int command, ...) {
    va_list arguments;
    va_start(arguments, command);
    void *argument = va_arg(arguments, void *);
    va_end(arguments);
    if (command == F_FULLFSYNC)
        return fsync(fd);
    if (command == F_GETPATH) {
        char link[32];
        snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
        return readlink(link, memset(argument, 0, 1024), 1023) < 0 ? -1 : 0;
    }
    if ((command == F_SETLK || command == F_OFD_SETLK) && ((struct flock *)argument)->l_type != F_UNLCK) {
        struct flock found = {.l_type = F_WRLCK, .l_start = MARK, .l_len = 1};
        if (syscall(SYS_fcntl, fd, F_GETLK, &found) == 0 && found.l_type != F_UNLCK && found.l_start == MARK)
            return errno = EAGAIN, -1;
    }
    return (int)syscall(SYS_fcntl, fd, command, argument);
}
int fcntl64(int fd, int command, ...) __attribute__((alias("fcntl")));

/* It sees only the sockets of this process. */
int bind(int fd, __CONST_SOCKADDR_ARG wanted, socklen_t size) {
    int kind = wanted.__sockaddr__->sa_family;
    for (int other = 0; (kind == AF_INET || kind == AF_INET6) && wanted.__sockaddr_in__->sin_port && other < 1024; other++) {
        struct sockaddr_storage found = {0};
        socklen_t length = sizeof found;
        if (getsockname(other, (struct sockaddr *)&found, &length) == 0 && length == size &&
            memcmp(&found, wanted.__sockaddr__, size) == 0 && getpeername(other, (struct sockaddr *)&found, &length) != 0)
            return errno = EADDRINUSE, -1;
    }
    return (int)syscall(SYS_bind, fd, wanted.__sockaddr__, size);
}

/* Before the C library (LD_PRELOAD): calls `before_sync`, which a program may set, before each fsync and fdatasync. */
#define _GNU_SOURCE
#include <stddef.h>
#include <sys/syscall.h>
#include <unistd.h>

void (*before_sync)(int fd);

int fsync(int fd) {
    if (before_sync != NULL)
        before_sync(fd);
    return (int)syscall(SYS_fsync, fd);
}

int fdatasync(int fd) {
    if (before_sync != NULL)
        before_sync(fd);
    return (int)syscall(SYS_fdatasync, fd);
}

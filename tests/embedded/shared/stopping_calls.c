/* Before the C library (LD_PRELOAD): the process stops itself before and after each call that locks, creates or writes a
 * file, once `stopping_calls_arm` was called. The first write of a batch is short, so it also stops in the middle. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdbool.h>
#include <unistd.h>

static bool is_armed, is_rest;

void stopping_calls_arm(void) {
    is_armed = true;
}

static void stop(bool counts) {
    int error = errno;
    if (is_armed && counts)
        raise(SIGSTOP);
    errno = error;
}

#define REAL(type, name, ...) type (*real)(__VA_ARGS__) = (type(*)(__VA_ARGS__))dlsym(RTLD_NEXT, name)

int flock(int fd, int operation) {
    REAL(int, "flock", int, int);
    stop(true);
    return real(fd, operation);
}

#define OPEN_AS(function)                                                                                    \
    int function(const char *path, int flags, ...) {                                                         \
        va_list arguments;                                                                                   \
        va_start(arguments, flags);                                                                          \
        mode_t mode = va_arg(arguments, mode_t);                                                             \
        va_end(arguments);                                                                                   \
        REAL(int, #function, const char *, int, ...);                                                        \
        int fd = real(path, flags, mode);                                                                    \
        stop(flags & O_CREAT);                                                                               \
        return fd;                                                                                           \
    }
OPEN_AS(open)
OPEN_AS(open64)

#define PWRITE_AS(function)                                                                                  \
    ssize_t function(int fd, const void *data, size_t size, off_t position) {                                \
        REAL(ssize_t, #function, int, const void *, size_t, off_t);                                          \
        is_rest = is_armed && !is_rest;                                                                      \
        stop(is_rest);                                                                                       \
        ssize_t written = real(fd, data, is_rest ? size - 5 : size, position);                               \
        stop(true);                                                                                          \
        return written;                                                                                      \
    }
PWRITE_AS(pwrite)
PWRITE_AS(pwrite64)

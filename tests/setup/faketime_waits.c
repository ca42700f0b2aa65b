/* For `make test-later`: two waits that libfaketime gets wrong. This library is loaded before it. */
#define _GNU_SOURCE
#include <errno.h>
#include <pthread.h>
#include <sys/syscall.h>
#include <threads.h>
#include <unistd.h>

/* libfaketime corrects only the deadlines of pthread_cond_timedwait, so librdkafka would wait for days. */
int cnd_timedwait(cnd_t *condition, mtx_t *mutex, const struct timespec *deadline)
{
    int error = pthread_cond_timedwait((pthread_cond_t *)condition, (pthread_mutex_t *)mutex, deadline);
    return error == 0 ? thrd_success : error == ETIMEDOUT ? thrd_timedout : thrd_error;
}

/* libfaketime also shifts a deadline on the monotonic clock, which makes Python's time.sleep fail. */
int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *left)
{
    return syscall(SYS_clock_nanosleep, clock, flags, time, left) ? errno : 0;
}

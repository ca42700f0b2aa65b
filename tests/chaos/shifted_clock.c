/* Shifts the wall clock of a process by CLOCK_SHIFT_S seconds. It is loaded with LD_PRELOAD (preload.py). */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <semaphore.h>
#include <stdlib.h>
#include <time.h>

static int (*real_clock_gettime)(clockid_t, struct timespec *);
static long shift_s;

int clock_gettime(clockid_t clock, struct timespec *now)
{
    if (real_clock_gettime == NULL) {
        shift_s = atol(getenv("CLOCK_SHIFT_S"));
        real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    }
    int result = real_clock_gettime(clock, now);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE))
        now->tv_sec += shift_s;
    return result;
}

/* A Python that was built for an old glibc computes the deadlines of its locks from the shifted clock. */
int sem_timedwait(sem_t *semaphore, const struct timespec *deadline)
{
    int (*real_wait)(sem_t *, const struct timespec *) = dlsym(RTLD_NEXT, "sem_timedwait");
    struct timespec real_deadline = {deadline->tv_sec - shift_s, deadline->tv_nsec};
    return real_wait(semaphore, &real_deadline);
}

/* An LD_PRELOAD library that skews a node's wall clock: CLOCK_REALTIME is ahead by $CLOCK_FAULT_SECONDS. */
#include <dlfcn.h>
#include <stdlib.h>
#include <time.h>

int clock_gettime(clockid_t clock, struct timespec *now)
{
    int (*next)(clockid_t, struct timespec *) =
        (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    int rv = next(clock, now);
    const char *seconds = clock == CLOCK_REALTIME ? getenv("CLOCK_FAULT_SECONDS") : NULL;
    if (rv == 0 && seconds != NULL) {
        now->tv_sec += strtol(seconds, NULL, 10);
    }
    return rv;
}

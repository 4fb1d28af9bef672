/* An LD_PRELOAD library that makes a node fail inside a library call. $CRASH_FAULT is "HOW CALL".
 *
 * HOW is overflow (of the stack), exit, unhandled (a fault that no handler sees), or malloc (which fails,
 * followed by abort). CALL is fdatasync or accept4 on any thread but the main one, or listen. */
#include <dlfcn.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static volatile size_t huge = PTRDIFF_MAX;
static void *volatile allocated;

static size_t recurse(size_t depth)
{
    volatile char frame[256];
    frame[0] = 1;
    return depth < huge ? recurse(depth + 1) + (size_t)frame[0] : 0;
}

/* Returns the C library's function, unless the fault applies. */
static void *pass(const char *call)
{
    const char *fault = getenv("CRASH_FAULT");
    if (strstr(fault, call) != NULL && (gettid() != getpid() || strcmp(call, "listen") == 0)) {
        if (strstr(fault, "overflow") != NULL) {
            huge = recurse(0);
        } else if (strstr(fault, "exit") != NULL) {
            exit(0);
        } else if (strstr(fault, "unhandled") != NULL) {
            signal(SIGSEGV, SIG_DFL);
            raise(SIGSEGV);
        }
        allocated = malloc(huge);
        abort();
    }
    return dlsym(RTLD_NEXT, call);
}

int fdatasync(int fd)
{
    return ((int (*)(int))pass("fdatasync"))(fd);
}

int accept4(int fd, void *address, void *size, int flags);
int accept4(int fd, void *address, void *size, int flags)
{
    return ((int (*)(int, void *, void *, int))pass("accept4"))(fd, address, size, flags);
}

int listen(int fd, int backlog);
int listen(int fd, int backlog)
{
    return ((int (*)(int, int))pass("listen"))(fd, backlog);
}

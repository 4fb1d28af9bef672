#include "client/cli/topics/paced_output.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio_ext.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

enum { PIPE_MAX_BYTES = 1 << 20 /* Linux's default limit. */, FIRST_PAUSE_US = 50 };

void paced_output_close(struct paced_output *o)
{
    if (o->stream != NULL)
        fclose(o->stream);
    free(o->text);
}

FILE *paced_output_format(struct paced_output *o)
{
    if (o->stream == NULL && (o->stream = open_memstream(&o->text, &o->size)) == NULL)
        abort();
    fseek(o->stream, 0, SEEK_SET);
    return o->stream;
}

bool paced_output_fits_buffer(struct paced_output *o)
{
    size_t pending = __fpending(stdout);
    if (fflush(o->stream) != 0 || ferror(o->stream))
        abort();
    return pending > 0 && pending + o->size <= PIPE_BUF;
}

bool output_is_ready(int timeout_ms)
{
    struct pollfd out = {.fd = STDOUT_FILENO, .events = POLLOUT};
    return poll(&out, 1, timeout_ms) == 1;
}

/* Returns false if stdout is a pipe that may fill up within the next `size` bytes, and has unread ones. */
static bool pipe_has_space(size_t size)
{
    struct pollfd out = {.fd = STDOUT_FILENO};
    int capacity = fcntl(STDOUT_FILENO, F_GETPIPE_SZ), unread = 0;
    int wanted = size < PIPE_MAX_BYTES / 2 ? 2 * (int)size : PIPE_MAX_BYTES;
    if (capacity < 0 || poll(&out, 1, 0) == 1)
        return true;
    if (capacity < wanted && fcntl(STDOUT_FILENO, F_SETPIPE_SZ, wanted) > 0)
        capacity = wanted;
    /* A pipe allocates whole pages, which are at least half full on average, except at its ends. */
    return ioctl(STDOUT_FILENO, FIONREAD, &unread) != 0 || unread == 0 ||
           2 * (size_t)unread + size + 4 * (size_t)getpagesize() <= (size_t)capacity;
}

bool paced_output_await_space(struct paced_output *o, int timeout_ms)
{
    if (!output_is_ready(timeout_ms))
        return false;
    /* No event signals that a pipe has more than one free page. */
    for (int pause_us = FIRST_PAUSE_US; o->size > PIPE_BUF && !pipe_has_space(o->size); pause_us *= 2) {
        if (pause_us > timeout_ms * 1000 / 2)
            return false;
        usleep((useconds_t)pause_us);
    }
    return true;
}

void paced_output_start(struct paced_output *o)
{
    if (o->size <= PIPE_BUF)
        fwrite(o->text, 1, o->size, stdout);
    else
        o->unwritten = o->size;
}

int paced_output_continue(struct paced_output *o, int timeout_ms)
{
    while (o->unwritten > 0 && output_is_ready(timeout_ms)) {
        ssize_t written = write(STDOUT_FILENO, o->text + o->size - o->unwritten,
                                o->unwritten < PIPE_BUF ? o->unwritten : PIPE_BUF);
        if (written < 0 && errno != EINTR && errno != EAGAIN)
            return errno;
        o->unwritten -= written > 0 ? (size_t)written : 0;
    }
    return 0;
}

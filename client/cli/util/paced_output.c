/* Writes rounds of messages to stdout; see paced_output.h. */
#include "client/cli/util/paced_output.h"

#include "client/cli/base/cli.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <sched.h>
#include <stdio_ext.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    ROUND_BYTES = 192 << 10,
    ROUND_MS = 100, /* A round that takes longer is followed by single messages. */
    WINDOW_MAX = 1 << 16,
    PIPE_MAX_BYTES = 1 << 20, /* Linux's default limit. */
    YIELDS = 20,
    FIRST_PAUSE_US = 20,
    LAST_PAUSE_US = 10000,
};

void paced_output_open(struct paced_output *o)
{
    struct stat out = {0};
    (void)fstat(STDOUT_FILENO, &out);
    *o = (struct paced_output){.is_pipe = S_ISFIFO(out.st_mode), .window = 1};
    o->is_file = S_ISREG(out.st_mode) || (S_ISCHR(out.st_mode) && !isatty(STDOUT_FILENO));
    o->capacity = (size_t)max_i64(fcntl(STDOUT_FILENO, F_GETPIPE_SZ), PIPE_BUF);
    if ((o->stream = open_memstream(&o->text, &o->size)) == NULL)
        abort();
    __fsetlocking(o->stream, FSETLOCKING_BYCALLER);
}

FILE *paced_output_add(struct paced_output *o)
{
    o->last = (size_t)ftell(o->stream);
    o->pending++;
    return o->stream;
}

bool paced_output_is_full(const struct paced_output *o)
{
    return o->pending >= o->window || ftell(o->stream) >= ROUND_BYTES;
}

void paced_output_check_reader(struct paced_output *o)
{
    struct pollfd out = {.fd = STDOUT_FILENO};
    if (o->error == 0 && poll(&out, 1, 0) == 1 && (out.revents & POLLERR) != 0)
        o->error = EPIPE;
}

static bool is_drained(const struct paced_output *o)
{
    int unread = 0;
    return !o->is_pipe || ioctl(STDOUT_FILENO, FIONREAD, &unread) != 0 || unread == 0;
}

/* No event signals that a pipe has become empty. A fast reader needs only a turn on the CPU. */
static bool await_drained(struct paced_output *o, int timeout_ms)
{
    const uint64_t deadline_ns = cli_now_ns() + (uint64_t)timeout_ms * NS_PER_MS;
    for (unsigned checks = 0, pause_us = FIRST_PAUSE_US; !is_drained(o); checks++) {
        if (checks < YIELDS) {
            sched_yield();
            continue;
        }
        paced_output_check_reader(o);
        if (o->error != 0 || cli_now_ns() >= deadline_ns)
            return is_drained(o); /* The reader may have taken the rest just before it exited. */
        usleep(pause_us);
        pause_us = pause_us < LAST_PAUSE_US / 2 ? 2 * pause_us : LAST_PAUSE_US;
    }
    return true;
}

/* Returns how many of `size` bytes a write takes without blocking, or 0 after the timeout. */
static size_t await_space(struct paced_output *o, size_t size, int timeout_ms)
{
    if (o->is_file)
        return size;
    if (!o->is_pipe)
        return poll(&(struct pollfd){STDOUT_FILENO, POLLOUT, 0}, 1, timeout_ms) == 1
                   ? min_size(size, PIPE_BUF)
                   : 0;
    if (!await_drained(o, timeout_ms))
        return 0;
    if (o->capacity < min_size(size, PIPE_MAX_BYTES))
        o->capacity = (size_t)max_i64(fcntl(STDOUT_FILENO, F_SETPIPE_SZ, (int)min_size(size, PIPE_MAX_BYTES)),
                                      (int64_t)o->capacity);
    return min_size(size, o->capacity);
}

static bool write_up_to(struct paced_output *o, size_t end, int timeout_ms)
{
    while (o->written < end && o->error == 0) {
        const size_t space = await_space(o, end - o->written, timeout_ms);
        if (space == 0)
            return false;
        const ssize_t written = write(STDOUT_FILENO, o->text + o->written, space);
        if (written < 0 && errno != EINTR && errno != EAGAIN)
            o->error = errno;
        o->written += written > 0 ? (size_t)written : 0;
    }
    return o->written >= end;
}

static void end_round(struct paced_output *o)
{
    o->taken += o->pending;
    if ((o->is_pipe && o->taken < PACED_SINGLY) || cli_now_ns() - o->began_ns > ROUND_MS * NS_PER_MS)
        o->window = 1;
    else if (o->pending >= o->window)
        o->window = min_size(2 * o->window, WINDOW_MAX);
    o->pending = o->written = 0;
    o->is_writing = false;
    fseek(o->stream, 0, SEEK_SET);
}

bool paced_output_deliver(struct paced_output *o, int timeout_ms)
{
    if (o->pending == 0)
        return true;
    if (!o->is_writing) {
        if (fflush(o->stream) != 0 || ferror(o->stream))
            abort();
        o->is_writing = true;
        o->began_ns = cli_now_ns();
    }
    if (!write_up_to(o, o->is_pipe ? o->last : 0, timeout_ms) || !write_up_to(o, o->size, timeout_ms) ||
        !await_drained(o, timeout_ms))
        return false;
    end_round(o);
    return true;
}

void paced_output_close(struct paced_output *o)
{
    const size_t end = o->written <= o->last ? o->last : o->size;
    while (o->written > 0 && o->error == 0 && !write_up_to(o, end, ROUND_MS))
        continue;
    fclose(o->stream);
    free(o->text);
}

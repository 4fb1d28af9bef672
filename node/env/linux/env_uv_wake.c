/* Wakes the loop from another thread through an eventfd. Before libuv 1.45, uv_async makes the loop spin and
 * then yield until the sending thread has returned from its write. That takes tens of microseconds if both
 * threads share a CPU, and milliseconds if the CPU is contended. */
#include "node/base/assert.h"
#include "node/env/linux/env_uv.h"
#include <errno.h>
#include <sys/eventfd.h>
#include <unistd.h>

static void on_readable(uv_poll_t *poll, int status, int events)
{
    struct loop_wake *wake = poll->data;
    uint64_t times;
    (void)status;
    (void)events;
    env_uv_note_busy(poll->loop);
    if (read(wake->fd, &times, sizeof(times)) == sizeof(times))
        wake->cb(wake);
}

void loop_wake_init(struct loop_wake *wake, uv_loop_t *loop, void (*cb)(struct loop_wake *wake))
{
    wake->fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    ASSERT(wake->fd >= 0);
    wake->cb = cb;
    int rv = uv_poll_init(loop, &wake->poll, wake->fd);
    ASSERT(rv == 0);
    wake->poll.data = wake;
    rv = uv_poll_start(&wake->poll, UV_READABLE, on_readable);
    ASSERT(rv == 0);
    uv_unref((uv_handle_t *)&wake->poll);
}

void loop_wake_send(struct loop_wake *wake)
{
    static const uint64_t once = 1;
    ssize_t n;
    do {
        n = write(wake->fd, &once, sizeof(once));
    } while (n < 0 && errno == EINTR);
    ASSERT(n == sizeof(once) || errno == EAGAIN); /* EAGAIN means that a wake-up is already pending. */
}

static void on_closed(uv_handle_t *handle)
{
    struct loop_wake *wake = handle->data;
    close(wake->fd);
    wake->closed(wake);
}

void loop_wake_close(struct loop_wake *wake, void (*closed)(struct loop_wake *wake))
{
    wake->closed = closed;
    uv_close((uv_handle_t *)&wake->poll, on_closed);
}

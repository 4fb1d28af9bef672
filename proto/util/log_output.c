/* Writes log text with a limit on the wait for its reader. See log_output.h. */
#include "proto/util/log_output.h"
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* Polling alone is not enough for a terminal, which may have space for only part of a line, or for a pipe
 * that another process fills first. The file is opened again because O_NONBLOCK is shared with the parent. */
void log_output_init(void)
{
    if (!isatty(STDERR_FILENO) && fcntl(STDERR_FILENO, F_GETPIPE_SZ) < 0)
        return;
    int fd = open("/proc/self/fd/2", O_WRONLY | O_NONBLOCK | O_NOCTTY);
    if (fd < 0)
        return;
    dup2(fd, STDERR_FILENO);
    close(fd);
}

bool log_output_wait(int fd, int wait_ms)
{
    struct pollfd p = {.fd = fd, .events = POLLOUT};
    int n;
    do
        n = poll(&p, 1, wait_ms);
    while (n < 0 && errno == EINTR);
    return n != 0;
}

bool log_output_write(int fd, const char *text, size_t size, int wait_ms)
{
    while (size > 0 && fd >= 0 && log_output_wait(fd, wait_ms)) {
        ssize_t n = write(fd, text, size < PIPE_BUF ? size : PIPE_BUF); /* A longer write could block. */
        if (n < 0 && errno == EINTR)
            continue;
        if (n <= 0)
            break;
        text += n;
        size -= (size_t)n;
    }
    return size == 0;
}

void log_output_fatal(const char *format, ...)
{
    char text[PIPE_BUF];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    log_output_write(STDERR_FILENO, text, strlen(text), LOG_FATAL_WAIT_MS);
}

/* Implements env_send_datagrams. Each call has its own socket, so a restart of the receiver needs no
 * handling. */
#include "node/env/linux/env_posix.h"
#include "proto/util/units.h"
#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

enum { WAIT_MS = 50 };

static int send_all(int fd, const struct env_iovec *messages, size_t count, size_t *sent)
{
    const uint64_t end_ns = posix_clock_ns() + WAIT_MS * NS_PER_MS;
    while (*sent < count) {
        if (send(fd, messages[*sent].data, messages[*sent].size, MSG_NOSIGNAL) >= 0) {
            ++*sent;
            continue;
        }
        if (errno != EAGAIN && errno != EINTR)
            return error_from_errno(errno);
        const uint64_t now_ns = posix_clock_ns();
        if (now_ns >= end_ns)
            return ERR_TIMED_OUT;
        (void)poll(&(struct pollfd){.fd = fd, .events = POLLOUT}, 1,
                   (int)((end_ns - now_ns) / NS_PER_MS) + 1);
    }
    return 0;
}

int posix_send_datagrams(struct env *env, const char *path, const struct env_iovec *messages, size_t count,
                         size_t *sent)
{
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    (void)env;
    if (strlen(path) >= sizeof(to.sun_path))
        return ERR_INVALID_ARGUMENT;
    strcpy(to.sun_path, path);
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0)
        return error_from_errno(errno);
    int rv = connect(fd, (const struct sockaddr *)&to, sizeof(to)) == 0 ? send_all(fd, messages, count, sent)
                                                                        : error_from_errno(errno);
    close(fd);
    return rv;
}

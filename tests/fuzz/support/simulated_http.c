/* Runs libmicrohttpd on the simulator's thread; see simulated_http.h. */
#include "tests/fuzz/support/simulated_http.h"
#include "node/base/assert.h"
#include "node/frontend/common/http/server.h"
#include "proto/util/memory.h"
#include "tests/unit/support/wrap.h"
#include <arpa/inet.h>
#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

enum { CLIENT, SERVER };

static struct simulated_http *current;

WRAP(struct MHD_Daemon *, MHD_start_daemon, unsigned flags, uint16_t port, MHD_AcceptPolicyCallback accept,
     void *accept_data, MHD_AccessHandlerCallback handler, void *data, ...)
{
    va_list options;
    va_start(options, data);
    flags = (flags & ~(unsigned)MHD_USE_INTERNAL_POLLING_THREAD) | MHD_USE_NO_LISTEN_SOCKET;
    struct MHD_Daemon *daemon = MHD_start_daemon_va(flags, port, accept, accept_data, handler, data, options);
    va_end(options);
    return daemon;
}

WRAP(void, MHD_resume_connection, struct MHD_Connection *connection)
{
    __real_MHD_resume_connection(connection);
    current->has_work = true;
}

WRAP(void, http_call_run, struct env_post *post)
{
    container_of(post, struct http_call, post)->request.is_encrypted = current->is_encrypted;
    __real_http_call_run(post);
}

void simulated_http_open(struct simulated_http *c)
{
    ASSERT(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, c->fds) == 0);
    current = c;
}

/* Like the real port, this accepts a connection when its first bytes have arrived. */
void simulated_http_send(struct simulated_http *c, const void *data, size_t size)
{
    const struct sockaddr_in from = {AF_INET, htons(50000),
                                     .sin_addr = {inet_addr(c->is_loopback ? "127.0.0.1" : "192.0.2.1")}};
    (void)send(c->fds[CLIENT], data, size, MSG_NOSIGNAL);
    if (!c->is_accepted)
        ASSERT(MHD_add_connection(c->listener->daemon, c->fds[SERVER], (const struct sockaddr *)&from,
                                  sizeof(from)) == MHD_YES);
    c->is_accepted = true;
}

/* Returns true if it has received something. */
static bool receive(struct simulated_http *c)
{
    char buffer[16 * 1024];
    if (c->has_ended)
        return false;
    ssize_t size = recv(c->fds[CLIENT], buffer, sizeof(buffer), 0);
    if (size > 0)
        bytes_append(c->received, buffer, (size_t)size);
    else
        c->has_ended = size == 0 || errno != EAGAIN;
    return size > 0;
}

void simulated_http_serve(struct simulated_http *c, bool only_if_resumed)
{
    MHD_UNSIGNED_LONG_LONG timeout_ms;
    if (only_if_resumed && !c->has_work)
        return;
    c->has_work = false;
    do
        ASSERT(MHD_run(c->listener->daemon) == MHD_YES);
    while (receive(c) || (MHD_get_timeout(c->listener->daemon, &timeout_ms) == MHD_YES && timeout_ms == 0));
}

void simulated_http_close(struct simulated_http *c)
{
    close(c->fds[CLIENT]);
    if (!c->is_accepted)
        close(c->fds[SERVER]);
    c->has_ended = true;
}

bool simulated_http_is_idle(const struct simulated_http *c)
{
    return c->listener->posted == 0 &&
           MHD_get_daemon_info(c->listener->daemon, MHD_DAEMON_INFO_CURRENT_CONNECTIONS)->num_connections ==
               0;
}

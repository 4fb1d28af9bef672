/* Passes the connections of a port that the cores of a host share to this core's libmicrohttpd. */
#include "node/frontend/common/http/server.h"
#include <sys/socket.h>
#include <unistd.h>

/* At its own limit, libmicrohttpd would close a further socket. Here it waits for an eviction instead. */
static bool has_room(void *data)
{
    struct http *h = data;
    pthread_mutex_lock(&h->lock);
    bool is_below_limit = h->socket_count < h->options.connections_max;
    pthread_mutex_unlock(&h->lock);
    return is_below_limit;
}

void http_note_socket_closed(struct http *h)
{
    if (h->options.spread != NULL)
        spread_set_connections(h->shared, --h->socket_count);
}

static bool add_connection(struct http *h, int fd)
{
    struct sockaddr_storage peer;
    socklen_t size = sizeof(peer);
    if (getpeername(fd, (struct sockaddr *)&peer, &size) == 0)
        return MHD_add_connection(h->daemon, fd, (struct sockaddr *)&peer, size) == MHD_YES;
    close(fd);
    return false;
}

static void on_socket(void *data, struct env_socket socket)
{
    struct http *h = data;
    pthread_mutex_lock(&h->lock);
    spread_set_connections(h->shared, ++h->socket_count);
    pthread_mutex_unlock(&h->lock);
    if (add_connection(h, socket.fd))
        return;
    pthread_mutex_lock(&h->lock);
    http_note_socket_closed(h);
    pthread_mutex_unlock(&h->lock);
}

int http_share_port(struct http *h)
{
    const struct spread_sink sink = {has_room, on_socket, h, .awaits_input = true};
    h->port = h->options.port;
    return spread_open(h->options.spread, h->options.index, h->options.host, &h->port, &sink, &h->shared);
}

/* Implements the driver's TCP connections: name resolution, connecting, reading and writing, with or without
 * TLS. */
#include "client/driver/connection.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

enum { MAX_SLICES = 64 };

static void connection_begin(struct driver_connection *c, const struct sockaddr *address);
static void lookup_end(struct driver_connection *c);

/* ---- closing ---- */

static void connection_ended(struct driver_connection *c)
{
    struct driver *driver = c->driver;

    if (c->addresses != NULL)
        freeaddrinfo(c->addresses);
    c->addresses = c->address = NULL;
    client_tls_session_destroy(c->tls);
    c->tls = NULL;
    c->is_busy = c->is_connected = c->is_securing = c->is_closing = c->has_output = false;
    core_disconnected(driver->core, c->number, c->reason);
}

/* Tries the host's next address, or reports the end of the connection. */
static void connection_continue(struct driver_connection *c)
{
    const struct addrinfo *next = c->address;

    core_advance(c->driver->core, uv_hrtime());
    if (c->is_connected || c->is_closing || next == NULL) {
        connection_ended(c);
        return;
    }
    c->address = next->ai_next;
    core_connecting(c->driver->core, c->number, c->address != NULL);
    connection_begin(c, next->ai_addr);
}

static void on_closed(uv_handle_t *handle)
{
    struct driver_connection *c = handle->data;

    c->is_open = false;
    connection_continue(c);
}

static void connection_fail(struct driver_connection *c, int reason)
{
    c->reason = reason;
    if (c->is_open && !uv_is_closing((uv_handle_t *)&c->tcp))
        uv_close((uv_handle_t *)&c->tcp, on_closed);
}

/* Sends a TLS session's last alert if the socket accepts it immediately, so the node can log why the
 * connection ends. */
static void connection_send_alert(struct driver_connection *c)
{
    if (c->is_writing || uv_is_closing((uv_handle_t *)&c->tcp))
        return;
    struct core_slice alert = client_tls_output(c->tls);
    uv_buf_t buf = uv_buf_init((char *)alert.data, (unsigned)alert.size);
    if (alert.size > 0)
        (void)uv_try_write((uv_stream_t *)&c->tcp, &buf, 1);
}

static void connection_close(struct driver_connection *c)
{
    c->is_closing = true;
    if (c->is_resolving)
        lookup_end(c);
    else
        connection_fail(c, ERR_CLOSED);
}

void driver_connection_abort(void *data, uint32_t number)
{
    static const struct linger reset = {.l_onoff = 1, .l_linger = 0};
    struct driver *driver = data;
    struct driver_connection *c = driver->connections[number];
    uv_os_fd_t fd;

    if (c->is_open && uv_fileno((uv_handle_t *)&c->tcp, &fd) == 0)
        (void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset));
    connection_close(c);
}

/* ---- input ---- */

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buf)
{
    struct driver_connection *c = handle->data;
    unsigned char *data;
    size_t size;

    (void)suggested;
    if (c->tls != NULL) {
        *buf = uv_buf_init(c->driver->ciphertext, DRIVER_CIPHERTEXT_SIZE);
        return;
    }
    core_receive_buffer(c->driver->core, c->number, &data, &size);
    *buf = uv_buf_init((char *)data, size < UINT32_MAX ? (unsigned)size : UINT32_MAX);
}

/* Passes all plaintext that is available to the core. Returns 0 or an error. */
static int connection_decrypt(struct driver_connection *c)
{
    struct core *core = c->driver->core;

    while (!c->is_closing) {
        unsigned char *data;
        size_t size;
        core_receive_buffer(core, c->number, &data, &size);
        ssize_t done = client_tls_read(c->tls, data, size);
        if (done <= 0)
            return (int)done;
        core_received(core, c->number, (size_t)done);
    }
    return 0;
}

/* Advances the TLS session after it was created or has received bytes. */
static void connection_run_tls(struct driver_connection *c)
{
    int rc = c->is_securing ? client_tls_handshake(c->tls) : 0;

    if (rc > 0) {
        c->is_securing = false;
        core_connected(c->driver->core, c->number);
    }
    if (!c->is_securing)
        rc = connection_decrypt(c);
    driver_connection_output(c->driver, c->number);
    if (rc == ERR_TLS) {
        connection_send_alert(c);
        core_tls_failed(c->driver->core, c->number, client_tls_failure(c->tls));
    } else if (rc < 0) {
        connection_fail(c, rc);
    }
}

static void on_read(uv_stream_t *stream, ssize_t size, const uv_buf_t *buf)
{
    struct driver_connection *c = stream->data;

    if (size < 0) {
        connection_fail(c, size == UV_EOF ? ERR_CONNECTION_LOST : error_from_errno((int)size));
    } else if (size > 0) {
        core_advance(c->driver->core, uv_hrtime());
        if (c->tls == NULL) {
            core_received(c->driver->core, c->number, (size_t)size);
        } else if (!c->is_closing) {
            client_tls_received(c->tls, buf->base, (size_t)size);
            connection_run_tls(c);
        }
    }
}

/* ---- connecting ---- */

static void on_connected(uv_connect_t *request, int status)
{
    struct driver_connection *c = request->data;

    if (status != 0) {
        connection_fail(c, error_from_errno(status));
        return;
    }
    if (c->is_closing)
        return;
    c->is_connected = true;
    uv_tcp_nodelay(&c->tcp, 1);
    core_advance(c->driver->core, uv_hrtime());
    if (c->tls == NULL) {
        core_connected(c->driver->core, c->number);
    } else {
        c->is_securing = true;
        core_securing(c->driver->core, c->number);
        connection_run_tls(c);
    }
    if (!uv_is_closing((uv_handle_t *)&c->tcp))
        uv_read_start((uv_stream_t *)&c->tcp, on_alloc, on_read);
}

/* Starts to connect to one address. Failures are always reported asynchronously, through on_closed. */
static void connection_begin(struct driver_connection *c, const struct sockaddr *address)
{
    uv_tcp_init(&c->driver->loop, &c->tcp);
    c->tcp.data = c;
    c->connect.data = c;
    c->is_open = true;
    int rc = uv_tcp_connect(&c->connect, &c->tcp, address, on_connected);
    if (rc != 0)
        connection_fail(c, error_from_errno(rc));
}

void driver_connection_next_address(void *data, uint32_t number)
{
    struct driver *driver = data;
    struct driver_connection *c = driver->connections[number];

    if (!c->is_connected)
        connection_fail(c, ERR_UNREACHABLE);
}

/* ---- name resolution ---- */

static void on_lookup_closed(uv_handle_t *handle)
{
    struct driver_connection *c = handle->data;

    c->is_resolving = false;
    connection_continue(c);
}

static void lookup_end(struct driver_connection *c)
{
    if (c->lookup != NULL)
        c->addresses = c->address = name_lookup_end(c->lookup);
    c->lookup = NULL;
    if (!uv_is_closing((uv_handle_t *)&c->resolved))
        uv_close((uv_handle_t *)&c->resolved, on_lookup_closed);
}

static void on_resolved(uv_async_t *resolved)
{
    lookup_end(resolved->data);
}

/* Wakes the event loop. Runs on the lookup's thread. */
static void wake_loop(void *data)
{
    uv_async_send(data);
}

/* Starts to resolve a host name. Both success and failure continue in on_lookup_closed. */
static void lookup_start(struct driver_connection *c, const char *host, uint16_t port)
{
    /* Cannot fail, because the loop has already created its async descriptor. */
    uv_async_init(&c->driver->loop, &c->resolved, on_resolved);
    c->resolved.data = c;
    c->is_resolving = true;
    core_resolving(c->driver->core, c->number);
    c->lookup = name_lookup_start(host, port, 0, wake_loop, &c->resolved);
    c->reason = c->lookup != NULL ? ERR_NOT_FOUND : ERR_OUT_OF_MEMORY;
    if (c->lookup == NULL)
        lookup_end(c);
}

static struct driver_connection *connection_get(struct driver *driver, uint32_t number)
{
    struct driver_connection *c = driver->connections[number];

    if (c != NULL)
        return c;
    c = memory_zalloc(sizeof(*c));
    c->driver = driver;
    c->number = number;
    driver->connections[number] = c;
    if (number >= driver->connection_end)
        driver->connection_end = number + 1;
    return c;
}

static bool is_numeric(const char *host, uint16_t port, struct sockaddr_storage *address)
{
    return uv_ip4_addr(host, port, (struct sockaddr_in *)address) == 0 ||
           uv_ip6_addr(host, port, (struct sockaddr_in6 *)address) == 0;
}

void driver_connection_open(void *data, uint32_t number, const char *host, uint16_t port)
{
    struct driver *driver = data;
    struct driver_connection *c = connection_get(driver, number);
    struct sockaddr_storage address;
    struct error error;

    c->is_busy = true;
    if (driver->tls != NULL) {
        if (!client_tls_refresh(driver->tls, &error))
            core_log(driver->core, FLOTILLA_LOG_WARNING,
                     "msg=\"keeping the previous certificates\" reason=\"%s\"", error_describe(&error));
        c->tls = client_tls_session_create(driver->tls, host);
    }
    if (is_numeric(host, port, &address))
        connection_begin(c, (const struct sockaddr *)&address);
    else
        lookup_start(c, host, port);
}

/* ---- output ---- */

void driver_connection_output(void *data, uint32_t number)
{
    struct driver *driver = data;

    driver->connections[number]->has_output = true;
    driver->has_output = true;
}

static void on_written(uv_write_t *request, int status)
{
    struct driver_connection *c = request->data;

    c->is_writing = false;
    if (status != 0) {
        connection_fail(c, error_from_errno(status));
        return;
    }
    core_advance(c->driver->core, uv_hrtime());
    core_sent(c->driver->core, c->number, c->write_size);
    driver_connection_output(c->driver, c->number);
}

static size_t output_take(struct driver_connection *c, uv_buf_t bufs[MAX_SLICES], size_t *size)
{
    struct core_slice slices[MAX_SLICES];
    size_t count = core_output(c->driver->core, c->number, slices, MAX_SLICES);

    *size = 0;
    for (size_t i = 0; i < count; i++) {
        bufs[i] = uv_buf_init((char *)slices[i].data, (unsigned)slices[i].size);
        *size += slices[i].size;
    }
    return count;
}

static bool connection_may_write(const struct driver_connection *c)
{
    return c->is_connected && !c->is_writing && !uv_is_closing((const uv_handle_t *)&c->tcp);
}

/* Starts a write that completes `size` of the core's bytes. */
static void connection_write(struct driver_connection *c, const uv_buf_t *bufs, size_t count, size_t size)
{
    c->write.data = c;
    c->write_size = size;
    int rc = uv_write(&c->write, (uv_stream_t *)&c->tcp, bufs, (unsigned)count, on_written);
    c->is_writing = rc == 0;
    if (rc != 0)
        connection_fail(c, error_from_errno(rc));
}

/* Writes as much as fits in the socket buffer, and passes the rest to uv_write. At most one such write is in
 * flight. */
static void connection_flush_plain(struct driver_connection *c)
{
    uv_buf_t bufs[MAX_SLICES];
    size_t size;

    while (connection_may_write(c)) {
        size_t count = output_take(c, bufs, &size);
        if (count == 0)
            return;
        int sent = uv_try_write((uv_stream_t *)&c->tcp, bufs, (unsigned)count);
        if (sent >= 0) {
            core_sent(c->driver->core, c->number, (size_t)sent);
            if ((size_t)sent == size)
                continue;
        } else if (sent != UV_EAGAIN) {
            connection_fail(c, error_from_errno(sent));
            return;
        }
        count = output_take(c, bufs, &size);
        if (count == 0)
            return;
        connection_write(c, bufs, count, size);
    }
}

/* Works like connection_flush_plain, but encrypts one chunk at a time as the socket drains. The core's bytes
 * count as sent when all of their ciphertext is written. */
static void connection_flush_tls(struct driver_connection *c)
{
    struct core_slice slices[MAX_SLICES];

    while (connection_may_write(c)) {
        size_t count = core_output(c->driver->core, c->number, slices, MAX_SLICES);
        ssize_t size = count > 0 ? client_tls_write(c->tls, slices, count) : 0;
        if (size < 0) {
            connection_fail(c, (int)size);
            return;
        }
        struct core_slice output = client_tls_output(c->tls);
        if (output.size == 0)
            return;
        uv_buf_t buf = uv_buf_init((char *)output.data, (unsigned)output.size);
        int sent = uv_try_write((uv_stream_t *)&c->tcp, &buf, 1);
        if (sent == (int)output.size) {
            core_sent(c->driver->core, c->number, (size_t)size);
        } else if (sent >= 0 || sent == UV_EAGAIN) {
            buf.base += sent > 0 ? sent : 0;
            buf.len -= sent > 0 ? (size_t)sent : 0;
            connection_write(c, &buf, 1, (size_t)size);
        } else {
            connection_fail(c, error_from_errno(sent));
        }
    }
}

static void connection_flush(struct driver_connection *c)
{
    c->has_output = false;
    if (c->tls != NULL)
        connection_flush_tls(c);
    else
        connection_flush_plain(c);
}

void driver_connections_flush(struct driver *driver)
{
    while (driver->has_output) {
        driver->has_output = false;
        for (uint32_t i = 0; i < driver->connection_end; i++)
            if (driver->connections[i] != NULL && driver->connections[i]->has_output)
                connection_flush(driver->connections[i]);
    }
}

void driver_connections_close(struct driver *driver)
{
    for (uint32_t i = 0; i < driver->connection_end; i++) {
        struct driver_connection *c = driver->connections[i];
        if (c == NULL || !c->is_busy)
            continue;
        if (c->tls != NULL && c->is_connected && !c->is_securing) {
            client_tls_shutdown(c->tls);
            connection_send_alert(c);
        }
        connection_close(c);
    }
}

void driver_connections_free(struct driver *driver)
{
    for (uint32_t i = 0; i < driver->connection_end; i++)
        free(driver->connections[i]);
}

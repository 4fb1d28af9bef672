/* Defines the state of the driver and its connections. This header is private to client/driver. */
#ifndef CLIENT_DRIVER_CONNECTION_H
#define CLIENT_DRIVER_CONNECTION_H

#include "client/core/core.h"
#include "client/driver/tls.h"
#include "client/driver/uv.h"
#include "proto/error.h"
#include "proto/util/name_lookup.h"
#include <pthread.h>
#include <uv.h>

enum { DRIVER_CIPHERTEXT_SIZE = 256 * 1024 };

struct driver_task {
    TAILQ_ENTRY(driver_task) link;
    void (*run)(struct core *core, void *data);
    void *data;
    bool is_waited_for; /* The task is on the stack of a thread that waits for it. */
    bool is_done;
};

struct driver_connection {
    struct driver *driver;
    uint32_t number;
    bool is_busy;      /* Set from `connect` until core_disconnected is called. */
    bool is_resolving; /* The `resolved` handle is open or closing. */
    bool is_open;      /* The `tcp` handle is open or closing. */
    bool is_connected;
    bool is_securing; /* The TLS handshake is in progress. */
    bool is_writing;
    bool is_closing; /* The core has requested the close. */
    bool has_output;
    int reason;
    struct name_lookup *lookup; /* The running name lookup, or NULL. */
    uv_async_t resolved;
    struct addrinfo *addresses; /* The resolved addresses, which the connection owns. */
    struct addrinfo *address;   /* The next address to try. */
    uv_tcp_t tcp;
    uv_connect_t connect;
    uv_write_t write;
    size_t write_size;              /* The number of the core's bytes that `write` completes. */
    struct client_tls_session *tls; /* NULL without TLS. */
};

struct driver {
    uv_loop_t loop;
    uv_poll_t wake;
    int wake_fd;
    uv_poll_t alarm;
    int alarm_fd;
    uint64_t alarm_ns; /* The deadline of alarm_fd, or 0 if it is not armed. */
    uv_prepare_t prepare;
    pthread_t thread;
    unsigned char *canary; /* A page that the kernel zeroes in a forked child, used to detect fork(). */
    struct core *core;
    struct driver_connection *connections[CORE_MAX_CONNECTIONS];
    uint32_t connection_end; /* The entries from this number on are NULL. */
    bool has_output;
    struct client_tls *tls; /* NULL without TLS. */
    char *ciphertext; /* With TLS, the read buffer of all connections. Each read is decrypted immediately. */
    pthread_mutex_t lock; /* Protects all fields below. */
    pthread_cond_t task_done;
    TAILQ_HEAD(, driver_task) tasks;
    TAILQ_HEAD(, driver_source) sources;
};

void driver_connection_open(void *driver, uint32_t number, const char *host, uint16_t port);
void driver_connection_next_address(void *driver, uint32_t number);
void driver_connection_output(void *driver, uint32_t number);
void driver_connection_abort(void *driver, uint32_t number);
void driver_connections_flush(struct driver *driver);
void driver_connections_close(struct driver *driver);
void driver_connections_free(struct driver *driver);

#endif

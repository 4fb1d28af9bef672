/* The interface between the client core and its driver. client/core/core.h has the rules for using it. */
#ifndef CLIENT_CORE_BASE_IO_H
#define CLIENT_CORE_BASE_IO_H

#include "client/core/base/options.h"
#include "proto/bytes.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct core;

enum {
    CORE_MAX_CONNECTIONS = 2048 + 64, /* The cores of the largest cluster, and bootstrap addresses. */
    CORE_TOPIC_SIZE = 250,
    CORE_TOPIC_ID_SIZE = 16,
    CORE_MESSAGE_SIZE = 512,
    CORE_METADATA_SIZE = 4097,
    CORE_MEMBER_ID_SIZE = 37,
    CORE_TRANSACTIONAL_ID_MAX = 1024,
};

/* The internal topics whose leaders are the coordinators. */
#define CORE_OFFSETS_TOPIC      "__consumer_offsets"
#define CORE_TRANSACTIONS_TOPIC "__transaction_state"

/* The I/O operations that the core requests from its driver. A connection is identified by a number below
 * CORE_MAX_CONNECTIONS, which is reused only after core_disconnected. */
struct core_io {
    void *data;
    /* Opens a connection. The driver must call core_connected on success, and core_disconnected when the
     * attempt fails or the connection ends. */
    void (*connect)(void *data, uint32_t connection, const char *host, uint16_t port);
    /* Abandons the current address and tries the host's next one. It is called only if the driver passed
     * `has_next_address` to core_connecting, and may be NULL if the driver never does. */
    void (*next_address)(void *data, uint32_t connection);
    /* Signals that data is queued. The driver fetches it with core_output, now or when the socket is
     * writable. */
    void (*output)(void *data, uint32_t connection);
    /* Aborts a failed connection and discards the bytes that the node has not received. The core retries its
     * requests elsewhere, so a late delivery could apply an old offset commit after a newer one. The driver
     * must call core_disconnected once it no longer uses memory from core_output. */
    void (*close)(void *data, uint32_t connection);
    /* Fills `out` with unpredictable bytes for a SCRAM nonce. May be NULL if the client does not use SCRAM.
     */
    void (*random)(void *data, void *out, size_t size);
    /* Reads a password or token file into `out`. Returns the length, or an error such as ERR_TOO_LARGE. May
     * be NULL if the options name no such file. */
    int (*read_secret)(void *data, const char *path, char *out, size_t size);
};

/* Frees the core. Call it after core_stop, once all connections have ended and all producers and consumers
 * are destroyed. */
void core_destroy(struct core *core);
/* Adds a bootstrap address; do this before the first call. Returns false if there are too many addresses or
 * the host name is too long. */
bool core_add_bootstrap(struct core *core, const char *host, uint16_t port);
/* Makes the core log in on every connection with a copy of `security`, which client_security_from has
 * accepted. Call it before the first call. If `security->tls` is set, the driver must encrypt the
 * connections. */
void core_set_security(struct core *core, const struct client_security *security);
/* Ends all calls with ERR_CANCELED and prevents new connections. */
void core_stop(struct core *core);
const struct client_settings *core_settings(const struct core *core);

/* ---- inputs ---- */

/* Advances the clock, and runs the expired timers and the queued work. */
void core_advance(struct core *core, uint64_t now_ns);
/* The driver may call these two functions to report the progress of a connection attempt, even from inside
 * `connect`. The connect timeout does not apply during name resolution. Each address gets a full timeout. */
void core_resolving(struct core *core, uint32_t connection);
void core_connecting(struct core *core, uint32_t connection, bool has_next_address);
/* Reports that the TLS handshake has begun. core_connected follows when it has succeeded. */
void core_securing(struct core *core, uint32_t connection);
void core_connected(struct core *core, uint32_t connection);
/* Reports a TLS failure that another attempt would repeat, such as an untrusted certificate. The core closes
 * the connection. */
void core_tls_failed(struct core *core, uint32_t connection, const char *reason);
/* Reports the end of a connection or attempt. `reason` is 0 for an orderly close, ERR_NOT_FOUND if the host
 * name did not resolve, or another error such as ERR_CONNECTION_REFUSED. */
void core_disconnected(struct core *core, uint32_t connection, int reason);
/* Returns the buffer for the next read from the socket. It has space for at least one byte and is valid until
 * core_received. */
void core_receive_buffer(struct core *core, uint32_t connection, unsigned char **data, size_t *size);
void core_received(struct core *core, uint32_t connection, size_t size);

/* ---- outputs ---- */

struct core_slice {
    const unsigned char *data;
    size_t size;
};
/* Fills at most `max` slices with the next bytes to send, and returns the number of slices. The bytes stay
 * valid until core_sent reports them as sent. */
size_t core_output(struct core *core, uint32_t connection, struct core_slice *slices, size_t max);
void core_sent(struct core *core, uint32_t connection, size_t size);
/* Returns the latest time at which core_advance must be called, or UINT64_MAX if no timer is armed. */
uint64_t core_deadline(const struct core *core);

/* Passes a key=value message to the application's log callback, if there is one. */
void core_log(struct core *core, enum flotilla_log_level level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Copies the current counters to `out`. */
void core_statistics(const struct core *core, struct flotilla_statistics *out);

#endif

/* A Pulsar client's connection, which carries any number of producers and consumers. A frame is
 *
 *    size (4) | command size (4) | command | [0x0e01 | CRC-32C (4) | metadata size (4) | metadata | payload]
 *
 * Commands start in the order of their arrival. One that needs its topic or a schema first stops the reading
 * until it has them (call.h).
 *
 * Internal to the Pulsar frontend. */
#ifndef FRONTEND_PULSAR_CONNECTION_PULSAR_CONNECTION_H
#define FRONTEND_PULSAR_CONNECTION_PULSAR_CONNECTION_H

#include "node/frontend/pulsar/connection/pulsar_frontend.h"
#include "node/frontend/pulsar/format/ids.h"
#include "node/service/discovery/discovery.h"
#include "proto/batch.h"

enum {
    PULSAR_PROTOCOL_VERSION = 21,
    PULSAR_CHECKSUM_MAGIC = 0x0e01,
    PULSAR_MESSAGE_MAX_BYTES = 16 * 1024 * 1024,
    PULSAR_FRAME_MAX_BYTES = PULSAR_MESSAGE_MAX_BYTES + 16 * 1024,
    /* Clients close the connection if a frame exceeds the largest message by 10 KiB. */
    PULSAR_DELIVERY_MAX_BYTES = PULSAR_MESSAGE_MAX_BYTES + 10 * 1024 - 64,
    PULSAR_KEEP_ALIVE_MS = 30000,
    PULSAR_LIVENESS_MS = 5000, /* Pulsar's connectionLivenessCheckTimeoutMillis. */
};

/* The reasons for which a connection does not read, as bits. */
enum pulsar_wait {
    PULSAR_WAIT_METADATA = 1,  /* CONNECT arrived while the node was starting. */
    PULSAR_WAIT_CALL = 2,      /* See call.h. */
    PULSAR_WAIT_EXPANSION = 4, /* A worker thread decompresses a payload. */
    PULSAR_WAIT_CONSUMERS = 8
};

struct pulsar_connection {
    struct connection base;
    struct pulsar_frontend *frontend;
    int32_t protocol_version;           /* The lower of the client's and ours. */
    struct pulsar_producers *producers; /* NULL before the first producer. */
    struct pulsar_consumers *consumers; /* Belongs to consumers/. It starts as NULL. */
    struct pulsar_watcher *watchers;    /* Hash table by id; see topic_lists.c. */
    struct pulsar_call *call;           /* The command that waits, or NULL. */
    unsigned waits;                     /* Bits of enum pulsar_wait. */
    struct discovery metadata_wait;
    struct env_timer keep_alive, refresh;
    unsigned silent_intervals;
    uint64_t pings, pongs; /* Sent and received by the node. */
    bool refreshes_login;
    bool has_delayed_watcher; /* One of them waits for the output. */
};

/* Why the node has closed a producer or a consumer. The command that does so has no reason, so the client's
 * next attempt to open it fails with this one. */
struct pulsar_dismissal {
    uint64_t id, until_ms;
    char text[512];
};

static inline struct pulsar_connection *pulsar_connection_of(struct connection *base)
{
    return (struct pulsar_connection *)base;
}

/* Returns the text for a field of a message that is only packed. */
static inline char *pulsar_text(const char *text)
{
    return (char *)(uintptr_t)text;
}

/* Returns the text for the field of an error: `text`, or the name of the code if `text` is empty. */
char *pulsar_error_text(Pulsar__Code code, const char *text);

/* ---- pulsar_connection.c ---- */

void pulsar_begin_wait(struct pulsar_connection *c, enum pulsar_wait wait);
/* Has no effect unless the connection waits for that reason. */
void pulsar_end_wait(struct pulsar_connection *c, enum pulsar_wait wait);
/* Sets the memory of the one command for which the input waits. It counts like that of a request. */
void pulsar_charge_command(struct pulsar_connection *c, size_t bytes);
/* Pings the client regularly, and closes the connection once it stays silent. */
void pulsar_start_keep_alive(struct pulsar_connection *c);
/* Pings the client, and closes the connection unless any input arrives within PULSAR_LIVENESS_MS. */
void pulsar_check_liveness(struct pulsar_connection *c);
bool pulsar_is_go_client(const struct pulsar_connection *c);
/* These two close the connection after its remaining output, and the client reconnects. The second logs
 * `text`. */
void pulsar_finish(struct pulsar_connection *c);
void pulsar_fail(struct pulsar_connection *c, const char *text);

/* ---- output.c: these functions send nothing once the connection is closing ---- */

/* Sends `body`, which must be the message that Pulsar__Command has for `type`. */
void pulsar_send(struct pulsar_connection *c, Pulsar__Command__Type type, const void *body);
/* Works like pulsar_send for a command with a payload. Returns false if it is too large for clients. */
bool pulsar_send_payload(struct pulsar_connection *c, Pulsar__Command__Type type, const void *body,
                         const Pulsar__Metadata *metadata, const void *payload, size_t size);
/* Returns the value of `pongs` that shows that the client has read all earlier output. */
uint64_t pulsar_send_ping(struct pulsar_connection *c);
void pulsar_send_success(struct pulsar_connection *c, uint64_t request_id);
/* Counts and logs a rejection, which the caller sends. */
void pulsar_note_rejection(struct pulsar_connection *c, Pulsar__Code code, const char *text);
/* Sends ERROR, after pulsar_note_rejection. */
void pulsar_send_error(struct pulsar_connection *c, uint64_t request_id, Pulsar__Code code, const char *text);
void pulsar_note_dismissal(struct pulsar_connection *c, struct pulsar_dismissal *d, uint64_t id,
                           const char *text);
/* Sends ERROR and returns true if the dismissal is recent, unreported, and that of `id`. */
bool pulsar_report_dismissal(struct pulsar_connection *c, struct pulsar_dismissal *d, uint64_t id,
                             uint64_t request_id, Pulsar__Code code);
/* Returns the code for one of our errors: NOT_READY if the client should try again, and NOT_ALLOWED for a
 * final error that Pulsar has no code for. */
Pulsar__Code pulsar_code_of(int status);

/* ---- export.c ---- */

/* Sends `count` records of the entry, which are in offset order, in one frame. The other messages of a batch
 * are empty and marked as acknowledged. The caller fills in `delivery`. Returns false, and sends nothing, if
 * the frame is too large for clients. */
bool pulsar_send_entry(struct pulsar_connection *c, const struct pulsar_topic *topic,
                       Pulsar__Delivery delivery, struct pulsar_entry entry,
                       const struct record *const *records, size_t count);

#endif

/* A minimal connection of the native protocol, with one request in flight. Unlike the client core, it never
 * retries or reconnects, so its user knows which process of which node has sent each response. */
#ifndef SIM_SECURITY_PROBE_CONNECTION_H
#define SIM_SECURITY_PROBE_CONNECTION_H

#include "node/env/env.h"
#include "proto/bytes.h"
#include "proto/frame.h"
#include "proto/schema/client.pb-c.h"

struct probe_frame {
    struct frame_head head;
    const uint8_t *header, *payload;
};

struct probe_connection {
    /* The user sets the callbacks. Both may close the connection. */
    void (*connected)(struct probe_connection *c);
    void (*received)(struct probe_connection *c, const struct probe_frame *frame);
    struct env_stream *stream; /* Read-only. NULL while the connection is closed. */
    struct bytes input;        /* Private. */
    uint64_t correlation;      /* Private. */
};

void probe_connection_open(struct probe_connection *c, struct env *env, const char *host, uint32_t core);
/* Has no effect on a closed connection. */
void probe_connection_close(struct probe_connection *c);
/* `payload` may be NULL. */
void probe_connection_send(struct probe_connection *c, uint16_t type, const ProtobufCMessage *message,
                           const struct bytes *payload);

#endif

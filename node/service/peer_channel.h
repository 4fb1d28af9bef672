/* Lets a frontend exchange frames with the same frontend on the other nodes. node/rpc/channel.h has the
 * guarantees, and the rules for the callbacks. */
#ifndef SERVICE_PEER_CHANNEL_H
#define SERVICE_PEER_CHANNEL_H

#include "node/base/buf.h"
#include "node/service/service.h"
#include "proto/frame.h"

struct peer_channel_options {
    enum frame_type type;
    size_t backlog_bytes_max;
    void *data;
    void (*received)(void *data, uint32_t node_id, const void *frame, size_t size);
    void (*reset)(void *data, uint32_t node_id, bool is_up);
    void (*acknowledged)(void *data, uint32_t node_id);
};

struct peer_channel *peer_channel_create(struct service *s, const struct peer_channel_options *options);
/* Must be called before the node closes its RPC layer. */
void peer_channel_destroy(struct peer_channel *c);
/* Takes over the reference of `frame`, which must not be empty. */
void peer_channel_send(struct peer_channel *c, uint32_t node_id, struct slice frame);
size_t peer_channel_backlog_bytes(const struct peer_channel *c, uint32_t node_id);

#endif

/* A call is a single request, which the core routes and retries until a deadline. */
#ifndef CLIENT_CORE_BASE_CALL_H
#define CLIENT_CORE_BASE_CALL_H

#include "client/core/base/io.h"

enum core_target { CORE_ANY, CORE_NODE, CORE_LEADER, CORE_COORDINATOR, CORE_TRANSACTION_COORDINATOR };

struct core_call_options {
    enum core_target target;
    uint32_t node_id; /* The target node for CORE_NODE. */
    /* With CORE_ANY: the first attempt uses the first connected node, in the order of the bootstrap list. */
    bool prefers_bootstrap;
    /* The topic for CORE_LEADER. With other targets, an optional topic whose id `pack` needs. */
    const char *topic;
    uint32_t partition;
    const char *group;            /* The consumer group for CORE_COORDINATOR. */
    const char *transactional_id; /* The id for CORE_TRANSACTION_COORDINATOR. */
    uint16_t type;
    uint64_t timeout_ns;
    /* If not NULL, the request's payload. The call takes over the buffer. */
    struct bytes *request_payload;
    /* If not NULL, this is set before each `pack`: nonzero if an earlier attempt may have taken effect. */
    int *is_retry;
    /* If not NULL, this is set before `cb`: the error with which TLS or the login failed in the last attempt
     * to connect to the node of CORE_NODE, or 0. The call itself may time out while the client tries again.
     */
    int *rejection;
    /* Appends the packed request header to `out` before each attempt. `topic_id` is the id of `topic`, or all
     * zeros if `topic` is NULL. */
    void (*pack)(void *data, const uint8_t *topic_id, struct bytes *out);
    /* Runs exactly once, with status 0 and the packed response header, or with an error and its message.
     * `maybe_applied` is true if a failed attempt may have taken effect. It must not call the core. */
    void (*cb)(void *data, int status, const char *message, const uint8_t *header, size_t size,
               bool maybe_applied);
    /* If not NULL, receives the payload of a successful response, just before `cb`. */
    void (*payload)(void *data, const uint8_t *payload, size_t size);
    void *data;
};
void core_call(struct core *core, const struct core_call_options *options);

#endif

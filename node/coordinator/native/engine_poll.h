/* The one request of a member that polls the engine (engine.h) for its assignment, as in Kafka's consumer
 * protocol (KIP-848). Frontends may include this header. */
#ifndef COORDINATOR_NATIVE_ENGINE_POLL_H
#define COORDINATOR_NATIVE_ENGINE_POLL_H

#include "node/coordinator/group/partition_set.h"

/* The values of engine_poll.epoch that are commands. Any positive value makes the poll a heartbeat. */
enum {
    POLL_JOIN = 0, /* The member owns no partitions. */
    POLL_LEAVE = -1,
    /* A static member stops. Its partitions wait for its successor until its session ends. */
    POLL_STEP_AWAY = -2,
};

struct engine_poll {
    /* Set by the caller. */
    const char *member_id;
    int32_t epoch;                       /* The last epoch that the member received, or a command. */
    const char *instance_id;             /* NULL for a dynamic member. A heartbeat may omit it. */
    const char *client_id, *host, *user, *roles; /* Needed only until engine_poll returns. */
    bool interval_is_timeout; /* True if the client may wait only `interval_ms` for the next response. */
    /* In the following fields, NULL, 0 and false mean that the value has not changed. */
    const char *rack, *regex, *assignor;
    uint32_t revocation_timeout_ms;
    bool has_topics, has_owned;
    char **topics;
    size_t topic_count;
    struct partition_set owned;

    /* Results of a successful poll. The caller closes `assigned` and `owned` afterwards. */
    int32_t new_epoch;
    uint32_t interval_ms; /* Time until the next poll. */
    bool has_assignment;  /* False if the member already has its current assignment. */
    struct partition_set assigned;
};

#endif

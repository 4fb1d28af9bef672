/* The types with which the engine (engine.h) pushes assignments. Frontends may include this header. */
#ifndef COORDINATOR_NATIVE_ENGINE_PUSH_H
#define COORDINATOR_NATIVE_ENGINE_PUSH_H

#include "node/base/list.h"
#include "node/coordinator/group/partition_set.h"

/* The engine's state for a client connection, embedded in the frontend's connection. One connection may serve
 * members of many groups and engines. */
struct engine_connection {
    struct list sessions; /* Both fields are private. */
    struct list joins;
};

struct engine_push {
    int status; /* 0, ERR_UNKNOWN_MEMBER (removed), ERR_FENCED_MEMBER (replaced) or ERR_NOT_LEADER. */
    const char *message;
    const char *group;
    const char *member_id;
    int64_t epoch;
    const struct partition_set *assigned; /* NULL if `status` is an error. */
    bool stable;
};

#endif

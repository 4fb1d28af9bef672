/* A feature is a kind of object that uses the core's connections and metadata: the producers, the consumers,
 * or the senders and receivers of queues. The base passes each event to all features. */
#ifndef CLIENT_CORE_BASE_FEATURE_H
#define CLIENT_CORE_BASE_FEATURE_H

#include "client/core/base/io.h"

struct core_endpoint;
struct core_frame;
struct core_topic;

/* Only `wake` is required. */
struct core_feature {
    /* Queues the work of all its objects. See core_wake_all. */
    void (*wake)(struct core *core);
    /* Handles a frame from a ready connection, and returns false if the type is not the feature's. */
    bool (*on_frame)(struct core_endpoint *e, const struct core_frame *frame);
    /* Runs after the metadata of a topic has arrived. */
    void (*on_topic)(struct core *core, struct core_topic *topic);
    /* Returns true if the cache must get an entry for the topic with this id of CORE_TOPIC_ID_SIZE bytes. */
    bool (*wants_topic)(struct core *core, const uint8_t *id);
};

#endif

/* Finds the partition to which a message with an idempotency key must be appended. A partition remembers only
 * the keys of its own records, but a repetition selects another one if its record has another key, or if the
 * topic has grown (decision 36).
 *
 * Each idempotency key therefore has a *home*: the partition that it selects for a record without a key. The
 * home records the location (idempotency_key.h) of a message that goes elsewhere. After a growth, the key has
 * a home for each number of partitions that the topic has had within the window, and the oldest is asked
 * first. The requests of one loop iteration share a frame and a commit. */
#ifndef SERVICE_QUEUE_ROUTER_KEY_LOCATOR_H
#define SERVICE_QUEUE_ROUTER_KEY_LOCATOR_H

#include "node/base/list.h"
#include "node/cluster/metadata/metadata.h"
#include "node/queue/dedup/idempotency_key.h"

struct queue_router;
struct service;

/* What a log must know of a message's idempotency key. It is zeroed below FEATURE_LEVEL_1_1. */
struct key_rule {
    enum key_scope scope;
    uint64_t fingerprint;
};
struct key_rule key_rule_of(const struct service *s, enum key_scope scope, const struct record *record);

/* The owner keeps a request in place until its callback or key_locate_stop. */
struct key_locate_req {
    /* Set by the caller. */
    struct key_rule rule;
    unsigned char digest[ID_DIGEST_SIZE];
    uint64_t spread;     /* The home is this number modulo the number of partitions. */
    uint32_t partition;  /* That which the message selects now. The result replaces it. */
    uint64_t timeout_ms; /* 0 means none. */
    /* `text` explains an error, after which the message must not be appended. It is valid during the call,
     * which may start and stop requests. */
    void (*cb)(struct key_locate_req *req, int status, const char *text);

    /* Private. */
    struct locator_lane *lane; /* NULL unless the request is pending. */
    struct list node;
    uint8_t topic_id[TOPIC_ID_SIZE];
    uint32_t partition_count; /* That of the present home. */
    uint32_t asked;           /* The home, or a partition to which locations have led. */
    unsigned hops;
    bool has_location; /* `partition` is where this content was sent before. */
    size_t position;   /* In the frame that is in flight. */
    uint64_t started_ns;
};

/* Returns false if no other partition of the topic can have the key. */
bool key_locate_is_needed(const struct service *s, const struct topic_meta *topic, struct key_rule rule);
/* Requires key_locate_is_needed. `record` is the message. The callback runs once, and never from inside this
 * call. If the topic is deleted meanwhile, it reports success. */
void key_locate(struct service *s, struct key_locate_req *req, const struct topic_meta *topic,
                const struct record *record);
/* Prevents the callback. Has no effect unless the request is pending. */
void key_locate_stop(struct key_locate_req *req);

/* Fails all requests with ERR_SHUTTING_DOWN. */
void key_locator_stop(struct queue_router *r);

#endif

/* Several replicated queue logs (helper_engine.h) with real engines and shared cluster metadata, joined by a
 * network that the test can make lose, repeat and reorder frames. */
#ifndef TESTS_QUEUE_MOVE_WORLD_H
#define TESTS_QUEUE_MOVE_WORLD_H

#include "node/base/prng.h"
#include "tests/unit/queue/helper_engine.h"

enum { WORLD_LOGS_MAX = 16 };

struct world_log {
    struct world *world;
    struct rig *rig;
    struct metadata *own_metadata; /* The rig's, which the shared one replaces. */
    bool has_no_leader; /* The test sets this. The log then neither gets frames nor has a leader. */
};

struct world {
    struct metadata *metadata;
    struct prng prng;
    struct world_log logs[WORLD_LOGS_MAX];
    size_t log_count;
    struct list frames;
    uint64_t now_ms, changes;
    unsigned dead_letter_queue_requests, move_frames;
    uint64_t requested_inbox;  /* The id of the queue for which a mover last requested one. */
    uint64_t requested_keeper; /* Likewise. */
    unsigned declines;         /* The copies that movers have reported as declined. */
    unsigned estimates;        /* How often they have marked the totals of a queue as estimates. */
    uint64_t last_decliner;    /* The queue of the last of these calls. */
    struct bytes text;

    /* The test sets these fields. */
    unsigned loss_percent, repeat_percent, delay_max_ms;
    bool loses_responses;
    uint64_t log_over_quota; /* This log rejects moves. */
    bool omits_engines;      /* New transient queues get none, and no engine learns of changes. */
    const char *user;        /* The owner of new queues, or NULL. */
    uint64_t creator;        /* That of new bindings. */
};

struct world *world_start(uint64_t seed);
/* Checks that the replicas of each log have equal snapshots, and frees the world. */
void world_stop(struct world *w);
void world_run(struct world *w, uint64_t duration_ms);
/* Runs until no queue has a moving message. Fails the test if that takes more than a simulated minute. */
void world_settle(struct world *w);

/* ---- definitions. Settings have the form "name=value;name=value", and "!name" is chosen. ---- */

void world_create_topic(struct world *w, const char *name);
/* Creates the queue, and a log for each of its own partitions. A name that starts with "tmp" is transient. */
void world_create_queue(struct world *w, const char *name, const char *settings);
/* Creates the inbox that a mover has requested. */
void world_create_inbox(struct world *w, const char *queue);
void world_alter_queue(struct world *w, const char *name, const char *settings);
void world_put_policy(struct world *w, const char *pattern, const char *settings);
void world_delete_queue(struct world *w, const char *name);
void world_bind(struct world *w, const char *exchange, const char *queue, const char *routing_key);
/* `arguments` has the form of settings, in the order of a stored binding: by the names' lengths. */
void world_bind_with(struct world *w, const char *exchange, const char *queue, const char *routing_key,
                     const char *arguments);
void world_unbind(struct world *w, const char *exchange, const char *queue, const char *routing_key);
uint64_t world_queue_id(const struct world *w, const char *queue);

/* ---- messages ---- */

struct world_log *world_log(struct world *w, const char *queue, uint32_t partition);
/* Returns the rig of the queue's first partition, and makes its requests address that queue. */
struct rig *world_rig(struct world *w, const char *queue);
/* Publishes messages whose ids, and keys if `has_keys` is set, are the numbers from `first`. */
void world_publish(struct world *w, const char *queue, unsigned first, unsigned count, bool has_keys);
/* Receives the queue's ready messages and rejects them with the error text. */
void world_reject(struct world *w, const char *queue, const char *error);
/* Makes a scan move the ready messages of `from`. Returns their number. */
uint64_t world_redrive(struct world *w, const char *from, const char *to);
uint64_t world_moving(struct world *w, const char *queue);

/* Calls `each` for the committed records of a log. */
void world_each_record(const struct world_log *log, void (*each)(void *data, const struct record *record),
                       void *data);
/* Returns the ids of the committed records of the queue's first partition, as text such as "0-3 7". */
const char *world_ids(struct world *w, const char *queue);
/* Returns the values of a header in the last of those records, joined by '|', or NULL if it has none. */
const char *world_last_header(struct world *w, const char *queue, const char *name);
size_t world_snapshot_size(struct world *w, const char *queue);

#endif

/* The definitions that the queue checkers judge by: every queue that any node has known, and every route that
 * the workload has requested.
 *
 * A route leads from an exchange, or from a queue's name, to one queue. Nodes learn of a change at different
 * times, so the catalog records since when each node has had each route without interruption. */
#ifndef SIM_QUEUES_CATALOG_H
#define SIM_QUEUES_CATALOG_H

#include "node/cluster/metadata/queues/metadata_queues.h"
#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

/* Messages have a header with one of COLORS digits, and a filter selects one of them. */
#define HEADER_COLOR "color"
/* A message for BY_SELECTOR repeats its key in this header, which the bindings select. */
#define HEADER_SELECTED "selected"
enum { COLORS = 3, ROUTING_KEYS = 4, SIM_QUEUE_NAME_SIZE = 32, ROUTES_MAX = 128 };

/* Decides which messages a worker gets. */
struct worker_terms {
    int color; /* For color_selector, or -1. */
    enum key_affinity affinity;
    bool is_failover;
    bool ignores_delays; /* The native client has no such option, so taps.c adds it. */
    bool is_consumer;    /* Only in the terms that the engine has received. A cancellation clears it. */
};

/* The selectors of workers. The last one also matches the records without a color. */
static inline const char *color_selector(int color)
{
    return color == 0   ? HEADER_COLOR " = '0'"
           : color == 1 ? HEADER_COLOR " = '1'"
                        : HEADER_COLOR " IS NULL OR " HEADER_COLOR " = '2'";
}

enum sim_exchange { BY_NAME, BY_DIRECT, BY_TOPIC, BY_SELECTOR, BY_FANOUT, BY_DEAD_LETTERS, SIM_EXCHANGES };
const char *sim_exchange_name(enum sim_exchange exchange);

enum { POLICY_TTLS = 2, POLICY_TTL_STEP_MS = 300 }; /* A policy has a `ttl` of 0 or 300 ms. */

struct definition {
    uint64_t id;
    char name[SIM_QUEUE_NAME_SIZE];
    char dead_letter_queue[SIM_QUEUE_NAME_SIZE];
    enum queue_storage storage;
    /* The first settings that were seen, without their strings. `rate`, `ttl`, `max-attempts` and the length
     * limits are changed to whichever later value allows the engine more. */
    struct queue_settings settings;
    bool had_policy_ttl[POLICY_TTLS]; /* The `ttl` in `settings` is only the queue's own. */
    bool has_changed_attempts;
    bool has_changed_affinity; /* Leaders learn of that at different times, so no affinity is promised. */
    uint32_t rules;
    int64_t created_ms;
    int color; /* The color that the filter selects, or -1. */
    uint32_t partitions;
    uint64_t log_ids[HISTORY_PARTITIONS];
    uint64_t inbox_log_id; /* 0 if it has none. */
    bool is_deleted;       /* True once some node has applied the deletion. */
    bool keeps_name;       /* It has existed at a feature level at which a deletion remembers its name. */
    int64_t seek_limit;    /* All offsets that the operator has requested in seeks are below it. */
};

struct destination {
    enum sim_exchange exchange;
    unsigned key;                    /* For BY_DIRECT and BY_TOPIC. */
    char queue[SIM_QUEUE_NAME_SIZE]; /* For BY_NAME, and in a route. */
    bool is_topic;                   /* With BY_NAME: `queue` names a topic. */
};

struct route {
    struct destination to;
    struct {
        uint64_t queue_id; /* 0 while the node does not have the route. */
        uint64_t since_ns;
    } nodes[CLUSTER_MAX_NODES];
};

struct catalog {
    struct sim_cluster *cluster;
    struct bytes
        definitions; /* An array of pointers, in the order of the ids. A restore skips 2^32 of those. */
    struct route routes[ROUTES_MAX];
    unsigned route_count;
    uint64_t first_id_at_level_1_1; /* The queues from this id on were created at that level. 0 before it. */
    struct {
        unsigned incarnation;
        uint64_t version;
    } seen[CLUSTER_MAX_NODES];
};

/* Reads the node's metadata if it has changed. The node must not have closed its metadata log. */
void catalog_read_node(struct catalog *c, const struct sim_node *n);
/* Reads the metadata of all nodes that have it open. A stopping node still applies changes and confirms
 * messages. */
void catalog_read_all(struct catalog *c);

/* Returns true for the queues of clients that have their own checks. */
bool catalog_ignores(const char *queue);
size_t catalog_count(const struct catalog *c);
struct definition *catalog_at(const struct catalog *c, size_t position);
struct definition *catalog_find(const struct catalog *c, uint64_t id); /* Returns NULL if it is unknown. */
/* Returns the oldest queue that has had this name, or NULL. A deleted dead-letter queue is created again. */
const struct definition *catalog_first_named(const struct catalog *c, const char *name);
/* Returns true if a request with the queue's name can reach no other queue, on any node. */
bool catalog_is_only_one_named(struct catalog *c, const struct definition *d);
/* Returns true if no two queues with this name may have a message at the same position. */
bool catalog_has_unique_positions(const struct catalog *c, const char *name);
/* Returns true if each node that knows the queue has FEATURE_LEVEL_1_1. */
static inline bool catalog_began_at_level_1_1(const struct catalog *c, const struct definition *d)
{
    return c->first_id_at_level_1_1 != 0 && d->id >= c->first_id_at_level_1_1;
}
/* Returns a random queue that is not deleted, or NULL if the draw finds none. */
const struct definition *catalog_any_queue(const struct catalog *c);
/* Returns the queue whose private log or inbox this is, or NULL. */
const struct definition *catalog_owner_of_log(const struct catalog *c, uint64_t log_id);

/* Adds a route before it is requested. Returns NULL if it was added before, or at the limit. A late retry of
 * a request could otherwise undo a later one. */
const struct route *catalog_add_route(struct catalog *c, const struct destination *to);
/* Writes the routing key of a message, or with `is_binding` that of a binding. */
void destination_routing_key(const struct destination *to, bool is_binding, char key[SIM_QUEUE_NAME_SIZE]);
/* Returns the JMS selector of a binding, or NULL if it has none. */
const char *destination_selector(const struct destination *to);
bool route_matches(const struct route *route, const struct destination *to);
/* Returns the route's queue if the node, or with NULL every node, has had the route since `since_ns`. */
const struct definition *catalog_stable_target(const struct catalog *c, const struct route *route,
                                               const struct sim_node *n, uint64_t since_ns);

#endif

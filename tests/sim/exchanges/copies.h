/* Compares the copies that the targets of the exchange workload deliver with the routes of topology.h.
 *
 * A message is *stored* once it is confirmed or, for a dead letter, once any target has delivered it. Each
 * target of a stored message *owes* a copy. Any other message may arrive, but at most once in each target. */
#ifndef SIM_EXCHANGES_COPIES_H
#define SIM_EXCHANGES_COPIES_H

#include "proto/queue/stats.h"
#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"
#include "tests/sim/exchanges/topology.h"

enum { COPIES_MESSAGES_MAX = 6000 };

/* What SOURCE_FAILING does with a dead letter that has no route. */
enum unroutable_fate {
    UNROUTABLE_DROPPED,
    UNROUTABLE_WAITS,
    UNROUTABLE_MAY_WAIT, /* It waits only from an upgrade on. */
};

struct routed_message {
    struct shape shape;
    struct modeled_route route;
    unsigned publisher; /* Unique for each publisher. */
    int64_t sent_ms;    /* The true time. */
    bool is_stored;
    bool may_be_late;      /* It may have been routed after the declining target has lost its rule. */
    int64_t source_offset; /* -1 unless it is confirmed. */
    unsigned delivered;    /* A mask of queues. */
    int64_t offsets[TOPOLOGY_QUEUES];
};

/* The owner sets the first four fields, and zeroes the others. */
struct copies {
    struct sim_cluster *cluster;
    struct history *history;
    const struct topology *topology;
    enum unroutable_fate unroutable;
    /* The true time after which no purge takes effect. INT64_MAX if the outcome of one is unknown. */
    int64_t purged_ms;
    uint64_t kept;       /* The dead letters that the declining target has. */
    bool is_released;    /* The declining target may have lost its rule. */
    bool is_rerouted;    /* SOURCE_FAILING may have a route to TARGET_RESCUE. */
    bool has_new_leader; /* A source has had an election, which may repeat the count of a decline. */
    unsigned hashed[TOPOLOGY_KEYS]; /* The bit of the target that each key has selected, or 0. */
    unsigned count;
    struct routed_message messages[COPIES_MESSAGES_MAX];
};

/* Returns the number of the new message. */
unsigned copies_sent(struct copies *c, const struct shape *shape, const struct modeled_route *route,
                     unsigned publisher);
void copies_confirmed(struct copies *c, unsigned number, int64_t offset);
void copies_delivered(struct copies *c, unsigned number, enum topology_queue queue, int64_t offset);
/* Call it before the declining target loses its rule. */
void copies_release(struct copies *c);
/* Call it before SOURCE_FAILING gets its route to TARGET_RESCUE, when it has only waiting dead letters. */
void copies_reroute(struct copies *c);

/* Returns the number of copies that the queue owes or has delivered. */
unsigned copies_expected(const struct copies *c, enum topology_queue queue);
/* Returns the number of dead letters that must be waiting for a route. */
unsigned copies_stranded(const struct copies *c);
/* Returns true if the targets in the mask have delivered all that they owe. Otherwise writes why not. */
bool copies_are_delivered(const struct copies *c, unsigned targets, char *why, size_t why_size);
/* Returns true if the totals of the queues account for the declined, unroutable and purged copies. */
bool copies_are_counted(const struct copies *c, const struct queue_stats stats[TOPOLOGY_QUEUES], char *why,
                        size_t why_size);
/* Checks the order of the copies, and counts the routes that the run has covered. */
void copies_finish(const struct copies *c);

#endif

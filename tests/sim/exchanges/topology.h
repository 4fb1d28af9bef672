/* The exchanges, bindings and queues of the exchange workload, and a model of the routing through them. The
 * model shares no code with the node: each kind of binding lists the messages that it matches. */
#ifndef SIM_EXCHANGES_TOPOLOGY_H
#define SIM_EXCHANGES_TOPOLOGY_H

#include "node/cluster/metadata/queues/metadata_queues.h"
#include "proto/queue/death.h"
#include "tests/sim/env/env_sim.h"

/* Every message of a source becomes a dead letter. The other queues are the targets. */
enum topology_queue {
    SOURCE_EXPIRING,
    SOURCE_FAILING,
    TARGET_LEFT, /* A hash exchange chooses between this one and the next. */
    TARGET_RIGHT,
    TARGET_PURGED,
    TARGET_FULL,
    TARGET_DECLINING,
    TOPOLOGY_QUEUES,
    TOPOLOGY_SOURCES = TARGET_LEFT,
    TARGET_RESCUE = TARGET_LEFT, /* It finally gets the dead letters that have waited for a route. */
};
extern const char *const topology_queue_names[TOPOLOGY_QUEUES];

enum { TOPOLOGY_EXCHANGES_MAX = 16, TOPOLOGY_BINDINGS_MAX = 96, TOPOLOGY_NONE = -1 };
enum { TOPOLOGY_KEYS = 4, TOPOLOGY_COLORS = 3 };
extern const char *const topology_keys[TOPOLOGY_KEYS];
extern const char *const topology_colors[TOPOLOGY_COLORS]; /* Values of the header "color", or NULL. */

/* What the declining target declines. */
enum decline_rule { DECLINES_LARGE, DECLINES_DEAD_LETTERS, DECLINES_ALL, DECLINE_RULES };

struct topology {
    struct topology_exchange {
        char name[24];
        enum exchange_type type;
        bool is_delayed;
        int alternate; /* An index, or TOPOLOGY_NONE. */
    } exchanges[TOPOLOGY_EXCHANGES_MAX];
    struct topology_binding {
        unsigned source, destination;
        bool to_exchange;
        const struct binding_kind *kind;
    } bindings[TOPOLOGY_BINDINGS_MAX];
    unsigned exchange_count, binding_count;
    /* The first so many exchanges route to the targets. Each of the next leads to one source. */
    unsigned router_count;
    unsigned rescue_exchange; /* The last one, a fanout exchange without bindings. */
    struct topology_source {
        unsigned exchange; /* Its dead-letter exchange. */
        int key;           /* Its dead-letter routing key, or TOPOLOGY_NONE. */
        enum death_reason reason;
        bool drops_unroutable; /* Its settings are those with which a letter does not wait for a route. */
    } sources[TOPOLOGY_SOURCES];
    enum decline_rule decline_rule;
};

/* The properties of a message that decide its route. */
struct shape {
    unsigned exchange; /* To which it is published. */
    unsigned key, color;
    bool is_large;
    unsigned delay_ms; /* Its header x-delay, or 0. */
};

/* The queues are masks of enum topology_queue. */
struct modeled_route {
    int source;         /* Where the message dies, or TOPOLOGY_NONE if it is published to the targets. */
    unsigned targets;   /* They get one copy each. */
    unsigned delayed;   /* Their copy, if they get one, waits for the message's delay. */
    int hashed_key;     /* Unless it is TOPOLOGY_NONE, this key also selects TARGET_LEFT or TARGET_RIGHT. */
    unsigned declined;  /* They count their copy instead. */
    bool is_held;       /* Its only target rejects this dead letter, which waits until that has no rule. */
    bool is_unroutable; /* It is a dead letter that selects no queue. */
    unsigned matched;   /* The mask of the exchanges in which a binding has matched. */
    bool uses_alternate, uses_reason;
};

/* Draws a topology with an exchange of each type that exchange_type_name knows, and a delayed one. It asserts
 * that the model has bindings for each type. */
void topology_draw(struct topology *t, struct sim *sim);
/* Returns the binding as a client would add it. The result points into `t`, and to constants. */
struct binding_meta topology_binding(const struct topology *t, unsigned index);
/* Draws a message, and returns its route. `source` may be TOPOLOGY_NONE. No target could get two copies, and
 * no delay depends on a hash. Returns false if it has found no such message.
 */
bool topology_draw_message(const struct topology *t, struct sim *sim, int source, struct shape *shape,
                           struct modeled_route *route);

#endif

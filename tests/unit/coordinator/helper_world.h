/* A simulated environment (struct world) for the engine, without a node. The test decides when records commit
 * and when clients read their queued messages. The clients follow the native membership protocol. */
#ifndef UNIT_COORDINATOR_HELPER_WORLD_H
#define UNIT_COORDINATOR_HELPER_WORLD_H

#include "node/coordinator/native/engine.h"

enum { WORLD_CLIENTS = 24, WORLD_TOPICS = 8, WORLD_GROUPS = 2 };

struct world;

struct message {
    struct list node;
    bool is_push;
    int status;
    int64_t epoch;
    bool stable;
    struct partition_set assigned;
};

/* The client side of one group member. */
struct client {
    struct world *world;
    unsigned number;
    char id[32];
    const char *group;
    const char *instance_id, *rack, *pattern, *assignor;
    const char *topics[WORLD_TOPICS];
    size_t topic_count;
    struct engine_connection connection;
    unsigned generation;    /* Incremented whenever the connection closes. */
    bool connected, joined; /* `joined` is true if the last join succeeded. */
    bool joining;
    int status; /* Status of the last join response. */
    int end_status; /* Status of the last push that ended the membership. */
    int64_t epoch;
    struct partition_set assigned; /* The last assignment that the coordinator sent. */
    struct partition_set reading;
    bool stable;
    /* True if the client has not reported its partitions since it received its last assignment. */
    bool unreported;
    struct list inbox;            /* Messages that the client has not read yet. */
    unsigned lost;                /* Number of errors that require the client to rejoin. */
    bool replaced;                /* True for a static member that lost its membership; it does not rejoin. */
    unsigned moved_in, moved_out; /* Partitions gained and lost since the test reset the counters. */
};

/* A poll and its outcome. */
struct world_poll {
    struct engine_poll poll;
    bool is_done;
    int status;
};

struct world {
    struct group_table table;
    struct engine *engine;
    struct engine_time time;
    struct engine_topic topics[WORLD_TOPICS];
    uint8_t ids[WORLD_TOPICS][TOPIC_ID_SIZE];
    size_t topic_count;
    bool (*in_rack)(void *data, const struct engine_topic *topic, uint32_t partition, const char *rack);
    bool (*may_describe_topic)(void *data, const Flotilla__MemberValue *member, const char *topic);
    /* Group changes (transitions) that are being replicated, oldest first. */
    struct engine_transition *transitions[WORLD_GROUPS * 4];
    size_t transition_count;
    unsigned transitions_started;
    struct client clients[WORLD_CLIENTS];
    size_t record_count;
    unsigned deaths;
    bool should_yield; /* If true, the engine yields at every opportunity. */
    int last_status;
    struct engine_settings settings;
};

void world_open(struct world *w);
void world_close(struct world *w);
void world_add_topic(struct world *w, const char *name, uint32_t partitions);
/* Calls engine_run once. */
void world_run(struct world *w);
/* Advances the clock and runs the engine, without committing any transition. */
void world_pass(struct world *w, uint64_t ms);
/* Completes the oldest transition: commits it if `status` is 0, and fails it otherwise. */
void world_commit(struct world *w, int status);
/* Advances the clock by `ms` in small increments, delivering all messages and committing all transitions
 * after each. */
void world_settle(struct world *w, uint64_t ms);
/* Replaces the coordinator with a new one. The first `committed` transitions in flight commit, and the others
 * are lost. */
void world_fail_over(struct world *w, size_t committed);

struct client *world_client(struct world *w, unsigned number, const char *group);
void client_subscribe(struct client *c, const char *topic);
void client_join(struct client *c);
void client_leave(struct client *c);
void client_disconnect(struct client *c); /* Also drops the client's unread messages. */
void client_heartbeat(struct client *c);
/* Returns true if the client received an error after which the client library would rejoin automatically. */
bool client_must_rejoin(const struct client *c);
/* Reads one message and releases any revoked partitions. If `report` is set, reports the release to the
 * engine. */
void client_read(struct client *c, bool report);

const struct consumer_member *world_member(const struct world *w, const struct client *c);
/* Asserts that no partition has two owners and that every member reads only partitions that it owns. */
void world_check_owners(const struct world *w);
/* Asserts that every subscribed partition has exactly one reader and, with the sticky assignor, that no
 * reader has two partitions more than another subscriber of its topic. */
void world_check_stable(const struct world *w, const char *group);
/* Serializes the table in a fixed order, so two tables can be compared. */
void world_print_table(const struct group_table *t, struct bytes *out);

#endif

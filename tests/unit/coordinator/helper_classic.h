/* A coordinator of classic groups without a node: a clock of the test's own, and a log whose commits come
 * when the test says so. */
#ifndef UNIT_COORDINATOR_HELPER_CLASSIC_H
#define UNIT_COORDINATOR_HELPER_CLASSIC_H

#include "node/coordinator/classic/classic.h"

enum {
    DELAY_MS = 500,
    SESSION_MS = 10000,
    REBALANCE_MS = 30000,
    ID_SIZE = 64,
    BYTES_MAX = 1000,
    NODE_BYTES_MAX = 50000,
    CALLS_MAX = 32,
    STEPS_MAX = 16
};

/* A join or sync, and its answer. */
struct call {
    bool answered;
    int16_t error;
    int32_t generation;
    char member_id[ID_SIZE], leader[ID_SIZE], protocol[ID_SIZE], assignment[ID_SIZE];
    size_t members;
    bool skip_assignment;
};

struct classic_world {
    struct classic_settings settings;
    size_t node_bytes;
    struct classic *classic;
    struct classic_table table;
    uint64_t now_ms;
    unsigned ids;
    struct call calls[CALLS_MAX];
    unsigned call_count;
    struct classic_transition *steps[STEPS_MAX];
    unsigned step_count;
};

/* cmocka's: *state becomes one. */
int classic_set_up(void **state);
int classic_tear_down(void **state);

void pass(struct classic_world *w, uint64_t ms);
/* Into the table, as from the log. */
void apply_group(struct classic_world *w, const char *group, const Flotilla__ClassicValue *value);
/* The log takes what is on its way. */
void commit_steps(struct classic_world *w);
/* Another node becomes the coordinator. */
void fail_over(struct classic_world *w);

struct who {
    const char *member_id, *instance_id, *metadata;
    bool named;        /* an id is asked for first */
    const char *group; /* NULL: "g" */
    int32_t session_ms;
};

/* The call may be answered already, or later. */
struct call *join_as(struct classic_world *w, struct who who);
struct call *join(struct classic_world *w, const char *member_id);
/* Assigns `assignment` to member `to`, or nothing if that is "". */
struct call *sync_with(struct classic_world *w, const char *member_id, int32_t generation, const char *to,
                       const char *assignment);
int16_t heartbeat(struct classic_world *w, const char *member_id, int32_t generation);
enum classic_state state_of(const struct classic_world *w);
/* A stable group of c-1 (the leader) and c-2; returns its generation. */
int32_t two_members(struct classic_world *w);

#endif

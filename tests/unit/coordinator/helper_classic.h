/* A test fixture for the classic group state machine, without a node. The test controls the clock and decides
 * when records commit. */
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
    TRANSITIONS_MAX = 16
};

/* The response to a JoinGroup or SyncGroup request. */
struct call {
    bool completed;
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
    struct classic_transition *transitions[TRANSITIONS_MAX];
    unsigned transition_count;
};

/* These cmocka fixtures create and destroy a struct classic_world in *state. */
int classic_set_up(void **state);
int classic_tear_down(void **state);

void pass(struct classic_world *w, uint64_t ms);
/* Applies a group record directly to the table. */
void apply_group(struct classic_world *w, const char *group, const Flotilla__ClassicValue *value);
/* Commits all group changes that are being replicated. */
void commit_transitions(struct classic_world *w);
/* Replaces the coordinator with a new one that starts from the table. */
void fail_over(struct classic_world *w);

struct member_options {
    const char *member_id, *instance_id, *metadata;
    bool needs_member_id; /* If true, the member must request an id before joining. */
    const char *group;    /* NULL selects the group "g". */
    int32_t session_ms;
};

/* Sends a JoinGroup request. The returned call completes immediately or later. */
struct call *join_as(struct classic_world *w, struct member_options member_options);
struct call *join(struct classic_world *w, const char *member_id);
/* Sends a SyncGroup request from `member_id`. The request gives `assignment` to member `to`; if `to` is
 * empty, it has no assignments. */
struct call *sync_with(struct classic_world *w, const char *member_id, int32_t generation, const char *to,
                       const char *assignment);
int16_t heartbeat(struct classic_world *w, const char *member_id, int32_t generation);
enum classic_state state_of(const struct classic_world *w);
/* Creates a stable group of c-1 (the leader) and c-2, and returns its generation. */
int32_t two_members(struct classic_world *w);

#endif

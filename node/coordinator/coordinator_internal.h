/* Private declarations shared by the source files of the coordinator. */
#ifndef COORDINATOR_COORDINATOR_INTERNAL_H
#define COORDINATOR_COORDINATOR_INTERNAL_H

#include "node/coordinator/missed_records.h"
#include "node/coordinator/state.h"

enum { GROUPS_METRICS = 7, GROUPS_GAUGES = 3 };

struct groups {
    struct groups_options options;
    struct partition_state_machine machine;
    struct list coordinators;
    struct groups_stats stats;
    size_t classic_bytes; /* Memory used by the members of all classic groups. */
    struct metric counters[GROUPS_METRICS];
    struct metric gauges[GROUPS_GAUGES];
    uint64_t log_window_s; /* The second for which log messages are being counted. */
    unsigned log_lines, log_suppressed;
    rebalance_observer rebalanced; /* May be NULL. */
    void *rebalanced_data;
    missed_observer missed; /* May be NULL. */
    void *missed_data;
};

struct group_coordinator {
    struct groups *service;
    struct group_state *state;
    struct engine *engine;
    struct classic_coordinator *classic;
    uint64_t term;
    struct list node;           /* Link in service->coordinators. */
    struct list pending_writes; /* Transitions that are being replicated. */
    struct list deletions;      /* Deletion requests in progress. */
    struct env_timer timer, expiry;
    struct env_task task;
    uint64_t topics_version;       /* Version of the topic list that the engine last saw. */
    size_t converting_bytes;       /* Size of the records of the conversions in flight. */
    struct repetition *repetition; /* NULL unless the state is being repeated in the log; see repetition.c. */
    int64_t repeated_offset;       /* The log has all of the state from this offset on. */
};

/* Reports the usage of the coordinators' limits until limit_unwatch. It is defined in space.c. */
void groups_watch_limits(struct groups *g);
/* Runs the engine at the end of this loop iteration, so it handles all of the iteration's events together. */
void coordinator_run_soon(struct group_coordinator *c);
void coordinator_stop_repetition(struct group_coordinator *c);

/* Adds the tombstones that delete a group's state other than its offsets. The group must be empty. */
void coordinator_delete_group_state(struct group_coordinator *c, const char *group,
                                    struct group_records *records);
/* Deletes the state of an empty classic group whose name a native group has taken. The offsets remain. */
void coordinator_convert_classic(struct group_coordinator *c, const char *group);
/* Returns true if the set includes the topic, or if this node does not know the topic's name. */
bool coordinator_is_subscribed(const struct group_coordinator *c, const struct subscriptions *topics,
                               const uint8_t topic_id[TOPIC_ID_SIZE]);
/* Detaches the deletion requests from a stopping coordinator. Each request ends when its current batch
 * completes. */
void coordinator_detach_deletions(struct group_coordinator *c);

/* Counts and logs a membership change. */
void groups_log_event(struct groups *g, const struct engine_log_event *n);
void groups_note_rebalance(struct groups *g, const char *group, size_t members, uint64_t duration_ms);
/* Logs an event of a classic group. `member_id` is empty if the event concerns the entire group. */
void groups_note_classic(struct groups *g, const char *group, const char *member_id, const char *message,
                         int32_t generation, size_t members);

#endif

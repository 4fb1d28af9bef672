/* The state that each replica of __consumer_offsets derives from its committed records. Private to
 * node/coordinator. */
#ifndef COORDINATOR_STATE_H
#define COORDINATOR_STATE_H

#include "node/coordinator/coordinator.h"
#include "node/coordinator/offsets/offsets_table.h"
#include "node/coordinator/offsets/pending_offsets.h"

struct group_state {
    struct partition *partition;
    struct groups *service; /* NULL if the partition runs without a coordinator. */
    struct offsets_table *offsets;
    struct pending_offsets pending;
    struct group_table groups;
    struct classic_table classic;
    struct outbox outbox;
    struct list commits;                   /* Offset commits that are in the outbox or being replicated. */
    struct group_coordinator *coordinator; /* NULL unless this replica is a ready leader. */
    int64_t history;                       /* The members belong to this history; see restored.c. */
    struct history_write *history_write;   /* NULL unless the leader is storing a new history. */
    struct missed_write *missed_writes;    /* Hash table of those in flight; see missed_records.c. */
};

/* Lets the writes of missed_records.c complete after the state is freed. */
void missed_records_detach(struct group_state *state);

/* These four functions are defined in restored.c. The first returns true if the members belong to the
 * cluster's history. Otherwise it starts to remove them, and the coordinator must not start yet. */
bool restored_check(struct group_state *state);
void restored_stop(struct group_state *state);
void restored_apply(struct group_state *state, const struct record *record);
struct groups_role groups_role_of(const struct group_state *state);

/* Returns true if an offset commit of the group is being replicated. Defined in offsets_commit.c. */
bool offsets_commit_in_flight(const struct group_state *state, const char *group);

/* These three functions are defined in coordinator.c. */
void coordinator_start(struct group_state *state, uint64_t term);
void coordinator_stop(struct group_state *state);
struct engine *coordinator_engine(struct group_coordinator *c);

/* Returns the key of an offset's record, which points to the arguments. Defined in offsets.c. */
Flotilla__GroupKey offsets_key(const char *group, const uint8_t *topic_id, uint32_t partition);
/* Adds tombstones for the group's offsets in `partitions`, or for all of them if it is NULL. Returns false if
 * `records` reached the batch size limit and some offsets were omitted. Defined in offsets.c. */
bool offsets_delete(const struct group_state *state, const char *group,
                    const struct partition_set *partitions, struct group_records *records);
bool offsets_delete_one(const char *group, const struct offsets_entry *entry, struct group_records *records);

#endif

/* After an event that may have lost records or metadata, moves every counter whose values clients keep beyond
 * the lost values (decision 15). Each such event describes a Loss, and the metadata applies it. */
#ifndef CLUSTER_METADATA_RECOVERY_LOSS_H
#define CLUSTER_METADATA_RECOVERY_LOSS_H

#include "proto/schema/metadata.pb-c.h"
#include <stdbool.h>

struct logger;
struct metadata;
struct partition_meta;
struct topic_meta;

/* What the recorded losses demand of one log. */
struct log_floor {
    int64_t offset; /* The offset floor, which also sets the lowest term. */
    int64_t jump;   /* If not 0, the log skips this many offsets, once, instead of reaching the floor. */
    bool allows_small_jump; /* False for the logs of queues and coordinators, which rely on unique offsets. */
};

/* The hosts that an operator has named as lost. Retired ones are lost without being named. */
struct lost_hosts {
    const uint32_t *ids;
    size_t count;
};

/* Returns true if the last loss of metadata came after another history had this time and highest offset. */
bool loss_covers(const struct metadata *m, int64_t time_ms, int64_t end_offset);
/* Logs a warning if the time of a loss that `m` is about to apply is evidently wrong. */
void loss_check_clock(const struct metadata *m, const Flotilla__Loss *loss, struct logger *logger);

/* Raises the offset floor of all existing and later logs, skips ids, and ends the transactions, group
 * memberships, receipts and sessions of the lost history. */
void loss_apply(struct metadata *m, const Flotilla__Loss *loss);
/* Does the same, except that the logs for which loss_spares_log is true keep their floors. */
void loss_apply_sparing(struct metadata *m, const Flotilla__Loss *loss, struct lost_hosts lost);
/* Returns true if a majority of the log's voters survives. No other node can then have committed a record or
 * a move that the survivors lack, whatever the metadata has lost. If `m` has outdated voters, the log's own
 * takeover makes it jump. A coordinator's log is never spared, because it acts on the loss in a new term. */
bool loss_spares_log(const struct metadata *m, const struct topic_meta *topic,
                     const struct partition_meta *partition, struct lost_hosts lost);
/* Raises only the floors of the logs that the loss lists. It ignores those that are deleted. A coordinator's
 * log stands for those of all coordinators, and ends the transactions, group memberships and receipts. */
void loss_apply_to_logs(struct metadata *m, const Flotilla__Loss *loss);
/* Gives the partitions from index `first` on the floor of new logs, which the lost metadata may have had. */
void loss_raise_added_logs(const struct metadata *m, struct topic_meta *topic, uint32_t first);
struct log_floor loss_floor_of_log(const struct topic_meta *topic, const struct partition_meta *partition);

/* Returns an offset above `end_offset`, and above all that the lost continuations of a log with that end have
 * reached by the cluster time `time_ms`. */
int64_t offset_after_loss(int64_t time_ms, int64_t end_offset);
/* Returns the offset floor of a log that is added to `m`. `own_floor` is 0, or a result of offset_after_loss
 * if the log has a lost continuation of its own. */
int64_t loss_floor_of_new_log(const struct metadata *m, int64_t own_floor);
/* Returns the own floor for a new log of a queue that was created at `created_ms`. It is 0 unless a deleted
 * queue may have had the name (queues/deleted_names.h). */
int64_t loss_floor_of_queue(const struct metadata *m, const char *vhost, const char *name,
                            int64_t created_ms);

/* Returns the lowest term in which a log with this offset floor may have a leader, or 0. */
uint64_t loss_term_floor(int64_t offset_floor);
/* Returns how far the loss raises the term of a log of `m`: to the new floor, or in step with it. */
uint64_t loss_term_distance(const struct metadata *m, const Flotilla__Loss *loss, uint64_t term);

#endif

/* A gate lets a higher layer delay the two ends of a produce request on the leader: its proposal and its
 * acknowledgement. It can also delay a fetch on any replica. The index by subject is its only user
 * (node/queue/stream/). */
#ifndef PARTITION_GATE_H
#define PARTITION_GATE_H

#include "node/partition/partition.h"

struct partition_gate {
    /* Receives each valid batch as the producer has sent it, and may set req->check_status to the result of
     * produce_fail to reject it. Returns true to have it submitted immediately. Otherwise it and all later
     * batches wait, and both arguments stay valid, until partition_resume_produce. */
    bool (*prepare)(struct partition_gate *gate, struct produce_req *req, const struct slice *batch);
    /* Returns true if the records below `end_offset` may be acknowledged. Otherwise they wait for
     * partition_release_responses or the end of the term. */
    bool (*may_acknowledge)(struct partition_gate *gate, int64_t end_offset);
    /* Returns true if a fetch may have a message that was expired at `time_ms`, and is not in REMOVALS_AHEAD
     * yet. `timestamp_ms` is its first record's, as a cluster time. */
    bool (*is_expiring)(struct partition_gate *gate, int64_t timestamp_ms, int64_t end_offset,
                        int64_t time_ms);
};

void partition_set_gate(struct partition *p, struct partition_gate *gate); /* `gate` may be NULL. */
struct partition_gate *partition_gate_of(const struct partition *p);
/* Submits or rejects the waiting batch inside this call, which may free the partition. It must not be called
 * from a callback of the Raft group. */
void partition_resume_produce(struct partition *p);
void partition_release_responses(struct partition *p);

/* A reference keeps a partition that has begun to open from being destroyed and erased. */
void partition_ref(struct partition *p);
void partition_unref(struct partition *p);
const struct topic_config *partition_config(const struct partition *p);
struct consensus *partition_consensus(const struct partition *p);
struct cluster *partition_cluster(const struct partition *p);

#endif

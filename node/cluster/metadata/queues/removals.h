/* The metadata's part in the deletion of queues and topics (decision 35).
 *
 * It decides between a conditional deletion and the end of its fences. Each queue and topic has the highest
 * number of a fence that was lifted. A leader keeps a fence until it sees that number, and from then on a
 * deletion that names the fence fails. No timing can thus delete what a leader has accepted after its check.
 *
 * Every host logs a deletion when it applies it, so the line does not depend on the node that has asked. */
#ifndef CLUSTER_METADATA_QUEUES_REMOVALS_H
#define CLUSTER_METADATA_QUEUES_REMOVALS_H

#include "node/cluster/metadata/queues/metadata_queues.h"

/* The values of both enums are stored in the metadata log and must not change. */
enum removal_cause {
    REMOVAL_REQUEST = 0,
    REMOVAL_EXPIRES = 1,
    REMOVAL_AUTO_DELETE = 2,
    REMOVAL_CONNECTION_ENDED = 3, /* Of an exclusive queue. */
    REMOVAL_NODE_ENDED = 4,       /* Of a transient queue. */
    REMOVAL_EXCHANGE_DELETED = 5,
    REMOVAL_CAUSES,
};
enum count_precision { COUNT_UNKNOWN = 0, COUNT_EXACT = 1, COUNT_ESTIMATED = 2 };

/* Returns the highest lifted fence of the queue or, if `queue_id` is 0, of the topic. It is 0 for an unknown
 * object. */
uint64_t metadata_lifted_fence(const struct metadata *m, const uint8_t *topic_id, uint64_t queue_id);

enum { REMOVAL_FIELDS_SIZE = 1024 };
/* Writes the fields of a log line that name the cause and the count, and returns `out`. */
const char *removal_format(char out[REMOVAL_FIELDS_SIZE], const Flotilla__Removal *removal, uint64_t messages,
                           enum count_precision precision);

/* ---- for applying commands. `removal` may be NULL, except for a lift. ---- */

struct queue_entry;
struct topic_entry;

/* These two return 0, or ERR_CONFLICT without a change. The second one also deletes the topic's queues. */
int removals_delete_queue(struct metadata *m, struct queue_entry *q, const Flotilla__Removal *removal,
                          const Flotilla__Cleanup *cleanup);
int removals_delete_topic(struct metadata *m, struct topic_entry *topic, const Flotilla__Removal *removal);
/* Skips the objects that do not exist, and returns 0. */
int removals_lift_fences(struct metadata *m, const Flotilla__Removal *removal);
/* Lifts the fences of the virtual host's queues if any may be expiring by one of its present policies. */
void removals_prepare_policy_change(struct metadata *m, const char *vhost);

#endif

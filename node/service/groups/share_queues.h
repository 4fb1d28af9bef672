/* The queues of Kafka share groups (KIP-932). A share group reads a topic through the attached queue
 * GROUP@TOPIC in the default virtual host. A topic's name cannot contain '@', so the last one separates the
 * two. An operator may create that queue in advance, with any settings.
 *
 * As in Kafka, the rights to read the group and the topic suffice to consume. */
#ifndef SERVICE_GROUPS_SHARE_QUEUES_H
#define SERVICE_GROUPS_SHARE_QUEUES_H

#include "node/service/partition_call.h"
#include "node/service/queues/definitions/definitions.h"

/* Returns the queue in this node's view, or NULL if there is none or it is not attached to the topic. Checks
 * no right. The pointer is valid during the loop iteration. */
const struct queue_meta *share_queue(const struct service *s, const char *group, const char *topic);
/* Checks `access` and fills `route`. Returns 0 if this node leads the partition, and otherwise an error of
 * partition_call.h. Sets `*q` to the group's queue for that topic, or to NULL, as after every error. */
int share_queue_resolve(const struct session *session, const char *group, const struct partition_id *id,
                        struct topic_access *access, struct route *route, const struct queue_meta **q);

/* Returns true if the queue belongs to a share group, and copies the group's name. */
bool share_queue_group(const struct queue_meta *q, char group[QUEUE_NAME_MAX + 1]);
/* Calls `each`, unless it is NULL, for the group's queues in name order. Returns their number. */
size_t share_each_queue(const struct service *s, const char *group,
                        void (*each)(void *data, const struct queue_meta *q), void *data);

/* Returns true if a session that may change or delete the group may do the same to this queue. A queue with
 * custom settings is an operator's, and needs the right on the queue too. */
bool share_queue_permits(const struct session *session, enum acl_operation operation,
                         const struct queue_meta *q);
/* Returns true if that holds for all queues of the group. */
bool share_queues_permit(const struct session *session, enum acl_operation operation, const char *group);
#define SHARE_QUEUE_DENIED_MESSAGE(right)                                                                    \
    "a queue of the group has custom settings, so this also needs the right to " right                       \
    " the queue GROUP@TOPIC"

/* Finds the queue, or creates it with the group's settings, and sets `req->queue_id`. The rules of
 * definitions.h apply to the request. */
void share_queue_open(const struct session *session, struct definition_req *req, const char *group,
                      const char *topic, definition_cb cb);

#endif

/* The positions of a share group, which are those of its queues. groups/groups.h has the rules for requests
 * and callbacks. The calls need rights on the group and the topics. Only a deletion can need one on a
 * queue (share_queue_permits). They are not atomic, and can be repeated after an error. Each can fail like
 * share_group_check, or with ERR_TIMED_OUT. */
#ifndef SERVICE_GROUPS_SHARE_OFFSETS_H
#define SERVICE_GROUPS_SHARE_OFFSETS_H

#include "node/service/groups/committed.h"
#include "proto/arena.h"

struct share_offset {
    uint32_t partition;
    int64_t start_offset; /* No record below it is unsettled. */
    /* Results. */
    int64_t lag; /* The unsettled records, and the offsets behind an open transaction; -1 if unknown. */
    int32_t leader_epoch;
    int status;
    int64_t counted_end; /* Private. */
};

struct share_topic_offsets {
    const char *name;
    struct share_offset *offsets;
    size_t count;
    /* Results. */
    uint8_t id[TOPIC_ID_SIZE];
    int status; /* An error applies to all of the topic's partitions. */
};

struct share_offsets_req {
    struct group_req base;
    struct share_topic_offsets *topics;
    size_t count;
    /* If set, share_offsets_describe allocates `topics` here, for all visible topics of the group. The caller
     * must check whether the arena has run out. */
    struct arena *all_topics;
};

/* Leaves an offset as it is if the group has no position in that partition. */
void share_offsets_describe(const struct session *session, struct share_offsets_req *req, group_cb cb);
/* Restarts the group at the offsets, and creates missing queues. Fails with ERR_GROUP_NOT_EMPTY. */
void share_offsets_alter(const struct session *session, struct share_offsets_req *req, group_cb cb);
/* Deletes the queues of the topics. Fails with ERR_GROUP_NOT_EMPTY or ERR_UNKNOWN_GROUP. */
void share_offsets_delete(const struct session *session, struct share_offsets_req *req, group_cb cb);

/* Visits the partitions in which a share group has a lag, during the callback of group_describe. */
void share_offsets_each_lag(const struct group_read_req *req,
                            void (*each)(void *data, const uint8_t *topic_id,
                                         const struct share_offset *offset),
                            void *data);

/* ---- for the service layer ---- */

/* Continues group_describe for a share group: sets `positions`, and calls `read` again. */
void share_offsets_load(struct group_read_req *req);
/* Reports each of those start offsets as if it had just been committed. */
void share_offsets_each(const struct group_read_req *req,
                        void (*each)(void *data, const struct offset_commit *offset), void *data);
/* Continues group_delete for a share group: deletes all of its queues, and finishes the call. */
void share_offsets_delete_all(struct group_req *req);

#endif

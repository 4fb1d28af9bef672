/* Resets the offsets of a consumer group. groups.h has the rules for requests and callbacks.
 *
 *   group_reset_plan --> the caller sets each `after` --> group_reset_commit
 *
 * The caller performs the middle step because it involves the partitions' leaders. A preview omits the last
 * step, and needs the same rights: read on the group and on its topics. */
#ifndef SERVICE_GROUPS_RESET_H
#define SERVICE_GROUPS_RESET_H

#include "node/service/groups/committed.h"

struct offset_reset {
    const struct topic_meta *topic; /* Valid only during the callback of group_reset_plan. */
    uint32_t partition;
    int64_t before; /* -1 if the group has no offset. */
    int64_t after;
};

struct group_reset_req {
    /* Set by the caller. */
    struct group_read_req read; /* Only `base.data` and `base.group`. */
    const char *const *topics;  /* Distinct names. None selects each topic in which the group has an offset. */
    size_t topic_count;
    int64_t partition;          /* -1 selects all. */
    bool needs_offset; /* Omits the partitions in which the group has no offset. */

    /* The plan, sorted by topic name and partition. */
    struct offset_reset *resets;
    size_t count;

    /* Private. */
    struct offset_commit *offsets;
    struct group_commit_req commit;
};

/* Selects the partitions. Can fail with ERR_TOPIC_DENIED, ERR_UNKNOWN_TOPIC, ERR_UNKNOWN_PARTITION or
 * ERR_TOO_LARGE, and with ERR_UNKNOWN_GROUP or ERR_GROUP_NOT_EMPTY if it selects nothing. After success, the caller must eventually call group_reset_close. */
void group_reset_plan(const struct session *session, struct group_reset_req *req, group_cb cb);
/* Works like group_commit_offsets for a client outside the group. `cb` gets a request with the same `data`.
 */
void group_reset_commit(const struct session *session, struct group_reset_req *req, group_cb cb);
void group_reset_close(struct group_reset_req *req);

#endif

/* The committed offsets of consumer groups. groups.h has the rules for requests and callbacks. */
#ifndef SERVICE_GROUPS_COMMITTED_H
#define SERVICE_GROUPS_COMMITTED_H

#include "node/coordinator/group/partition_set.h"
#include "node/coordinator/offsets/offset_commit.h"
#include "node/partition/transactions/claim.h"
#include "node/service/groups/classic_members.h"

/* ---- commit ---- */

struct group_commit_req {
    struct group_req base;

    /* Set by the caller. */
    const struct offset_commit *offsets;
    size_t count;
    /* The committing Kafka client, or NULL. In a native group, its generation is its member epoch. If the
     * member is rejected, its `error` is set, nothing is committed, and the callback's status is 0. */
    struct classic_member_ref *classic_member;
    /* Used if `classic_member` is NULL: the id of a native member, or "" for a client outside the group. */
    const char *member_id;
    int64_t member_epoch;
    /* The transaction that the commit belongs to; its id is NULL if there is none. The offsets then take
     * effect when the transaction commits. A client that names no member may do this even if the group has
     * members. */
    struct transaction_claim transaction;

    /* Set to true if this node is the coordinator and has accepted the classic member. Any error status then
     * refers to the offsets, not to the group or the member. */
    bool accepted;
    bool has_generation; /* Private: true for a classic member of a native group. */
};

/* Commits all offsets atomically, and completes once they are durable on a quorum. Fails with
 * ERR_GROUP_NOT_EMPTY if the group has members and the caller is not one of them, with ERR_UNKNOWN_MEMBER or
 * ERR_FENCED_MEMBER, or with ERR_TOPIC_DENIED or ERR_TOO_LARGE. A classic member may pass no offsets, and is
 * then only checked. A commit in a transaction can also fail with ERR_TRANSACTIONAL_ID_DENIED,
 * ERR_FENCED_PRODUCER, ERR_UNKNOWN_PRODUCER, ERR_INVALID_TRANSACTION_STATE or ERR_TRANSACTION_UNVERIFIED. */
void group_commit_offsets(const struct session *session, struct group_commit_req *req, group_cb cb);

/* ---- fetch ---- */

struct group_description;
struct partition;

struct group_read_req {
    struct group_req base;
    const uint8_t *topic_id; /* Set by the caller to read the offsets of one topic; NULL selects all. */
    /* Set by a member that polls, to fail with ERR_UNKNOWN_MEMBER or ERR_FENCED_EPOCH if its membership has
     * ended. NULL for other callers. */
    const char *member_id;
    int64_t member_epoch;
    bool skips_offsets; /* Keeps group_describe from waiting for the queues of a share group. */
    const struct group_description *description; /* The result of group_describe (inspect.h). */

    /* Private. */
    struct partition *partition;
    struct share_positions *positions;
    void (*read)(struct group_read_req *req);
};

/* Confirms with a quorum that this node is still the coordinator. A callback with status 0 may then call the
 * three functions below, which omit the topics that the session may not describe. A group that does not exist
 * has no offsets. */
void group_fetch_offsets(const struct session *session, struct group_read_req *req, group_cb cb);
/* Visits the offsets that `req->topic_id` selects, in no particular order. Their
 * metadata is valid until the request's callback returns. */
void group_each_offset(const struct group_read_req *req,
                       void (*each)(void *data, const struct offset_commit *offset), void *data);
/* Looks up the committed offset of a partition. Returns false if there is none. */
bool group_find_offset(const struct group_read_req *req, const uint8_t *topic_id, uint32_t partition,
                       struct offset_commit *offset);
/* Returns true if an open transaction has committed an offset for the partition. */
bool group_offset_is_pending(const struct group_read_req *req, const uint8_t *topic_id, uint32_t partition);

/* ---- delete ---- */

struct group_delete_req {
    struct group_req base;

    /* Only group_delete_offsets uses these fields. The caller closes both sets after the callback. */
    struct partition_set partitions; /* Must be sorted. */
    /* If true, partitions of subscribed topics are skipped instead of failing the call. */
    bool skip_subscribed;
    struct partition_set skipped; /* Receives the partitions that were skipped. */
};

/* Deletes the offsets of `partitions`. Fails with ERR_UNKNOWN_GROUP, or with ERR_GROUP_NOT_EMPTY if a member
 * subscribes to one of their topics or the members are not consumers. */
void group_delete_offsets(const struct session *session, struct group_delete_req *req, group_cb cb);
/* Deletes a group with all its offsets. Fails with ERR_UNKNOWN_GROUP, or with ERR_GROUP_NOT_EMPTY if it has
 * members. After any other error, some offsets may be gone. */
void group_delete(const struct session *session, struct group_delete_req *req, group_cb cb);

#endif

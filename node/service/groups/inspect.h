/* Lists and describes consumer groups of both protocols. groups.h has the rules for requests and callbacks.
 *
 * A group name can have both native and classic state, but only one of them can have members. The native
 * state is shown if it has members or there is no classic state. */
#ifndef SERVICE_GROUPS_INSPECT_H
#define SERVICE_GROUPS_INSPECT_H

#include "node/service/groups/committed.h"

enum group_kind {
    GROUP_KIND_OFFSETS_ONLY, /* Offsets are committed under the name, but no member has ever joined. */
    GROUP_KIND_NATIVE,
    GROUP_KIND_CLASSIC,
    GROUP_KIND_SHARE, /* See share_groups.h. Its members have the fields of native ones. */
};

enum group_phase {
    GROUP_PHASE_EMPTY,
    GROUP_PHASE_RECONCILING, /* A native group is moving partitions between members. */
    GROUP_PHASE_PREPARING,   /* A classic group is waiting for its members to join. */
    GROUP_PHASE_COMPLETING,  /* A classic group is waiting for its leader's assignment. */
    GROUP_PHASE_STABLE,
};

/* Returns the name that tools show, such as "preparing-rebalance". */
const char *group_phase_name(enum group_phase phase);

struct group_summary {
    const char *name;
    enum group_kind kind;
    enum group_phase phase;
    const char *protocol_type; /* For example "consumer" or "connect". May be empty. */
    const char *assignor;      /* May be empty. */
    int64_t epoch;             /* The group epoch, or the generation of a classic group. */
    size_t member_count;
    struct partition *replica; /* Private to the service: the replica that stores the group, or NULL. */
};

struct group_member_view {
    const char *id;
    const char *instance_id; /* NULL for a dynamic member. */
    const char *client_id;
    const char *host; /* A classic member's host has a leading slash, as in Kafka. */
    int64_t epoch;
    uint64_t heartbeat_age_ms;

    /* These fields are set only in a native group. They omit the topics that the session may not describe. */
    const char *rack;
    const char *const *topics;
    size_t topic_count;
    const char *pattern; /* A glob, or the regular expression of a member that polls. */
    bool polls;
    bool is_classic; /* True if a member that polls uses Kafka's classic protocol. */
    bool is_away;    /* True if a static member has stopped, and its partitions wait for its successor. */
    const struct partition_set *assigned;
    const struct partition_set *target;
    const struct partition_set *revoking; /* Those that it must release. NULL in a share group. */

    /* These fields are set only in a classic group. Their encoding depends on the protocol type. */
    struct classic_bytes subscription;
    struct classic_bytes assignment;
};

struct group_description {
    struct group_summary summary;
    const struct group_member_view *members; /* Array of summary.member_count entries. */
};

/* Visits every group that this node coordinates, of every kind, exactly once, and checks no right. The lists,
 * the metrics, the alerts and the history all start here, so they cover the same groups. */
void group_each_local(const struct service *s, void (*each)(void *data, const struct group_summary *group),
                      void *data);
/* Visits those that `replica` stores, which are all but its share groups. It must have a coordinator. */
void group_each_stored(struct partition *replica, void (*each)(void *data, const struct group_summary *group),
                       void *data);

/* Visits the groups that this node coordinates; a client queries every node and merges the results. A session
 * that may not monitor the cluster sees only the groups that it may describe. The strings of a summary are
 * valid until control returns to the event loop. Returns 0, or ERR_LEADER_NOT_AVAILABLE without visiting any
 * group if the merged list could be incomplete. */
int group_list(const struct session *session, void (*each)(void *data, const struct group_summary *group),
               void *data);
/* Works like group_list, but visits the available groups even if it returns the error. */
int group_list_available(const struct session *session,
                         void (*each)(void *data, const struct group_summary *group), void *data);
/* Returns the live coordinator of a listed group. Returns 0, and records no denial, if there is none or if
 * the session may not describe the group. */
uint32_t group_visible_coordinator(const struct session *session, const char *group);

/* Works like group_fetch_offsets, and also sets `req->description`, which is valid until the callback
 * returns. Fails with ERR_UNKNOWN_GROUP if the group does not exist. */
void group_describe(const struct session *session, struct group_read_req *req, group_cb cb);

#endif

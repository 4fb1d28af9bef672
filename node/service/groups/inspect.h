/* Lists and describes consumer groups, whichever protocol their members use. groups.h has the rules for
 * requests and callbacks.
 *
 * A name can have state in both protocols, but members in at most one. The native state is shown if it has
 * members or there is no classic state. */
#ifndef SERVICE_GROUPS_INSPECT_H
#define SERVICE_GROUPS_INSPECT_H

#include "node/service/groups/committed.h"

enum group_kind {
    GROUP_KIND_OFFSETS_ONLY, /* offsets are committed under the name, but no member has ever joined */
    GROUP_KIND_NATIVE,
    GROUP_KIND_CLASSIC,
};

enum group_phase {
    GROUP_PHASE_EMPTY,
    GROUP_PHASE_RECONCILING, /* native: partitions are moving between members */
    GROUP_PHASE_PREPARING,   /* classic: waiting for the members to join */
    GROUP_PHASE_COMPLETING,  /* classic: waiting for the leader's assignment */
    GROUP_PHASE_STABLE,
};

struct group_summary {
    const char *name;
    enum group_kind kind;
    enum group_phase phase;
    const char *protocol_type; /* such as "consumer" or "connect"; may be empty */
    const char *assignor;      /* may be empty */
    int64_t epoch;             /* of a classic group: its generation */
    size_t member_count;
};

struct group_member_view {
    const char *id;
    const char *instance_id; /* NULL: a dynamic member */
    const char *client_id;
    const char *host; /* of a classic member: with a leading slash, as Kafka shows it */
    int64_t epoch;
    uint64_t heartbeat_age_ms;

    /* Only in a native group. */
    const char *rack;
    const char *const *topics;
    size_t topic_count;
    const char *pattern;
    const struct partition_set *assigned;
    const struct partition_set *target;

    /* Only in a classic group. The encoding depends on the protocol type. */
    struct classic_bytes subscription;
    struct classic_bytes assignment;
};

struct group_description {
    struct group_summary summary;
    const struct group_member_view *members; /* summary.member_count of them */
};

/* Visits the groups that this node coordinates; a client asks every node. The strings of a summary are valid
 * until control returns to the event loop. Returns 0, or ERR_LEADER_NOT_AVAILABLE without visiting any if the
 * lists of all nodes together could be incomplete. */
int group_list(const struct session *session, void (*each)(void *data, const struct group_summary *group),
               void *data);

/* Like group_fetch_offsets, and also sets `req->description`, which is valid until the callback returns.
 * Fails with ERR_UNKNOWN_GROUP. */
void group_describe(const struct session *session, struct group_read_req *req, group_cb cb);

#endif

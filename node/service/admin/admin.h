/* Administrative calls: changes to topics and nodes.
 *
 * A change may be submitted on any node, which forwards it to the controller. After success it is also
 * visible in this node's metadata view.
 *
 * The caller owns the `struct admin_req` and keeps it, and everything that the arguments point to, in place
 * until the callback. The callback runs exactly once, never from inside the submitting call. */
#ifndef SERVICE_ADMIN_ADMIN_H
#define SERVICE_ADMIN_ADMIN_H

#include "node/cluster/cluster.h"
#include "node/service/service.h"

struct admin_req;
typedef void (*admin_cb)(struct admin_req *req, int status);

struct admin_req {
    /* Set by the caller. */
    void *data;
    uint64_t timeout_ms; /* see admin_timeout_ms */
    bool validate_only;  /* create, alter and upgrade: report the outcome, but change nothing */

    /* Results. */
    const char *message; /* why the call failed, or a remark on success; may be empty. Points into `op`. */
    bool created;        /* create: the topic exists now, even if waiting for its leaders has timed out */
    uint8_t topic_id[TOPIC_ID_SIZE]; /* create and delete */
    uint32_t partitions;             /* create */
    uint32_t replicas;               /* create */
    uint32_t remaining_leaderships;  /* drain */
    uint32_t previous_feature_level; /* upgrade */
    uint32_t feature_level;          /* upgrade */

    /* Private. */
    admin_cb cb;
    struct cluster_op op;
    struct env_task task;
    void *scratch; /* heap memory, freed on completion */
};

/* Returns the timeout that applies when a client asks for `requested_ms`: 30 s for 0, and at most 10 min. */
uint64_t admin_timeout_ms(uint64_t requested_ms);

/* ---- topics ---- */

struct topic_spec {
    const char *name;
    uint32_t partitions; /* 0: the default when creating, unchanged when altering */
    uint32_t replicas;   /* 0: the default; ignored when altering */
    const struct topic_config_entry *config;
    size_t config_count;
    bool reset_other_settings; /* when altering: settings that `config` omits return to their defaults */
};

/* Completes once every partition has a leader. `spec` itself is not referenced after the call. */
void admin_create_topic(const struct session *session, struct admin_req *req, const struct topic_spec *spec,
                        admin_cb cb);
/* Changes settings and adds partitions. Completes once every partition has a leader. */
void admin_alter_topic(const struct session *session, struct admin_req *req, const struct topic_spec *spec,
                       admin_cb cb);
void admin_delete_topic(const struct session *session, struct admin_req *req, const char *name, admin_cb cb);

enum { DELETE_TO_HIGH_WATERMARK = -1 };

struct record_deletion {
    int32_t partition;
    int64_t offset; /* records below it are deleted; or DELETE_TO_HIGH_WATERMARK */

    /* Results. */
    int status;           /* why the partition was left out; if 0, the callback's status applies */
    int64_t start_offset; /* the new log start offset */
};

/* Advances the log start offset of partitions that this node leads, because only the leader can check an
 * offset against the high watermark. The new offsets are stored in the cluster metadata, so they also bind
 * later leaders. */
void admin_delete_records(const struct session *session, struct admin_req *req, const char *topic,
                          struct record_deletion *deletions, size_t count, admin_cb cb);

/* ---- nodes ---- */

/* Moves all leaderships away from the node, or with `drain` false allows them to return. The timeout has no
 * upper limit. */
void admin_drain_node(const struct session *session, struct admin_req *req, uint32_t node_id, bool drain,
                      admin_cb cb);

/* Raises the cluster's feature level: see cluster_upgrade. */
void admin_upgrade_cluster(const struct session *session, struct admin_req *req, admin_cb cb);

/* Settings of the local node that can change at run time. */
struct node_control {
    const char *log_level; /* empty: unchanged */
    bool set_blocked_peers;
    const uint32_t *blocked_peers; /* all traffic with these nodes is dropped; for tests */
    size_t blocked_peer_count;
};
/* Applies `control` to this node. Fails with ERR_PERMISSION if peers are to be blocked and the node does not
 * allow fault injection. */
void admin_control_node(const struct session *session, struct admin_req *req,
                        const struct node_control *control, admin_cb cb);

#endif

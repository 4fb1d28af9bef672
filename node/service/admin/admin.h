/* Administrative calls: changes to topics and nodes.
 *
 * A change may be submitted on any node, which forwards it to the controller. After success it is also
 * visible in this node's metadata view.
 *
 * The caller owns the `struct admin_req` and keeps it, and everything that the arguments point to, in place
 * until the callback. env/async.h has the contract.
 *
 * Each call first checks the session's rights (docs/reference/permissions.md), and writes the outcome of a
 * change to the audit log. The session is not used after the submitting call has returned. */
#ifndef SERVICE_ADMIN_ADMIN_H
#define SERVICE_ADMIN_ADMIN_H

#include "node/cluster/common/cluster_op.h"
#include "node/cluster/nodes/departure.h"
#include "node/cluster/operations/partition_change.h"
#include "node/cluster/recovery/report.h"
#include "node/env/async.h"
#include "node/service/removal/conditions.h"
#include "node/service/service.h"
#include "proto/security/acl.h"

struct admin_req;
struct audited_change;
typedef void (*admin_cb)(struct admin_req *req, int status);

struct admin_req {
    /* For `timeout_ms`, see admin_timeout_ms. `error` may hold a remark on a success. A canceled request runs
     * to its end. */
    ASYNC_HEADER;

    /* Set by the caller. */
    /* If true, create, alter and upgrade calls report their outcome but change nothing. */
    bool validate_only;
    unsigned conditions; /* For admin_delete_topic: bits of enum deletion_condition. */

    /* Results. */
    /* True if admin_create_topic created the topic, even if waiting for its leaders timed out. */
    bool created;
    uint8_t topic_id[TOPIC_ID_SIZE]; /* Id of the created or deleted topic. */
    uint32_t partitions;             /* Partition count of the created topic. */
    uint32_t replicas;               /* Replication factor of the created topic. */
    uint32_t remaining_leaderships;  /* Partitions that a drained node still leads. */
    uint32_t previous_feature_level; /* Feature level before an upgrade. */
    uint32_t feature_level;          /* Feature level after an upgrade. */

    /* Private. */
    admin_cb cb;
    struct cluster_op op;
    struct audited_change *change;
    void *scratch; /* Heap memory that is freed on completion. */
};

/* Submits a request, which then completes after its `op`. Internal to the service layer. */
void admin_req_begin(const struct session *session, struct admin_req *req, admin_cb cb);
/* Returns the timeout that applies when a client asks for `requested_ms`: 30 s for 0, and at most 10 min. */
uint64_t admin_timeout_ms(uint64_t requested_ms);

/* Completes once this node's view has every change that was committed before the call. It needs no right. */
void admin_catch_up(const struct session *session, struct admin_req *req, admin_cb cb);

/* ---- topics ---- */

struct topic_spec {
    const char *name;
    uint32_t partitions; /* 0 selects the default when creating, and keeps the count when altering. */
    uint32_t replicas;   /* 0 selects the default. Ignored when altering. */
    /* The nodes of each new partition, or none. When creating, it replaces the two numbers above, except that
     * lists of two nodes get a third if `replicas` is 2 as well (decision 19). An invalid assignment fails
     * with ERR_INVALID_ARGUMENT or ERR_UNSAFE. */
    const struct replica_list *assignment;
    size_t assignment_count;
    const struct topic_config_entry *config;
    size_t config_count;
    /* If true, altering resets the settings that `config` omits, except those of management_keeps_setting. */
    bool reset_other_settings;
    struct management management;
};

/* Creates a topic, and completes once every partition has a leader. `spec` itself is not referenced after the
 * call returns. */
void admin_create_topic(const struct session *session, struct admin_req *req, const struct topic_spec *spec,
                        admin_cb cb);
/* Asks the controller whether a topic exists, which needs only the right to describe it. Fails with
 * ERR_TOPIC_EXISTS if it does. */
void admin_probe_topic(const struct session *session, struct admin_req *req, const char *name, admin_cb cb);
/* The cluster creates EVENTS_TOPIC when a client first names it, which needs only the right to describe it.
 * The first function returns true if a request for the topic `name` must wait for the second. */
bool admin_must_create_events_topic(const struct service *s, const char *name);
void admin_create_events_topic(const struct session *session, struct admin_req *req, admin_cb cb);
/* Changes settings and adds partitions. Completes once every partition has a leader. */
void admin_alter_topic(const struct session *session, struct admin_req *req, const struct topic_spec *spec,
                       admin_cb cb);
/* Changes cluster-wide defaults, which have the names of Kafka's broker settings. */
void admin_alter_defaults(const struct session *session, struct admin_req *req,
                          const struct topic_config_entry *config, size_t config_count, bool reset_others,
                          admin_cb cb);
void admin_delete_topic(const struct session *session, struct admin_req *req, const char *name, admin_cb cb);

enum { DELETE_TO_HIGH_WATERMARK = -1 };

struct record_deletion {
    int32_t partition;
    int64_t offset; /* Records below this offset are deleted. May be DELETE_TO_HIGH_WATERMARK. */

    /* Results. */
    /* Error for which the partition was skipped: ERR_UNSUPPORTED if cleanup.policy is compact alone. If it is
     * 0, the callback's status applies. */
    int status;
    int64_t start_offset; /* The new log start offset. */
};

/* Advances the log start offset of partitions that this node leads, because only the leader can check an
 * offset against the high watermark. The new offsets are stored in the cluster metadata, so they also apply
 * to later leaders. */
void admin_delete_records(const struct session *session, struct admin_req *req, const char *topic,
                          struct record_deletion *deletions, size_t count, admin_cb cb);

/* ---- replicas ---- */

/* Finds a topic, or if `queue` is not empty the topic that stores that queue, for a session that needs
 * `operation` on the cluster. Returns 0, or an error and NULL in `topic`. `reason` is then NULL or static. */
int admin_find_storage(const struct session *session, enum acl_operation operation, const char *name,
                       const char *vhost, const char *queue, const struct topic_meta **topic,
                       const char **reason);
/* These complete when the moves have started: see cluster/moves/reassign.h. */
void admin_move_partitions(const struct session *session, struct admin_req *req,
                           const struct partition_changes *changes, admin_cb cb);
void admin_set_replication_factor(const struct session *session, struct admin_req *req,
                                  const struct topic_meta *topic, uint32_t replicas, admin_cb cb);

/* ---- nodes ---- */

/* Moves all leaderships away from the node, or with `drain` false allows them to return. The timeout has no
 * upper limit. */
void admin_drain_node(const struct session *session, struct admin_req *req, uint32_t node_id, bool drain,
                      admin_cb cb);

enum removal_action { REMOVAL_DESCRIBE, REMOVAL_DECOMMISSION, REMOVAL_SHRINK, REMOVAL_CANCEL, REMOVAL_DEAD };

struct node_removal {
    struct admin_req req;
    struct node_departure
        departure; /* The result: the node's state after the action. Zeroed after an error. */

    /* Private. */
    struct service *service;
    uint32_t node_id;
};
/* Starts, cancels or describes the removal of a node: see cluster/nodes/leave.h. */
void admin_remove_node(const struct session *session, struct node_removal *removal, uint32_t node_id,
                       enum removal_action action, admin_cb cb);

/* Works like cluster_describe_balance (cluster/balancer/balancer.h). */
void admin_describe_balance(const struct session *session, struct admin_req *req, uint32_t view,
                            struct bytes *report, admin_cb cb);
/* Pauses or resumes optional balancing. */
void admin_pause_balancer(const struct session *session, struct admin_req *req, bool paused, admin_cb cb);
/* Returns 0 if the session may read the known losses (cluster/recovery/known_losses.h), or an error. */
int admin_may_read_losses(const struct session *session);
/* Accepts the revision of a loss that `choice` names, in the name of the session's user. Fails with
 * ERR_CONFLICT if the loss has changed. The replicas carry the loss out later. */
void admin_accept_loss(const struct session *session, struct admin_req *req,
                       const Flotilla__AcceptLoss *choice, admin_cb cb);
/* Lowers the durations of struct kept_history to at most these. Fails with ERR_INVALID_ARGUMENT if one is
 * below this node's setting, which would raise it again. */
void admin_shorten_history(const struct session *session, struct admin_req *req, uint64_t window_ms,
                           uint64_t offsets_ms, admin_cb cb);
/* Records that the definitions-file with this digest has been applied. */
void admin_record_definitions_file(const struct session *session, struct admin_req *req, const char *digest,
                                   admin_cb cb);

/* Raises the cluster's feature level: see cluster_upgrade (cluster/cluster.h). */
void admin_upgrade_cluster(const struct session *session, struct admin_req *req, admin_cb cb);

/* Continues without the nodes in `lost`: see cluster_recover (cluster/recovery/recovery.h). With
 * `validate_only`, it changes nothing. The caller zeroes `report`, and clears it after the callback. */
void admin_recover_cluster(const struct session *session, struct admin_req *req, const uint32_t *lost,
                           size_t lost_count, struct recovery_report *report, admin_cb cb);

/* Settings of the local node that can change at run time. */
struct node_control {
    const char *log_level; /* An empty string keeps the current level. */
    bool set_blocked_peers;
    const uint32_t *blocked_peers; /* All traffic with these nodes is dropped. Only for tests. */
    size_t blocked_peer_count;
};
/* Applies `control` to all cores of this host. Fails with ERR_PERMISSION if the client is on another machine,
 * or if peers are to be blocked and the node does not allow fault injection. */
void admin_control_node(const struct session *session, struct admin_req *req,
                        const struct node_control *control, admin_cb cb);

#endif

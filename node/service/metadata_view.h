/* A read-only view of the cluster as this node knows it: nodes, topics, partitions, leaders and in-sync
 * sets. All frontends build their metadata responses from it.
 *
 * The view has no state of its own. It combines the cluster metadata (`struct metadata`, which changes only
 * through the metadata log) with this node's observations of its peers and replicas. Every function
 * returns immediately and changes nothing. Returned pointers are valid until control returns to the event
 * loop.
 *
 * A frontend obtains a topic only from a function that takes the session and checks its rights. Nodes and
 * their addresses are visible to every client.
 *
 * On a node that is cut off, the metadata may be behind the cluster's. A frontend must therefore never report
 * that a topic does not exist merely because it is missing here: see view_missing_error. */
#ifndef SERVICE_METADATA_VIEW_H
#define SERVICE_METADATA_VIEW_H

#include "node/cluster/common/problems.h"
#include "node/cluster/metadata/changes.h"
#include "node/cluster/metadata/metadata.h"
#include "node/partition/cleaner/cleaner_view.h"
#include "node/service/service.h"
#include "proto/node_id.h"

/* Returns the metadata without any check. Frontends must not call it (tests/style/test_includes.sh). */
const struct metadata *view_metadata(const struct service *s);
/* Returns the metadata with all its topics, for a request that needs `operation` on the cluster. Returns 0 or
 * ERR_CLUSTER_DENIED. */
int view_whole_cluster(const struct session *session, enum acl_operation operation,
                       const struct metadata **metadata);

/* ---- freshness ---- */

/* Returns true once this node has caught up with the metadata after its start. Until then the metadata may be
 * empty or stale, and must not be shown to clients. */
bool view_is_loaded(const struct service *s);
/* Returns true if this node is in contact with a controller, and has applied every change of definitions that
 * has completed (name_gate.h) and all other committed entries that it knows of. */
bool view_is_current(const struct service *s);
/* Returns true if this node's replica of the metadata log has failed, so that the view no longer advances. */
bool view_has_failed(const struct service *s);
/* Returns a nonzero number that grows whenever the metadata, a leader or the liveness of a node changes. The
 * metadata includes the ACLs. The count restarts with the process. */
uint64_t view_version(const struct service *s);
/* Return metadata_version and metadata_feature_level. */
uint64_t view_metadata_version(const struct service *s);
uint32_t view_feature_level(const struct service *s);
/* Returns a random number that a restored cluster shares with its origin, or 0 if there is none yet. */
uint64_t view_lineage(const struct service *s);
/* Returns a random number that no other cluster has, not even a restored one, or 0 if there is none yet. */
uint64_t view_founding_id(const struct service *s);
enum { VIEW_FOUNDING_ID_SIZE = 17 };
/* Formats that number for HTTP clients. Returns `out`, or NULL if there is none yet. */
const char *view_founding_id_text(const struct service *s, char out[VIEW_FOUNDING_ID_SIZE]);

/* ---- topics and partitions ---- */

/* Returns the error for a topic or partition that is missing from the view: `error` if the view is loaded and
 * current, otherwise the retriable ERR_LEADER_NOT_AVAILABLE. */
int view_missing_error(const struct service *s, int error);

/* Checks the right to `operation` and then looks up the topic. Returns ERR_TOPIC_DENIED whether or not the
 * topic exists, or 0. Sets `*topic` to NULL if the topic is denied or missing, or if the `size` bytes are not
 * a valid name. */
int view_topic_by_name(const struct session *session, enum acl_operation operation, const char *name,
                       size_t size, const struct topic_meta **topic);
/* Works like view_topic_by_name. An unknown id has no name to check, so the result for it is 0 and NULL. */
int view_topic_by_id(const struct session *session, enum acl_operation operation,
                     const uint8_t id[TOPIC_ID_SIZE], const struct topic_meta **topic);
/* These look up a topic that the client did not ask for, such as one in a group's assignment. They return
 * NULL, and record no denial, if the session may not describe it. */
const struct topic_meta *view_visible_topic(const struct session *session, const char *name, size_t size);
const struct topic_meta *view_visible_topic_by_id(const struct session *session,
                                                  const uint8_t id[TOPIC_ID_SIZE]);
/* Calls `each` for the topics that the session may describe, in name order. */
void view_each_topic(const struct session *session, void (*each)(void *data, const struct topic_meta *topic),
                     void *data);
/* Returns the number of all topics, as a capacity for the results of view_each_topic. */
size_t view_max_topics(const struct service *s);

/* The next two functions serve protocols whose clients find coordinators in the partitions of the internal
 * topics. They show those topics to every client, because groups and transactions need no right on them. */

/* Finds a topic in order to describe it to a client. Returns 0, ERR_TOPIC_DENIED, ERR_INVALID_TOPIC, or
 * view_missing_error of ERR_UNKNOWN_TOPIC. */
int view_find_routable_topic(const struct session *session, const char *name,
                             const struct topic_meta **topic);
void view_each_routable_topic(const struct session *session,
                              void (*each)(void *data, const struct topic_meta *topic), void *data);

/* Returns the limit on partitions in one response. It allows for all partitions of the cluster, plus some
 * that a request names twice. */
size_t view_max_partitions_per_response(const struct service *s);

/* Returns the partition's last known leader, which may be down, or 0. `epoch` may be NULL. */
uint32_t view_leader(const struct service *s, const struct partition_meta *partition, int32_t *epoch);
/* Returns the partition's leader if this node can reach it, otherwise 0. */
uint32_t view_live_leader(const struct service *s, const struct partition_meta *partition);

struct partition_view {
    uint32_t leader_id; /* Last known leader; see view_leader. */
    int32_t leader_epoch;
    bool leader_is_alive;
    /* True if the partition is new and its preferred replica is about to campaign. */
    bool awaits_first_leader;
    /* Node ids in replica order; empty if there is no live leader. */
    uint32_t in_sync[PARTITION_NODES_MAX];
    unsigned in_sync_count;
    uint32_t offline[PARTITION_NODES_MAX]; /* Replicas on nodes that this node cannot reach. */
    unsigned offline_count;
};
void view_partition(const struct service *s, const struct partition_meta *partition,
                    struct partition_view *view);
/* Returns the nodes that a move is adding; see partition_adding. */
struct node_set view_adding(const struct service *s, const struct partition_meta *partition);

struct offset_set;
struct replica_view {
    int64_t start_offset;
    int64_t last_stable_offset;
    int64_t high_watermark;
    int64_t end_offset;
    const struct offset_set *skips; /* Valid until the end of the loop iteration. */
    uint64_t size_bytes;
    bool is_compacted;
    struct cleaner_view cleaner; /* Valid if is_compacted. */
};
/* Describes this node's replica of the partition. Returns false if it has no open one. */
bool view_local_replica(const struct service *s, const struct partition_meta *partition,
                        struct replica_view *view);

/* ---- settings ---- */

/* The values of one setting, in the order of their precedence. */
struct setting_view {
    const char *own;     /* The topic's own value, or NULL. */
    const char *cluster; /* The cluster-wide default, or NULL. */
    /* The built-in default. For a creation default (defaults.h), it is this node's setting instead. */
    char fallback[24];
};
/* Looks up a setting of the topic. With a NULL `topic`, it looks up the default, and `key` may also come from
 * defaults_next_key. The caller must have checked the right to describe the settings. */
struct setting_view view_setting(const struct service *s, const struct topic_meta *topic,
                                 const struct topic_config_key *key);
/* Returns the `partitions` to request for a topic that follows the setting num.partitions: its built-in
 * value, or 0 if the controller should apply an operator's. */
uint32_t view_num_partitions(const struct service *s);

static inline const char *setting_view_value(const struct setting_view *view)
{
    return view->own != NULL ? view->own : view->cluster != NULL ? view->cluster : view->fallback;
}

/* ---- nodes ---- */

/* Returns the record of a registered node, or NULL. */
const Flotilla__NodeRecord *view_node(const struct service *s, uint32_t node_id);
/* Calls `each` for every registered node. There are at most view_max_nodes. */
void view_each_node(const struct service *s, void (*each)(void *data, const Flotilla__NodeRecord *node),
                    void *data);
/* Returns this node's settings. Returns 0, or ERR_CLUSTER_DENIED without the right to describe them. */
int view_node_config(const struct session *session, const struct node_config **config);
/* Returns true if this node reaches neither a controller nor a majority. The others may have new leaders. */
bool view_is_isolated(const struct service *s);
/* Returns true if the clients of queues and subjects must use another node; see cluster_dismisses_clients. */
bool view_dismisses_clients(const struct service *s);
/* Returns the node that leads the metadata log if this node can reach it, otherwise 0. */
uint32_t view_controller(const struct service *s);
/* Returns true for this node, and for a peer whose connection is up. */
bool view_node_is_alive(const struct service *s, uint32_t node_id);
/* Returns true if the node is known to have been down for at least `for_ns`. That requires that both this
 * node and the controller cannot reach it. */
bool view_node_is_down(const struct service *s, uint32_t node_id, uint64_t for_ns);
/* Returns true if the node is frozen or cut off, and has sent nothing for `for_ns`. That requires that
 * another node agrees, and that the controller cannot reach it either. */
bool view_node_is_silent(const struct service *s, uint32_t node_id, uint64_t for_ns);
/* Returns the highest feature level that the node supports, or 0 if that is unknown. For a node that is down,
 * the value comes from its last registration. */
uint32_t view_max_feature_level(const struct service *s, uint32_t node_id);

struct node_view {
    uint32_t id;
    const Flotilla__NodeRecord *meta; /* NULL for a configured peer that has not registered yet. */
    const char *peer_host;            /* Host from the peer list. Set only if `meta` is NULL. */
    bool is_alive;
    bool is_learner; /* The node has no vote on the metadata. */
    /* Partition counts, which only node_health_describe fills. */
    uint32_t replicas, leaders, preferred_leaders;
    /* Only view_hosts fills these: the cores that this node reaches, and those that it should reach too. */
    uint32_t live_cores, unreachable_cores;
    uint32_t live_node_id; /* The node of the first live core, or 0. */
};
/* Returns true if any host has more than one core. */
bool view_has_several_cores(const struct service *s);
/* Returns the capacity that view_nodes needs. */
size_t view_max_nodes(const struct service *s);
/* Writes all nodes in id order and returns their number. */
size_t view_nodes(const struct service *s, struct node_view *nodes);
/* Works like view_nodes, but writes one entry for each host: that of core 0, which is alive if any core is.
 */
size_t view_hosts(const struct service *s, struct node_view *hosts);
/* Returns the host of a node among the results of view_hosts, or NULL. */
struct node_view *view_find_host(struct node_view *hosts, size_t count, uint32_t node_id);
/* Returns the node of the host's first live core, or 0. */
uint32_t view_live_core(const struct service *s, uint32_t host_id);

/* ---- queues and roles ---- */

struct queue_meta;
/* Returns the stream that owns the topic, or NULL. */
const struct queue_meta *view_stream_of_topic(const struct session *session, const struct topic_meta *topic);
/* Returns true if a stream owns the topic, and its declaration alone would create the topic as it is. */
bool view_topic_is_implied(const struct session *session, const struct topic_meta *topic);
/* Returns the name of the topic of a stream or an attached queue that the session may describe. */
const char *view_queue_topic_name(const struct session *session, const struct queue_meta *q);
/* Returns the clear value of a queue's setting, which may be in `out`, or NULL if it is not set or this node
 * cannot decrypt it. A URL that may hold a token is also NULL, unless the session may read the queue. */
const char *view_queue_setting(const struct session *session, const struct queue_meta *q, const char *name,
                               char out[SECRET_TEXT_SIZE]);
/* Returns NULL on a primary, and otherwise the static message for ERR_NOT_PRIMARY. */
const char *view_write_rejection(const struct service *s);
/* Returns true until a restore or a promotion has brought the topics, queues and users to an empty cluster.
 * view_missing_error then returns ERR_NOT_PRIMARY for a missing definition. */
bool view_awaits_definitions(const struct service *s);
/* Returns true if a name that the view lacks does not exist: the view is current, and awaits nothing. */
bool view_is_complete(const struct service *s);

#endif

/* This node's view of the cluster: its identity and environment, the metadata, the leaders, and which
 * nodes it reaches. No function here sends a message or waits. */
#ifndef CLUSTER_COMMON_VIEW_H
#define CLUSTER_COMMON_VIEW_H

#include "node/cluster/common/options.h"

struct cluster;
struct metadata_log;

enum cluster_phase { CLUSTER_STARTING, CLUSTER_RUNNING, CLUSTER_STOPPED, CLUSTER_CLOSING, CLUSTER_CLOSED };

enum cluster_phase cluster_phase(const struct cluster *c);
struct env *cluster_env(const struct cluster *c);
struct logger *cluster_logger(const struct cluster *c);
/* Returns a copy of the options of cluster_start. Its `peers` and `addresses` are NULL. */
const struct cluster_options *cluster_options(const struct cluster *c);
/* Schedules all of the module's step functions to run at the end of this loop iteration. Call it after any
 * state change that one of them may be waiting for. */
void cluster_wake(struct cluster *c);

const char *cluster_id(const struct cluster *c);
uint32_t cluster_self(const struct cluster *c);
/* Returns this node's description from its configuration. Its record in the metadata may be older. */
const Flotilla__NodeRecord *cluster_self_node(const struct cluster *c);
/* Returns the same record for a change. The next step registers a record that differs from the metadata. */
Flotilla__NodeRecord *cluster_edit_self_node(struct cluster *c);
/* Declares that this node has the setting `archive`. A controller without it rejects remote storage. */
void cluster_declare_archive(struct cluster *c);
bool cluster_has_archive(const struct cluster *c);

/* ---- the metadata ---- */

struct metadata_log *cluster_metadata_log(const struct cluster *c);
const struct metadata *cluster_metadata(const struct cluster *c);
/* Returns true if a user who is not an administrator may add this much to the metadata. */
bool cluster_metadata_has_room(struct cluster *c, size_t bytes);
/* Returns true once this node has caught up with the metadata and knows the addresses of the running nodes.
 * It then stays true. Until then, the metadata comes from the last snapshot, may be empty or stale, and must
 * not be shown to clients. */
bool cluster_metadata_loaded(const struct cluster *c);
/* Makes cluster_metadata_loaded true. Call it once, while the metadata is current. */
void cluster_set_metadata_loaded(struct cluster *c);
/* Returns true if the partition was created after this node loaded its metadata. */
bool cluster_partition_is_new(const struct cluster *c, const struct partition_meta *partition);
/* Returns true if this node knows the controller and has applied every entry that the controller has
 * announced as committed. Only then can the caller conclude that a topic missing from the local metadata does
 * not exist. Returns false just after startup and on a node that is cut off from the majority. */
bool cluster_metadata_current(const struct cluster *c);
/* Makes the metadata count as current until that time, although its log lags. Only a node with a slow disk
 * does this, after the controller has confirmed the version. */
void cluster_confirm_metadata(struct cluster *c, uint64_t until_ns);
bool cluster_metadata_is_confirmed(const struct cluster *c);

/* ---- nodes and replicas ---- */

/* Returns the id of the controller (the leader of the metadata log), or 0 if none is known. */
uint32_t cluster_controller(const struct cluster *c);
/* Returns the id of the Raft group's leader as known to this node, or 0 if none is known. Stores the leader
 * epoch in `leader_epoch` unless it is NULL. */
uint32_t cluster_leader(const struct cluster *c, uint64_t raft_group_id, int32_t *leader_epoch);
/* Returns true for this node and for connected peers. */
bool cluster_node_alive(const struct cluster *c, uint32_t node_id);
/* Returns true if that holds for any core of the host. */
bool cluster_host_alive(const struct cluster *c, uint32_t host_id);
/* Returns true if the node is drained or leaving. */
bool cluster_node_draining(const struct cluster *c, uint32_t node_id);
/* Returns true if the node votes on the metadata, according to this node's replica of the metadata log. */
bool cluster_node_votes(const struct cluster *c, uint32_t node_id);
/* Writes the node ids of the partition's in-sync replicas to `ids`, in replica order, and returns their
 * number. A replica is in sync if the leader reports it as caught up and this node can reach it. Returns 0
 * while there is no leader. */
unsigned cluster_in_sync(const struct cluster *c, const struct partition_meta *partition,
                         uint32_t ids[PARTITION_NODES_MAX]);
/* Returns true if the journal records that this replica's committed entries conflict with a leader's. */
bool cluster_replica_is_contradicted(const struct cluster *c, uint64_t raft_group_id);

#endif

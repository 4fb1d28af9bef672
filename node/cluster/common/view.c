/* Implements view.h. */
#include "node/cluster/common/view.h"

#include "node/base/assert.h"
#include "node/cluster/common/context.h"

const struct cluster_parts *cluster_parts(const struct cluster *c)
{
    return &c->parts;
}

enum cluster_phase cluster_phase(const struct cluster *c)
{
    return c->phase;
}

struct env *cluster_env(const struct cluster *c)
{
    return c->env;
}

struct logger *cluster_logger(const struct cluster *c)
{
    return c->logger;
}

const struct cluster_options *cluster_options(const struct cluster *c)
{
    return &c->options;
}

void cluster_wake(struct cluster *c)
{
    env_defer(c->env, &c->step_task, c->run_steps);
}

const char *cluster_id(const struct cluster *c)
{
    return c->id;
}

uint32_t cluster_self(const struct cluster *c)
{
    return c->self.id;
}

const Flotilla__NodeRecord *cluster_self_node(const struct cluster *c)
{
    return &c->self;
}

Flotilla__NodeRecord *cluster_edit_self_node(struct cluster *c)
{
    return &c->self;
}

void cluster_declare_archive(struct cluster *c)
{
    c->has_archive = true;
}

bool cluster_has_archive(const struct cluster *c)
{
    return c->has_archive;
}

/* ---- the metadata ---- */

struct metadata_log *cluster_metadata_log(const struct cluster *c)
{
    return (struct metadata_log *)&c->metadata_log;
}

const struct metadata *cluster_metadata(const struct cluster *c)
{
    return c->metadata_log.metadata;
}

bool cluster_metadata_has_room(struct cluster *c, size_t bytes)
{
    return metadata_space_has_room(&c->metadata_log.space, c->metadata_log.metadata, bytes,
                                   env_now_ns(c->env));
}

bool cluster_metadata_loaded(const struct cluster *c)
{
    return c->is_loaded;
}

void cluster_set_metadata_loaded(struct cluster *c)
{
    ASSERT(!c->is_loaded && cluster_controller(c) != 0);
    c->is_loaded = true;
    c->first_new_group_id = metadata_next_group_id(c->metadata_log.metadata);
}

bool cluster_partition_is_new(const struct cluster *c, const struct partition_meta *partition)
{
    return c->is_loaded && partition->raft_group_id >= c->first_new_group_id;
}

bool cluster_metadata_current(const struct cluster *c)
{
    return c->phase == CLUSTER_RUNNING && cluster_controller(c) != 0 &&
           (metadata_log_caught_up(&c->metadata_log) || cluster_metadata_is_confirmed(c));
}

void cluster_confirm_metadata(struct cluster *c, uint64_t until_ns)
{
    c->confirmed_until_ns = until_ns;
}

bool cluster_metadata_is_confirmed(const struct cluster *c)
{
    return env_now_ns(c->env) < c->confirmed_until_ns && !c->metadata_log.has_failed;
}

/* ---- nodes and replicas ---- */

uint32_t cluster_controller(const struct cluster *c)
{
    return consensus_leader_of(c->options.consensus, METADATA_GROUP_ID, NULL);
}

uint32_t cluster_leader(const struct cluster *c, uint64_t raft_group_id, int32_t *leader_epoch)
{
    uint64_t term = 0;
    uint32_t leader = consensus_leader_of(c->options.consensus, raft_group_id, &term);
    if (leader_epoch != NULL) {
        *leader_epoch = (int32_t)term;
    }
    return leader;
}

bool cluster_node_alive(const struct cluster *c, uint32_t node_id)
{
    return node_id == c->self.id || (node_id != 0 && rpc_peer_is_up(c->options.rpc, node_id));
}

bool cluster_host_alive(const struct cluster *c, uint32_t host_id)
{
    for (uint32_t core = metadata_core_count(cluster_metadata(c), host_id); core > 1; core--) {
        if (cluster_node_alive(c, node_id_of(host_id, core - 1))) {
            return true;
        }
    }
    return cluster_node_alive(c, host_id);
}

bool cluster_node_draining(const struct cluster *c, uint32_t node_id)
{
    const Flotilla__NodeRecord *node = metadata_node(c->metadata_log.metadata, node_id);
    return node != NULL && (node->draining || node->state == NODE_LEAVING);
}

bool cluster_node_votes(const struct cluster *c, uint32_t node_id)
{
    return c->metadata_log.group != NULL && raft_group_has_voter(c->metadata_log.group, node_id);
}

unsigned cluster_in_sync(const struct cluster *c, const struct partition_meta *partition,
                         uint32_t ids[PARTITION_NODES_MAX])
{
    unsigned count = 0;
    if (!cluster_node_alive(c, cluster_leader(c, partition->raft_group_id, NULL))) {
        return 0;
    }
    for (unsigned i = 0; i < partition->replica_count; i++) {
        uint32_t id = partition->replicas[i];
        if (cluster_node_alive(c, id) &&
            consensus_in_sync(c->options.consensus, partition->raft_group_id, id)) {
            ids[count++] = id;
        }
    }
    return count;
}

bool cluster_replica_is_contradicted(const struct cluster *c, uint64_t raft_group_id)
{
    struct journal_group state;
    journal_get(c->options.journal, raft_group_id, &state);
    return state.mark == JOURNAL_MARK_CONTRADICTED;
}

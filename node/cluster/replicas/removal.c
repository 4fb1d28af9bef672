/* The conditions for erasing a moved replica, and its records in the journal. */
#include "node/cluster/replicas/removal.h"
#include "node/cluster/replicas/reconciler.h"
#include "node/cluster/replicas/replica_events.h"
#include "node/env/sabotage.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>

bool removal_metadata_is_behind(const struct cluster *c, const struct partition_meta *partition)
{
    struct journal_group state;
    journal_get(cluster_options(c)->journal, partition->raft_group_id, &state);
    return journal_members_are_newer(&state.members, partition->members_term, partition->members_index);
}

/* If the metadata is behind, the replica may have been added again and be a voter by now. A replica with data
 * in a partition that never changed has not been removed at all: the metadata must have been rolled back, so
 * these files may be the last copy. */
bool removal_is_allowed(const struct cluster *c, const struct partition_meta *partition)
{
    struct journal_group state;
    journal_get(cluster_options(c)->journal, partition->raft_group_id, &state);
    return !partition_has_replica(partition, cluster_self(c)) &&
           (partition->members_index != 0 || state.wiped || state.term == 0) &&
           (!removal_metadata_is_behind(c, partition) ||
            env_sabotaged(cluster_env(c), SABOTAGE_ERASED_TOO_EARLY)) &&
           state.mark != JOURNAL_MARK_CONTRADICTED && !cluster_replica_is_contradicted(c, METADATA_GROUP_ID);
}

/* If the partition has never changed, the metadata has lost the move. The node may then have files, so it
 * gets the time to open them. */
bool cluster_replica_has_moved_away(const struct cluster *c, uint64_t raft_group_id, uint32_t node_id)
{
    enum { OPENING_MS = 5000 };
    const struct partition_meta *partition;
    if (!cluster_metadata_current(c) ||
        metadata_topic_by_group(cluster_metadata(c), raft_group_id, &partition) == NULL ||
        partition_has_replica(partition, node_id))
        return false;
    return partition->members_index != 0 ||
           (cluster_is_connected_for(c, node_id, OPENING_MS * NS_PER_MS) &&
            !consensus_peer_is_loading(cluster_options(c)->consensus, node_id, raft_group_id));
}

static void on_marked(struct journal_wait *wait, int status)
{
    struct cluster *c = wait->data;
    if (status != 0)
        return; /* The journal has failed, so the node is about to stop. */
    reconciler_queue_stop(reconciler_of(c), container_of(wait, struct replica, marking), true);
    cluster_wake(c);
}

/* With these members in the journal, a restarted node opens the replica only under current metadata. */
static void record_members(struct cluster *c, const struct partition_meta *partition)
{
    journal_put_members(
        cluster_options(c)->journal, partition->raft_group_id,
        (struct journal_members){.term = partition->members_term, .index = partition->members_index});
}

void removal_begin(struct cluster *c, struct replica *replica, const struct partition_meta *partition)
{
    char name[REPLICA_NAME_SIZE];
    struct journal *journal = cluster_options(c)->journal;
    LOG(cluster_logger(c), LOG_INFO, "erasing a replica that has moved to another node", "group=%s",
        replica_name(c, replica->raft_group_id, name));
    replica->state = REPLICA_MARKING;
    replica->marking.data = c;
    record_members(c, partition);
    journal_wait(journal, &replica->marking, journal_put_wiped(journal, replica->raft_group_id), on_marked);
}

/* The records of one loop iteration become durable together, so the replica is never without a state. */
void cluster_replica_erased(struct cluster *c, uint64_t raft_group_id)
{
    struct journal *journal = cluster_options(c)->journal;
    const struct partition_meta *partition;
    struct journal_group state;
    journal_get(journal, raft_group_id, &state);
    journal_delete_group(journal, raft_group_id);
    if (metadata_topic_by_group(cluster_metadata(c), raft_group_id, &partition) == NULL ||
        env_sabotaged(cluster_env(c), SABOTAGE_TOMBSTONE_SKIPPED))
        return;
    journal_put_hard_state(journal, raft_group_id, state.term, state.vote);
    journal_put_wiped(journal, raft_group_id);
    record_members(c, partition);
}

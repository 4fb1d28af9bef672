/* Matches the client's rack against those of a partition's replicas. */
#include "node/service/data/read_replica.h"
#include "node/partition/partition.h"
#include "node/service/addresses.h"
#include "node/service/metadata_view.h"
#include <string.h>

/* Leaders and followers both take the racks from the metadata, so that they agree. */
static bool is_in_rack(const struct service *s, uint32_t node_id, struct client_rack rack)
{
    const Flotilla__NodeRecord *node = view_node(s, node_id);
    return node != NULL && node->rack != NULL && strlen(node->rack) == rack.size &&
           memcmp(node->rack, rack.name, rack.size) == 0;
}

bool read_replica_serves(const struct service *s, const struct partition *replica, struct client_rack rack)
{
    return rack.size > 0 && is_in_rack(s, cluster_self(s->cluster), rack) &&
           partition_is_readable_follower(replica);
}

static bool can_serve(const struct session *session, const struct raft_group *group, uint32_t node_id)
{
    const struct service *s = session->service;
    return raft_group_replica_in_sync(group, node_id) &&
           consensus_in_sync(s->consensus, raft_group_id(group), node_id) &&
           !consensus_disk_is_slow(s->consensus, node_id) && !view_node(s, node_id)->draining &&
           view_node(s, node_id)->state != NODE_LEAVING &&
           service_node_address(session, node_id, session->frontend).port != 0;
}

uint32_t read_replica_choose(const struct session *session, const struct partition *leader,
                             struct client_rack rack)
{
    const struct service *s = session->service;
    if (rack.size == 0 || is_in_rack(s, cluster_self(s->cluster), rack))
        return 0;
    /* Kafka's clients cannot be sent to a replica that Metadata omits. */
    const struct partition_meta *meta;
    if (metadata_topic_by_group(view_metadata(s), partition_group_id(leader), &meta) != NULL &&
        partition_has_spare(meta))
        return 0;
    unsigned count;
    const struct raft_group *group = partition_group(leader);
    const uint32_t *replicas = raft_group_voters(group, &count);
    for (unsigned i = 0; i < count; i++)
        if (is_in_rack(s, replicas[i], rack) && can_serve(session, group, replicas[i]))
            return replicas[i];
    return 0;
}

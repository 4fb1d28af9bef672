/* The sets of nodes that a partition names. */
#include "node/cluster/metadata/metadata.h"
#include <string.h>

bool partition_has_replica(const struct partition_meta *p, uint32_t node_id)
{
    for (unsigned i = 0; i < p->replica_count; i++)
        if (p->replicas[i] == node_id)
            return true;
    return false;
}

struct node_set partition_target(const struct partition_meta *p)
{
    if (p->move != NULL)
        return p->move->target;
    struct node_set target = {.count = p->replica_count};
    memcpy(target.ids, p->replicas, p->replica_count * sizeof *p->replicas);
    return target;
}

bool partition_has_spare(const struct partition_meta *p)
{
    return p->declared_factor == 2 && partition_target(p).count == 3;
}

unsigned partition_declared_factor(const struct partition_meta *p)
{
    return partition_target(p).count - partition_has_spare(p);
}

struct node_set partition_voters(const struct partition_meta *p)
{
    return p->move != NULL ? p->move->voters : partition_target(p);
}

struct node_set partition_learners(const struct partition_meta *p)
{
    return p->move != NULL ? p->move->learners : (struct node_set){0};
}

struct node_set partition_removing(const struct partition_meta *p)
{
    struct node_set removing = {0};
    for (unsigned i = partition_target(p).count; i < p->replica_count; i++)
        node_set_add(&removing, p->replicas[i]);
    return removing;
}
